/**
 * Common mistakes in handlers and callbacks. None of them may lose a record, stop a partition or end the consumer.
 * The first record of a partition has the offset 1.
 */

import { once } from 'node:events';
import type { BatchContext, HandlerContext } from '../../../src/client/consumer/handler-context.js';
import { NonRetryable } from '../../../src/worker/attempts/run-error.js';
import { poll } from '../../support/poll.js';
import t from '../../support/tap.js';
import { ConsumerRig } from './rig.js';

const group = 'billing';
const fast = { group, retry: { delaysMs: [10, 10] }, commitIntervalMs: 20 };

t.test('a batch handler that empties its array and throws gets all records again', async (t) => {
  const rig = await ConsumerRig.start(t);
  const seen: string[] = [];
  let hasThrown = false;
  void rig.consumer(fast).runBatch((records) => {
    const own = records as unknown as { text(): string }[];
    while (own.length > 0) {
      const text = own.shift()!.text();
      if (text === 'b' && !hasThrown) {
        hasThrown = true;
        throw new Error('a fault');
      }
      seen.push(text);
    }
    rig.changed();
  });
  await rig.send('a', 'b', 'c');
  await rig.until(() => new Set(seen).size === 3);
});

t.test('a handler that is no function is refused, and failures of a handler are logged', async (t) => {
  const rig = await ConsumerRig.start(t);
  const consumer = rig.consumer(fast);
  await t.rejects(consumer.run({ eachMessage() {} } as never), {
    message: /the handler is an object.*give a function/,
  });
  await t.rejects(consumer.runBatch(undefined as never), { message: /the handler is undefined/ });
  await t.rejects(consumer.run(async function* () {} as never), { message: /the handler is a generator/ });
  let calls = 0;
  void consumer.run(() => {
    calls++;
    rig.changed();
    throw new Error('a fault');
  });
  await rig.send('a');
  await rig.until(() => calls === 3);
  const logged = rig.log.lines.filter(({ message }) => message.startsWith('a handler failed'));
  t.match(logged, { length: 1, 0: { fields: { topic: 'orders', offset: 1, error: /a fault/ } } });
});

t.test('NonRetryable makes a dead letter at once, and a missing topic is named in a warning', async (t) => {
  const rig = await ConsumerRig.start(t);
  const seen: string[] = [];
  void rig.consumer({ ...fast, topics: ['orders', 'odrers'] }).run((record) => {
    seen.push(record.text());
    rig.changed();
    if (record.text() === 'a') throw new NonRetryable('never');
  });
  await rig.send('a', 'last');
  await rig.until(() => seen.includes('last'));
  t.match(await rig.dead.list(group), { length: 1, 0: { attempts: 1 } });
  const warned = rig.log.lines.filter(({ message }) => message.startsWith('the topic does not exist'));
  t.match(warned, { length: 1, 0: { fields: { topic: 'odrers' } } });
});

t.test('slips that would lose records are refused, and a returned array of promises is awaited', async (t) => {
  const rig = await ConsumerRig.start(t);
  const consumer = rig.consumer(fast);
  await t.rejects(
    consumer.run(() => {}, { autoCommit: false } as never),
    { message: /run takes one argument/ },
  );

  let calls = 0;
  void consumer.runBatch(((records: unknown[]) =>
    records.map(async () => {
      calls++;
      rig.changed();
      if (calls === 1) throw new Error('a fault');
    })) as never);
  await rig.send('a');
  await rig.until(() => calls === 2);
  consumer.pause([{ topic: 'orders' }] as never);
  t.equal(consumer.stats.partitions.find(({ topic }) => topic === 'orders')?.isPaused, true);
});

t.test('retry and deadLetter accept any reason', async (t) => {
  const rig = await ConsumerRig.start(t);
  const rulings: Record<string, (context: HandlerContext) => void> = {
    error: (context) => context.deadLetter(new Error('no such customer')),
    nothing: (context) => context.deadLetter(),
    object: (context) => context.deadLetter({ code: 7 }),
  };
  let isOver = false;
  void rig.consumer(fast).run((record, context) => {
    rulings[record.text()]?.(context);
    isOver = record.text() === 'last';
    rig.changed();
  });
  await rig.send(...Object.keys(rulings), 'last');
  await rig.until(() => isOver);
  const letters = await rig.dead.list(group);
  t.same(letters.map(({ lastError }) => lastError).sort(), [
    'Error: no such customer',
    'the handler gave no reason',
    '{ code: 7 }',
  ]);
});

t.test('if a batch handler calls its context without a record, the error message shows the right call', async (t) => {
  const rig = await ConsumerRig.start(t);
  void rig.consumer({ ...fast, retry: { delaysMs: [] } }).runBatch((_, context: BatchContext) => {
    context.retry('why' as never);
  });
  await rig.send('a');
  for (;;) {
    const [letter] = await rig.dead.list(group);
    if (letter === undefined) continue;
    t.match(letter.lastError, /write context\.retry\(record, reason\)/);
    break;
  }
});

