import { ErrorCode, isTaskdError, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import type { Timer } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { type BatchHeader, readHeader } from '../../../storage/batch/header.js';
import type { Partition } from '../partitions/partition.js';

/** A committed batch. `bytes` is a view that stays valid after the cursor moves on. */
export interface ReadBatch {
  readonly header: BatchHeader;
  readonly bytes: Uint8Array;
}

const readBytes = 256 * 1024;
const retryReadMs = 100;
/** Pause before reading a damaged batch again. The read is retried because an operator may have repaired the log. */
const damagedRetryMs = 10_000;

/**
 * Steps through the committed batches of a partition. Batches in memory are available immediately. Other batches are
 * first read from the file, and `wake` is called when they are available. The cursor doesn't read ahead: it starts the
 * next read only when it has no batches left.
 */
export class BatchCursor {
  readonly #runtime: Runtime;
  readonly #partition: Partition;
  readonly #wake: () => void;
  #offset: number;
  #chunks: Uint8Array[] = [];
  #at = 0;
  #current: ReadBatch | undefined;
  #isReading = false;
  #isClosed = false;
  #retry: Timer | undefined;

  constructor(runtime: Runtime, partition: Partition, offset: number, wake: () => void) {
    this.#runtime = runtime;
    this.#partition = partition;
    this.#offset = offset;
    this.#wake = wake;
  }

  /** Offset of the next batch. */
  get offset(): number {
    return this.#offset;
  }

  /** True when there is no further committed batch. */
  get isAtEnd(): boolean {
    return this.#offset >= this.#partition.highWatermark;
  }

  /** The next committed batch. Undefined at the end of the log, and while the batch is being read. */
  peek(): ReadBatch | undefined {
    if (this.#current !== undefined) return this.#current;
    if (this.#isReading || this.#isClosed || this.isAtEnd) return undefined;
    if (this.#chunks.length === 0 && !this.#load()) return undefined;
    const chunk = this.#chunks[0]!;
    const header = readHeader(chunk, this.#at);
    if (typeof header === 'string') {
      this.#readFailed(
        new TaskdError(ErrorCode.DATA_LOSS, `the batch at offset ${this.#offset} is damaged (${header})`),
      );
      return undefined;
    }
    this.#current = { header, bytes: chunk.subarray(this.#at, this.#at + header.length) };
    return this.#current;
  }

  /** Steps over the batch that `peek` returned. */
  step(): void {
    const { header } = this.#current!;
    this.#current = undefined;
    this.#offset = header.baseOffset + header.recordCount;
    this.#at += header.length;
    if (this.#at < this.#chunks[0]!.length) return;
    this.#chunks.shift();
    this.#at = 0;
  }

  /** Discards the batches that the cursor holds, to free memory. The position stays, and `peek` reads them again. */
  drop(): void {
    this.#chunks = [];
    this.#at = 0;
    this.#current = undefined;
  }

  close(): void {
    this.#isClosed = true;
    this.#retry?.cancel();
    this.drop();
  }

  #load(): boolean {
    try {
      const hot = this.#partition.log.readHot(this.#offset, readBytes);
      if (hot !== undefined) {
        this.#chunks = hot;
        return hot.length > 0;
      }
    } catch (error) {
      this.#readFailed(error);
      return false;
    }
    this.#isReading = true;
    this.#partition.log.read(this.#offset, readBytes).then(
      (chunks) => {
        this.#isReading = false;
        if (this.#isClosed) return;
        this.#chunks = chunks;
        this.#wake();
      },
      (error) => {
        this.#isReading = false;
        if (!this.#isClosed) this.#readFailed(error);
      },
    );
    return false;
  }

  /**
   * Handles a failed read. Skips records that were trimmed or that are known to be lost. After any other error, the
   * read is retried.
   */
  #readFailed(error: unknown): void {
    this.drop();
    const { topicId, partition, logStart } = this.#partition;
    const fields = { topicId, partition, offset: this.#offset };
    let pauseMs = retryReadMs;
    if (isTaskdError(error, ErrorCode.OFFSET_OUT_OF_RANGE) && this.#offset < logStart) {
      this.#offset = logStart;
    } else if (isTaskdError(error, ErrorCode.DATA_LOSS)) {
      const { lost } = error;
      // A partition that is out of service waits for its repair, which may bring the records back.
      const isFinal = this.#partition.problem === undefined;
      if (isFinal && lost !== undefined && lost.to > this.#offset) this.#offset = lost.to;
      else pauseMs = damagedRetryMs;
      this.#runtime.logger.error({ ...fields, reason: loggedText(error) }, 'the disk has lost delayed records');
    } else {
      this.#runtime.logger.warn({ ...fields, error }, 'a read of delayed records failed; trying again');
    }
    this.#isReading = true;
    this.#retry = this.#runtime.clock.timer(pauseMs, () => {
      this.#isReading = false;
      this.#wake();
    });
  }
}
