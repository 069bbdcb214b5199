import { MetricSet } from '../../src/base/counters.js';
import { ErrorCode } from '../../src/base/errors.js';
import { TaskdClient } from '../../src/client/client.js';
import { ClusterNetwork } from '../../src/client/client-network.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { clusterHealth, createTopic, drainBroker, fetch, resolveApp } from '../../src/net/wire/methods.js';
import type { Address } from '../../src/runtime/net.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { elapse } from '../../src/runtime/waiting.js';
import { roleNames } from '../../src/server/role-names.js';
import { startRoles } from '../../src/server/roles.js';
import { fillDisk } from '../sim/fault-plan.js';
import { addressesOf } from '../sim/replicas/brokers.js';
import t from '../support/tap.js';

const shards = 3;
const space = { minFreeBytes: 1_000, reserveBytesMax: 0 };
const self = { clientId: 'client', kind: 'client' };

/** One or three servers with all roles. */
class Servers {
  readonly world = new SimWorld(1, {
    network: { typicalMs: 0.2, slowMs: 0, slowChance: 0 },
    disk: { typicalMs: 0.05, syncTypicalMs: 0.5, slowMs: 0, slowChance: 0 },
  });
  readonly addresses: readonly Address[];
  readonly #metrics: MetricSet[] = [];

  constructor(count: 1 | 3) {
    this.addresses = addressesOf(count);
    for (let i = 0; i < count; i++) this.start(i, count === 1);
  }

  start(i: number, isAlone = false): void {
    const listen = this.addresses[i]!;
    const brokers = isAlone ? undefined : this.addresses;
    const metrics = new MetricSet();
    this.#metrics[i] = metrics;
    const options = {
      roles: roleNames,
      listen,
      dataFolder: '/data',
      nameServers: brokers ?? [listen],
      brokers,
      shards,
    };
    this.world.process(`server${i}`).start(async (runtime) => {
      const roles = await startRoles(runtime, { ...options, space, nodeId: `server${i}` }, metrics);
      runtime.process.onStop(() => void roles.stop().then(() => runtime.process.exit(0)));
    });
  }

  /** Lets time pass. Returns true if the server owns a shard at any moment of it. */
  ownsWithin(server: number, ms: number): Promise<boolean> {
    const until = (): boolean => this.metric(server, 'scheduler_shards_owned') > 0;
    return this.world.run({ untilMs: this.world.nowMs + ms, until });
  }

  async drain(server: number, isDrained: boolean): Promise<void> {
    await this.call((runtime) =>
      new Connections(runtime, self).to(this.addresses[server]!).call(drainBroker, { isDrained }),
    );
    this.world.process('client').kill();
  }

  get leader(): number {
    return this.addresses.findIndex((_, i) => this.metric(i, 'replicas_is_leader') === 1);
  }

  metric(server: number, name: string): number {
    return (
      this.#metrics[server]!.all()
        .find((each) => each.name === name)
        ?.read() ?? 0
    );
  }

  pass(ms: number): Promise<boolean> {
    return this.world.run({ untilMs: this.world.nowMs + ms });
  }

  /** Runs `work` in a new client. */
  async call<T>(work: (runtime: Runtime) => Promise<T>): Promise<T> {
    const results: T[] = [];
    this.world.process('client').start(async (runtime) => void results.push(await work(runtime)));
    await this.world.run({ untilMs: this.world.nowMs + 30_000, until: () => results.length > 0 });
    return results[0]!;
  }
}

await t.test("the session of a paused leader's scheduler does not begin again with the next leader", async (t) => {
  const servers = new Servers(3);
  await servers.pass(5_000);
  const { leader } = servers;
  const owned = (): number[] => [0, 1, 2].map((i) => servers.metric(i, 'scheduler_shards_owned'));
  const before = owned();
  t.ok(before[leader]! > 0);
  servers.world.process(`server${leader}`).pause(10_000);
  await servers.pass(950);
  t.same(owned(), before, 'it may still answer queries without a check of the log');
  await servers.pass(650);
  t.equal(
    owned()
      .toSpliced(leader, 1)
      .reduce((sum, count) => sum + count),
    shards,
  );
  const removals = servers.world.log.lines.filter((line) => line.includes('was removed from its'));
  t.equal(removals.length, 1);
  t.match(removals[0], /warn .*a scheduler was removed .* did not run for 1250 ms/i);
});

