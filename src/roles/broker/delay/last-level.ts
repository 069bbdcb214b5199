/**
 * Drives one partition of the last delay level, which delivers delayed records when they are due (see
 * `model/delay-level.ts`). Passes the records of the log to `LastLevelCore`, and carries out the core's decisions.
 *
 * Before records arrive here, they wait in the other levels, which are called the *fixed-wait levels*.
 *
 * A delayed record's *target* is the partition to which it must be delivered. Besides the delayed records, the log
 * holds three kinds of bookkeeping records:
 * - A *Fire* lists the due records for one target. It is unrelated to the fires of a job.
 * - A *FireDone* says which Fires have been delivered.
 * - A *Cancel* asks that one delayed record not be delivered.
 *
 * The work is done in *turns*. Each turn is one call of `#work`, and has these steps:
 * 1. Read the committed records.
 * 2. Advance the core's time.
 * 3. Append Fires for the records that have become due.
 * 4. For each Fire that was read back, produce its records to the target.
 * 5. Once a second, append FireDones and trim the log.
 *
 * The records of a Fire are produced only after the Fire is committed. They are sent as one batch, whose sequence
 * number is the Fire's offset. If the batch is sent again, for example after a restart, it has the same sequence
 * number, so the target recognises it as a duplicate.
 */
import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { BatchBuilder } from '../../../storage/batch/builder.js';
import { BatchClass, batchClass, headerBytes, isControl } from '../../../storage/batch/header.js';
import { type NewRecord, readRecords, type StoredRecord } from '../../../storage/batch/record.js';
import { moverProducerId } from '../partitions/mover-table.js';
import type { CommitListener, Partition } from '../partitions/partition.js';
import { BatchCursor, type ReadBatch } from './batch-cursor.js';
import type { ClockError } from './clock-error.js';
import { eachDelayed, type ForwardedRecord, moverBatch, readBack, type Waiting } from './delayed-record.js';
import {
  type Cancel,
  cancelRecord,
  FireRecord,
  fireDoneRecord,
  fireRecord,
  readCancel,
  readFire,
  readFireDone,
} from './fire-records.js';
import type { FireTarget, OpenFire, Pending } from './fire-target.js';
import { LastLevelCore, liveCancelsMax, type NewFire } from './last-level-core.js';
import type { Lateness } from './lateness.js';
import { LogTrimmer } from './log-trimmer.js';
import { parkingLevel } from './parked-record.js';
import { Pump } from './pump.js';
import type { StuckTargets } from './stuck-targets.js';

/** Converts a delayed record to the form in which it is delivered. */
export type Rewrite = (record: Pending, timestampDelta: number) => ForwardedRecord;

/** The destination of a Fire's records. */
export type Destination =
  | { readonly kind: 'serving'; readonly partition: Partition; readonly rewrite: Rewrite; readonly isLevel?: true }
  /**
   * The target's topic was deleted, so the records go to the dead-letter topic. The field `instead` holds the id of the
   * dead-letter topic, or undefined if that topic is not available yet.
   */
  | { readonly kind: 'gone'; readonly instead: number | undefined }
  /** The partition accepts no records at the moment. The field `why` holds the reason. */
  | { readonly kind: 'away'; readonly why: string };

export interface LastLevelHost {
  readonly runtime: Runtime;
  readonly clockError: ClockError;
  readonly lateness: Lateness;
  readonly stuck: StuckTargets;
  readonly trimBytes: number;
  /** See `DelayLevelsOptions.heldMax`. */
  readonly heldMax: number | undefined;
  /**
   * Number of undeliverable records that were *parked*: moved back to a fixed-wait level (see parked-record.ts).
   * `LastLevel` increments this counter.
   */
  parked: number;
  target(topicId: number, partition: number): Destination;
  /**
   * Returns the topic id of the fixed-wait level `level`, so that undeliverable records can be parked there. Returns
   * undefined if the given partition of that level is not accepting records. If the level's topic doesn't exist, starts
   * to create it.
   */
  parking(level: number, partition: number): number | undefined;
  /**
   * True once no fixed-wait level holds a record that is due by `dueMs`. Checks only the partition with the number
   * `partition` in each level.
   */
  hasPassed(partition: number, dueMs: number): boolean;
}

interface CancelWaiter {
  readonly resolve: (cancelled: boolean) => void;
  readonly reject: (error: TaskdError) => void;
}

/**
 * The number that identifies the last level in the producer id with which it delivers records (see `moverProducerId`).
 * The cursors of the fixed-wait levels use the numbers 1 and 2. Don't change this number: producer ids are stored on
 * disk.
 */
