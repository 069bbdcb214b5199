/**
 * One partition of a topic, on the broker that leads it. Its `LeaderLog` decides when records are committed.
 *
 * ```
 *  opening ──producers loaded, term raised, no-op synced──▶ active ──write or sync error──▶ failed
 *     ├───────────── log damaged, or disk error ──────────────────────────────────────────────┘
 *     └─disk full─▶ full ──space available, no-op synced──▶ active
 *  any state ──stop, or another broker leads──▶ stopped
 * ```
 *
 * - *opening*: nothing is served. The broker raises the partition's term and stores it on disk. Then it appends a no-op
 *   record. On a replicated broker, Raft has already done both. The high watermark is valid once the no-op is
 *   committed.
 * - *full*: the disk has no space for the no-op. Records committed before the broker started can be read. Appends are
 *   refused with STORAGE_FULL until there is space.
 * - *active*: appends and reads are served.
 * - *failed*: committed records can be read. Every append fails with an error that describes the problem. If the log
 *   was already damaged when it was opened, its undamaged records can be read, and reads of a gap fail with DATA_LOSS.
 *   Internal topics are the exception: their damaged logs are not served at all. A process that replayed such a log
 *   would mistake the surviving records for the whole log. If the log has `needsAllRecords`, the same applies from the
 *   moment when a read or the scrub finds the damage.
 *
 * Order of effects after a sync: 1. update the committed state of the producers; 2. call the `CommitListener`s;
 * 3. answer waiting requests, in log order; 4. wake waiting fetches. In an internal topic, step 4 comes before step 3.
 */

import type { DiskPressure } from '../../../base/disk-pressure.js';
import { ErrorCode, errorCodeName, isTaskdError, Retry, TaskdError } from '../../../base/errors.js';
import { partitionKey } from '../../../base/partition-key.js';
import { thrownMessage } from '../../../base/thrown.js';
import type { FullTopicConfig } from '../../../base/topic-config.js';
import { Attribute } from '../../../storage/batch/header.js';
import type { Gap } from '../../../storage/log/gaps.js';
import type { PartitionLog } from '../../../storage/log/partition-log.js';
import type { ProducedBatch } from '../produce/produced-batches.js';
import type { Admission } from './admission.js';
import { type LeaderLog, type ReadableLog, SoleReplica } from './leader-log.js';
import { notLeading } from './partition-errors.js';
import { ControlRecord, controlRecordBatch, PartitionState, type StateHost, trimValue } from './partition-state.js';
import { newGaps } from './scrub.js';

/** A reader in this process that follows the committed records. */
export interface CommitListener {
  /** Called when the high watermark has moved or the state of the partition has changed. */
  committed(): void;
  /** Called when a producer's batch has been appended. `batch` is valid only during the call. */
  appended?(batch: Uint8Array, baseOffset: number, appendTimestampMs: number): void;
}

/** The position of produced batches in the log. They are committed once the high watermark has reached `endOffset`. */
export interface Appended {
  /** Undefined for a duplicate whose offset is no longer known. */
  readonly baseOffset: number | undefined;
  readonly endOffset: number;
  readonly appendTimestamp: number;
  /** True when nothing new was appended. */
  readonly duplicate: boolean;
  /**
   * Set if a mover's batch was refused because the partition already has some of its records (see mover-table.ts). The
   * value is the highest sequence number that the partition has received from the mover. Once `endOffset` is committed,
   * the mover gets the error SEQUENCE_OVERLAP. The mover then sends a new batch that begins after that sequence number.
   */
  readonly overlap?: number;
}

/** A request that waits for the log to reach `endOffset`. It is answered by a call of `committed` or `failed`. */
export interface CommitWaiter {
  readonly endOffset: number;
  /** True: fail when the disk is full, instead of waiting for space. */
  readonly failsWhenFull?: boolean;
  committed(): void;
  failed(error: TaskdError): void;
}

