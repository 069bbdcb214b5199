/**
 * The world `together`: each seed has a few of the features in together/features.ts, and none of the others. It has two
 * rounds of submissions and actions. Faults hit the first one. Between the rounds all runs end, a former owner gets its
 * shards back, and ended runs expire.
 */

import { TaskdClient } from '../../src/client/client.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { FrozenStates } from './frozen-states.js';
import { speeds } from './scenario.js';
import { checkNeighbours, checkTurns, checkWaiting } from './together/budget-rules.js';
import { Cluster, roundMs } from './together/cluster.js';
import { Forum } from './together/conversations/forum.js';
import { checkTalks } from './together/conversations/rules.js';
import { Fleet } from './together/deploys/fleet.js';
import { PrintShop } from './together/deploys/print-shop.js';
import { Shipments } from './together/deploys/shipments.js';
import { type Feature, featuresOf, smallestSet } from './together/features.js';
import { checkIdleness } from './together/idle-rules.js';
import {
  checkCallOrder,
  checkDuplicates,
  checkJobs,
  checkKeptPlaces,
  checkNewest,
  checkPassing,
  checkPlaces,
} from './together/key-rules.js';
import { LateStarts } from './together/late-starts.js';
import { BrokenRule, Ledger } from './together/ledger.js';
import { checkLimits, checkPausedWorkers, checkThrottles } from './together/limit-rules.js';
import { PostOffice } from './together/mailbox/post-office.js';
import { checkMail } from './together/mailbox/rules.js';
import { Sender } from './together/mailbox/sender.js';
import { Observer } from './together/observer.js';
import { Operator } from './together/operator.js';
import { metPairs } from './together/pairs.js';
import { Reader } from './together/reader.js';
import {
  checkChildren,
  checkChildrenStop,
  checkEnds,
  checkFinishes,
  checkStarts,
  checkUndoing,
} from './together/run-rules.js';
import { Submitter } from './together/submitter.js';
import { Tenants } from './together/tenants.js';
import { Agency } from './together/undo/agency.js';
import { checkTrips } from './together/undo/rules.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

const checkers = [
  ...[checkPlaces, checkCallOrder, checkNewest, checkDuplicates, checkJobs, checkLimits, checkThrottles],
  ...[
    checkEnds,
    checkUndoing,
    checkChildren,
    checkStarts,
    checkTurns,
    checkNeighbours,
    checkWaiting,
    checkPausedWorkers,
  ],
  ...[checkPassing, checkIdleness, checkMail, checkKeptPlaces, checkChildrenStop, checkFinishes, checkTrips],
  checkTalks,
];
const worldMsMax = 900_000;

export async function runTogetherSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  const features = (options.features as Feature[] | undefined) ?? featuresOf(seed);
  const world = new SimWorld(seed, { ...options, ...speeds(seed) });
  const ledger = new Ledger(world, seed, features);
  const cluster = new Cluster(ledger, seed);
  const frozenStates = new FrozenStates(world);
  let isOver = false;
  world.process('client').start(async (runtime) => {
    await use(runtime, cluster, ledger);
    const [broken] = checkers.flatMap((check) => [...check(ledger)]);
    if (broken !== undefined) ledger.broken(broken);
    isOver = true;
  });
  world.after(worldMsMax, () => ledger.broken('progress: a call or a run never ends'));
  const problem = await world.run({ until: () => isOver }).then(
    () => undefined,
    (error: Error) => error,
  );
  frozenStates.close();
  const failsAlike = async (fewer: readonly Feature[]) =>
    ruleOf((await runTogetherSeed(seed, { features: fewer })).problem) === ruleOf(problem);
  return {
    seed,
    problem,
    counts: {
      runs: ledger.runs.length,
      calls: ledger.calls.length,
      payments: ledger.payments.length,
      ...frozenStates.counts,
      ...ledger.counts,
    },
    events: world.events,
    virtualMs: world.nowMs,
    digest: world.digest,
    faults: cluster.faults.summary(),
    log: world.log.lines,
    pairs: metPairs(ledger),
    shrink: () => smallestSet(features, failsAlike),
  };
}

function ruleOf(problem: Error | undefined): string | undefined {
  return problem && (problem.cause instanceof BrokenRule ? problem.cause.rule : 'no crash');
}

async function use(runtime: Runtime, cluster: Cluster, ledger: Ledger): Promise<void> {
  const connect = () => new TaskdClient({ servers: cluster.brokers, runtime });
  const means = [connect(), ledger, runtime.clock] as const;
  const [submitter, operator, observer] = [new Submitter(...means), new Operator(...means), new Observer(...means)];
  const round = async (submissions: number, ms: number, beside?: Promise<unknown>): Promise<void> => {
    await Promise.all([
      submitter.submit(submissions, ms, (run) => observer.watch(run)),
      operator.act(ms + 1_000, (run) => observer.checkErased(run)),
      beside,
    ]);
    if (ledger.has('remove job')) await operator.removeJob();
    await observer.awaitEnds();
    await observer.searchAll();
  };
  if (ledger.has('returning owner')) await cluster.lead(runtime);
  if (ledger.has('lagging owner')) await cluster.shareOut(runtime);
  await submitter.prepare();
  const tenants = new Tenants(...means);
  await tenants.prepare();
  const shop = ledger.has('deploys')
    ? new PrintShop(...means, new Fleet(ledger, cluster.brokers, new Shipments(...means)))
    : undefined;
  await shop?.open();
  if (ledger.has('late leases')) cluster.delayLeases(roundMs);
  if (ledger.has('lagging owner')) cluster.delayLogs(2 * roundMs);
  const trouble = Promise.all([cluster.strike(runtime), cluster.depose(runtime)]);
  const reads = ledger.has('reads') && new Reader(connect(), ledger, runtime.clock).follow(means[0]);
  const postOffice = ledger.has('mailbox') ? new PostOffice(...means) : undefined;
  const mail = postOffice?.act([new Sender(...means), new Sender(connect(), ledger, runtime.clock)]);
  const agency = ledger.has('undo') ? new Agency(...means) : undefined;
  const forum = ledger.has('conversations') ? new Forum(...means) : undefined;
  await round(12, roundMs, Promise.all([tenants.act(trouble), reads, mail, agency?.open(), forum?.open()]));
  if (ledger.has('returning owner')) await cluster.bringBack(runtime);
  await observer.checkOutputs();
  if (ledger.has('retention')) await operator.expire();
  await round(4, roundMs / 3);
  for (const run of ledger.runs) if (run.did.has('erase')) await observer.checkErased(run);
  await observer.checkCounts();
  await postOffice?.collect();
  await agency?.collect();
  await forum?.collect();
  if (ledger.has('late leases')) {
    await new LateStarts(...means).act(cluster);
    await observer.awaitEnds();
    await observer.searchAll();
    await observer.checkCounts();
  }
  // This can take longer than a retention, so it comes after the last search.
  await shop?.collect();
  if (!ledger.has('tenants on one key')) return;
  // This comes last, when no other run and no fault can excuse a wait.
  await tenants.shareKey();
  await observer.checkCounts();
}