t.test('records(): the time limit starts when the loop gets the record', async (t) => {
  const rig = await ConsumerRig.start(t);
  const consumer = rig.consumer({ ...fast, autoCommit: true, order: 'none', handlerTimeoutMs: 200 });
  await rig.send(...Array.from({ length: 8 }, (_, i) => String(i)));
  const seen: string[] = [];
  for await (const record of consumer.records()) {
    const { clock } = rig.client.runtime;
    await new Promise<void>((resolve) => clock.timer(60, resolve));
    seen.push(record.text());
    if (seen.length === 8) break;
  }
  t.same(seen, ['0', '1', '2', '3', '4', '5', '6', '7']);
  t.equal(consumer.stats.failed, 0);
});

t.test('an error in onTrouble is logged, and the member joins again', async (t) => {
  const rig = await ConsumerRig.start(t);
  let troubles = 0;
  const seen: string[] = [];
  const onTrouble = (): void => {
    troubles++;
    rig.changed();
    throw new Error('a slip');
  };
  const consumer = rig.consumer({ ...fast, onTrouble });
  void consumer.run((record) => {
    seen.push(record.text());
    rig.changed();
  });
  await rig.send('a');
  await rig.until(() => seen.length === 1);
  const [member] = (await rig.groups.describe(group)).members;
  await rig.leave(group, member!.memberId);
  await rig.until(() => troubles > 0);
  await rig.send('b');
  await rig.until(() => seen.includes('b'));
  t.match(
    rig.log.lines.find(({ message }) => message.startsWith('onTrouble failed')),
    { fields: { thrown: /a slip/ } },
  );
});

t.test('several handlers can close their consumer, and each record is committed', async (t) => {
  const rig = await ConsumerRig.start(t, 2);
  const consumer = rig.consumer({ ...fast, commitIntervalMs: 60_000 });
  let running = 0;
  const ended = consumer.run(async () => {
    running++;
    rig.changed();
    await rig.until(() => running === 2);
    await consumer.close();
  });
  await rig.send({ value: 'a', partition: 0 }, { value: 'b', partition: 1 });
  await ended;
  t.same(await rig.committed(group), { 'orders/0': 2, 'orders/1': 2 });
});

t.test('if a handler never ends, close commits the records before the one that it handles', async (t) => {
  const rig = await ConsumerRig.start(t);
  const consumer = rig.consumer({ ...fast, commitIntervalMs: 60_000, closeTimeoutMs: 300 });
  let isStuck = false;
  const ended = consumer.run((record) => {
    if (record.text() !== 'stuck') return undefined;
    isStuck = true;
    rig.changed();
    return new Promise(() => {});
  });
  await rig.send('a', 'b', 'stuck', 'c');
  await rig.until(() => isStuck);
  await consumer.close();
  await ended;
  t.same(await rig.committed(group), { 'orders/0': 3 });
});

t.test('a copy of the context works like the context', async (t) => {
  const rig = await ConsumerRig.start(t);
  const seen: unknown[] = [];
  void rig.consumer(fast).run((record, context) => {
    const { retry, signal } = { ...context };
    if (record.attempt === 1) retry('later');
    seen.push([record.attempt, signal.aborted]);
    rig.changed();
  });
  await rig.send('a');
  await rig.until(() => seen.length === 2);
  t.same(seen, [
    [1, false],
    [2, false],
  ]);
});

t.test('a start offset beyond the end of one partition holds up no partition', async (t) => {
  const rig = await ConsumerRig.start(t, 2);
  await rig.send('a', 'b', 'c', 'd', { value: 'short', partition: 1 });
  const seen: string[] = [];
  void rig.consumer({ ...fast, from: { offset: 4 }, onTrouble: () => {} }).run((record) => {
    seen.push(record.text());
    rig.changed();
  });
  await rig.until(() => seen.length === 2);
  t.same(seen.sort(), ['d', 'short']);
});

t.test('a batch that returns promises ends only when all of them have settled', async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send('fails', 'slow');
  const seen: string[] = [];
  const consumer = rig.consumer(fast);
  void consumer.runBatch((records) =>
    records.map(async (record) => {
      if (record.attempt === 1 && record.text() === 'fails') throw new Error('no');
      if (record.attempt === 1) {
        await rig.roundTrip();
        t.equal(consumer.stats.failed, 0, 'the batch has not failed yet');
      }
      seen.push(`${record.text()} ${record.attempt}`);
      rig.changed();
    }),
  );
  await rig.until(() => seen.length === 3);
  t.equal(seen[0], 'slow 1');
});