const fireCursor = 3;
const doneEveryMs = 1_000;
const retryMs = 100;
/**
 * While there is work pending, wake up at least this often. The wall clock can jump, so one long timer could miss a due
 * time.
 */
const lookMs = 1_000;
/** Stop reading the log for this turn after this many bytes. */
const turnBytes = 4 * 1024 * 1024;
/**
 * Maximum number of Cancels that are copied to the end of the log in one batch. A Cancel must stay in the log as long
 * as its delayed record could still arrive in this level. An old Cancel would therefore block a trim. Once it has been
 * copied, the original can be trimmed.
 */
const carriedMax = 10_000;

export class LastLevel implements CommitListener {
  readonly core: LastLevelCore;
  readonly producerId: number;
  readonly #host: LastLevelHost;
  readonly #partition: Partition;
  readonly #batches: BatchCursor;
  readonly #trimmer: LogTrimmer;
  readonly #pump: Pump;
  /** Start of the log at startup. The first batch can also contain records below this offset, which are ignored. */
  readonly #from: number;
  /** End of the log at startup. Nothing is delivered until the log has been read up to this offset. */
  readonly #startEnd: number;
  readonly #cancels = new Map<number, CancelWaiter>();
  #isActive = false;
  /** The last result of `ClockError.aheadMs`. */
  #aheadMs = 0;
  #isWriting = false;
  #housekeptMs = 0;

  constructor(host: LastLevelHost, partition: Partition) {
    this.#host = host;
    this.#partition = partition;
    this.#pump = new Pump(host.runtime.clock, () => this.#work());
    const { heldMax } = host;
    this.core = new LastLevelCore(host.runtime.clock.wallMs(), heldMax === undefined ? {} : { heldMax }, host.runtime);
    this.#from = partition.logStart;
    this.#batches = new BatchCursor(host.runtime, partition, this.#from, () => this.wake());
    this.producerId = moverProducerId(fireCursor, partition.topicId, partition.partition);
    this.#trimmer = new LogTrimmer(host.runtime.logger, partition, host.trimBytes);
    this.#startEnd = partition.highWatermark;
  }

  start(): void {
    this.#partition.listen(this);
    this.wake();
  }

