/**
 * Reads a partition's records into the work queue, and pauses while too many records wait there. If the log has no
 * record at the next offset, the reader tells the consumer through `ReaderEvents`. The consumer then stops, or
 * continues at another offset.
 */

import { asBuffer } from '../../base/bytes.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { failureHeader, readFailure } from '../../link/dead-records/failure.js';
import { Fetcher } from '../../link/fetcher/fetcher.js';
import type { BrokerNetwork } from '../../link/topic-directory.js';
import { batchBody, Compression, compressionOf } from '../../storage/batch/body.js';
import type { BatchHeader } from '../../storage/batch/header.js';
import { RecordError, readRecords, type StoredRecord } from '../../storage/batch/record.js';
import { ConsumerRecord } from './consumer-record.js';
import { originalHeaders } from './copy-headers.js';
import type { RetryLedger } from './retry-ledger.js';
import type { SavedFailure } from './saved-retries.js';
import { aheadMax, type PartitionWork, type Task, type WorkQueue } from './work-queue.js';

export interface ReaderEvents {
  /** Records were added to the queue. */
  added(): void;
  /** All records up to the end of the log were added to the queue. */
  caughtUp(): void;
  /** The log has no record at `offset`. The log's first record is at `logStart`. */
  outOfRange(offset: number, logStart: number, error: TaskdError): void;
  /**
   * The records in [`from`, `to`) can't be read, because they are lost (DATA_LOSS) or invalid (MALFORMED). `isGivenUp`
   * is true if an operator has accepted the loss with `taskctl log repair`.
   */
  dataLost(lost: { from: number; to: number; error: TaskdError; isGivenUp: boolean }): void;
  /**
   * The log was restored from an older copy, but that copy still has every record that this reader has delivered.
   * `offset` is the offset after those records. Reading can resume there.
   */
  rewound(offset: number): void;
  /** The topic or partition no longer exists. No callbacks follow. */
  gone(): void;
  /** A fetch failed, and will be retried. */
  trouble(error: TaskdError): void;
  /** See `FetchEvents.keepsFailing`. */
  keepsFailing(error: TaskdError, forMs: number): void;
}

export interface ReaderOptions {
  /**
   * The topic name that handlers see in the records. Normally this is the topic being read. For a *retry topic*, which
   * holds records that a group failed to process and will try again, it is the topic that the records came from.
   */
  readonly topic: string;
  /**
   * The group that owns the retry topic being read. Undefined for other topics. The records of a retry topic have their
   * failure history in a header.
   */
  readonly retryOf: string | undefined;
  /** Set if records are retried in place. */
  readonly ledger: RetryLedger | undefined;
  /** Called for a record that has failed in an earlier consumer, right after it was added. */
  resume(task: Task<ConsumerRecord>, saved: SavedFailure): void;
  /**
   * Reading pauses while this many bytes are queued. The limit is the partition's share of the consumer's memory, so it
   * depends on the current number of partitions.
   */
  bytesMax(): number;
}

const answerBytesMax = 1024 * 1024;
const answerBytesMin = 64 * 1024;
/** Estimated memory per record in addition to its key and value. */
const recordOverheadBytes = 200;

/** @internal */
export class PartitionReader {
  readonly #network: BrokerNetwork;
  readonly #queue: WorkQueue<ConsumerRecord>;
  readonly #work: PartitionWork<ConsumerRecord>;
  readonly #options: ReaderOptions;
  readonly #events: ReaderEvents;
  #fetcher: Fetcher | undefined;
  #isHeld = false;
  #isClosed = false;
  #hasCaughtUp = false;

  constructor(
    network: BrokerNetwork,
    queue: WorkQueue<ConsumerRecord>,
    work: PartitionWork<ConsumerRecord>,
    events: ReaderEvents,
    options: ReaderOptions,
  ) {
    this.#network = network;
    this.#queue = queue;
    this.#work = work;
    this.#events = events;
    this.#options = options;
    this.#open(work.fetchedEnd);
  }

  /** True while reading is paused because too many records or bytes are queued. */
  get isFull(): boolean {
    return this.#isHeld;
  }

  /** True once the reader has reached the end of the log for the first time. */
  get hasCaughtUp(): boolean {
    return this.#hasCaughtUp;
  }

