/**
 * The state machine of the idempotent producer, for one partition. It groups records into batches, and decides when a
 * batch is sent, retried or failed. It has no clock, sockets or promises: `producer.ts` sends the batches.
 *
 * ```
 *  open ──full, linger over, or idle──────▶ ready ──gets sequences──▶ in flight ──ok──▶ acknowledged
 *                                             ▲                        │    ▲
 *                                             │             retriable  ▼    │ backoff over
 *                                             └──────── reset ─────── waiting ──▶ failed
 * ```
 *
 * - *open*: the batch collects records. It is sealed when it is full or its linger time is over. If the partition has
 *   no unacknowledged batch (*idle*), it is sealed immediately.
 * - *ready*: the batch is sealed, but has no sequence numbers yet.
 * - Only the oldest unacknowledged batch and the four after it may be sent. The broker remembers only the last five
 *   batches of a producer, so this limit ensures that it recognises every duplicate.
 * - Batches are sent in order, and a retried batch keeps its sequence numbers. While a batch waits for its retry, no
 *   new batch is sent.
 * - If the answer to an attempt is lost, the broker may have stored the batch. If such a batch fails later, its error
 *   is OUTCOME_UNKNOWN.
 * - *Reset*: the queue starts a new producer epoch, in which sequence numbers start at 0 again. The broker then rejects
 *   batches of the old epoch that arrive late.
 *
 * A reset is needed when a sent batch hits the delivery timeout or is rejected permanently. If that batch was not
 * stored, its sequence numbers are missing, and the broker would reject all later batches as out of order. A reset is
 * also needed when the broker has lost the state of this producer. In a reset:
 * - Batches that may have been stored fail as OUTCOME_UNKNOWN.
 * - Other batches fail only if they have timed out.
 * - The rest become ready again, and get new sequence numbers.
 */
import { assert, ErrorCode, type TaskdError } from '../../base/errors.js';
import { producerWindowBatches } from '../../base/limits.js';
import { appNamedBy, growthOf } from '../../model/state-growth.js';
import { pauseLimitMs } from '../../net/rpc/backoff.js';
import type { Random } from '../../runtime/random.js';
import { BatchMemory } from '../../storage/batch/batch-memory.js';
import { Compression } from '../../storage/batch/body.js';
import { BatchBuilder } from '../../storage/batch/builder.js';
import { type BatchClass, sequenceBatch } from '../../storage/batch/header.js';
import type { NewRecord } from '../../storage/batch/record.js';
import {
  isFinal,
  mayBeStored,
  outcomeUnknown,
  producerStateLost,
  refusedBefore,
  timedOut,
  timedOutBefore,
} from '../send-outcome.js';

export interface SendQueueOptions {
  /**
   * A batch that reaches this size is sent as soon as possible, without waiting for `lingerMs`. This is not the maximum
   * size. While the batch can't be sent, it can grow to 16 times this size (4 times with compression).
   */
  readonly batchBytes: number;
  /** If given, a batch with several records never grows beyond this size. */
  readonly batchBytesMax?: number | undefined;
  readonly lingerMs: number;
  readonly deliveryTimeoutMs: number;
  readonly compression: Compression;
}

/** Consecutive records of a batch that were added by one call. `owner` identifies that call. */
export interface Part<T> {
  readonly owner: T;
  /** Index of the first of these records among all records of that call. */
  readonly from: number;
  count: number;
}

export interface QueuedBatch<T> {
  readonly bytes: Uint8Array;
  readonly batchClass: BatchClass;
  readonly recordCount: number;
  readonly parts: readonly Part<T>[];
  readonly createdMs: number;
  state: 'ready' | 'inFlight' | 'waiting' | 'done';
  /** The batch's position in send order, assigned together with its sequence numbers. */
  index: number;
  attempts: number;
  retryAtMs: number;
  maybeAppended: boolean;
  /**
   * The last error of this batch. OUT_OF_ORDER_SEQUENCE and UNKNOWN_PRODUCER are not stored here, because they are only
   * symptoms of an earlier failure.
   */
  problem: TaskdError | undefined;
}

