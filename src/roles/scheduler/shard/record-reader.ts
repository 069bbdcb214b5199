import { busy, ErrorCode, isTaskdError, notReady, Retry, TaskdError } from '../../../base/errors.js';
import { MemoryPool } from '../../../base/memory-pool.js';
import { lastAtMost } from '../../../base/number-list.js';
import { isAmple, type MemoryLimited, poolBytes } from '../../../base/pool-sizes.js';
import type { Clock } from '../../../runtime/clock.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import type { CommittedBatch, LogSubscription, TaskLog } from '../../../storage/state-machine/task-log.js';
import { copiesIn, type LogSpace } from '../core/tables/log/log-space.js';

/** Maximum number of records that can be requested at the same time. */
export const requestsMax = 100_000;
/**
 * A pass is one sequential read of the log. If the next requested record is more than this many offsets ahead, the pass
 * ends, and a new pass starts at that record.
 */
const gapMax = 4_096;
/** Like `gapMax`, in bytes. The size of the records to skip is estimated from the most recently read batch. */
const gapBytesMax = 1024 * 1024;
/** Maximum number of records in one result of `copies`. */
const copiesMax = 16_384;

/** About the size of the buffer into which a pass reads. */
const passBytes = 1024 * 1024;

/** A pass that may end after this many records begins with a small read. */
const fewRecords = 64;
const firstBytes = 64 * 1024;

/** Maximum number of passes that serve `at` together. */
const widthMax = 8;

/** Maximum number of batches that `justReplayed` searches. */
const replayedMax = 16;

interface Waiting {
  readonly resolve: (record: StoredRecord | undefined) => void;
  readonly reject: (error: TaskdError) => void;
}

/**
 * Reads individual records from a shard's log, to get the arguments, results and errors that are no longer in memory.
 * All records that are requested in one turn of the event loop are read in one pass, in the order of their offsets.
 * Records that are requested during a pass are read in the next pass. So a backlog of runs is read sequentially, with
 * only one batch at a time in memory. If passes end early because the records lie far apart, as those of old flows do,
 * several passes run together. Otherwise each record would wait for a round trip of every record before it.
 *
 * Before the cleaner deletes the start of a log, it copies the records that are still needed into Carry records (see
 * cleaner.ts). Callers still ask for a copied record by its original offset. A record's *place* is the offset at which
 * it is stored now: its original offset, or the offset of its Carry.
 */
export class RecordReader {
  readonly #log: TaskLog;
  readonly #clock: Clock;
  readonly #space: Pick<LogSpace, 'base' | 'placeOf'>;
  readonly #carries = new WeakMap<StoredRecord, ReturnType<typeof copiesIn>>();
  /** Highest log start offset seen by any pass. */
  #logStart = 0;
  readonly #requests: Map<number, Waiting[]> = new Map<number, Waiting[]>();
  /** The passes in progress, each with the function that rejects its promise. */
  readonly #passes = new Map<LogSubscription, (error: TaskdError) => void>();
  /** On a small server, the calls of `all` take turns. */
  readonly #turns: MemoryPool | undefined;
  /** Serves the long calls of `shared`, so that they don't delay `at`. */
  #longReads: RecordReader | undefined;
  #replayed: CommittedBatch[] = [];
  /** True while passes for `#requests` are scheduled or in progress. */
  #isBusy = false;
  /** The number of such passes in the next round. */
  #width = 1;
  /**
   * The first of them sweeps the log upwards from `#servedAt`, so that requests for old records don't starve the others. A
   * sweep ends at the highest place that was requested when it began, so that new records don't starve the old ones.
   */
  #servedAt = -1;
  #sweepEnd = -1;
  #isClosed = false;

  constructor(log: TaskLog, clock: Clock, space: Pick<LogSpace, 'base' | 'placeOf'>, server: MemoryLimited = {}) {
    this.#turns = isAmple(server) ? undefined : new MemoryPool(poolBytes(server, 'logReads'));
    this.#space = space;
    this.#log = log;
    this.#clock = clock;
  }

