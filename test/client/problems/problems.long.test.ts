/** The list of problems and its alarms, on whole clusters in simulated time. */

import { TaskdClient } from '../../../src/client/client.js';
import type { ConsumerOptions } from '../../../src/client/consumer/consumer-options.js';
import { Discovery } from '../../../src/discovery/discovery.js';
import type { AlarmMessage, AlarmOutlet, AlarmRule } from '../../../src/model/alarm-rules.js';
import type { Problem } from '../../../src/model/problem.js';
import { deadTopicNames } from '../../../src/model/retry-ladder.js';
import { Connections } from '../../../src/net/rpc/connections.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { setOverride } from '../../../src/net/wire/methods.js';
import { roleNames } from '../../../src/server/role-names.js';
import type { RolesOptions } from '../../../src/server/roles.js';
import { NonRetryable, Worker, type WorkerOptions } from '../../../src/worker/worker.js';
import { FolderCluster } from '../../sim/folder-cluster.js';
import t from '../../support/tap.js';

const minuteMs = 60_000;
const allKinds = { lastRunDead: 0, mixedFires: 0, calendarEnded: 0, deadRecords: 0, groupStuck: 2 * minuteMs };

class Cluster extends FolderCluster {
  readonly messages: AlarmMessage[] = [];
  readonly user: TaskdClient;
  readonly #options: Partial<RolesOptions>;
  readonly #common;

