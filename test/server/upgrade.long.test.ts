import { MetricSet } from '../../src/base/counters.js';
import { Producer } from '../../src/link/producer/producer.js';
import { fixedBrokers, TopicDirectory } from '../../src/link/topic-directory.js';
import { floorRelease, ownRelease, parseRelease, type Release, releaseFor } from '../../src/model/releases.js';
import { Connections } from '../../src/net/rpc/connections.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { raiseRules } from '../../src/net/wire/methods.js';
import { coldMs } from '../../src/roles/nameserver/core/readiness.js';
import type { Runtime } from '../../src/runtime/runtime.js';
import { SimWorld } from '../../src/runtime/sim/sim-world.js';
import { readFile, replaceFile } from '../../src/runtime/whole-file.js';
import { FolderRepair } from '../../src/server/repair/folder-repair.js';
import { roleNames } from '../../src/server/role-names.js';
import { type RolesOptions, startRoles } from '../../src/server/roles.js';
import { BatchClass } from '../../src/storage/batch/header.js';
import type { NewRecord } from '../../src/storage/batch/record.js';
import { decodeMeta, encodeMeta, type Meta } from '../../src/storage/log/meta-file.js';
import { addressesOf } from '../sim/replicas/brokers.js';
import t from '../support/tap.js';

const [older, newest] = [floorRelease, ownRelease];
const tooOld = releaseFor(30);
const addresses = addressesOf(3);
const replicated = { brokers: addresses, nameServers: addresses };
/** Longer than the interval at which an owner asks for newer rules. */
const upgradeMs = 12_000;

class Cluster {
  readonly lines: string[] = [];
  readonly world = new SimWorld(1, { print: (line) => this.lines.push(line) });
  /** Why the last start of each server has failed. */
  readonly refusals: (string | undefined)[] = [];
  readonly #metrics: MetricSet[] = [];

  server(i: number) {
    return this.world.process(`server${i}`);
  }

