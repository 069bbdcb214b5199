import { ErrorCode, errorCodeName, Retry, TaskdError } from '../../../src/base/errors.js';
import { type QueuedBatch, SendQueue } from '../../../src/link/producer/send-queue.js';
import { ProducerTable } from '../../../src/roles/broker/partitions/producer-table.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { Compression } from '../../../src/storage/batch/body.js';
import { BatchClass, type BatchHeader, headerBytes, readBatch } from '../../../src/storage/batch/header.js';
import { readRecords } from '../../../src/storage/batch/record.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

const options = { batchBytes: 400, lingerMs: 5, deliveryTimeoutMs: 10_000, compression: Compression.NONE };
const error = (code: ErrorCode, retry: Retry = Retry.NEVER) => new TaskdError(code, 'as told', { retry });

function newQueue(): SendQueue<string> {
  const queue = new SendQueue<string>(new SeededRandom(1), options);
  queue.identify(9);
  return queue;
}

const put = (queue: SendQueue<string>, name: string, nowMs: number, batchClass: BatchClass = BatchClass.CLIENT) =>
  queue.add({ value: Buffer.from(name) }, batchClass, name, nowMs, 1_000);

function header(batch: QueuedBatch<string>): BatchHeader {
  const read = readBatch(batch.bytes, 0);
  if (typeof read === 'string') throw new Error(read);
  return read;
}

const owners = (batch: QueuedBatch<string>): string[] => batch.parts.map((part) => part.owner);

t.test('the first record is sent immediately, and later ones wait for an answer or the linger time', (t) => {
  const queue = newQueue();
  put(queue, 'a', 0);
  const first = queue.next(0)!;
  t.same(owners(first), ['a']);
  put(queue, 'b', 1);
  put(queue, 'c', 2);
  t.equal(queue.next(2), undefined);
  t.equal(queue.dueMs(), 6);
  t.ok(queue.acknowledged(first, 3));
  const second = queue.next(3)!;
  t.same(owners(second), ['b', 'c']);
  t.match(header(second), { baseSequence: 1, lastSequence: 2, producerId: 9 });
  put(queue, 'd', 4);
  t.equal(queue.next(8), undefined);
  t.same(owners(queue.next(9)!), ['d'], 'the linger time is over');
  t.end();
});

t.test('on Kafka, the second batch of an epoch waits until the first is acknowledged', (t) => {
  const queue = new SendQueue<string>(new SeededRandom(1), options);
  queue.identify(9, true);
  put(queue, 'a', 0);
  const first = queue.next(0)!;
  put(queue, 'b', 1);
  t.equal(queue.next(50), undefined);
  queue.acknowledged(first, 51);
  t.same(owners(queue.next(51)!), ['b']);
  put(queue, 'c', 52);
  t.same(owners(queue.next(60)!), ['c'], 'from then on, several are in flight');
  t.end();
});

t.test('at most five batches are in flight, counted from the oldest unacknowledged one', (t) => {
  const queue = newQueue();
  const sent: QueuedBatch<string>[] = [];
  for (let i = 0; i < 5; i++) {
    put(queue, `r${i}`, i * 10);
    const batch = queue.next(i * 10 + 5);
    if (batch !== undefined) sent.push(batch);
  }
  t.equal(sent.length, 5);
  put(queue, 'more', 60);
  t.equal(queue.next(100), undefined);
  queue.acknowledged(sent[2]!, 100);
  t.equal(queue.next(100), undefined, 'the oldest batch is still unacknowledged');
  queue.acknowledged(sent[0]!, 100);
  t.same(owners(queue.next(100)!), ['more']);
  t.end();
});

t.test('a retry keeps sequences and order, and no new batch overtakes it', (t) => {
  const queue = newQueue();
  put(queue, 'a', 0);
  const a = queue.next(0)!;
  put(queue, 'b', 0);
  const b = queue.next(5)!;
  t.same(queue.refused(a, error(ErrorCode.CONNECTION_LOST), 6), []);
  t.same(queue.refused(b, error(ErrorCode.OUT_OF_ORDER_SEQUENCE), 6), [], 'an earlier batch is still unacknowledged');
  put(queue, 'c', 6);
  t.equal(queue.next(6), undefined);
  const due = queue.dueMs()!;
  t.equal(queue.next(due), a);
  t.equal(header(a).baseSequence, 0);
  t.equal(queue.next(due + 10), b);
  t.equal(queue.next(due + 10)?.parts[0]?.owner, 'c');
  t.end();
});

