/**
 * Simulates a power loss after each file operation of a log. Tries many possible contents of the disk, and compares
 * each recovered log with what had been promised before the power loss.
 */

import { silentLogger } from '../../../src/base/logger.js';
import type { Runtime } from '../../../src/runtime/runtime.js';
import { SeededRandom } from '../../../src/runtime/seeded-random.js';
import { recordContent } from '../../../src/storage/batch/blank.js';
import { LogStore } from '../../../src/storage/log/log-store.js';
import { OffsetSet } from '../../../src/storage/log/offset-set.js';
import type { PartitionLog } from '../../../src/storage/log/partition-log.js';
import t from '../../support/tap.js';
import { type Image, TracedFiles } from '../../support/traced-files.js';
import { batchOf, blanked, valuesIn } from './batches.js';

/**
 * Each unsynced sector, size or name may survive the power loss. If there are up to `exhaustiveBits` of them, try all
 * combinations. If there are more, try `draws` random combinations.
 */
const exhaustiveBits = 6;
const draws = 6;
const options = { segmentBytes: 2_000, tailCacheBytesMax: 1 << 20 };

/** A runtime with these `files`, whose timers fire only when the test fires them. */
function runtimeOver(files: TracedFiles): { runtime: Runtime; fireTimers: () => void } {
  let timers: (() => void)[] = [];
  let nowMs = 1_000;
  const clock: Runtime['clock'] = {
    monotonicMs: () => ++nowMs,
    wallMs: () => 1_700_000_000_000 + nowMs,
    timer: (_delayMs, callback) => {
      timers.push(callback);
      return {
        cancel: () => {
          timers = timers.filter((each) => each !== callback);
        },
      };
    },
    defer: (callback) => void setImmediate(callback),
  };
  const process: Runtime['process'] = {
    pid: 1,
    hostName: 'here',
    busyMs: () => 0,
    onStop: () => {},
    halt: () => process.exit(1),
    exit: () => {
      throw new Error('the process was ended');
    },
  };
  const net = undefined as unknown as Runtime['net'];
  const random = new SeededRandom(7);
  const fireTimers = (): void => {
    for (const callback of timers.splice(0)) callback();
  };
  return { runtime: { clock, files, random, process, net, logger: silentLogger }, fireTimers };
}

/** What was promised after `operations` file operations. */
interface Promised {
  readonly operations: number;
  /** All values that may be in the log, by offset. Those below `end` must be in it. */
  readonly values: readonly string[];
  readonly end: number;
  readonly start: number;
  /** The end of a running truncation. The log may already end here. */
  readonly truncationEnd: number | undefined;
  /** The offsets that a running `blank` may have blanked already. */
  readonly blanking?: readonly number[];
}

/** Performs all kinds of operations on a log. Calls `promise` whenever the log promises something new. */
async function live(files: TracedFiles, promise: (now: Omit<Promised, 'operations'>) => void): Promise<void> {
  const { runtime, fireTimers } = runtimeOver(files);
  let values: string[] = [];
  let end = 0;
  let start = 0;
  let truncationEnd: number | undefined;
  let blanking: number[] = [];
  const report = (): void => promise({ values: [...values], end, start, truncationEnd, blanking });
  const append = async (log: PartitionLog, ...sizes: number[]): Promise<void> => {
    for (const size of sizes) {
      values.push(`${values.length}:`.padEnd(size, String.fromCharCode(97 + (values.length % 26))));
      log.append(batchOf(values.at(-1)!));
    }
    report();
    await new Promise<void>((resolve) => {
      log.onSynced = (syncedEnd) => {
        end = syncedEnd;
        report();
        if (syncedEnd === log.logEnd) resolve();
      };
    });
  };
  let store = await LogStore.open(runtime, '/d', options);
  let log = await store.create(1, 0);
  await append(log, 40);
  await append(log, 300, 600, 60);
  fireTimers();
  await append(log, 900, 20, 700);
  await append(log, 500, 500);
  await store.close();
  store = await LogStore.open(runtime, '/d', options);
  log = await store.open(1, 0);
  await log.raiseTerm();
  await append(log, 400, 400);
  await log.saveSnapshot(log.syncedEnd, Buffer.from('what is known'));
  start = 3;
  report();
  await log.trimTo(3);
  await append(log, 1_200, 30);
  fireTimers();
  await append(log, 30, 900, 1_500, 10);
  truncationEnd = log.logEnd - 3;
  end = truncationEnd;
  report();
  await log.truncateTo(truncationEnd);
  values = values.slice(0, truncationEnd);
  truncationEnd = undefined;
  report();
  await append(log, 640, 30);
  // In a full segment and in the last one, which gets more batches during the copy.
  blanking = [5, log.logEnd - 2];
  report();
  const offsets = new OffsetSet(0);
  for (const offset of blanking) offsets.add(offset);
  await log.blank({ offsets, fields: recordContent, pace: () => append(log, 4) });
  values = values.map((value, offset) => (offsets.has(offset) ? blanked : value));
  blanking = [];
  report();
  await append(log, 30);
  await store.close();
  report();
}

