/**
 * The world `split`: one app is split and merged again and again, under the faults of faults.ts. No acknowledged run may
 * be lost or started twice. Keys, cancelling, lists, statistics and the slots of workers must work as without a split.
 * A reader of events must get each ended run once. With even seeds, the logs are also cleaned all the time. With every
 * third seed, the schedulers remember only a few ended runs.
 */
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { addBreaksToSome } from './breaks.js';
import { Faults } from './faults.js';
import { fastPace, speeds } from './scenario.js';
import { SplitCluster } from './split-cluster.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

/** Faults begin after `calmMs`, so that most seeds reach a split. After the last fault, all runs must end in `settleMs`. */
const calmMs = 4_000;
const faultsMs = 10_000;
const settleMs = 120_000;

export async function runSplitSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  const world = new SimWorld(seed, { ...options, ...speeds(seed) });
  addBreaksToSome(world, { longUntilMs: faultsMs });
  const cluster = new SplitCluster(world, seed % 2 === 0 ? fastPace(seed) : undefined, seed % 3 === 0 ? 4 : undefined);
  const faults = new Faults(world, cluster.processes, world.process('server'));
  cluster.onPromise = (isSubmit) => faults.promised(isSubmit);
  let problem: Error | undefined;
  try {
    cluster.start();
    await world.run({ untilMs: world.random.unit() * calmMs });
    faults.start();
    await world.run({ untilMs: calmMs + faultsMs });
    faults.stop();
    cluster.settle();
    if (!(await world.run({ untilMs: world.nowMs + settleMs, until: () => cluster.isSettled }))) {
      const [run = 'none'] = cluster.ends.pending();
      const unseen = cluster.ends.all().find((id) => !cluster.events.runs.has(id)) ?? 'none';
      const first = `the first unfinished run is ${run} (${cluster.starts.history(run)}), the first without an event ${unseen}`;
      throw new Error(`seed ${seed}: no end within ${settleMs} ms after the last fault: ${first}`);
    }
  } catch (error) {
    problem = error as Error;
  }
  return {
    seed,
    problem,
    counts: {
      submits: cluster.ends.acknowledgedCount,
      starts: cluster.starts.count,
      'ends yielded': cluster.events.runs.size,
      ...cluster.counts,
    },
    events: world.events,
    virtualMs: world.nowMs,
    digest: world.digest,
    faults: faults.summary(),
    log: world.log.lines,
  };
}
