/**
 * Moves the records of one partition of a delay level (see model/delay-level.ts) to other levels. A record normally
 * waits 4^k seconds in level k, counted from its append time. That is the level's *full waiting time*. A record is
 * *due* when it must be delivered to its target topic. Two cursors, named `express` and `due`, read the partition:
 *
 * - The `express` cursor follows the end of the log. It moves a record immediately if the record is due before its full
 *   waiting time here is over. This happens if a record arrived late after an outage, or was stored in the wrong level.
 * - The `due` cursor moves all other records, in log order, when they have waited their full time.
 *
 * The record's remaining time determines the destination level (see `delayLevelFor`):
 *
 * | if a record is due         | cursor  | it is moved      | its remaining time is               |
 * |----------------------------|---------|------------------|-------------------------------------|
 * | before append time + 4^k s | express | immediately      | due time − append time              |
 * | later                      | due     | after its 4^k s  | due time − (append time + 4^k s)    |
 *
 * If the last level can't deliver a record, it can *park* the record by writing it back to this level (see
 * parked-record.ts). A parked record is an exception to the table: although it is already due, it waits this level's
 * full time, and the `due` cursor moves it.
 *
 * The mover saves the positions of both cursors by appending a `Moved` record to its own partition. After a restart,
 * the cursors resume from the last committed `Moved`, so they may repeat some moves. A repeated record goes to the same
 * destination, because the choice depends only on fields stored in the log. The destination recognises the duplicate by
 * its producer id and sequence (see ../partitions/mover-table.ts). Each cursor has its own producer id.
 *
 * Order of effects: 1. read committed records; 2. move them; 3. when their destinations have committed them, write
 * `Moved`, at most once a second; 4. when `Moved` is committed, trim the log below both positions.
 */

import { TaskdError } from '../../../base/errors.js';
import { delayLevelFor, delaySpanMs } from '../../../model/delay-level.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Timer } from '../../../runtime/clock.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { setBackMsMax } from '../../../storage/batch/append-time.js';
import { BatchBuilder } from '../../../storage/batch/builder.js';
import { BatchClass, batchClass, headerBytes, isControl, readHeader } from '../../../storage/batch/header.js';
import { type NewRecord, readRecords } from '../../../storage/batch/record.js';
import { moverProducerId } from '../partitions/mover-table.js';
import type { Appended, CommitListener, Partition } from '../partitions/partition.js';
import { type Skip, skipsAbove } from '../timeline/skips.js';
import { BatchCursor } from './batch-cursor.js';
import type { ClockError } from './clock-error.js';
import {
  type Delayed,
  eachDelayed,
  type ForwardedRecord,
  moverBatch,
  originOf,
  type Waiting,
} from './delayed-record.js';
import { LogTrimmer } from './log-trimmer.js';
import { MoveQueues } from './move-queues.js';
import { parkedType } from './parked-record.js';
import { Pump } from './pump.js';

/** Access to the other levels. */
export interface MoverHost {
  readonly runtime: Runtime;
  readonly clockError: ClockError;
  /**
   * Returns the given partition of the destination level. Returns undefined while that partition is being created or
   * has no room for more records. The mover then asks again later.
   */
  destination(level: number, partition: number): Partition | undefined;
  /** Don't trim a log that is smaller than this. See `LogTrimmer`. */
  readonly trimBytes: number;
}

/** Each cursor's number is encoded in its producer id. Don't change the numbers: producer ids are stored on disk. */
const cursorNumbers = { express: 1, due: 2 } as const;
/** Minimum time between two `Moved` records. */
const movedEveryMs = 1_000;
/** After a record has waited its full time, delay its move by up to this long, to move several records together. */
const dueTogetherMs = 100;
/** Cut the `dueTogetherMs` delay short if less than this time would remain until the record is due. */
const moveMs = 500;
/** If the next record must wait longer than this, release its batch from memory and read it again later. */
const holdMs = 1_000;
const retryMs = 200;
/** While a record waits, check the time at least this often, because the wall clock can jump. */
const lookMs = 5_000;
/** Pause after a failed read of the log. */
const readAgainMs = 60_000;
/** The record type of `Moved`. Delayed records have type 0. Type numbers are stored on disk, so never reuse one. */
const moved = 1;
/** `lastMoved` first searches this many records at the end of the log. */
const stepRecords = 256;
const readBytes = 1024 * 1024;

interface Cursor {
  readonly producerId: number;
  readonly batches: BatchCursor;
  readonly queues: MoveQueues<Delayed>;
  /** The cursor's initial offset. The first batch may also contain records below it, which were already moved. */
  readonly from: number;
}

