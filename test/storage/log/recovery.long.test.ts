import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, dirname, join } from 'node:path';
import { ErrorCode, isTaskdError } from '../../../src/base/errors.js';
import { writeGaps } from '../../../src/storage/log/gaps-file.js';
import { isIndexName } from '../../../src/storage/log/index-file.js';
import { LogStore } from '../../../src/storage/log/log-store.js';
import type { PartitionLog } from '../../../src/storage/log/partition-log.js';
import { copyFolder } from '../../support/copy-folder.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';
import { allValues, batchOf, synced, valuesIn, valuesOverGaps } from './batches.js';
import { FixedRuntime } from './fixed-runtime.js';

const runtime = new FixedRuntime();
const base = mkdtempSync(join(tmpdir(), 'taskd-recovery-'));
t.teardown(() => rmSync(base, { recursive: true, force: true }));
const segment = 'data/1/0-1/00000000000000000000.log';
const values = ['one', 'two', 'three', 'four'];

/** A data folder after a crash: four batches in four write groups. The recovery point is 0, or 4 if it was stored. */
async function crashed(name: string, isPointStored: boolean): Promise<string> {
  const folder = join(base, name);
  const store = await LogStore.open(runtime, folder);
  const log = await store.create(1, 0);
  for (const value of values) {
    log.append(batchOf(value));
    await synced(log);
  }
  if (isPointStored) {
    await store.close();
    const again = await LogStore.open(runtime, folder);
    await again.open(1, 0);
    copyFolder(folder, `${folder}.crashed`);
    await again.close();
  } else {
    copyFolder(folder, `${folder}.crashed`);
    await store.close();
  }
  return `${folder}.crashed`;
}

let copies = 0;

/** Opens a copy of `folder` whose segment has these bytes, and closes it after `use`. */
async function withSegment(
  folder: string,
  bytes: Uint8Array,
  use: (log: PartitionLog, path: string) => Promise<unknown>,
): Promise<void> {
  const copy = join(base, `copy-${++copies}`);
  copyFolder(folder, copy);
  writeFileSync(join(copy, segment), bytes);
  const store = await LogStore.open(runtime, copy);
  await use(await store.open(1, 0), join(copy, segment));
  await store.close();
  rmSync(copy, { recursive: true });
}

/** The file without the zeros written ahead, and where each batch begins; the last entry is the end. */
function batches(folder: string): { bytes: Buffer; starts: number[] } {
  const file = readFileSync(join(folder, segment));
  const starts = [0];
  for (let at = 0; at + 88 <= file.length && file.readUInt32BE(at + 16) > 0;) {
    at += file.readUInt32BE(at + 16);
    starts.push(at);
  }
  return { bytes: file.subarray(0, starts.at(-1)), starts };
}

t.test(
  'a segment truncated at any byte keeps its complete batches, and the log line says what was removed',
  async (t) => {
    const folder = await crashed('cut', false);
    const { bytes, starts } = batches(folder);
    for (let length = 0; length <= bytes.length; length += 23) {
      const whole = starts.filter((at) => at <= length).length - 1;
      runtime.warnings.length = 0;
      await withSegment(folder, bytes.subarray(0, length), async (log, path) => {
        t.equal(log.problem, undefined);
        t.same(await allValues(log), values.slice(0, whole));
        t.equal(readFileSync(path).length, starts[whole]);
        let end = length;
        while (end > starts[whole]! && bytes[end - 1] === 0) end--;
        const truncatedBytes = end - starts[whole]!;
        if (truncatedBytes > 0)
          t.match(runtime.warnings, [
            { fields: { bytes: truncatedBytes, fromByte: starts[whole], fromOffset: whole } },
          ]);
        else t.same(runtime.warnings, []);
        log.append(batchOf('after'));
        await synced(log);
        t.same(await allValues(log), [...values.slice(0, whole), 'after']);
      });
    }
  },
);

