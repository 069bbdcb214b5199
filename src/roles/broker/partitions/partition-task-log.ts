/**
 * `TaskLog` for a partition in this process. Readers normally get a batch in the event-loop turn in which it is
 * committed. See `fewRecords` for the exception.
 */

import type { DiskPressure } from '../../../base/disk-pressure.js';
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../../base/errors.js';
import { deliveryTimeoutMs, recordBatchBytesMax } from '../../../base/limits.js';
import { loggedText } from '../../../base/logged-error.js';
import { type Timer, untilMultiple } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { BatchMemory } from '../../../storage/batch/batch-memory.js';
import { BatchBuilder } from '../../../storage/batch/builder.js';
import {
  type BatchClass,
  batchClass as classOf,
  headerBytes,
  isControl,
  readHeader,
  stampBatch,
} from '../../../storage/batch/header.js';
import {
  type NewRecord,
  pickRecords,
  RecordError,
  readRecords,
  recordProblem,
  type StoredRecord,
} from '../../../storage/batch/record.js';
import {
  batchFrom,
  type CommittedBatch,
  type LogReader,
  type LogSubscription,
  type TaskLog,
} from '../../../storage/state-machine/task-log.js';
import type { Partition } from './partition.js';

/** How often idle readers are woken, so that their `caughtUp` callback runs at least once a second. */
const checkMs = 500;
/** Retry a read this long after a transient error. */
const retryReadMs = 100;
/** Refuse further appends while more than this many bytes are queued. */
const queuedBytesMax: number = 64 * 1024 * 1024;
/** Bytes that a reader takes from the log in one read. */
const readBytes: number = 1024 * 1024;
/** Bytes that a reader processes in one turn, so that a long replay doesn't block the event loop. */
const turnBytes: number = 4 * 1024 * 1024;

/**
 * Applies to readers that set `LogReader.isSlow`. If at most this many new records are committed, such a reader gets
 * them immediately. If there are more, it gets them in a later event-loop turn, so that processing them doesn't delay
 * the log's next write.
 */
const fewRecords = 16;

/** A partition copies each batch, so all logs of a process can build theirs in the same few buffers. */
const ownBatches = new BatchMemory(0);

interface SealedBatch {
  readonly bytes: Uint8Array;
  readonly recordCount: number;
}

interface PendingAppend {
  readonly batches: readonly SealedBatch[];
  readonly offsets: number[];
  readonly expiresMs: number;
  readonly resolve: (offsets: readonly number[]) => void;
  readonly reject: (error: TaskdError) => void;
  next: number;
}

export class PartitionTaskLog implements TaskLog {
  readonly #runtime: Runtime;
  readonly #partition: Partition;
  /**
   * Holds the appends that the partition can't accept yet, for example because the disk is full. Later appends wait
   * behind them.
   */
  readonly #queue: PendingAppend[] = [];
  readonly #builder = new BatchBuilder(recordBatchBytesMax, ownBatches);
  #queuedBytes = 0;
  #isRetrying = false;

  constructor(runtime: Runtime, partition: Partition) {
    this.#runtime = runtime;
    this.#partition = partition;
  }

  get pressure(): DiskPressure | undefined {
    return this.#partition.pressure;
  }

  append(records: readonly NewRecord[], batchClass: BatchClass): Promise<readonly number[]> {
    if (records.length === 0) return Promise.resolve([]);
    return new Promise((resolve, reject) => {
      for (const record of records) {
        const problem = recordProblem(record);
        if (problem !== undefined) return reject(new TaskdError(ErrorCode.TOO_LARGE, problem));
      }
      const batches = this.#seal(records, batchClass);
      const expiresMs = this.#runtime.clock.monotonicMs() + deliveryTimeoutMs;
      const pending: PendingAppend = { batches, offsets: [], expiresMs, resolve, reject, next: 0 };
      if (this.#queuedBytes > queuedBytesMax) return reject(tooManyQueued());
      this.#queue.push(pending);
      this.#queuedBytes += bytesOf(pending);
      if (this.#queue.length === 1) this.#drain();
    });
  }

  read(offset: number, reader: LogReader): LogSubscription {
    return new TaskLogReader(this.#runtime, this.#partition, offset, reader);
  }

  offsetAt(timeMs: number): Promise<number> {
    return this.#partition.log.offsetForTime(timeMs);
  }

  trimBefore(offset: number): Promise<void> {
    // Only whole segments can be deleted. Start a new segment, so that the next trim can delete the current segment.
    if (offset > this.#partition.logStart) this.#partition.log.keeper.rollNext();
    return this.#partition.trimBefore(offset);
  }

  #seal(records: readonly NewRecord[], batchClass: BatchClass): SealedBatch[] {
    const batches: SealedBatch[] = [];
    const builder = this.#builder;
    const baseTimestamp = this.#runtime.clock.wallMs();
    const seal = (): void => {
      const recordCount = builder.recordCount;
      batches.push({ recordCount, bytes: builder.finish({ baseTimestamp, batchClass }) });
    };
    for (const record of records) {
      if (builder.append(record)) continue;
      seal();
      builder.append(record);
    }
    seal();
    return batches;
  }

  #drain(): void {
    while (this.#queue.length > 0) {
      const pending = this.#queue[0]!;
      const error = this.#tryAppend(pending);
      if (error?.retry === Retry.AFTER && this.#runtime.clock.monotonicMs() < pending.expiresMs) {
        this.#retryAfter(error.retryAfterMs);
        return;
      }
      this.#queue.shift();
      this.#queuedBytes -= bytesOf(pending);
      if (error !== undefined) pending.reject(pending.next === 0 ? error : partlyAppended(error));
    }
  }

  /**
   * Appends the remaining batches of `pending` to the partition, and resolves `pending` once they are committed.
   * Returns the error if the partition refuses a batch.
   */
  #tryAppend(pending: PendingAppend): TaskdError | undefined {
    const { batches, offsets, resolve, reject } = pending;
    try {
      for (; pending.next < batches.length; pending.next++) {
        const { bytes, recordCount } = batches[pending.next]!;
        const base = this.#partition.appendOwn(bytes, recordCount);
        ownBatches.recycle(bytes);
        for (let i = 0; i < recordCount; i++) offsets.push(base + i);
      }
    } catch (error) {
      if (error instanceof TaskdError) return error;
      throw error;
    }
    const endOffset = offsets[offsets.length - 1]! + 1;
    this.#partition.whenCommitted({ endOffset, committed: () => resolve(offsets), failed: reject });
    return undefined;
  }

  #retryAfter(delayMs: number): void {
    if (this.#isRetrying) return;
    this.#isRetrying = true;
    this.#runtime.clock.timer(Math.max(1, delayMs), () => {
      this.#isRetrying = false;
      this.#drain();
    });
  }
}

