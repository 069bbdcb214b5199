import { once } from 'node:events';
import { ErrorCode } from '../../../src/base/errors.js';
import { ConsumerRecord } from '../../../src/client/consumer/consumer-record.js';
import { RetryTopics } from '../../../src/client/consumer/retry-topics.js';
import type { OutgoingRecord } from '../../../src/client/topics/outgoing-record.js';
import { Topics } from '../../../src/client/topics/topics.js';
import { failedAgain, failureHeader, writeFailure } from '../../../src/link/dead-records/failure.js';
import { deadLettersKeptMs } from '../../../src/model/retry-ladder.js';
import { createTopic, deleteTopic, describeTopics } from '../../../src/net/wire/methods.js';
import t from '../../support/tap.js';
import { ConsumerRig } from './rig.js';

const group = 'billing';

async function retryTopicsOf(rig: ConsumerRig): Promise<string[]> {
  const topics = await new Topics(rig.client.topics).list();
  return topics.map(({ name }) => name).filter((name) => name.startsWith('retry.'));
}

t.test("a failed record is retried after each delay, and later records don't wait for it", async (t) => {
  const rig = await ConsumerRig.start(t, 2);
  const seen: { text: string; attempt: number; atMs: number; first: string | undefined }[] = [];
  const consumer = rig.consumer({ group, retry: { inPlace: false, delaysMs: [30, 60] }, commitIntervalMs: 20 });
  void consumer.run((record) => {
    const { attempt, failure } = record;
    t.match(
      record,
      { topic: 'orders', partition: 1 },
      'the position of the original record, also when it comes from a retry topic',
    );
    seen.push({ text: record.text(), attempt, atMs: Date.now(), first: failure?.firstError });
    rig.changed();
    if (record.text() === 'flaky' && attempt < 3) throw new Error(`try ${attempt}`);
  });
  await rig.send({ key: 'k', value: 'flaky', partition: 1 }, { key: 'k', value: 'next', partition: 1 });
  await rig.until(() => seen.length === 4);
  t.match(
    seen.map(({ text, attempt }) => [text, attempt]),
    [
      ['flaky', 1],
      ['next', 1],
      ['flaky', 2],
      ['flaky', 3],
    ],
  );
  t.ok(seen[2]!.atMs - seen[0]!.atMs >= 30, 'the record is not retried before its delay is over');
  t.ok(seen[3]!.atMs - seen[2]!.atMs >= 60);
  t.equal(seen[3]!.first, 'Error: try 1');
  t.same(await rig.dead.list(group), []);
  t.match(consumer.stats, { failed: 2 });
});

t.test("the topic's retryDelaysMs apply, and after the last attempt the record becomes a dead letter", async (t) => {
  const rig = await ConsumerRig.start(t, 1, 'unused');
  const request = { name: 'orders', partitions: 1, replicas: 1, config: { retryDelaysMs: [20, 20] } };
  await rig.client.connections.to(rig.node.address).call(createTopic, request);
  const attempts: number[] = [];
  const consumer = rig.consumer({ group, topics: ['orders'], commitIntervalMs: 20 });
  void consumer.run((record) => {
    attempts.push(record.attempt);
    rig.changed();
    throw new Error('never');
  });
  await rig.producer.send('orders', { value: 'bad' });
  for (;;) {
    const [letter] = await rig.dead.list(group);
    if (letter === undefined) continue;
    t.match(letter, { attempts: 3, topic: 'orders', lastError: 'Error: never' });
    break;
  }
  t.same(attempts, [1, 2, 3]);
});

t.test("handlerTimeoutMs aborts the handler's signal, and the record is retried", async (t) => {
  const rig = await ConsumerRig.start(t);
  const causes: string[] = [];
  const attempts: number[] = [];
  const consumer = rig.consumer({ group, retry: { delaysMs: [10] }, handlerTimeoutMs: 20 });
  void consumer.run((record, { signal }) => {
    attempts.push(record.attempt);
    rig.changed();
    if (record.attempt > 1) return undefined;
    return new Promise<void>((_resolve, reject) => {
      signal.addEventListener('abort', () => {
        causes.push((signal.reason as { why: string }).why);
        reject(signal.reason as Error);
      });
    });
  });
  await rig.send('slow');
  await rig.until(() => attempts.length === 2);
  t.same(causes, ['timed-out']);
});

t.test('a handler that returns after handlerTimeoutMs has failed only if it has seen the abort', async (t) => {
  const rig = await ConsumerRig.start(t);
  const calls: string[] = [];
  const consumer = rig.consumer({ group, retry: { delaysMs: [10] }, handlerTimeoutMs: 20 });
  void consumer.run(async (record, { signal }) => {
    calls.push(`${record.text()} ${record.attempt}`);
    rig.changed();
    if (record.attempt > 1) return;
    await once(signal, 'abort');
    if (record.text() === 'early') t.ok(signal.aborted);
  });
  await rig.send('late', 'early');
  await rig.until(() => calls.length === 3);
  t.same(calls, ['late 1', 'early 1', 'early 2']);
  t.match(
    rig.log.lines.find(({ message }) => message.startsWith('a handler failed')),
    { fields: { error: /returned after .*: raise handlerTimeoutMs/ } },
  );
});

