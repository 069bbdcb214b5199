import { ErrorCode, TaskdError } from '../../src/base/errors.js';
import type { Clock } from '../../src/runtime/clock.js';
import { appendTime } from '../../src/storage/batch/append-time.js';
import { BatchBuilder } from '../../src/storage/batch/builder.js';
import { type BatchClass, headerBytes } from '../../src/storage/batch/header.js';
import { type NewRecord, readRecords, recordProblem, type StoredRecord } from '../../src/storage/batch/record.js';
import {
  batchFrom,
  type CommittedBatch,
  type LogReader,
  type LogSubscription,
  type TaskLog,
} from '../../src/storage/state-machine/task-log.js';

/** Maximum number of batches passed to one reader per turn of the event loop. */
const batchesPerTurn = 64;
/** For a reader at the end of the log, `caughtUp` is called at least this often. */
const checkMs = 1_000;

/**
 * A `TaskLog` that keeps its batches in memory, for tests and for trying out a shard without a disk. The records belong
 * to this object, so they remain after the shard that appended them has stopped. Appended records become readable at
 * the end of the current event-loop turn, in the order of the `append` calls.
 */
export class MemoryTaskLog implements TaskLog {
  readonly #clock: Clock;
  readonly #batches: CommittedBatch[] = [];
  readonly #readers: Set<MemoryReader> = new Set<MemoryReader>();
  #nextOffset = 0;
  #lastTimestampMs = 0;
  #logStart = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get nextOffset(): number {
    return this.#nextOffset;
  }

  append(records: readonly NewRecord[], batchClass: BatchClass): Promise<readonly number[]> {
    for (const record of records) {
      const problem = recordProblem(record);
      if (problem !== undefined) return Promise.reject(new TaskdError(ErrorCode.TOO_LARGE, problem));
    }
    return new Promise((resolve) => {
      this.#clock.defer(() => {
        const offsets = this.#commit(records, batchClass);
        for (const reader of this.#readers) reader.wake();
        resolve(offsets);
      });
    });
  }

  /** `clock` is that of the reading process. */
  read(offset: number, reader: LogReader, clock: Clock = this.#clock): LogSubscription {
    const subscription = new MemoryReader(
      clock,
      this.#batches,
      () => this.#logStart,
      offset,
      reader,
      () => {
        this.#readers.delete(subscription);
      },
    );
    this.#readers.add(subscription);
    subscription.wake();
    return subscription;
  }

  offsetAt(timeMs: number): Promise<number> {
    const found = this.#batches.find(({ appendTimestampMs }) => appendTimestampMs >= timeMs);
    return Promise.resolve(found?.baseOffset ?? this.#nextOffset);
  }

  trimBefore(offset: number): Promise<void> {
    this.#logStart = Math.max(this.#logStart, offset);
    this.#batches.splice(0, batchIndex(this.#batches, offset));
    return Promise.resolve();
  }

  #commit(records: readonly NewRecord[], batchClass: BatchClass): number[] {
    const offsets: number[] = [];
    const builder = new BatchBuilder();
    const cut = (): void => {
      if (builder.recordCount === 0) return;
      const count = builder.recordCount;
      const bytes = builder.finish({ baseTimestamp: 0, batchClass });
      const stored: StoredRecord[] = [];
      readRecords(bytes.subarray(headerBytes), this.#nextOffset, count, (record) => stored.push(record));
      this.#lastTimestampMs = appendTime(this.#lastTimestampMs, this.#clock.wallMs());
      this.#batches.push({
        baseOffset: this.#nextOffset,
        appendTimestampMs: this.#lastTimestampMs,
        batchClass,
        records: stored,
      });
      for (const { offset } of stored) offsets.push(offset);
      this.#nextOffset += count;
    };
    for (const record of records) {
      if (builder.append(record)) continue;
      cut();
      builder.append(record);
    }
    cut();
    return offsets;
  }
}

class MemoryReader implements LogSubscription {
  readonly #clock: Clock;
  readonly #batches: readonly CommittedBatch[];
  readonly #logStart: () => number;
  readonly #reader: LogReader;
  readonly #closed: () => void;
  #offset: number;
  #isAwake = false;
  #isHeld = false;
  #isClosed = false;

  constructor(
    clock: Clock,
    batches: readonly CommittedBatch[],
    logStart: () => number,
    offset: number,
    reader: LogReader,
    closed: () => void,
  ) {
    this.#logStart = logStart;
    this.#clock = clock;
    this.#batches = batches;
    this.#offset = offset;
    this.#reader = reader;
    this.#closed = closed;
    this.#checkRegularly();
  }

  poke(): void {
    this.wake();
  }

  hold(isHeld: boolean): void {
    this.#isHeld = isHeld;
    this.wake();
  }

  close(): void {
    this.#isClosed = true;
    this.#closed();
  }

  wake(): void {
    if (this.#isAwake || this.#isClosed) return;
    this.#isAwake = true;
    this.#clock.defer(() => this.#turn());
  }

  #turn(): void {
    this.#isAwake = false;
    if (this.#isHeld) return;
    if (this.#offset < this.#logStart() && !this.#isClosed) {
      this.close();
      const message = `offset ${this.#offset} is no longer in the log`;
      this.#reader.lost(this.#logStart(), new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, message));
      return;
    }
    const beganMs = this.#clock.monotonicMs();
    let at = batchIndex(this.#batches, this.#offset);
    for (let count = 0; count < batchesPerTurn && at < this.#batches.length; count++, at++) {
      if (this.#isClosed) return;
      const batch = this.#batches[at]!;
      const next = batch.baseOffset + batch.records.length;
      const seen = this.#offset;
      this.#offset = next;
      this.#reader.batch(batchFrom(batch, seen));
    }
    if (this.#isClosed) return;
    if (at < this.#batches.length) this.wake();
    else this.#reader.caughtUp(this.#offset, beganMs);
  }

  #checkRegularly(): void {
    this.#clock.timer(checkMs, () => {
      if (this.#isClosed) return;
      this.wake();
      this.#checkRegularly();
    });
  }
}

/** Returns the index of the first batch with a record at or after `offset`, or `batches.length` if there is none. */
function batchIndex(batches: readonly CommittedBatch[], offset: number): number {
  let low = 0;
  let high = batches.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    const batch = batches[middle]!;
    if (batch.baseOffset + batch.records.length <= offset) low = middle + 1;
    else high = middle;
  }
  return low;
}