export class LevelMover implements CommitListener {
  readonly level: number;
  readonly #host: MoverHost;
  readonly #partition: Partition;
  readonly #spanMs: number;
  readonly #trimmer: LogTrimmer;
  readonly #pump: Pump;
  #express: Cursor | undefined;
  #due: Cursor | undefined;
  /** The offsets above the cursor `due` that restores have left unused. */
  #skips: readonly Skip[] = [];
  /** The positions in the last `Moved` record of the log, whether or not that record is committed. */
  #written: Moved = { express: 0, due: 0 };
  #writtenMs = Number.NEGATIVE_INFINITY;
  /** True if a new `Moved` record is needed: a cursor has read a delayed record at or after its saved position. */
  #hasPassedData = false;
  /**
   * The batch at which the `due` cursor has stopped. Its records will have waited their full time at `expiryMs`. The
   * mover wakes at `wakeMs`, which is up to `dueTogetherMs` later.
   */
  #head: { readonly offset: number; readonly expiryMs: number; readonly wakeMs: number } | undefined;
  #isWriting = false;
  #retry: Timer | undefined;

  constructor(host: MoverHost, partition: Partition, level: number) {
    this.#host = host;
    this.#partition = partition;
    this.#pump = new Pump(host.runtime.clock, () => this.#work());
    this.level = level;
    this.#spanMs = delaySpanMs(level);
    this.#trimmer = new LogTrimmer(host.runtime.logger, partition, host.trimBytes);
  }

  /**
   * Reads the cursors' saved positions from the log and starts moving records. If the log can't be read, tries again
   * later.
   */
  start(): void {
    this.#partition.listen(this);
    void this.#begin();
  }

  stop(): void {
    this.#pump.stop();
    this.#retry?.cancel();
    this.#partition.unlisten(this);
    this.#express?.batches.close();
    this.#due?.batches.close();
  }

