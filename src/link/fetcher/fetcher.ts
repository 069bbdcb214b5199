/**
 * Reads one partition continuously with long polls. It uses a separate connection (`bulk`), so that a large answer
 * doesn't delay other requests. Batches are delivered while the answer is still arriving. The next fetch is sent as
 * soon as its start offset is known, which is before the current answer is complete.
 *
 * By default, brokers don't check the batches that they read from disk, so the fetcher checks them. It never delivers a
 * damaged batch. Instead, it fetches the same offset again, and asks the broker to check the batch as well. If the
 * batch is damaged on the broker's disk, the broker answers DATA_LOSS. If the batch was damaged in transit, the second
 * answer is intact.
 *
 * ```
 *  idle ──leader known──▶ fetching ──batches──▶ fetching …    (hold() delays the next fetch)
 *                           │ │ retriable error, damaged batch  ▲
 *                           │ └──▶ pausing ─── backoff over ────┘
 *                           │ offset out of range, data lost
 *                           ▼
 *                          lost (final)              close() ends it from any state
 * ```
 */

import type { DiskPressure } from '../../base/disk-pressure.js';
import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../base/errors.js';
import { pauseLimitMs } from '../../net/rpc/backoff.js';
import type { PayloadSink } from '../../net/rpc/caller.js';
import { fromErrorInfo } from '../../net/rpc/error-info.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { fetch, listOffsets } from '../../net/wire/methods.js';
import { untilMultiple } from '../../runtime/clock.js';
import type { Address } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { elapse, wokenWithin } from '../../runtime/waiting.js';
import { type BatchHeader, isControl } from '../../storage/batch/header.js';
import { dataReplaced, type LogMark } from '../log-mark.js';
import type { CallerSource, TopicDirectory } from '../topic-directory.js';
import { BatchStream, type BatchStreamEvents } from './batch-stream.js';
import { ReaderMarks } from './reader-marks.js';

/** Callbacks, in log order. They are never called synchronously from a method of the fetcher. */
export interface FetchEvents {
  /**
   * A complete batch with valid CRCs. Control batches are not delivered. `bytes` is a view that is valid only until
   * this callback returns. The first batch may begin before the requested offset.
   */
  batch(header: BatchHeader, bytes: Uint8Array): void;
  /** The fetcher has delivered every record that was readable at `beganMs` (monotonic time). */
  caughtUp?(nextOffset: number, beganMs: number): void;
  /**
   * Reading can't continue from the current offset. `logStart` is where the log now begins. No callbacks follow.
   *
   * - If records were lost, the error is DATA_LOSS. `error.lost` gives their range, if the broker knows it.
   * - If the log has no record at the offset, or was restored from an older copy, the error is OFFSET_OUT_OF_RANGE.
   *   If retention has deleted only control records from the offset on, the fetcher continues instead.
   * - `intactEnd` is set only if the log was restored, but still has every record delivered so far. It is the offset
   *   after those records, where a new fetcher can start.
   */
  lost?(logStart: number, error: TaskdError, intactEnd?: number): void;
  /**
   * The topic or partition no longer exists. No callbacks follow. Without this callback, the fetcher calls `trouble`
   * and retries.
   */
  gone?(error: TaskdError): void;
  /** Precedes the batches of each answer. `pressure` is set while the broker's disk is short of space. */
  disk?(pressure: DiskPressure | undefined): void;
  /** A fetch failed; the fetcher retries by itself. */
  trouble?(error: TaskdError): void;
  /** Follows `trouble` if fetches at the same offset have failed for `failingReportMs` or longer. */
  keepsFailing?(error: TaskdError, forMs: number): void;
}

export interface FetcherOptions {
  /** Maximum size of an answer in bytes. Default 1 MiB. */
  readonly bytesMax?: number;
  /** See `LogReader.firstBytes`. No fetch is sent ahead until they have grown to `bytesMax`. */
  readonly firstBytes?: number | undefined;
  /** How long the broker may delay an empty answer to wait for records. Default 500 ms. */
  readonly waitMs?: number;
  /** If true, records whose loss a repair has accepted are skipped without a call of `lost`. */
  readonly skipsGivenUp?: boolean;
}

interface EndCheck {
  readonly end: number;
  readonly beganMs: number;
}

/** A fetch in flight. The promise `over` settles when the call ends. */
interface SentFetch {
  readonly answer: FetchAnswer;
  readonly over: Promise<unknown>;
}

/** Longer than a leader change or a quick restart of the broker. */
export const failingReportMs = 10_000;
const answerMarginMs = 5_000;
const pauseFirstMs = 10;
const pauseMaxMs = 1_000;

