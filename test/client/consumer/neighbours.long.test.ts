/** A failed record harms neither other records nor its own content. */
import { AsyncResource } from 'node:async_hooks';
import { randomBytes } from 'node:crypto';
import { ErrorCode } from '../../../src/base/errors.js';
import { headersMax, recordBytesMax } from '../../../src/base/limits.js';
import type { Consumer } from '../../../src/client/consumer/consumer.js';
import type { ConsumerRecord } from '../../../src/client/consumer/consumer-record.js';
import type { OutgoingRecord } from '../../../src/client/topics/outgoing-record.js';
import t from '../../support/tap.js';
import { ConsumerRig } from './rig.js';

const group = 'billing';
const commitAfter = (consumer: Consumer, { topic, partition, offset }: ConsumerRecord) =>
  consumer.commit([{ topic, partition, offset: offset + 1 }]);

for (const delaysMs of [[], [5, 5]]) {
  t.test(`with ${delaysMs.length} retries, only the bad records of a batch become dead letters`, async (t) => {
    const rig = await ConsumerRig.start(t);
    await rig.send('a', 'bad 1', 'b', 'refused', 'bad 2', 'c');
    const stored: string[] = [];
    const sizes: number[] = [];
    const lastTried = new Set<string>();
    const consumer = rig.consumer({ group, retry: { delaysMs } });
    void consumer.runBatch((records, context) => {
      rig.changed();
      sizes.push(records.length);
      const texts = records.map((record) => record.text());
      if (records.length === 1 && records[0]!.attempt > delaysMs.length) lastTried.add(texts[0]!);
      if (texts.includes('refused')) context.deadLetter(records[texts.indexOf('refused')]!, 'no');
      const bad = texts.find((text) => text.startsWith('bad'));
      if (bad !== undefined) throw new Error(bad);
      stored.push(...texts);
    });
    await rig.until(() => stored.length === 3 && lastTried.has('bad 1') && lastTried.has('bad 2'));
    await rig.send('d', 'e');
    await rig.until(() => stored.length === 5);
    await consumer.close();
    t.strictSame(stored.sort(), ['a', 'b', 'c', 'd', 'e']);
    t.equal(sizes[0], 6);
    const letters = (await rig.dead.list(group)).map(({ value, lastError, attempts }) => [
      `${value}`,
      lastError,
      attempts,
    ]);
    t.strictSame(letters.sort(), [
      ['bad 1', 'Error: bad 1', delaysMs.length + 1],
      ['bad 2', 'Error: bad 2', delaysMs.length + 1],
      ['refused', 'no', 1],
    ]);
  });
}

const manyHeaders = Object.fromEntries(Array.from({ length: headersMax }, (_, i) => [`h${i}`, Buffer.of(i, 255)]));
const atLimits: Record<string, OutgoingRecord & { value: Buffer; headers?: Record<string, Buffer> }> = {
  size: { value: randomBytes(recordBytesMax - 5) },
  headers: { value: Buffer.from('x'), headers: manyHeaders },
};

for (const [limit, sent] of Object.entries(atLimits)) {
  t.test(`a record at the limit of ${limit} stays whole in retries, as a dead letter and in a replay`, async (t) => {
    const rig = await ConsumerRig.start(t);
    const isWhole = ({ value, headers }: Pick<ConsumerRecord, 'value' | 'headers'>): boolean =>
      value?.equals(sent.value) === true && JSON.stringify(headers) === JSON.stringify(sent.headers ?? {});
    const seen: [attempt: number, isWhole: boolean][] = [];
    const handler = (record: ConsumerRecord): void => {
      seen.push([record.attempt, isWhole(record)]);
      rig.changed();
      if (record.failure?.replayOf === undefined) throw new Error('\u0001'.repeat(500));
    };
    const first = rig.consumer({ group, retry: { delaysMs: [50] } });
    void first.run(handler);
    await rig.send(sent);
    await rig.until(() => seen.length === 2);
    await first.close();
    t.strictSame((await rig.dead.list(group)).map(isWhole), [true]);
    await rig.dead.replay(group);
    void rig.consumer({ group }).run(handler);
    await rig.until(() => seen.length === 3);
    t.strictSame(seen, [
      [1, true],
      [2, true],
      [1, true],
    ]);
  });
}

t.test('other records get no room above the size limit', async (t) => {
  const rig = await ConsumerRig.start(t);
  await t.rejects(rig.send({ value: Buffer.alloc(recordBytesMax), headers: { a: 'b' } }), {
    code: ErrorCode.TOO_LARGE,
  });
});

for (const values of [
  ['bad', 'b', 'c'],
  ['a', 'b', 'bad'],
]) {
  t.test(`a commit after the retry in ${values} moves the group forward, also in the retry topic`, async (t) => {
    const rig = await ConsumerRig.start(t);
    await rig.send(...values);
    const consumer = rig.consumer({ group, autoCommit: false, retry: { delaysMs: [5] } });
    const done: ConsumerRecord[] = [];
    void consumer.run(async (record) => {
      if (record.text() === 'bad' && record.attempt === 1) throw new Error('no');
      if (record.attempt > 1) await rig.until(() => done.length === 2);
      await new Promise<void>((ended) => setImmediate(() => commitAfter(consumer, record).then(() => ended())));
      done.push(record);
      rig.changed();
    });
    await rig.until(() => done.length === 3);
    const end = Math.max(...done.map(({ offset }) => offset)) + 1;
    const retries = (await rig.groups.describe(group)).partitions.find(({ topic }) => topic.startsWith('retry.'));
    t.equal((await rig.committed(group))['orders/0'], end);
    t.match(retries, { lag: 0, committed: Number });
    await commitAfter(consumer, done[2]!);
    t.equal((await rig.committed(group))['orders/0'], end, 'also outside the handler');
    await consumer.commit([{ topic: 'orders', partition: 0, offset: 0 }]);
    t.equal((await rig.committed(group))['orders/0'], 0, 'other offsets are committed as they are');
  });
}

t.test('a retry may commit through a queue, if it binds the queued function', async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send('bad');
  const consumer = rig.consumer({ group, autoCommit: false, retry: { delaysMs: [5] } });
  const queue = new AsyncResource('queue');
  let isDone = false;
  void consumer.run(async (record) => {
    if (record.attempt === 1) throw new Error('no');
    await queue.runInAsyncScope(AsyncResource.bind(() => commitAfter(consumer, record)));
    isDone = true;
    rig.changed();
  });
  await rig.until(() => isDone);
  const retries = (await rig.groups.describe(group)).partitions.find(({ topic }) => topic.startsWith('retry.'));
  t.match(retries, { lag: 0, committed: Number });
});

t.test('a commit passes no retry that is still running', async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send('slow', 'fast');
  const consumer = rig.consumer({ group, autoCommit: false, order: 'none', retry: { delaysMs: [5] } });
  const retried: ConsumerRecord[] = [];
  let state = 'running';
  void consumer.run(async (record) => {
    if (record.attempt === 1) throw new Error('no');
    if (retried.push(record) === 1) return rig.until(() => state === 'over');
    await commitAfter(consumer, record);
    state = 'committed';
    rig.changed();
  });
  await rig.until(() => state === 'committed');
  const { doneOffset, committedOffset } = consumer.stats.partitions.find(({ topic }) => topic.startsWith('retry.'))!;
  state = 'over';
  rig.changed();
  t.equal(committedOffset, doneOffset);
});
