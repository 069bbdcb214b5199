import { MetricSet } from '../../../../src/base/counters.js';
import { ErrorCode, isTaskdError } from '../../../../src/base/errors.js';
import { Fetcher } from '../../../../src/link/fetcher/fetcher.js';
import { delayTopicName, lastDelayLevel } from '../../../../src/model/delay-level.js';
import { cancelDelayed, describeTopics, openDelayLevel, produce } from '../../../../src/net/wire/methods.js';
import { moverProducerId } from '../../../../src/roles/broker/partitions/mover-table.js';
import { SimWorld } from '../../../../src/runtime/sim/sim-world.js';
import { elapse } from '../../../../src/runtime/waiting.js';
import { BatchBuilder } from '../../../../src/storage/batch/builder.js';
import { BatchClass, headerBytes } from '../../../../src/storage/batch/header.js';
import { type NewRecord, readRecords } from '../../../../src/storage/batch/record.js';
import { BrokerNode, brokerAndClient, ClientKit } from '../../../support/broker-node.js';
import { DelayedSends } from '../../../support/delayed-sends.js';
import t from '../../../support/tap.js';

const dayMs = 86_400_000;

t.test('a delay level refuses records that are not valid delayed records', async (t) => {
  const { node, client } = await brokerAndClient(t);
  const { topicId: target } = await client.topics.create('target', 2, false);
  await client.topics.ask(openDelayLevel, { level: 3 });
  const { topicId: level } = await client.topics.named(delayTopicName(3));
  const { topicId: last } = await client.topics.named(delayTopicName(lastDelayLevel));
  const caller = client.connections.to(node.address);
  const soon = { deliverAtMs: Date.now() + 1_000, targetTopicId: target, targetPartition: 1 };

  async function outcome(
    topicId: number,
    record: NewRecord,
    producerId = 0,
    batchClass = BatchClass.CLIENT as BatchClass,
  ) {
    const builder = new BatchBuilder();
    builder.append({ value: Buffer.from('x'), ...record });
    const payload = [builder.finish({ baseTimestamp: Date.now(), batchClass, producerId })];
    try {
      await caller.call(produce, { topicId, partition: 0, batchClass }, { payload });
      return 'ok';
    } catch (error) {
      if (isTaskdError(error)) return error.codeName;
      throw error;
    }
  }

  t.equal(await outcome(level, soon), 'ok');
  t.equal(await outcome(level, { ...soon, deliverAtMs: 1 }), 'ok', 'a due time in the past is allowed');
  t.equal(await outcome(level, {}), 'FORBIDDEN', 'not delayed');
  t.equal(await outcome(target, soon), 'INVALID', 'a delayed record that is sent directly to its target');
  t.equal(await outcome(level, { ...soon, deliverAtMs: Date.now() + 400 * dayMs }), 'INVALID', 'too far ahead');
  t.equal(await outcome(last, { ...soon, deliverAtMs: Date.now() + dayMs }), 'INVALID', 'too far ahead for this level');
  t.equal(await outcome(level, { ...soon, targetTopicId: 999 }), 'NOT_FOUND');
  t.equal(await outcome(level, { ...soon, targetTopicId: 2 ** 50 }), 'NOT_FOUND');
  t.equal(await outcome(level, { ...soon, targetPartition: 2 }), 'NOT_FOUND');
  t.equal(await outcome(level, { ...soon, targetTopicId: level }), 'FORBIDDEN', "one of taskd's own topics");
  t.equal(await outcome(level, { ...soon, targetTopicId: 0 }), 'NOT_FOUND', 'the topic __cluster');
  t.equal(await outcome(level, { ...soon, origin: 17 }), 'INVALID');
  t.equal(await outcome(last, { ...soon, type: 2 }), 'INVALID', 'a decision of the last level');
  t.equal(await outcome(last, { type: 2 }, 0, BatchClass.OWNER), 'INVALID');
  t.equal(await outcome(last, soon, 0, BatchClass.OWNER), 'INVALID');
  t.equal(await outcome(level, { ...soon, timestampDelta: Number.MAX_SAFE_INTEGER }), 'INVALID');
  t.equal(await outcome(level, soon, moverProducerId(2, level, 0)), 'FORBIDDEN');

  const cancelled = async (parts: object): Promise<boolean> =>
    (await client.topics.ask(cancelDelayed, parts)).cancelled;
  t.equal(
    await cancelled({ partition: 0, level: 3, offset: 999, deliverAtMs: 5 }),
    false,
    'the record was already due',
  );
  t.equal(await cancelled({ partition: 60_000, level: 3, offset: 1, deliverAtMs: 5 }), false, 'no such partition');
  t.equal(await cancelled({ partition: 0, level: 99, offset: 1, deliverAtMs: 5 }), false, 'no such level');
  await t.rejects(client.topics.ask(openDelayLevel, { level: 14 }), /the levels are 0 to 13/);
});

