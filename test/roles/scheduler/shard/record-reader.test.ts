import { ErrorCode, TaskdError } from '../../../../src/base/errors.js';
import { LogSpace } from '../../../../src/roles/scheduler/core/tables/log/log-space.js';
import { RecordReader, requestsMax } from '../../../../src/roles/scheduler/shard/record-reader.js';
import { BatchClass } from '../../../../src/storage/batch/header.js';
import type { LogReader, LogSubscription, TaskLog } from '../../../../src/storage/state-machine/task-log.js';
import { ManualClock } from '../../../support/manual-clock.js';
import { MemoryTaskLog } from '../../../support/memory-task-log.js';
import fc from '../../../support/seeded-check.js';
import t from '../../../support/tap.js';

/** Counts the passes over a log. */
class CountingLog implements TaskLog {
  readonly #log: MemoryTaskLog;
  passes = 0;
  readonly append: TaskLog['append'];
  readonly offsetAt: TaskLog['offsetAt'];
  readonly trimBefore: TaskLog['trimBefore'];

  constructor(log: MemoryTaskLog) {
    this.#log = log;
    this.append = (records, batchClass) => log.append(records, batchClass);
    this.offsetAt = (timeMs) => log.offsetAt(timeMs);
    this.trimBefore = (offset) => log.trimBefore(offset);
  }

  read(offset: number, reader: LogReader): LogSubscription {
    this.passes++;
    return this.#log.read(offset, reader);
  }
}

async function filled(batches: readonly number[]): Promise<{ clock: ManualClock; log: CountingLog; end: number }> {
  const clock = new ManualClock();
  const memory = new MemoryTaskLog(clock);
  let end = 0;
  for (const count of batches) {
    const records = Array.from({ length: count }, () => ({ type: 20, value: Buffer.from(String(end++)) }));
    void memory.append(records, BatchClass.CLIENT);
  }
  await clock.settle();
  return { clock, log: new CountingLog(memory), end };
}

t.test('on a small server, reads take turns, and their records share no buffer with the log', async (t) => {
  const { clock, log } = await filled([20, 20]);
  const reader = new RecordReader(log, clock, new LogSpace(), { memoryLimitBytes: 256 * 2 ** 20 });
  const reads = Array.from({ length: 30 }, (_, i) => reader.all([i, i, 99]));
  await Promise.resolve();
  t.equal(log.passes, 2);
  await clock.settle();
  const found = await Promise.all(reads);
  t.same(
    found.map((each) => each.map((record) => record?.offset)),
    reads.map((_, i) => [i, i, undefined]),
  );
  t.equal(Buffer.from(found[12]![0]!.value!.buffer).toString(), '12');
});

t.test('all requests of one turn are read in one pass', async (t) => {
  const { clock, log, end } = await filled(new Array(50).fill(20));
  const reader = new RecordReader(log, clock, new LogSpace());
  const offsets = Array.from({ length: 300 }, (_, i) => (i * 7) % end).reverse();
  const reads = offsets.map((offset) => reader.at(offset));
  await clock.settle();
  const records = await Promise.all(reads);
  t.ok(records.every((record, i) => Buffer.from(record!.value!).toString() === String(offsets[i])));
  t.equal(log.passes, 1);
  t.equal(reader.requestCount, 0);
  reader.close();
});

t.test('an old record is read although newer and newer ones are requested', async (t) => {
  const { clock, log } = await filled(new Array(12).fill(5_000));
  const reader = new RecordReader(log, clock, new LogSpace());
  const order: number[] = [];
  const read = async (offset: number): Promise<unknown> => order.push((await reader.at(offset))!.offset);
  const all = (async () => {
    await read(10_000);
    const old = read(0);
    for (let offset = 20_000; offset < 60_000; offset += 10_000) await read(offset);
    await old;
  })();
  await clock.settle();
  await all;
  t.ok(order.indexOf(0) <= 2, `${order}`);
});

t.test('scattered records are read in several passes at once, unless the server is small', async (t) => {
  const clock = new ManualClock();
  const memory = new MemoryTaskLog(clock);
  const value = Buffer.alloc(600_000);
  for (let i = 0; i < 120; i++) void memory.append([{ type: 20, value }], BatchClass.CLIENT);
  await clock.settle();
  const offsets = Array.from({ length: 40 }, (_, i) => 3 * i);
  const openMaxOf = async (server: { memoryLimitBytes?: number }): Promise<number> => {
    let [open, openMax] = [0, 0];
    const log = new CountingLog(memory);
    log.read = (offset, reader) => {
      openMax = Math.max(openMax, ++open);
      const subscription = memory.read(offset, reader);
      const close = (): void => {
        open--;
        subscription.close();
      };
      return { ...subscription, close };
    };
    const reader = new RecordReader(log, clock, new LogSpace(), server);
    const reads = offsets.map(async (offset) => (await reader.at(offset))?.offset);
    await clock.settle();
    t.same(await Promise.all(reads), offsets);
    return openMax;
  };
  t.ok((await openMaxOf({})) > 4);
  t.equal(await openMaxOf({ memoryLimitBytes: 256 * 2 ** 20 }), 1);
});