/** A batch that will not be sent again. With OUTCOME_UNKNOWN its records may have been stored. */
export interface Failure<T> {
  readonly batch: QueuedBatch<T>;
  readonly error: TaskdError;
}

const epochMax = 0xffff;
/**
 * A batch may grow to this multiple of `batchBytes`. Only five batches can be in flight, so when the broker answers
 * slowly, each batch must carry more records.
 */
const growth = 16;
/**
 * The growth factor for compressed batches. It is lower because compression blocks the event loop: 256 KiB take a
 * little over a millisecond.
 */
const compressedGrowth = 4;
const backoffFirstMs = 10;
const backoffMaxMs = 1_000;
const outOfOrderRetryMs = 2;
/** See `SendQueue.#lowDiskMs`. */
const lowDiskMsMax = 60_000;
/**
 * After this idle time the queue starts a new epoch, because the broker may have forgotten the producer. Brokers
 * remember an idle producer for at least 10 minutes.
 */
const idleEpochMs = 5 * 60_000;

export class SendQueue<T> {
  readonly #options: SendQueueOptions;
  readonly #random: Random;
  readonly #memory: BatchMemory;
  #builder: BatchBuilder | undefined;
  #open: { parts: Part<T>[]; batchClass: BatchClass; createdMs: number; wallMs: number } | undefined;
  #ready: QueuedBatch<T>[] = [];
  /** Batches that have sequence numbers but no outcome yet, in order. */
  #sent: QueuedBatch<T>[] = [];
  /** Batches that time out well before one that is ahead of them, because their calls spent time on lookups. */
  #urgent: QueuedBatch<T>[] = [];
  #newestMs = Number.NEGATIVE_INFINITY;
  /** The records of a batch time out together, so their calls must have begun within this time of the first. */
  readonly #slackMs: number;
  #producerId = 0;
  #epoch = 0;
  #nextSequence = 0;
  #nextIndex = 0;
  /**
   * If true, an epoch's second batch waits until the first is acknowledged. Clusters on Kafka need this (see
   * `InitProducerResponse.first_batch_alone`).
   */
  #isFirstAlone = false;
  /**
   * Set while a reset is pending: the error that caused it. The reset waits until no batch is in flight. Batches that
   * fail in the reset get this error, unless they have timed out.
   */
  #resetting: TaskdError | undefined;
  #settledMs = 0;
  /**
   * When the broker last refused a batch for lack of disk space or memory. It refuses a whole batch for one new run, so for a
   * while, new runs don't share their batches with those of other apps, or with records such as the cancels that free the space.
   */
  #lowDiskMs = Number.NEGATIVE_INFINITY;
  #lastType: number | undefined;
  #lastAppId: number | undefined;

  constructor(random: Random, options: SendQueueOptions, memory: BatchMemory = new BatchMemory()) {
    this.#random = random;
    this.#options = options;
    this.#slackMs = options.deliveryTimeoutMs / 20;
    this.#memory = memory;
  }

  /**
   * True while the queue has a producer id. The queue loses the id when the broker answers PRODUCER_FENCED, or when all
   * epochs are used up. The caller must then supply a new id with `identify`.
   */
  get isIdentified(): boolean {
    return this.#producerId !== 0;
  }

  /** The last error of the oldest batch that was sent and has no outcome yet. */
  get problem(): TaskdError | undefined {
    return this.#sent[0]?.problem;
  }

  get isEmpty(): boolean {
    return this.#open === undefined && this.#ready.length === 0 && this.#sent.length === 0;
  }

  /** Number of sealed batches without an outcome. The partition chooser prefers short queues. */
  get queued(): number {
    return this.#ready.length + this.#sent.length;
  }

