import { downloadBackup } from '../../src/admin/operations/backup/backup-download.js';
import { MetricSet } from '../../src/base/counters.js';
import { lacksRoute } from '../../src/base/no-route.js';
import { TaskdClient } from '../../src/client/client.js';
import { ClusterDialer } from '../../src/discovery/cluster-dialer.js';
import { KnownNodes } from '../../src/discovery/known-nodes.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { type Address, type Net, plainAddress } from '../../src/runtime/net.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { type Role, roleNames } from '../../src/server/role-names.js';
import { type RolesOptions, startRoles } from '../../src/server/roles.js';
import { Worker } from '../../src/worker/worker.js';
import { copyBetween } from '../sim/copy-between.js';
import t from '../support/tap.js';

const at = (port: number): Address => ({ host: '127.0.0.1', port });
const three = [1, 2, 3];
/** Each machine has its own loopback. In the simulated network, its ports begin at this number. */
const firstPorts = { local: 1_000, remote: 2_000, other: 3_000 };
type Machine = keyof typeof firstPorts;

/** Clients run on the machine `local`. Servers with the same port have the same node id on all machines. */
class Machines {
  readonly world = new SimWorld(1);
  /** By local port: returns the simulated port to which the next connection goes. */
  readonly tunnels = new Map<number, () => number>();
  readonly runtime: Runtime;
  readonly #metrics = new Map<string, MetricSet>();

  constructor() {
    this.world.process('client').start(() => {});
    const { runtime } = this.world.process('client');
    this.runtime = this.#on(runtime, (port) => this.tunnels.get(port)?.() ?? firstPorts.local + port);
  }

  #on(runtime: Runtime, mapped: (port: number) => number): Runtime {
    const net: Net = {
      regions: runtime.net.regions,
      dial: ({ port }, ...rest) => runtime.net.dial(at(mapped(port)), ...rest),
      listen: async (address, ...rest) => ({
        ...(await runtime.net.listen(at(mapped(address.port)), ...rest)),
        address,
      }),
    };
    return { ...runtime, net };
  }

  start(machine: Machine, port: number, more: Partial<RolesOptions> = {}): void {
    const metrics = new MetricSet();
    this.#metrics.set(machine + port, metrics);
    const space = { minFreeBytes: 1_000, reserveBytesMax: 0 };
    const options = { roles: roleNames, listen: at(port), nameServers: [], shards: 1, dataFolder: '/data', space };
    this.world.process(machine + port).start(async (runtime) => {
      const own = this.#on(runtime, (each) => firstPorts[machine] + each);
      await startRoles(own, { ...options, nodeId: `host-${port}`, ...more }, metrics);
    });
  }

  async replicas(ports = three): Promise<void> {
    for (const port of ports) this.start('remote', port, { brokers: three.map(at), nameServers: three.map(at) });
    await this.pass(5_000);
  }

  async separateRoles(machine: Machine): Promise<void> {
    const roles: Role[] = ['nameserver', 'broker', 'scheduler'];
    for (const port of three) this.start(machine, port, { roles: [roles[port - 1]!], nameServers: [at(1)] });
    await this.pass(5_000);
  }

  get leader(): number {
    const leads = (port: number): boolean =>
      this.#metrics
        .get(`remote${port}`)!
        .all()
        .some((each) => each.name === 'replicas_is_leader' && each.read() === 1);
    return three.find(leads)!;
  }

  forward(port: number, to: number, machine: Machine = 'remote'): number {
    this.tunnels.set(port, () => firstPorts[machine] + to);
    return port;
  }

  client(...ports: number[]): TaskdClient {
    return new TaskdClient({ servers: ports.map(at), runtime: this.runtime });
  }

  async backup(port: number): Promise<unknown> {
    const { runtime } = this;
    const entry = at(port);
    const self = { clientId: 'c', kind: 'client' };
    const connections = new Connections(runtime, self, new ClusterDialer(runtime, self, () => [entry]));
    await connections.dial(entry, 1_000);
    const stop = new AbortController().signal;
    return downloadBackup({ runtime, connections, brokers: three.map(at), folder: '/backup', stop });
  }

  pass(ms: number): Promise<boolean> {
    return this.world.run({ untilMs: this.world.nowMs + ms });
  }

  /** Returns the value or the error of `work`, or 'pending'. */
  async outcome(work: Promise<unknown>, ms = 15_000): Promise<unknown> {
    let outcome: unknown = 'pending';
    void work.catch((error: unknown) => error).then((value) => (outcome = value));
    await this.world.run({ untilMs: this.world.nowMs + ms, until: () => outcome !== 'pending' });
    return outcome;
  }

  appsAt(port: number): Promise<unknown> {
    return this.outcome(
      this.client(port)
        .apps.list()
        .then((apps) => apps.map(({ name }) => name)),
    );
  }
}

