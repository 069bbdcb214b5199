/**
 * The world `budgets`: ordered keys, `overlap`, budgets, throttles, batches and output, under the faults of faults.ts. The
 * load and the checkers are in budgets/. The seed chooses the servers: one with all roles, a broker beside two schedulers,
 * or three with all roles. In two of three seeds the logs are cleaned all the time, and in every seventh one wall clocks jump.
 */
import { TaskdClient } from '../../src/client/client.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { addBreaksToSome } from './breaks.js';
import { brokenRules, countsOf } from './budgets/check.js';
import { Load, type LoadPart, LoadState, loadParts } from './budgets/load.js';
import { type Note, Notes, type Witness } from './budgets/notes.js';
import { createWorkers } from './budgets/processors.js';
import { Faults } from './faults.js';
import { addressesOf } from './replicas/brokers.js';
import { fastPace, speeds } from './scenario.js';
import { layoutOf, serve } from './steps-scenario.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

/** Faults begin within `calmMs`, and last for `faultsMs`. After that, all runs must end within `settleMs`. */
const calmMs = 4_000;
const faultsMs = 5_000;
const settleMs = 180_000;
/** Longer than the slowest message of `speeds`. */
const recallMs = 250;

/** Each seed has three parts of the load, which keeps it cheap. Every second one also splits the apps, and every third has payments. */
function partsOf(seed: number): LoadPart[] {
  const random = new SeededRandom(seed).fork();
  const parts = loadParts.filter((part) => part !== 'splits');
  while (parts.length > 3) parts.splice(random.below(parts.length), 1);
  if (seed % 3 === 0 && !parts.includes('payments')) parts.push('payments');
  return seed % 2 === 0 ? [...parts, 'splits'] : parts;
}

export async function runBudgetsSeed(
  seed: number,
  options: ScenarioOptions = {},
  parts: readonly LoadPart[] = partsOf(seed),
): Promise<WorldResult> {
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
    segmentBytes: 16_384 * 2 ** world.random.below(4),
    cleanerPace: seed % 3 === 0 ? undefined : { ...fastPace(seed), checkMs: 1_000, pieceBytes: 8_192 },
  };
  const areClocksRight = seed % 7 !== 0;
  const written: Note[] = [];
  const state = new LoadState(parts);
  let isFaulty = false;
  let isOver = false;

  const start = (name: string, main: (runtime: Runtime, witness: Witness) => Promise<void>) => {
    const process = world.process(name);
    process.start((runtime) => {
      const life = process.lives;
      const by = `${name}#${life}`;
      const note: Witness['note'] = (fact) => {
        // A process that is killed in a turn still runs to the end of that turn.
        if (!process.isAlive || process.lives !== life) return;
        written.push({ ...fact, by, atMs: world.nowMs });
        options.print?.(`${world.nowMs.toFixed(3)} ${by} ${JSON.stringify(fact)}`);
        if (fact.type === 'step stored' && isFaulty && world.random.below(8) === 0) process.kill();
        if (fact.type !== 'faults') faults.promised(fact.type === 'submitted');
      };
      return main(runtime, { name: by, nowMs: () => world.nowMs, note });
    });
    return process;
  };
  const work = async (runtime: Runtime, witness: Witness): Promise<void> => {
    const { random, process } = runtime;
    const workers = createWorkers(servers, runtime, witness, process.hostName);
    process.onStop(() => {
      const stops = workers.map((worker) => (random.below(3) === 0 ? worker.stop() : worker.drain()));
      void Promise.all(stops).then(() => process.exit(0));
    });
    await Promise.all(workers.map((worker) => worker.start()));
  };
  const use = async (runtime: Runtime, witness: Witness): Promise<void> => {
    runtime.process.onStop(() => runtime.process.exit(0));
    await new Load(new TaskdClient({ servers, runtime }), runtime, witness, state).run();
    isOver = true;
  };
  const processes = [
    ...layout.map((roles, i) =>
      start(`server-${i + 1}`, (runtime) => serve(runtime, { ...settings, roles, listen: addresses[i]! })),
    ),
    ...['worker-1', 'worker-2'].map((name) => start(name, work)),
    start('client', use),
  ];
  const faults: Faults = new Faults(world, processes, processes[0]!, areClocksRight ? ['step'] : []);
  let problem: Error | undefined;
  try {
    await world.run({ until: () => written.length > 0, untilMs: settleMs });
    await world.run({ untilMs: world.nowMs + world.random.unit() * calmMs });
    written.push({ type: 'faults', areOn: true, by: 'world', atMs: world.nowMs });
    isFaulty = true;
    faults.start();
    // Each seed has a takeover or a restart, whatever its other faults are.
    world.after(world.random.unit() * faultsMs, () => processes[world.random.below(layout.length)]!.kill());
    await world.run({ untilMs: world.nowMs + faultsMs });
    isFaulty = false;
    faults.stop();
    state.isClosing = true;
    if (!(await world.run({ untilMs: world.nowMs + settleMs, until: () => isOver })))
      throw new Error(`seed ${seed}: no end within ${settleMs} ms after the last fault: waits for ${state.awaited}`);
  } catch (error) {
    problem = error as Error;
  }
  const notes = new Notes(written);
  const [broken] = problem === undefined ? brokenRules(notes, { areClocksRight, recallMs }) : [];
  return {
    seed,
    problem: broken === undefined ? problem : new Error(`seed ${seed}: ${broken}`),
    counts: countsOf(notes),
    events: world.events,
    virtualMs: world.nowMs,
    digest: world.digest,
    faults: faults.summary(),
    log: world.log.lines,
  };
}
