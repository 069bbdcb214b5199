/**
 * Frees the disk space of a shard's log while the broker's disk is short of space. The usual rounds of cleaner.ts can't do
 * that: they wait for the log to grow, copy the payloads of all ended runs, and write all copies before they delete
 * anything. A *pass* of the reclaimer has these steps:
 *
 * 1. Measure the *garbage*: the bytes of the log that the state doesn't refer to.
 * 2. Write a RunsForgotten record, which turns the records of ended runs into garbage. It forgets the runs that users have
 *    cancelled, purged or deleted. If that isn't enough, or if the last sweep had no room for its copies, it also forgets
 *    the older half of the other ended runs. Dead letters and unfinished runs always stay.
 * 3. If there is enough garbage, *sweep* the log: move its start up to a new checkpoint, in steps. Each step copies only
 *    as many records as fit into a part of the free space, and trims the log before the next step begins. So a sweep
 *    needs room for one checkpoint and one step, however much the log holds.
 *
 * Each step is safe against a crash, like a round of the cleaner. A sweep leaves a single checkpoint in the log.
 */

import type { DiskPressure } from '../../../base/disk-pressure.js';
import { filtered, lastAtMost } from '../../../base/number-list.js';
import { eachOf, type Sliced } from '../../../base/sliced.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Runtime } from '../../../runtime/runtime.js';
import type { Forgettable } from '../core/derived/needed-records.js';
import type { LogRewrite } from './log-rewrite.js';
import { RecordSizes } from './record-sizes.js';
import type { ShardDriver } from './shard-driver.js';

const MIB = 1024 * 1024;

/** A run isn't forgotten for this long after its end, so that a client that waits for it gets its answer. */
const graceMs = 2_000;
/** A step may use this share of the room. Running runs and other schedulers need the rest. */
const stepShare = 1 / 3;
const stepBytesMax = 256 * MIB;
/** About what a run takes in a checkpoint, and in the records that the state doesn't refer to. */
const runBytes = 32;

export interface ReclaimerHost {
  /** The size of the logs of all shards. */
  logBytes(): number;
  /** The history has all runs that ended before this offset. */
  historyEnd(): number;
  /** See `HistoryWriter.hasAllEvictedRuns`. */
  hasHistory(): boolean;
}

/** Lives for one shortage, and for one epoch of the shard. */
export class Reclaimer {
  readonly #runtime: Runtime;
  readonly #driver: ShardDriver;
  readonly #rewrite: LogRewrite;
  readonly #host: ReclaimerHost;
  readonly #sizes: RecordSizes;
  /** The end of the log at `atMs`. It becomes `#oldEnd` after `graceMs`. */
  #sample: { readonly offset: number; readonly atMs: number };
  #oldEnd = 0;
  /** What the last pass that found nothing to do was based on. */
  #idleAt = '';
  /** True if the last sweep had no room for its copies. The garbage can't be freed until there is less to copy. */
  #isStuck = false;
  /** The last known state of the disk while it was short. */
  #room: DiskPressure | undefined;

  constructor(runtime: Runtime, driver: ShardDriver, rewrite: LogRewrite, host: ReclaimerHost) {
    this.#runtime = runtime;
    this.#driver = driver;
    this.#rewrite = rewrite;
    this.#host = host;
    this.#sizes = new RecordSizes(runtime.clock, driver.records);
    this.#sample = { offset: driver.core.nextOffset, atMs: runtime.clock.monotonicMs() };
  }

