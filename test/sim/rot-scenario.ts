/**
 * The world `rot`: a single broker does some work and stops. Then one file of its folder is damaged. The broker starts
 * again, and must not acknowledge runs that it won't run. Then its folder is repaired, and everything that clients were
 * promised must be there, or in the repair's list of losses. Workers, and a scheduler in another process, keep running.
 */
import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { TaskdClient } from '../../src/client/client.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import { FolderRepair } from '../../src/server/repair/folder-repair.js';
import { type Role, roleNames } from '../../src/server/role-names.js';
import { type RunningRoles, startRoles } from '../../src/server/roles.js';
import { NonRetryable, type TaskContext, Worker } from '../../src/worker/worker.js';
import { type Harm, harm, harms } from './rot/harms.js';
import { apps, Promises, type Task } from './rot/promises.js';
import { fastPace } from './scenario.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

const address = { host: '127.0.0.1', port: 7400 };
const servers = [address];
const dataFolder = '/data/taskd';

interface RotOptions extends ScenarioOptions {
  readonly harm?: Harm;
  /** A scheduler in another process has not yet written some ends to the history when the broker stops. */
  readonly hasLateEnds?: true;
}

export async function runRotSeed(seed: number, options: RotOptions = {}): Promise<WorldResult> {
  const world = new SimWorld(seed, options);
  const { random } = world;
  const server = world.process('server');
  const promises = new Promises(random.fork());
  const isApart = random.below(3) === 0 || options.hasLateEnds === true;
  const cleanerPace =
    random.below(3) === 0 ? { ...fastPace(seed), checkMs: 500, roundMs: 1_000, pieceBytes: 1_024 } : undefined;
  const settings = {
    dataFolder,
    nodeId: undefined,
    shards: 2,
    segmentBytes: 2_048 * 2 ** random.below(5),
    cleanerPace,
  };
  const start = (runtime: Runtime, roles: readonly Role[], port: number): Promise<RunningRoles> =>
    startRoles(
      runtime,
      { ...settings, roles, listen: { ...address, port }, nameServers: isApart ? servers : [] },
      new MetricSet(),
    );
  const startServer = (runtime: Runtime): Promise<RunningRoles> =>
    start(runtime, isApart ? ['nameserver', 'broker'] : roleNames, address.port);

  /** Runs `work` in a new life of a process, and leaves the process running. */
  async function step<T>(name: string, what: string, work: (runtime: Runtime) => Promise<T>): Promise<T> {
    let outcome: { value: T } | undefined;
    world.process(name).kill();
    world.process(name).start(async (runtime) => {
      outcome = { value: await work(runtime) };
    });
    await world.run({ untilMs: world.nowMs + 120_000, until: () => outcome !== undefined });
    if (outcome === undefined) throw new Error(`${what} never ended`);
    return outcome.value;
  }

  async function stopServer(running: RunningRoles | undefined): Promise<void> {
    let isStopped = running === undefined;
    server.runtime.clock.defer(() => void running?.stop().then(() => (isStopped = true)));
    await world.run({ untilMs: world.nowMs + 120_000, until: () => isStopped });
    if (!isStopped) throw new Error('the server never stopped');
    server.kill();
  }

  const withClient = (what: string, use: (client: TaskdClient, runtime: Runtime) => Promise<void>): Promise<void> =>
    step('client', what, (runtime) => use(new TaskdClient({ servers, runtime }), runtime));

  const counts: Record<string, number> = {};
  let faults = '';
  let problem: Error | undefined;
  try {
    let running: RunningRoles | undefined = await step('server', 'the first start', startServer);
    if (isApart) await step('scheduler', "the scheduler's start", (runtime) => start(runtime, ['scheduler'], 7401));
    await step('worker', "the workers' start", (runtime) => startWorkers(runtime, promises));
    await withClient('the first work', (client, runtime) => promises.make(client, runtime.clock));
    await stopServer(running);
    running = await step('server', 'the second start', startServer);
    await withClient('the second work', (client, runtime) => promises.make(client, runtime.clock));
    if (options.hasLateEnds) await withClient('the last runs', (client, { clock }) => promises.burst(client, clock));
    await stopServer(running);

    const kind = options.harm ?? harms[random.below(harms.length)]!;
    faults = await step('server', 'the damage', ({ files }) => harm(kind, files, dataFolder, random));
    counts[kind] = 1;
    if (random.below(2) === 0) {
      running = await step('server', 'the start with damage', (runtime) => startServer(runtime).catch(refusedStart));
      if (running !== undefined)
        await withClient('the work with damage', (client, { clock }) => promises.makeMore(client, clock));
      await stopServer(running);
    }

    const repair = await step('server', 'the repair', async ({ files, clock }) => {
      const planned = await FolderRepair.plan(files, dataFolder, { nowMs: clock.wallMs() });
      await planned.carryOut();
      const again = await FolderRepair.plan(files, dataFolder, { nowMs: clock.wallMs() });
      if (again.isNeeded) throw new Error(`a second repair is needed, of ${again.rebuilt}`);
      return planned;
    });
    options.print?.(JSON.stringify({ faults, flips: repair.flips, rebuilt: repair.rebuilt, losses: repair.losses }));
    Object.assign(counts, {
      corrected: repair.flips.length,
      rebuilt: repair.rebuilt.length,
      losses: repair.losses.length,
    });
    const real = repair.losses.find((loss) => loss.kind !== 'artifact' && loss.kind !== 'file');
    if (kind === 'flip' && real !== undefined) throw new Error(`one flipped bit has cost ${real.kind} ${real.name}`);
    // What the repair has written must be durable.
    server.kill({ powerLoss: true });
    running = await step('server', 'the start after the repair', startServer);
    await withClient('the check', (client, runtime) => promises.check(client, runtime.clock, repair.losses, isApart));
    counts['lost runs in the history'] = promises.addedLate;
  } catch (error) {
    problem = error as Error;
  }
  const { events, nowMs: virtualMs, digest } = world;
  return { seed, problem, counts, events, virtualMs, digest, faults, log: world.log.lines };
}

function refusedStart(error: unknown): undefined {
  const { DATA_LOSS, STORAGE_FAILED, INVALID, UNSUPPORTED_VERSION } = ErrorCode;
  if (!isTaskdError(error, DATA_LOSS, STORAGE_FAILED, INVALID, UNSUPPORTED_VERSION)) throw error;
  return undefined;
}

async function startWorkers(runtime: Runtime, promises: Promises): Promise<void> {
  const work = async ({ key, failures }: Task, { runId, attempt }: TaskContext): Promise<string> => {
    promises.started(runId);
    await elapse(runtime.clock, 20);
    if (failures < 0) throw new NonRetryable(`${key} is hopeless`);
    if (attempt <= failures) throw new Error(`${key} fails`);
    return key;
  };
  await Promise.all(apps.map((app) => new Worker({ servers, app, processors: { work }, runtime }).start()));
}
