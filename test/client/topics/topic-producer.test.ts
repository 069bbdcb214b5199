import { ErrorCode, TaskdError } from '../../../src/base/errors.js';
import { keyPartition } from '../../../src/base/murmur2.js';
import { json, TaskdClient } from '../../../src/client/client.js';
import type { ClientNetwork, ClientOptions } from '../../../src/client/client-network.js';
import { newRecord } from '../../../src/client/topics/outgoing-record.js';
import { TopicProducer } from '../../../src/client/topics/topic-producer.js';
import { Topics } from '../../../src/client/topics/topics.js';
import type { ProducerOptions } from '../../../src/link/producer/producer-options.js';
import { type CallerSource, fixedBrokers, TopicDirectory } from '../../../src/link/topic-directory.js';
import type { Caller } from '../../../src/net/rpc/caller.js';
import { openDelayLevel } from '../../../src/net/wire/methods.js';
import type { Address } from '../../../src/runtime/net.js';
import { brokerAndClient, ClientKit } from '../../support/broker-node.js';
import { ManualClock } from '../../support/manual-clock.js';
import { readAll } from '../../support/read-all.js';
import t from '../../support/tap.js';

function topicProducer(client: ClientKit, options: ProducerOptions = {}): TopicProducer {
  return new TopicProducer({ runtime: client.runtime, callers: client.connections, topics: client.topics }, options);
}

t.test('records are sent by topic name, in the order of the calls', async (t) => {
  const { client } = await brokerAndClient(t);
  await client.topics.create('orders', 4, false);
  const producer = topicProducer(client);
  t.teardown(() => producer.close());
  const keyed = Array.from({ length: 20 }, (_, i) => producer.send('orders', { key: 'customer-7', value: `${i}` }));
  const stored = await Promise.all(keyed);
  const partition = keyPartition(Buffer.from('customer-7'), 4);
  t.same(
    stored.map((place) => [place.partition, place.offset]),
    stored.map((_, i) => [partition, stored[0]!.offset + i]),
  );
  const chosen = await producer.send('orders', { value: json({ id: 1 }), headers: { kind: 'x' }, partition: 3 });
  t.equal(chosen.partition, 3);
  t.ok(chosen.appendTimestampMs > 0);
  const all = await producer.sendAll('orders', [
    { value: 'a', partition: 0 },
    { value: 'b', partition: 1 },
  ]);
  t.same(
    all.map((place) => place.partition),
    [0, 1],
  );
});

t.test('an invalid record or topic is refused immediately, with the limit', async (t) => {
  const { client } = await brokerAndClient(t);
  await client.topics.create('some', 2, false);
  const producer = topicProducer(client);
  t.teardown(() => producer.close());
  const send = (record: object, topic = 'some') => producer.send(topic, record as never);
  await t.rejects(send({ value: 'x' }, 'absent'), { code: ErrorCode.NOT_FOUND, message: /absent/ });
  await t.rejects(send({ value: 'x' }, ''), { code: ErrorCode.INVALID });
  await t.rejects(send({ value: { an: 'object' } }), { code: ErrorCode.INVALID, message: /json\(value\)/ });
  await t.rejects(send({ key: 7 }), { code: ErrorCode.INVALID });
  for (const record of ['hello', [{ value: 'x' }], Buffer.from('hello'), null]) {
    await t.rejects(send(record as never), { code: ErrorCode.INVALID, message: /give an object, { value }$/ });
  }
  await t.rejects(send({ value: 'x', delay: 500 }), { message: 'a record has no field delay: did you mean delayMs?' });
  await t.rejects(send({ value: 'x', headres: {} }), { message: /did you mean headers/ });
  await t.rejects(send({ key: 'k', payload: 'x' }), { message: /did you mean value/ });
  await t.rejects(send({ customer: 'c7', total: 5 }), { message: /no field customer: .*value: json\(object\)/ });
  await t.rejects(send({ value: 'x', runAtMs: 1 }), { message: /did you mean deliverAtMs/ });
  await t.rejects(send({ value: 'x', deliverAtMs: 1_893_456_000 }), { message: /looks like seconds/ });
  const again = { topic: 'other', offset: 7, timestampMs: 5, attempt: 1, failure: undefined, value: 'x', partition: 1 };
  t.equal((await send(again)).partition, 1, 'a record from a consumer may be sent on');
  await t.rejects(send({ headers: { a: null } }), { code: ErrorCode.INVALID, message: /header "a"/ });
  await t.rejects(send({ value: 'x', partition: 2 }), { code: ErrorCode.INVALID, message: /0 to 1/ });
  await t.rejects(send({ value: 'x', partition: 0.5 }), { code: ErrorCode.INVALID });
  await t.rejects(send({ key: new Uint8Array(70_000) }), { code: ErrorCode.TOO_LARGE, message: /65536/ });
  const headers = Object.fromEntries(Array.from({ length: 65 }, (_, i) => [`h${i}`, 'x']));
  await t.rejects(send({ headers }), { code: ErrorCode.TOO_LARGE, message: /64/ });
  await t.rejects(producer.sendAll('some', [{ value: 'x' }, { key: 7 } as never]), { code: ErrorCode.INVALID });
  t.throws(() => json(() => 1), { code: ErrorCode.INVALID });
  t.throws(() => json(undefined), { code: ErrorCode.INVALID });
});

