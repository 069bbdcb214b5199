/** `topics.latestRecords`, `topics.delayedRecords` and the groups of a topic, on a simulated broker. */
import { ErrorCode, TaskdClient } from '../../../src/client/client.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { FolderCluster } from '../../sim/folder-cluster.js';
import { cases } from '../../support/cases.js';
import t from '../../support/tap.js';

async function open(partitions: number, seed = 1) {
  const cluster = new FolderCluster(seed, ['n']);
  cluster.start('n', ['nameserver']);
  const restart = (): void => cluster.start('b', ['broker']);
  restart();
  const client = new TaskdClient({ servers: [cluster.addressOf('n')], runtime: cluster.client });
  const { topics } = client;
  const finish = <T>(call: Promise<T>): Promise<T> => cluster.finish(call);
  for (const name of ['orders', 'other']) await finish(topics.create(name, { partitions }));
  const latest = async (limit: number): Promise<string[]> =>
    (await finish(topics.latestRecords('orders', { limit }))).records.map(({ value }) => String(value));
  return { cluster, client, topics, producer: client.producer(), finish, latest, restart };
}

const numbers = (count: number): string[] => Array.from({ length: count }, (_, i) => String(i));

t.test('the latest records are the newest of all partitions, however these are filled', async (t) => {
  const { cluster, client, producer, finish, latest, restart } = await open(4);
  t.strictSame(await latest(5), [], "the broker's own records are not shown");
  const sent: string[] = [];
  const send = async (partition: number, count: number, by = producer): Promise<void> => {
    const values = numbers(count).map((i) => `${sent.length}+${i}`);
    await finish(Promise.all(values.map((value) => by.send('orders', { value, partition }))));
    sent.unshift(...values.reverse());
    await cluster.run(10);
  };
  await send(0, 3);
  await send(1, 150, client.producer({ compression: 'gzip' }));
  for (const partition of [2, 0, 2]) {
    await send(partition, 2);
    restart();
    await cluster.run(3_000);
  }
  await send(2, 1);
  for (const limit of [1, 2, 6, 100]) t.strictSame(await latest(limit), sent.slice(0, limit), `the last ${limit}`);
  t.strictSame(await finish(client.groups.list()), []);
});

t.test('a large record is cut between characters, and no value differs from an empty one', async (t) => {
  const { topics, producer, finish } = await open(1);
  const headers = Object.fromEntries(numbers(64).map((name) => [name, '头'.repeat(20)]));
  const large = { key: '键'.repeat(1_000), value: `x${'😀'.repeat(2_000)}`, headers };
  const sends = [...numbers(98).map(() => large), { value: '' }, { key: '', headers: { empty: '' } }];
  await finish(Promise.all(sends.map((record) => producer.send('orders', record))));
  const { records, isPartial } = await finish(topics.latestRecords('orders', { limit: 100 }));
  const [without, empty, cut] = records;
  t.same([records.length, isPartial], [100, false], 'the largest answer fits into its frame');
  t.same([without!.key?.length, without!.value, without!.headers['empty']?.length], [0, undefined, 0]);
  t.same([empty!.key, empty!.value?.length, empty!.isCut], [undefined, 0, false]);
  t.same([String(cut!.key), String(cut!.value)], ['键'.repeat(341), `x${'😀'.repeat(1_023)}`]);
  t.match(cut, { isCut: true, valueBytes: 8_001 });
  t.match(Object.values(cut!.headers).join(''), /^头{600,682}$/);
});

t.test('a broker stops after 64 MiB, and says so', async (t) => {
  const { cluster, client, topics, finish } = await open(1);
  const producer = client.producer({ compression: 'gzip' });
  const value = Buffer.alloc(4_000_000);
  for (const _ of numbers(18)) await finish(producer.send('orders', { value }));
  await cluster.run(10);
  t.match(await finish(topics.latestRecords('orders')), { records: { length: 17 }, isPartial: true });
  t.match(await finish(topics.latestRecords('orders', { limit: 3 })), { records: { length: 3 }, isPartial: false });
});