class TaskLogReader implements LogSubscription {
  readonly #runtime: Runtime;
  readonly #partition: Partition;
  readonly #reader: LogReader;
  #offset: number;
  /** The size of the next read from the disk. */
  #coldBytes: number;
  #isAwake = false;
  #isReading = false;
  #isClosed = false;
  #isHeld = false;
  #checkedMs = 0;
  #check: Timer | undefined;
  /** Chunks that were read from the file, to be processed in the next turn. */
  #coldChunks: Uint8Array[] = [];

  constructor(runtime: Runtime, partition: Partition, offset: number, reader: LogReader) {
    this.#runtime = runtime;
    this.#partition = partition;
    this.#offset = offset;
    this.#reader = reader;
    this.#coldBytes = reader.firstBytes ?? readBytes;
    partition.listen(this);
    this.#scheduleCheck();
    this.poke();
  }

  poke(): void {
    if (this.#isAwake || this.#isReading || this.#isClosed) return;
    this.#isAwake = true;
    this.#runtime.clock.defer(() => {
      this.#isAwake = false;
      this.#read();
    });
  }

  isAtEnd(): boolean {
    return !this.#isClosed && this.#partition.isServing && this.#offset >= this.#partition.highWatermark;
  }

  hold(isHeld: boolean): void {
    this.#isHeld = isHeld;
    if (!isHeld) this.poke();
  }

  close(): void {
    this.#isClosed = true;
    this.#check?.cancel();
    this.#partition.unlisten(this);
  }

  committed(): void {
    if (this.#reader.isSlow && this.#partition.highWatermark - this.#offset > fewRecords) this.poke();
    else this.#read();
  }

  appended(bytes: Uint8Array, baseOffset: number, appendTimestampMs: number): void {
    if (this.#reader.preview === undefined || this.#offset !== baseOffset) return;
    const copy = new Uint8Array(bytes);
    stampBatch(copy, 0, { baseOffset, appendTimestamp: appendTimestampMs, term: this.#partition.term });
    const batch = committedBatch(copy, 0);
    this.#guarded(() => {
      if (batch !== undefined && this.#reader.preview!(batch)) this.#offset += batch.records.length;
    });
  }

  #read(): void {
    this.#guarded(() => this.#advance());
  }

  #guarded(callReader: () => void): void {
    try {
      callReader();
    } catch (error) {
      // A callback of the reader threw. Rethrow in a later event-loop turn, so that the partition can finish its
      // current work first.
      this.close();
      this.#runtime.clock.defer(() => {
        throw error;
      });
    }
  }

  /**
   * Passes all committed batches to the reader. Batches in memory are passed in this turn, and batches on disk in later
   * turns.
   */
  #advance(): void {
    if (this.#isReading || this.#isClosed || this.#isHeld) return;
    const { refusal, logStart } = this.#partition;
    if (!this.#partition.isServing) {
      if (refusal !== undefined) this.#reader.trouble?.(refusal);
      return;
    }
    if (this.#offset < logStart) {
      const message = `offset ${this.#offset} is no longer in the log, which begins at ${logStart}`;
      this.#fail(new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, message));
      return;
    }
    const beganMs = this.#runtime.clock.monotonicMs();
    let bytes = 0;
    for (const chunk of this.#coldChunks.splice(0)) {
      bytes += chunk.length;
      if (!this.#deliver(chunk)) return;
    }
    while (this.#offset < this.#partition.highWatermark) {
      if (bytes > turnBytes || this.#isHeld) {
        this.poke();
        return;
      }
      const chunks = this.#partition.log.readHot(this.#offset, readBytes);
      if (chunks === undefined) {
        this.#readCold();
        return;
      }
      for (const chunk of chunks) {
        bytes += chunk.length;
        if (!this.#deliver(chunk)) return;
      }
    }
    if (refusal !== undefined) {
      this.#reader.trouble?.(refusal);
      return;
    }
    this.#checkedMs = beganMs;
    this.#reader.caughtUp(Math.min(this.#offset, this.#partition.highWatermark), beganMs);
  }

  #readCold(): void {
    this.#isReading = true;
    this.#partition.log.read(this.#offset, this.#coldBytes).then(
      (chunks) => {
        this.#isReading = false;
        this.#coldChunks = chunks;
        this.#coldBytes = Math.min(4 * this.#coldBytes, readBytes);
        this.poke();
      },
      (error) => {
        this.#isReading = false;
        if (isTaskdError(error) && error.lost?.isGivenUp) {
          this.#offset = error.lost.to;
          this.poke();
          return;
        }
        if (isTaskdError(error, ErrorCode.OFFSET_OUT_OF_RANGE, ErrorCode.DATA_LOSS)) {
          this.#fail(error);
          return;
        }
        // A transient error, such as too many open files.
        this.#runtime.logger.warn({ error, offset: this.#offset }, 'a read of a log failed; trying again');
        this.#runtime.clock.timer(retryReadMs, () => this.poke());
      },
    );
  }

  /**
   * Passes the batches of `chunk` to the reader. Returns false if this subscription is closed, for example because the
   * reader closed it from within its `batch` callback.
   */
  #deliver(chunk: Uint8Array): boolean {
    for (let at = 0; at < chunk.length;) {
      if (this.#isClosed) return false;
      const header = readHeader(chunk, at);
      if (typeof header === 'string') {
        this.#fail(new TaskdError(ErrorCode.DATA_LOSS, `the batch at offset ${this.#offset} is damaged (${header})`));
        return false;
      }
      const seen = this.#offset;
      this.#offset = header.baseOffset + header.recordCount;
      const batch = committedBatch(chunk, at, this.#reader.wanted);
      if (batch !== undefined) this.#reader.batch(batchFrom(batch, seen));
      at += header.length;
    }
    return !this.#isClosed;
  }

  #fail(error: TaskdError): void {
    if (this.#isClosed) return;
    this.close();
    const { topicId, partition, logStart } = this.#partition;
    // If the next offset was trimmed away, log only at debug level. That case is expected, and the reader's `lost`
    // callback handles it.
    this.#runtime.logger[this.#offset < logStart ? 'debug' : 'error'](
      { topicId, partition, logStart, reason: loggedText(error) },
      'a log cannot be read any further',
    );
    this.#reader.lost(logStart, error);
  }

  #scheduleCheck(): void {
    this.#check = this.#runtime.clock.timer(untilMultiple(this.#runtime.clock, checkMs), () => {
      if (this.#runtime.clock.monotonicMs() - this.#checkedMs >= checkMs / 2) this.poke();
      this.#scheduleCheck();
    });
  }
}

