/**
 * Runs one shard. Here, a *shard* is any state machine that stores its state as records in one partition.
 *
 * ```
 * write(records) ── append ──▶ log ── committed, in log order ──▶ Shard.replay(record) = verdict ──▶ write resolves
 * ```
 *
 * Only `replay` changes the state. A `write` resolves once its records, and therefore all earlier records, have been
 * read back and replayed. The result is one verdict (the return value of `replay`) per record.
 */

import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import type { BatchClass } from '../batch/header.js';
import type { NewRecord, StoredRecord } from '../batch/record.js';
import type { CommittedBatch, LogReader, LogSubscription, TaskLog } from './task-log.js';
import type { BatchCheck } from './unknown-records.js';

/**
 * A state machine on a log. `V` is the type of the verdict that `replay` returns for a record, for example whether the
 * record took effect.
 */
export interface Shard<V> {
  /**
   * Applies one record. This is the only method that changes the state. It must be deterministic. It may depend on the
   * record and on the batch's class, offset and append time, but not on clocks, random numbers or other topics. It must
   * not throw, whatever the record contains.
   */
  replay(record: StoredRecord, batch: CommittedBatch): V;
  /** Called after the last record of a batch. Perform side effects here. */
  replayed?(nextOffset: number): void;
  /** See `LogReader.caughtUp`. */
  caughtUp?(nextOffset: number, beganMs: number): void;
  /** See `LogReader.lost`. After this call, no more records are replayed. */
  lost?(logStart: number, error: TaskdError): void;
  /** See `LogReader.trouble`. */
  trouble?(error: TaskdError): void;
}

interface Write<V> {
  readonly resolve: (verdicts: readonly V[]) => void;
  readonly reject: (error: unknown) => void;
  /** Undefined until the append has resolved. */
  offsets: readonly number[] | undefined;
}

const stopped = (): TaskdError =>
  new TaskdError(ErrorCode.NOT_OWNER, 'this shard is no longer served here: ask its current owner', {
    retry: Retry.OTHER,
  });

/**
 * Replays `log` into `shard`, and appends the shard's records to `log`. Create one object per shard. Call `start` once
 * and `close` once.
 *
 * If a `write` resolves, all of its records were appended, in order. If it rejects with OUTCOME_UNKNOWN, or because the
 * runtime was closed, some or all of the records may be in the log. After any other rejection, none of them are.
 */
export class ShardRuntime<V> {
  readonly #log: TaskLog;
  readonly #shard: Shard<V>;
  readonly #closedError: () => TaskdError;
  readonly #check: BatchCheck | undefined;
  #subscription: LogSubscription | undefined;
  #nextOffset = 0;
  #isCaughtUp = false;
  #isClosed = false;
  /** Writes waiting for their verdicts, in append order. */
  #writes: Write<V>[] = [];
  /** Results of `replay` by record offset. They are kept until no pending write can need them. */
  readonly #verdicts: Map<number, V> = new Map<number, V>();

  /**
   * `closedError` creates the error for calls that are pending at `close`, or made later. Default: NOT_OWNER. Reading ends
   * before a batch that fails `check`.
   */
  constructor(log: TaskLog, shard: Shard<V>, closedError: () => TaskdError = stopped, check?: BatchCheck) {
    this.#check = check;
    this.#closedError = closedError;
    this.#log = log;
    this.#shard = shard;
  }

  /** The offset after the last record that was replayed. */
  get nextOffset(): number {
    return this.#nextOffset;
  }

  /** True once replay has reached the end of the log for the first time. */
  get isCaughtUp(): boolean {
    return this.#isCaughtUp;
  }

  /** Starts replaying at `offset`. */
  start(offset = 0): void {
    this.#nextOffset = offset;
    this.#subscription = this.#log.read(offset, this.#reader());
  }

  /**
   * Appends `records`. Resolves with one verdict per record once they are committed and replayed. Rejects with the
   * error of `TaskLog.append` if the append fails, or with `closedError` if the runtime is closed first.
   */
  write(records: readonly NewRecord[], batchClass: BatchClass): Promise<readonly V[]> {
    if (this.#isClosed) return Promise.reject(this.#closedError());
    if (records.length === 0) return Promise.resolve([]);
    return new Promise((resolve, reject) => {
      const write: Write<V> = { resolve, reject, offsets: undefined };
      this.#writes.push(write);
      this.#log.append(records, batchClass).then(
        (offsets) => {
          write.offsets = offsets;
          this.#settleWrites();
        },
        (error) => {
          this.#forget(write);
          reject(error);
        },
      );
      this.#subscription?.poke();
    });
  }

  /** Asks the reader to check for new records. `caughtUp` is called once the reader has reached the end of the log. */
  poke(isWaiting?: boolean): void {
    this.#subscription?.poke(isWaiting);
  }

  /** See `LogSubscription.isAtEnd`. */
  isAtEnd(): boolean {
    return this.#subscription?.isAtEnd?.() === true;
  }

  /** Stops reading. Rejects pending writes with `closedError`. Their records may be in the log anyway. */
  close(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.#subscription?.close();
    const writes = this.#writes;
    this.#writes = [];
    this.#verdicts.clear();
    for (const write of writes) write.reject(this.#closedError());
  }

  #reader(): LogReader {
    return {
      batch: (batch) => this.#replay(batch),
      caughtUp: (nextOffset, beganMs) => {
        if (this.#isClosed) return;
        this.#isCaughtUp = true;
        this.#shard.caughtUp?.(nextOffset, beganMs);
      },
      lost: (logStart, error) => {
        if (this.#isClosed) return;
        this.#shard.lost?.(logStart, error);
        this.close();
      },
      trouble: (error) => {
        if (!this.#isClosed) this.#shard.trouble?.(error);
      },
    };
  }

  #replay(batch: CommittedBatch): void {
    if (!this.#isClosed && this.#check?.(batch) === false) this.close();
    if (this.#isClosed) return;
    const isAwaited = this.#writes.length > 0;
    for (const record of batch.records) {
      const verdict = this.#shard.replay(record, batch);
      if (isAwaited) this.#verdicts.set(record.offset, verdict);
    }
    this.#nextOffset = batch.baseOffset + batch.records.length;
    this.#shard.replayed?.(this.#nextOffset);
    this.#settleWrites();
  }

  /**
   * Resolves writes whose records have all been replayed. Records are appended in call order, so the oldest write
   * always completes first.
   */
  #settleWrites(): void {
    for (;;) {
      const write = this.#writes[0];
      const offsets = write?.offsets;
      if (write === undefined || offsets === undefined) return;
      const last = offsets[offsets.length - 1]!;
      if (last >= this.#nextOffset) return;
      this.#writes.shift();
      write.resolve(offsets.map((offset) => this.#verdicts.get(offset)!));
      this.#forgetVerdicts(last);
    }
  }

  #forget(write: Write<V>): void {
    this.#writes = this.#writes.filter((each) => each !== write);
    if (this.#writes.length === 0) this.#verdicts.clear();
  }

  /** Drops the verdicts up to and including `offset`. Pending writes need only verdicts with higher offsets. */
  #forgetVerdicts(offset: number): void {
    if (this.#writes.length === 0) {
      this.#verdicts.clear();
      return;
    }
    for (const key of this.#verdicts.keys()) {
      if (key > offset) return;
      this.#verdicts.delete(key);
    }
  }
}
