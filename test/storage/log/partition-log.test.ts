import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ErrorCode, Retry } from '../../../src/base/errors.js';
import { releaseFor } from '../../../src/model/releases.js';
import { FileError, type FileHandle } from '../../../src/runtime/files.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { matchesLocalCheck, readBatch } from '../../../src/storage/batch/header.js';
import { readJournal } from '../../../src/storage/log/journal-scan.js';
import { LogStore } from '../../../src/storage/log/log-store.js';
import { copyFolder } from '../../support/copy-folder.js';
import fc from '../../support/seeded-check.js';
import t from '../../support/tap.js';
import { allValues, batchOf, synced, valuesIn } from './batches.js';
import { FixedRuntime } from './fixed-runtime.js';

const runtime = new FixedRuntime();
const base = mkdtempSync(join(tmpdir(), 'taskd-partition-log-'));
t.teardown(() => rmSync(base, { recursive: true, force: true }));
let folders = 0;
const newFolder = (): string => join(base, String(++folders));

t.test('appended batches can be read from memory and from disk, after rolls and restarts', async (t) => {
  const steps = fc.array(
    fc.oneof(
      { weight: 8, arbitrary: fc.array(fc.string({ maxLength: 600 }), { minLength: 1, maxLength: 5 }) },
      { weight: 2, arbitrary: fc.constant('sync' as const) },
      { weight: 1, arbitrary: fc.constant('close' as const) },
      { weight: 1, arbitrary: fc.constant('kill' as const) },
    ),
    { maxLength: 40 },
  );
  await fc.assert(
    fc.property(steps, fc.integer({ min: 100, max: 4_000 }), async (steps, bytesMax) => {
      let folder = newFolder();
      const options = { segmentBytes: 3_000, tailCacheBytesMax: 40_000 };
      let store = await LogStore.open(runtime, folder, options);
      let log = await store.create(7, 3);
      await log.raiseTerm();
      const expected: string[] = [];
      for (const step of steps) {
        runtime.wallMs += 5 - (expected.length % 9);
        if (step === 'sync') await synced(log);
        else if (step === 'close' || step === 'kill') {
          await synced(log);
          // A copy of the open files is in the same state as after a kill: the log has no clean end.
          const copy = newFolder();
          if (step === 'kill') copyFolder(folder, copy);
          await store.close();
          if (step === 'kill') folder = copy;
          store = await LogStore.open(runtime, folder, options);
          log = await store.open(7, 3);
          t.equal(log.problem, undefined);
          await log.raiseTerm();
        } else {
          t.equal(log.append(batchOf(...step)), expected.length);
          expected.push(...step);
        }
      }
      await synced(log);
      t.equal(log.syncedEnd, expected.length);
      t.same(await allValues(log, bytesMax), expected);
      for (let offset = 0; offset < expected.length; offset += 7) {
        const read = valuesIn(await log.read(offset, bytesMax));
        t.ok(read.base <= offset && read.base + read.values.length > offset);
      }
      await store.close();
    }),
    { numRuns: 12 },
  );
});

t.test('a read returns at most bytesMax, but at least one batch', async (t) => {
  const folder = newFolder();
  for (const tailCacheBytesMax of [1 << 20, 1]) {
    const store = await LogStore.open(runtime, join(folder, String(tailCacheBytesMax)), { tailCacheBytesMax });
    const log = await store.create(1, 0);
    for (let i = 0; i < 300; i++) log.append(batchOf(`${i}`.padEnd(i === 100 ? 50_000 : 100, '.')));
    await synced(log);
    const one = batchOf(''.padEnd(100, '.')).length;
    t.equal(
      (await log.read(0, 10)).reduce((sum, each) => sum + each.length, 0),
      one,
    );
    t.equal(
      (await log.read(0, 5 * one + 3)).reduce((sum, each) => sum + each.length, 0),
      5 * one,
    );
    t.equal(valuesIn(await log.read(100, 10)).values[0]!.length, 50_000);
    t.equal(valuesIn(await log.read(99, 5 * one)).values.length, 1, 'the large batch after it does not fit');
    t.same(await log.read(300, 10), []);
    for (const offset of [-1, 301]) {
      await t.rejects(log.read(offset, 10), { code: ErrorCode.OFFSET_OUT_OF_RANGE });
    }
    t.equal(log.readHot(0, 10) !== undefined, tailCacheBytesMax > 1);
    for (const offset of [0, 1, 99, 100, 101, 299, 300]) {
      const whole = log.readHot(offset, Number.POSITIVE_INFINITY)?.reduce((sum, each) => sum + each.length, 0);
      t.equal(log.hotBytes(offset), whole, `bytes from ${offset} on`);
    }
    t.throws(() => log.hotBytes(301), { code: ErrorCode.OFFSET_OUT_OF_RANGE });
    await store.close();
  }
});