  /** Starts the server, after a loss of power if it is running. */
  start(i: number, release: Release, more: Partial<RolesOptions> = {}): this {
    const own = { listen: addresses[i]!, nodeId: `server${i}`, nameServers: [addresses[0]!], release };
    const options = { roles: roleNames, dataFolder: '/data', shards: 1, ...own, ...more };
    this.stop(i);
    this.refusals[i] = undefined;
    this.#metrics[i] = new MetricSet();
    this.server(i).start(async (runtime) => {
      await startRoles(runtime, options, this.#metrics[i]!).catch((error: Error) => (this.refusals[i] = error.message));
    });
    return this;
  }

  stop(i: number): void {
    if (this.server(i).isAlive) this.server(i).kill({ powerLoss: true });
  }

  async pass(ms = 3_000): Promise<this> {
    await this.world.run({ untilMs: this.world.nowMs + ms });
    return this;
  }

  shardRules(i: number): number | undefined {
    return this.metric(i, 'scheduler_replay_rules');
  }

  metric(i: number, wanted: string): number | undefined {
    return this.#metrics[i]!.all()
      .find(({ name }) => name === wanted)
      ?.read();
  }

  /** Runs `work` in the server's process, or in a new one on its disk. */
  async on<T>(i: number, work: (runtime: Runtime) => Promise<T>): Promise<T> {
    if (!this.server(i).isAlive) this.server(i).start(() => {});
    let isDone = false;
    const result = work(this.server(i).runtime).finally(() => (isDone = true));
    result.catch(() => {});
    await this.world.run({ untilMs: this.world.nowMs + 30_000, until: () => isDone });
    return result;
  }

  meta(i: number, folder = '/data'): Promise<Meta> {
    return this.on(i, async ({ files }) => decodeMeta((await readFile(files, `${folder}/meta`, 4_096))!) as Meta);
  }

  async needs(...servers: number[]): Promise<Release[]> {
    const found: Release[] = [];
    for (const i of servers) found.push((await this.meta(i)).needs);
    return found;
  }

  /** Writes a record as a program of a later release would. */
  append(topic: string, record: NewRecord, writer: BatchClass): Promise<this> {
    this.world.process('writer').start(async (runtime) => {
      const connections = new Connections(runtime, { clientId: 'writer', kind: 'client' });
      const topics = new TopicDirectory(runtime, connections, fixedBrokers(addresses[0]!));
      const { topicId } = await topics.named(topic);
      await new Producer(runtime, connections, topics).sendAll(topicId, 0, [record], writer).catch(() => {});
    });
    return this.pass();
  }
}

await t.test('a server keeps the way back until it starts without --compatible-with', async (t) => {
  const cluster = await new Cluster().start(0, older).pass(upgradeMs);
  t.same([cluster.shardRules(0), await cluster.needs(0)], [older.rules, [older]]);
  await cluster.start(0, newest).pass();
  t.same([cluster.shardRules(0), await cluster.needs(0)], [newest.rules, [newest]]);
  await cluster.start(0, older).pass();
  t.match(cluster.refusals[0], /\/data needs taskd 0.7.0 or later .*remove --compatible-with/);
});

await t.test('a server and a repair refuse the folder of a later release, and name that release', async (t) => {
  const cluster = await new Cluster().start(0, newest).pass();
  const meta = encodeMeta({ ...(await cluster.meta(0)), needs: { name: '7.1.0', rules: 99 } });
  await cluster.on(0, ({ files }) => replaceFile(files, '/data/meta', meta));
  await cluster.start(0, newest).pass();
  const refusal = /needs taskd 7.1.0 or later \(replay rules 99\)/;
  t.match(cluster.refusals[0], refusal);
  await t.rejects(
    cluster.on(0, ({ files }) => FolderRepair.plan(files, '/data', { nowMs: 0 })),
    refusal,
  );
});

for (const release of [older, newest]) {
  await t.test(`a repair finds again that a folder without its file meta needs ${release.name}`, async (t) => {
    const cluster = await new Cluster().start(0, release).pass();
    cluster.stop(0);
    await cluster.on(0, async ({ files, clock }) => {
      await files.remove('/data/meta');
      await (await FolderRepair.plan(files, '/data', { nowMs: clock.wallMs() })).carryOut();
    });
    t.same(await cluster.needs(0), [release]);
  });
}

await t.test('one broker of three holds the upgrade back, also while it is down', async (t) => {
  const cluster = new Cluster().start(0, newest, replicated).start(1, newest, replicated);
  await cluster.start(2, older, replicated).pass();
  cluster.stop(2);
  await cluster.pass(5 * upgradeMs);
  t.same([cluster.shardRules(0), await cluster.needs(0, 1, 2)], [older.rules, [older, older, older]]);
  t.match(cluster.lines.join('\n'), /upgrade to 0.7.0 is not complete.*broker 3 is down/);
  await cluster.start(2, newest, replicated).pass(upgradeMs);
  t.same([cluster.shardRules(0), await cluster.needs(0, 1, 2)], [newest.rules, [newest, newest, newest]]);

  const emptied = { ...replicated, dataFolder: '/empty' };
  await cluster.start(2, older, emptied).pass();
  t.match(cluster.refusals[2], /needs taskd 0.7.0 or later .*start broker 3 with that release/, 'no way around');
  await cluster.start(2, newest, emptied).pass();
  t.same((await cluster.meta(2, '/empty')).needs, newest, 'a folder that joins gets the mark');
});

await t.test('a new folder starts at the newest rules', async (t) => {
  const cluster = await new Cluster().start(0, newest, { roles: ['nameserver', 'broker'] }).pass();
  t.same(await cluster.needs(0), [newest]);
});

await t.test('an empty folder that joins three brokers does not complete their upgrade', async (t) => {
  const cluster = new Cluster();
  for (const i of [0, 1, 2]) cluster.start(i, older, replicated);
  await cluster.pass(upgradeMs);
  await cluster.start(2, newest, { ...replicated, dataFolder: '/empty' }).pass(upgradeMs);
  t.same([...(await cluster.needs(0, 1)), (await cluster.meta(2, '/empty')).needs], [older, older, older]);
  t.same(cluster.refusals, [undefined, undefined, undefined]);
});

await t.test('no shard is acquired while a server is below the floor', async (t) => {
  const cluster = await new Cluster().start(0, tooOld, { roles: ['nameserver'] }).pass();
  await cluster.start(1, newest, { roles: ['broker'] }).pass();
  await cluster.start(2, newest, { roles: ['scheduler'] }).pass(upgradeMs);
  t.equal(cluster.metric(2, 'scheduler_shards_owned'), 0);
  t.match(cluster.lines.join('\n'), /may take no shards.*server0 acts as a release before 0.6.0.*stop all servers/);
  await cluster.start(0, newest, { roles: ['nameserver'] }).pass(upgradeMs);
  t.same([cluster.metric(2, 'scheduler_shards_owned'), cluster.shardRules(2)], [1, newest.rules]);
});

await t.test('a broker refuses a scheduler below the floor', async (t) => {
  const cluster = await new Cluster().start(0, older, { roles: ['nameserver', 'broker'] }).pass();
  await cluster.start(1, tooOld, { roles: ['scheduler'] }).pass();
  t.match(cluster.refusals[1], /the scheduler server1 acts as a release before 0.6.0/);
});

await t.test(
  'a new cluster of three needs no upgrade, also if a broker is down when the first scheduler starts',
  async (t) => {
    const cluster = new Cluster();
    for (const i of [0, 1, 2]) cluster.start(i, newest, { ...replicated, roles: ['nameserver', 'broker'] });
    await cluster.pass(upgradeMs);
    cluster.stop(2);
    for (const i of [0, 1]) cluster.start(i, newest, replicated);
    // Both name servers have restarted, and wait for the third before they answer.
    await cluster.pass(coldMs + upgradeMs);
    t.equal(cluster.shardRules(0), newest.rules);
  },
);

await t.test('a new cluster of three has the newest rules at once', async (t) => {
  const cluster = new Cluster();
  for (const i of [0, 1, 2]) cluster.start(i, newest, replicated);
  await cluster.world.run({ untilMs: 30_000, until: () => cluster.shardRules(0)! > 1 });
  t.equal(cluster.shardRules(0), newest.rules);
});

for (const [last, role] of roleNames.entries()) {
  await t.test(`with one role in each server, the upgrade waits for the ${role}`, async (t) => {
    const cluster = new Cluster();
    for (const [i, each] of roleNames.entries()) await cluster.start(i, older, { roles: [each] }).pass();
    for (const [i, each] of roleNames.entries())
      if (i !== last) await cluster.start(i, newest, { roles: [each] }).pass();
    t.same([cluster.shardRules(2), await cluster.needs(1)], [older.rules, [older]]);
    await cluster.start(last, newest, { roles: [role] }).pass(upgradeMs);
    t.same([cluster.shardRules(2), await cluster.needs(1)], [newest.rules, [newest]]);
    await cluster.start(2, older, { roles: ['scheduler'] }).pass();
    t.match(cluster.refusals[2], /needs taskd 0.7.0 or later .*start the scheduler server2 with that release/);
  });
}

await t.test('the upgrade waits for a scheduler that a restarted name server does not list yet', async (t) => {
  const cached = { discoveryCacheFile: '/data/discovery-cache' };
  for (const isRunning of [true, false]) {
    const cluster = await new Cluster().start(0, older, cached).pass();
    await cluster.start(1, older, { roles: ['scheduler'] }).pass(upgradeMs);
    cluster.stop(0);
    if (!isRunning) cluster.stop(1);
    await cluster.pass(upgradeMs);
    await cluster.start(0, newest, cached).pass();
    t.same(await cluster.needs(0), [isRunning ? older : newest]);
    await cluster.start(1, newest, { roles: ['scheduler'] }).pass(upgradeMs);
    t.equal(cluster.shardRules(0), newest.rules);
  }
});

await t.test('an older scheduler that is connected while the upgrade completes loses its shards', async (t) => {
  const cluster = await new Cluster().start(0, older, { roles: ['nameserver'] }).pass();
  for (const release of [older, newest])
    await cluster.start(1, release, { roles: ['broker', 'scheduler'], shards: 2 }).pass();
  await cluster.start(2, older, { roles: ['scheduler'] }).pass(upgradeMs);
  t.equal(cluster.metric(1, 'scheduler_shards_owned'), 1);
  await cluster.on(1, (runtime) =>
    new Connections(runtime, { clientId: 'marker', kind: 'client' })
      .to(addresses[1]!)
      .call(raiseRules, { rules: newest.rules }),
  );
  await cluster.pass(upgradeMs);
  t.equal(cluster.metric(1, 'scheduler_shards_owned'), 2);
});

const acquire = (release: string): NewRecord => ({
  type: taskd.RecordType.ACQUIRE,
  value: taskd.Acquire.encode({ owner: 'later', generation: 2, rules: 99, release }).finish(),
});
const unknown = { type: 125, value: Uint8Array.of(8, 1) };
for (const [what, topic, record, reason] of [
  ['newer rules', 'taskd.jobs', acquire('7.1.0'), /shard 0 needs taskd 7.1.0 or later/],
  ['newer rules without a release', 'taskd.jobs', acquire(''), /shard 0 needs a newer release than 0.7.0/],
  ['an unknown record of a shard', 'taskd.jobs', unknown, /shard 0 has a record of the unknown type 125/],
  ['an unknown record about apps', 'taskd.apps', unknown, /list of apps has a record of the unknown type 125/],
] as const) {
  await t.test(`a server stops at ${what}, also after a restart`, async (t) => {
    const cluster = await new Cluster().start(0, newest).pass();
    await cluster.append(topic, record, BatchClass.OWNER);
    t.equal(cluster.server(0).isAlive, false);
    t.match(cluster.lines.join('\n'), reason);
    await cluster.start(0, newest).pass();
    t.equal(cluster.server(0).isAlive, false);
  });
}

await t.test('no record of a client stops a server', async (t) => {
  for (const record of [unknown, acquire('7.1.0')]) {
    const cluster = await new Cluster().start(0, newest).pass();
    await cluster.append('taskd.jobs', record, BatchClass.CLIENT);
    t.same([cluster.server(0).isAlive, cluster.shardRules(0)], [true, newest.rules]);
  }
});

await t.test('a release is read as people type it', async (t) => {
  for (const text of ['0.6.0', 'v0.6.0', '0.6', ' 0.6.0 ']) t.equal(parseRelease(text), older);
  for (const text of ['0.5.0', '0.7.0', '37', '']) t.match(parseRelease(text), /must be 0.6.0;/);
});
