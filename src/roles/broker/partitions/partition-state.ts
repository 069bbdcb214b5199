/**
 * The state that a partition keeps in addition to its records: the table of its producers (for detecting duplicate
 * batches), and the offset below which records are to be deleted. This state can be computed from the committed log. It
 * is also saved regularly in a snapshot, so that opening the partition reads only the log after the last snapshot.
 *
 * The content of a snapshot and its end offset are captured in the same event-loop turn, so the content is exactly the
 * committed state at that offset. If a snapshot is invalid, the log is read from its start instead. State can't be
 * rebuilt from deleted records, so a snapshot is always saved before a trim.
 */

import { readU64, writeU64 } from '../../../base/bytes.js';
import { isTaskdError } from '../../../base/errors.js';
import type { Logger } from '../../../base/logger.js';
import { BatchBuilder } from '../../../storage/batch/builder.js';
import { Attribute, BatchClass, headerBytes, isControl, readHeader, startOf } from '../../../storage/batch/header.js';
import { type NewRecord, readRecords } from '../../../storage/batch/record.js';
import type { PartitionLog } from '../../../storage/log/partition-log.js';
import { headerAt } from './header-at.js';
import type { LeaderLog } from './leader-log.js';
import { type ControlRange, decodePartitionSnapshot, encodePartitionSnapshot } from './partition-snapshot.js';
import { ProducerTable } from './producer-table.js';

/** Types of control records, which the broker writes to a log for its own use. */
export const ControlRecord = { NO_OP: 1, TRIM: 2, VOTERS: 3 } as const;

/** Shared by all partitions of a broker. */
export interface StateHost {
  readonly logger: Logger;
  /**
   * Minimum growth of a partition's log between two snapshots. The log must also have grown by at least four times the
   * size of the last snapshot.
   */
  readonly snapshotBytes: number;
}

export class PartitionState {
  readonly producers: ProducerTable = new ProducerTable();
  readonly #log: PartitionLog;
  readonly #leader: LeaderLog;
  readonly #host: StateHost;
  #isLoaded = false;
  /** Records below this offset are to be deleted. It is the highest offset that a committed TRIM record asked for. */
  #trimOffset = 0;
  #recordsEnd = 0;
  #controlRange: ControlRange | undefined;
  /** `log.bytesAppended` at the last snapshot. */
  #savedBytes = 0;
  #snapshotBytes = 0;
  #saving: Promise<void> | undefined;

  constructor(leader: LeaderLog, host: StateHost) {
    this.#log = leader.log;
    this.#leader = leader;
    this.#host = host;
  }

  /**
   * The offset after the last data record, even if that record isn't committed yet. From this offset on, the log has
   * only control records, which readers don't need.
   */
  get recordsEnd(): number {
    return this.#recordsEnd;
  }

  /**
   * The offset after the last deleted data record. A reader that is between this offset and the log's start has missed
   * only control records. If that offset is unknown, this is the log's start.
   */
  get deletedEnd(): number {
    const { logStart } = this.#log;
    const range = this.#controlRange;
    return range !== undefined && logStart <= range.to ? Math.min(range.from, logStart) : logStart;
  }

  /** Notes that data records were appended up to `endOffset`. */
  appended(endOffset: number): void {
    this.#recordsEnd = endOffset;
  }

