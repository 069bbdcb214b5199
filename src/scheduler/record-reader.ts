import { ErrorCode, Retry, TaskdError } from '../base/errors.js';
import type { StoredRecord } from '../batch/record.js';
import type { LogSubscription, TaskLog } from '../coordinator/task-log.js';
import type { Clock } from '../runtime/clock.js';

/** Maximum number of records that can be requested at the same time. */
export const requestsMax = 100_000;
/**
 * A pass is one sequential read of the log. If the next requested record is more than this many offsets ahead, the pass
 * ends, and a new pass starts at that record.
 */
const gapMax = 4_096;

interface Waiting {
  readonly resolve: (record: StoredRecord | undefined) => void;
  readonly reject: (error: TaskdError) => void;
}

/**
 * Reads individual records from a shard's log, to get the arguments, results and errors that are no longer in memory.
 * All records that are requested in one turn of the event loop are read in one pass, in the order of their offsets.
 * Records that are requested during a pass are read in the next pass. So a backlog of runs is read sequentially, with
 * only one batch at a time in memory.
 */
export class RecordReader {
  readonly #log: TaskLog;
  readonly #clock: Clock;
  readonly #requests: Map<number, Waiting[]> = new Map<number, Waiting[]>();
  /** The passes in progress, each with the function that rejects its promise. */
  readonly #passes = new Map<LogSubscription, (error: TaskdError) => void>();
  /** True while a pass for `#requests` is scheduled or in progress. */
  #isBusy = false;
  #isClosed = false;

  constructor(log: TaskLog, clock: Clock) {
    this.#log = log;
    this.#clock = clock;
  }

  get requestCount(): number {
    return this.#requests.size;
  }

  /**
   * Resolves with the record at `offset`, or undefined if it is no longer in the log. Rejects with BUSY if
   * `requestsMax` records are already being read, and with DRAINING after `close`.
   */
  at(offset: number): Promise<StoredRecord | undefined> {
    return new Promise((resolve, reject) => {
      const waiting = this.#requests.get(offset);
      if (this.#isClosed) reject(closed());
      else if (waiting !== undefined) waiting.push({ resolve, reject });
      else if (this.#requests.size >= requestsMax) reject(tooMany());
      else {
        this.#requests.set(offset, [{ resolve, reject }]);
        this.#plan();
      }
    });
  }

  /**
   * Resolves with the record at each offset, like `at()`. Negative offsets give undefined. For many records, this
   * method is much faster than `at()`. It uses its own passes, so it doesn't delay concurrent `at()` calls.
   */
  async all(offsets: readonly number[]): Promise<(StoredRecord | undefined)[]> {
    const targets = new Float64Array(offsets.filter((offset) => offset >= 0)).sort();
    const found: (StoredRecord | undefined)[] = [];
    while (found.length < targets.length) {
      await this.#pass(targets.subarray(found.length), (_offset, record) => found.push(record));
    }
    return offsets.map((offset) => (offset < 0 ? undefined : found[indexOf(targets, offset)]));
  }

  /** Rejects all pending requests with DRAINING. */
  close(): void {
    this.#isClosed = true;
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
    const next = (): void => {
      this.#isBusy = false;
      this.#plan();
    };
    this.#clock.defer(() => {
      this.#pass(new Float64Array(this.#requests.keys()).sort(), (offset, record) => {
        for (const { resolve } of this.#requests.get(offset) ?? []) resolve(record);
        this.#requests.delete(offset);
      }).then(next, next);
    });
  }

  /**
   * Reads the records at the sorted offsets in `targets`, and hands them to the callback `each`. Stops early if the
   * next target is more than `gapMax` offsets ahead.
   */
  #pass(targets: Float64Array, each: (offset: number, record: StoredRecord | undefined) => void): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#isClosed) throw closed();
      let next = 0;
      /** Called when all offsets below `end` have been read. `isOver` is true if this pass can't continue. */
      const passed = (end: number, records: readonly StoredRecord[], isOver: boolean): void => {
        for (; next < targets.length && targets[next]! < end; next++) {
          const index = targets[next]! - (end - records.length);
          each(targets[next]!, index < 0 ? undefined : records[index]);
        }
        if (!isOver && next < targets.length && targets[next]! - end <= gapMax) return;
        subscription.close();
        this.#passes.delete(subscription);
        resolve();
      };
      const subscription = this.#log.read(targets[0]!, {
        batch: ({ baseOffset, records }) => passed(baseOffset + records.length, records, false),
        // The pass has reached the end of the log, so records that weren't found don't exist.
        caughtUp: () => passed(Number.POSITIVE_INFINITY, [], true),
        lost: (logStart) => passed(Math.max(logStart, targets[next]! + 1), [], true),
      });
      this.#passes.set(subscription, reject);
    });
  }
}

/** Binary search. `sorted` must contain `value`. */
function indexOf(sorted: Float64Array, value: number): number {
  let low = 0;
  for (let high = sorted.length - 1; low < high; ) {
    const middle = (low + high) >>> 1;
    if (sorted[middle]! < value) low = middle + 1;
    else high = middle;
  }
  return low;
}

function closed(): TaskdError {
  return new TaskdError(ErrorCode.DRAINING, 'this scheduler no longer reads this log', { retry: Retry.OTHER });
}

function tooMany(): TaskdError {
  return new TaskdError(ErrorCode.BUSY, `${requestsMax} records are already being read from the log`, {
    retry: Retry.AFTER,
    retryAfterMs: 100,
  });
}