const submit = (client: TaskdClient, app = 'a'): Promise<string> =>
  client.runs.submit(app, { processor: 'p' }).then(() => 'stored');

for (const isCopy of [false, true]) {
  await t.test(`a tunnel is used beside a local ${isCopy ? 'copy' : 'server'} with the same port and id`, async (t) => {
    const machines = new Machines();
    const { world, runtime } = machines;
    machines.start('remote', 1);
    await machines.pass(2_000);
    if (isCopy) copyBetween(world.process('remote1').disk, '/data', world.process('local1').disk, '/data');
    machines.start('local', 1);
    await machines.pass(2_000);
    const client = machines.client(machines.forward(11, 1));
    void new Worker({ servers: at(11), runtime, app: 'a', processors: { p: () => 'done' } }).start();
    const result = client.runs.submit('a', { processor: 'p' }).then(({ id }) => client.runs.result(id));
    t.match(await machines.outcome(result), { value: 'done' });

    machines.tunnels.clear();
    world.network.cut('client', 'remote1');
    const waiting = submit(client, 'b');
    t.equal(await machines.outcome(waiting), 'pending', 'a tunnel that is down is an outage');
    machines.forward(11, 1);
    t.equal(await machines.outcome(waiting), 'stored');

    machines.start('other', 1);
    machines.forward(11, 1, 'other');
    world.network.cut('client', 'remote1');
    t.equal(await machines.outcome(submit(client, 'c')), 'stored', 'a replaced cluster is followed');
    t.same([await machines.appsAt(1), await machines.appsAt(machines.forward(12, 1))], [[], ['a', 'b']]);
  });
}

await t.test('the discovery cache does not lead to a local server while the tunnel is down', async (t) => {
  const machines = new Machines();
  for (const machine of ['remote', 'local'] as const) machines.start(machine, 1);
  const options = { servers: at(machines.forward(11, 1)), runtime: machines.runtime, discoveryCache: '/cache/file' };
  const first = new TaskdClient(options);
  t.equal(await machines.outcome(submit(first)), 'stored');
  await machines.outcome(first.close());
  machines.tunnels.clear();
  t.equal(await machines.outcome(submit(new TaskdClient(options))), 'pending');
  t.same(await machines.appsAt(1), []);
});

for (const ports of [
  [11, 12, 13],
  [2, 3, 1],
]) {
  await t.test(`three servers are reached through the ports ${ports}, also after a failover`, async (t) => {
    const machines = new Machines();
    await machines.replicas();
    const client = machines.client(...ports.map((port, i) => machines.forward(port, i + 1)));
    t.equal(await machines.outcome(submit(client)), 'stored');
    const { leader } = machines;
    machines.world.process(`remote${leader}`).kill();
    t.equal(await machines.outcome(submit(client, 'b')), 'stored');
    await machines.pass(25_000);
    const entries = ports.map(at);
    const dialer = new ClusterDialer(machines.runtime, { clientId: 'c', kind: 'client' }, () => entries);
    const ids = three.map((port) =>
      dialer.dial(at(port)).then(
        ({ server }) => server.nodeId,
        () => 'down',
      ),
    );
    t.same(
      await machines.outcome(Promise.all(ids)),
      three.map((port) => (port === leader ? 'down' : `host-${port}`)),
    );
  });
}