t.test('a record of another batch class starts a new batch', (t) => {
  const queue = newQueue();
  put(queue, 'a', 0, BatchClass.CLIENT);
  put(queue, 'b', 0, BatchClass.OWNER);
  t.equal(queue.next(0)!.batchClass, BatchClass.CLIENT);
  t.equal(queue.next(5)!.batchClass, BatchClass.OWNER);
  t.end();
});

t.test('a batch that hits the delivery timeout fails with its last error', (t) => {
  const full = () =>
    new TaskdError(ErrorCode.STORAGE_FULL, 'the disk is full', { retry: Retry.AFTER, retryAfterMs: 9 });
  const queue = newQueue();
  put(queue, 'a', 0);
  const a = queue.next(0)!;
  queue.refused(a, full(), 1);
  put(queue, 'b', 2);
  const said = {
    code: ErrorCode.STORAGE_FULL,
    retry: Retry.AFTER,
    retryAfterMs: 9,
    message: /10000 ms: the disk is full/,
  };
  t.match(
    queue.expire(10_002),
    [{ error: said }, { error: said }],
    'the batch that waited behind it fails with the same error',
  );
  put(queue, 'c', 20_000);
  const c = queue.next(20_000)!;
  queue.refused(c, error(ErrorCode.CONNECTION_LOST), 20_001);
  t.equal(queue.next(21_000), c);
  queue.refused(c, full(), 21_001);
  const unknown = { code: ErrorCode.OUTCOME_UNKNOWN, message: /the disk is full/ };
  t.match(queue.expire(30_000), [{ error: unknown }], 'an earlier attempt may have been stored');
  put(queue, 'd', 40_000);
  t.match(
    queue.expire(50_000, full()),
    [{ error: said }],
    'a batch that was never sent fails with the reason for its delay',
  );
  put(queue, 'e', 60_000);
  const open = { code: ErrorCode.DEADLINE, message: /as told/ };
  t.match(queue.expire(70_000, error(ErrorCode.CONNECTION_LOST)), [{ error: open }]);
  t.end();
});

t.test('a permanently refused batch fails alone, and later batches continue under the next epoch', (t) => {
  const queue = newQueue();
  put(queue, 'a', 0);
  const a = queue.next(0)!;
  put(queue, 'b', 0);
  const b = queue.next(5)!;
  const failures = queue.refused(a, error(ErrorCode.MALFORMED), 6);
  t.match(failures, [{ batch: a, error: { code: ErrorCode.MALFORMED } }]);
  t.equal(queue.next(6), undefined, 'b is in flight');
  t.same(queue.refused(b, error(ErrorCode.OUT_OF_ORDER_SEQUENCE), 7), []);
  t.equal(queue.next(7), b);
  t.match(header(b), { producerEpoch: 1, baseSequence: 0 });
  t.end();
});

t.test('a reset that waits for an acknowledgement is completed after it', (t) => {
  const queue = newQueue();
  put(queue, 'a', 0);
  const a = queue.next(0)!;
  put(queue, 'b', 0);
  const b = queue.next(5)!;
  t.match(queue.refused(a, error(ErrorCode.FORBIDDEN), 6), [{ batch: a }]);
  t.ok(
    queue.acknowledged(b, 7),
    'an earlier attempt of the first batch was stored, so the broker accepted the second one',
  );
  put(queue, 'c', 8);
  t.same(queue.expire(8), []);
  const c = queue.next(8);
  t.same(c && owners(c), ['c']);
  t.match(header(c!), { producerEpoch: 1, baseSequence: 0 });
  t.end();
});

t.test('the delivery timeout fails only batches that may have been appended, and the others are sent again', (t) => {
  const queue = newQueue();
  put(queue, 'a', 0);
  const a = queue.next(0)!;
  put(queue, 'b', 4_000);
  const b = queue.next(4_005)!;
  put(queue, 'c', 4_010);
  const c = queue.next(4_015)!;
  t.same(queue.refused(b, error(ErrorCode.BUSY, Retry.AFTER), 4_020), [], 'certainly not appended');
  const failures = queue.expire(10_000);
  t.match(failures, [
    { batch: a, error: { code: ErrorCode.OUTCOME_UNKNOWN } },
    { batch: c, error: { code: ErrorCode.OUTCOME_UNKNOWN } },
  ]);
  t.notOk(queue.acknowledged(a, 10_001), 'a late answer changes nothing');
  t.equal(queue.next(10_001), b);
  t.match(header(b), { producerEpoch: 1, baseSequence: 0 });
  t.end();
});