  constructor(hosts: string[], limits: AlarmRule['limits'] = allKinds, more: Partial<RolesOptions> = {}) {
    super(1, hosts);
    const outlet: AlarmOutlet = {
      settings: {
        receivers: ['chat'],
        healthReceivers: [],
        rules: [{ apps: ['*'], jobs: ['*'], limits, receivers: ['chat'] }],
      },
      send: async (_receiver, message) => void this.messages.push(message),
    };
    const servers = hosts.map((host) => this.addressOf(host));
    this.#options = { shards: 2, alarms: { outlet }, ...(hosts.length > 1 && { brokers: servers }), ...more };
    for (const host of hosts) this.restart(host);
    this.#common = { servers, runtime: this.client };
    this.user = new TaskdClient(this.#common);
  }

  restart(host: string): void {
    this.start(host, roleNames, this.#options);
  }

  work(processors: WorkerOptions['processors']): Promise<unknown> {
    return this.finish(new Worker({ ...this.#common, app: 'shop', processors }).on('failed', () => {}).start());
  }

  async problems(afterMs = 0): Promise<readonly Problem[]> {
    await this.run(afterMs);
    return (await this.finish(this.user.problems.list())).problems;
  }

  /** The messages of a kind, as `+` for a beginning and `-` for an end. */
  heard(kind: string): string {
    return this.messages.flatMap((message) => (message.kind !== kind ? [] : message.isOver ? '-' : '+')).join('');
  }

  async send(topic: string, ...partitions: number[]): Promise<void> {
    const producer = this.user.producer();
    await this.finish(Promise.all(partitions.map((partition) => producer.send(topic, { value: 'secret', partition }))));
  }
}

t.test('a job whose last run is dead is a problem, until a run succeeds or the job is paused', async (t) => {
  const cluster = new Cluster(['a']);
  const { jobs } = cluster.user;
  let isBroken = true;
  await cluster.work({ load: () => (isBroken ? Promise.reject(new NonRetryable('no file')) : undefined) });
  t.strictSame(await cluster.problems(), []);
  for (const job of ['nightly', 'old']) {
    await cluster.finish(jobs.put('shop', job, { processor: 'load', cron: '0 3 1 1 *' }));
    await cluster.finish(jobs.run('shop', job));
  }
  await cluster.finish(jobs.pause('shop', 'old'));
  const { id } = await cluster.finish(jobs.run('shop', 'nightly'));
  const problem = { kind: 'lastRunDead', app: 'shop', job: 'nightly', runs: [id], error: 'NonRetryable: no file' };
  t.match(await cluster.problems(10_000), [problem]);
  cluster.restart('a');
  t.match(await cluster.problems(2 * minuteMs), [problem]);
  t.equal(cluster.heard('lastRunDead'), '+');
  t.match(cluster.messages[0]!.alarms[0]!.alarm.error, 'no file');
  isBroken = false;
  await cluster.finish(jobs.run('shop', 'nightly'));
  t.strictSame(await cluster.problems(10_000), []);
  t.equal(cluster.heard('lastRunDead'), '+-');
});

t.test('a calendar has run out when its last day off or working day has passed, and a job uses it', async (t) => {
  const cluster = new Cluster(['a']);
  const { jobs, calendars } = cluster.user;
  const past = { days: ['12-25', '1999-10-01'], workdays: ['1999-10-09'] };
  const lists = { past, unused: past, yearly: ['12-25'], empty: [], working: { ...past, workdays: ['2999-10-09'] } };
  for (const [name, days] of Object.entries(lists)) await cluster.finish(calendars.put('shop', name, days));
  const job = { processor: 'p', cron: '0 3 1 1 *', calendars: ['past', 'yearly', 'empty', 'working'] };
  for (const name of ['j', 'k']) await cluster.finish(jobs.put('shop', name, job));
  t.match(await cluster.problems(10_000), [
    { kind: 'calendarEnded', calendar: 'past', reason: { date: '1999-10-09' } },
  ]);
  await cluster.finish(calendars.put('shop', 'past', ['2999-01-02']));
  t.strictSame(await cluster.problems(10_000), []);
  t.equal(cluster.heard('calendarEnded'), '+-');
  await cluster.finish(jobs.put('shop', 'late', { processor: 'p', after: ['gone'] }));
  t.match(await cluster.problems(), [{ kind: 'cannotFire', job: 'late', reason: { code: 'afterMissing' } }]);
});

t.test('a job that its afterWithinMs lets stay a period behind has a warning, and its remedy ends that', async (t) => {
  const cluster = new Cluster(['a']);
  const { jobs } = cluster.user;
  let failures = 0;
  await cluster.work({
    p: (_, { job }) => (job === 'sales' && failures-- > 0 ? Promise.reject(new NonRetryable('x')) : 1),
  });
  await cluster.run(minuteMs - (cluster.client.clock.wallMs() % minuteMs));
  const all = {
    ...{ sales: { cron: '10 * * * * *' }, stock: { cron: '20 * * * * *' }, clean: { after: ['stock'] } },
    ...{ often: { everyMs: 7_000 }, report: { after: ['sales', 'stock'] }, deep: { after: ['sales', 'clean'] } },
    ...{ unequal: { after: ['often', 'stock'] }, any: { after: ['sales', 'stock'], afterAny: true } },
  };
  for (const [name, job] of Object.entries(all))
    await cluster.finish(
      jobs.put('shop', name, { processor: 'p', ...job, ...('after' in job && { afterWithinMs: 55_000 }) }),
    );
  const mixed = async (afterMs: number) =>
    (await cluster.problems(afterMs)).filter(({ kind }) => kind === 'mixedFires');
  t.strictSame(await mixed(150_000), []);
  failures = 1;
  const reason = { newer: 'sales', withinMs: 30_000 };
  const found = await mixed(3 * minuteMs);
  t.match(found, [
    { job: 'deep', reason },
    { job: 'report', reason },
  ]);
  t.equal((await cluster.finish(jobs.get('shop', 'report'))).warning, found[1]!.text);
  for (const job of ['report', 'deep']) await cluster.finish(jobs.update('shop', job, { afterWithinMs: 30_000 }));
  t.strictSame(await mixed(3 * minuteMs), []);
  t.equal((await cluster.finish(jobs.get('shop', 'report'))).warning, '');
  t.equal(cluster.heard('mixedFires'), '+-');
});

for (const hosts of [['a'], ['a', 'b', 'c']]) {
  t.test(`${hosts.length} brokers: the problems of groups outlast restarts, and are announced once`, async (t) => {
    const cluster = new Cluster(hosts);
    const { user } = cluster;
    await cluster.finish(user.topics.create('orders', { partitions: 2 }));
    await cluster.send('orders', 0, 0, 1);
    const consumer = user.consumer({ group: 'bill.ing', topics: ['orders'], from: 'earliest' });
    void consumer.run((_, context) => context.deadLetter('secret'));
    const dead = { kind: 'deadRecords', group: 'bill.ing', topic: 'orders' };
    t.match(await cluster.problems(20_000), [{ ...dead, reason: { count: 3 } }]);
    await cluster.finish(consumer.close());
    const [first] = await cluster.finish(user.deadRecords.list('bill.ing'));
    await cluster.finish(user.deadRecords.purge('bill.ing', { ids: [first!.id] }));
    await cluster.send('orders', 0, 1);
    const both = [
      { kind: 'groupStuck', reason: { code: 'groupUnread', lag: 2 } },
      { ...dead, reason: { count: 2 } },
    ];
    t.match(await cluster.problems(90_000), both);
    t.equal(cluster.heard('groupStuck'), '', 'its rule waits longer');
    await cluster.run(minuteMs);
    for (const host of hosts) cluster.restart(host);
    t.match(await cluster.problems(100_000), both);
    t.same([cluster.heard('deadRecords'), cluster.heard('groupStuck')], ['+', '+']);
    t.notMatch(JSON.stringify([cluster.messages, await cluster.problems()]), 'secret');

    await cluster.finish(user.deadRecords.replay('bill.ing'));
    void user.consumer({ group: 'bill.ing', topics: ['orders'] }).run(() => {});
    t.strictSame(await cluster.problems(30_000), []);
    t.same([cluster.heard('deadRecords'), cluster.heard('groupStuck')], ['+-', '+-']);
  });
}

for (const hosts of [['a'], ['a', 'b', 'c']]) {
  t.test(
    `${hosts.length} brokers: only a group whose unread records have expired stops, until its reset`,
    async (t) => {
      const cluster = new Cluster(hosts);
      const { user } = cluster;
      await cluster.finish(user.topics.create('orders', { partitions: 2, retentionMs: minuteMs }));
      /** Consumes for a while. Returns the number of records, or the error. */
      const read = async (group: string, more: Partial<ConsumerOptions> = {}): Promise<number | string> => {
        const consumer = user.consumer({ group, topics: ['orders'], onTrouble: () => {}, ...more });
        const ended = consumer.run(() => {}).then(() => consumer.stats.handled, String);
        await cluster.run(5_000);
        await cluster.finish(consumer.close());
        return ended;
      };
      await cluster.send('orders', 0, 1);
      t.same([await read('behind'), await read('lenient')], [2, 2]);
      await cluster.send('orders', 1);
      t.equal(await read('complete'), 3);
      // Each start and each expiry adds control records, which expire too.
      for (let i = 0; i < 3; i++) {
        for (const host of hosts) cluster.restart(host);
        await cluster.run(100_000);
      }
      for (const host of hosts) cluster.restart(host);
      await cluster.run(20_000);
      const missed = { kind: 'groupStuck', reason: { code: 'groupMissed', topic: 'orders', partitions: '1' } };
      const problems = await cluster.problems();
      t.match(problems, [missed, missed]);
      t.same(problems.map(({ group }) => group).sort(), ['behind', 'lenient']);
      await cluster.send('orders', 1);
      t.match(await read('behind'), /taskctl groups reset behind --topic orders --partition 1 --to earliest/);
      t.same([await read('complete'), await read('lenient', { outOfRange: 'earliest' })], [1, 1]);
      t.same([await read('new'), await read('early', { from: { offset: 1 } })], [1, 1]);
      await cluster.finish(user.groups.reset('behind', { topic: 'orders', partitions: [1], to: 'earliest' }));
      t.equal(await read('behind'), 1);
      t.strictSame(await cluster.problems(), []);
    },
  );
}

t.test('dead records are no problem once they are purged, or their topic is gone', async (t) => {
  const cluster = new Cluster(['a']);
  const { user } = cluster;
  await cluster.finish(user.topics.create('orders', { partitions: 1 }));
  void user.consumer({ group: 'g', topics: ['orders'], from: 'earliest' }).run((_, { deadLetter }) => deadLetter('no'));
  const remedies = [() => user.deadRecords.purge('g'), () => user.topics.remove(deadTopicNames('g', 'orders')[0]!)];
  for (const remedy of remedies) {
    await cluster.send('orders', 0);
    t.match(await cluster.problems(70_000), [{ kind: 'deadRecords' }]);
    await cluster.finish<unknown>(remedy());
    t.strictSame(await cluster.problems(), []);
    await cluster.run(10_000);
  }
  t.equal(cluster.heard('deadRecords'), '+-+-');
});

t.test('a record that waits for its retry is a problem only once it holds up the other keys', async (t) => {
  const cluster = new Cluster(['a']);
  const { user } = cluster;
  const producer = user.producer();
  await cluster.finish(user.topics.create('orders', { partitions: 1 }));
  await cluster.finish(producer.send('orders', { key: 'bad' }));
  const consumer = user.consumer({
    group: 'g',
    topics: ['orders'],
    retry: { delaysMs: [3 * minuteMs] },
    onTrouble: () => {},
  });
  void consumer.run(({ key, attempt }) =>
    `${key}` === 'bad' && attempt === 1 ? Promise.reject(new Error('secret')) : 0,
  );
  t.strictSame(await cluster.problems(100_000), []);
  await cluster.finish(producer.sendAll('orders', Array(10_000).fill({ key: 'good' })));
  t.match(await cluster.problems(5_000), [{ kind: 'groupStuck', group: 'g', reason: { code: 'groupHeld' } }]);
  t.strictSame(await cluster.problems(90_000), []);
});

t.test('only a group that stands still is stuck: not one that is idle, slow, or has changed its topics', async (t) => {
  const cluster = new Cluster(['a']);
  const { user } = cluster;
  const pause = (ms: number) => new Promise<void>((resolve) => cluster.client.clock.timer(ms, resolve));
  for (const topic of ['old', 'new']) await cluster.finish(user.topics.create(topic, { partitions: 2 }));
  const former = user.consumer({ group: 'moved', topics: ['old'] });
  void former.run(() => {});
  await cluster.run(10_000);
  await cluster.finish(former.close());
  await cluster.send('old', ...Array(30).fill(0), 1);
  const read = (group: string, topic: string, from: 'earliest' | 'latest') =>
    user.consumer({ group, topics: [topic], from });
  void read('moved', 'new', 'earliest').run(() => {});
  void read('idle', 'old', 'latest').run(() => {});
  void read('slow', 'old', 'earliest').run(() => pause(20_000));
  void read('hung', 'old', 'earliest').run(({ partition }) => (partition === 1 ? pause(10 * minuteMs) : undefined));
  t.match(await cluster.problems(100_000), [{ group: 'hung', topic: 'old', reason: { code: 'groupStuck', lag: 1 } }]);
});

t.test('a service is a problem while all its instances are drained or disabled, also if they are new', async (t) => {
  const cluster = new Cluster(['a']);
  const common = { servers: [cluster.addressOf('a')], runtime: cluster.client };
  const scope = { namespace: 'shop', group: 'blue&team', service: 'orders' };
  const register = async (instanceId: string, port: number): Promise<Discovery> => {
    const discovery = new Discovery(common);
    await cluster.finish(
      discovery.registry.register({ ...scope, instanceId, addresses: [{ host: 'b', port }] }).registered,
    );
    return discovery;
  };
  const connections = new Connections(cluster.client, { clientId: 'test', kind: 'client' });
  const set = (instanceId: string, mode: taskd.OverrideMode) =>
    cluster.finish(connections.to(common.servers[0]!).call(setOverride, { ...scope, instanceId, mode }));
  await cluster.run(5_000);
  const retired = await register('orders-1', 1);
  await register('orders-2', 2);
  await set('orders-1', taskd.OverrideMode.OVERRIDE_DRAINING);
  t.same(await cluster.problems(minuteMs), []);
  await set('orders-2', taskd.OverrideMode.OVERRIDE_DISABLED);
  await cluster.finish(retired.close());
  await register('orders-1', 3);
  const text = /all its instances \(2\).*: taskctl ns enable orders orders-1 --namespace shop --group 'blue&team'$/;
  t.match(await cluster.problems(1_000), [{ kind: 'serviceStopped', service: 'orders', text }]);
  await set('orders-1', taskd.OverrideMode.OVERRIDE_ENABLED);
  t.same(await cluster.problems(1_000), []);
});

t.test('a cluster without a scheduler is in order, and one that has lost its scheduler says so', async (t) => {
  const cluster = new FolderCluster(1, ['n']);
  cluster.start('n', ['nameserver', 'broker']);
  const client = new TaskdClient({ servers: [cluster.addressOf('n')], runtime: cluster.client });
  const kinds = async () => new Set((await cluster.finish(client.problems.list())).problems.map(({ kind }) => kind));
  await cluster.run(5_000);
  t.same([...(await kinds())], []);
  cluster.start('s', ['scheduler']);
  await cluster.finish(client.jobs.put('shop', 'j', { processor: 'p' }));
  cluster.separate(['client'], ['s']);
  t.same([...(await kinds())], ['unhealthy', 'unchecked']);
});