t.test('compressed records arrive unchanged', async (t) => {
  const { client } = await brokerAndClient(t);
  const { topicId } = await client.topics.create('packed', 1, false);
  const producer = topicProducer(client, { compression: 'gzip' });
  t.teardown(() => producer.close());
  const values = Array.from({ length: 500 }, (_, i) => `line ${i} `.repeat(20));
  await producer.sendAll(
    'packed',
    values.map((value) => ({ value })),
  );
  const { texts, bytes } = await readAll(client, topicId, 0);
  t.same(texts, values);
  t.ok(bytes < values.join('').length / 4, `${bytes} bytes`);
});

t.test('close ends after 5 seconds, even without a broker', async (t) => {
  const { node, client } = await brokerAndClient(t);
  await node.stop();
  const clock = new ManualClock();
  const network = { runtime: { ...client.runtime, clock }, callers: client.connections, topics: client.topics };
  const producer = new TopicProducer(network);
  const sent = t.rejects(producer.send('some', { value: 'x' }), { code: ErrorCode.CANCELLED });
  const closed = producer.close();
  await clock.advance(5_000);
  await closed;
  await sent;
  await t.rejects(producer.send('some', { value: 'x' }), { code: ErrorCode.CANCELLED });
});

t.test('a producer uses new partitions, and a topic that was created again', async (t) => {
  const { node, client } = await brokerAndClient(t);
  const { topicId } = await client.topics.create('grows', 1, false);
  const producer = topicProducer(client);
  t.teardown(() => producer.close());
  await producer.send('grows', { value: 'x' });
  const other = new ClientKit(client.runtime, node.address);
  t.teardown(() => other.close());
  const admin = new Topics(other.topics);
  await admin.alter('grows', { partitions: 3 });
  t.equal((await producer.send('grows', { value: 'x', partition: 2 })).partition, 2);
  await admin.remove('grows');
  await t.rejects(producer.send('grows', { value: 'x', partition: 0 }), { code: ErrorCode.NOT_FOUND });
  await t.rejects(producer.send('grows', { value: 'x' }), { code: ErrorCode.NOT_FOUND, message: /"grows"/ });
  const next = await admin.create('grows', { partitions: 2 });
  t.not(next.topicId, topicId);
  t.equal((await producer.send('grows', { value: 'x', partition: 1 })).offset, 1);
});

t.test('a client forgets a closed producer', async (t) => {
  const { client: kit } = await brokerAndClient(t);
  const brokers = { runtime: kit.runtime, callers: kit.connections, topics: kit.topics };
  const network = { brokerNetwork: () => brokers, topics: kit.topics, artifacts: {}, close: () => Promise.resolve() };
  const client = new TaskdClient({} as ClientOptions, network as unknown as ClientNetwork);
  const closes: string[] = [];
  const producers = ['closed before', 'left open'].map((name) => {
    const producer = client.producer();
    const close = producer.close.bind(producer);
    producer.close = () => {
      closes.push(name);
      return close();
    };
    return producer;
  });
  await Promise.all([producers[0]!.close(), producers[0]!.close()]);
  t.same(closes, ['closed before', 'closed before']);
  await client.close();
  t.same(closes.slice(2), ['left open']);
});

