import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type FileRegion, releasePieces } from '../../../src/runtime/file-region.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { readBatch } from '../../../src/storage/batch/header.js';
import { writeGaps } from '../../../src/storage/log/gaps-file.js';
import { LogStore } from '../../../src/storage/log/log-store.js';
import { segmentName } from '../../../src/storage/log/segment.js';
import { SegmentIndexes } from '../../../src/storage/log/segment-indexes.js';
import { SegmentReader } from '../../../src/storage/log/segment-reader.js';
import { temporaryFolder } from '../../support/broker-node.js';
import t from '../../support/tap.js';
import { batchOf, synced } from './batches.js';
import { FixedRuntime } from './fixed-runtime.js';

const runtime = new FixedRuntime();
/** Maximum size of a batch in this test: three values of nearly 6,000 bytes, and a header. */
const batchBytesMax = 18_200;

async function bytesIn(regions: readonly FileRegion[]): Promise<Buffer> {
  const all: Uint8Array[] = [];
  for (const { file, position, length } of regions) {
    const bytes = new Uint8Array(length);
    if ((await file.read(bytes, position)) < length) throw new Error('a region ends beyond its file');
    all.push(bytes);
  }
  return Buffer.concat(all);
}

/** Returns where each batch begins in the bytes, and its offsets. */
function batchesIn(bytes: Uint8Array): { at: number; from: number; to: number }[] {
  const found: { at: number; from: number; to: number }[] = [];
  for (let at = 0; at < bytes.length;) {
    const header = readBatch(bytes, at);
    if (typeof header === 'string') throw new Error(`no batch at ${at} of ${bytes.length}: ${header}`);
    found.push({ at, from: header.baseOffset, to: header.baseOffset + header.recordCount });
    at += header.length;
  }
  return found;
}

t.test('`regions` returns the same batches as `read`, and perhaps some earlier ones', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-segment-reader-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const random = new SeededRandom(3);
  const options = { segmentBytes: 60_000, tailCacheBytesMax: 20_000 };
  let store = await LogStore.open(runtime, folder, options);
  let log = await store.create(7, 3);
  await log.raiseTerm();
  for (let i = 0; i < 150; i++) {
    const values = Array.from({ length: 1 + random.below(3) }, () =>
      'x'.repeat(random.below(random.below(4) * 2_000 + 1)),
    );
    log.append(batchOf(...values));
    if (random.below(3) === 0) await synced(log);
    if (i !== 100) continue;
    await store.close();
    store = await LogStore.open(runtime, folder, options);
    log = (await store.open(7, 3))!;
    await log.raiseTerm();
  }
  await synced(log);
  for (let i = 0; i < 300; i++) {
    const offset = random.below(log.syncedEnd);
    const bytesMax = 1 + random.below(random.below(2) === 0 ? 500 : 30_000);
    const now = random.below(2) === 0 ? log.regionsNow(offset, bytesMax) : undefined;
    const regions = now ?? (await log.regions(offset, bytesMax));
    const bytes = await bytesIn(regions);
    const batches = batchesIn(bytes);
    const wanted = batches.find(({ to }) => to > offset)!;
    t.ok(wanted.from <= offset, 'the batch that was asked for is there');
    t.ok(wanted.at < 4_096, 'less than 4 KiB comes before it');
    t.ok(bytes.length <= Math.max(bytesMax, 4_096 + batchBytesMax), 'not much more is returned than was requested');
    const read = Buffer.concat(await log.read(offset, bytesMax));
    const both = Math.min(read.length, bytes.length - wanted.at);
    t.ok(both > 0 && read.subarray(0, both).equals(bytes.subarray(wanted.at, wanted.at + both)));
    releasePieces(regions);
  }
  t.same(await log.regions(log.syncedEnd, 100), []);
  await t.rejects(log.regions(log.syncedEnd + 1, 100));
  await store.close();
});

t.test('`eachHeader` does not read in the background, because a new leader waits for it', async (t) => {
  const store = await LogStore.open(runtime, temporaryFolder(t), {});
  const log = await store.create(7, 3);
  log.append(batchOf('y'.repeat(20_000)));
  await synced(log);
  const { bytes } = runtime.files.backgroundReads;
  let headers = 0;
  await log.eachHeader(0, undefined, () => headers++);
  t.same([headers, runtime.files.backgroundReads.bytes], [1, bytes]);
  await store.close();
});

