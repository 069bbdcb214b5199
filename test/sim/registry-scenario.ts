import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { RegistryCluster } from './registry/cluster.js';
import { truthMs } from './registry/convergence.js';
import { RegistryFaults } from './registry/faults.js';
import { harmlessFaults, runHarmlessFault } from './registry/harmless-faults.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

/** Time without faults at the start, so that all processes are running. */
const calmMs = 15_000;
const faultsMsMin = 30_000;
const faultsMsMax = 150_000;
/** All tombstones are dropped within this time after the last fault. */
const tombstonesMs = 165_000;
/**
 * When the clients have been closed for `leaveMs`, the name servers must hold no more resources for them. When the name
 * servers have been closed for `lingerMs`, their processes must hold none either.
 */
const leaveMs = 5_000;
const lingerMs = 35_000;

/**
 * Runs a cluster of name servers under one seed: first with faults, then without, until it has converged and closed.
 */
export async function runRegistrySeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  const random = new SeededRandom(seed).fork();
  const up = (from: number, doublings: number): number => from * 2 ** (random.unit() * doublings);
  const speeds = {
    network: { typicalMs: up(0.1, 7), slowMs: up(20, 4), slowChance: random.unit() * 0.03 },
    disk: { typicalMs: up(0.02, 4), syncTypicalMs: up(0.2, 7), slowMs: up(10, 5), slowChance: random.unit() * 0.02 },
  };
  const world = new SimWorld(seed, { ...options, ...speeds });
  const cluster = new RegistryCluster(world);
  const faults = new RegistryFaults(world, cluster);
  let problem: Error | undefined;
  try {
    cluster.start();
    const elapse = (forMs: number): Promise<boolean> => world.run({ untilMs: world.nowMs + forMs });
    await elapse(calmMs);
    // Three seeds in twenty begin with a harmless fault.
    const harmless = harmlessFaults[seed % 20];
    if (harmless !== undefined) await runHarmlessFault(world, cluster, harmless);
    const faultsMs = faultsMsMin + random.unit() * (faultsMsMax - faultsMsMin);
    faults.start(faultsMs);
    await elapse(faultsMs);
    faults.stop();
    cluster.endFaults();
    await elapse(truthMs + 1);
    await check(world, cluster.overrides.check());
    const untilMs = world.nowMs + tombstonesMs - truthMs;
    await world.run({ untilMs, until: () => cluster.nothingLeft.areTombstonesGone });
    cluster.nothingLeft.checkTombstones();
    cluster.closeClients();
    await elapse(leaveMs);
    cluster.nothingLeft.checkNodes();
    cluster.closeNodes();
    await elapse(lingerMs);
    cluster.nothingLeft.checkProcesses();
    await elapse(1);
  } catch (error) {
    problem = error as Error;
  }
  return {
    seed,
    problem,
    counts: {
      nodes: cluster.nodes.length,
      clients: cluster.clients.length,
      removals: cluster.removals.removals,
      lists: cluster.lists.lists,
      overrides: cluster.overrides.acknowledged,
    },
    events: world.events,
    virtualMs: world.nowMs,
    digest: world.digest,
    faults: faults.summary(),
    log: world.log.lines,
  };
}

/** Runs the world until an asynchronous check is over. */
async function check(world: SimWorld, checking: Promise<void>): Promise<void> {
  let isOver = false;
  checking.then(
    () => {
      isOver = true;
    },
    (error: unknown) => world.fail(error),
  );
  if (await world.run({ untilMs: world.nowMs + 20_000, until: () => isOver })) return;
  throw new Error(`seed ${world.seed}: not all name servers answered with their overrides`);
}