  /** Approximate number of waiting records. The count includes the mover's own `Moved` records. */
  get waiting(): number {
    if (this.#due === undefined) return 0;
    const { low } = this.#due.queues;
    const unused = this.#skips.reduce((sum, { from, to }) => sum + Math.max(0, to - Math.max(from, low)), 0);
    return Math.max(0, this.#partition.highWatermark - low - unused);
  }

  /** No record below this offset is left for the cursor `due` to move. Undefined until its position is read. */
  get firstUnmoved(): number | undefined {
    return this.#due?.queues.low;
  }

  /** Number of records that the cursors have queued in memory for moving. */
  get held(): number {
    return (this.#express?.queues.records ?? 0) + (this.#due?.queues.records ?? 0);
  }

  /** True if every record due at or before `dueMs` is known to have left this partition. */
  hasPassed(dueMs: number): boolean {
    const express = this.#express;
    const due = this.#due;
    if (express === undefined || due === undefined) return false;
    const end = this.#partition.logEnd;
    if (express.queues.low < end) return false;
    if (due.queues.low >= end) return true;
    return this.#head?.offset === due.queues.low && this.#head.expiryMs > dueMs;
  }

  /** The records that wait here now. Undefined until the cursors' positions are read. */
  snapshot(): Waiting | undefined {
    if (this.#express === undefined || this.#due === undefined) return undefined;
    const [express, due] = [this.#express.queues, this.#due.queues];
    const [inExpress, inDue] = [express.unmoved(), due.unmoved()];
    return {
      from: Math.min(express.low, due.low),
      to: this.#partition.highWatermark,
      holds: (delayed, appendMs) => (this.#isExpress(delayed, appendMs) ? inExpress : inDue)(delayed.offset),
    };
  }

  committed(): void {
    this.wake();
  }

  /** Schedules a check for work at the end of this event-loop turn. */
  wake(): void {
    this.#pump.wake();
  }

  async #begin(): Promise<void> {
    try {
      const moved = await lastMoved(this.#partition);
      this.#skips = await skipsAbove(this.#partition, moved.due);
      if (this.#pump.isStopped) return;
      this.#written = moved;
      this.#express = this.#cursor(cursorNumbers.express, moved.express);
      this.#due = this.#cursor(cursorNumbers.due, moved.due);
      this.wake();
    } catch (error) {
      if (this.#pump.isStopped) return;
      const { topicId, partition } = this.#partition;
      this.#host.runtime.logger.error({ topicId, partition, error }, 'a delay level could not be read; trying again');
      this.#retry = this.#host.runtime.clock.timer(readAgainMs, () => void this.#begin());
    }
  }

  #cursor(number: number, from: number): Cursor {
    const { topicId, partition } = this.#partition;
    const batches = new BatchCursor(this.#host.runtime, this.#partition, from, () => this.wake());
    const producerId = moverProducerId(number, topicId, partition);
    return { producerId, batches, queues: new MoveQueues<Delayed>(from), from };
  }

  #work(): void {
    const express = this.#express;
    const due = this.#due;
    if (express === undefined || due === undefined || !this.#partition.isActive) return;
    this.#readExpress(express);
    const waitMs = this.#readDue(due);
    for (const cursor of [express, due]) this.#send(cursor);
    this.#writePositions(express, due);
    this.#arm(waitMs);
  }

  #isExpress({ record }: Delayed, appendMs: number): boolean {
    return record.deliverAtMs < appendMs + this.#spanMs && record.type !== parkedType;
  }

  #readExpress(cursor: Cursor): void {
    const { batches, queues, from } = cursor;
    while (queues.hasRoom) {
      const batch = batches.peek();
      if (batch === undefined) break;
      const { appendTimestamp } = batch.header;
      eachDelayed(batch, from, (delayed) => {
        this.#hasPassedData = true;
        const dueMs = delayed.record.deliverAtMs;
        if (this.#isExpress(delayed, appendTimestamp)) queues.add(delayLevelFor(dueMs - appendTimestamp), delayed);
      });
      batches.step();
      queues.passed(batches.offset);
    }
  }

  /** Returns how many milliseconds the next record still has to wait. Returns infinity if there is none. */
  #readDue(cursor: Cursor): number {
    const { batches, queues, from } = cursor;
    const nowMs = this.#host.runtime.clock.wallMs();
    // An append time far in the future means that the clock was ahead and has since been set back. The batch's age is
    // then unknown, so move the batch now.
    const isAhead = (appendMs: number): boolean => appendMs > nowMs + setBackMsMax;
    const aheadMs = this.#host.clockError.aheadMs();
    const head = this.#head;
    if (head !== undefined && head.expiryMs > nowMs && !isAhead(head.expiryMs - this.#spanMs))
      return head.wakeMs - nowMs;
    this.#head = undefined;
    while (queues.hasRoom) {
      const batch = batches.peek();
      if (batch === undefined) break;
      const expiryMs = batch.header.appendTimestamp + this.#spanMs;
      const isOver = expiryMs <= nowMs || isAhead(batch.header.appendTimestamp);
      let soonestMs = Number.POSITIVE_INFINITY;
      let count = 0;
      eachDelayed(batch, from, (delayed) => {
        count++;
        const dueMs = delayed.record.deliverAtMs;
        if (this.#isExpress(delayed, batch.header.appendTimestamp)) return;
        // If the timestamp that the producer gave the record is far in the future too, then the producer's clock was
        // ahead like ours. The producer computed the due time from that clock, so subtract the clock's error,
        // `aheadMs`.
        const isLate = isAhead(batch.header.appendTimestamp) && isAhead(delayed.timestampMs);
        const moved = isLate ? { ...delayed, record: { ...delayed.record, deliverAtMs: dueMs - aheadMs } } : delayed;
        if (isOver) queues.add(delayLevelFor(dueMs - expiryMs), moved);
        else soonestMs = Math.min(soonestMs, dueMs);
      });
      if (soonestMs !== Number.POSITIVE_INFINITY) {
        const wakeMs = expiryMs + Math.max(0, Math.min(dueTogetherMs, soonestMs - expiryMs - moveMs));
        if (expiryMs - nowMs > holdMs) batches.drop();
        this.#head = { offset: batches.offset, expiryMs, wakeMs };
        return wakeMs - nowMs;
      }
      if (count > 0) this.#hasPassedData = true;
      batches.step();
      queues.passed(batches.offset);
    }
    return Number.POSITIVE_INFINITY;
  }

  #send(cursor: Cursor): void {
    for (const level of cursor.queues.idle()) {
      const destination = this.#host.destination(level, this.#partition.partition);
      if (destination === undefined) this.#pump.wakeIn(retryMs);
      else this.#move(cursor, level, destination);
    }
  }

  #move(cursor: Cursor, level: number, destination: Partition): void {
    const { queues, producerId } = cursor;
    const records = queues.next(level);
    const lastSequence = records[records.length - 1]!.offset;
    const fields = { producerId, baseSequence: records[0]!.offset, lastSequence };
    let appended: Appended;
    try {
      appended = destination.append([moverBatch(records, fields, (delayed, delta) => this.#forwarded(delayed, delta))]);
    } catch (error) {
      if (!(error instanceof TaskdError)) throw error;
      queues.failed(level);
      this.#pump.wakeIn(retryMs);
      return;
    }
    const { endOffset, overlap } = appended;
    destination.whenCommitted({
      endOffset,
      committed: () => {
        queues.moved(level, overlap ?? lastSequence);
        this.wake();
      },
      failed: () => {
        queues.failed(level);
        this.#pump.wakeIn(retryMs);
      },
    });
  }

  #forwarded({ offset, record }: Delayed, timestampDelta: number): ForwardedRecord {
    const { key, value, headers, deliverAtMs, targetTopicId, targetPartition } = record;
    const origin = record.origin === 0 ? originOf(this.level, offset) : record.origin;
    return { key, value, headers, timestampDelta, type: 0, deliverAtMs, targetTopicId, targetPartition, origin };
  }

  /**
   * Saves the cursors' positions in a `Moved` record, at most once a second. Writes only if a cursor has passed a
   * delayed record. The cursors also read past `Moved` records, which changes their positions. Without this condition,
   * each `Moved` record would therefore cause another one.
   */
  #writePositions(express: Cursor, due: Cursor): void {
    const positions = { express: express.queues.low, due: due.queues.low };
    if (this.#isWriting || !this.#hasPassedData) return;
    if (positions.express === this.#written.express && positions.due === this.#written.due) return;
    const waitMs = this.#writtenMs + movedEveryMs - this.#host.runtime.clock.monotonicMs();
    if (waitMs > 0) {
      this.#pump.wakeIn(waitMs);
      return;
    }
    const builder = new BatchBuilder();
    builder.append(movedRecord(positions));
    const bytes = builder.finish({ baseTimestamp: 0, batchClass: BatchClass.OWNER });
    let offset: number;
    try {
      offset = this.#partition.appendOwn(bytes, 1);
    } catch (error) {
      if (!(error instanceof TaskdError)) throw error;
      this.#pump.wakeIn(movedEveryMs);
      return;
    }
    this.#writtenMs = this.#host.runtime.clock.monotonicMs();
    this.#isWriting = true;
    this.#written = positions;
    const isBehind = (cursor: Cursor): boolean => cursor.queues.low < cursor.queues.position;
    this.#hasPassedData = isBehind(express) || isBehind(due);
    this.#partition.whenCommitted({
      endOffset: offset + 1,
      committed: () => {
        this.#isWriting = false;
        if (this.#trimmer.isTime) this.#trimmer.trim(Math.min(positions.express, positions.due));
        this.wake();
      },
      failed: () => {
        this.#isWriting = false;
      },
    });
  }

  #arm(waitMs: number): void {
    if (waitMs === Number.POSITIVE_INFINITY) return;
    this.#pump.wakeIn(Math.min(Math.max(1, waitMs), lookMs));
  }
}

/**
 * The offsets of the cursors `express` and `due`. Both cursors read every delayed record, but only one of the two is
 * responsible for moving it. The record has been moved once the responsible cursor's offset is past it.
 */
interface Moved {
  readonly express: number;
  readonly due: number;
}

function movedRecord(positions: Moved): NewRecord {
  return { type: moved, value: taskd.DelayMoved.encode(positions).finish() };
}

/**
 * Returns the last committed `Moved`. If there is none, both positions are the start of the log. Searches backwards,
 * because the last `Moved` is usually near the end of the log.
 */
async function lastMoved(partition: Partition): Promise<Moved> {
  const { logStart, highWatermark } = partition;
  let end = highWatermark;
  for (let step = stepRecords; end > logStart; step *= 4) {
    const from = Math.max(logStart, end - step);
    const found = await lastMovedIn(partition, from, end);
    if (found !== undefined) return { express: Math.max(found.express, logStart), due: Math.max(found.due, logStart) };
    end = from;
  }
  return { express: logStart, due: logStart };
}

async function lastMovedIn(partition: Partition, from: number, end: number): Promise<Moved | undefined> {
  let found: Moved | undefined;
  for (let offset = from; offset < end;) {
    for (const chunk of await partition.log.read(offset, readBytes)) {
      for (let at = 0; at < chunk.length && offset < end;) {
        const header = readHeader(chunk, at);
        if (typeof header === 'string') return found;
        if (header.recordCount === 1 && batchClass(header) === BatchClass.OWNER && !isControl(header)) {
          found = readMoved(chunk.subarray(at + headerBytes, at + header.length)) ?? found;
        }
        offset = header.baseOffset + header.recordCount;
        at += header.length;
      }
    }
  }
  return found;
}

/**
 * Returns the `Moved` in the body of a batch with one record. Returns undefined if the record has another type, or if
 * the body doesn't parse. A parse error is unexpected: only brokers write these batches, and the CRC was checked.
 */
function readMoved(body: Uint8Array): Moved | undefined {
  let found: Moved | undefined;
  try {
    readRecords(body, 0, 1, ({ type, value }) => {
      if (type === moved && value !== undefined) found = taskd.DelayMoved.decode(value);
    });
  } catch {
    return undefined;
  }
  return found;
}
