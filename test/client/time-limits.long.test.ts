/** Every public call ends at its time limit. `docs/guide/time-limits.md` lists the limits. */

import { digestBytes, digestOf, formatDigest } from '../../src/base/digest.js';
import { ErrorCode, TaskdClient, type TaskdError, type TopicProducer } from '../../src/client/client.js';
import { connect } from '../../src/client/client-network.js';
import { fixedBrokers, TopicDirectory } from '../../src/link/topic-directory.js';
import { delayedIdText } from '../../src/model/delay-level.js';
import { RpcServer } from '../../src/net/rpc/server.js';
import { BucketArtifacts } from '../../src/roles/broker/bucket/bucket-artifacts.js';
import { writeLabel } from '../../src/roles/broker/bucket/bucket-label.js';
import { elapse } from '../../src/runtime/waiting.js';
import { MinFree } from '../../src/storage/log/min-free.js';
import { task } from '../../src/worker/worker.js';
import { FolderCluster } from '../sim/folder-cluster.js';
import { MemoryBucket } from '../support/memory-bucket.js';
import { MemoryTaskLog } from '../support/memory-task-log.js';
import t from '../support/tap.js';

const app = 'shop';
const work = { processor: 'p' };
const record = { value: 'v' };
const period = { fromMs: 0, toMs: 1 };
const large = Buffer.alloc(70_000);
const digest = formatDigest(digestOf(large));
const delayedId = delayedIdText({ partition: 0, level: 1, offset: 0, deliverAtMs: 1, targetTopicId: 9 });
const first = (items: AsyncIterable<unknown>) => items[Symbol.asyncIterator]().next();
const last = (all: PromiseSettledResult<unknown>[]) => {
  const failed = all.findLast((each) => each.status === 'rejected');
  if (failed) throw failed.reason;
};

type Calls = Record<string, (client: TaskdClient, user: User) => Promise<unknown>>;
interface User {
  client: TaskdClient;
  producer: TopicProducer;
  id: string;
  limitMs: number;
}

/** The calls whose limit the user sets. A name is the method, and perhaps a variant. */
const chosen: Calls = {
  'runs.submit': (c) => c.runs.submit(app, work),
  'runs.submit keyed': (c) => c.runs.submit(app, { ...work, idempotencyKey: 'k' }),
  'runs.submit large': (c) => c.runs.submit(app, { ...work, arguments: large }),
  'runs.submitMany': (c) => c.runs.submitMany(app, [work, work]).then(last),
  'runs.map': (c) => c.runs.map(app, { ...work, items: [1, 2] }),
  'runs.cancel': (c, { id }) => c.runs.cancel(id),
  'runs.erase': (c, { id }) => c.runs.erase(id),
  'runs.retryNow': (c, { id }) => c.runs.retryNow(id),
  'runs.signal': (c, { id }) => c.runs.signal(id, 'go'),
  'runs.signal submitting': (c) => c.runs.signal({ app, idempotencyKey: 'k' }, 'go', 1, { submit: work }),
  'runs.result': (c, { id, limitMs }) => c.runs.result(id, limitMs),
  'client.submit': (c) => c.submit(task({ app, name: 'p' })),
  'client.submitMany': (c) => c.submitMany(task<number>({ app, name: 'p' }), [1, 2]).then(last),
  'jobs.put': (c) => c.jobs.put(app, 'job', work),
  'jobs.update': (c) => c.jobs.update(app, 'job', { priority: 1, paused: true }),
  'jobs.restore': (c) => c.jobs.restore(app, 'job', 1),
  'jobs.run': (c) => c.jobs.run(app, 'job'),
  'jobs.backfill': (c) => c.jobs.backfill(app, 'job', period),
  'jobs.pause': (c) => c.jobs.pause(app, 'job'),
  'jobs.resume': (c) => c.jobs.resume(app, 'job'),
  'jobs.remove': (c) => c.jobs.remove(app, 'job'),
  'dead.replay': (c, { id }) => c.dead.replay(id),
  'dead.purge': (c, { id }) => c.dead.purge(id),
  'apps.pause': (c) => c.apps.pause(app),
  'apps.resume': (c) => c.apps.resume(app),
  'apps.setLimits': (c) => c.apps.setLimits(app, {}),
  'apps.remove': (c) => c.apps.remove(app),
  'apps.remove erasing': (c) => c.apps.remove(app, { erase: true }),
  'apps.setRetention': (c) => c.apps.setRetention(app, {}),
  'apps.split': (c) => c.apps.split(app, 1),
  'apps.merge': (c) => c.apps.merge(app),
  'budgets.put': (c) => c.budgets.put(app, 'api', { concurrency: 1 }),
  'budgets.remove': (c) => c.budgets.remove(app, 'api'),
  'calendars.put': (c) => c.calendars.put(app, 'days', ['12-31']),
  'calendars.remove': (c) => c.calendars.remove(app, 'days'),
  'producer.send': (_, { producer }) => producer.send('topic', record),
  'producer.send delayed': (_, { producer }) => producer.send('topic', { ...record, delayMs: 60_000 }),
  'producer.sendAll': (_, { producer }) => producer.sendAll('topic', [record]),
  'producer.flush': (_, { producer }) =>
    Promise.allSettled([producer.send('topic', record), producer.flush()]).then(last),
};

