import { ErrorCode } from '../../../src/base/errors.js';
import type { ConsumerOptions } from '../../../src/client/consumer/consumer-options.js';
import type { ConsumerRecord } from '../../../src/client/consumer/consumer-record.js';
import { aheadMax } from '../../../src/client/consumer/work-queue.js';
import type { OutgoingRecord } from '../../../src/client/topics/outgoing-record.js';
import t from '../../support/tap.js';
import { ConsumerRig } from './rig.js';

const group = 'billing';
/** A delay that doesn't end during a test. */
const hourMs = 3_600_000;

function inPlace(...delaysMs: number[]): Partial<ConsumerOptions> {
  return { group, order: 'key', retry: { inPlace: true, delaysMs } };
}

/** The first letter of `value` is the key. */
const keyed = (value: string, partition = 0): OutgoingRecord => ({ key: value[0]!, value, partition });
const attemptOf = (record: ConsumerRecord): string => `${record.text()}#${record.attempt}`;

t.test('a key waits until its failed record has succeeded or is a dead letter', async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send(...['a1', 'a2', 'a3', 'a4'].map((value) => ({ ...keyed(value), headers: { trace: value } })));
  const seen: string[] = [];
  let deadBeforeLast: unknown;
  const consumer = rig.consumer(inPlace(5, 5));
  void consumer.run(async (record, context) => {
    const text = record.text();
    if (text === 'a4') deadBeforeLast = await rig.dead.list(group);
    seen.push(attemptOf(record));
    rig.changed();
    if (record.attempt === 2) t.same([record.failure?.lastError, `${record.headers['trace']}`], ['Error: try 1', text]);
    if (text === 'a2' || (text === 'a1' && record.attempt === 1)) throw new Error(`try ${record.attempt}`);
    if (text === 'a3') context.deadLetter('hopeless');
  });
  await rig.until(() => seen.includes('a4#1'));
  t.same(seen, ['a1#1', 'a1#2', 'a2#1', 'a2#2', 'a2#3', 'a3#1', 'a4#1']);
  t.match(
    (deadBeforeLast as { attempts: number }[]).toSorted((a, b) => b.attempts - a.attempts),
    [
      { attempts: 3, firstError: 'Error: try 1', lastError: 'Error: try 3' },
      { attempts: 1, lastError: 'hopeless' },
    ],
  );
  await consumer.close();
  t.same(await rig.committed(group), { 'orders/0': 5 });
});

t.test('other keys continue, and the next consumer begins with the failed record', async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send(...['b1', 'a1', 'a2', 'b2', 'a3', 'b3'].map((value) => keyed(value)));
  const seen: string[] = [];
  const first = rig.consumer({ ...inPlace(hourMs), concurrency: 1 });
  void first.run((record) => {
    seen.push(attemptOf(record));
    rig.changed();
    if (record.text() === 'a1') throw new Error('no answer');
  });
  await rig.until(() => seen.includes('b3#1'));
  t.same(seen, ['b1#1', 'a1#1', 'b2#1', 'b3#1'], 'the failed record does not keep the only handler slot');
  t.same(first.stats.partitions.find(({ topic }) => topic === 'orders')?.blocking, [
    { key: Buffer.from('a'), offset: 2, attempts: 1, lastError: 'Error: no answer', waiting: 2 },
  ]);
  await first.close();
  t.same(await rig.committed(group), { 'orders/0': 2 });

  const again: string[] = [];
  void rig.consumer(inPlace(1)).run((record) => {
    again.push(`${attemptOf(record)} ${record.failure?.lastError}`);
    rig.changed();
  });
  await rig.until(() => again.length === 3);
  t.same(again, ['a1#2 Error: no answer', 'a2#1 undefined', 'a3#1 undefined'], 'the other key is not repeated');
});

for (const order of ['partition', 'key', 'none'] as const) {
  t.test(`by default, with the order '${order}', only the failed record's key waits`, async (t) => {
    const rig = await ConsumerRig.start(t);
    await rig.send(keyed('a1'), 'plain', keyed('a2'), keyed('b1'));
    const seen: string[] = [];
    const consumer = rig.consumer({ group, order, concurrency: 1, retry: { delaysMs: [1, 1, hourMs] } });
    void consumer.run((record) => {
      seen.push(attemptOf(record));
      rig.changed();
      if (record.text() === 'a1' || attemptOf(record) === 'plain#1') throw new Error('no answer');
    });
    await rig.until(() => ['a1#3', 'b1#1', 'plain#2'].every((each) => seen.includes(each)));
    t.notOk(seen.includes('a2#1'));
    await consumer.close();
    t.match(await rig.committed(group), { 'orders/0': 1, 'retry.billing.orders/0': 2 }, 'only one has no key');
  });
}

t.test('a failed batch comes again whole, and only its hopeless record becomes a dead letter', async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send(...['a1', 'b1', 'a2', 'a3'].map((value) => keyed(value)));
  const calls: string[] = [];
  void rig.consumer({ group, retry: { delaysMs: [5] } }).runBatch((records) => {
    calls.push(records.map(attemptOf).join(' '));
    rig.changed();
    if (records.some((record) => record.text() === 'a2')) throw new Error('a bad row');
  });
  await rig.until(() => calls.includes('a3#2'));
  t.same(calls, ['a1#1 b1#1 a2#1 a3#1', 'a1#2 b1#2 a2#2 a3#2', 'a1#2', 'b1#2', 'a2#2', 'a3#2']);
  t.match(await rig.dead.list(group), [{ offset: 3, attempts: 2 }]);
});

