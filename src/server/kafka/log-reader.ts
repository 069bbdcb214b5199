/**
 * Reads one partition and passes its batches to the callbacks of a `LogReader`. Until it reaches the end of the log, it
 * sends its own fetches, which Kafka answers immediately. After that, it uses a long poll: there is one per Kafka
 * broker, shared by all readers (see fetches.ts). In parallel, it asks Kafka for the end offset (see offsets.ts), so
 * that it can report `caughtUp`.
 *
 * After a failure or a leader change, it first verifies that Kafka still has the last batch that was read.
 */

import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { wokenWithin } from '../../runtime/waiting.js';
import { batchFrom, type LogReader, type LogSubscription } from '../../storage/state-machine/task-log.js';
import type { KafkaPartition } from './brokers.js';
import { type Fetched, partitionBytesMax } from './fetches.js';
import type { KafkaClient } from './kafka-client.js';
import { fromKafka, toKafka } from './offset-map.js';

/** The pause between two requests for the end offset, unless a query waits. A busy shard would check continuously. */
const checkGapMs = 10;

export class KafkaLogReader implements LogSubscription {
  /** When the current series of failures began. Undefined while reading works. */
  troubleSinceMs: number | undefined;
  readonly #client: KafkaClient;
  readonly #partition: KafkaPartition;
  readonly #reader: LogReader;
  readonly #onClose: () => void;
  #offset: number;
  #hasReachedEnd = false;
  /** The base offset and append time of the last batch that was read. */
  #mark: { readonly offset: number; readonly appendMs: number } | undefined;
  /** The leader epoch in which we last verified that Kafka still has the batch `#mark`. -1 after a failure. */
  #verifiedEpoch = -1;
  /**
   * The end offset that Kafka last reported, and when the request for it began. Cleared when `#offset` has reached
   * `end` and `caughtUp` is reported.
   */
  #check: { readonly end: number; readonly beganMs: number } | undefined;
  #isChecking = false;
  #isPoked = false;
  /** True if a query waits for the next check. */
  #isAwaited = false;
  #endGap: (() => void) | undefined;
  #isClosed = false;
  #isHeld = false;
  #resume: (() => void) | undefined;