export class Fetcher {
  readonly #runtime: Runtime;
  readonly #callers: CallerSource;
  readonly #topics: TopicDirectory;
  readonly #topicId: number;
  readonly #partition: number;
  readonly #events: FetchEvents;
  readonly #bytesMax: number;
  #nextBytes: number;
  readonly #waitMs: number;
  readonly #skipsGivenUp: boolean;
  readonly #marks: ReaderMarks;
  /**
   * True if the last answer was ignored because the broker has restarted. `#confirm` must then check that the log still
   * contains the records read so far.
   */
  #mustConfirm = false;
  #offset: number;
  #logStart = 0;
  #failures = 0;
  /** The offset at which fetches fail, and the monotonic time of the first failure there. */
  #failing: { readonly offset: number; readonly sinceMs: number } | undefined;
  #isClosed = false;
  #hasAskedAgain = false;
  #isHeld = false;
  /** The next fetch, sent before the previous answer was fully handled. */
  #next: SentFetch | undefined;
  /** The answer to the latest fetch. An answer to an older fetch is ignored, unless it has already begun to arrive. */
  #latest: FetchAnswer | undefined;
  /** True if the last answer had a damaged batch. The next fetch then asks the broker to check what it sends. */
  #mustCheck = false;
  #wake: (() => void) | undefined;
  /**
   * Each `poke` asks the broker for the log's end offset. This field holds the oldest of these offsets that the fetcher
   * hasn't reached yet. On reaching that offset, the fetcher calls `caughtUp`.
   */
  #endCheck: EndCheck | undefined;
  /** The latest end offset that arrived while `#endCheck` was already set. It becomes the next `#endCheck`. */
  #laterEndCheck: EndCheck | undefined;
  #isCheckingEnd = false;
  #mustCheckEndAgain = false;