/** Decodes the batch at `at`. Returns undefined for a control batch. If the body does not parse, `records` is empty. */
function committedBatch(chunk: Uint8Array, at: number, wanted?: Float64Array): CommittedBatch | undefined {
  const header = readHeader(chunk, at);
  if (typeof header === 'string' || isControl(header)) return undefined;
  const { baseOffset, recordCount, appendTimestamp: appendTimestampMs } = header;
  const batchClass = classOf(header);
  const records: StoredRecord[] = [];
  try {
    const body = new Uint8Array(chunk.buffer, chunk.byteOffset + at + headerBytes, header.length - headerBytes);
    if (wanted !== undefined) {
      const picked = pickRecords(body, baseOffset, recordCount, wanted);
      return { baseOffset, appendTimestampMs, batchClass, records: picked, recordBytes: body.length / recordCount };
    }
    readRecords(body, baseOffset, recordCount, (record) => records.push(record));
  } catch (error) {
    if (!(error instanceof RecordError)) throw error;
    records.length = 0;
  }
  return { baseOffset, appendTimestampMs, batchClass, records };
}

function bytesOf(pending: PendingAppend): number {
  let bytes = 0;
  for (const batch of pending.batches) bytes += batch.bytes.length;
  return bytes;
}

function partlyAppended(cause: TaskdError): TaskdError {
  return new TaskdError(ErrorCode.OUTCOME_UNKNOWN, `only some of the records were appended: ${cause.message}`, {
    cause,
  });
}

function tooManyQueued(): TaskdError {
  const message = `more than ${queuedBytesMax} bytes are already waiting to be appended`;
  return new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: 50 });
}