export class Partition {
  readonly topicId: number;
  readonly partition: number;
  readonly key: number;
  readonly internal: boolean;
  readonly log: ReadableLog;
  readonly state: Pick<PartitionState, 'save' | 'unsavedBytes'>;
  /** Called after each move of the watermark and each change of state. Wakes waiting fetches. */
  onCommitted: (partition: Partition) => void = () => {};
  /** Refuses the new work in this internal topic while the disk is low. */
  admit: Admission | undefined;
  /** Returns the size of all producer tables of the broker. */
  allProducers: () => number = () => this.producers;
  readonly #log: PartitionLog;
  readonly #leader: LeaderLog;
  readonly #state: PartitionState;
  readonly #commitWaiters = new CommitWaiters();
  /** Waiters that are answered once their batches are written to the file, without waiting for the sync. */
  readonly #writeWaiters = new CommitWaiters();
  readonly #listeners = new Set<CommitListener>();
  /**
   * Offset of the no-op written to roll the segment, so that retention could delete the old one. -1 if there was none.
   */
  #rolledAt = -1;
  #isActive = false;
  /**
   * True while the partition can't become active because the disk was full at startup. Records committed before the
   * broker started can be read.
   */
  #isFullAtStart = false;
  #signalFull: () => void = () => {};
  readonly #diskFull = new Promise<void>((resolve) => {
    this.#signalFull = resolve;
  });
  #isStopped = false;
  #problem: string | undefined;
  /** Counters for metrics. */
  recordsAppended = 0;
  bytesAppended = 0;
  duplicates = 0;

  constructor(log: PartitionLog, internal: boolean, host: StateHost, leader: LeaderLog = new SoleReplica(log)) {
    this.#log = log;
    this.#leader = leader;
    this.log = leader.readable;
    this.state = this.#state = new PartitionState(leader, host);
    this.topicId = log.topicId;
    this.partition = log.partition;
    this.key = partitionKey(log.topicId, log.partition);
    this.internal = internal;
    log.isInternal = internal;
    log.onFull = () => this.#full();
    this.#problem = log.problem;
    log.isUrgent = internal;

    log.onWritten = (writtenEnd) => this.#writeWaiters.settle(writtenEnd);
    leader.listen({
      committed: (end) => this.#committed(end),
      failed: (problem) => this.#failed(problem),
      deposed: () => this.#end(deposed(this.#name)),
    });
  }

  get term(): number {
    return this.#leader.term;
  }

  /** See `TopicConfig.flush_interval_ms`. Always 0 for internal topics, and on a replicated broker. */
  get flushIntervalMs(): number {
    return this.#log.flushIntervalMs;
  }

  set flushIntervalMs(ms: number) {
    this.#log.flushIntervalMs = this.internal || this.#leader.hasFollowers ? 0 : ms;
  }

  get logStart(): number {
    return this.#log.logStart;
  }

  get logEnd(): number {
    return this.#log.logEnd;
  }

  /** One past the last committed record. Valid only if the partition is readable. */
  get highWatermark(): number {
    return this.#leader.committedEnd;
  }

  /** One past the last committed record that is not a control record; `logStart` if there is none. */
  get recordsEnd(): number {
    return Math.max(this.logStart, Math.min(this.#state.recordsEnd, this.highWatermark));
  }

  /** See `PartitionState.deletedEnd`. */
  get deletedEnd(): number {
    return this.#state.deletedEnd;
  }

  get bytes(): number {
    return this.#log.bytes;
  }

  /**
   * True from the time when the opening no-op is committed until the partition is stopped. Unlike the state *active* at
   * the top of this file, it stays true after a failed write, because committed records are still served.
   */
  get isActive(): boolean {
    return this.#isActive && !this.#isStopped;
  }

  /** True when all committed records are served: the partition is active, or the disk was full at startup. */
  get isServing(): boolean {
    return (this.#isActive || this.#isFullAtStart) && !this.#isStopped;
  }

  /** True when fetches are served. The intact records of a damaged log are served too, except in internal topics. */
  get isReadable(): boolean {
    if (this.#isStopped) return false;
    if (this.#isActive || this.#isFullAtStart) return true;
    return this.#log.problem !== undefined && this.#log.isReadable && !this.internal;
  }

  /** Why the partition refuses appends. Undefined if it has not failed. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** The error for refused appends. Undefined if the partition has not failed. */
  get refusal(): TaskdError | undefined {
    return this.#problem === undefined ? undefined : storageFailed(this.#name, this.#problem);
  }

  /** Set while the disk is short of space. */
  get pressure(): DiskPressure | undefined {
    return this.#log.space.pressure;
  }

  get producers(): number {
    return this.#state.producers.size;
  }

  /** The offset after the latest committed batch of this mover, or 0. */
  moverEnd(producerId: number): number {
    return this.#state.producers.movers.committed().get(producerId)?.endOffset ?? 0;
  }

  /**
   * Loads the state of the producers. An unreplicated broker then raises the term durably and commits a no-op. Resolves
   * when committed records can be read, or when the partition has failed (see `problem`).
   *
   * New records get offsets above `offsetMin`. If the log ends below it, the no-op skips to there. See timeline.ts.
   */
  async activate(offsetMin = 0): Promise<void> {
    if (this.#problem !== undefined) return;
    try {
      await this.#state.load();
      const skipped = Math.max(0, offsetMin - this.#log.logEnd);
      if (!this.#leader.hasFollowers) await this.#log.raiseTerm();
      else if (skipped === 0) return this.#begin();
      const noOp = this.#appendControl(controlRecordBatch({ type: ControlRecord.NO_OP }, skipped)).then(() =>
        this.#begin(),
      );
      // On a full disk the no-op may take a long time. Don't wait for it: the existing records can be read meanwhile.
      await Promise.race([noOp, this.#diskFull]);
      noOp.catch((error) => this.#failed(thrownMessage(error)));
    } catch (error) {
      this.#failed(thrownMessage(error));
      if (!(error instanceof TaskdError)) throw error;
    }
  }

  /**
   * Appends batches that `readProduced` has checked, and skips duplicates. The batches are durable once the high
   * watermark has reached the returned `endOffset`. Throws OUTCOME_UNKNOWN if only some of the batches were appended.
   * Any other error means that nothing was appended.
   */
  append(batches: readonly ProducedBatch[]): Appended {
    this.assertWritable();
    let result: Appended | undefined;
    for (const batch of batches) {
      const appended = this.#appendOne(batch, result !== undefined);
      result = result === undefined ? appended : joined(result, appended);
    }
    return result!;
  }

  /** Appends a batch that this process has created. Its sequences are not checked. Returns its base offset. */
  appendOwn(batch: Uint8Array, recordCount: number): number {
    this.assertWritable();
    this.admit?.(batch, this.#log.space);
    const baseOffset = this.#leader.append(batch);
    this.#state.appended(baseOffset + recordCount);
    this.recordsAppended += recordCount;
    this.bytesAppended += batch.length;
    return baseOffset;
  }

  /**
   * Calls the waiter once everything below its `endOffset` is committed. If the topic has a flush interval, this method
   * starts a sync without waiting for the interval.
   *
   * If the disk is full, a waiter with `failsWhenFull` fails with OUTCOME_UNKNOWN and `Retry.AFTER`, possibly before
   * this method returns. The waiter's batches are still kept, and are committed once there is space.
   */
  whenCommitted(waiter: CommitWaiter): void {
    if (this.#failsOnFullDisk(waiter)) return;
    if (this.flushIntervalMs > 0) this.#log.flush();
    this.#commitWaiters.add(waiter, this.#leader.committedEnd);
  }

  /**
   * For topics with a flush interval: calls the waiter once its batches are written to the file. At that point they
   * survive a process crash, but not a power loss. The watermark, the committed state of producers and all readers
   * still wait for the sync.
   */
  whenWritten(waiter: CommitWaiter): void {
    if (this.#failsOnFullDisk(waiter)) return;
    this.#writeWaiters.add(waiter, this.#leader.committedEnd);
  }

  /**
   * Deletes the records below `offset`, which must not be above the high watermark. Does nothing if the log already
   * starts at `offset` or above.
   *
   * First commits a control record that contains `offset`, then saves the state of the producers, then moves the start
   * of the log. The trim is durable when the promise resolves. After a crash between these steps, the trim is completed
   * when the log is next opened.
   */
  async trimBefore(offset: number): Promise<void> {
    this.assertWritable();
    if (!(offset <= this.highWatermark)) {
      const message = `can't trim to offset ${offset}: only records below ${this.highWatermark} are committed`;
      throw new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, message);
    }
    if (offset <= this.logStart) return;
    await this.#appendControl(controlRecordBatch({ type: ControlRecord.TRIM, value: trimValue(offset) }));
    await this.#state.trimTo(offset);
    if (this.#log.space.isShort) await this.#log.space.measure();
  }

  /**
   * Deletes the oldest segments, until the log has at most `bytes` or only its last segment. Keeps the records from
   * `keptFrom` on. Appends nothing, so it never waits for a full disk.
   */
  async shrinkTo(bytes: number, keptFrom: number = this.highWatermark): Promise<void> {
    await this.#state.moveLogStart(Math.min(this.#log.keeper.startKeeping(bytes), keptFrom));
  }

  /** Makes the next append begin a new segment. */
  rollSegment(): void {
    this.#log.keeper.rollNext();
  }

  /** Applies the topic's retention. Must be called regularly. */
  async maintain(): Promise<void> {
    if (!this.isActive || this.#problem !== undefined) return;
    await this.#state.finishTrim();
    this.#log.maintain();
    const { start, isLastOld } = await this.#log.keeper.expired();
    if (isLastOld && this.#log.logEnd > this.#rolledAt + 1) {
      // All records have expired, but a log's last segment is never deleted. Begin a new segment with a no-op, so that
      // the old segment can be deleted. Later, the no-op expires too. The check of `#rolledAt` prevents another roll if
      // the log contains nothing but that no-op.
      this.#rolledAt = this.#log.logEnd;
      this.#log.keeper.rollNext();
      // Don't wait for space on a full disk: that would stop the retention of all other partitions.
      await this.#appendControl(controlRecordBatch({ type: ControlRecord.NO_OP }), true);
      return this.maintain();
    }
    await this.#state.expireBefore(Math.min(start, this.highWatermark));
  }

  /** Applies the topic's settings immediately. They affect existing records too. */
  configure({ retentionMs, retentionBytes, flushIntervalMs }: FullTopicConfig): void {
    this.#log.keeper.configure({ retentionMs, retentionBytes });
    this.flushIntervalMs = flushIntervalMs;
  }

  /** Called when the topic is deleted. Fails all waiters and stops serving. */
  abandon(): void {
    this.#end(new TaskdError(ErrorCode.NOT_FOUND, `${this.#name} has been deleted`));
  }

  /**
   * Stops serving. Requests whose batches were already appended still get their answer once the batches are on disk.
   */
  stop(): void {
    this.#isStopped = true;
  }

  /** Reads the completed segments again to find bit rot. Resolves with the newly found gaps. */
  async scrub(pace: (bytes: number) => Promise<void>): Promise<readonly Gap[]> {
    return this.#isStopped ? [] : newGaps(this.#log, pace);
  }

  /** Describes the lost offset ranges for operators. Undefined if no loss is known. */
  get loss(): string | undefined {
    const { gaps } = this.#log;
    if (gaps.length === 0) return undefined;
    const ranges = gaps.slice(0, 5).map(({ from, to }) => `${from} to ${to - 1}`);
    return `the disk has lost the records ${ranges.join(', ')}${gaps.length > 5 ? ' and others' : ''}`;
  }

  listen(listener: CommitListener): void {
    this.#listeners.add(listener);
  }

  unlisten(listener: CommitListener): void {
    this.#listeners.delete(listener);
  }

  /**
   * Throws if the partition:
   * - is stopped: DRAINING, or NOT_LEADER on a replicated broker;
   * - failed before it became active: STORAGE_FAILED;
   * - is still being opened: NOT_READY.
   */
  assertServing(): void {
    if (this.#isStopped) throw stopped(this.#leader.hasFollowers);
    if (this.isReadable && this.#problem === undefined) return;
    if (this.#isActive) return;
    if (this.#problem !== undefined) throw storageFailed(this.#name, this.#problem);
    const message = `${this.#name} is being opened; try again in a moment`;
    throw new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.AFTER, retryAfterMs: 50 });
  }

  /** Throws unless the partition accepts appends. */
  assertWritable(): void {
    if (this.#problem !== undefined) throw storageFailed(this.#name, this.#problem);
    this.assertServing();
    if (!this.#isActive && this.#log.refusal !== undefined) throw this.#log.refusal;
  }

  get #name(): string {
    return `partition ${this.partition} of topic ${this.topicId}`;
  }

  #admitProducer(producerId: number): void {
    const { tableRoom, clock } = this.#log.runtime;
    if (tableRoom === undefined || !this.#state.producers.wouldGrow(producerId, clock.wallMs())) return;
    const refusal = tableRoom.refusal('producers', this.allProducers);
    if (refusal !== undefined) throw refusal;
  }

  #appendOne(batch: ProducedBatch, isLater: boolean): Appended {
    const { header, bytes } = batch;
    const disposition = this.#state.producers.check(header, this.#log.runtime.clock.wallMs());
    if (disposition.kind === 'refuse') throw disposition.error;
    if (disposition.kind === 'overlap') {
      const { endOffset, lastSequence: overlap } = disposition;
      return { baseOffset: undefined, endOffset, appendTimestamp: 0, duplicate: true, overlap };
    }
    if (disposition.kind === 'repeat' || disposition.kind === 'duplicate') {
      this.duplicates++;
      const isKnown = disposition.kind === 'repeat';
      return {
        baseOffset: isKnown ? disposition.baseOffset : undefined,
        endOffset: disposition.endOffset,
        appendTimestamp: isKnown ? disposition.appendTimestamp : 0,
        duplicate: true,
      };
    }
    if (!this.internal) this.#admitProducer(header.producerId);
    let baseOffset: number;
    try {
      this.admit?.(bytes, this.#log.space);
      // A mover's records were accepted earlier, so they are delivered even while disk space is low. A new delayed record
      // is a user's record, although it goes to an internal topic.
      const isMoved = (header.attributes & Attribute.MOVER) !== 0;
      const isOwn = isMoved || (this.internal && (header.attributes & Attribute.DELAYED) === 0);
      baseOffset = this.#leader.append(bytes, isOwn);
    } catch (error) {
      if (isLater && error instanceof TaskdError) throw appendedInPart(error);
      throw error;
    }
    const { recordCount } = header;
    this.#state.appended(baseOffset + recordCount);
    const appendTimestamp = this.#log.lastTimestampMs;
    if (header.producerId !== 0) {
      const { producerId, producerEpoch, baseSequence, lastSequence } = header;
      const sequences = { producerId, producerEpoch, baseSequence, lastSequence };
      this.#state.producers.appended({ baseOffset, recordCount, appendTimestamp, ...sequences });
    }
    this.recordsAppended += recordCount;
    this.bytesAppended += bytes.length;
    for (const listener of this.#listeners) listener.appended?.(bytes, baseOffset, appendTimestamp);
    return { baseOffset, endOffset: baseOffset + recordCount, appendTimestamp, duplicate: false };
  }

  /** Resolves when the record is committed. */
  #appendControl(batch: Uint8Array, failsWhenFull = false): Promise<void> {
    const endOffset = this.#leader.append(batch, true) + 1;
    return new Promise<void>((resolve, reject) => {
      this.whenCommitted({ endOffset, failsWhenFull, committed: resolve, failed: reject });
    });
  }

  #begin(): void {
    this.#isActive = true;
    if (!this.#isFullAtStart) return;
    this.#isFullAtStart = false;
    for (const listener of this.#listeners) listener.committed();
    this.onCommitted(this);
  }

  #end(error: TaskdError): void {
    this.#isStopped = true;
    this.#writeWaiters.fail(error);
    this.#commitWaiters.fail(error);
    this.onCommitted(this);
  }

  #full(): void {
    if (!this.#isActive) this.#isFullAtStart = true;
    this.#signalFull();
    const error = this.#fullDiskError;
    if (error === undefined) return;
    this.#commitWaiters.failWhenFull(error);
    this.#writeWaiters.failWhenFull(error);
  }

  /** If the disk is full and the waiter has `failsWhenFull`, fails the waiter and returns true. */
  #failsOnFullDisk(waiter: CommitWaiter): boolean {
    if (waiter.failsWhenFull !== true || waiter.endOffset <= this.#leader.committedEnd) return false;
    const error = this.#fullDiskError;
    if (error === undefined) return false;
    waiter.failed(error);
    return true;
  }

  /** The error for records that were appended but can't be committed, because the disk is full. */
  get #fullDiskError(): TaskdError | undefined {
    const { refusal } = this.#log;
    return isTaskdError(refusal, ErrorCode.STORAGE_FULL) ? blockedByFullDisk(refusal) : undefined;
  }

  #committed(end: number): void {
    this.#state.committed(end);
    // Call the listeners first. A scheduler in this process can then send a submitted run to a worker before the broker
    // answers the client that submitted the run. A scheduler in another process gets the same lead through its fetch.
    for (const listener of this.#listeners) listener.committed();
    if (this.internal) this.onCommitted(this);
    this.#commitWaiters.settle(end);
    this.#writeWaiters.settle(end);
    if (!this.internal) this.onCommitted(this);
  }

  #failed(problem: string): void {
    if (this.#problem !== undefined) return;
    this.#problem = problem;
    if (this.#log.needsAllRecords && this.#log.gaps.some(({ isGivenUp }) => !isGivenUp)) this.#isActive = false;
    const message = `${this.#name} failed before the records were on disk: ${problem}`;
    const error = new TaskdError(ErrorCode.OUTCOME_UNKNOWN, message, { retry: Retry.SAME });
    this.#commitWaiters.fail(error);
    this.#writeWaiters.fail(error);
    for (const listener of this.#listeners) listener.committed();
    this.onCommitted(this);
  }
}

/** A FIFO queue of waiters. Only `failWhenFull` can answer them out of order. */
class CommitWaiters {
  #waiters: CommitWaiter[] = [];

  /**
   * Queues a waiter. `reached` is the offset that the log has reached so far. If no other waiter is queued and the log
   * has already reached the waiter's `endOffset`, the waiter is answered before this method returns.
   */
  add(waiter: CommitWaiter, reached: number): void {
    this.#waiters.push(waiter);
    if (this.#waiters.length === 1 && waiter.endOffset <= reached) this.settle(reached);
  }

  /** Answers the waiters at the front whose `endOffset` is at most `end`. */
  settle(end: number): void {
    const waiters = this.#waiters;
    let done = 0;
    while (done < waiters.length && waiters[done]!.endOffset <= end) done++;
    if (done === 0) return;
    this.#waiters = done === waiters.length ? [] : waiters.slice(done);
    for (let i = 0; i < done; i++) waiters[i]!.committed();
  }

  /** Fails the waiters that have `failsWhenFull`. */
  failWhenFull(error: TaskdError): void {
    const failing = this.#waiters.filter(({ failsWhenFull }) => failsWhenFull === true);
    if (failing.length === 0) return;
    this.#waiters = this.#waiters.filter(({ failsWhenFull }) => failsWhenFull !== true);
    for (const waiter of failing) waiter.failed(error);
  }

  fail(error: TaskdError): void {
    const waiters = this.#waiters;
    this.#waiters = [];
    for (const waiter of waiters) waiter.failed(error);
  }
}

function joined(first: Appended, next: Appended): Appended {
  return {
    baseOffset: first.baseOffset,
    endOffset: Math.max(first.endOffset, next.endOffset),
    appendTimestamp: first.appendTimestamp,
    duplicate: first.duplicate && next.duplicate,
  };
}

function appendedInPart(cause: TaskdError): TaskdError {
  const message = `only the first batches of the request were appended: ${cause.message}`;
  return new TaskdError(ErrorCode.OUTCOME_UNKNOWN, message, { retry: Retry.SAME, cause });
}

function blockedByFullDisk(cause: TaskdError): TaskdError {
  const message = `the broker has the records, but can't write them to disk: ${cause.message}`;
  const { retryAfterMs } = cause;
  const hint = errorCodeName(ErrorCode.STORAGE_FULL);
  return new TaskdError(ErrorCode.OUTCOME_UNKNOWN, message, { retry: Retry.AFTER, retryAfterMs, hint, cause });
}

function storageFailed(name: string, problem: string): TaskdError {
  return new TaskdError(ErrorCode.STORAGE_FAILED, `${name} accepts no records: ${problem}`);
}

/** For records that were appended, but not committed before another broker became the leader. */
function deposed(name: string): TaskdError {
  const message = `this broker stopped leading ${name} before the records were committed; send them again`;
  return new TaskdError(ErrorCode.OUTCOME_UNKNOWN, message, { retry: Retry.OTHER });
}

function stopped(hasFollowers: boolean): TaskdError {
  if (hasFollowers) return notLeading();
  return new TaskdError(ErrorCode.DRAINING, 'this broker is stopping', { retry: Retry.OTHER });
}