  async pass(pressure: DiskPressure): Promise<void> {
    const { core } = this.#driver;
    const { space } = core.checkpoints;
    this.#room = pressure;
    const nowMs = this.#runtime.clock.monotonicMs();
    if (nowMs - this.#sample.atMs >= graceMs) {
      this.#oldEnd = this.#sample.offset;
      this.#sample = { offset: core.nextOffset, atMs: nowMs };
    }
    // The least gain that is worth any work.
    const unitBytes = Math.min(pressure.minFreeBytes / 64, 8 * MIB);
    // A low disk takes no history, so waiting for the history would never end.
    if (!pressure.wasLow && !this.#host.hasHistory()) return;
    const endedBefore = pressure.wasLow ? this.#oldEnd : Math.min(this.#oldEnd, this.#host.historyEnd());
    const roomUnits = Math.round(pressure.roomBytes / unitBytes);
    const basis = [core.nextOffset, endedBefore, pressure.wasLow, roomUnits, this.#isStuck].join();
    if (space.keptBytes < unitBytes || basis === this.#idleAt) return;

    const needed = await this.#rewrite.needed();
    await this.#sizes.learn(needed);
    let copiedBytes = await this.#sizes.sum(needed);
    const garbageBytes = (): number => space.keptBytes - copiedBytes - (space.checkpoint?.bytes ?? 0);
    if (await this.#forget(pressure, endedBefore, garbageBytes(), unitBytes))
      copiedBytes = await this.#sizes.sum(await this.#rewrite.needed());
    // A low disk accepts work again after an eighth of the minimum, so that much is worth any amount of copying.
    const worthBytes = Math.max(unitBytes, Math.min(copiedBytes, pressure.minFreeBytes) / 8);
    // Don't copy much for runs that were deleted a moment ago, and will be forgotten soon.
    const isEarly = async (): Promise<boolean> =>
      (await this.#sizes.sum((await this.#forgettable(Number.POSITIVE_INFINITY)).deleted.offsets)) >
      Math.max(copiedBytes / 2, garbageBytes());
    const isWorthwhile = garbageBytes() >= worthBytes && !(await isEarly());
    this.#isStuck = isWorthwhile && !(await this.sweep(pressure));
    if (!isWorthwhile || this.#isStuck) this.#idleAt = basis;
  }

  #forgettable(endedBefore: number): Promise<Forgettable> {
    const { standstill, core } = this.#driver;
    return standstill.during('lowDisk', () => this.#rewrite.inSlices(core.checkpoints.forgettable(endedBefore)));
  }

  /** Resolves with true if runs were forgotten. */
  async #forget(
    pressure: DiskPressure,
    endedBefore: number,
    garbageBytes: number,
    unitBytes: number,
  ): Promise<boolean> {
    const { shard } = this.#driver;
    const { wasLow, missingBytes, sparedBytes } = pressure;
    const { deleted, others, halfAt } = await this.#forgettable(endedBefore);
    const bytesOf = async ({ count, offsets }: typeof deleted): Promise<number> =>
      count * runBytes + (await this.#sizes.sum(offsets));
    const deletedBytes = await bytesOf(deleted);
    const otherBytes = await bytesOf(others);
    // Results are given up only if they are a real part of the trouble. Other programs may have filled the disk.
    const isLarge = wasLow
      ? otherBytes >= 2 * unitBytes && this.#host.logBytes() >= 2 * sparedBytes
      : otherBytes >= sparedBytes;
    const isEnough = garbageBytes + deletedBytes >= missingBytes && !(this.#isStuck && pressure.isLow);
    const before = isLarge && !isEnough ? halfAt : 0;
    if (before === 0 && deletedBytes < unitBytes) return false;
    const value = taskd.RunsForgotten.encode({
      epoch: this.#rewrite.epoch,
      before,
      deletedBefore: endedBefore,
    }).finish();
    await this.#rewrite.append([{ type: taskd.RecordType.RUNS_FORGOTTEN, value }]);
    await this.#rewrite.replayed();
    const isInHistory = Math.max(before, deleted.count > 0 ? endedBefore : 0) <= this.#host.historyEnd();
    const text = 'the disk is short of space: a shard has forgotten ended runs';
    if (isInHistory) this.#runtime.logger.info({ shard }, text);
    else this.#runtime.logger.warn({ shard }, `${text}, and the history may lack some of them`);
    return true;
  }

  /** Step 3. Resolves with false if the room didn't suffice. */
  async sweep(pressure: DiskPressure): Promise<boolean> {
    this.#room ??= pressure;
    // Moving up to the checkpoint that the log already has may make room for the new one.
    if (!(await this.#moveToCheckpoint())) return false;
    // Nothing may be written before the size is known.
    const taken = await this.#rewrite.takeCheckpoint(Number.POSITIVE_INFINITY);
    if (taken.about.bytes > this.#usableBytes) return false;
    await this.#rewrite.writeCheckpoint(taken);
    await this.#rewrite.replayed();
    return this.#moveToCheckpoint();
  }

  async #moveToCheckpoint(): Promise<boolean> {
    const { log, core } = this.#driver;
    const { space } = core.checkpoints;
    const asOf = space.checkpoint?.asOf ?? 0;
    if (space.base >= asOf) return true;
    const needed = await this.#rewrite.needed();
    await this.#sizes.learn(needed);
    while (space.base < asOf) {
      const base = await this.#rewrite.inSlices(this.#nextBase(needed, space.basesUpTo(asOf)));
      if (base === undefined) return false;
      const moved = await this.#rewrite.inSlices(filtered(needed, (offset) => space.placeOf(offset) < base));
      // A later sweep must move each batch in one step, perhaps with nothing but the kept room.
      await this.#rewrite.moveBase(base, moved, true, this.#room!.keptBytes / 4);
      await this.#rewrite.replayed();
      if (space.base !== base) throw new Error(`the new start ${base} of the log has not taken effect`);
      await log.trimBefore(base);
    }
    return true;
  }

  /** Returns the highest of the sorted `bases` whose copies fit into a step, or undefined if none fits on the disk. */
  *#nextBase(needed: Float64Array, bases: readonly number[]): Sliced<number | undefined> {
    const { space } = this.#driver.core.checkpoints;
    /** For each base, the bytes between it and the base before it. */
    const bytes = new Float64Array(bases.length + 1);
    yield* eachOf(needed, (offset) => {
      bytes[lastAtMost(bases, space.placeOf(offset)) + 1]! += this.#sizes.of(offset);
    });
    const usableBytes = this.#usableBytes;
    let sum = bytes[0]!;
    if (sum > usableBytes) return undefined;
    // A step shouldn't be what makes the disk low.
    const { pressure } = this.#driver.log;
    const spareBytes = pressure?.isLow === false ? pressure.minFreeBytes - pressure.missingBytes : stepBytesMax;
    const stepBytes = Math.max(sum, Math.min(usableBytes * stepShare, spareBytes, stepBytesMax));
    let last = 0;
    while (last + 1 < bases.length && (sum += bytes[last + 1]!) <= stepBytes) last++;
    return bases[last];
  }

  /** The room for cleaning. It leaves some for the deletions that may be needed to get on. */
  get #usableBytes(): number {
    const { pressure } = this.#driver.log;
    if (pressure !== undefined) this.#room = pressure;
    const { roomBytes, keptBytes, missingBytes } = this.#room!;
    // If the shortage has ended, at least `missingBytes` were freed.
    return Math.max(0, roomBytes - keptBytes / 2 + (pressure === undefined ? missingBytes : 0));
  }
}
