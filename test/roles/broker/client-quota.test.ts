import { ErrorCode } from '../../../src/base/errors.js';
import { fetch, produce } from '../../../src/net/wire/methods.js';
import { ClientQuota, noQuota, ThrottledAnswers, throttleMsMax } from '../../../src/roles/broker/client-quota.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import { Timers } from '../../../src/timer/timers.js';
import { brokerAndClient } from '../../support/broker-node.js';
import { ManualClock } from '../../support/manual-clock.js';
import { batchOf } from '../../support/produce-payload.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

const rates = { perClient: 1_000, clients: new Map([['fast', 1_000_000]]) };

t.test("ClientQuota allows one second's worth of bytes in a burst, then delays answers by the debt", (t) => {
  const quota = new ClientQuota(rates, 'produce quota');
  t.equal(quota.take('a', 1_000, 0), 0);
  t.equal(quota.take('a', 500, 0), 500);
  t.equal(quota.take('b', 1_000, 0), 0, 'each client has its own quota');
  t.equal(quota.take('fast', 900_000, 0), 0, 'a client can have a rate of its own');
  t.equal(quota.debtMs('a', 500), 0, 'the debt shrinks with time');
  t.equal(quota.take('a', 1_000_000, 500), throttleMsMax, 'the delay is limited');
  t.equal(quota.throttled, 2);
  t.end();
});

t.test("a client that doesn't wait for answers gets BUSY with the limit and a retry time", (t) => {
  const quota = new ClientQuota(rates, 'produce quota');
  quota.take('a', 20_000, 0);
  t.throws(() => quota.check('a', 0), {
    code: ErrorCode.BUSY,
    message: /client "a" .* 1000 bytes a second \(produce quota\) for the next 19 s/,
    retryAfterMs: 14_001,
  });
  quota.check('a', 14_001);
  quota.check('b', 0);
  t.equal(quota.refused, 1);
  t.end();
});

t.test('ClientQuota tracks no clients if there is no limit, and otherwise a limited number', (t) => {
  const none = new ClientQuota(noQuota, 'x');
  t.equal(none.take('a', 2 ** 50, 0), 0);
  t.equal(none.clients, 0);
  const quota = new ClientQuota(rates, 'x');
  for (let i = 0; i < 30_000; i++) quota.take(`client-${i}`, 5_000, i);
  t.ok(quota.clients <= 10_000);
  t.end();
});

t.test("a client that waits for delayed answers never exceeds its rate by more than one second's worth", async () => {
  await fc.assert(
    fc.property(fc.array(fc.integer({ min: 1, max: 4_000 }), { minLength: 1, maxLength: 100 }), (sizes) => {
      const quota = new ClientQuota(rates, 'x');
      let nowMs = 0;
      let bytes = 0;
      for (const size of sizes) {
        quota.check('a', nowMs);
        bytes += size;
        nowMs += quota.take('a', size, nowMs);
      }
      return bytes <= 1_000 + nowMs + 1;
    }),
  );
});

t.test("a broker enforces its clients' quotas", async (t) => {
  const { node, client } = await brokerAndClient(t, {
    produceQuota: { perClient: 400_000, clients: new Map() },
    fetchQuota: { perClient: 350_000, clients: new Map() },
  });
  const { topicId } = await client.topics.create('limited', 1, false);
  const caller = client.connections.to(node.address);
  const send = (bytes: number): Promise<unknown> =>
    caller.call(produce, { topicId, partition: 0 }, { payload: [batchOf([{ value: new Uint8Array(bytes) }])] });
  const { clock } = client.runtime;
  const beganMs = clock.monotonicMs();
  await send(390_000);
  await send(90_000);
  // 480 kB at 400 kB/s, of which one second's worth is free.
  t.ok(clock.monotonicMs() - beganMs >= 190);
  const from = { topicId, partition: 0, offset: 1 };
  const read = async (): Promise<number> => {
    const { message } = await caller.call(fetch, { partitions: [from], bytesMax: 300_000 });
    return message.partitions[0]!.payloadBytes!;
  };
  const readMs = clock.monotonicMs();
  t.ok((await read()) + (await read()) > 700_000);
  t.ok(clock.monotonicMs() - readMs >= 100, 'the second one waited for the first');
  const flood = Array.from({ length: 12 }, () => send(390_000).catch((error) => error));
  const refused = await Promise.race([Promise.all(flood.slice(8)), flood[0]]);
  t.match(refused, new Array(4).fill({ code: ErrorCode.BUSY, message: /"tester" .* 400000 bytes a second/ }));
});

t.test('every delayed answer is sent once: when it is due, or on stop', async (t) => {
  const clock = new ManualClock();
  const late = new ThrottledAnswers(new Timers(clock));
  const left: string[] = [];
  const leave = (lateMs: number, name: string): void => late.after(lateMs, () => left.push(name));
  leave(0, 'now');
  leave(50, 'soon');
  leave(500, 'b');
  leave(300, 'a');
  t.same(left, ['now']);
  await clock.advance(100);
  t.same(left, ['now', 'soon']);
  late.stop();
  t.same(left, ['now', 'soon', 'b', 'a']);
  leave(1_000, 'after the end');
  await clock.advance(10_000);
  t.same(left, ['now', 'soon', 'b', 'a', 'after the end']);
});

t.test('a stopping broker sends the answers that a quota delays', async (t) => {
  const rates = { perClient: 1_000, clients: new Map<string, number>() };
  const { node, client } = await brokerAndClient(t, { produceQuota: rates, fetchQuota: rates });
  const { topicId } = await client.topics.create('target', 1, false);
  const caller = client.connections.to(node.address);
  const payload = [batchOf([{ value: new Uint8Array(10_000) }])];
  const batchClass = BatchClass.CLIENT;
  const stored = caller.call(produce, { topicId, partition: 0, batchClass }, { payload });
  const partitions = [{ topicId, partition: 0, offset: 1 }];
  const look = (): Promise<number> =>
    caller.call(fetch, { partitions, waitMs: 20_000, bytesMin: 1 }).then(({ payload }) => payload.length);
  t.ok((await look()) > 10_000, 'the record is on disk, and its answer is delayed');
  const late = look();
  // This request uses the same connection, so it arrives after the fetch.
  await client.topics.create('other', 1, false);
  const stopping = node.broker.stop();
  t.match((await stored).message, { baseOffset: 1 });
  t.ok((await late) > 10_000);
  await stopping;
});