/** A broker that answers everything except lookups of delay levels. */
class Lagging implements CallerSource {
  readonly #callers: CallerSource;
  /** Waiting lookups of a level. Call one of these functions to continue its lookup. */
  readonly asked: (() => void)[] = [];
  onAsked: () => void = () => {};

  constructor(callers: CallerSource) {
    this.#callers = callers;
  }

  to(address: Address): Caller {
    const caller = this.#callers.to(address);
    const call: Caller['call'] = async (method, request, options) => {
      if (method.id === openDelayLevel.id) {
        await new Promise<void>((resolve) => {
          this.asked.push(resolve);
          this.onAsked();
        });
      }
      return caller.call(method, request, options);
    };
    return new Proxy(caller, { get: (target, name) => (name === 'call' ? call : Reflect.get(target, name)) });
  }
}

t.test('delayed records fill the buffer and delay flush, even during the lookup of their level', async (t) => {
  const { client, node } = await brokerAndClient(t);
  await client.topics.create('orders', 1, false);
  const callers = new Lagging(client.connections);
  const topics = new TopicDirectory(client.runtime, callers, fixedBrokers(node.address));
  t.teardown(() => topics.close());
  const producer = new TopicProducer({ runtime: client.runtime, callers, topics });
  t.teardown(() => producer.close());
  await producer.send('orders', { value: 'warm' });
  const asked = new Promise<void>((resolve) => {
    callers.onAsked = resolve;
  });
  let isStored = false;
  const value = new Uint8Array(1 << 20);
  const sent = producer.send('orders', { value, delayMs: 60_000 }).then(() => {
    isStored = true;
  });
  const flushed = producer.flush().then(() => isStored);
  await asked;
  t.ok(producer.bufferedBytes > value.length, `${producer.bufferedBytes} bytes`);
  const others = Array.from({ length: 20 }, () => producer.send('orders', { value, delayMs: 60_000 }));
  const outcomes = Promise.allSettled(others);
  await t.rejects(others.at(-1)!, { code: ErrorCode.BUSY, message: /16777216 bytes/ });
  for (const go of callers.asked.splice(0)) go();
  await sent;
  t.equal(await flushed, true, 'flush waits for it');
  const stored = (await outcomes).filter(({ status }) => status === 'fulfilled');
  t.equal(stored.length, 14, 'the records that fit into the buffer');
  t.equal(producer.bufferedBytes, 0);
});

t.test('close rejects a delayed record whose level was never found', async (t) => {
  const { client, node } = await brokerAndClient(t);
  await client.topics.create('orders', 1, false);
  await client.topics.named('orders');
  const clock = new ManualClock();
  const runtime = { ...client.runtime, clock };
  const callers = new Lagging(client.connections);
  const topics = new TopicDirectory(runtime, callers, fixedBrokers(node.address));
  t.teardown(() => topics.close());
  await topics.named('orders');
  const producer = new TopicProducer({ runtime, callers, topics });
  const sent = producer.send('orders', { value: 'x', delayMs: 60_000 });
  const closed = producer.close();
  const refused = t.rejects(sent, { code: ErrorCode.CANCELLED });
  await clock.advance(5_000);
  await closed;
  await refused;
});

t.test('room() counts records that wait for the lookup of their topic', async (t) => {
  const { client } = await brokerAndClient(t);
  await client.topics.create('orders', 1, false);
  client.topics.forgetNamed('orders');
  const producer = topicProducer(client);
  t.teardown(() => producer.close());
  const sends: Promise<unknown>[] = [];
  for (let i = 0; i < 18; i++) {
    await producer.room();
    sends.push(producer.send('orders', { value: new Uint8Array(1 << 20) }));
  }
  await t.resolves(Promise.all(sends));
});

