/** What a consumer's options do, and what it hands out, in simulated time. */
import type { Consumer } from '../../../src/client/consumer/consumer.js';
import type { ConsumerOptions } from '../../../src/client/consumer/consumer-options.js';
import type { ConsumerRecord } from '../../../src/client/consumer/consumer-record.js';
import type { OutgoingRecord } from '../../../src/client/topics/outgoing-record.js';
import { joinGroup } from '../../../src/net/wire/methods.js';
import { onStage, Peak, range, type Stage } from '../../roles/scheduler/policy-world.js';
import { spy } from '../../support/spy.js';
import t from '../../support/tap.js';

const topic = 'orders';
const group = 'g';
const seconds = (ms: number): number => Math.round(ms / 1_000);

interface Scene extends Stage {
  consume(options?: Partial<ConsumerOptions>): Consumer;
}

/** Plays with a topic of two partitions that has these records. The first offset in a partition is 1. */
function withRecords(records: OutgoingRecord[], play: (scene: Scene) => Promise<void>): Promise<void> {
  const prepared = async (stage: Stage): Promise<void> => {
    const { client } = stage;
    await client.topics.create(topic, { partitions: 2 });
    await client.producer().sendAll(topic, records);
    await play({ ...stage, consume: (options) => client.consumer({ topics: [topic], ...options }) });
  };
  return onStage(prepared, { shards: 1 });
}

const twoKeys = range(20).map((i) => ({ partition: 0, key: `${i % 2}` }));

t.test('order and concurrency limit the handlers, and a partition has one batch at a time', (t) =>
  withRecords(twoKeys, async ({ consume, elapse }) => {
    for (const [method, options, most] of [
      ['run', {}, 1],
      ['run', { order: 'none' }, 16],
      ['run', { order: 'none', concurrency: 5 }, 5],
      ['run', { order: 'key' }, 2],
      ['run', { order: 'key', concurrencyPerKey: 3 }, 6],
      ['run', { partitions: [1] }, 0],
      ['runBatch', { order: 'none', batchRecords: 2 }, 1],
      ['runBatch', { order: 'none', batchRecords: 1 }, 1],
      ['runBatch', { order: 'key', batchRecords: 1 }, 1],
    ] as const) {
      const peak = new Peak();
      await consume({ ...options, stopAtEnd: true })[method](() => peak.during(elapse(10)));
      t.equal(peak.most, most, `${method} ${JSON.stringify(options)}`);
    }
  }),
);

t.test('a member joins with its options, and stats follow its handlers and commits', (t) =>
  withRecords(
    [
      { partition: 0, value: '0' },
      { partition: 0, value: '60000' },
      { partition: 1, value: '2000' },
      { partition: 1, value: '60000' },
    ],
    async ({ consume, elapse }) => {
      const joins: unknown[] = [];
      spy(t, joinGroup.request, 'encode', (_, request) => joins.push(request));
      const options = {
        group,
        instanceId: 'i',
        assignor: 'range',
        sessionTimeoutMs: 7_000,
        releaseTimeoutMs: 9_000,
      } as const;
      const consumer = consume({ ...options, retry: false, commitIntervalMs: 10_000 });
      t.strictSame(consumer.stats, {
        state: 'new',
        running: 0,
        oldestHandlerMs: 0,
        bufferedBytes: 0,
        handled: 0,
        failed: 0,
        resets: 0,
        partitions: [],
      });
      await new Promise<void>((started) => {
        void consumer.run((record) => {
          started();
          return elapse(record.json());
        });
      });
      t.match(joins[0], options);
      await elapse(3_000);
      const { stats } = consumer;
      t.has(stats, { state: 'running', running: 2, handled: 2, failed: 0, resets: 0 });
      t.same([seconds(stats.oldestHandlerMs), stats.bufferedBytes > 0], [3, true]);
      const first = () => consumer.stats.partitions.find(({ partition }) => partition === 0);
      const fields = {
        topic,
        partition: 0,
        doneOffset: 2,
        isPaused: false,
        isFull: false,
        blocking: [],
        problem: undefined,
      };
      t.strictSame(first(), { ...fields, committedOffset: undefined });
      await elapse(8_000);
      t.strictSame(first(), { ...fields, committedOffset: 2 });
      void consumer.close();
      t.equal(consumer.stats.state, 'closing');
    },
  ),
);

t.test('each resume undoes its own kind of pause, and commit takes the highest offset', (t) =>
  withRecords(twoKeys, async ({ client, consume, elapse }) => {
    await client.topics.create('retry.g.orders', { partitions: 2 });
    const consumer = consume({ group, autoCommit: false });
    void consumer.run(() => {});
    await elapse(5_000);
    t.same(consumer.assignment.map((each) => `${each.topic}/${each.partition}`).sort(), ['orders/0', 'orders/1']);
    for (const [method, partitions, paused] of [
      ['pause', [], []],
      ['pause', [{ topic, partition: 0 }], [0]],
      ['pause', undefined, [0, 0, 1, 1]],
      ['resume', [{ topic, partition: 1 }], [0, 0, 1, 1]],
      ['resume', undefined, [0]],
      ['pause', [{ topic }], [0, 1]],
      ['resume', [{ topic, partitions: [0] }], [1]],
    ] as const) {
      consumer[method](partitions as never);
      t.same(
        consumer.stats.partitions.flatMap((each) => (each.isPaused ? [each.partition] : [])).sort(),
        paused,
        `${method} ${JSON.stringify(partitions)}`,
      );
    }
    await consumer.commit([3, 7, 5].map((offset) => ({ topic, partition: 0, offset })));
    await consumer.commit([]);
    const { partitions } = await client.groups.describe(group);
    t.equal(partitions.find((each) => each.topic === topic && each.partition === 0)!.committed, 7);
  }),
);