async function recovered(image: Image): Promise<{ files: TracedFiles; log: PartitionLog | undefined }> {
  const files = new TracedFiles(image);
  const store = await LogStore.open(runtimeOver(files).runtime, '/d', options);
  if (store.replicas().length === 0) return { files, log: undefined };
  const log = await store.open(1, 0);
  if (log.problem !== undefined) throw new Error(`damaged: ${log.problem}`);
  return { files, log };
}

/** Throws if the log lacks a promised value, or has a value that was never appended. */
async function check(log: PartitionLog | undefined, before: Promised, after: Promised): Promise<void> {
  if (log === undefined) {
    if (before.end > 0) throw new Error('the log is gone');
    return;
  }
  const mustEnd = Math.min(before.end, after.end);
  if (log.syncedEnd < mustEnd) throw new Error(`ends at ${log.syncedEnd}, ${mustEnd} was promised`);
  if (log.logStart > after.start) throw new Error(`begins at ${log.logStart}`);
  for (let offset = log.logStart; offset < log.syncedEnd;) {
    const { base, values } = valuesIn(await log.read(offset, 1 << 20));
    for (const [i, value] of values.entries()) {
      const known = [before.values[base + i], after.values[base + i]];
      if (before.blanking?.includes(base + i)) known.push(blanked);
      if (!known.includes(value)) throw new Error(`offset ${base + i} holds "${value.slice(0, 20)}"`);
    }
    offset = base + values.length;
  }
}

t.test(
  'power loss after any operation, keeping any part of the unsynced data: the log still has what was promised',
  async (t) => {
    const files = new TracedFiles();
    const promises: Promised[] = [{ operations: 0, values: [], end: 0, start: 0, truncationEnd: undefined }];
    await live(files, (now) => promises.push({ ...now, operations: files.trace.length }));
    const random = new SeededRandom(3);
    const at = (operations: number): Promised => promises.findLast((each) => each.operations <= operations)!;
    let images = 0;
    let nested = 0;
    for (let done = 0; done <= files.trace.length; done++) {
      const [before, after] = [at(done), at(done + 1)];
      for (const image of files.images(done, exhaustiveBits, draws, () => random.unit())) {
        images++;
        try {
          const first = await recovered(image);
          await check(first.log, before, after);
          if (random.below(12) > 0) continue;
          // A second power loss, during the recovery.
          const again = random.below(first.files.trace.length + 1);
          for (const second of first.files.images(again, 3, 4, () => random.unit())) {
            nested++;
            await check((await recovered(second)).log, before, after);
          }
        } catch (error) {
          const operation = JSON.stringify(files.trace[done], (key, value) => (key === 'bytes' ? '…' : value));
          throw new Error(`image ${images}, ${done} operations done, next ${operation}: ${String(error)}`);
        }
      }
    }
    t.ok(files.trace.length > 60 && images > 400 && nested > 50, `${files.trace.length} ${images} ${nested}`);
    t.comment(`${files.trace.length} operations, ${images} states of the disk, ${nested} after a crash in recovery`);
  },
);
