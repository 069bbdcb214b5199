import { lineOf, linesOf } from '../../src/admin/alarms/alarm-text.js';
import { httpMessage } from '../../src/admin/alarms/http-formats.js';
import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode, Retry, type TaskdError } from '../../src/base/errors.js';
import { unverifiedServer } from '../../src/base/unverified.js';
import { TaskdClient } from '../../src/client/client.js';
import type { Alarm } from '../../src/client/jobs/alarms.js';
import type { AlarmMessage, AlarmOutlet } from '../../src/model/alarm-rules.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { describeTopics, joinGroup, resolveApp } from '../../src/net/wire/methods.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import type { Role } from '../../src/server/role-names.js';
import { startRoles } from '../../src/server/roles.js';
import { Worker, type WorkerOptions } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const servers = ['127.0.0.1:7400'];

/** A name server, a broker and two schedulers, each in its own process. */
class Cluster {
  readonly world = new SimWorld(1);
  readonly alarms: string[] = [];
  readonly messages: AlarmMessage[] = [];
  readonly metrics = new Map<string, MetricSet>();
  #nowMs = 0;

  constructor() {
    const outlet: AlarmOutlet = {
      settings: { receivers: ['chat'], rules: [], healthReceivers: [] },
      send: async (_receiver, message) => {
        this.messages.push(message);
        this.alarms.push(`${message.kind}${message.isOver ? ', over' : ''}`);
      },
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

  /** Starts a further server. A process keeps its disk when it starts again. */
  start(name: string, role: Role, port: number, nameServerPort = 7400, nodeId = name): void {
    const listen = { host: '127.0.0.1', port };
    const options = { nameServers: [{ ...listen, port: nameServerPort }], nodeId, shards: 1, dataFolder: '/data' };
    this.world.process(name).start(async (runtime) => {
      await startRoles(runtime, { ...options, roles: [role], listen }, new MetricSet());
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
    if (offlineMs) t.match(signals[0]!.reason.message, 'no scheduler has answered for 5000 ms (offlineMs)');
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

t.test('without TLS, nothing uses the broker of another cluster at a cached address', async (t) => {
  const cluster = new Cluster();
  cluster.worker({ processors: { p: async () => {} } });
  const states = cluster.client(40);
  await cluster.pass(10_500);
  cluster.world.process('broker').kill();
  cluster.start('other-ns', 'nameserver', 7500, 7500);
  cluster.start('other-broker', 'broker', 7401, 7500);
  await cluster.pass(15_000);
  cluster.start('broker', 'broker', 7410);
  await cluster.pass(60_000);
  t.same(states, new Array(40).fill('SUCCEEDED'));
  let names: string[] = [];
  cluster.world.process('other-client').start(async (runtime) => {
    const connections = new Connections(runtime, { clientId: 'c', kind: 'client' });
    const { message } = await connections.to({ host: '127.0.0.1', port: 7401 }).call(describeTopics, {});
    names = message.topics.map(({ name }) => name!);
  });
  await cluster.pass(5_000);
  t.same([names.includes('__groups'), names.includes('taskd.jobs')], [true, false]);
});

t.test('a broker with a new node id at the old address is used', async (t) => {
  const cluster = new Cluster();
  cluster.worker({ processors: { p: async () => {} } });
  const states = cluster.client(20);
  await cluster.pass(10_500);
  cluster.world.process('broker').kill();
  cluster.start('broker', 'broker', 7401, 7400, 'renamed');
  await cluster.pass(20_000);
  t.same(states, new Array(20).fill('SUCCEEDED'));
});

t.test('a client looks a server up again if its cached address has a foreign certificate', async (t) => {
  const cluster = new Cluster();
  cluster.worker({ processors: { p: async () => {} } });
  let foreignPort = 0;
  const outcomes: string[] = [];
  cluster.world.process('client').start(async (plain) => {
    const dial: Runtime['net']['dial'] = (address, ...rest) =>
      address.port === foreignPort ? Promise.reject(unverifiedServer('foreign')) : plain.net.dial(address, ...rest);
    const runtime = { ...plain, net: { dial, listen: plain.net.listen, regions: plain.net.regions } };
    const client = new TaskdClient({ servers, runtime });
    for (let i = 0; i < 20; i++) {
      outcomes.push(await client.runs.submit('a', { processor: 'p' }).then(() => 'stored', String));
      await new Promise<void>((resolve) => runtime.clock.timer(1_000, resolve));
    }
  });
  await cluster.pass(10_500);
  cluster.world.process('broker').kill();
  foreignPort = 7401;
  await cluster.pass(5_000);
  cluster.start('broker', 'broker', 7410);
  await cluster.pass(40_000);
  t.same(outcomes, new Array(20).fill('stored'));
});

t.test('while the broker is down, the list of alarms says so, and each message names its scheduler', async (t) => {
  const cluster = new Cluster();
  let alarms: readonly Alarm[] = [];
  const list = async (): Promise<string[]> => {
    cluster.world.process('client').kill();
    cluster.world.process('client').start(async (runtime) => {
      ({ alarms } = await new TaskdClient({ servers, runtime }).alarms.list());
    });
    await cluster.pass(5_000);
    return alarms.map(({ kind }) => kind);
  };
  await cluster.pass(40_000);
  cluster.world.process('broker').kill();
  await cluster.pass(80_000);
  t.same(await list(), ['stalled', 'unregistered']);
  t.match(alarms.map(lineOf), [/^scheduler s\d can't use its logs/, /^scheduler s\d can't reach any name server, or/]);
  t.same(cluster.messages.map(({ server }) => server).sort(), ['s1', 's1', 's2', 's2']);
  const receiver = { type: 'webhook', url: new URL('http://localhost/'), secret: new Uint8Array(32) } as const;
  for (const message of cluster.messages) {
    t.equal(linesOf(message, 1_000, ({ length }) => length).at(-1), `Scheduler: ${message.server}`);
    t.equal(JSON.parse(httpMessage(receiver, message, 0).body).data.server, message.server);
  }
  cluster.start('broker', 'broker', 7401);
  await cluster.pass(40_000);
  t.same(await list(), []);
});

for (const schedulers of [1, 2]) {
  t.test(
    `an owner that can't read its log never says that a stored run is missing (${schedulers} schedulers)`,
    async (t) => {
      const cluster = new Cluster();
      if (schedulers === 1) cluster.world.process('s2').kill();
      let seen: unknown[] = [];
      cluster.world.process('client').start(async (runtime) => {
        const { runs, jobs, budgets } = new TaskdClient({ servers, runtime });
        await jobs.put('a', 'j', { processor: 'p', cron: '0 0 1 1 *' });
        await budgets.put('a', 'b', { concurrency: 1 });
        const known = await runs.submit('a', { processor: 'p' });
        await runs.get(known.id);
        for (const name of ['s1', 's2']) cluster.cut(name, 'broker', 60_000);
        const { id } = await runs.submit('a', { processor: 'p' });
        const reads = [
          ...[
            runs.get(id),
            runs.withKey('a', 'k'),
            runs.count({ app: 'a', states: ['READY'] }),
            jobs.get('other', 'j'),
          ],
          ...[jobs.list('a'), jobs.get('a', 'j'), budgets.get('a', 'b')],
        ];
        // With two schedulers, a read's time may end while it goes from one to the other.
        const outcome = ({ message }: Error) =>
          /can't (read its logs|reach its broker)|no answer in time.*not owned here/.test(message)
            ? 'not ready'
            : message;
        seen = await Promise.all(reads.map((read) => read.then(() => 'answered', outcome)));
      });
      await cluster.pass(50_000);
      t.same(seen, [...Array(4).fill('not ready'), ...Array(3).fill('answered')]);
    },
  );
}