  constructor(client: KafkaClient, partition: KafkaPartition, offset: number, reader: LogReader, onClose: () => void) {
    this.#client = client;
    this.#partition = partition;
    // Pass over unused offsets. At the end of a log, no fetch would do that.
    this.#offset = fromKafka(partition, toKafka(partition, offset));
    this.#reader = reader;
    this.#onClose = onClose;
    client.readers.add(this);
    client.runtime.clock.defer(() => void this.#run());
  }

  /** True if `verify` has nothing to do: no batch was read yet, or `#mark` is verified for the current leader epoch. */
  get isVerified(): boolean {
    return this.#mark === undefined || this.#verifiedEpoch === this.#partition.epoch;
  }

  /** Rejects with DATA_REPLACED if Kafka has lost records that this reader has read. */
  async verify(): Promise<void> {
    if (this.isVerified) return;
    const { epoch, topic, index } = this.#partition;
    if (await this.#client.isReplaced(this.#partition, this.#mark!.offset, this.#mark!.appendMs)) {
      throw new TaskdError(
        ErrorCode.DATA_REPLACED,
        `Kafka has lost acknowledged records of ${topic}, partition ${index}`,
      );
    }
    this.#verifiedEpoch = epoch;
  }

  poke(isWaiting = false): void {
    this.#isPoked = true;
    this.#isAwaited ||= isWaiting;
    if (isWaiting) this.#endGap?.();
    if (this.#hasReachedEnd && !this.#isChecking) void this.#checkEnd();
  }

  hold(isHeld: boolean): void {
    this.#isHeld = isHeld;
    if (!isHeld) this.#resume?.();
  }

  close(): void {
    this.#isClosed = true;
    this.#resume?.();
    this.#client.readers.delete(this);
    this.#onClose();
  }

  async #run(): Promise<void> {
    const { fetches, brokers } = this.#client;
    const partition = this.#partition;
    const isClosed = (): boolean => this.#isClosed;
    let bytes = this.#reader.firstBytes ?? partitionBytesMax;
    while (!this.#isClosed) {
      if (this.#isHeld) {
        await new Promise<void>((resume) => (this.#resume = resume));
        continue;
      }
      let fetched: Fetched;
      try {
        if (this.#offset < partition.base) await this.#assertInRange();
        if (!this.isVerified) await this.verify();
        fetched = await (this.#hasReachedEnd
          ? fetches.next(partition, this.#offset, isClosed)
          : fetches.now(partition, this.#offset, bytes));
        // If the leader has changed during the fetch, discard the result and verify the log first.
        if (fetched.epoch !== this.#verifiedEpoch && this.#mark !== undefined) continue;
      } catch (error) {
        await this.#failed(error);
        await brokers.pause();
        continue;
      }
      bytes = Math.min(4 * bytes, partitionBytesMax);
      this.#take(fetched);
    }
  }

  #take({ batches, end, highWatermark, epoch }: Fetched): void {
    for (const batch of batches) {
      if (this.#isClosed) return;
      if (batch.baseOffset + batch.records.length <= this.#offset) continue;
      this.#mark = { offset: batch.baseOffset, appendMs: batch.appendTimestampMs };
      this.#verifiedEpoch = epoch;
      this.#reader.batch(batchFrom(batch, this.#offset));
    }
    this.#offset = Math.max(this.#offset, end);
    if (!this.#hasReachedEnd) this.troubleSinceMs = undefined;
    if (!this.#hasReachedEnd && this.#offset >= highWatermark) {
      this.#hasReachedEnd = true;
      this.poke();
    }
    this.#finishCheck();
  }

  async #checkEnd(): Promise<void> {
    const { offsets, runtime } = this.#client;
    this.#isChecking = true;
    while (this.#isPoked && this.#check === undefined && !this.#isClosed) {
      this.#isPoked = this.#isAwaited = false;
      const beganMs = runtime.clock.monotonicMs();
      try {
        const end = await offsets.end(this.#partition);
        await this.verify();
        this.#check = { end, beganMs };
      } catch (error) {
        await this.#failed(error);
        await this.#client.brokers.pause();
        this.#isPoked = true;
      }
      this.#finishCheck();
      if (!this.#isAwaited) await wokenWithin(runtime.clock, checkGapMs, (wake) => void (this.#endGap = wake));
    }
    this.#isChecking = false;
  }

  #finishCheck(): void {
    const check = this.#check;
    if (check === undefined || check.end > this.#offset || this.#isClosed) return;
    this.#check = this.troubleSinceMs = undefined;
    this.#reader.caughtUp(this.#offset, check.beganMs);
    if (this.#isPoked) this.poke();
  }

  async #failed(error: unknown): Promise<void> {
    this.#verifiedEpoch = -1;
    const isOutside = isTaskdError(error) && error.hint === 'OFFSET_OUT_OF_RANGE';
    const problem = isOutside
      ? await this.#assertInRange().then(
          () => error,
          (found: unknown) => found,
        )
      : error;
    if (this.#isClosed) return;
    if (!isTaskdError(problem)) throw problem;
    if (problem instanceof OutOfRange) this.#lose(problem.logStart, problem.message);
    else if (problem.code === ErrorCode.DATA_REPLACED) this.#lose(this.#partition.base, problem.message);
    else {
      this.troubleSinceMs ??= this.#client.runtime.clock.monotonicMs();
      this.#client.brokers.failed(problem);
      this.#reader.trouble?.(problem);
    }
  }

  async #assertInRange(): Promise<void> {
    const { offsets } = this.#client;
    const offset = this.#offset;
    const [start, end] = await Promise.all([offsets.start(this.#partition), offsets.end(this.#partition)]);
    if (offset < start || offset > end) throw new OutOfRange(offset, start, end);
  }

  #lose(logStart: number, reason: string): void {
    this.close();
    const { topic, index: partition } = this.#partition;
    // If the next records were trimmed before we read them, log only at debug level. That is expected, and the `lost`
    // callback handles it.
    const level = this.#offset < logStart ? 'debug' : 'error';
    this.#client.runtime.logger[level]({ topic, partition, logStart, reason }, 'a log cannot be read any further');
    this.#reader.lost(logStart, new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, reason));
  }
}

class OutOfRange extends TaskdError {
  readonly logStart: number;

  constructor(offset: number, start: number, end: number) {
    super(
      ErrorCode.OFFSET_OUT_OF_RANGE,
      `offset ${offset} is not in the log, which has the offsets from ${start} to ${end}`,
    );
    this.logStart = start;
  }
}