t.test('a changed byte in the batch at the recovery point: the log is read-only and unchanged', async (t) => {
  const folder = await crashed('rot', true);
  const { bytes, starts } = batches(folder);
  for (let at = 0; at < bytes.length; at += 17) {
    const changed = Buffer.from(bytes);
    changed[at]! ^= 0x40;
    const inBatch = starts.findLast((start) => start <= at)!;
    // The batch's CRCs don't cover these bytes.
    if (at - inBatch >= 4 && at - inBatch < 12) continue;
    await withSegment(folder, changed, async (log, path) => {
      if (inBatch < starts[3]!) {
        t.equal(log.problem, undefined, 'a start does not read the batches before it');
        await t.rejects(allValues(log), { code: ErrorCode.DATA_LOSS, message: /restore the data folder/ });
        return;
      }
      t.match(log.problem, /000\.log at byte \d+, offset \d: .* below offset 4 had been synced.*nothing was changed/);
      t.throws(() => log.append(batchOf('x')), { code: ErrorCode.STORAGE_FAILED });
      await t.rejects(log.raiseTerm(), { code: ErrorCode.STORAGE_FAILED });
      t.same(await allValues(log), values.slice(0, starts.indexOf(inBatch)), 'the batches before it are served');
      t.same(readFileSync(path), changed);
    });
  }
});

t.test('a log that is missing or ends below its recovery point is read-only', async (t) => {
  const folder = await crashed('gone', true);
  const { bytes, starts } = batches(folder);
  await withSegment(folder, bytes.subarray(0, starts[2]), async (log) => {
    t.match(log.problem, /the batches end here, but everything below offset 4 had been synced/);
    t.equal(log.syncedEnd, 2);
  });
  await withSegment(folder, Buffer.alloc(0), async (log) =>
    t.match(log.problem, /offset 0: the batches end here, but/),
  );
  rmSync(join(folder, segment));
  const store = await LogStore.open(runtime, folder);
  t.match((await store.open(1, 0)).problem, /the segment with offset 0 is missing: the folder has no segments/);
  t.same(await (await store.open(1, 0)).read(0, 100), []);
  await store.close();
});

t.test('a bad batch before a later segment is damage, even above the recovery point', async (t) => {
  const folder = join(base, 'later');
  const store = await LogStore.open(runtime, folder, { segmentBytes: 250 });
  const log = await store.create(1, 0);
  for (const value of values) {
    log.append(batchOf(value));
    await synced(log);
  }
  copyFolder(folder, `${folder}.crashed`);
  await store.close();
  const files = readdirSync(join(`${folder}.crashed`, 'data/1/0-1'));
  t.equal(files.filter((name) => name.endsWith('.log')).length, 2);
  const { bytes } = batches(`${folder}.crashed`);
  bytes[bytes.length - 1]! ^= 1;
  await withSegment(`${folder}.crashed`, bytes, async (damaged) => {
    t.match(damaged.problem, /this segment had been fully synced, because a later one exists/);
  });
});

t.test('a bad batch above the recovery point is damage if a later write group is intact', async (t) => {
  const folder = await crashed('rot-above', false);
  const { bytes, starts } = batches(folder);
  for (let at = 0; at < bytes.length; at += 19) {
    const inBatch = starts.findLast((start) => start <= at)!;
    if (at - inBatch >= 4 && at - inBatch < 12) continue;
    const changed = Buffer.from(bytes);
    changed[at]! ^= 0x40;
    await withSegment(folder, changed, async (log, path) => {
      const isLast = inBatch === starts[3];
      t.match(log.problem, isLast ? undefined : /but a later write group at byte \d+, offset \d/, `byte ${at}`);
      const bad = starts.indexOf(inBatch);
      const gaps = isLast ? [] : [`${bad}-${bad + 1}`];
      t.same(await valuesOverGaps(log), { values: values.filter((_, i) => i !== bad), gaps });
      if (!isLast) t.same(readFileSync(path), changed, 'every byte is kept');
    });
  }
  const hole = Buffer.from(bytes).fill(0, starts[1], starts[2]);
  await withSegment(folder, hole, async (log) =>
    t.match(log.problem, /the batch is incomplete.*|the batches end here, but a later/),
  );
});

t.test("bytes after the last batch are truncated, even if a record's value contains a whole batch", async (t) => {
  const folder = await crashed('garbage', false);
  const { bytes, starts } = batches(folder);
  const copied = Buffer.concat([bytes, Buffer.alloc(90, 7), bytes.subarray(starts[1]), Buffer.alloc(17 << 20, 7)]);
  await withSegment(folder, copied, async (log) => {
    t.equal(log.problem, undefined);
    t.same(await allValues(log), values);
  });
});

t.test('a log with a higher term than the journal is read-only', async (t) => {
  const folder = join(base, 'terms');
  const store = await LogStore.open(runtime, folder);
  const log = await store.create(1, 0);
  copyFolder(folder, `${folder}.crashed`);
  await log.raiseTerm();
  log.append(batchOf('x'));
  await synced(log);
  const { bytes } = batches(folder);
  await store.close();
  await withSegment(`${folder}.crashed`, bytes, async (old) => {
    t.match(old.problem, /the log holds term 1, the state journal only 0: the journal is older than the log/);
  });
});