t.test("unsynced batches can't be read", async (t) => {
  const store = await LogStore.open(runtime, newFolder());
  const log = await store.create(1, 0);
  log.append(batchOf('a'));
  t.equal(log.logEnd, 1);
  t.equal(log.syncedEnd, 0);
  t.same(await log.read(0, 1_000), []);
  t.throws(() => log.readHot(1, 1_000), { code: ErrorCode.OFFSET_OUT_OF_RANGE });
  await synced(log);
  t.same(valuesIn(await log.read(0, 1_000)).values, ['a']);
  await store.close();
});

t.test('append timestamps never decrease, and offsetForTime finds them', async (t) => {
  const folder = newFolder();
  let store = await LogStore.open(runtime, folder, { segmentBytes: 500 });
  let log = await store.create(1, 0);
  const start = (runtime.wallMs = 1_800_000_000_000);
  const times: number[] = [];
  for (let i = 0; i < 60; i++) {
    runtime.wallMs = start + (i % 10 === 5 ? i - 7 : i) * 10;
    log.append(batchOf(`${i}`));
    times.push(log.lastTimestampMs);
    if (i % 13 === 0) await synced(log);
  }
  await synced(log);
  t.same(
    times,
    [...times].sort((a, b) => a - b),
  );
  for (const reopened of [false, true]) {
    if (reopened) {
      await store.close();
      store = await LogStore.open(runtime, folder, { segmentBytes: 500 });
      log = await store.open(1, 0);
      t.equal(log.lastTimestampMs, times.at(-1));
    }
    for (let ms = start - 15; ms < start + 620; ms += 5) {
      const first = times.findIndex((each) => each >= ms);
      t.equal(await log.offsetForTime(ms), first < 0 ? 60 : first);
    }
  }
  await store.close();
});

for (const [name, stepMs] of [
  ['ahead by 8 days', 8 * 86_400_000],
  ['ahead by 2 years', 730 * 86_400_000],
  ['behind by an hour', -3_600_000],
] as const) {
  t.test(`a clock that was ${name} for a while: timestamps and offsetForTime are right afterwards`, async (t) => {
    const folder = newFolder();
    const store = await LogStore.open(runtime, folder, { segmentBytes: 5_000 });
    const log = await store.create(1, 0);
    const start = (runtime.wallMs = 1_800_000_000_000);
    /** A record each minute; the clock is wrong from record 20 to 29. */
    for (let i = 0; i < 60; i++) {
      runtime.wallMs = start + i * 60_000 + (i >= 20 && i < 30 ? stepMs : 0);
      log.append(batchOf(`${i}`));
      t.equal(log.lastTimestampMs, runtime.wallMs);
      await synced(log);
    }
    // As after a crash: the end of the log is found by a scan.
    const copy = newFolder();
    copyFolder(folder, copy);
    const recovered = await LogStore.open(runtime, copy, { segmentBytes: 5_000 });
    for (const each of [log, await recovered.open(1, 0)]) {
      t.equal(each.problem, undefined);
      t.equal(each.syncedEnd, 60);
      for (const i of [0, 7, 19, 30, 31, 45, 59]) t.equal(await each.offsetForTime(start + i * 60_000), i);
      // The true times of the records 20 to 29 are unknown.
      t.equal(await each.offsetForTime(start + 25 * 60_000), stepMs > 0 ? 20 : 30);
      t.equal(await each.offsetForTime(runtime.wallMs + 1), 60, 'the end');
    }
    await recovered.close();
    await store.close();
  });
}

t.test('offsetForTime ignores a new segment that has no file yet', async (t) => {
  const store = await LogStore.open(runtime, newFolder(), { segmentBytes: 300 });
  const log = await store.create(1, 0);
  log.append(batchOf('a'.padEnd(200, '.')));
  await synced(log);
  log.append(batchOf('b'.padEnd(200, '.')));
  t.equal(await log.offsetForTime(log.lastTimestampMs + 1), 1);
  await store.close();
});