await t.test('a scheduler that was paused causes warnings, and one that stops gracefully does not', async (t) => {
  const servers = new Servers(3);
  await servers.pass(5_000);
  const owner = servers.world.process(`server${servers.leader}`);
  const warnings = (): string[] => servers.world.log.lines.filter((line) => /loses? its shards/.test(line));
  owner.pause(3_000);
  await servers.pass(6_000);
  t.match(warnings(), [/a scheduler was removed/, /this scheduler may lose its shards/]);
  owner.stop();
  await servers.pass(5_000);
  t.equal(warnings().length, 2);
});

await t.test('a scheduler that has stopped names no owner', async (t) => {
  const servers = new Servers(3);
  await servers.pass(5_000);
  const { leader } = servers;
  const error = await servers.call(async (runtime) => {
    const caller = new Connections(runtime, self).to(servers.addresses[leader]!);
    await caller.call(resolveApp, { app: 'a', create: true });
    servers.world.process(`server${leader}`).stop();
    await elapse(runtime.clock, 50);
    return caller.call(resolveApp, { app: 'a' }).catch((error: unknown) => error);
  });
  t.match(error, { code: ErrorCode.DRAINING, message: /this scheduler is stopping/ });
});

await t.test('a single server answers its long polls when it stops', async (t) => {
  const servers = new Servers(1);
  const outcome = await servers.call(async (runtime) => {
    const client = new TaskdClient({ servers: '127.0.0.1:7401', runtime });
    const { topicId } = await client.topics.create('t', { partitions: 1 });
    const request = { partitions: [{ topicId, partition: 0, offset: 1 }], bytesMin: 1, bytesMax: 100, waitMs: 20_000 };
    const poll = new Connections(runtime, self).to(servers.addresses[0]!).call(fetch, request, { deadlineMs: 25_000 });
    await elapse(runtime.clock, 50);
    servers.world.process('server0').stop();
    return poll.then(() => 'answered', String);
  });
  t.equal(outcome, 'answered');
});

await t.test('a client remembers the only scheduler while that restarts', async (t) => {
  const servers = new Servers(1);
  await servers.pass(5_000);
  const known = await servers.call(async (runtime) => {
    const network = new ClusterNetwork(runtime, servers.addresses, self);
    await network.schedulers();
    await elapse(runtime.clock, 1_000);
    servers.world.process('server0').stop();
    await elapse(runtime.clock, 200);
    return network.schedulers();
  });
  t.same(known, servers.addresses);
});

await t.test('a server owns no shards while it is drained, or its clock is wrong', async (t) => {
  const servers = new Servers(3);
  await servers.pass(5_000);
  const [first, second, third] = [0, 1, 2].map((i) => (servers.leader + i) % 3) as [number, number, number];
  const owned = async (): Promise<number[]> => {
    await servers.pass(10_000);
    return [first, second, third].map((i) => servers.metric(i, 'scheduler_shards_owned'));
  };
  t.same(await owned(), [shards, 0, 0]);
  await servers.drain(third, true);
  await servers.drain(first, true);
  t.same(await owned(), [0, shards, 0], 'the first is drained');
  await servers.drain(first, false);
  servers.world.process(`server${second}`).stepWall(-3_600_000);
  t.same(await owned(), [shards, 0, 0], 'the first is resumed, and the second has a wrong clock');
  servers.world.process(`server${second}`).stepWall(3_600_000);
  await servers.pass(5_000);
  await servers.drain(first, true);
  t.same(await owned(), [0, shards, 0], 'the clock of the second is right again');
});

await t.test('a broker without replicas reports its full disk', async (t) => {
  const servers = new Servers(1);
  await servers.pass(2_000);
  fillDisk(servers.world, servers.world.process('server0').disk, 0, 60_000);
  await servers.pass(15_000);
  const { message } = await servers.call((runtime) =>
    new Connections(runtime, self).to(servers.addresses[0]!).call(clusterHealth, {}),
  );
  t.match(message, { brokers: [{ problemReason: { code: 'diskFull' } }], unavailable: 0 });
});

