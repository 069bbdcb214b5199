import t from 'tap';
import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, Retry, type TaskdError } from '../../src/base/errors.js';
import { startRoles } from '../../src/cli/roles.js';
import type { Role } from '../../src/cli/settings.js';
import { TaskdClient } from '../../src/client/client.js';
import { Connections } from '../../src/rpc/connections.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import type { AlarmOutlet } from '../../src/scheduler/alarms/alarm-rules.js';
import { describeTopics, joinGroup, resolveApp } from '../../src/wire/methods.js';
import { Worker, type WorkerOptions } from '../../src/worker/worker.js';

const servers = ['127.0.0.1:7400'];

/** A name server, a broker and two schedulers, each in its own process. */
class Cluster {
  readonly world = new SimWorld(1);
  readonly alarms: string[] = [];
  readonly metrics = new Map<string, MetricSet>();
  #nowMs = 0;

  constructor() {
    const outlet: AlarmOutlet = {
      settings: { receivers: ['chat'], rules: [] },
      send: async (_receiver, { kind, isOver }) => void this.alarms.push(`${kind}${isOver ? ', over' : ''}`),
    };
    const roles: [string, Role][] = [
      ['ns', 'nameserver'],
      ['broker', 'broker'],
      ['s1', 'scheduler'],
      ['s2', 'scheduler'],
    ];
    roles.forEach(([name, role], i) => {
      const metrics = new MetricSet();
      this.metrics.set(name, metrics);
      const listen = { host: '127.0.0.1', port: 7400 + i };
      const options = { nameServers: [{ ...listen, port: 7400 }], nodeId: name, shards: 1, dataFolder: '/data' };
      this.world.process(name).start(async (runtime) => {
        await startRoles(runtime, { ...options, roles: [role], listen, alarms: { outlet } }, metrics);
      });
    });
  }

  pass(ms: number): Promise<unknown> {
    return this.world.run({ untilMs: (this.#nowMs += ms) });
  }

  cut(a: string, b: string, forMs: number): void {
    this.world.network.block(a, b, forMs);
    this.world.network.block(b, a, forMs);
  }

  metric(process: string, name: string): number {
    return this.metrics
      .get(process)!
      .all()
      .find((each) => each.name === name)!
      .read();
  }

  worker(options: Pick<WorkerOptions, 'processors' | 'offlineMs'>): void {
    this.world.process('worker').start((runtime) => new Worker({ ...options, servers, app: 'a', runtime }).start());
  }

  /** Submits a run every second, and collects the states in which they end. */
  client(count: number): string[] {
    const states: string[] = [];
    this.world.process('client').start(async (runtime) => {
      const client = new TaskdClient({ servers, runtime });
      for (let i = 0; i < count; i++) {
        const { id } = await client.runs.submit('a', { processor: 'p' });
        void client.runs.result(id, 1_000_000).then(({ state }) => states.push(state));
        await new Promise<void>((resolve) => runtime.clock.timer(1_000, resolve));
      }
    });
    return states;
  }
}

t.test('workers and clients leave an owner that has lost only its way to the broker', async (t) => {
  const cluster = new Cluster();
  cluster.worker({ processors: { p: async () => {} } });
  const states = cluster.client(30);
  await cluster.pass(20_000);
  const owner = cluster.metric('s1', 'scheduler_shards_owned') === 1 ? 's1' : 's2';
  cluster.cut(owner, 'broker', 1_000_000);
  await cluster.pass(20_000);
  t.same(states, new Array(30).fill('SUCCEEDED'));
});

t.test('a broker that reaches no name server is reported', async (t) => {
  const cluster = new Cluster();
  await cluster.pass(40_000);
  t.same([cluster.alarms, cluster.metric('broker', 'registered')], [[], 1]);
  cluster.cut('broker', 'ns', 90_000);
  await cluster.pass(85_000);
  t.same([cluster.alarms, cluster.metric('broker', 'registered')], [['unregistered', 'unregistered'], 0]);
  await cluster.pass(60_000);
  t.same(cluster.alarms.slice(2), ['unregistered, over', 'unregistered, over']);
});

t.test('with offlineMs, a worker that is cut off aborts its attempts before their runs move', async (t) => {
  for (const offlineMs of [5_000, undefined]) {
    const cluster = new Cluster();
    const signals: AbortSignal[] = [];
    const p = (_args: unknown, { signal }: { signal: AbortSignal }) => new Promise<void>(() => signals.push(signal));
    cluster.worker({ processors: { p }, ...(offlineMs && { offlineMs }) });
    cluster.client(1);
    await cluster.pass(30_000);
    t.same(
      signals.map(({ aborted }) => aborted),
      [false],
    );
    for (const server of ['ns', 'broker', 's1', 's2']) cluster.cut('worker', server, 60_000);
    await cluster.pass(6_000);
    t.equal(signals[0]!.aborted, offlineMs !== undefined);
  }
  t.throws(() => new Worker({ app: 'a', processors: { p: async () => {} }, offlineMs: 100 }), /at least 3000/);
});

t.test('a server without the role sends its caller elsewhere', async (t) => {
  const cluster = new Cluster();
  await cluster.pass(5_000);
  const errors: unknown[] = [];
  cluster.world.process('client').start(async (runtime) => {
    const connections = new Connections(runtime, { clientId: 'c', kind: 'client' });
    const at = (port: number) => connections.to({ host: '127.0.0.1', port });
    const note = ({ code, retry }: TaskdError) => errors.push([code, retry]);
    await at(7401).call(resolveApp, { app: 'a' }).catch(note);
    await at(7402).call(describeTopics, {}).catch(note);
    at(7400).open(joinGroup, { group: 'g' }, 1, { push: () => {}, end: (error) => note(error as TaskdError) });
  });
  await cluster.pass(5_000);
  t.same(errors, new Array(3).fill([ErrorCode.WRONG_NODE, Retry.OTHER]));
});