  constructor(
    runtime: Runtime,
    callers: CallerSource,
    topics: TopicDirectory,
    start: { readonly topicId: number; readonly partition: number; readonly offset: number },
    events: FetchEvents,
    options: FetcherOptions = {},
  ) {
    this.#runtime = runtime;
    this.#callers = callers;
    this.#topics = topics;
    this.#topicId = start.topicId;
    this.#partition = start.partition;
    this.#offset = start.offset;
    this.#marks = new ReaderMarks(start.topicId, start.partition);
    this.#events = events;
    this.#bytesMax = options.bytesMax ?? 1024 * 1024;
    this.#nextBytes = options.firstBytes ?? this.#bytesMax;
    this.#waitMs = options.waitMs ?? 500;
    this.#skipsGivenUp = options.skipsGivenUp ?? false;
    runtime.clock.defer(() => void this.#run());
  }

  /** Offset of the next record to deliver. */
  get nextOffset(): number {
    return this.#offset;
  }

  /** The offset and append time of the last record that was read. */
  get mark(): LogMark | undefined {
    return this.#marks.last;
  }

  /**
   * Asks the broker where the log ends, and calls `caughtUp` once the fetcher has reached that offset. Without this,
   * `caughtUp` would be called only when the current long poll returns.
   */
  poke(): void {
    if (this.#isClosed) return;
    if (this.#isCheckingEnd) this.#mustCheckEndAgain = true;
    else void this.#checkEnd();
  }

  /** Sends no further fetch until `resume`. Answers to fetches already sent are still delivered. */
  hold(): void {
    this.#isHeld = true;
  }

  resume(): void {
    this.#isHeld = false;
    this.#wake?.();
  }

  /** Stops fetching. No callbacks follow. */
  close(): void {
    this.#isClosed = true;
    this.#wake?.();
  }

  async #run(): Promise<void> {
    while (!this.#isClosed) {
      if (this.#isHeld) {
        await new Promise<void>((resolve) => {
          this.#wake = resolve;
        });
        this.#wake = undefined;
        continue;
      }
      const leader = this.#topics.locate(this.#topicId, this.#partition);
      if (leader instanceof TaskdError && !this.#hasAskedAgain && this.#topics.known(this.#topicId) !== undefined) {
        // The partition may have been added just after the last lookup.
        this.#hasAskedAgain = true;
        this.#topics.forget(this.#topicId);
        continue;
      }
      if (leader instanceof TaskdError) {
        if (this.#events.gone !== undefined) {
          this.#isClosed = true;
          this.#events.gone(leader);
          return;
        }
        this.#events.trouble?.(leader);
        await this.#pause();
        continue;
      }
      if (leader === undefined) {
        await wokenWithin(this.#runtime.clock, pauseMaxMs, (wake) => this.#topics.onChange(wake));
        continue;
      }
      const sent = this.#next ?? this.#ask(leader, this.#offset);
      this.#next = undefined;
      try {
        await sent.over;
        if (this.#mustConfirm) await this.#confirm(leader);
        if (this.#isClosed) return;
        const { failure, isDamaged } = sent.answer;
        this.#mustCheck = isDamaged;
        if (failure !== undefined) throw failure;
        this.#failures = 0;
        this.#failing = undefined;
      } catch (error) {
        this.#next = undefined;
        if (this.#isClosed || !(await this.#recover(error))) return;
      }
    }
  }

  /** Checks that the log still contains the records read so far. If not, closes the fetcher and calls `lost`. */
  async #confirm(leader: Address): Promise<void> {
    this.#mustConfirm = false;
    const broker = this.#callers.to(leader, 'bulk');
    if (await this.#marks.confirm(broker)) return;
    const intactEnd = await this.#marks.intactEnd(broker);
    if (this.#isClosed) return;
    this.#isClosed = true;
    const message = `the broker has an older copy of the log that lacks records read before offset ${this.#offset}`;
    this.#events.lost?.(this.#logStart, new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, message), intactEnd);
  }

  #ask(leader: Address, offset: number): SentFetch {
    const beganMs = this.#runtime.clock.monotonicMs();
    const bytesMax = Math.min(this.#nextBytes, this.#bytesMax);
    this.#nextBytes = 4 * bytesMax;
    let isNextAsked = false;
    const askNext = (nextOffset: number): void => {
      if (this.#isHeld || isNextAsked || nextOffset <= offset || bytesMax < this.#bytesMax) return;
      isNextAsked = true;
      this.#next = this.#ask(leader, nextOffset);
    };
    const answer: FetchAnswer = new FetchAnswer(offset, {
      begins: (found, startId) => {
        // Deliver this answer only if it starts at the next record to deliver. If it doesn't, an earlier fetch has
        // failed, and `#run` fetches again from the first missing record.
        if (this.#isClosed || this.#latest !== answer || this.#offset !== offset) return false;
        this.#logStart = found.logStart ?? 0;
        this.#mustConfirm = !this.#marks.accepts(startId);
        if (this.#mustConfirm) return false;
        if (found.hasMissedNothing) {
          this.#offset = this.#logStart;
          return false;
        }
        if (!found.error?.code) this.#events.disk?.((found.pressure as taskd.DiskPressure | null) ?? undefined);
        if (found.lastAppendMs) this.#marks.atEnd(offset, found.lastAppendMs);
        askNext(found.nextOffset ?? 0);
        return true;
      },
      batch: (header, bytes) => this.#batch(header, bytes),
      ending: askNext,
      complete: ({ highWatermark }) => {
        if (this.#isClosed) return;
        if (this.#offset >= (highWatermark ?? 0)) this.#events.caughtUp?.(this.#offset, beganMs);
        this.#finishEndChecks();
      },
    });
    this.#latest = answer;
    const start = { topicId: this.#topicId, partition: this.#partition, offset };
    // The idle polls of a process end together, so that their answers and their next requests share packets.
    const waitMs = Math.ceil(untilMultiple(this.#runtime.clock, this.#waitMs));
    const limits = { bytesMax, bytesMin: 1, waitMs };
    const request = { partitions: [start], ...limits, checked: this.#mustCheck };
    const options = { deadlineMs: this.#waitMs + answerMarginMs, sink: answer };
    const over = this.#callers.to(leader, 'bulk').call(fetch, request, options);
    over.catch(() => {}); // Avoids an unhandled rejection if the call fails after `close`.
    return { answer, over };
  }

  #batch(header: BatchHeader, bytes: Uint8Array): boolean {
    if (this.#isClosed) return false;
    this.#offset = header.baseOffset + header.recordCount;
    this.#marks.read(header);
    if (!isControl(header)) this.#events.batch(header, bytes);
    return !this.#isClosed;
  }

  /** Handles the error of a fetch. Returns false if the fetcher has ended. */
  async #recover(error: unknown): Promise<boolean> {
    if (!isTaskdError(error)) {
      // The `batch` callback threw. Stop and rethrow, because continuing would skip records.
      this.#isClosed = true;
      this.#runtime.clock.defer(() => {
        throw error;
      });
      return false;
    }
    const { code, retry, retryAfterMs, lost } = error;
    if (this.#skipsGivenUp && lost?.isGivenUp && lost.to > this.#offset) {
      this.#offset = lost.to;
      return true;
    }
    if (code === ErrorCode.OFFSET_OUT_OF_RANGE || code === ErrorCode.DATA_LOSS) {
      this.#isClosed = true;
      this.#events.lost?.(this.#logStart, error);
      return false;
    }
    this.#topics.stale(this.#topicId);
    this.#events.trouble?.(error);
    this.#noteFailure(error);
    await this.#pause(retry === Retry.AFTER ? retryAfterMs : 0);
    return true;
  }

  #noteFailure(error: TaskdError): void {
    const nowMs = this.#runtime.clock.monotonicMs();
    if (this.#failing?.offset !== this.#offset) this.#failing = { offset: this.#offset, sinceMs: nowMs };
    const forMs = nowMs - this.#failing.sinceMs;
    if (forMs >= failingReportMs && !this.#isClosed) this.#events.keepsFailing?.(error, forMs);
  }

  async #pause(leastMs = 0): Promise<void> {
    const limitMs = pauseLimitMs(pauseFirstMs, pauseMaxMs, this.#failures++);
    const pauseMs = Math.max(leastMs, limitMs * (0.5 + this.#runtime.random.unit() / 2));
    await elapse(this.#runtime.clock, pauseMs);
  }

  async #checkEnd(): Promise<void> {
    const leader = this.#topics.leader(this.#topicId, this.#partition);
    if (leader === undefined) return;
    this.#isCheckingEnd = true;
    const readTo = this.#offset;
    const beganMs = this.#runtime.clock.monotonicMs();
    const spec = taskd.OffsetSpec.OFFSET_SPEC_END;
    try {
      const request = { topicId: this.#topicId, partition: this.#partition, spec };
      const { message } = await this.#callers.to(leader).call(listOffsets, request);
      // If the log has become shorter, it was restored from an older copy. Skip this check; the next fetch detects the
      // restore.
      if (message.offset < readTo) throw dataReplaced();
      const check = { end: message.offset, beganMs };
      // Don't overwrite `#endCheck`. If each new end offset replaced it, a fetcher that is always a little behind would
      // never reach its target, and would never call `caughtUp`.
      if (this.#endCheck === undefined) this.#endCheck = check;
      else this.#laterEndCheck = check;
    } catch (error) {
      // Just log the error. The long poll will hit it too, and handle it.
      this.#runtime.logger.debug({ error }, 'could not ask for the end of a log');
    }
    this.#isCheckingEnd = false;
    if (this.#isClosed) return;
    this.#finishEndChecks();
    if (this.#mustCheckEndAgain) {
      this.#mustCheckEndAgain = false;
      void this.#checkEnd();
    }
  }

  #finishEndChecks(): void {
    while (this.#endCheck !== undefined && this.#endCheck.end <= this.#offset && !this.#isClosed) {
      const { beganMs } = this.#endCheck;
      this.#endCheck = this.#laterEndCheck;
      this.#laterEndCheck = undefined;
      this.#events.caughtUp?.(this.#offset, beganMs);
    }
  }
}

/** Callbacks that are invoked as a fetch response streams in. */
interface FetchAnswerEvents extends BatchStreamEvents {
  /**
   * Called when the answer begins to arrive. `startId` is a random number that changes each time the broker starts.
   * Return false to ignore the answer and skip the remaining callbacks.
   */
  begins(found: taskd.IFetchedPartition, startId: number): boolean;
  /** Called after the answer's last batch has been passed to the other callbacks. */
  complete(found: taskd.IFetchedPartition): void;
}

/** Receives the answer to a fetch of one partition. */
class FetchAnswer implements PayloadSink<taskd.FetchResponse> {
  readonly offset: number;
  /** Why the answer was not delivered completely. Read it once the call has ended. */
  failure: unknown;
  readonly #events: FetchAnswerEvents;
  #found: taskd.IFetchedPartition | undefined;
  #stream: BatchStream | undefined;
  #left = 0;

  constructor(offset: number, events: FetchAnswerEvents) {
    this.offset = offset;
    this.#events = events;
  }

  begin(answer: taskd.FetchResponse, payloadBytes: number): void {
    this.#found = answer.partitions[0];
    if (this.#found === undefined) {
      this.failure = new TaskdError(ErrorCode.MALFORMED, 'the answer to a fetch contains no partition');
    } else if (!this.#events.begins(this.#found, answer.startId)) this.#found = undefined;
    else if (this.#found.error?.code) this.failure = fromErrorInfo(this.#found.error);
    else {
      this.#left = payloadBytes;
      this.#stream = new BatchStream(this.offset, payloadBytes, this.#events);
    }
  }

  part(bytes: Uint8Array): void {
    const stream = this.#stream;
    if (stream === undefined || this.failure !== undefined) return;
    this.#left -= bytes.length;
    try {
      stream.feed(bytes);
      if (stream.problem !== undefined) this.failure = damaged(this.offset, stream.problem);
      else if (this.#left === 0) this.#events.complete(this.#found!);
    } catch (error) {
      this.failure = error;
    }
  }

  get isDamaged(): boolean {
    return this.#stream?.problem !== undefined;
  }
}

function damaged(offset: number, problem: string): TaskdError {
  return new TaskdError(
    ErrorCode.MALFORMED,
    `the answer to a fetch from offset ${offset} has a damaged batch (${problem})`,
  );
}