t.test("after context.retry in a batch, the key's later records follow the retried one", async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send(...['a1', 'b1', 'a2'].map((value) => keyed(value)));
  const calls: string[] = [];
  void rig.consumer({ group, retry: { delaysMs: [5] } }).runBatch((records, context) => {
    if (calls.push(records.map(attemptOf).join(' ')) === 1) context.retry(records[0]!);
    rig.changed();
  });
  await rig.until(() => calls.length === 2);
  t.same(calls, ['a1#1 b1#1 a2#1', 'a1#2 a2#1']);
});

for (const autoCommit of [true, false]) {
  t.test(
    `with autoCommit ${autoCommit}, a record that fails once in each consumer becomes a dead letter`,
    async (t) => {
      const rig = await ConsumerRig.start(t);
      await rig.send(keyed('a1'));
      const seen: string[] = [];
      for (const delaysMs of [[hourMs], [1, hourMs], [1, 1]]) {
        const consumer = rig.consumer({ group, autoCommit, retry: { delaysMs } });
        await consumer.run((record) => {
          seen.push(attemptOf(record));
          void consumer.close();
          throw new Error(`try ${record.attempt}`);
        });
      }
      t.same(seen, ['a1#1', 'a1#2', 'a1#3']);
      t.match(await rig.dead.list(group), [{ attempts: 3, firstError: 'Error: try 1', lastError: 'Error: try 3' }]);
    },
  );
}

t.test('the next consumer waits for the rest of the delay, so that restarts use up no attempts', async (t) => {
  const rig = await ConsumerRig.start(t);
  const seen: string[] = [];
  await rig.send(keyed('a1'), keyed('a2'));
  for (const value of ['b1', 'b2', 'b3']) {
    await rig.send(keyed(value));
    const consumer = rig.consumer({ group, retry: { delaysMs: [hourMs] } });
    await consumer.run((record) => {
      seen.push(attemptOf(record));
      if (record.text() === value) void consumer.close();
      else throw new Error('no answer');
    });
  }
  t.same(seen, ['a1#1', 'b1#1', 'b2#1', 'b3#1']);
});

t.test("a program's commit doesn't pass a record that waits for its retry, and catches up afterwards", async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send(...['a1', 'a2', 'b1'].map((value) => keyed(value)));
  const commits: string[] = [];
  const consumer = rig.consumer({ group, autoCommit: false, retry: { delaysMs: [50] } });
  void consumer.run(async (record) => {
    if (attemptOf(record) === 'a1#1') throw new Error('no answer');
    await consumer.commit([{ topic: record.topic, partition: 0, offset: record.offset + 1 }]);
    commits.push(`${record.text()} ${(await rig.committed(group))['orders/0']}`);
    rig.changed();
  });
  await rig.until(() => commits.length === 3);
  t.same(commits, ['b1 1', 'a1 2', 'a2 4']);
});

for (const [limit, records, options] of [
  ['10000 uncommitted records', Array.from({ length: aheadMax }, () => keyed('b')), {}],
  ['its share of prefetchBytes', [keyed('a'.repeat(70_000))], { prefetchBytes: 65_536 }],
] as const) {
  t.test(`a partition that has reached ${limit} names the key, and other partitions continue`, async (t) => {
    const rig = await ConsumerRig.start(t, 2);
    await rig.send(keyed('a1'), ...records);
    const troubles: Error[] = [];
    const seen = new Set<string>();
    const onTrouble = (error: Error): void => {
      troubles.push(error);
      rig.changed();
    };
    const consumer = rig.consumer({ ...inPlace(hourMs), ...options, onTrouble });
    void consumer.run((record) => {
      seen.add(record.text());
      rig.changed();
      if (record.text() === 'a1') throw new Error('no answer');
    });
    await rig.until(() => troubles.length > 0);
    // Up to two fetches that were already sent are still answered.
    for (const value of ['c1', 'c2', 'c3']) await rig.send(keyed(value));
    await rig.send(keyed('d1', 1));
    await rig.until(() => seen.has('d1'));
    t.notOk(seen.has('c3'), 'the full partition is not read');
    t.equal(troubles.length, 1);
    t.match(troubles[0], {
      code: ErrorCode.BUSY,
      message: `orders/0 has reached ${limit}, so all its keys wait for the record at offset 1 with key "a"`,
    });
    t.match(
      consumer.stats.partitions.filter(({ isFull }) => isFull),
      [{ topic: 'orders', partition: 0, doneOffset: 1 }],
    );
  });
}

t.test("while a key waits, a record doesn't keep the memory of its batch", async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send(keyed('c1'));
  const sizes: number[] = [];
  void rig.consumer(inPlace(hourMs)).run((record) => {
    sizes.push(record.value!.buffer.byteLength);
    rig.changed();
    if (record.text() === 'c1') throw new Error('no answer');
  });
  await rig.until(() => sizes.length === 1);
  await rig.send(keyed('a1'), keyed('b'.repeat(20_000)));
  await rig.until(() => sizes.length === 3);
  t.same(sizes.slice(1), [2, 20_000]);
});

t.test("options that can't keep the order are refused", async (t) => {
  const rig = await ConsumerRig.start(t);
  const refusals: [Partial<ConsumerOptions>, RegExp][] = [
    [{ group, concurrencyPerKey: 2 }, /concurrencyPerKey requires order: 'key'/],
    [{ group, order: 'key', concurrencyPerKey: 0 }, /concurrencyPerKey is 0; a whole number from 1/],
    [{ order: 'key', retry: { inPlace: true } }, /retry works only in a group/],
    [{ group, order: 'key', retry: { inPlace: 'yes' as never } }, /retry.inPlace/],
  ];
  for (const [options, message] of refusals)
    t.throws(() => rig.consumer(options), { code: ErrorCode.INVALID, message });
});