  stop(): void {
    this.#pump.stop();
    this.#partition.unlisten(this);
    this.#batches.close();
    const error = new TaskdError(ErrorCode.DRAINING, 'this broker is stopping; try again', { retry: Retry.OTHER });
    for (const { reject } of this.#cancels.values()) reject(error);
    this.#cancels.clear();
  }

  /** True if this partition accepts records from the movers. */
  get hasRoom(): boolean {
    return this.#isActive && this.core.hasRoom;
  }

  /** True when everything in the log has been read back. */
  get isCaughtUp(): boolean {
    return this.#isActive && this.#batches.offset >= this.#partition.logEnd;
  }

  /**
   * Appends a Cancel, and resolves when it is committed and read back. The result is true if the Cancel prevents the
   * delivery of its record.
   */
  cancel(cancel: Omit<Cancel, 'carried'>): Promise<boolean> {
    if (!this.#isActive || this.#pump.isStopped) return Promise.reject(notReady());
    const count = this.core.liveCancels + this.#cancels.size;
    const refusal =
      count >= liveCancelsMax ? tooManyCancels() : this.#host.runtime.tableRoom?.refusal('cancellations', () => count);
    if (refusal !== undefined) return Promise.reject(refusal);
    return new Promise((resolve, reject) => {
      const offset = this.#append([cancelRecord({ ...cancel, carried: false })], reject);
      if (offset === undefined) return;
      this.#cancels.set(offset, { resolve, reject });
      const failed = (error: TaskdError): void => {
        this.#cancels.delete(offset);
        reject(error);
      };
      this.#partition.whenCommitted({ endOffset: offset + 1, committed: () => {}, failed });
    });
  }

  /** The records that wait here now, less those that leave later. Undefined until the log is read. */
  snapshot(): Waiting | undefined {
    if (!this.#isActive) return undefined;
    return {
      from: this.core.firstPending ?? this.#batches.offset,
      to: this.#partition.highWatermark,
      holds: ({ offset }) => offset >= this.#batches.offset || this.core.isPending(offset),
    };
  }

  committed(): void {
    this.wake();
  }

  wake(): void {
    this.#pump.wake();
  }

  #work(): void {
    if (!this.#partition.isActive) return;
    this.#readLog();
    if (!this.#isActive) {
      if (this.#batches.offset < this.#startEnd) return;
      this.#isActive = true;
      this.core.activate();
    }
    this.core.advance(this.#host.runtime.clock.wallMs());
    const aheadMs = this.#host.clockError.aheadMs();
    if (aheadMs > 0 && aheadMs !== this.#aheadMs) this.core.clockWasAhead(aheadMs);
    this.#aheadMs = aheadMs;
    this.#fire();
    for (const fire of this.core.toProduce()) this.#produce(fire);
    this.#housekeep();
    this.#arm();
  }

  #readLog(): void {
    let bytes = 0;
    for (let batch = this.#batches.peek(); batch !== undefined; batch = this.#batches.peek()) {
      this.#replay(batch);
      this.#batches.step();
      bytes += batch.bytes.length;
      if (bytes > turnBytes) {
        this.wake();
        break;
      }
    }
    this.#settleLost();
  }

  /**
   * Rejects each `cancel` call whose Cancel record was lost on disk. Otherwise the call would wait forever for the
   * record to be read back.
   */
  #settleLost(): void {
    for (const [offset, { reject }] of this.#cancels) {
      if (offset >= this.#batches.offset) return;
      this.#cancels.delete(offset);
      reject(lostCancel());
    }
  }

  #replay(batch: ReadBatch): void {
    const { header, bytes } = batch;
    eachDelayed(batch, this.#from, (delayed) => this.core.arrived(delayed));
    if (batchClass(header) !== BatchClass.OWNER || isControl(header)) return;
    readRecords(bytes.subarray(headerBytes), header.baseOffset, header.recordCount, (record) => {
      if (record.offset >= this.#from) this.#replayOwn(record, header.appendTimestamp);
    });
  }

  #replayOwn({ type, value, offset }: StoredRecord, appendTimestampMs: number): void {
    if (value === undefined) return;
    if (type === FireRecord.FIRE) this.core.fired(offset, readFire(value), appendTimestampMs);
    else if (type === FireRecord.FIRE_DONE) this.core.fireDone(readFireDone(value));
    else if (type === FireRecord.CANCEL) {
      const isCancelled = this.core.cancelled(offset, readCancel(value), appendTimestampMs);
      this.#cancels.get(offset)?.resolve(isCancelled);
      this.#cancels.delete(offset);
    }
  }

  /**
   * Appends Fires for the due records. If a target isn't accepting records, it gets no Fire, and its due records wait
   * in memory. When memory is short, these records are moved back to a fixed-wait level (see parked-record.ts).
   */
  #fire(): void {
    const stuck: FireTarget[] = [];
    const fires = this.core.compose((target) => {
      const takes = this.#canFire(target);
      if (!takes) stuck.push(target);
      return takes;
    });
    for (const fire of fires) this.#appendFire(fire);
    if (stuck.length === 0) return;
    this.#pump.wakeIn(retryMs);
    for (const target of stuck) if (this.core.isCrowded) this.#park(target);
  }

  #canFire({ topicId, partition }: FireTarget): boolean {
    const destination = this.#host.target(topicId, partition);
    if (destination.kind === 'serving') return true;
    this.#noteStuck(topicId, partition, destination);
    return destination.kind === 'gone' && destination.instead !== undefined;
  }

  #noteStuck(topicId: number, partition: number, destination: Exclude<Destination, { kind: 'serving' }>): void {
    if (destination.kind === 'gone') this.#host.stuck.accepted(topicId, partition);
    else this.#host.stuck.refused(topicId, partition, destination.why);
  }

  #park(target: FireTarget): void {
    const lateMs = this.#host.runtime.clock.wallMs() - target.readySinceMs;
    const { partition } = this.#partition;
    const topicId = this.#host.parking(parkingLevel(lateMs), partition);
    const fire = topicId === undefined ? undefined : this.core.divert(target, topicId, partition);
    if (fire !== undefined) this.#appendFire(fire);
  }

  #appendFire(fire: NewFire): void {
    this.#append([fireRecord(fire)], () => {
      this.core.notAppended(fire);
      this.#pump.wakeIn(retryMs);
    });
  }

  /**
   * Appends one batch of this level's own records. Returns the offset of the first one. If the append fails, calls
   * `refused` and returns undefined.
   */
  #append(records: readonly NewRecord[], refused: (error: TaskdError) => void): number | undefined {
    const builder = new BatchBuilder();
    for (const record of records) {
      if (!builder.append(record)) throw new Error('taskd bug: the decisions of one turn do not fit in a batch');
    }
    const bytes = builder.finish({ baseTimestamp: 0, batchClass: BatchClass.OWNER });
    try {
      return this.#partition.appendOwn(bytes, records.length);
    } catch (error) {
      if (!(error instanceof TaskdError)) throw error;
      refused(error);
      return undefined;
    }
  }

  #produce(fire: OpenFire): void {
    const { topicId, partition } = fire.target;
    const destination = this.#host.target(topicId, partition);
    if (destination.kind === 'gone' && destination.instead !== undefined) this.#fireInstead(fire, destination.instead);
    if (destination.kind !== 'serving') {
      this.#noteStuck(topicId, partition, destination);
      this.#pump.wakeIn(retryMs);
      return;
    }
    if (fire.records.some(({ record }) => record === undefined)) {
      void this.#readBack(fire);
      return;
    }
    const records = fire.records.map((pending) => {
      const { offset, timestampMs, bytes, record } = pending;
      return { offset, timestampMs, bytes, record: record!, pending };
    });
    const fields = { producerId: this.producerId, baseSequence: fire.offset, lastSequence: fire.offset };
    const batch = moverBatch(records, fields, ({ pending }, delta) => destination.rewrite(pending, delta));
    const dueMs = fire.records.map((record) => record.dueMs);
    fire.isBusy = true;
    try {
      const { endOffset } = destination.partition.append([batch]);
      destination.partition.whenCommitted({
        endOffset,
        committed: () => {
          const nowMs = this.#host.runtime.clock.wallMs();
          if (destination.isLevel) this.#host.parked += dueMs.length;
          else for (const each of dueMs) this.#host.lateness.add(nowMs - each);
          this.#host.stuck.accepted(topicId, partition);
          this.core.produced(fire);
          this.wake();
        },
        failed: () => this.#retryLater(fire),
      });
    } catch (error) {
      if (!(error instanceof TaskdError)) throw error;
      this.#host.stuck.refused(topicId, partition, error.message);
      this.#retryLater(fire);
    }
  }

  #fireInstead(fire: OpenFire, topicId: number): void {
    fire.isBusy = true;
    const record = fireRecord({ topicId, partition: 0, offsets: [], insteadOf: fire.offset });
    this.#append([record], () => this.#retryLater(fire));
  }

  async #readBack(fire: OpenFire): Promise<void> {
    fire.isBusy = true;
    try {
      const offsets = fire.records.filter(({ record }) => record === undefined).map(({ offset }) => offset);
      const found = await readBack(
        this.#partition,
        offsets.sort((a, b) => a - b),
      );
      this.core.readBack(fire, found);
      fire.isBusy = false;
      this.wake();
    } catch (error) {
      this.#host.runtime.logger.warn({ error }, 'delayed records could not be read back; trying again');
      this.#retryLater(fire);
    }
  }

  #retryLater(fire: OpenFire): void {
    fire.isBusy = false;
    this.#pump.wakeIn(retryMs);
  }

  /** Once a second: appends FireDones for the delivered Fires, drops unneeded Cancels, and trims the log. */
  #housekeep(): void {
    const nowMs = this.#host.runtime.clock.monotonicMs();
    if (this.#isWriting || nowMs - this.#housekeptMs < doneEveryMs) return;
    this.#housekeptMs = nowMs;
    if (this.isCaughtUp) this.core.dropCancels((dueMs) => this.#host.hasPassed(this.#partition.partition, dueMs));
    const records = this.core.dones().map(fireDoneRecord);
    if (this.#trimmer.isTime) {
      const next = this.#batches.offset;
      const { logStart } = this.#partition;
      if (!this.#trimmer.trim(this.core.low(next), () => this.core.trimmed(this.#partition.logStart))) {
        records.push(...this.core.carried((logStart + next) / 2, carriedMax).map(cancelRecord));
      }
    }
    if (records.length === 0) return;
    const offset = this.#append(records, () => {});
    if (offset === undefined) return;
    this.#isWriting = true;
    const over = (): void => {
      this.#isWriting = false;
    };
    this.#partition.whenCommitted({ endOffset: offset + records.length, committed: over, failed: over });
  }

  #arm(): void {
    const dueMs = this.core.nextDueMs;
    const waitMs = dueMs === undefined ? lookMs : dueMs - this.#host.runtime.clock.wallMs();
    if (dueMs !== undefined || this.core.hasWork) this.#pump.wakeIn(Math.min(Math.max(waitMs, 0), lookMs));
  }
}

function notReady(): TaskdError {
  const message = 'this broker has just started and is still reading its delayed records; try again in a moment';
  return new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.AFTER, retryAfterMs: 100 });
}

function lostCancel(): TaskdError {
  const message = 'the cancellation was written but could not be read back from disk; cancel the record again';
  return new TaskdError(ErrorCode.OUTCOME_UNKNOWN, message, { retry: Retry.SAME });
}

function tooManyCancels(): TaskdError {
  const message = `there are already ${liveCancelsMax} cancellations for records that are not due yet, which is the limit; try again later`;
  return new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: 5_000 });
}