  identify(producerId: number, isFirstAlone = false): void {
    assert(this.#sent.length === 0, 'the producer id must not change while sent batches are pending');
    this.#producerId = producerId;
    this.#epoch = 0;
    this.#isFirstAlone = isFirstAlone;
    this.#nextSequence = 0;
  }

  /** When the oldest record without an outcome was added; undefined if there is none. */
  get oldestMs(): number | undefined {
    const sealedMs = this.#oldest()?.createdMs;
    const openMs = this.#open?.createdMs;
    return sealedMs === undefined ? openMs : Math.min(sealedMs, openMs ?? sealedMs);
  }

  /** The sealed batch that times out next. */
  #oldest(): QueuedBatch<T> | undefined {
    let oldest = this.#sent[0] ?? this.#ready[0];
    for (const batch of this.#urgent) if (batch.createdMs < oldest!.createdMs) oldest = batch;
    return oldest;
  }

  /**
   * Adds a record that `recordProblem` has accepted. `owner` is the call that the record belongs to, `from` is the
   * record's index in that call, and `sinceMs` is the time of the call.
   */
  add(record: NewRecord, batchClass: BatchClass, owner: T, sinceMs: number, wallMs: number, from = 0): void {
    const open = this.#open;
    if (open !== undefined && (open.batchClass !== batchClass || Math.abs(sinceMs - open.createdMs) > this.#slackMs))
      this.#seal();
    if (sinceMs < this.#lowDiskMs + lowDiskMsMax) {
      const appId = appNamedBy(record);
      if (growthOf(record.type) !== growthOf(this.#lastType) || appId !== this.#lastAppId) this.#seal();
      this.#lastAppId = appId;
    }
    this.#lastType = record.type;
    if (this.#builder === undefined || !this.#builder.append(record)) {
      this.#seal();
      this.#builder ??= new BatchBuilder(this.#largestBytes(), this.#memory);
      const fits = this.#builder.append(record);
      assert(fits, 'an empty batch takes any legal record');
    }
    this.#open ??= { parts: [], batchClass, createdMs: sinceMs, wallMs };
    const { parts } = this.#open;
    const last = parts[parts.length - 1];
    if (last !== undefined && last.owner === owner) last.count++;
    else parts.push({ owner, from, count: 1 });
  }

  /**
   * Returns the next batch to send, which then counts as in flight. Call `expire` first, then `next` until it returns
   * undefined.
   */
  next(nowMs: number): QueuedBatch<T> | undefined {
    if (this.#resetting !== undefined || this.#producerId === 0) return undefined;
    for (const batch of this.#sent) {
      if (batch.state === 'waiting') return batch.retryAtMs <= nowMs ? launch(batch) : undefined;
    }
    if (!this.#hasRoom()) return undefined;
    if (this.#ready.length === 0 && this.#mustSeal(nowMs)) this.#seal();
    const batch = this.#ready.shift();
    if (batch === undefined) return undefined;
    if (this.#sent.length === 0 && this.#nextSequence > 0 && this.#settledMs + idleEpochMs < nowMs) this.#raiseEpoch();
    if (this.#producerId === 0) {
      this.#ready.unshift(batch);
      return undefined;
    }
    sequenceBatch(batch.bytes, 0, this.#producerId, this.#epoch, this.#nextSequence);
    this.#nextSequence += batch.recordCount;
    batch.index = this.#nextIndex++;
    this.#sent.push(batch);
    return launch(batch);
  }

  /** Call this when the broker has stored the batch. Returns false if the batch already had an outcome. */
  acknowledged(batch: QueuedBatch<T>, nowMs: number): boolean {
    if (batch.state !== 'inFlight') return false;
    this.#settle(batch, nowMs);
    // Don't recycle a retried batch's buffer. A socket write from an earlier attempt may still be using it.
    if (batch.attempts === 1) this.#memory.recycle(batch.bytes);
    return true;
  }

  /** Call this when an attempt to send the batch has failed. Returns the batches that will not be sent again. */
  refused(batch: QueuedBatch<T>, error: TaskdError, nowMs: number): Failure<T>[] {
    if (batch.state !== 'inFlight') return [];
    batch.state = 'waiting';
    if (mayBeStored(error)) batch.maybeAppended = true;
    const failures: Failure<T>[] = [];
    if (error.code === ErrorCode.PRODUCER_FENCED) return this.#fenced(error, nowMs);
    const isFollowUp = error.code === ErrorCode.OUT_OF_ORDER_SEQUENCE || error.code === ErrorCode.UNKNOWN_PRODUCER;
    if (!isFollowUp) batch.problem = error;
    if (isFollowUp) {
      batch.retryAtMs = nowMs + outOfOrderRetryMs;
      if (this.#sent[0] === batch) this.#resetting ??= producerStateLost(error);
    } else if (isFinal(error)) {
      if (error.code === ErrorCode.STORAGE_FULL) this.#lowDiskMs = nowMs;
      failures.push({ batch, error: batch.maybeAppended ? outcomeUnknown(error) : error });
      this.#settle(batch, nowMs);
      this.#resetting ??= refusedBefore(error);
    } else {
      batch.retryAtMs = nowMs + Math.max(error.retryAfterMs, this.#backoffMs(batch.attempts));
    }
    if (this.#canReset()) this.#reset(nowMs, failures);
    return failures;
  }

  /**
   * Fails batches that have hit the delivery timeout. Also performs a pending reset if no batch is in flight any more.
   *
   * If a batch times out before it was sent, its error names the cause of the delay. The cause is the last error of the
   * oldest sent batch that has no outcome yet. If there is no such batch, the cause is `heldUpBy`, which is the error
   * of a failed request for a producer id.
   */
  expire(nowMs: number, heldUpBy?: TaskdError): Failure<T>[] {
    const before = nowMs - this.#options.deliveryTimeoutMs;
    const failures: Failure<T>[] = [];
    if (this.#canReset()) this.#reset(nowMs, failures);
    const first = this.#sent[0];
    const why = first === undefined ? heldUpBy : first.problem;
    if (this.#open !== undefined && this.#open.createdMs <= before) this.#seal();
    for (let batch = this.#oldest(); batch !== undefined && batch.createdMs <= before; batch = this.#oldest()) {
      if (this.#sent.includes(batch)) {
        this.#reset(nowMs, failures, before);
        continue;
      }
      this.#ready.splice(this.#ready.indexOf(batch), 1);
      failures.push({ batch, error: timedOut(this.#options.deliveryTimeoutMs, batch.problem ?? why) });
      this.#finish(batch);
    }
    return failures;
  }

  /** Fails all batches, with OUTCOME_UNKNOWN if they may have been stored. */
  abandon(error: TaskdError): Failure<T>[] {
    this.#seal();
    const failures: Failure<T>[] = [];
    for (const batch of [...this.#sent, ...this.#ready]) {
      const open = batch.state === 'inFlight' || batch.maybeAppended;
      failures.push({ batch, error: open ? outcomeUnknown(error) : error });
      this.#finish(batch);
    }
    this.#sent = [];
    this.#ready = [];
    return failures;
  }

  /**
   * Fails all batches, because the partition is out of reach. Does nothing while a batch is in flight. In that case,
   * call `giveUp` again later.
   */
  giveUp(error: TaskdError, nowMs: number): Failure<T>[] {
    if (this.#sent.some((batch) => batch.state === 'inFlight')) return [];
    const failures = this.abandon(error);
    this.#resetting = undefined;
    this.#settledMs = nowMs;
    if (this.#nextSequence > 0) this.#raiseEpoch();
    return failures;
  }

  /** Call `expire` at this time at the latest. Undefined if the queue is empty. */
  expiryMs(): number | undefined {
    const oldest = this.oldestMs;
    return oldest === undefined ? undefined : oldest + this.#options.deliveryTimeoutMs;
  }

  /** Call `expire` and `next` at this time at the latest. Undefined if the queue is empty. */
  dueMs(): number | undefined {
    let due = this.expiryMs();
    if (due === undefined) return undefined;
    if (this.#resetting !== undefined || this.#producerId === 0) return due;
    const waiting = this.#sent.find((batch) => batch.state === 'waiting');
    if (waiting !== undefined) return Math.min(due, waiting.retryAtMs);
    if (this.#open !== undefined && this.#hasRoom()) {
      due = Math.min(due, this.#open.createdMs + this.#options.lingerMs);
    }
    return due;
  }

  #canReset(): boolean {
    return this.#resetting !== undefined && !this.#sent.some((each) => each.state === 'inFlight');
  }

  #hasRoom(): boolean {
    const first = this.#sent[0];
    if (this.#isFirstAlone && first?.recordCount === this.#nextSequence) return false;
    return first === undefined || this.#nextIndex - first.index < producerWindowBatches;
  }

  #mustSeal(nowMs: number): boolean {
    if (this.#open === undefined) return false;
    if (this.#sent.length === 0 || this.#builder!.length >= this.#options.batchBytes) return true;
    return this.#open.createdMs + this.#options.lingerMs <= nowMs;
  }

  #seal(): void {
    const open = this.#open;
    if (open === undefined) return;
    const recordCount = this.#builder!.recordCount;
    const fields = { baseTimestamp: open.wallMs, batchClass: open.batchClass };
    const bytes = this.#builder!.finish(fields, this.#options.compression);
    this.#open = undefined;
    this.#ready.push({
      bytes,
      batchClass: open.batchClass,
      recordCount,
      parts: open.parts,
      createdMs: open.createdMs,
      state: 'ready',
      index: 0,
      attempts: 0,
      retryAtMs: 0,
      maybeAppended: false,
      problem: undefined,
    });
    if (open.createdMs < this.#newestMs - this.#slackMs) this.#urgent.push(this.#ready.at(-1)!);
    this.#newestMs = Math.max(this.#newestMs, open.createdMs);
  }

  #largestBytes(): number {
    const { batchBytes, batchBytesMax = Number.POSITIVE_INFINITY, compression } = this.#options;
    return Math.min(batchBytes * (compression === Compression.NONE ? growth : compressedGrowth), batchBytesMax);
  }

  #settle(batch: QueuedBatch<T>, nowMs: number): void {
    this.#sent.splice(this.#sent.indexOf(batch), 1);
    this.#finish(batch);
    this.#settledMs = nowMs;
  }

  #finish(batch: QueuedBatch<T>): void {
    batch.state = 'done';
    if (this.#urgent.length > 0) this.#urgent = this.#urgent.filter((each) => each !== batch);
  }

  /**
   * Performs a *reset* (see the top of the file). Batches created at or before `expiredMs` have hit the delivery
   * timeout.
   */
  #reset(nowMs: number, failures: Failure<T>[], expiredMs = Number.NEGATIVE_INFINITY): void {
    const { deliveryTimeoutMs } = this.#options;
    const again: QueuedBatch<T>[] = [];
    const first = this.#sent[0];
    for (const batch of this.#sent) {
      const problem = batch.problem ?? first?.problem;
      const isExpired = batch.createdMs <= expiredMs;
      const isOpen = batch.state === 'inFlight' || batch.maybeAppended;
      if (!isExpired && !isOpen) {
        batch.state = 'ready';
        again.push(batch);
        continue;
      }
      const why = isExpired
        ? timedOut(deliveryTimeoutMs, problem)
        : (this.#resetting ?? timedOutBefore(deliveryTimeoutMs, problem));
      failures.push({ batch, error: isOpen ? outcomeUnknown(why) : why });
      this.#finish(batch);
    }
    this.#sent = [];
    this.#ready = [...again, ...this.#ready];
    this.#settledMs = nowMs;
    // If the broker doesn't know this producer, drop the id, so that a new one is requested. A new epoch might not be
    // enough: the id may have been issued before the broker's data folder was replaced.
    if (this.#resetting?.code === ErrorCode.UNKNOWN_PRODUCER) this.#producerId = 0;
    else this.#raiseEpoch();
    this.#resetting = undefined;
  }

  #fenced(error: TaskdError, nowMs: number): Failure<T>[] {
    const failures = this.abandon(error);
    this.#resetting = undefined;
    this.#settledMs = nowMs;
    this.#producerId = 0;
    return failures;
  }

  #raiseEpoch(): void {
    this.#nextSequence = 0;
    if (this.#epoch === epochMax) this.#producerId = 0;
    else this.#epoch++;
  }

  #backoffMs(attempts: number): number {
    const most = pauseLimitMs(backoffFirstMs, backoffMaxMs, attempts - 1);
    return most * (0.5 + this.#random.unit() / 2);
  }
}

function launch<T>(batch: QueuedBatch<T>): QueuedBatch<T> {
  batch.state = 'inFlight';
  batch.attempts++;
  return batch;
}