t.test('if records fail because of earlier ones, their error gives the reason', (t) => {
  const unknown = (message: RegExp) => ({ error: { code: ErrorCode.OUTCOME_UNKNOWN, message } });
  const sentTwo = (): [SendQueue<string>, QueuedBatch<string>, QueuedBatch<string>] => {
    const queue = newQueue();
    put(queue, 'a', 0);
    const a = queue.next(0)!;
    put(queue, 'b', 4_000);
    return [queue, a, queue.next(4_005)!];
  };
  let [queue, a, b] = sentTwo();
  queue.refused(b, error(ErrorCode.CONNECTION_LOST), 4_006);
  const [, refusedBefore] = queue.refused(a, error(ErrorCode.MALFORMED), 4_007);
  t.match(refusedBefore, unknown(/earlier records were rejected permanently: as told/));
  t.notMatch(refusedBefore!.error.message, /timeout/);

  [queue, a, b] = sentTwo();
  queue.refused(b, error(ErrorCode.CONNECTION_LOST), 4_006);
  const [lost] = queue.refused(a, error(ErrorCode.CONNECTION_LOST), 4_007);
  t.equal(lost, undefined);
  queue.next(5_000);
  const forgotten = queue.refused(a, error(ErrorCode.UNKNOWN_PRODUCER), 5_001);
  t.match(forgotten, [
    unknown(/has lost its state for this producer/),
    unknown(/has lost its state for this producer/),
  ]);
  for (const { error } of forgotten) t.notMatch(error.message, /timeout/);

  [queue, a, b] = sentTwo();
  queue.refused(b, error(ErrorCode.CONNECTION_LOST), 4_006);
  const [own, followed] = queue.expire(10_000);
  t.match(own, unknown(/did not store the records within the delivery timeout of 10000 ms/));
  t.match(followed, unknown(/earlier records exceeded the delivery timeout of 10000 ms/));
  t.end();
});

t.test("a broker's full disk is reported, as STORAGE_FULL if nothing was stored", (t) => {
  const held = new TaskdError(ErrorCode.OUTCOME_UNKNOWN, 'the disk is full; free some space', {
    retry: Retry.AFTER,
    retryAfterMs: 1_000,
    hint: 'STORAGE_FULL',
  });
  const queue = newQueue();
  put(queue, 'a', 0);
  const a = queue.next(0)!;
  queue.refused(a, held, 1);
  put(queue, 'b', 2);
  t.equal(queue.next(500), undefined, 'the batch waits as long as the broker asked it to');
  t.match(queue.expire(10_002), [
    { error: { code: ErrorCode.OUTCOME_UNKNOWN, message: /free some space/ } },
    { error: { code: ErrorCode.STORAGE_FULL, retry: Retry.AFTER, message: /free some space/ } },
  ]);
  t.end();
});

t.test('a batch that was never sent fails with an error that means "not stored"', (t) => {
  const queue = new SendQueue<string>(new SeededRandom(1), options);
  put(queue, 'a', 0);
  t.equal(queue.next(0), undefined, 'no producer id yet');
  t.equal(queue.dueMs(), 10_000);
  t.match(queue.expire(10_000), [{ error: { code: ErrorCode.DEADLINE } }]);
  t.ok(queue.isEmpty);
  t.end();
});

t.test('a fenced queue fails all batches and needs a new producer id', (t) => {
  const queue = newQueue();
  put(queue, 'a', 0);
  const a = queue.next(0)!;
  put(queue, 'b', 1);
  t.equal(queue.refused(a, error(ErrorCode.PRODUCER_FENCED), 2).length, 2);
  t.notOk(queue.isIdentified);
  t.ok(queue.isEmpty);
  t.end();
});

t.test('a queue that was idle raises its epoch, because the broker may have dropped its state', (t) => {
  const queue = newQueue();
  put(queue, 'a', 0);
  queue.acknowledged(queue.next(0)!, 1);
  put(queue, 'b', 400_000);
  t.match(header(queue.next(400_000)!), { producerEpoch: 1, baseSequence: 0 });
  t.end();
});

/** A broker with the real producer table, behind a network that loses and delays messages. */
class Broker {
  readonly log: string[] = [];
  readonly #table = new ProducerTable();

  produce(bytes: Uint8Array): TaskdError | undefined {
    const read = readBatch(bytes, 0);
    if (typeof read === 'string') throw new Error(read);
    const verdict = this.#table.check(read);
    if (verdict.kind === 'refuse') return verdict.error;
    if (verdict.kind !== 'append') return undefined;
    this.#table.appended({ ...read, baseOffset: this.log.length, appendTimestamp: 1 });
    readRecords(bytes.subarray(headerBytes), 0, read.recordCount, (record) => {
      this.log.push(Buffer.from(record.value!).toString());
    });
    this.#table.committed(this.log.length);
    return undefined;
  }
}