t.test('long reads share a pass with each other, but not with short ones', async (t) => {
  const { clock, log } = await filled(new Array(100).fill(20));
  const reader = new RecordReader(log, clock, new LogSpace());
  const journals = Array.from({ length: 20 }, (_, run) => Array.from({ length: 100 }, (_, i) => 20 * i + run));
  const reads = [...journals, [7]].map((offsets) => reader.shared(offsets));
  await clock.settle();
  const found = (await Promise.all(reads)).map((records) => records.map((record) => record?.offset));
  t.same(found, [...journals, [7]]);
  t.equal(log.passes, 2);
  const open = reader.shared(journals[0]!);
  reader.close();
  await t.rejects(open, { code: ErrorCode.DRAINING });
});

t.test('every existing record is found, in any order of requests', async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.integer({ min: 1, max: 5_000 }), { minLength: 1, maxLength: 6 }),
      fc.array(fc.array(fc.nat(12_000), { maxLength: 10 }), { maxLength: 4 }),
      async (batches, rounds) => {
        const { clock, log, end } = await filled(batches);
        const reader = new RecordReader(log, clock, new LogSpace());
        const reads: Promise<boolean>[] = [];
        for (const round of rounds) {
          for (const offset of round) {
            reads.push(reader.at(offset).then((record) => (record?.offset ?? -1) === (offset < end ? offset : -1)));
          }
          await new Promise(setImmediate);
        }
        await clock.settle();
        const answers = await Promise.all(reads);
        reader.close();
        return answers.every((isRight) => isRight) && reader.requestCount === 0;
      },
    ),
    { numRuns: 40 },
  );
});

t.test('a request for a trimmed record must be repeated until the state says where its copy is', async (t) => {
  const clock = new ManualClock();
  const log = {
    read: (offset: number, reader: LogReader) => {
      clock.defer(() => {
        if (offset < 10) reader.lost(10, new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, 'gone'));
        else {
          reader.batch({ baseOffset: offset, records: [{ offset }] } as never);
          reader.caughtUp(offset + 1, 0);
        }
      });
      return { hold() {}, poke: () => {}, close: () => {} };
    },
  } as unknown as TaskLog;
  const space = { base: 0, placeOf: (offset: number) => (offset < space.base ? -1 : offset) };
  const reader = new RecordReader(log, clock, space);
  const early = Promise.allSettled([reader.at(3), reader.all([9]), reader.at(12)]);
  await clock.settle();
  const retry = { reason: { code: ErrorCode.NOT_READY, retryAfterMs: 100 } };
  t.match(await early, [retry, retry, { value: { offset: 12 } }]);
  const overtaken = reader.at(3);
  space.base = 10;
  await clock.settle();
  t.equal(await overtaken, undefined, 'it has no copy');
  reader.close();
});

t.test('beyond the maximum number of requests, a read fails with BUSY', async (t) => {
  const { clock, log } = await filled([1]);
  const reader = new RecordReader(log, clock, new LogSpace());
  const reads = Array.from({ length: requestsMax }, (_, i) => reader.at(i));
  await t.rejects(reader.at(requestsMax), { code: ErrorCode.BUSY });
  reader.close();
  const answers = await Promise.allSettled(reads);
  t.ok(
    answers.every((answer) => answer.status === 'rejected' && answer.reason.code === ErrorCode.DRAINING),
    'all pending requests reject',
  );
  await t.rejects(reader.at(0), { code: ErrorCode.DRAINING });
});

t.test('many records are returned in the order of the request, across gaps', async (t) => {
  const { clock, log } = await filled(new Array(20).fill(500));
  const reader = new RecordReader(log, clock, new LogSpace());
  const reading = reader.all([9_999, -1, 3, 10_000, 3, 600]);
  await clock.settle();
  t.same(
    (await reading).map((record) => record?.offset),
    [9_999, undefined, 3, undefined, 3, 600],
  );
  t.equal(log.passes, 2);
  const unfinished = reader.all([1]);
  reader.close();
  await t.rejects(unfinished, { code: ErrorCode.DRAINING });
});

t.test('a pass does not read on over many large records', async (t) => {
  const clock = new ManualClock();
  const memory = new MemoryTaskLog(clock);
  for (let i = 0; i < 100; i++) void memory.append([{ type: 20, value: Buffer.alloc(50_000) }], BatchClass.CLIENT);
  await clock.settle();
  const log = new CountingLog(memory);
  const reading = new RecordReader(log, clock, new LogSpace()).all([0, 5, 50, 99]);
  await clock.settle();
  t.same(
    (await reading).map((record) => record?.offset),
    [0, 5, 50, 99],
  );
  t.equal(log.passes, 3);
});

t.test('undamagedAt tells a damaged record from one that does not exist', async (t) => {
  const { clock, log, end } = await filled([3]);
  const missing = new RecordReader(log, clock, new LogSpace()).undamagedAt(end + 1);
  const damaged: TaskLog = {
    ...log,
    read: (_offset, reader) => {
      clock.defer(() => reader.lost(0, new TaskdError(ErrorCode.DATA_LOSS, 'a wrong CRC')));
      return { hold() {}, poke() {}, close() {} };
    },
  };
  const rejection = t.rejects(new RecordReader(damaged, clock, new LogSpace()).undamagedAt(1), {
    message: 'a wrong CRC',
  });
  await clock.settle();
  t.equal(await missing, undefined);
  await rejection;
});