t.test('a loop over the records gets no further record after close', async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send(...['a', 'b', 'c'].map((key) => ({ key, value: key })));
  const consumer = rig.consumer({ ...fast, autoCommit: true, order: 'key' });
  const seen: string[] = [];
  for await (const record of consumer.records()) {
    seen.push(record.text());
    void consumer.close();
  }
  t.same([seen, await rig.committed(group)], [['a'], { 'orders/0': 2 }]);
});

t.test('a replay takes large dead letters', async (t) => {
  const rig = await ConsumerRig.start(t);
  const count = 40;
  let failures = 0;
  void rig.consumer(fast).run((_, context) => {
    failures++;
    context.deadLetter('no');
  });
  for (let i = 0; i < count; i++) await rig.send({ value: Buffer.alloc(500_000, i) });
  await poll(async () => (await rig.committed(group))['orders/0'] === count + 1);
  const { replayed, skipped } = await rig.dead.replay(group, {}, { perSecond: 1_000 });
  t.same([replayed.length, skipped], [count, []]);
  await poll(() => failures >= 2 * count);
});

t.test('a batch handler that returns at its time limit gets its records again', async (t) => {
  const rig = await ConsumerRig.start(t);
  const seen: string[] = [];
  void rig.consumer({ ...fast, handlerTimeoutMs: 20 }).runBatch(async (records, { signal }) => {
    if (records[0]!.attempt === 1) await once(signal, 'abort');
    else seen.push(...records.map((record) => record.text()));
    rig.changed();
  });
  await rig.send('a', 'b');
  await rig.until(() => seen.length === 2);
  t.same(seen.sort(), ['a', 'b']);
});

t.test('close does not commit the record of a handler that returns because of its signal', async (t) => {
  const rig = await ConsumerRig.start(t);
  const onRevoked = (): void => {
    throw new Error('a fault');
  };
  const consumer = rig.consumer({ ...fast, closeTimeoutMs: 1_000, onRevoked });
  const ended = consumer.run(async (record, { signal }) => {
    if (record.text() === 'a') return;
    void consumer.close();
    await once(signal, 'abort');
  });
  await rig.send('a', 'b');
  await ended;
  t.same(await rig.committed(group), { 'orders/0': 2 });
});

t.test('an array of promises from a handler is awaited, and a late retry is reported', async (t) => {
  const rig = await ConsumerRig.start(t);
  const troubles: string[] = [];
  const contexts: HandlerContext[] = [];
  void rig.consumer({ ...fast, onTrouble: ({ message }) => void troubles.push(message) }).run((record, context) => {
    contexts.push(context);
    rig.changed();
    return record.attempt === 1 ? [Promise.reject(new Error('a fault'))] : [];
  });
  await rig.send('a');
  await rig.until(() => contexts.length === 2);
  // On a busy machine, a slow commit is reported too.
  troubles.length = 0;
  contexts[0]!.retry();
  t.match(troubles, [/context.retry has no effect after the handler has ended/]);
});

t.test("with 'latest', the start is stored before onAssigned; and pause refuses other forms of list", async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send('old');
  let stored: unknown;
  const onAssigned = async (): Promise<void> => {
    stored = await rig.committed(group);
    rig.changed();
  };
  const consumer = rig.consumer({ ...fast, from: 'latest', onAssigned });
  void consumer.run(() => {});
  await rig.until(() => stored !== undefined);
  t.match(stored, { 'orders/0': Number });
  for (const list of ['orders', ['orders'], [0], [{ partition: 0 }], [{ topic: 'orders', partition: '0' }]])
    t.throws(() => consumer.pause(list as never), /pause needs a list/);
});

t.test('onRevoked may await close', async (t) => {
  const rig = await ConsumerRig.start(t);
  let state = '';
  const onRevoked = async (): Promise<void> => {
    await consumer.close();
    state = consumer.stats.state;
  };
  const consumer = rig.consumer({ ...fast, onRevoked });
  await rig.send('a');
  await consumer.run(() => void consumer.close());
  t.equal(state, 'closing');
});

t.test('dead letters are logged without a flood, also right after a failure was logged', async (t) => {
  const rig = await ConsumerRig.start(t);
  const consumer = rig.consumer(fast);
  let calls = 0;
  void consumer.run(() => {
    calls++;
    rig.changed();
    throw new Error('a fault');
  });
  await rig.send('a', 'b');
  await rig.until(() => calls === 6);
  await consumer.close();
  const logged = rig.log.lines.filter(({ message }) => message.startsWith('a record became a dead letter'));
  const fields = { group, topic: 'orders', offset: 1, attempts: 3, error: /a fault/, deadSoFar: 1 };
  t.match(logged, { length: 1, 0: { fields } });
});

t.test('a start time may have a fraction', async (t) => {
  const rig = await ConsumerRig.start(t);
  await rig.send('a');
  const seen: string[] = [];
  const consumer = rig.consumer({ topics: ['orders'], group: '', from: { timeMs: 0.5 }, stopAtEnd: true });
  await consumer.run((record) => void seen.push(record.text()));
  t.same(seen, ['a']);
});
