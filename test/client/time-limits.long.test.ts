/** Every public call ends at its time limit. `docs/reference/rules/call-time-limits.md` lists the limits. */

import { ErrorCode } from '../../src/client/client.js';
import { outcomesOf } from '../../src/client/jobs/submit-outcomes.js';
import { elapse } from '../../src/runtime/waiting.js';
import t from '../support/tap.js';
import { app, type Calls, Cluster, chosen, fixed, last, record, work } from './public-calls.js';

/** The other methods, by the reason why they have no row. */
const others = {
  'wait through outages':
    'runs.watch runs.ask client.ask client.run consumer.run consumer.runBatch consumer.records producer.room',
  'send nothing': 'client.decode client.producer client.consumer consumer.pause consumer.resume',
  'have their own test below': 'client.nodes problems.list client.close producer.close consumer.close consumer.commit',
  'calls jobs.get, put, list and remove, each with its own limit': 'jobs.sync',
  'reads real files, and then uploads like putBytes': 'artifacts.put',
  internal: `runs.matching runs.changeInPhase runs.otherAppsWith runs.unprepared runs.erasing runs.forgetArguments runs.watchEncoded runs.outputPage
    runs.find runs.cancelIn runs.storedTimeline runs.openJournal runs.stepId jobs.page jobs.searchPage jobs.backfillFires jobs.syncDefinitions jobs.putAll client.workDuringUpgrade
    runs.submitDescribed apps.clusterRelease tasks.page groups.close groups.removeAndListKept consumer.closeAll consumer.waitForOthers`,
};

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
  const { payloads: _, shardLog: _log, outboxLink: _link, forRequest: _once, pageSizeMax: _size, ...parts } = client;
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
    t.same(
      await cluster.all(commits, within(10_000, { nodes: (c) => c.nodes(), problems: (c) => c.problems.list() })),
      [],
    );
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
      submitMany: (c) => outcomesOf(c.runs.submitMany(app, [{ ...work, ...given(2) }])).then(last),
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