t.test('a delayed record is listed once, under its first id, until it is delivered or cancelled', async (t) => {
  for (let seed = 1; seed <= cases(10); seed++) {
    const { cluster, client, topics, producer, finish, restart } = await open(3, seed);
    const random = new SeededRandom(seed);
    const now = (): number => cluster.client.clock.wallMs();
    const waiting = new Map<string, number>();
    t.match(await finish(topics.delayedRecords('orders')), { records: [], total: 0, next: undefined });
    for (let round = 0; round < 40; round++) {
      for (const topic of ['orders', 'orders', 'other']) {
        const deliverAtMs = Math.ceil(now()) + random.below([3_000, 30_000, 90_000, 4e9][random.below(4)]!);
        const { delayedId } = await finish(producer.send(topic, { value: topic, deliverAtMs }));
        if (topic === 'orders') waiting.set(delayedId!, deliverAtMs);
      }
      const victim = [...waiting.keys()][random.below(3 * waiting.size)];
      if (victim !== undefined && (await finish(client.cancelDelayed(victim)))) waiting.delete(victim);
      await cluster.run(random.below(3_000));
      if (round % 10 === 5) restart();

      const beganMs = now();
      const { records, isPartial } = await finish(topics.delayedRecords('orders', { limit: 100 }));
      // A record that is due about now may or may not have been delivered.
      const isUnsure = (dueMs: number): boolean => dueMs > beganMs - 1_000 && dueMs < now() + 1_000;
      const expected = [...waiting].filter(([, dueMs]) => dueMs > beganMs && !isUnsure(dueMs));
      const listed = records.filter(({ deliverAtMs }) => !isUnsure(deliverAtMs));
      t.strictSame(
        [isPartial, ...listed.map(({ delayedId }) => delayedId)],
        [false, ...expected.sort(([, a], [, b]) => a - b).map(([id]) => id)],
        `seed ${seed}, round ${round}`,
      );
    }
  }
});

t.test('records that are due at the same time are paged without a gap, and counted', async (t) => {
  const { cluster, topics, producer, finish } = await open(5);
  const deliverAtMs = Math.ceil(cluster.client.clock.wallMs()) + 3_600_000;
  await finish(Promise.all(numbers(20).map((key) => producer.send('orders', { key, deliverAtMs }))));
  const first = await finish(topics.delayedRecords('orders', { limit: 10 }));
  await cluster.run(1_100_000);
  const second = await finish(topics.delayedRecords('orders', { limit: 10, after: first.next! }));
  t.same([first.total, second.total, second.next], [20, 20, undefined]);
  t.same([...first.records, ...second.records].map(({ key }) => String(key)).sort(), numbers(20).sort());
});

t.test('the groups of a topic have their lag in that topic', async (t) => {
  const { client, producer, finish } = await open(1);
  const { groups } = client;
  for (const topic of ['orders', 'orders', 'other']) await finish(producer.send(topic, { value: 'x' }));
  await finish(groups.reset('both', { topic: 'orders', to: { offset: 1 } }));
  for (const group of ['both', 'elsewhere']) await finish(groups.reset(group, { topic: 'other', to: 'earliest' }));
  await finish(groups.reset('done', { topic: 'orders', to: 'latest' }));
  t.same(
    (await finish(groups.list('', { topic: 'orders' }))).map(({ name, lag }) => `${name} ${lag}`),
    ['both 2', 'done 0'],
  );
  await t.rejects(finish(groups.list('', { topic: 'absent' })), { code: ErrorCode.NOT_FOUND });
  await t.rejects(groups.list({ topic: 'orders' } as never), /put topic into the second argument/);
});

t.test('bad input gets an error with a remedy', async (t) => {
  const { topics, finish } = await open(1);
  for (const method of ['latestRecords', 'delayedRecords'] as const) {
    await t.rejects(finish<unknown>(topics[method]('absent')), { code: ErrorCode.NOT_FOUND });
    await t.rejects(finish<unknown>(topics[method]('__groups')), /taskd's own topics/);
    for (const limit of [0, 101, 1.5])
      await t.rejects(finish<unknown>(topics[method]('orders', { limit })), /1 to 100/);
  }
  await t.rejects(topics.delayedRecords('orders', { after: 'x' }), /not the id of a delayed record/);
});