t.test('random bytes in a segment are truncated or make the log read-only', async (t) => {
  const atPoint = await crashed('random', true);
  const above = await crashed('random-above', false);
  const { bytes } = batches(above);
  await fc.assert(
    fc.property(
      fc.uint8Array({ maxLength: 500 }),
      fc.nat(bytes.length),
      fc.boolean(),
      async (noise, at, isPointStored) => {
        const mixed = Buffer.concat([bytes.subarray(0, at), noise, bytes.subarray(at)]);
        await withSegment(isPointStored ? atPoint : above, mixed, async (log) => {
          const found = await allValues(log);
          t.same(found, values.slice(0, found.length));
          t.equal(log.problem === undefined, !isPointStored || found.length === 4);
        });
      },
    ),
    { numRuns: 40 },
  );
});

t.test('a read that finds bit rot fails with DATA_LOSS and names the position', async (t) => {
  const folder = join(base, 'read');
  const store = await LogStore.open(runtime, folder, { tailCacheBytesMax: 1 });
  const log = await store.create(1, 0);
  for (const value of values) {
    log.append(batchOf(value));
    await synced(log);
  }
  const { bytes, starts } = batches(folder);
  bytes[starts[2]! + 90]! ^= 1;
  writeFileSync(join(folder, segment), bytes);
  t.same((await log.read(0, 1)).length, 1);
  try {
    await log.read(2, 1_000);
    t.fail('the damaged batch was served');
  } catch (error) {
    if (!isTaskdError(error, ErrorCode.DATA_LOSS)) throw error;
    t.equal(error.hint, '2-3');
    t.match(error.message, /from offset 2 to 2 are gone \(.*000\.log, byte \d+\); resume reading at offset 3/);
  }
  t.equal(valuesIn(await log.read(3, 1_000)).base, 3, 'reading can continue after the gap');
  t.same(await valuesOverGaps(log), { values: ['one', 'two', 'four'], gaps: ['2-3'] });
  await store.close();
});

/** Writes a log with several segments, and leaves it open. `paths` are those of the segments. */
async function withSegments(folder: string): Promise<{ store: LogStore; log: PartitionLog; paths: string[] }> {
  const store = await LogStore.open(runtime, folder, { segmentBytes: 4_096 });
  const log = await store.create(1, 0);
  for (let i = 0; i < 20; i++) {
    log.append(batchOf(String(i).padEnd(600)));
    await synced(log);
  }
  const logFolder = dirname(join(folder, segment));
  const names = readdirSync(logFolder).filter((name) => name.endsWith('.log'));
  return { store, log, paths: names.sort().map((name) => join(logFolder, name)) };
}

t.test('a trimmed segment that returns after a power loss is not taken for damage', async (t) => {
  const folder = join(base, 'trimmed');
  const { store, log, paths } = await withSegments(folder);
  const first = readFileSync(paths[0]!);
  const start = Number(basename(paths.at(-1)!, '.log'));
  await log.trimTo(start);
  t.equal(log.keeper.state.recoveryPoint, start, 'recovery would begin in the segment before the start');
  t.notOk(existsSync(paths[1]!), 'the second segment stays deleted');
  await withSegment(folder, first, async (again) => {
    t.strictSame([again.problem, await allValues(again)], [undefined, await allValues(log)]);
  });
  await store.close();
});

t.test('an accepted gap stays accepted if a scan of the headers stops inside it', async (t) => {
  const folder = join(base, 'accepted');
  const { store, paths } = await withSegments(folder);
  await store.close();
  const { bytes, starts } = batches(folder);
  // The scan passes the damaged body of the second batch, and stops at the header of the third.
  bytes.fill(0xff, starts[2]! - 10, starts[2]! + 40);
  const gap = { from: 1, to: 3, segmentBase: 0, position: starts[1]!, resume: starts[3]! };
  const logFolder = dirname(paths[0]!);
  await writeGaps(runtime.files, logFolder, [gap]);
  for (const name of readdirSync(logFolder).filter(isIndexName)) rmSync(join(logFolder, name));
  await withSegment(folder, bytes, async (log) => {
    t.equal(valuesIn(await log.read(3, 1)).base, 3);
    t.strictSame(log.gaps, [{ ...gap, isGivenUp: true }]);
  });
});