t.test('opening a level also creates all levels that its records go through', async (t) => {
  const { client } = await brokerAndClient(t);
  const levels = async (): Promise<string[]> => {
    const { topics } = await client.topics.ask(describeTopics, { names: [] });
    return topics.map(({ name }) => name ?? '').filter((name) => name.startsWith('__delay.'));
  };
  await client.topics.ask(openDelayLevel, { level: 2 });
  t.same(await levels(), ['__delay.last', '__delay.0', '__delay.1', '__delay.2']);
  await Promise.all([4, 3, 4].map((level) => client.topics.ask(openDelayLevel, { level })));
  t.same((await levels()).slice(4), ['__delay.3', '__delay.4']);
});

t.test('delayed records are delivered complete and on time, and waiting ones use no memory', async (t) => {
  const { node, client, runtime } = await brokerAndClient(t);
  const { topicId } = await client.topics.create('target', 1, false);
  const sends = new DelayedSends({ runtime, callers: client.connections, topics: client.topics });
  const producer = client.producer();
  const hour = Date.now() + 3_600_000;
  const waiting = await Promise.all(
    Array.from({ length: 500 }, () => sends.send(producer, topicId, 0, { value: Buffer.from('later') }, hour)),
  );
  const headers = [{ name: 'a', value: Buffer.from('1') }];
  const record = { key: Buffer.from('k'), value: Buffer.from('now'), headers };
  const sentMs = Date.now();
  const dueMs = sentMs + 30;
  await sends.send(producer, topicId, 0, record, dueMs);
  await new Promise<void>((resolve, reject) => {
    const fetcher: Fetcher = new Fetcher(
      runtime,
      client.connections,
      client.topics,
      { topicId, partition: 0, offset: 0 },
      {
        batch: (header, bytes) => {
          readRecords(bytes.subarray(headerBytes), header.baseOffset, header.recordCount, (found) => {
            t.same([found.key, found.value, found.headers], [record.key, record.value, headers]);
            t.same(
              [found.deliverAtMs, found.targetTopicId, found.origin],
              [0, 0, 0],
              'the fields for delayed records are removed',
            );
            t.ok(header.appendTimestamp >= dueMs, 'not early');
            const madeMs = header.baseTimestamp + found.timestampDelta;
            t.ok(madeMs >= sentMs && madeMs <= Date.now(), 'it keeps its timestamp');
            fetcher.close();
            resolve();
          });
        },
        lost: (_start, error) => reject(error),
      },
    );
  });
  const metrics = new MetricSet();
  node.broker.registerMetrics(metrics);
  const read = (name: string): number =>
    metrics.all().reduce((sum, metric) => sum + (metric.name === name ? metric.read() : 0), 0);
  t.equal(read('delay_held_records'), 0);
  t.ok(read('delay_waiting_records') >= 500);
  const lateness = [
    ...metrics
      .families()
      .find(({ name }) => name === 'delay_late_seconds')!
      .read(),
  ];
  t.match(lateness.slice(-4), [
    { le: '10' },
    { le: '+Inf', value: 1 },
    { suffix: '_sum' },
    { suffix: '_count', value: 1 },
  ]);
  const id = waiting[7]!.delayedId!;
  t.equal(await sends.cancel(id), true);
  t.equal(read('delay_live_cancels'), 1);
  t.equal(await sends.cancel(id), false, 'cancelled before');
  const [partition, level, offset, deliverAtMs] = id.split(':').map(Number);
  const never = [`${partition}:${level}:999999:${deliverAtMs}`, `${partition}:${level}:${offset}:${deliverAtMs! + 1}`];
  for (const other of never) t.equal(await sends.cancel(other), false, 'there was no such record');
  t.equal(read('delay_live_cancels'), 1);
});

