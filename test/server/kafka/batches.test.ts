import { createRecordsBatch, Reader, readRecordsBatch } from '@platformatic/kafka';
import type { Arbitrary } from 'fast-check';
import { writeU64 } from '../../../src/base/bytes.js';
import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import { decodeBatches, encodeBatches, fillerClass, type NewBatch } from '../../../src/server/kafka/batches.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

/** Gives a batch its offset, as Kafka does. The CRC doesn't cover it. */
function at(offset: number, batch: Buffer): Buffer {
  writeU64(batch, 0, offset);
  return batch;
}

const record = fc.record({ type: fc.nat(100), value: fc.uint8Array({ maxLength: 300 }) });
const batch = fc.record({
  batchClass: fc.constantFrom(BatchClass.CLIENT, BatchClass.WORKER, BatchClass.OWNER, fillerClass),
  records: fc.array(record, { minLength: 1, maxLength: 80, size: 'max' }),
  appendTimestampMs: fc.option(fc.nat(), { nil: undefined }),
}) as Arbitrary<NewBatch>;
const one: NewBatch[] = [{ batchClass: BatchClass.OWNER, records: [{ type: 1, value: Buffer.from('a') }] }];

t.test('batches come back with their offsets, classes and times, and fillers only take up offsets', async (t) => {
  await fc.assert(
    fc.property(fc.array(batch, { minLength: 1, maxLength: 5 }), (batches) => {
      let offset = 1_007;
      const expected = batches.flatMap(({ batchClass, records, appendTimestampMs = 55 }) => {
        const stored = records.map(({ type, value }) => [offset++, type, value]);
        return batchClass === fillerClass ? [] : [[stored[0]![0], batchClass, appendTimestampMs, stored]];
      });
      const bytes = at(7, encodeBatches(batches, undefined, 55));
      const decoded = decodeBatches(bytes, { base: 1_000 });
      const found = decoded.batches.map(({ baseOffset, batchClass, appendTimestampMs, records }) => [
        ...[baseOffset, batchClass, appendTimestampMs],
        records.map(({ offset, type, value }) => [offset, type, value]),
      ]);
      const theirs = readRecordsBatch(Reader.from(bytes)).records;
      const isReadable = theirs.length === offset - 1_007 && theirs.every(({ offsetDelta }, i) => offsetDelta === i);
      return isReadable && decoded.end === offset && JSON.stringify(found) === JSON.stringify(expected);
    }),
  );
  t.pass();
});

t.test("sequences wrap around as Kafka's do", async (t) => {
  const bytes = encodeBatches(one, { producerId: 2 ** 33, epoch: 4, first: 2 ** 31 + 5 }, 0);
  t.has(readRecordsBatch(Reader.from(bytes)), { producerId: 2n ** 33n, producerEpoch: 4, firstSequence: 5 });
});

t.test('batches of other programs and an incomplete last batch are skipped', async (t) => {
  const messages = [{ topic: 'x', key: Buffer.from('key'), value: Buffer.from('hello') }];
  const foreign = [{}, { compression: 'gzip' as const }, { transactionalId: 'x' }].map((options, i) =>
    at(i, createRecordsBatch(messages, options).buffer),
  );
  const own = [3, 4].map((offset) => at(offset, encodeBatches(one, undefined, 0)));
  const { batches, end } = decodeBatches(Buffer.concat([...foreign, ...own]).subarray(0, -1), { base: 0 });
  t.strictSame([batches.map(({ baseOffset }) => baseOffset), end], [[3], 4]);
});

t.test('batches that Kafka has compressed are read', async (t) => {
  const { key, value } = readRecordsBatch(Reader.from(encodeBatches(one, undefined, 0))).records[0]!;
  for (const compression of ['gzip', 'snappy', 'lz4'] as const) {
    const bytes = createRecordsBatch([{ topic: 'x', key: key!, value: value! }], { compression }).buffer;
    t.has(
      decodeBatches(bytes, { base: 0 }).batches,
      [{ batchClass: BatchClass.OWNER, records: [{ type: 1 }] }],
      compression,
    );
  }
});

t.test('a changed byte after the CRC is reported as damage', async (t) => {
  const bytes = encodeBatches(one, undefined, 0);
  const missed = [...bytes.keys()].slice(16).filter((i) => {
    const changed = Buffer.from(bytes);
    changed[i]! ^= 0x10;
    try {
      return decodeBatches(changed, { base: 0 });
    } catch (error) {
      return !isTaskdError(error, ErrorCode.DATA_LOSS);
    }
  });
  t.strictSame(missed, []);
});