  /** Loads the snapshot and reads the log after it. Then completes a trim that a crash interrupted. */
  async load(): Promise<void> {
    const snapshot = await this.#log.keeper.loadSnapshot(this.#log.syncedEnd);
    const known = snapshot === undefined ? undefined : decodePartitionSnapshot(snapshot.bytes, snapshot.end);
    if (known !== undefined) {
      this.#trimOffset = known.trimOffset;
      this.#controlRange = known.controlRange;
      this.producers.restore(known);
      this.#snapshotBytes = snapshot!.bytes.length;
    } else if (snapshot !== undefined) {
      const { topicId, partition } = this.#log;
      this.#host.logger.error(
        { topicId, partition, end: snapshot.end },
        'the snapshot of a partition is invalid; the log is read from its start instead',
      );
    }
    this.#recordsEnd = known === undefined ? this.#log.logStart : snapshot!.end - known.controlTail;
    let bytes = 0;
    const from = known === undefined ? this.#log.logStart : snapshot!.end;
    await this.#log.eachHeader(from, known === undefined ? undefined : snapshot!.endPosition, (header, control) => {
      bytes += header.length;
      if (control !== undefined) this.#replayControl(control);
      else if (!isControl(header)) {
        this.producers.replay(header);
        this.#recordsEnd = header.baseOffset + header.recordCount;
      }
    });
    if (this.#log.gaps.length > 0) this.#leader.stateIsIncomplete("some batches can't be read");
    if (snapshot === undefined && this.#log.keeper.state.snapshotEnd !== undefined)
      this.#leader.stateIsIncomplete("its snapshot can't be read");
    this.#savedBytes = this.#log.bytesAppended - bytes;
    this.#isLoaded = true;
    await this.finishTrim();
  }

  /** Notes that everything below `end` is committed. */
  committed(end: number): void {
    this.producers.committed(end);
    const due = Math.max(this.#host.snapshotBytes, 4 * this.#snapshotBytes);
    if (this.#saving === undefined && this.unsavedBytes >= due) void this.save();
  }

  /**
   * Saves a snapshot if the state is loaded and there is anything new. A failure is only logged, because a later
   * attempt may succeed.
   */
  async save(): Promise<void> {
    while (this.#saving !== undefined) await this.#saving;
    if (!this.#isLoaded || this.unsavedBytes === 0) return;
    this.#saving = this.#saveNow().catch((error) => {
      const { topicId, partition } = this.#log;
      this.#host.logger.warn({ topicId, partition, error }, 'the snapshot of a partition could not be saved');
    });
    await this.#saving;
    this.#saving = undefined;
  }

  /**
   * Deletes the records below `offset`. A TRIM record with this offset must already be committed. Durable when it
   * resolves.
   */
  async trimTo(offset: number): Promise<void> {
    this.#trimOffset = Math.max(this.#trimOffset, offset);
    await this.#trim();
  }

  /**
   * Completes a trim that a crash or a full disk interrupted. A failure is only logged, because a later attempt may
   * succeed.
   */
  async finishTrim(): Promise<void> {
    try {
      await this.#trim();
    } catch (error) {
      const { topicId, partition } = this.#log;
      this.#host.logger.warn({ topicId, partition, error }, 'a partition could not be trimmed');
    }
  }

  /**
   * Moves the start of the log to `offset`, which must not be above the high watermark. Saves a snapshot first, because
   * the state of the producers can't be read from deleted records. Durable when it resolves.
   */
  async moveLogStart(offset: number): Promise<void> {
    if (offset <= this.#log.logStart) return;
    await this.#saveNow();
    await this.#leader.trimTo(offset);
  }

  /** As `moveLogStart`, for retention. Keeps `deletedEnd` exact. */
  async expireBefore(offset: number): Promise<void> {
    if (offset <= this.#log.logStart) return;
    const from = await this.#recordsEndBelow(offset);
    this.#controlRange = from < offset ? { from, to: offset } : undefined;
    await this.moveLogStart(offset);
  }

  /** Bytes appended since the last snapshot. They must be replayed when the partition is next opened. */
  get unsavedBytes(): number {
    return this.#log.bytesAppended - this.#savedBytes;
  }

  /** The offset after the last data record below `offset`. A batch that can't be read counts as data. */
  async #recordsEndBelow(offset: number): Promise<number> {
    let end = offset;
    try {
      while (end > this.#log.logStart) {
        const header = await headerAt(this.#log, end - 1);
        if (!isControl(header)) return end;
        end = startOf(header);
      }
      return this.deletedEnd;
    } catch (error) {
      if (!isTaskdError(error)) throw error;
      return end;
    }
  }

  async #trim(): Promise<void> {
    const offset = Math.min(this.#trimOffset, this.#leader.committedEnd);
    await this.moveLogStart(offset);
  }

  async #saveNow(): Promise<void> {
    const { bytesAppended } = this.#log;
    const { committedEnd } = this.#leader;
    const tail = Math.max(0, committedEnd - Math.max(this.#recordsEnd, this.#log.logStart));
    // After a skip, the number may not fit into its 32 bits.
    const controlTail = tail < 2 ** 32 ? tail : 0;
    const bytes = encodePartitionSnapshot({
      trimOffset: this.#trimOffset,
      controlTail,
      controlRange: this.#controlRange,
      ...this.producers.committedState(),
    });
    await this.#leader.saveSnapshot(committedEnd, bytes);
    this.#savedBytes = bytesAppended;
    this.#snapshotBytes = bytes.length;
  }

  #replayControl(batch: Uint8Array): void {
    const header = readHeader(batch, 0);
    if (typeof header === 'string') return;
    readRecords(batch.subarray(headerBytes), header.baseOffset, header.recordCount, ({ type, value }) => {
      const offset = type === ControlRecord.TRIM && value?.length === 8 ? readU64(value, 0) : undefined;
      if (offset !== undefined) this.#trimOffset = Math.max(this.#trimOffset, offset);
    });
  }
}

/** Builds a batch with one control record. If `skipped` is above 0, the batch is a skip (see `startOf`). */
export function controlRecordBatch(record: NewRecord, skipped = 0): Uint8Array {
  const builder = new BatchBuilder();
  builder.append(record);
  const attributes = Attribute.CONTROL | (skipped > 0 ? Attribute.SKIP : 0);
  return builder.finish({ baseTimestamp: 0, batchClass: BatchClass.OWNER, attributes, lastSequence: skipped });
}

/** The value of a TRIM record: the offset as u64, big-endian. */
export function trimValue(offset: number): Uint8Array {
  const value = new Uint8Array(8);
  writeU64(value, 0, offset);
  return value;
}