t.test(
  'the marker of a clean shutdown is cleared on open, and trusted only if it matches the last segment',
  async (t) => {
    const folder = newFolder();
    let store = await LogStore.open(runtime, folder);
    let log = await store.create(1, 0);
    log.append(batchOf('a'));
    await store.close();
    const hasCleanEnd = (): boolean => {
      const files = ['state.0', 'state.1'].map((name) => readFileSync(join(folder, name)));
      const reading = readJournal(files, Buffer.from(store.diskId, 'hex'));
      if (typeof reading === 'string') throw new Error(reading);
      return reading.newest.states[0]!.clean !== undefined;
    };
    t.ok(hasCleanEnd());
    store = await LogStore.open(runtime, folder);
    t.ok(hasCleanEnd(), 'kept for a log that is not opened');
    log = await store.open(1, 0);
    t.notOk(hasCleanEnd(), 'gone before the first append');
    t.equal(log.logEnd, 1);
    await store.close();
    const path = join(folder, 'data/1/0-1/00000000000000000000.log');
    writeFileSync(path, Buffer.concat([readFileSync(path), Buffer.from('more')]));
    runtime.warnings.length = 0;
    store = await LogStore.open(runtime, folder);
    log = await store.open(1, 0);
    t.equal(log.problem, undefined);
    t.match(
      runtime.warnings,
      [{ fields: { bytes: 4, fromOffset: 1 } }],
      'the size differs, so the log is read and truncated, with a warning',
    );
    await store.close();
  },
);

t.test('each batch has a valid localCheck, and the batches of one turn form one write group', async (t) => {
  const folder = newFolder();
  const store = await LogStore.open(runtime, folder);
  const log = await store.create(1, 0);
  log.append(batchOf('first'));
  await synced(log);
  for (const value of ['b', 'c', 'd']) log.append(batchOf(value));
  await store.close();
  const bytes = readFileSync(join(folder, 'data/1/0-1/00000000000000000000.log'));
  const reading = readJournal(
    [readFileSync(join(folder, 'state.0')), readFileSync(join(folder, 'state.1'))],
    Buffer.from(store.diskId, 'hex'),
  );
  if (typeof reading === 'string') throw new Error(reading);
  const starts: number[] = [];
  for (let at = 0; at < bytes.length;) {
    const header = readBatch(bytes, at);
    if (typeof header === 'string') throw new Error(header);
    t.ok(matchesLocalCheck(header, reading.newest.states[0]!.salt, 0, at));
    starts.push(at - header.groupStart);
    at += header.length;
  }
  t.equal(starts[0], 0);
  t.same(new Set(starts.slice(1)), new Set([starts[1]!]), 'three batches of one turn are one group');
  t.not(starts[1], 0);
});

/** Wraps the real file system. `injectFault` runs before a segment is created, written or synced, and may throw. */
function failing(injectFault: (operation: 'write' | 'sync' | 'open') => void): Runtime {
  const { clock, random, net, process, logger } = runtime;
  const files = Object.create(runtime.files) as Runtime['files'];
  files.open = async (path, mode) => {
    if (!path.endsWith('.log')) return runtime.files.open(path, mode);
    if (mode === 'create') injectFault('open');
    const handle = await runtime.files.open(path, mode);
    const wrapped = Object.create(handle) as FileHandle;
    for (const name of ['read', 'truncate', 'size', 'close'] as const) {
      (wrapped as unknown as Record<string, unknown>)[name] = handle[name].bind(handle);
    }
    wrapped.write = async (chunks, position) => {
      injectFault('write');
      await handle.write(chunks, position);
      if (handle.isThrough) injectFault('sync');
    };
    wrapped.dataSync = async () => {
      injectFault('sync');
      await handle.dataSync();
    };
    return wrapped;
  };
  for (const name of ['list', 'exists', 'makeFolder', 'syncFolder', 'lock', 'remove', 'rename'] as const) {
    (files as unknown as Record<string, unknown>)[name] = (runtime.files[name] as () => unknown).bind(runtime.files);
  }
  return { clock, random, net, process, logger, files };
}

t.test('a failed write or sync is reported once, and all later appends are refused', async (t) => {
  for (const broken of ['write', 'sync'] as const) {
    let isBroken = false;
    const folder = newFolder();
    const store = await LogStore.open(
      failing((operation) => {
        if (isBroken && operation === broken) throw new FileError('EIO', 'x.log');
      }),
      folder,
    );
    const log = await store.create(1, 0);
    log.append(batchOf('kept'));
    await synced(log);
    isBroken = true;
    log.append(batchOf('lost'));
    const error = await new Promise<unknown>((resolve) => {
      log.onFailed = resolve;
      log.onSynced = () => t.fail('acknowledged');
    });
    t.match(error, { code: ErrorCode.STORAGE_FAILED });
    isBroken = false;
    log.onFailed = () => t.fail('onFailed was called twice');
    t.throws(() => log.append(batchOf('more')), { code: ErrorCode.STORAGE_FAILED });
    t.match(log.problem, /could not be written.*repair the disk/);
    t.same(await allValues(log), ['kept']);
    await store.close();
    const again = await LogStore.open(runtime, folder);
    t.equal((await allValues(await again.open(1, 0)))[0], 'kept');
    await again.close();
  }
});