t.test('unreliable network: acknowledged batches are stored once and in order, refused ones never', async () => {
  await fc.assert(
    fc.property(fc.integer(), fc.array(fc.nat(99), { minLength: 50, maxLength: 300 }), (seed, dice) => {
      const queue = new SendQueue<string>(new SeededRandom(seed), { ...options, deliveryTimeoutMs: 300 });
      queue.identify(9);
      const broker = new Broker();
      const outcome = new Map<string, string>();
      /** A request on its way. `batch` is undefined once the answer is no longer awaited. */
      let wire: { bytes: Uint8Array; batch: QueuedBatch<string> | undefined }[] = [];
      let now = 0;
      let name = 0;
      const fail = (failures: readonly { batch: QueuedBatch<string>; error: TaskdError }[]) => {
        for (const each of failures)
          for (const who of owners(each.batch)) outcome.set(who, errorCodeName(each.error.code));
      };
      const pump = () => {
        fail(queue.expire(now));
        for (let batch = queue.next(now); batch; batch = queue.next(now))
          wire.push({ bytes: batch.bytes.slice(), batch });
      };
      const answer = (message: { bytes: Uint8Array; batch: QueuedBatch<string> | undefined }, heard: boolean) => {
        const refusal = broker.produce(message.bytes);
        if (message.batch === undefined) return;
        if (!heard) fail(queue.refused(message.batch, error(ErrorCode.CONNECTION_LOST), now));
        else if (refusal !== undefined) fail(queue.refused(message.batch, refusal, now));
        else if (queue.acknowledged(message.batch, now))
          for (const who of owners(message.batch)) outcome.set(who, 'ok');
      };
      for (const die of dice) {
        now += die % 7;
        if (die < 40) put(queue, `${name++}`, now);
        else if (die < 75) {
          const message = wire.shift();
          if (message !== undefined) answer(message, die < 68);
        } else if (die < 80) {
          // The connection is lost: pending requests arrive much later or never.
          for (const message of wire) {
            if (message.batch !== undefined) fail(queue.refused(message.batch, error(ErrorCode.CONNECTION_LOST), now));
            message.batch = undefined;
          }
          if (die < 78) wire = [];
        } else if (die < 84) {
          const message = wire.shift();
          if (message?.batch !== undefined) fail(queue.refused(message.batch, error(ErrorCode.BUSY, Retry.AFTER), now));
        } else if (die < 86) {
          const message = wire.shift();
          if (message?.batch !== undefined) fail(queue.refused(message.batch, error(ErrorCode.INVALID), now));
        } else if (die < 88) now += 250;
        pump();
      }
      for (let i = 0; i < 10_000 && !queue.isEmpty; i++) {
        now += 5;
        pump();
        for (const message of wire.splice(0)) answer(message, true);
      }
      if (!queue.isEmpty || outcome.size !== name) return false;
      const times = new Map<string, number>();
      for (const who of broker.log) times.set(who, (times.get(who) ?? 0) + 1);
      for (const [who, how] of outcome) {
        const stored = times.get(who) ?? 0;
        if (how === 'ok' ? stored !== 1 : how === 'OUTCOME_UNKNOWN' ? stored > 1 : stored !== 0) return false;
      }
      const acknowledged = broker.log.filter((who) => outcome.get(who) === 'ok').map(Number);
      return acknowledged.every((who, i) => i === 0 || acknowledged[i - 1]! < who);
    }),
    { numRuns: 250 },
  );
});

t.test("an acknowledged batch's memory is reused, unless the batch was sent twice", (t) => {
  const queue = new SendQueue<string>(new SeededRandom(1), { ...options, batchBytes: 100_000 });
  queue.identify(9);
  const value = Buffer.alloc(90_000, 1);
  const send = (nowMs: number): QueuedBatch<string> => {
    queue.add({ value }, BatchClass.CLIENT, 'x', nowMs, 1_000);
    return queue.next(nowMs)!;
  };
  const first = send(0);
  queue.acknowledged(first, 1);
  const second = send(2);
  t.equal(second.bytes.buffer, first.bytes.buffer);
  queue.refused(second, error(ErrorCode.CONNECTION_LOST, Retry.SAME), 3);
  t.equal(queue.next(1_000), second);
  queue.acknowledged(second, 1_001);
  const third = send(1_002);
  t.not(third.bytes.buffer, second.bytes.buffer, 'the first attempt may still wait in a socket');
  t.equal(header(third).recordCount, 1);
  t.end();
});