t.test('a signal is aborted after 80 % of the time to close or to release, and says why', (t) =>
  withRecords([{ partition: 0 }, { partition: 1 }], async ({ consume, elapse, now }) => {
    const cases: [Partial<ConsumerOptions>, (consumer: Consumer) => unknown, string, number][] = [
      [{}, (consumer) => consumer.close(), 'closing', 4],
      [{ group: 'closes' }, (consumer) => consumer.close(), 'closing', 4],
      [{ group }, () => consume({ group }).run(() => {}), 'revoked', 16],
    ];
    for (const [options, act, why, after] of cases) {
      const consumer = consume({ ...options, closeTimeoutMs: 5_000, releaseTimeoutMs: 20_000 });
      const aborted = new Promise((resolve) => {
        void consumer.run(async (_, { signal }) => {
          await new Promise((wake) => signal.addEventListener('abort', wake));
          resolve(signal.reason.why);
        });
      });
      await elapse(5_000);
      const startMs = now();
      void act(consumer);
      t.same([await aborted, seconds(now() - startMs)], [why, after]);
    }
  }),
);

t.test('onTrouble hears of a hung onAssigned, and of a handler that ignores its time limit', (t) =>
  withRecords([{ partition: 1 }], async ({ client, consume, elapse, now }) => {
    const hang = () => new Promise(() => {});
    const troubles: unknown[] = [];
    let startMs: number | undefined;
    void consume({
      group,
      retry: { delaysMs: [] },
      releaseTimeoutMs: 3_000,
      handlerTimeoutMs: 2_000,
      onAssigned() {
        startMs ??= now();
        return hang();
      },
      onTrouble: ({ message }, partition) => troubles.push([seconds(now() - startMs!), message, partition]),
    }).run(hang);
    await elapse(20_000);
    t.match(troubles, [
      [3, /onAssigned did not resolve/, undefined],
      [15, /was abandoned/, { topic, partition: 1 }],
    ]);
    t.match(await client.deadRecords.list(group), [{ lastError: /was abandoned/ }]);
  }),
);

t.test('a retry has the original record and the whole history, in place too', (t) =>
  withRecords(
    [{ partition: 1 }, { partition: 1, key: '', value: '', headers: { trace: 'x' } }],
    async ({ client, consume, elapse, now }) => {
      await client.topics.alter(topic, { retryDelaysMs: [60_000] });
      for (const inPlace of [false, true]) {
        const name = `in-place-${inPlace}`;
        const seen: ConsumerRecord[] = [];
        const times: number[] = [];
        void consume({ group: name, order: 'key', retry: { inPlace, delaysMs: [0, 3_000, 1] } }).run(
          (record, context) => {
            if (record.offset === 1) return;
            seen.push(record);
            times.push(now());
            if (record.attempt < 3) return context.retry(`error ${record.attempt}`);
            context.deadLetter('hopeless');
            throw new Error('the verdict wins over this');
          },
        );
        await elapse(12_000);
        const origin = { topic, partition: 1, offset: 2, timestampMs: seen[0]!.timestampMs };
        const record = { ...origin, key: Buffer.of(), value: Buffer.of(), headers: { trace: Buffer.from('x') } };
        const history = { ...origin, group: name, firstError: 'error 1', firstFailedAtMs: times[0] };
        const failure = { ...history, attempts: 2, lastError: 'error 2', lastFailedAtMs: times[1] };
        t.strictSame({ ...seen[2], headers: { ...seen[2]!.headers } }, { ...record, attempt: 3, failure });
        t.equal(seconds(times[2]! - times[1]!), 3);
        t.match(await client.deadRecords.list(name), [{ ...record, ...history, attempts: 3, lastError: 'hopeless' }]);
      }
    },
  ),
);

t.test("a running consumer uses a topic's new retry delays within 30 seconds", (t) =>
  withRecords([{ partition: 0 }], async ({ client, consume, elapse }) => {
    await client.topics.alter(topic, { retryDelaysMs: [1] });
    void consume({ group }).run((_, { retry }) => retry());
    await elapse(5_000);
    await client.topics.alter(topic, { retryDelaysMs: [1, 1] });
    await elapse(30_000);
    await client.producer().send(topic, {});
    await elapse(3_000);
    t.match(await client.deadRecords.list(group), [{ attempts: 2 }, { attempts: 3 }]);
  }),
);
