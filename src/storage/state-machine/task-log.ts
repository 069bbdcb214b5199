import type { DiskPressure } from '../../base/disk-pressure.js';
import { ErrorCode, isTaskdError, type TaskdError } from '../../base/errors.js';
import type { BatchClass } from '../batch/header.js';
import type { NewRecord, StoredRecord } from '../batch/record.js';

/** Records that were committed together, in log order. The reader may keep `records` and their bytes. */
export interface CommittedBatch {
  readonly baseOffset: number;
  readonly appendTimestampMs: number;
  readonly batchClass: BatchClass;
  readonly records: readonly StoredRecord[];
  /** The average size of the batch's records. Set if `records` may have holes: see `LogReader.wanted`. */
  readonly recordBytes?: number;
}

/** The part of `batch` that starts at `offset`; the whole batch if that starts later. */
export function batchFrom(batch: CommittedBatch, offset: number): CommittedBatch {
  if (offset <= batch.baseOffset) return batch;
  return { ...batch, baseOffset: offset, records: batch.records.slice(offset - batch.baseOffset) };
}

/** Callbacks of a reader. They are called in log order, and never from within a call of `read` or `poke`. */
export interface LogReader {
  /**
   * True if the `batch` callback can take long. A log in the same process then delivers new records in a later turn of
   * the event loop, so that the callback doesn't delay the log's next write. If there are only a few new records, they
   * are still delivered immediately.
   */
  readonly isSlow?: boolean;
  /** For a reader that may need only a few records: the size of its first read. Each later one is four times as large. */
  readonly firstBytes?: number | undefined;
  /** For a reader that needs only these sorted offsets. A log may then leave holes in `records` for the others. */
  readonly wanted?: Float64Array;
  batch(batch: CommittedBatch): void;
  /**
   * Optional: receives a client's batch before it is committed. Only a log in the same process calls this, and only if
   * the reader has received all earlier batches. Return true to accept the batch early. The `batch` callback is then
   * not called for it.
   *
   * An accepted batch is known to be committed once a later batch is delivered, or `caughtUp` reports a higher offset.
   * If the batch is lost in a crash, everything that was appended after it is lost too.
   */
  preview?(batch: CommittedBatch): boolean;
  /**
   * Called when the reader has caught up with the end of the log. Every record committed before `beganMs` has been
   * passed to `batch`. `beganMs` is the monotonic time at which the reader started checking for new records. Called at
   * least every second while the log can be reached.
   */
  caughtUp(nextOffset: number, beganMs: number): void;
  /**
   * Reading can't continue, because the next records were deleted from the log or lost. `error` says what happened. The
   * log now begins at `logStart`.
   */
  lost(logStart: number, error: TaskdError): void;
  /**
   * Called when a check for new records has failed, possibly several times for the same problem. The check is retried
   * until it succeeds. If the error is STORAGE_FAILED, an operator must repair the log first.
   */
  trouble?(error: TaskdError): void;
}

/** True if a reader's error lasts until the log is repaired. */
export function needsRepair(error: unknown): error is TaskdError {
  return isTaskdError(error, ErrorCode.STORAGE_FAILED, ErrorCode.DATA_LOSS);
}

export interface LogSubscription {
  /**
   * Checks the end of the log again. `caughtUp` is called when this check is complete. Unless a query `isWaiting` for
   * that, the check may be put off for a moment.
   */
  poke(isWaiting?: boolean): void;
  /** True if the reader has each committed record. Only a log in the same process knows that without a check. */
  isAtEnd?(): boolean;
  /** While `isHeld` is true, no more records are requested. Those that were requested before still arrive. */
  hold(isHeld: boolean): void;
  /** True if each request is a call of its own to a broker. */
  readonly isRemote?: boolean | undefined;
  close(): void;
}

/**
 * Lets a state machine, such as a scheduler's shard, read and write the log of one partition. There are four
 * implementations: for a broker in the same process, for a remote broker, for Kafka, and an in-memory log for tests.
 * All implementations must pass the conformance suite in test/conformance/task-log.ts.
 */
export interface TaskLog {
  /**
   * Appends `records` in one or more batches of `batchClass`, after all earlier appends of this object. Resolves with
   * the offset of each record once all are durable.
   *
   * Retries reuse the same sequence numbers, so no record is appended twice. Rejects with OUTCOME_UNKNOWN if the
   * outcome is still unknown at the delivery timeout. Any other `TaskdError` means that no record was appended.
   *
   * `sources` are the logs that the caller read to decide on these records. The default is this log. The append rejects
   * with DATA_REPLACED if a source has been restored from an older copy, and now lacks records that the caller has
   * read. If a source has several open readers, this check uses only the reader that was opened first.
   */
  append(
    records: readonly NewRecord[],
    batchClass: BatchClass,
    sources?: readonly TaskLog[],
  ): Promise<readonly number[]>;
  /** The error that is causing the oldest pending append to be retried, if known. */
  readonly appendProblem?: TaskdError | undefined;
  /** Set while the log's disk is short of space. It is known once a reader has caught up. Kafka never sets it. */
  readonly pressure?: DiskPressure | undefined;
  /**
   * Reads all committed records from `offset` on, and continues with new ones as they are committed. Skips records whose
   * loss a repair has accepted.
   */
  read(offset: number, reader: LogReader): LogSubscription;

  /**
   * Resolves with the offset of the first batch that was appended at `timeMs` or later, by the broker's clock. If there
   * is none, resolves with the end of the log.
   */
  offsetAt(timeMs: number): Promise<number>;
  /**
   * Deletes the records below `offset`, which must be the start of a batch. A reader opened with this object's `read`
   * must already have reached that batch. The deletion is durable when the promise resolves. Does nothing if the
   * records are already deleted.
   */
  trimBefore(offset: number): Promise<void>;
}

/** A log whose old records are deleted by the component that uses it, by calling `trimBefore`. */
export interface TrimmableLog {
  readonly tasks: TaskLog;
  readonly logStart: number;
  /** Deletes the records below `offset`. Durable when it resolves. */
  trimBefore(offset: number): Promise<void>;
}
