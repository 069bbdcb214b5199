/**
 * The world `timing`: the features that decide when a run may start, under the faults of faults.ts. Each has a file in
 * timing/, and an app of its own. The seed chooses the servers: one with all roles, a broker beside two schedulers, or
 * three with all roles. In two of three seeds the logs are cleaned all the time, and in every second one the apps are
 * split and merged again and again.
 */
import { TaskdClient } from '../../src/client/client.js';
import type { Address } from '../../src/runtime/net.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import { type ProcessorContext, Worker } from '../../src/worker/worker.js';
import { addBreaksToSome } from './breaks.js';
import { expectPassing } from './expect-passing.js';
import { Faults } from './faults.js';
import { addressesOf } from './replicas/brokers.js';
import { fastPace, speeds } from './scenario.js';
import { layoutOf, serve } from './steps-scenario.js';
import { Deadlines } from './timing/deadline.js';
import { Debouncing } from './timing/debounce.js';
import type { Feature, Stage } from './timing/feature.js';
import { Limiting } from './timing/limits.js';
import { Lingering } from './timing/linger.js';
import { Pausing } from './timing/pause.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

// biome-ignore format: one feature a row
const featureTypes: readonly (new (stage: Stage) => Feature)[] = [
  Debouncing,
  Deadlines,
  Lingering,
  Pausing,
  Limiting,
];

/** Faults begin within `calmMs`, and last for `faultsMs`. After that, all features must be done within `settleMs`. */
const calmMs = 4_000;
const faultsMs = 7_000;
const settleMs = 120_000;

export async function runTimingSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  const world = new SimWorld(seed, { ...options, ...speeds(seed) });
  addBreaksToSome(world);
  const layout = layoutOf(seed);
  const addresses = addressesOf(layout.length);
  const servers = addresses.filter((_, i) => layout[i]!.includes('nameserver'));
  const settings = {
    dataFolder: '/data/taskd',
    nodeId: undefined,
    shards: 2,
    nameServers: servers,
    brokers: servers.length > 1 ? servers : undefined,
    segmentBytes: 4_096 * 2 ** world.random.below(5),
    cleanerPace: seed % 3 === 0 ? undefined : { ...fastPace(seed), checkMs: 700, pieceBytes: 2_048 },
  };
  const stage: Stage = {
    world,
    servers: layout.map((_, i) => world.process(`server-${i + 1}`)),
    isClosing: false,
    promised: (isSubmit) => faults.promised(isSubmit),
  };
  const features = featureTypes.map((Type) => new Type(stage));
  /** For each feature that isn't done: what it waits for. */
  const open = new Map(features.map((feature) => [feature, 'its client']));
  const use = async (runtime: Runtime): Promise<void> => {
    runtime.process.onStop(() => runtime.process.exit(0));
    const client = new TaskdClient({ servers, runtime });
    const attend = async (feature: Feature): Promise<void> => {
      if (seed % 2 === 0) void splitAndMerge(client, runtime, stage, feature.app);
      await feature.use(client, runtime);
      for (; open.has(feature); await elapse(runtime.clock, 500)) {
        const awaited = (await feature.awaited(client, runtime).catch(expectPassing)) ?? 'an answer';
        if (awaited === '') open.delete(feature);
        else open.set(feature, awaited);
      }
    };
    await Promise.all(features.map(attend));
  };
  const start = (name: string, main: (runtime: Runtime) => Promise<void>) => {
    world.process(name).start(main);
    return world.process(name);
  };
  const processes = [
    ...layout.map((roles, i) =>
      start(`server-${i + 1}`, (runtime) => serve(runtime, { ...settings, roles, listen: addresses[i]! })),
    ),
    ...['worker-1', 'worker-2'].map((name) => start(name, (runtime) => work(runtime, servers, features))),
    start('client', use),
  ];
  const faults = new Faults(world, processes, processes[0]!);
  let problem: Error | undefined;
  try {
    await world.run({ untilMs: world.random.unit() * calmMs });
    faults.start();
    await world.run({ untilMs: world.nowMs + faultsMs });
    faults.stop();
    stage.isClosing = true;
    if (!(await world.run({ untilMs: world.nowMs + settleMs, until: () => open.size === 0 }))) {
      const awaited = Array.from(open, ([{ app }, text]) => `${app} waits for ${text}`).join('; ');
      throw new Error(`seed ${seed}: no end within ${settleMs} ms after the last fault: ${awaited}`);
    }
  } catch (error) {
    problem = error as Error;
  }
  return {
    seed,
    problem,
    counts: Object.assign({}, ...features.map(({ counts }) => counts)),
    events: world.events,
    virtualMs: world.nowMs,
    digest: world.digest,
    faults: faults.summary(),
    log: world.log.lines,
  };
}

async function splitAndMerge(
  client: TaskdClient,
  { clock, random }: Runtime,
  stage: Stage,
  app: string,
): Promise<void> {
  for (let isSplit = false; !stage.isClosing; isSplit = !isSplit) {
    await elapse(clock, random.unit() * (isSplit ? 8_000 : 2_000));
    await (isSplit ? client.apps.merge(app) : client.apps.split(app, 2)).catch(expectPassing);
  }
}

/** The workers have few slots, so that prefetched runs wait in them. */
async function work(runtime: Runtime, servers: readonly Address[], features: readonly Feature[]): Promise<void> {
  const { random, process } = runtime;
  const workers = features.map((feature) => {
    const task = (args: unknown, context: ProcessorContext) => feature.process(args as never, context, runtime);
    const options = { servers, app: feature.app, processors: { task }, workerId: process.hostName, runtime };
    return new Worker({ ...options, slots: 1 + random.below(2), prefetch: 2 });
  });
  process.onStop(() => {
    const stops = workers.map((worker) => (random.below(3) === 0 ? worker.stop() : worker.drain()));
    void Promise.all(stops).then(() => process.exit(0));
  });
  await Promise.all(workers.map((worker) => worker.start()));
}