const fixed: Record<number, Calls> = {
  10000: {
    'runs.get': (c, { id }) => c.runs.get(id),
    'runs.withKey': (c) => c.runs.withKey(app, 'k'),
    'runs.list': (c) => c.runs.list(app),
    'runs.search': (c) => first(c.runs.search()),
    'runs.searchPage': (c) => c.runs.searchPage({ app }),
    'runs.count': (c) => c.runs.count({ app }),
    'runs.count of all apps': (c) => c.runs.count(),
    'runs.parts': (c, { id }) => first(c.runs.parts(id)),
    'runs.steps': (c, { id }) => c.runs.steps(id),
    'runs.timeline': (c, { id }) => c.runs.timeline(id),
    'runs.logs': (c, { id }) => first(c.runs.logs(id)),
    'runs.logPage': (c, { id }) => c.runs.logPage(id),
    'jobs.get': (c) => c.jobs.get(app, 'job'),
    'jobs.list': (c) => c.jobs.list(app),
    'jobs.search': (c) => c.jobs.search(),
    'jobs.fires': (c) => c.jobs.fires(app, 'job', period),
    'dead.list': (c) => c.dead.list(app),
    'dead.get': (c, { id }) => c.dead.get(id),
    'dead.failures': (c) => c.dead.failures(),
    'apps.events': (c) => first(c.apps.events(app)),
    'apps.list': (c) => c.apps.list(),
    'apps.limits': (c) => c.apps.limits(app),
    'apps.retention': (c) => c.apps.retention(app),
    'apps.wipe': (c) => c.apps.wipe(app),
    'apps.stats': (c) => c.apps.stats(app),
    'apps.processors': (c) => c.apps.processors(app),
    'apps.processors of all apps': (c) => c.apps.processors(),
    'budgets.list': (c) => c.budgets.list(app),
    'budgets.get': (c) => c.budgets.get(app, 'api'),
    'budgets.values': (c) => c.budgets.values(app, 'api'),
    'calendars.list': (c) => c.calendars.list(app),
    'calendars.get': (c) => c.calendars.get(app, 'days'),
    'bulk.jobs': (c) => c.bulk.jobs(app, 'pause'),
    'bulk.runs': (c) => c.bulk.runs(app, 'cancel'),
    'artifacts.list': (c) => c.artifacts.list(app),
    'alarms.list': (c) => c.alarms.list(),
    'audit.list': (c) => c.audit.list({ app }),
  },
  15000: {
    'runs.history': (c) => first(c.runs.history()),
    'runs.historyPage': (c) => c.runs.historyPage(),
    'runs.chart': (c) => c.runs.chart(),
    'topics.list': (c) => c.topics.list(),
    'topics.describe': (c) => c.topics.describe('topic'),
    'topics.create': (c) => c.topics.create('other', { partitions: 1 }),
    'topics.alter': (c) => c.topics.alter('topic', { partitions: 2 }),
    'topics.remove': (c) => c.topics.remove('topic'),
    'groups.list': (c) => c.groups.list(),
    'groups.describe': (c) => c.groups.describe('group'),
    'groups.reset': (c) => c.groups.reset('group', { topic: 'topic', to: 'latest' }),
    'groups.move': (c) => c.groups.move('group', 'topic', 0, 'member'),
    'groups.remove': (c) => c.groups.remove('group'),
    'deadRecords.list': (c) => c.deadRecords.list('group'),
    'deadRecords.get': (c) => c.deadRecords.get('dlq.group.topic/0:0'),
    'deadRecords.replay': (c) => c.deadRecords.replay('group'),
    'deadRecords.purge': (c) => c.deadRecords.purge('group'),
    'client.cancelDelayed': (c) => c.cancelDelayed(delayedId),
  },
  30000: { 'alarms.test': (c) => c.alarms.test('receiver') },
  120000: {
    'artifacts.putBytes': (c) => c.artifacts.putBytes(app, large),
    'artifacts.findMissing': (c) => c.artifacts.findMissing(app, [digest]),
    'artifacts.get': (c) => c.artifacts.get(app, digest, 'never-written'),
    'artifacts.read': (c) => c.artifacts.read(app, digest),
    'artifacts.stream': (c) => first(c.artifacts.stream(app, digest)),
    'artifacts.stat': (c) => c.artifacts.stat(app, digest),
  },
  600000: {
    'artifacts.collect': (c) => c.artifacts.collect(app),
    'artifacts.remove': (c) => c.artifacts.remove(app, digest),
    'artifacts.verify': (c) => c.artifacts.verify(app),
  },
};