t.test(
  'after a start, recent records are read without a scan, and the segment is still closed after a day',
  async (t) => {
    const folder = temporaryFolder(t);
    const before = await LogStore.open(runtime, folder, {});
    const old = await before.create(7, 3);
    for (let i = 0; i < 100; i++) old.append(batchOf('y'.repeat(1_000)));
    await synced(old);
    await before.close();
    const store = await LogStore.open(runtime, folder, {});
    const log = await store.open(7, 3);
    const offset = log.append(batchOf('new'));
    await synced(log);
    const scans = t.capture(SegmentIndexes.prototype, 'ensure', SegmentIndexes.prototype.ensure);
    releasePieces(await log.regions(offset, 100));
    t.equal(scans().length, 0);
    const rolls = t.capture(log.keeper, 'rollNext');
    const wallMs = runtime.clock.wallMs();
    t.capture(runtime.clock, 'wallMs', () => wallMs + 25 * 3_600_000);
    const reads = t.capture(SegmentReader.prototype, 'firstTimestamp', SegmentReader.prototype.firstTimestamp);
    log.keeper.closeLast();
    await (reads()[0] as { returned: unknown }).returned;
    log.keeper.closeLast();
    t.equal(rolls().length, 1);
    t.equal((await log.read(0, 1)).length, 1);
    t.equal(scans().length, 1, 'an older record needs the scan');
    await store.close();
  },
);

t.test('the file of a trimmed segment is removed after its last region was released', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-segment-reader-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  const store = await LogStore.open(runtime, folder, { segmentBytes: 20_000 });
  const log = await store.create(7, 3);
  await log.raiseTerm();
  for (let i = 0; i < 30; i++) {
    log.append(batchOf('y'.repeat(3_000)));
    await synced(log);
  }
  const path = join(folder, 'data', '7', readdirSync(join(folder, 'data', '7'))[0]!);
  const first = join(path, readdirSync(path).filter((name) => name.endsWith('.log'))[0]!);
  const one = await log.regions(0, 9_000);
  const other = log.regionsNow(3, 9_000)!;
  const before = await bytesIn(one);
  await log.trimTo(25);
  t.ok(existsSync(first));
  await t.rejects(log.regions(0, 9_000));
  t.throws(() => log.regionsNow(0, 9_000));
  t.ok(before.equals(await bytesIn(one)), 'the region can still be read');
  releasePieces(one);
  releasePieces(one);
  // If the log removed the file too early, it would do so during these calls.
  for (let i = 0; i < 20; i++) await runtime.files.exists(first);
  t.ok(existsSync(first), 'the other region still needs the file');
  t.equal(batchesIn(await bytesIn(other))[0]!.from <= 3, true);
  releasePieces(other);
  await store.close();
  t.notOk(existsSync(first));
});

t.test('a search by time skips the gaps of a repair', async (t) => {
  const { length } = batchOf('a');
  // Each segment has three batches. The gaps are the first, middle, last and all batches of the second segment.
  for (const [from, to] of [
    [3, 4],
    [4, 5],
    [5, 6],
    [3, 6],
  ] as const) {
    const folder = temporaryFolder(t);
    let store = await LogStore.open(runtime, folder, { segmentBytes: 3 * length });
    let log = await store.create(7, 3);
    const beganMs = runtime.wallMs;
    for (let i = 0; i < 9; i++) {
      log.append(batchOf('a'));
      await synced(log);
      runtime.pass(1);
    }
    await store.close();
    const path = join(folder, 'data', '7', readdirSync(join(folder, 'data', '7'))[0]!);
    const file = join(path, segmentName(3));
    const [position, end] = [(from - 3) * length, (to - 3) * length];
    writeFileSync(file, readFileSync(file).fill(1, position, end));
    await writeGaps(runtime.files, path, [{ from, to, segmentBase: 3, position, resume: to < 6 ? end : undefined }]);
    store = await LogStore.open(runtime, folder, {});
    log = (await store.open(7, 3))!;
    for (const offset of [1, to + 1, 8]) t.equal(await log.offsetForTime(beganMs + offset), offset);
    const found = await log.offsetForTime(beganMs + to);
    t.ok(found === from || found === to, 'no readable record is skipped');
    await store.close();
  }
});