  get requestCount(): number {
    return this.#requests.size;
  }

  /** Keeps a batch for `justReplayed`, until `forgetReplayed` is called. */
  keepReplayed(batch: CommittedBatch): void {
    if (this.#replayed.push(batch) > replayedMax) this.#replayed.shift();
  }

  forgetReplayed(): void {
    if (this.#replayed.length > 0) this.#replayed = [];
  }

  /** Returns the record at `offset` if it is still in memory from its replay. */
  justReplayed(offset: number): StoredRecord | undefined {
    const batch = this.#replayed.findLast(({ baseOffset }) => baseOffset <= offset);
    return batch?.records[offset - batch.baseOffset];
  }

  /**
   * Resolves with the record at `offset`, or undefined if it is no longer in the log. Rejects with BUSY if
   * `requestsMax` records are already being read. After `close`, rejects with DRAINING.
   */
  async at(offset: number): Promise<StoredRecord | undefined> {
    const place = this.#space.placeOf(offset);
    const record = place < 0 ? undefined : await this.#request(place);
    return record === undefined && this.#hasMoved(offset, place) ? this.at(offset) : this.#within(record, offset);
  }

  /**
   * Like `at`, but rejects with DATA_LOSS or STORAGE_FAILED if the log is damaged. `at` resolves with undefined in that case, which a
   * caller could mistake for a run without a result.
   */
  async undamagedAt(offset: number): Promise<StoredRecord | undefined> {
    const record = await this.at(offset);
    if (record !== undefined) return record;
    return this.copies(Float64Array.of(offset), 1).then(
      ([copy]) => copy,
      (error: unknown) =>
        isTaskdError(error, ErrorCode.DATA_LOSS, ErrorCode.STORAGE_FAILED) ? Promise.reject(error) : undefined,
    );
  }

  #request(offset: number): Promise<StoredRecord | undefined> {
    return new Promise((resolve, reject) => {
      const waiting = this.#requests.get(offset);
      if (this.#isClosed) reject(closed());
      else if (waiting !== undefined) waiting.push({ resolve, reject });
      else if (this.#requests.size >= requestsMax)
        reject(busy(`${requestsMax} records are already being read from the log`, 100));
      else {
        this.#requests.set(offset, [{ resolve, reject }]);
        this.#plan();
      }
    });
  }

  /**
   * Resolves with the record at each offset, like `at()`. Negative offsets give undefined. For many records, this
   * method is much faster than `at()`. It uses its own passes, so it doesn't delay concurrent `at()` calls.
   * Subtracts the size of the records from `room`, and rejects with TOO_LARGE as soon as that is used up.
   */
  all(
    offsets: readonly number[],
    room: { bytes: number } = { bytes: Number.POSITIVE_INFINITY },
  ): Promise<(StoredRecord | undefined)[]> {
    return this.#turns?.use(passBytes, () => this.#all(offsets, room)) ?? this.#all(offsets, room);
  }

  /**
   * Like `all`, for a read of which there may be thousands at once. If it is short, it shares the passes of `at`. Long
   * ones share other passes, because the journals of busy flows lie between each other in the same part of the log.
   */
  shared(offsets: readonly number[]): Promise<(StoredRecord | undefined)[]> {
    if (this.#turns !== undefined || this.#isClosed) return this.all(offsets);
    const reader =
      offsets.length <= fewRecords ? this : (this.#longReads ??= new RecordReader(this.#log, this.#clock, this.#space));
    const hasRoom = reader.requestCount + offsets.length <= requestsMax / 2;
    return hasRoom ? Promise.all(offsets.map((offset) => reader.at(offset))) : this.all(offsets);
  }

  async #all(offsets: readonly number[], room: { bytes: number }): Promise<(StoredRecord | undefined)[]> {
    const places = offsets.map((offset) => (offset < 0 ? -1 : this.#space.placeOf(offset)));
    const targets = new Float64Array(places.filter((place) => place >= 0)).sort();
    const found: (StoredRecord | undefined)[] = [];
    while (found.length < targets.length) {
      await this.#pass(targets.subarray(found.length), (_offset, record) => {
        // One Carry record holds many of the targets.
        if (record === undefined || record.offset === found.at(-1)?.offset)
          return found.push(record && found.at(-1)) > 0;
        room.bytes -= record.value?.length ?? 0;
        found.push(this.#turns === undefined ? record : copyOf(record));
        return room.bytes >= 0;
      });
      if (room.bytes < 0) throw new TaskdError(ErrorCode.TOO_LARGE, 'the records are too large: read fewer at once');
    }
    const records = places.map((place) => (place < 0 ? undefined : found[lastAtMost(targets, place)]));
    if (records.some((record, i) => record === undefined && this.#hasMoved(offsets[i]!, places[i]!))) {
      return this.#all(offsets, room);
    }
    return records.map((record, i) => this.#within(record, offsets[i]!));
  }

  /**
   * Reads the records at these sorted offsets, and resolves with one entry per offset. It stops after about `bytesMax`
   * bytes, and can stop earlier. The result can therefore be shorter than `offsets`, but it has at least one entry.
   * Rejects if the log is damaged or was replaced, whereas `all` would report the records as missing.
   */
  async copies(offsets: Float64Array, bytesMax: number): Promise<(StoredRecord | undefined)[]> {
    const space = this.#space;
    // Records below `space.base` exist only as copies in Carry records. One call reads either only such copies, or only
    // ordinary records. Mixing the two could require reading backwards, which a pass can't do.
    const carried = lastAtMost(offsets, space.base - 1) + 1;
    const all = offsets.slice(0, Math.min(carried || offsets.length, copiesMax)).map((offset) => space.placeOf(offset));
    // After trims in steps, the Carry records themselves can be out of order.
    const turn = all.findIndex((place, i) => place < all[i - 1]!);
    const places = turn < 0 ? all : all.subarray(0, turn);
    if (places[0] === -1) return [undefined];
    const found: (StoredRecord | undefined)[] = [];
    let bytes = 0;
    const problem = await this.#pass(places, (_place, record) => {
      const copy = this.#within(record, offsets[found.length]!);
      found.push(copy);
      bytes += copy?.value?.length ?? 0;
      return bytes < bytesMax;
    });
    if (problem !== undefined) throw problem;
    return found;
  }

  /** Returns `record` if it has the given offset. Otherwise `record` is a Carry: returns the matching copy from it. */
  #within(record: StoredRecord | undefined, offset: number): StoredRecord | undefined {
    if (record === undefined || record.offset === offset) return record;
    const copies = this.#carries.get(record) ?? copiesIn(record);
    this.#carries.set(record, copies);
    return copies(offset);
  }

  /**
   * Called when the record with this `offset` wasn't found at `place`, its expected position in the log. Returns true
   * if the cleaner has since moved the record. Throws NOT_READY if the log was trimmed, but the ShardHead record that
   * gives the new position hasn't been replayed yet.
   */
  #hasMoved(offset: number, place: number): boolean {
    if (place < 0) return false;
    if (this.#space.placeOf(offset) !== place) return true;
    if (place >= this.#logStart) return false;
    throw notReady('this scheduler is still reading the log of a shard', 100);
  }

  /** Rejects all pending requests with DRAINING. */
  close(): void {
    this.#isClosed = true;
    this.#longReads?.close();
    for (const { reject } of [...this.#requests.values()].flat()) reject(closed());
    this.#requests.clear();
    for (const [subscription, reject] of this.#passes) {
      subscription.close();
      reject(closed());
    }
    this.#passes.clear();
  }

  #plan(): void {
    if (this.#isBusy || this.#requests.size === 0) return;
    this.#isBusy = true;
    this.#clock.defer(() => void this.#round());
  }

  /** Divides the requests among `#width` passes, beginning above `#servedAt`. */
  async #round(): Promise<void> {
    const sorted = new Float64Array(this.#requests.keys()).sort();
    let from = lastAtMost(sorted, this.#servedAt) + 1;
    if (from === sorted.length || sorted[from]! > this.#sweepEnd) [from, this.#sweepEnd] = [0, sorted.at(-1) ?? -1];
    const size = Math.ceil(sorted.length / this.#width);
    const passes: Promise<unknown>[] = [];
    let unread = 0;
    for (let index = 0; index < sorted.length; index += size) {
      const start = (from + index) % sorted.length;
      const targets = sorted.subarray(start, start + Math.min(size, sorted.length - index));
      const serve = (offset: number, record: StoredRecord | undefined): boolean => {
        if (index === 0) this.#servedAt = offset;
        for (const { resolve } of this.#requests.get(offset) ?? []) resolve(record);
        this.#requests.delete(offset);
        unread--;
        return true;
      };
      unread += targets.length;
      passes.push(this.#pass(targets, serve));
    }
    await Promise.allSettled(passes);
    const isScattered = unread > 0 && this.#turns === undefined;
    this.#width = isScattered ? Math.min(4 * this.#width, widthMax) : Math.ceil(this.#width / 2);
    this.#isBusy = false;
    this.#plan();
  }

  /**
   * Reads the records at the sorted offsets in `targets`, and hands them to the callback `each`. Stops early if the
   * next target is too far ahead (see `isNear`), or if `each` returns false. If the log can't be read up to the next
   * target, the promise resolves with the error instead of rejecting.
   */
  #pass(
    targets: Float64Array,
    each: (offset: number, record: StoredRecord | undefined) => boolean,
  ): Promise<TaskdError | undefined> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw closed();
      let next = 0;
      /** Called when all offsets below `end` have been read. Without a `batch`, this pass can't continue. */
      const passed = (end: number, batch?: CommittedBatch, problem?: TaskdError): void => {
        let wantsMore = true;
        for (; wantsMore && next < targets.length && targets[next]! < end; next++) {
          const index = batch === undefined ? -1 : targets[next]! - batch.baseOffset;
          wantsMore = each(targets[next]!, index < 0 ? undefined : batch!.records[index]);
        }
        if (wantsMore && batch !== undefined && next < targets.length && isNear(targets[next]! - end, batch)) return;
        subscription.close();
        this.#passes.delete(subscription);
        resolve(problem);
      };
      const isShort = targets.length <= fewRecords || targets[fewRecords]! - targets[0]! > gapMax;
      const subscription = this.#log.read(targets[0]!, {
        firstBytes: isShort ? firstBytes : undefined,
        wanted: targets,
        batch: (batch) => passed(batch.baseOffset + batch.records.length, batch),
        // The pass has reached the end of the log, so records that weren't found don't exist.
        caughtUp: () => passed(Number.POSITIVE_INFINITY),
        trouble: (error) => {
          if (error.code === ErrorCode.STORAGE_FAILED) passed(targets[next]! + 1, undefined, error);
        },
        lost: (logStart, error) => {
          this.#logStart = Math.max(this.#logStart, logStart);
          passed(Math.max(logStart, targets[next]! + 1), undefined, error);
        },
      });
      this.#passes.set(subscription, reject);
    });
  }
}

/**
 * True if reading through `gap` unwanted records is cheaper than starting a new pass. Their size is estimated from the
 * most recently read batch.
 */
function isNear(gap: number, { records, recordBytes }: CommittedBatch): boolean {
  recordBytes ??= records.reduce((sum, { value }) => sum + (value?.length ?? 0), 0) / (records.length || 1);
  return gap <= gapMax && gap * recordBytes <= gapBytesMax;
}

/** The record itself would keep the whole buffer of its pass in memory. */
export function copyOf(record: StoredRecord): StoredRecord {
  const { key, value } = record;
  const headers = record.headers.map((header) => ({ ...header, value: new Uint8Array(header.value) }));
  return { ...record, key: key && new Uint8Array(key), value: value && new Uint8Array(value), headers };
}

function closed(): TaskdError {
  return new TaskdError(ErrorCode.DRAINING, 'this scheduler no longer reads this log', { retry: Retry.OTHER });
}