t.test(
  'a group with dots in its name also consumes its own records in a retry topic of the first release',
  async (t) => {
    const rig = await ConsumerRig.start(t);
    const failed = (name: string): OutgoingRecord => {
      const failure = failedAgain(undefined, name, { topic: 'orders', partition: 0, offset: 1 }, 'Error: before', 5);
      return { value: `of ${name}`, headers: { [failureHeader]: writeFailure(failure) } };
    };
    for (const topic of ['retry.eu.billing.orders', 'dlq.eu.billing.orders']) {
      await rig.client.topics.create(topic, 1, false);
      await rig.producer.sendAll(topic, [failed('eu'), failed('eu.billing')]);
    }
    const seen: string[] = [];
    const consumer = rig.consumer({ group: 'eu.billing', retry: { delaysMs: [20] }, commitIntervalMs: 20 });
    void consumer.run((record) => {
      seen.push(`${record.text()}, try ${record.attempt}`);
      rig.changed();
      if (record.text() === 'fresh') throw new Error('never');
    });
    await rig.until(() => seen.length === 1);
    await rig.send('fresh');
    await rig.until(() => seen.length === 3);
    t.same(seen, ['of eu.billing, try 2', 'fresh, try 1', 'fresh, try 2']);
    await consumer.close();
    const letters = await rig.dead.list('eu.billing');
    t.match(
      letters.map(({ id, value }) => [id, String(value)]),
      [
        [/^dlq\.eu\.billing\.orders\/0:/, 'of eu.billing'],
        [/^dlq\.\.1\.eu\.billing\.orders\/0:/, 'fresh'],
      ],
    );
    t.same(
      await rig.dead.purge('eu.billing', { ids: letters.map(({ id }) => id) }),
      letters.map(({ id }) => id),
    );
    t.same(await rig.dead.list('eu.billing'), []);
    t.match(await rig.dead.list('eu'), [{ group: 'eu' }], 'the dead letter of the other group remains');
  },
);

t.test('a retry has the stored record, even if the handler has assigned to its fields', async (t) => {
  const rig = await ConsumerRig.start(t);
  const seen: unknown[] = [];
  const consumer = rig.consumer({ group, retry: { delaysMs: [10] } });
  void consumer.run((record) => {
    const { topic, offset, key, headers } = record;
    seen.push([topic, offset, String(key), record.text(), String(headers['trace']), 'added' in headers]);
    rig.changed();
    if (record.attempt > 1) return;
    Object.assign(headers, { trace: Buffer.from('changed'), added: Buffer.from('new') });
    Object.assign(record, { offset: 99, key: Buffer.from('changed'), value: Buffer.from('changed') });
    throw new Error('once');
  });
  const { offset } = await rig.producer.send('orders', { key: 'k', value: 'v', headers: { trace: 't' } });
  await rig.until(() => seen.length === 2);
  const stored = ['orders', offset, 'k', 'v', 't', false];
  t.strictSame(seen, [stored, stored]);
});

t.test('removing a group deletes its retries, and keeps its dead letters', async (t) => {
  const rig = await ConsumerRig.start(t);
  const seen: string[] = [];
  const options = { group, retry: { delaysMs: [10] } };
  const first = rig.consumer(options);
  void first.run((record) => {
    seen.push(`${record.text()}, try ${record.attempt}`);
    rig.changed();
    throw new Error('never');
  });
  await rig.send('old');
  await rig.until(() => seen.length === 2);
  await first.close();
  await rig.client.topics.create('retry.billing2.orders', 1, false);
  await rig.groups.remove(group);
  t.strictSame(await retryTopicsOf(rig), ['retry.billing2.orders'], 'the retries of another group stay');
  t.match(await rig.dead.list(group), [{ attempts: 2 }]);

  // An old retry would come before the new one, because both would be in the same partition.
  const { offset } = await rig.producer.send('orders', { value: 'new' });
  void rig.consumer({ ...options, from: { offset } }).run((record) => {
    seen.push(`${record.text()}, try ${record.attempt}`);
    rig.changed();
    if (record.attempt === 1) throw new Error('once');
  });
  await rig.until(() => seen.includes('new, try 2'));
  t.strictSame(seen, ['old, try 1', 'old, try 2', 'new, try 1', 'new, try 2']);
});