await t.test('one of three tunnels that is pointed at another cluster is not used', async (t) => {
  const machines = new Machines();
  await machines.replicas();
  const { leader } = machines;
  machines.start('other', leader);
  const client = machines.client(...three.map((port) => machines.forward(10 + port, port)));
  t.equal(await machines.outcome(submit(client)), 'stored');
  machines.forward(10 + leader, leader, 'other');
  machines.world.process(`remote${leader}`).kill();
  t.equal(await machines.outcome(submit(client, 'b')), 'stored');
  t.same(await machines.appsAt(10 + leader), []);
});

for (const kind of ['closed', 'silent', 'taken', 'closed, and the tunnel keeps its number']) {
  await t.test(`a single tunnel to a follower fails early if the other addresses are ${kind}`, async (t) => {
    const machines = new Machines();
    if (!kind.startsWith('closed')) for (const port of three) machines.start('local', port);
    if (kind === 'silent') for (const port of three) machines.world.network.block('client', `local${port}`, 1e6);
    await machines.replicas();
    const follower = (machines.leader % 3) + 1;
    const port = machines.forward(kind.includes('keeps') ? follower : 11, follower);
    const calls = [
      submit(machines.client(port)),
      machines.client(port).topics.list(),
      machines.client(port).groups.describe('g'),
    ];
    const errors = await machines.outcome(Promise.all(calls.map((call) => call.catch((error) => error))), 10_000);
    const error = { codeName: 'NOT_SENT', message: /forward one port to each server/ };
    t.match(errors, [error, error, error]);
    t.match(await machines.outcome(machines.backup(port)), error);
    if (kind === 'taken') for (const each of three) t.same(await machines.appsAt(each), []);
  });
}

await t.test('behind a single tunnel, the scheduler at its end is asked first', async (t) => {
  const known = new KnownNodes();
  known.metAt(at(11), { nodeId: 'n', roles: ['scheduler'], advertised: plainAddress(at(3)) } as never);
  t.same(known.reachableFirst([1, 2, 3].map(at)), [3, 1, 2].map(at));
});

await t.test('behind a single tunnel, an outage is waited out, but not a leader out of reach', async (t) => {
  const machines = new Machines();
  await machines.replicas();
  const { leader, world } = machines;
  const others = three.filter((port) => port !== leader);
  const client = machines.client(machines.forward(11, leader));
  t.equal(await machines.outcome(submit(client)), 'stored');
  t.match(await machines.outcome(client.groups.describe('g')), { codeName: 'NOT_FOUND' });
  world.process(`remote${leader}`).pause(5_000);
  await machines.pass(10_000);
  t.ok(lacksRoute(await machines.outcome(submit(client))));
  t.ok(lacksRoute(await machines.outcome(client.groups.describe('g'), 10_000)), 'also if the topic is cached');
  for (const port of others) world.process(`remote${port}`).kill();
  await machines.pass(2_000);
  t.equal(await machines.outcome(submit(client), 30_000), 'pending');
});

await t.test('a balancer that takes turns leads to each of three servers', async (t) => {
  const machines = new Machines();
  await machines.replicas();
  let turn = 0;
  machines.tunnels.set(11, () => firstPorts.remote + 1 + (turn++ % 3));
  for (const _ of three) t.equal(await machines.outcome(submit(machines.client(11))), 'stored');
});

await t.test('separate roles are told from local ones with the same ports and ids', async (t) => {
  const machines = new Machines();
  await machines.separateRoles('remote');
  await machines.separateRoles('local');
  t.ok(lacksRoute(await machines.outcome(submit(machines.client(machines.forward(11, 1))))));
  const client = machines.client(...three.map((port) => machines.forward(10 + port, port)));
  t.equal(await machines.outcome(submit(client)), 'stored');
  t.same(await machines.appsAt(1), []);
});

await t.test('a paused server is waited for, although it is still listed', async (t) => {
  const machines = new Machines();
  await machines.separateRoles('local');
  for (const port of [2, 3]) machines.world.process(`local${port}`).pause(20_000);
  t.equal(await machines.outcome(submit(machines.client(machines.forward(11, 1, 'local'))), 60_000), 'stored');
});