await t.test('a server has not started until its own name server is ready', async (t) => {
  const brokers = addressesOf(3);
  const options = {
    roles: ['nameserver', 'broker'] as const,
    dataFolder: '/data',
    nameServers: brokers,
    brokers,
    shards,
  };
  for (let seed = 1; seed <= 8; seed++) {
    const world = new SimWorld(seed, { network: { typicalMs: 0.2, slowMs: 0, slowChance: 0 } });
    const states: unknown[] = [];
    for (const [i, listen] of brokers.entries()) {
      world.process(`server${i}`).start(async (runtime) => {
        const roles = await startRoles(runtime, { ...options, listen, nodeId: `server${i}` }, new MetricSet());
        states.push(roles.states()['nameserver']);
      });
      if (i === 0) await world.run({ untilMs: 1_500 });
    }
    await world.run({ untilMs: 20_000, until: () => states.length === 3 });
    t.same(states, ['ready', 'ready', 'ready']);
  }
});

await t.test('a broker without --brokers stores nothing before it is refused', async (t) => {
  const servers = new Servers(3);
  await servers.pass(5_000);
  const listen = { host: '127.0.0.1', port: 9 };
  // The check for rivals takes a while, because it waits for this server.
  servers.world.process('server0').pause(10_000);
  let refusal: unknown;
  servers.world.process('stray').start(async (runtime) => {
    const options = { listen, dataFolder: '/data', nameServers: servers.addresses, shards, nodeId: 'stray' };
    refusal = await startRoles(runtime, { ...options, roles: roleNames }, new MetricSet()).catch((e) => e);
  });
  const outcomes = await servers.call(async (runtime) => {
    await elapse(runtime.clock, 1_500);
    const caller = new Connections(runtime, self).to(listen);
    return Promise.allSettled([
      caller.call(createTopic, { name: 't', partitions: 1 }),
      caller.call(resolveApp, { app: 'a', create: true }),
    ]);
  });
  for (const outcome of outcomes) t.match(outcome, { reason: { code: ErrorCode.NOT_READY } });
  await servers.pass(8_000);
  t.match(refusal, { code: ErrorCode.CONFLICT, message: /runs without --brokers/ });
});

await t.test(
  'a wrong clock keeps a server from the shards after its restart, and after the loss of another',
  async (t) => {
    const servers = new Servers(3);
    await servers.pass(5_000);
    const [first, second, third] = [0, 1, 2].map((i) => servers.world.process(`server${i}`));
    for (const each of [first, second, third]) each!.kill();
    first!.stepWall(3_600_000);
    for (const i of [0, 1, 2]) servers.start(i);
    t.notOk(await servers.ownsWithin(0, 10_000), 'although the log names it as an owner');
    await servers.drain(1, true);
    third!.kill();
    t.notOk(await servers.ownsWithin(0, 15_000));
    t.equal(servers.metric(1, 'scheduler_shards_owned'), shards, 'a drained server is the better owner');
    servers.start(2);
    await servers.pass(10_000);
    t.equal(servers.metric(2, 'scheduler_shards_owned'), shards);
  },
);

await t.test('a drained server takes no shards from a scheduler that only it cannot reach', async (t) => {
  const servers = new Servers(3);
  await servers.pass(5_000);
  const [drained, other] = [0, 1, 2].filter((i) => i !== servers.leader) as [number, number];
  await servers.drain(drained, true);
  await servers.pass(3_000);
  servers.world.network.block(`server${drained}`, `server${other}`, 30_000);
  t.notOk(await servers.ownsWithin(drained, 25_000));
});

await t.test('a restored broker without --brokers stops when a replica connects to it', async (t) => {
  const servers = new Servers(3);
  await servers.pass(5_000);
  const first = servers.world.process('server0');
  first.kill();
  first.disk.remove('/data/brokers');
  servers.start(0, true);
  await servers.pass(5_000);
  t.equal(first.exitCode, 8);
});
