/**
 * The world `erasure`: clients submit runs with marked values (erasure/orders.ts), erase runs, tenants and an app, and
 * wipe, under the faults of faults.ts. Schedulers remember only a few ended runs, so the history has most of them.
 *
 * - Once an erasure has resolved, or a run has expired, no call returns a value of the run or of its descendants.
 * - All other runs stay whole, with their steps, attempts, large values and log lines.
 * - A search yields each run once, and in order.
 * - Once a wipe has resolved, no file of a server has such a value, also after a loss of power.
 *
 * Every fourth seed has three brokers. Every ninth has a retention. With two of three, the logs are cleaned all the time.
 */
import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { TaskdClient } from '../../src/client/client.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import type { Role } from '../../src/server/role-names.js';
import { type RolesOptions, startRoles } from '../../src/server/roles.js';
import { Worker } from '../../src/worker/worker.js';
import { addBreaksToSome } from './breaks.js';
import { apps, processorsOf } from './erasure/orders.js';
import { Users } from './erasure/users.js';
import { Faults } from './faults.js';
import { addressesOf } from './replicas/brokers.js';
import { fastPace, speeds } from './scenario.js';
import type { ScenarioOptions, WorldResult } from './world-result.js';

const faultsMs = 6_000;
/** The longest time for each phase without faults. */
const phaseMsMax = 100_000;
const allRoles: readonly Role[] = ['nameserver', 'broker', 'scheduler'];

function rolesFor(seed: number): (readonly Role[])[] {
  if (seed % 4 === 0) return [allRoles, allRoles, allRoles];
  return seed % 4 === 1 ? [allRoles, ['scheduler']] : [['nameserver', 'broker'], ['scheduler'], ['scheduler']];
}

/** If the disk prevents the start, the process exits, as `taskd` does. Any other failure is a bug. */
async function serve(runtime: Runtime, options: RolesOptions): Promise<void> {
  try {
    const server = await startRoles(runtime, options, new MetricSet());
    runtime.process.onStop(
      () =>
        void server
          .stop()
          .catch(exitIfDisk)
          .then(() => runtime.process.exit(0)),
    );
  } catch (error) {
    exitIfDisk(error);
    runtime.process.exit(1);
  }
}

function exitIfDisk(error: unknown): void {
  if (!isTaskdError(error, ErrorCode.STORAGE_FAILED, ErrorCode.STORAGE_FULL, ErrorCode.OUTCOME_UNKNOWN)) throw error;
}

export async function runErasureSeed(seed: number, options: ScenarioOptions = {}): Promise<WorldResult> {
  const world = new SimWorld(seed, { ...options, ...speeds(seed) });
  addBreaksToSome(world, { longUntilMs: faultsMs });
  const roles = rolesFor(seed);
  const addresses = addressesOf(roles.length);
  const brokers = addresses.filter((_, i) => roles[i]!.includes('broker'));
  const servers = roles.map((_, i) => world.process(`server-${i + 1}`));
  const users = new Users(world, servers.slice(0, brokers.length), { hasRetention: seed % 9 === 0 });
  const others = ['worker-1', 'worker-2', 'client', 'operator'].map((name) => world.process(name));
  // Servers are hit twice as often. Wrong clocks would make runs expire, and a full disk may cost the history.
  const faults = new Faults(world, [...servers, ...servers, ...others], servers[0]!, ['step', 'full disk']);
  users.onPromise = () => faults.promised(true);
  const settings = {
    ...{ dataFolder: '/data/taskd', nameServers: brokers, nodeId: undefined, shards: 2 },
    brokers: brokers.length > 1 ? brokers : undefined,
    alarms: { outlet: { settings: { receivers: ['chat'], rules: [] }, send: async () => {} } },
    cleanerPace: seed % 3 === 0 ? undefined : fastPace(seed),
    endedRunsMax: [1, 4, 12, 1_000][world.random.below(4)],
  };
  const start = (name: string, main: (client: TaskdClient, runtime: Runtime) => Promise<unknown>): void =>
    world.process(name).start(async (runtime) => {
      runtime.process.onStop(() => runtime.process.exit(0));
      await main(new TaskdClient({ servers: brokers, runtime }), runtime);
    });
  const phase = async (name: 'prepare' | 'settle' | 'checkAll'): Promise<void> => {
    let isOver = false;
    start(name, (client, runtime) => users[name](client, runtime).then(() => void (isOver = true)));
    const hasEnded = await world.run({ untilMs: world.nowMs + phaseMsMax, until: () => isOver });
    if (!hasEnded) throw new Error(`seed ${seed}: waited in vain for ${users.waitsFor}; last error ${users.lastError}`);
    world.process(name).kill();
  };
  let problem: Error | undefined;
  try {
    for (const [i, server] of servers.entries()) {
      server.start((runtime) => serve(runtime, { ...settings, roles: roles[i]!, listen: addresses[i]! }));
    }
    for (const worker of others.slice(0, 2)) {
      worker.start(async (runtime) => {
        const shared = { servers: brokers, runtime, processors: processorsOf(users.orders, runtime), slots: 4 };
        const served = worker === others[0] ? apps : ['shop'];
        const workers = served.map((app) =>
          new Worker({ ...shared, app, workerId: worker.name }).on('failed', () => {}),
        );
        const drain = (): Promise<unknown> => Promise.all(workers.map((each) => each.drain()));
        runtime.process.onStop(() => void drain().then(() => runtime.process.exit(0)));
        await Promise.all(workers.map((each) => each.start()));
      });
    }
    await phase('prepare');
    start('client', (...both) => Promise.all([users.submit(...both), users.read(...both)]));
    start('operator', (...both) => Promise.all([users.erase(...both), users.wipe(...both)]));
    await world.run({ untilMs: world.nowMs + world.random.unit() * 2_000 });
    faults.start();
    await world.run({ untilMs: world.nowMs + faultsMs });
    users.isBusy = false;
    faults.stop();
    // Its requests must not arrive after the last wipe.
    world.process('client').restart();
    await phase('settle');
    faults.end();
    for (const process of [...servers, ...others]) process.kill({ powerLoss: true });
    users.checkDisks(world.nowMs);
    for (const server of servers) server.restart();
    await phase('checkAll');
  } catch (error) {
    problem = error as Error;
  }
  const { events, nowMs: virtualMs, digest } = world;
  const counts = { orders: users.orders.length, ...users.counts };
  return { seed, problem, counts, events, virtualMs, digest, faults: faults.summary(), log: world.log.lines };
}