/** The other methods, by the reason why they have no row. */
const others = {
  'wait through outages': 'runs.watch client.run consumer.run consumer.runBatch consumer.records producer.room',
  'send nothing': 'client.decode client.producer client.consumer consumer.pause consumer.resume',
  'have their own test below': 'client.nodes client.close producer.close consumer.close consumer.commit',
  'calls jobs.get, put, list and remove, each with its own limit': 'jobs.sync',
  'reads real files, and then uploads like putBytes': 'artifacts.put',
  internal: `runs.matching runs.erasing runs.forgetArguments runs.watchEncoded runs.outputPage
    runs.find runs.cancelIn runs.storedTimeline runs.stepId jobs.page jobs.searchPage jobs.backfillFires jobs.syncDefinitions
    groups.close groups.removeAndListKept consumer.closeAll consumer.waitForOthers`,
};

class Cluster extends FolderCluster {
  id = '';

  static async open(): Promise<Cluster> {
    const cluster = new Cluster(1, ['n']);
    cluster.start('n', ['nameserver']);
    cluster.start('b', ['broker']);
    cluster.start('s', ['scheduler']);
    await cluster.run(5_000);
    const { client } = cluster.user(60_000);
    await cluster.finish(client.topics.create('topic', { partitions: 1 }));
    await cluster.finish(client.jobs.put(app, 'job', { ...work, cron: '0 0 1 1 *', owner: 'us' }));
    cluster.id = (await cluster.finish(client.runs.submit(app, { ...work, delayMs: 3_600_000 }))).id;
    await cluster.finish(client.close());
    return cluster;
  }

  /** With `artifactHost`, the client takes its artifacts there, as it does on Kafka. */
  user(limitMs: number, artifactHost?: string): User {
    const options = { servers: [this.addressOf('n')], runtime: this.client, deliveryTimeoutMs: limitMs };
    const network = connect(options);
    if (artifactHost !== undefined) {
      const servers = fixedBrokers(this.addressOf(artifactHost));
      Object.assign(network, { artifacts: new TopicDirectory(this.client, network.brokerNetwork().callers, servers) });
    }
    const client = new TaskdClient(options, network);
    return { client, producer: client.producer({ deliveryTimeoutMs: limitMs }), id: this.id, limitMs };
  }

  async warmUser(limitMs: number): Promise<User> {
    const user = this.user(limitMs);
    const { client, producer } = user;
    await this.finish(
      Promise.all([client.runs.submit(app, work), client.groups.list(), producer.send('topic', record)]),
    );
    return user;
  }

  async startBucket(name: string): Promise<MemoryBucket> {
    const bucket = new MemoryBucket();
    this.host(name).start(async (runtime) => {
      const rpc = new RpcServer(runtime, { nodeId: name, incarnation: 1, roles: ['artifacts'], clusterId: '' });
      const artifacts = new BucketArtifacts(runtime, rpc, {
        ...{ nodeId: name, folder: '/uploads', minFree: new MinFree(runtime, '/var', 0) },
        artifacts: { leaseMs: 3_600_000, quotas: { perApp: undefined, apps: new Map() } },
        findNamed: async (_app, digests) => new Uint8Array(digests.length / digestBytes),
        findErased: async () => new Map(),
      });
      await writeLabel(bucket, { cluster: 'own', kafka: 'kafka://k/own', origin: bucket.name });
      await rpc.listen(this.addressOf(name), true);
      await artifacts.start(bucket, 'own', new MemoryTaskLog(runtime.clock));
    });
    await this.run(1_000);
    return bucket;
  }