  /**
   * Resumes paused reading once the partition's queued bytes and records have both dropped to half their limits. Cheap
   * enough to call after every record.
   */
  balance(): void {
    if (!this.#isHeld) return;
    if (this.#work.bytes * 2 > this.#options.bytesMax() || this.#work.tasks.length * 2 > aheadMax) return;
    this.#isHeld = false;
    this.#fetcher?.resume();
  }

  /** Continues at `offset`, which must be above everything read so far. */
  continueAt(offset: number): void {
    if (this.#isClosed) return;
    this.#queue.skipTo(this.#work, offset);
    this.#open(offset);
  }

  close(): void {
    this.#isClosed = true;
    this.#fetcher?.close();
  }

  #open(offset: number): void {
    const { topicId, partition } = this.#work;
    const bytesMax = Math.min(answerBytesMax, Math.max(answerBytesMin, this.#options.bytesMax()));
    const { runtime, callers, topics } = this.#network;
    this.#fetcher?.close();
    this.#isHeld = false;
    this.#fetcher = new Fetcher(
      runtime,
      callers,
      topics,
      { topicId, partition, offset },
      {
        batch: (header, bytes) => this.#add(header, bytes),
        caughtUp: (nextOffset) => {
          this.#queue.skipTo(this.#work, nextOffset);
          this.#hasCaughtUp = true;
          this.#events.caughtUp();
        },
        lost: (logStart, error, intactEnd) => {
          if (intactEnd === undefined) this.#lost(logStart, error);
          else this.#events.rewound(intactEnd);
        },
        gone: () => this.#events.gone(),
        trouble: (error) => this.#events.trouble(error),
        keepsFailing: (error, forMs) => this.#events.keepsFailing(error, forMs),
      },
      { bytesMax },
    );
  }

  /**
   * Adds the records of a batch to the queue. They share one uncompressed copy of the batch's body, unless a failed
   * record holds a key. A waiting record would then keep its whole batch in memory, far beyond `bytesMax`.
   */
  #add(header: BatchHeader, bytes: Uint8Array): void {
    const from = this.#work.fetchedEnd;
    const { baseOffset, recordCount, appendTimestamp } = header;
    const end = baseOffset + recordCount;
    const ledger = this.#options.ledger?.reads(baseOffset, appendTimestamp) ? this.#options.ledger : undefined;
    const copiesRecords = this.#work.blocking.size > 0;
    try {
      const body = batchBody(bytes, header);
      // Copy an uncompressed body, because `bytes` is only a temporary view. A decompressed body is already a copy.
      readRecords(
        compressionOf(header) === Compression.NONE ? Buffer.from(body) : body,
        baseOffset,
        recordCount,
        (record) => {
          if (record.offset < from) return;
          const saved = ledger?.inherited(record.offset);
          if (saved === 'done') return;
          const made = this.#record(copiesRecords ? copyOf(record) : record, appendTimestamp);
          if (made === undefined) return;
          let length = (record.key?.length ?? 0) + (record.value?.length ?? 0) + recordOverheadBytes;
          if (copiesRecords) for (const { name, value } of record.headers) length += name.length + value.length;
          const task = this.#queue.add(this.#work, record.offset, length, made);
          if (saved !== undefined && task !== undefined) this.#options.resume(task, saved);
        },
      );
    } catch (error) {
      if (!(error instanceof RecordError)) throw error;
      // The CRC is correct, so the producer wrote the batch this way, and no consumer can read it.
      const message = `the batch at ${baseOffset} of ${this.#options.topic}/${this.#work.partition} can't be read`;
      const unreadable = new TaskdError(ErrorCode.MALFORMED, `${message} (${error.message})`, { cause: error });
      this.#fetcher?.close();
      this.#events.dataLost({ from: this.#work.fetchedEnd, to: end, error: unreadable, isGivenUp: false });
      return;
    }
    this.#queue.skipTo(this.#work, end);
    if (this.#work.bytes >= this.#options.bytesMax() || this.#work.tasks.length >= aheadMax) {
      this.#isHeld = true;
      this.#fetcher?.hold();
    }
    this.#events.added();
  }

  #record(record: StoredRecord, timestampMs: number): ConsumerRecord | undefined {
    const { offset, key, value, headers } = record;
    const { topic, retryOf } = this.#options;
    const note = retryOf === undefined ? undefined : headers.find(({ name }) => name === failureHeader);
    const failure = note === undefined ? undefined : readFailure(note.value);
    // Ignore records of another group. A program with write access might have copied them into this retry topic, or two
    // groups might share the topic (see `retryTopicNames`).
    if (failure !== undefined && failure.group !== retryOf) return undefined;
    return new ConsumerRecord({
      topic,
      partition: this.#work.partition,
      offset,
      key: key === undefined ? undefined : asBuffer(key),
      value: value === undefined ? undefined : asBuffer(value),
      timestampMs,
      headers: note === undefined ? headers : originalHeaders(headers),
      failure,
    });
  }

  #lost(logStart: number, error: TaskdError): void {
    if (this.#isClosed) return;
    const offset = this.#work.fetchedEnd;
    if (error.code === ErrorCode.OFFSET_OUT_OF_RANGE) {
      this.#events.outOfRange(offset, logStart, error);
      return;
    }
    const { from, to, isGivenUp } = error.lost ?? { from: offset, to: offset, isGivenUp: false };
    this.#events.dataLost({ from, to: Math.max(to, offset), error, isGivenUp });
  }
}

/**
 * Copies the record's bytes. Avoids `Buffer.from`, which puts small copies into a larger buffer that Node.js shares.
 * One waiting record would keep that whole buffer in memory.
 */
function copyOf(record: StoredRecord): StoredRecord {
  const { key, value, headers } = record;
  return {
    ...record,
    key: key && new Uint8Array(key),
    value: value && new Uint8Array(value),
    headers: headers.map((header) => ({ ...header, value: new Uint8Array(header.value) })),
  };
}