t.test(
  'full disk or too many open files: appends are refused until the shortage ends, and nothing is lost',
  async (t) => {
    let isFull = false;
    let code: 'ENOSPC' | 'EMFILE' = 'ENOSPC';
    let writes = 0;
    const full = failing((operation) => {
      if (isFull && operation !== 'sync') {
        writes++;
        throw new FileError(code, 'x.log');
      }
    });
    const timers: (() => void)[] = [];
    const clock = {
      ...runtime.clock,
      timer: (_delayMs: number, callback: () => void) => {
        timers.push(callback);
        return { cancel() {} };
      },
    };
    const folder = newFolder();
    const store = await LogStore.open({ ...full, clock }, folder, { segmentBytes: 300 });
    const log = await store.create(1, 0);
    const expected: string[] = [];
    const append = (value: string): void => {
      log.append(batchOf(value));
      expected.push(value);
    };
    append('before'.padEnd(200, '.'));
    await synced(log);
    for (let round = 0; round < 4; round++) {
      isFull = true;
      code = round % 2 === 0 ? 'ENOSPC' : 'EMFILE';
      writes = 0;
      timers.length = 0;
      append(`waits ${round}`.padEnd(200, '.'));
      while (timers.length === 0) await new Promise(setImmediate);
      t.throws(() => log.append(batchOf('refused')), { code: ErrorCode.STORAGE_FULL, retry: Retry.AFTER });
      t.equal(writes, 2);
      t.equal(log.problem, undefined);
      isFull = false;
      const done = synced(log);
      for (const callback of timers) callback();
      await done;
      append(`goes on ${round}`);
      await synced(log);
    }
    t.same(await allValues(log), expected);
    await store.close();
    const again = await LogStore.open(runtime, folder);
    t.same(await allValues(await again.open(1, 0)), expected);
    await again.close();
  },
);

t.test('appends are refused while too many bytes wait for the disk', async (t) => {
  const store = await LogStore.open(runtime, newFolder());
  const log = await store.create(1, 0);
  const large = batchOf(''.padEnd(4_000_000, '.'));
  t.throws(
    () => {
      for (;;) log.append(large);
    },
    { code: ErrorCode.BUSY, retry: Retry.AFTER },
  );
  await synced(log);
  t.ok(log.logEnd >= 16, 'at least 16 batches were accepted first');
  log.append(large);
  await synced(log);
  t.equal((await log.read(log.logEnd - 1, 1))[0]!.length, large.length);
  t.equal((await log.read(0, 1))[0]!.length, large.length, 'from the file');
  await store.close();
});

t.test('the formats of segments and the state journal are fixed', async (t) => {
  const golden = new FixedRuntime();
  const folder = newFolder();
  const store = await LogStore.open(golden, folder, { clusterId: 'golden', newNeeds: releaseFor(30) });
  const log = await store.create(258, 3);
  await log.raiseTerm();
  log.append(batchOf('one', 'two'));
  await synced(log);
  golden.wallMs += 10;
  log.append(batchOf('three'));
  log.append(batchOf('four'));
  await store.close();
  const files: Record<string, string> = {
    meta: 'meta-2',
    'state.0': 'journal',
    'data/258/3-1/00000000000000000000.log': 'segment',
  };
  for (const [name, saved] of Object.entries(files)) {
    const bytes = readFileSync(join(folder, name));
    const path = join('test', 'golden', `${saved}.hex`);
    const hex = toLines(bytes);
    t.equal(hex, readFileSync(path, 'utf8'), `${name} is as ${path} says`);
  }
});

/** Hex dump with 16 bytes per line, without the preallocated zeros at the end. */
function toLines(bytes: Buffer): string {
  let end = bytes.length;
  while (end > 0 && bytes[end - 1] === 0) end--;
  const lines: string[] = [];
  for (let at = 0; at < end; at += 16) lines.push(bytes.subarray(at, at + 16).toString('hex'));
  return `${lines.join('\n')}\n`;
}