  /** Makes the calls together. Describes each that doesn't fail at `limitMs`, with an error that matches `expected`. */
  async misses(calls: Calls, user: User, expected = /./, limitMs = user.limitMs, shareMin = 0.94): Promise<string[]> {
    const beganMs = this.world.nowMs;
    const overdue = elapse(this.client.clock, 1.3 * limitMs).then(() => 'no end');
    const misses = Object.entries(calls).map(async ([name, call]) => {
      const ending = call(user.client, user).then(
        () => '',
        (error: TaskdError) => `${error.codeName} ${error.message}`,
      );
      const outcome = await Promise.race([ending, overdue]);
      const share = (this.world.nowMs - beganMs) / limitMs;
      const isRight = share >= shareMin && share <= 1.2 && expected.test(outcome);
      return isRight ? [] : `${name} took ${share.toFixed(2)} of ${limitMs} ms: ${outcome}`;
    });
    return (await Promise.all(misses)).flat();
  }

  async all(...misses: Promise<string[]>[]): Promise<string[]> {
    let found: string[] | undefined;
    void Promise.all(misses).then((each) => (found = each.flat()));
    await this.run(3_600_000, () => found !== undefined);
    return found!;
  }
}

const hosts = ['n', 'b', 's'];
const only = (names: RegExp): Calls => Object.fromEntries(Object.entries(chosen).filter(([name]) => names.test(name)));
const outages: [name: string, begin: (cluster: Cluster) => void, cause: RegExp][] = [
  [
    'the servers are down',
    (cluster) => hosts.forEach((host) => void cluster.host(host).kill()),
    /^(NOT_SENT|OUTCOME_UNKNOWN|DEADLINE run).*ECONNREFUSED/,
  ],
  [
    'the network drops packets',
    (cluster) => cluster.separate(['client'], hosts),
    /^(NOT_SENT|DEADLINE|CONNECTION_LOST|OUTCOME_UNKNOWN)/,
  ],
];

t.test('each public method is in a table', (t) => {
  const { client, producer } = new Cluster(1, ['n']).user(1_000);
  const { payloads: _, shardLog: _log, outboxLink: _link, pageSizeMax: _size, ...parts } = client;
  const { groups, deadRecords } = client;
  const consumer = client.consumer({ topics: ['topic'], group: 'group' });
  const methods = Object.entries({ ...parts, client, groups, deadRecords, producer, consumer }).flatMap(
    ([name, part]) =>
      Object.entries(Object.getOwnPropertyDescriptors(Object.getPrototypeOf(part)))
        .filter(([key, { value }]) => key !== 'constructor' && typeof value === 'function')
        .map(([key]) => `${name}.${key}`),
  );
  const listed = [
    ...[chosen, ...Object.values(fixed)].flatMap(Object.keys),
    ...Object.values(others).join(' ').split(/\s+/),
  ];
  t.same(
    methods.filter((method) => !listed.includes(method)),
    [],
  );
  t.end();
});

for (const [outage, begin, cause] of outages) {
  for (const kind of ['new', 'warm']) {
    t.test(`${outage}: each call of a ${kind} client fails at its limit`, async (t) => {
      const cluster = await Cluster.open();
      const user = (limitMs: number) => (kind === 'new' ? cluster.user(limitMs) : cluster.warmUser(limitMs));
      const [hasty, patient] = [await user(1_000), await user(40_000)];
      begin(cluster);
      await cluster.run(100);
      const misses = await cluster.all(
        cluster.misses(chosen, hasty, cause),
        cluster.misses(chosen, patient, cause),
        ...Object.entries(fixed).map(([limitMs, calls]) => cluster.misses(calls, hasty, cause, Number(limitMs))),
      );
      t.same(misses, []);
    });
  }

  t.test(`${outage}: a commit, a list of nodes and each close end in time`, async (t) => {
    const cluster = await Cluster.open();
    const user = await cluster.warmUser(40_000);
    const consumer = user.client.consumer({
      topics: ['topic'],
      group: 'group',
      autoCommit: false,
      releaseTimeoutMs: 10_000,
      closeTimeoutMs: 5_000,
    });
    consumer.run(() => {}).catch(() => {});
    t.ok(await cluster.run(30_000, () => consumer.assignment.length > 0));
    await cluster.finish(user.producer.send('topic', record));
    await cluster.run(1_000);
    begin(cluster);
    const within = (limitMs: number, calls: Calls) => cluster.misses(calls, user, /^/, limitMs, 0);
    const commit = () => consumer.commit();
    const commits = cluster.misses({ commit, 'queued commit': commit }, user, /./, 10_000);
    t.same(await cluster.all(commits, within(10_000, { nodes: (c) => c.nodes() })), []);
    void Promise.allSettled([user.producer.send('topic', record), user.client.jobs.put(app, 'job', work)]);
    t.same(
      await cluster.all(within(5_000, { consumer: () => consumer.close(), producer: () => user.producer.close() })),
      [],
    );
    t.same(await cluster.all(within(10_000, { client: (c) => c.close() })), []);
  });
}

