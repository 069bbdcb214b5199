import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { addressesOf, lackOf, newBrokers, type SimBroker } from './replicas/brokers.js';
import { Clients } from './replicas/clients.js';
import { Faults } from './replicas/faults.js';
import { Growth } from './replicas/growth.js';
import { Watch } from './replicas/watch.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

const faultsMsMax = 14_000;
/** The time limit for each step outside the faults. */
const stepMs = 60_000;
/** The brokers are checked after this many events. */
const lookEvents = 16;
/** In each seed that is a multiple of this, the cluster grows from three brokers to five during the faults. */
export const growingSeeds = 5;

/**
 * Runs 3 or 5 brokers with clients under one seed: first with faults. Then the cluster must heal, pass the audit, fall
 * asleep, and stop without leaks. With `damagesFounder`, the cluster grows from one broker, whose logs get the first fault.
 */
export async function runReplicasSeed(
  seed: number,
  { damagesFounder = false, ...options }: ScenarioOptions & { damagesFounder?: boolean } = {},
): Promise<WorldResult> {
  const random = new SeededRandom(seed).fork();
  const up = (from: number, doublings: number): number => from * 2 ** (random.unit() * doublings);
  const speeds = {
    network: { typicalMs: up(0.05, 5), slowMs: up(5, 4), slowChance: random.unit() * 0.01 },
    disk: { typicalMs: up(0.02, 4), syncTypicalMs: up(0.2, 5), slowMs: up(10, 3), slowChance: random.unit() * 0.01 },
  };
  const world = new SimWorld(seed, { ...options, ...speeds });
  const grows = seed % growingSeeds === 0;
  const brokers = newBrokers(world, random.below(6) === 0 || grows ? 5 : 3, {
    segmentBytes: 4_096 * 2 ** random.below(5),
    scrubBytesPerSecond: random.below(3) === 0 ? 1_000_000 : 0,
    delay: { partitions: 1, trimBytes: 1_024 },
    groups: { rewriteBytes: 1_024 },
  });
  const addresses = addressesOf(brokers.length);
  const growth = grows ? new Growth(world, brokers, brokers.splice(3)) : undefined;
  for (const broker of brokers) broker.list = addressesOf(brokers.length);
  const watch = new Watch(brokers, (error) => world.fail(error));
  const clients = new Clients(world, addresses, watch);
  const faults = new Faults(world, brokers, clients, growth);

  const pass = (ms: number): Promise<boolean> => {
    const until = (): boolean => {
      if (world.events % lookEvents === 0) watch.look();
      return false;
    };
    return world.run({ untilMs: world.nowMs + ms, until });
  };
  /** Runs until `lack` returns undefined. */
  const reach = async (lack: () => string | undefined): Promise<void> => {
    for (const endMs = world.nowMs + stepMs; lack() !== undefined; await pass(50))
      if (world.nowMs > endMs) throw new Error(`seed ${seed}: still after ${stepMs} ms: ${lack()}`);
  };
  const stop = (stopped: readonly SimBroker[]): Promise<void> => {
    for (const { process } of stopped) process.stop();
    return reach(() => (stopped.every(({ isStopped }) => isStopped) ? undefined : 'a broker has not stopped'));
  };
  const lackOfTopics = (): string | undefined => (clients.hasTopics ? undefined : 'the topics do not exist');

  let problem: Error | undefined;
  try {
    clients.start();
    const single = random.below(4) === 0 || damagesFounder ? brokers[random.below(brokers.length)] : undefined;
    if (single !== undefined) {
      single.list = undefined;
      single.start();
      await reach(lackOfTopics);
      await pass(random.unit() * 2_000);
      if (random.below(2) === 0 || damagesFounder) await stop([single]);
      single.process.kill();
      single.list = addressesOf(brokers.length);
    }
    for (const broker of brokers) broker.start();
    if (random.below(5) > 0 || damagesFounder) {
      await reach(() => lackOf(brokers) ?? lackOfTopics());
      watch.needsMajority = true;
    }
    faults.start();
    if (damagesFounder) faults.damage(single!);
    growth?.start();
    await pass(random.unit() * faultsMsMax);
    growth?.finish();
    faults.stop();
    clients.settle();
    await reach(() => faults.lack ?? lackOf(brokers) ?? (clients.awaited && `the audit waits for ${clients.awaited}`));
    for (const process of clients.processes) process.kill();
    await reach(() => lackOf(brokers) ?? watch.unrest());
    watch.compareFiles(faults.rotten);
    for (const broker of brokers) broker.exitsAfterStop = false;
    await stop(brokers);
    await pass(1_000);
    // A connection to a broker that has lost its power gets no answer to its close, and is reset within 5.5 s.
    if (brokers.some(({ process }) => process.holdings.includes('SimConnection'))) await pass(4_500);
    for (const { name, planned, holdings } of brokers.map(({ process }) => process)) {
      if (planned + holdings.length > 0)
        throw new Error(`seed ${seed}: ${name} has stopped, but has ${planned} timers and holds [${holdings}]`);
    }
  } catch (error) {
    problem = error as Error;
  }
  const { acknowledgedCount: records, unknownCount: unknown } = clients.records;
  const lives = brokers.reduce((sum, { process }) => sum + process.lives, 0);
  return {
    seed,
    problem,
    counts: { records, unknown, lives, 'replaced logs': watch.replaced },
    events: world.events,
    virtualMs: world.nowMs,
    digest: world.digest,
    faults: faults.summary(),
    log: world.log.lines,
  };
}
