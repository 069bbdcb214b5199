import type { CleanerPace } from '../../src/roles/scheduler/shard/cleaner.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import type { DiskSpeed } from '../../src/runtime/sim/sim-files.js';
import type { NetworkSpeed } from '../../src/runtime/sim/sim-network.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { addBreaksToSome } from './breaks.js';
import { Cluster } from './cluster.js';
import { Faults } from './faults.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

/** Faults occur for `faultsMs`. After that, all runs must end within `settleMs`. */
const faultsMs = 20_000;
const settleMs = 120_000;

/** Returns random speeds of network and disk. In slow worlds, more requests are in flight at the same time. */
export function speeds(seed: number): { network: NetworkSpeed; disk: DiskSpeed } {
  const random = new SeededRandom(seed).fork();
  const up = (from: number, doublings: number): number => from * 2 ** (random.unit() * doublings);
  return {
    network: { typicalMs: up(0.05, 7), slowMs: up(10, 4), slowChance: random.unit() * 0.01 },
    disk: { typicalMs: up(0.02, 5), syncTypicalMs: up(0.2, 7), slowMs: up(20, 4), slowChance: random.unit() * 0.01 },
  };
}

/** Runs the world `takeover` under one seed. */
export function runTakeoverSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  return runSeed(seed, options, 2);
}

/**
 * The world `leaders`: three replicas with schedulers, so that the owner of the shards is mostly in the leader's process.
 * The leader gets faults of its own. In every third seed, the logs are cleaned all the time.
 */
export function runLeadersSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  return runSeed(seed, options, 2, seed % 3 === 0 ? fastPace(seed) : undefined, true);
}

/**
 * Deposes the leader now and then, until `endMs`. It is paused, or loses its links to the other brokers in one direction.
 * Clients still reach it then, so it appends records that the next leader drops.
 */
function deposeLeaders(world: SimWorld, cluster: Cluster, endMs: number): void {
  const { random, network } = world;
  world.after(1_000 + random.unit() * 6_000, () => {
    const forMs = 300 + random.unit() * 2_500;
    if (world.nowMs + forMs >= endMs) return;
    const { leader } = cluster;
    const fault = (['pause', 'mute', 'deafen'] as const)[random.below(3)]!;
    if (leader?.isAlive) {
      world.log.add('fault', leader.name, { forMs }, fault);
      if (fault === 'pause') leader.pause(forMs);
      for (const { name } of cluster.servers.filter((each) => each !== leader)) {
        if (fault === 'mute') network.block(leader.name, name, forMs);
        if (fault === 'deafen') network.block(name, leader.name, forMs);
      }
    }
    deposeLeaders(world, cluster, endMs);
  });
}

/** Returns a random pace at which logs are cleaned all the time. */
export function fastPace(seed: number): CleanerPace {
  const random = new SeededRandom(seed).fork();
  const checkMs = 100 + random.below(600);
  const pieceBytes = 128 * 2 ** random.below(8);
  return {
    checkMs,
    roundMs: 2 * checkMs,
    records: Number.NEGATIVE_INFINITY,
    bytes: 0,
    gainBytes: 1,
    freedPerCopied: random.unit() ** 2,
    pieceBytes,
  };
}

/** The world `cleaner` is one of the worlds `jobs` and `takeover`, with logs that are cleaned all the time. */
export function runCleanerSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  return runSeed(seed, options, seed % 2 === 0 ? 2 : 0, fastPace(seed));
}

/** Runs the world `jobs` under one seed: first with faults, then until every acknowledged run has ended. */
export async function runSeed(
  seed: number,
  options: ScenarioOptions = {},
  schedulers = 0,
  cleanerPace?: CleanerPace,
  isReplicated = false,
): Promise<WorldResult> {
  const world = new SimWorld(seed, { ...options, ...speeds(seed) });
  addBreaksToSome(world, { longUntilMs: faultsMs });
  const cluster = new Cluster(world, schedulers, cleanerPace, isReplicated);
  const faults = new Faults(world, cluster.processes, world.process('server'));
  cluster.onPromise = (isSubmit) => faults.promised(isSubmit);
  let problem: Error | undefined;
  try {
    cluster.start();
    await world.run({ untilMs: world.random.unit() * 3_000 });
    faults.start();
    if (isReplicated) deposeLeaders(world, cluster, world.nowMs + faultsMs);
    await world.run({ untilMs: world.nowMs + faultsMs });
    faults.stop();
    cluster.settle();
    if (!(await world.run({ untilMs: world.nowMs + settleMs, until: () => cluster.isSettled }))) {
      const pending = cluster.ends.pending().map((run) => `${run} (${cluster.starts.history(run)})`);
      throw new Error(`seed ${seed}: no end within ${settleMs} ms after the last fault: ${pending.join('; ')}`);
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
      fires: cluster.fires.count,
      ...(cleanerPace && cluster.trims.counts),
    },
    events: world.events,
    virtualMs: world.nowMs,
    digest: world.digest,
    faults: faults.summary(),
    log: world.log.lines,
  };
}
