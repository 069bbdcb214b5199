import { failureRoomBytes, recordBytesMax } from '../../../src/base/limits.js';
import { BatchBuilder } from '../../../src/storage/batch/builder.js';
import { BatchClass, headerBytes } from '../../../src/storage/batch/header.js';
import { failureHeader, type NewRecord, RecordError, readRecords } from '../../../src/storage/batch/record.js';
import { walkRecords } from '../../../src/storage/batch/record-walk.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';

const record = fc.record(
  {
    key: fc.uint8Array({ maxLength: 200 }),
    value: fc.uint8Array({ maxLength: 200 }),
    headers: fc.array(fc.record({ name: fc.string(), value: fc.uint8Array({ maxLength: 20 }) }), { maxLength: 4 }),
    timestampDelta: fc.nat(),
    type: fc.nat(100_000),
    deliverAtMs: fc.maxSafeNat(),
  },
  { requiredKeys: [] },
);

function batchOf(records: readonly NewRecord[]): Uint8Array {
  const builder = new BatchBuilder();
  for (const each of records) builder.append(each);
  return builder.finish({ baseTimestamp: 0, batchClass: BatchClass.CLIENT });
}

/** Returns the number of records that `readRecords` finds in the body, or undefined if it can't read the body. */
function readable(batch: Uint8Array): number | undefined {
  for (let count = 0; count < 60; count++) {
    try {
      readRecords(batch.subarray(headerBytes), 0, count, () => {});
      return count;
    } catch {
      // Try another count.
    }
  }
  return undefined;
}

function walked(batch: Uint8Array): number | undefined {
  try {
    return walkRecords(batch, headerBytes);
  } catch (error) {
    if (error instanceof RecordError) return undefined;
    throw error;
  }
}

t.test('walkRecords returns the number of written records', async () => {
  await fc.assert(
    fc.property(fc.array(record, { minLength: 1, maxLength: 30 }), (records) => {
      return walkRecords(batchOf(records), headerBytes) === records.length;
    }),
  );
});

t.test('walkRecords accepts exactly what readRecords can read, whatever the bytes', async () => {
  const change = fc.tuple(fc.nat(2_000), fc.nat(255));
  await fc.assert(
    fc.property(
      fc.array(record, { minLength: 1, maxLength: 4 }),
      fc.array(change, { maxLength: 4 }),
      (records, changes) => {
        const batch = batchOf(records).slice();
        const body = batch.length - headerBytes;
        for (const [at, byte] of changes) batch[headerBytes + (at % body)] = byte;
        return walked(batch) === readable(batch);
      },
    ),
    { numRuns: 1_000 },
  );
  await fc.assert(
    fc.property(fc.uint8Array({ maxLength: 40 }), (body) => {
      const batch = Buffer.concat([new Uint8Array(headerBytes), body]);
      return walked(batch) === readable(batch);
    }),
    { numRuns: 2_000 },
  );
});

t.test('only the copy of a failed record may exceed the size limit, and only by its allowance', async (t) => {
  const sized = (bytes: number, name: string) =>
    walked(batchOf([{}, { value: Buffer.alloc(bytes), headers: [{ name, value: Buffer.of(1) }] }, {}]));
  t.equal(sized(recordBytesMax, failureHeader), 3);
  t.equal(sized(recordBytesMax, 'other'), undefined);
  t.equal(sized(recordBytesMax + failureRoomBytes, failureHeader), undefined);
});