t.test('removing a group again deletes the retries that an interrupted removal has left', async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.client.topics.create('retry.billing.orders', 1, false);
  await rig.groups.remove(group);
  t.strictSame(await retryTopicsOf(rig), []);
  await t.rejects(rig.groups.remove(group), { code: ErrorCode.NOT_FOUND });
});

t.test('the records of a topic decide whether removing a group deletes it', async (t) => {
  const rig = await ConsumerRig.start(t);
  const retry = (group: string, topic: string): OutgoingRecord => {
    const failure = failedAgain(undefined, group, { topic, partition: 0, offset: 1 }, 'no', 1);
    return { value: 'v', headers: { [failureHeader]: writeFailure(failure) } };
  };
  const kept: Record<string, OutgoingRecord[]> = {
    'retry.billing.5m': [{ value: "a user's record" }],
    'retry.billing.empty': [],
    'retry.billing.eu.shared': [retry(group, 'eu.shared'), retry('billing.eu', 'shared')],
    'retry.billing.forwarded': [retry(group, 'orders')],
    'retry.billing.orders': [retry(group, 'orders'), { value: "a user's record" }],
  };
  const deleted = { 'retry.billing.eu.orders': [retry(group, 'eu.orders')] };
  for (const [name, records] of Object.entries({ ...kept, ...deleted })) {
    await rig.client.topics.create(name, 1, false);
    await rig.producer.sendAll(name, records);
  }
  await rig.groups.reset('billing.eu', { topic: 'orders', to: 'earliest' });
  const listed = await rig.groups.removeAndListKept(group);
  t.strictSame((await retryTopicsOf(rig)).sort(), Object.keys(kept));
  t.strictSame(
    [...listed].sort(),
    Object.keys(kept).filter((name) => !name.startsWith('retry.billing.eu.')),
  );
  await t.rejects(rig.groups.remove(group), { code: ErrorCode.NOT_FOUND });
});

t.test('a failed record is stored for a retry or as a dead letter after its topic was deleted', async (t) => {
  const rig = await ConsumerRig.start(t, 2);
  const { runtime, connections: callers, topics } = rig.client;
  await new Topics(topics).remove('orders');
  const position = { topic: 'orders', partition: 1, offset: 5, timestampMs: 0 };
  const record = new ConsumerRecord({
    ...position,
    key: undefined,
    value: Buffer.from('v'),
    headers: [],
    failure: undefined,
  });
  const retries = new RetryTopics({ runtime, callers, topics }, rig.producer, group);
  t.match(await retries.storeFailed(record, 'Error: no', 'dead'), { topic: 'dlq.billing.orders' });
  t.match(await rig.dead.list(group), [{ topic: 'orders', partition: 1, offset: 5, lastError: 'Error: no' }]);
  t.match(await retries.storeFailed(record, 'Error: no', 'retry'), { topic: 'retry.billing.orders' });
});

t.test('a retry or dead-letter topic that was deleted is created again, with its settings', async (t) => {
  for (const [verdict, name, config] of [
    ['retry', 'retry.billing.orders', { retentionMs: null, retryDelaysMs: [] }],
    ['dead', 'dlq.billing.orders', { retentionMs: deadLettersKeptMs }],
  ] as const) {
    const rig = await ConsumerRig.start(t, 2);
    const { runtime, connections: callers, topics } = rig.client;
    const position = { topic: 'orders', partition: 1, offset: 5, timestampMs: 0 };
    const record = new ConsumerRecord({
      ...position,
      key: undefined,
      value: undefined,
      headers: [],
      failure: undefined,
    });
    const retries = new RetryTopics({ runtime, callers, topics }, rig.producer, group);
    const store = (): Promise<unknown> => retries.storeFailed(record, 'Error: no', verdict);
    await store();
    await new Topics(topics).remove(name);
    t.match(await store(), { topic: name }, 'this client knows of the deletion');
    await callers.to(rig.node.address).call(deleteTopic, { name });
    await t.rejects(rig.producer.send(name, { value: 'x' }), { code: ErrorCode.NOT_FOUND });
    t.match(await store(), { topic: name }, 'another request has found that it was deleted');
    await callers.to(rig.node.address).call(deleteTopic, { name });
    await new RetryTopics({ runtime, callers, topics }, rig.producer, group).storeFailed(record, 'Error: no', verdict);
    t.match(await callers.to(rig.node.address).call(describeTopics, { names: [name] }), {
      message: { topics: [{ partitions: 2, config }] },
    });
  }
});

t.test('a retry has the timestamp of the original record', async (t) => {
  const rig = await ConsumerRig.start(t);
  const times: number[] = [];
  void rig.consumer({ group, retry: { delaysMs: [10, 10] } }).run((record, context) => {
    if (times.push(record.timestampMs) < 3) context.retry();
    rig.changed();
  });
  await rig.send('a');
  await rig.until(() => times.length === 3);
  t.equal(new Set(times).size, 1);
});