t.test('a cancel for a read-only partition succeeds or fails, but never says that it came too late', async (t) => {
  const world = new SimWorld(1);
  const broker = world.process('broker');
  const outcomes: unknown[] = [];
  broker.start(async (runtime) => {
    const { address } = await BrokerNode.start(runtime, '/data', { port: 7_402 });
    const kit = new ClientKit(runtime, address);
    const sends = new DelayedSends({ runtime, callers: kit.connections, topics: kit.topics });
    const producer = kit.producer();
    const { topicId } = await kit.topics.create('target', 1, false);
    const send = (delayMs: number) =>
      sends.send(producer, topicId, 0, { value: Buffer.from('x') }, runtime.clock.wallMs() + delayMs);
    // The delivery of the first one fails. The second one waits for the partition.
    const sent = [await send(3_000), await send(6_000)];
    broker.disk.failingUnder = `/data/data/${topicId}/0-`;
    broker.disk.failingSyncs = 1;
    await elapse(runtime.clock, 10_000);
    for (const { delayedId } of sent) outcomes.push(await sends.cancel(delayedId!).catch(({ code }) => code));
  });
  await world.run({ untilMs: 60_000, until: () => outcomes.length === 2 });
  t.strictSame(outcomes, [ErrorCode.STORAGE_FAILED, true]);
});

t.test('a parked record can be cancelled, also after its target has recovered', async (t) => {
  const world = new SimWorld(1);
  const broker = world.process('broker');
  const address = { host: '127.0.0.1', port: 7_402 };
  const metrics = new MetricSet();
  const serve = (): void =>
    broker.start(async (runtime) => {
      const node = await BrokerNode.start(runtime, '/data', { port: address.port, delay: { heldMax: 4 } });
      if (broker.lives === 1) node.broker.registerMetrics(metrics);
    });
  serve();
  const outcomes: unknown[] = [];
  const delivered: string[] = [];
  let isOver = false;
  world.process('client').start(async (runtime) => {
    const { clock } = runtime;
    const kit = new ClientKit(runtime, address);
    const sends = new DelayedSends({ runtime, callers: kit.connections, topics: kit.topics });
    const producer = kit.producer();
    const { topicId } = await kit.topics.create('target', 1, false);
    const send = async (name: string, delayMs: number) =>
      (await sends.send(producer, topicId, 0, { value: Buffer.from(name) }, clock.wallMs() + delayMs)).delayedId!;
    const early = await send('early', 1_000);
    await send('failing', 5_000);
    const [during, after] = await Promise.all(['during', 'after', 'kept', 'kept'].map((name) => send(name, 8_000)));
    await elapse(clock, 3_000);
    broker.disk.failingUnder = `/data/data/${topicId}/0-`;
    broker.disk.failingSyncs = 1;
    await elapse(clock, 100_000);
    const cancel = async (id: string) => outcomes.push(await sends.cancel(id).catch(({ code }) => code));
    const restart = async (): Promise<void> => {
      broker.kill();
      serve();
      await elapse(clock, 2_000);
    };
    await cancel(during!);
    await restart();
    for (const id of [after!, after!, during!, early]) await cancel(id);
    await restart();
    const place = { topicId, partition: 0, offset: 0 };
    new Fetcher(runtime, kit.connections, kit.topics, place, {
      batch: ({ baseOffset, recordCount }, bytes) =>
        readRecords(bytes.subarray(headerBytes), baseOffset, recordCount, ({ value }) => {
          if (value?.length) delivered.push(Buffer.from(value).toString());
        }),
      lost: (_start, error) => world.fail(error),
    });
    await elapse(clock, 300_000);
    await cancel(after!);
    isOver = true;
  });
  await world.run({ untilMs: 600_000, until: () => isOver });
  t.ok(
    metrics
      .all()
      .find(({ name }) => name === 'delay_parked_total')!
      .read() >= 4,
  );
  t.strictSame(outcomes, [true, true, false, false, false, false]);
  t.strictSame(delivered, ['early', 'failing', 'kept', 'kept']);
});