t.test('a late lookup leaves only the rest of the limit for the write', async (t) => {
  const cluster = await Cluster.open();
  cluster.separate(['client'], ['b']);
  cluster.world.network.block('client', 's', 20_000);
  const calls = only(/^(runs|calendars|jobs\.(?!backfill|restore)|apps\.(?!split|merge))/);
  t.same(await cluster.all(cluster.misses(calls, cluster.user(40_000))), []);
});

t.test('calls that share a lookup or a batch keep their own limits', async (t) => {
  const cluster = await Cluster.open();
  const user = cluster.user(20_000);
  await cluster.finish(user.client.jobs.list(app));
  cluster.separate(['client'], ['b']);
  // The first cancel is queued behind the second submission.
  cluster.world.network.block('client', 's', 12_000);
  const calls = () => cluster.misses(only(/^(runs.submit|runs.cancel|producer.send)$/), user);
  t.same(await cluster.all(calls(), elapse(cluster.client.clock, 8_000).then(calls)), []);
});

t.test('a change that may be stored never fails as NOT_SENT', async (t) => {
  const cluster = await Cluster.open();
  const user = await cluster.warmUser(15_000);
  cluster.host('s').kill();
  t.same(await cluster.all(cluster.misses(only(/jobs.put|keyed/), user, /^OUTCOME_UNKNOWN .* is stored/)), []);
  cluster.world.network.block('b', 'client', 1_000);
  cluster.world.after(500, () => cluster.host('b').restart({ powerLoss: true }));
  cluster.world.after(501, () => cluster.host('b').kill());
  await t.rejects(cluster.finish(user.client.topics.remove('topic')), { code: ErrorCode.OUTCOME_UNKNOWN });
});

t.test('a new client succeeds if the servers are back within its limit', async (t) => {
  const cluster = await Cluster.open();
  for (const host of hosts) cluster.world.network.block('client', host, 30_000);
  const user = cluster.user(40_000);
  const calls = Object.values(only(/submit|put|send/)).map((call) => call(user.client, user));
  await t.resolves(cluster.finish(Promise.all(calls)));
});

t.test("the bucket refuses: each upload fails at its limit, with the bucket's reason", async (t) => {
  const cluster = await Cluster.open();
  (await cluster.startBucket('a')).fails = 'writes';
  const user = cluster.user(5_000, 'a');
  // The client is new in the first round, and warm in the second.
  for (const size of [70_000, 1_050_000]) {
    const given = (fill: number) => ({ arguments: Buffer.alloc(size, fill) });
    const calls: Calls = {
      submit: (c) => c.runs.submit(app, { ...work, ...given(1) }),
      submitMany: (c) => c.runs.submitMany(app, [{ ...work, ...given(2) }]).then(last),
      map: (c) => c.runs.map(app, { ...work, items: [given(3).arguments] }),
      signal: (c, { id }) => c.runs.signal(id, 'go', given(4).arguments),
      put: (c) => c.jobs.put(app, 'job', { ...work, ...given(5) }),
      update: (c) => c.jobs.update(app, 'job', given(6)),
      run: (c) => c.jobs.run(app, 'job', given(7)),
    };
    t.same(await cluster.all(cluster.misses(calls, user, /bucket is full/)), []);
  }
  const calls: Calls = { putBytes: (c) => c.artifacts.putBytes(app, Buffer.alloc(1_050_000)) };
  t.same(await cluster.all(cluster.misses(calls, user, /bucket is full/, 120_000)), []);
});