t.test('headers may be a Map or Headers', (t) => {
  for (const headers of [new Map([['kind', 'x']]), new Headers({ kind: 'x' })] as never[]) {
    t.same(newRecord({ headers }), newRecord({ headers: { kind: 'x' } }));
  }
  t.throws(() => newRecord({ headers: new Map([[1, 'x']]) as never }), { code: ErrorCode.INVALID });
  t.end();
});

t.test('a record keeps its delay if the caller reuses the object', async (t) => {
  const { client } = await brokerAndClient(t);
  await client.topics.create('orders', 1, false);
  const producer = topicProducer(client);
  t.teardown(() => producer.close());
  const record = { value: 'x', delayMs: 60_000 };
  const sent = producer.send('orders', record);
  record.delayMs = -1;
  await t.resolves(sent);
});

t.test('after flush, the callbacks of delayed records have run', async (t) => {
  const { client } = await brokerAndClient(t);
  await client.topics.create('orders', 1, false);
  const producer = topicProducer(client);
  t.teardown(() => producer.close());
  let stored = 0;
  void producer.send('orders', { value: 'x', delayMs: 60_000 }).then(() => stored++);
  await producer.flush();
  t.equal(stored, 1);
});

t.test("a delay doesn't use an old reading of the broker's clock", async (t) => {
  const { client } = await brokerAndClient(t);
  await client.topics.create('later', 1, false);
  const producer = topicProducer(client);
  t.teardown(() => producer.close());
  await producer.send('later', { value: 'a', delayMs: 60_000 });
  const lookUps = t.capture(client.topics, 'lookUp', client.topics.lookUp);
  const { clock } = client.runtime;
  const monotonicMs = clock.monotonicMs.bind(clock);
  t.capture(clock, 'monotonicMs', () => monotonicMs() + 2_100);
  await producer.send('later', { value: 'b', delayMs: 60_000 });
  t.equal(lookUps().length, 1);
});

t.test('an empty key, value or header is kept, and text is UTF-8', async (t) => {
  const empty = Buffer.of();
  t.strictSame(newRecord({ key: '', value: '', headers: { a: '', b: 'é' } }), {
    key: empty,
    value: empty,
    headers: [
      { name: 'a', value: empty },
      { name: 'b', value: Buffer.of(0xc3, 0xa9) },
    ],
  });
  t.same(
    [0, '', false, null].map((value) => String(json(value))),
    ['0', '""', 'false', 'null'],
  );
});

t.test('a partition wins over a key, each kind of delay counts, and sendAll says what was stored', async (t) => {
  const { client } = await brokerAndClient(t);
  const { topicId } = await client.topics.create('orders', 4, false);
  const producer = topicProducer(client);
  t.teardown(() => producer.close());
  t.match(await producer.sendAll('orders', [{ key: '' }, { key: '', partition: 0 }]), [
    { partition: 1 },
    { partition: 0 },
  ]);
  for (const delay of [{ delayMs: 0 }, { deliverAtMs: 0 }, { delayLevel: '1s' }]) {
    t.match(await producer.send('orders', { partition: 3, ...delay }), { partition: 3, delayedId: /:/ });
  }
  const sendAfter = (value: string, bad: object) => producer.sendAll('orders', [{ value, partition: 2 }, bad]);
  for (const bad of [{ key: 7 }, { delayMs: -1 }])
    await t.rejects(sendAfter('not sent', bad), { code: ErrorCode.INVALID });
  await t.rejects(sendAfter('sent', { partition: 4 }), { code: ErrorCode.OUTCOME_UNKNOWN, message: /^1 of 2 records/ });
  t.same((await readAll(client, topicId, 2)).texts, ['sent']);
  await t.rejects(producer.sendAll('absent', [{}, {}]), { code: ErrorCode.NOT_FOUND });
  await t.rejects(producer.room({ signal: AbortSignal.abort(new Error('enough')) }), { message: 'enough' });

  const codes = [ErrorCode.BUSY, ErrorCode.OUTCOME_UNKNOWN];
  producer.send = () => Promise.reject(new TaskdError(codes.shift()!, 'no'));
  await t.rejects(producer.sendAll('orders', [{}, {}]), { code: ErrorCode.OUTCOME_UNKNOWN }, 'doubt wins');
});
