import { spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { runSlowRelease } from '../../test/roles/broker/groups/slow-release.js';
import { runReturningBroker } from '../../test/roles/broker/history/returning-broker.js';
import { wipeStories } from '../../test/roles/broker/wipe/stories.js';
import { type Mode, World } from '../../test/roles/scheduler/core/simulation.js';
import type { LoadPart } from '../../test/sim/budgets/load.js';
import { runBudgetsSeed } from '../../test/sim/budgets-scenario.js';
import { clockSteps, runClockStep } from '../../test/sim/clock-steps.js';
import { runConsumeSeed } from '../../test/sim/consume-scenario.js';
import { runHostSuspension } from '../../test/sim/host-suspension.js';
import { growingSeeds, runReplicasSeed } from '../../test/sim/replicas-scenario.js';
import { runStandstillSeed, standstillSeed } from '../../test/sim/standstill-scenario.js';
import { type Feature, seedWith } from '../../test/sim/together/features.js';
import { runTogetherSeed } from '../../test/sim/together-scenario.js';
import { worlds } from '../../test/sim/worlds.js';
import { conversationMutants } from './conversations.js';
import { deployMutants } from './deploys.js';
import { mailboxMutants } from './mailbox.js';
import type { MutantList } from './mutant.js';
import { paymentMutants } from './payments.js';
import { togetherMutants } from './together.js';
import { undoMutants } from './undo.js';

/** Each of these names the features of the world `together` that catch it. */
export const togetherWorldMutants: readonly MutantList[] = [
  ...togetherMutants,
  ...mailboxMutants,
  ...undoMutants,
  ...deployMutants,
  ...conversationMutants,
  ...paymentMutants,
];

/** Runs one seed. Resolves with what went wrong, or with undefined. */
export type Simulation = (seed: number) => Promise<string | undefined>;

/** The simulations that can detect a mutant: the worlds of `npm run sim`, and some smaller ones. */
export const simulations: ReadonlyMap<string, Simulation> = new Map<string, Simulation>([
  ...worlds.map(({ name, run }) => [name, async (seed: number) => (await run(seed)).problem?.message] as const),
  // Only those seeds of the world `replicas` in which the cluster grows.
  ['growth', async (seed: number) => (await runReplicasSeed(seed * growingSeeds)).problem?.message],
  // Only those seeds of the world `consume` in which the network drops the packets of members.
  ['consume-silences', async (seed: number) => (await runConsumeSeed(4 * seed - 2)).problem?.message],
  // The world `budgets` with only those parts of its load that concern a subject.
  ['budgets-order', budgetsWith('order', 'overlap')],
  ['budgets-limits', budgetsWith('budgets')],
  ['budgets-turns', budgetsWith('floods')],
  ['budgets-throttles', budgetsWith('budgets', 'plain runs', 'splits')],
  ['budgets-batches', budgetsWith('batches')],
  ['budgets-output', budgetsWith('output')],
  ...togetherWorldMutants.map(({ simulation }) => [simulation, togetherWith(simulation)] as const),
  ['budgets-tests', testsIn('roles/scheduler/core/owner/budgets/budgets.test.js')],
  ['deadlines-tests', testsIn('roles/scheduler/core/start-deadlines.test.js')],
  ['payments-tests', testsIn('roles/scheduler/core/tables/budgets/payments.test.js')],
  ['undoing-tests', testsIn('roles/scheduler/core/replay/steps/undoing.long.test.js')],
  ['waits-tests', testsIn('roles/scheduler/core/replay/steps/uncancellable-waits.long.test.js')],
  ['stories', testsIn('stories/table.test.js')],
  ['slow-checkpoint', standstillWith('checkpoint', 'records')],
  ['slow-erasure', standstillWith('erasure', 'records')],
  ['slow-removal', standstillWith('removal', 'records')],
  ['slow-encoding', standstillWith('encoding', 'records')],
  ['slow-copying', standstillWith('copying', 'records')],
  ['move-in-checkpoint', standstillWith('checkpoint', 'move')],
  ['summaries', testsIn('roles/scheduler/core/derived/summaries.test.js')],
  ['spared-undoings', testsIn('client/jobs/spared-undoings.long.test.js')],
  ['sliced-tests', testsIn('roles/scheduler/core/sliced-work.test.js')],
  ['standstill-tests', testsIn('roles/scheduler/shard/standstill.test.js')],
  ['stale-index-tests', testsIn('server/kafka/stale-indexes.long.test.js')],
  ['index-handover-tests', testsIn('server/kafka/index-handover.long.test.js')],
  ['slow-release', runSlowRelease],
  ['returning-broker', runReturningBroker],
  ['scheduler-core', (seed: number) => runSchedulerCore(seed, 'faults')],
  ['scheduler-outages', (seed: number) => runSchedulerCore(seed, 'outages')],
  ['scheduler-detached', (seed: number) => runSchedulerCore(seed, 'detached')],
  ['scheduler-stops', (seed: number) => runSchedulerCore(seed, 'stops')],
  ['clock-steps', (seed: number) => problemOf(runClockStep(clockSteps[(seed - 1) % clockSteps.length]!))],
  ['wipe', (seed: number) => problemOf(wipeStories[(seed - 1) % wipeStories.length]![1]())],
  ['host-suspension', (seed: number) => problemOf(runHostSuspension(seed))],
]);

function budgetsWith(...parts: LoadPart[]): Simulation {
  return async (seed) => (await runBudgetsSeed(seed, {}, parts)).problem?.message;
}

/** `together:A,B` has only those seeds of the world `together` that draw the features A and B. */
function togetherWith(name: string): Simulation {
  const features = name.split(/[:,]/).slice(1) as Feature[];
  return async (count) => (await runTogetherSeed(seedWith(features, count))).problem?.message;
}

/** Only those seeds of the world `standstill` that have this kind of work and this interruption. */
function standstillWith(...[kind, interruption]: Parameters<typeof standstillSeed>): Simulation {
  return async (count) => (await runStandstillSeed(standstillSeed(kind, interruption, count))).problem?.message;
}

/** For a situation that seeds rarely reach: the tests of one file, which build it directly. */
function testsIn(file: string): Simulation {
  return async () => {
    const { stdout } = spawnSync(process.execPath, [join(import.meta.dirname, '../../test', file)], {
      encoding: 'utf8',
    });
    return /^not ok \d+ - (.*)/m.exec(stdout)?.[1];
  };
}

function problemOf(run: Promise<unknown>): Promise<string | undefined> {
  return run.then(
    () => undefined,
    ({ message }: Error) => message,
  );
}

async function runSchedulerCore(seed: number, mode: Mode): Promise<string | undefined> {
  try {
    new World(seed, mode).run();
    return undefined;
  } catch (error) {
    return (error as Error).message;
  }
}
