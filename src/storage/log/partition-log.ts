/**
 * The log of one partition.
 *
 * ```
 * open ──┬─ disk full ──► full ── room again ──► open
 *        ├─ write or sync of the log or the state journal fails ──► failed (final until the next start)
 *        ├─ a read finds damage, and `needsAllRecords` is set ──► failed
 *        └─ close ──► closed
 * read-only: recovery found damage; intact records can still be read (final until repaired)
 * ```
 */

import { readU32 } from '../../base/bytes.js';
import { assert, ErrorCode, isTaskdError, Retry, TaskdError } from '../../base/errors.js';
import { loggedText } from '../../base/logged-error.js';
import { Mutex } from '../../base/mutex.js';
import type { Runtime } from '../../runtime/runtime.js';
import { appendTime } from '../batch/append-time.js';
import {
  type BatchHeader,
  baseOffsetAfter,
  headerBytes,
  readHeader,
  stampBatch,
  writeLocalCheck,
} from '../batch/header.js';
import { type BlankedLog, Blanking, type BlankingOrder } from './blanking.js';
import type { DiskSpace } from './disk-space.js';
import type { Gap, Gaps } from './gaps.js';
import { GroupWriter, type WriteGroup } from './group-writer.js';
import type { LogHost } from './log-host.js';
import { LogKeeper } from './log-keeper.js';
import type { Recovered } from './recovery.js';
import { type ReplicaState, replicaFolder, type SegmentPosition } from './replica-state.js';
import type { Segment } from './segment.js';
import { type LogRegion, SegmentReader } from './segment-reader.js';
import { readRange } from './segment-scan.js';
import { restore, type Shortage, storageFailed, storageFull, storageLow } from './storage-error.js';
import { TailCache } from './tail-cache.js';
import { findTruncationPoint, type TruncationPoint, truncateFiles } from './truncation.js';

/**
 * Persist the recovery point after this many synced bytes, because crash recovery rewrites all bytes after the point.
 */
const recoveryBytesMax = 64 * 1024 * 1024;

/** Maximum number of unsynced bytes in one log. An append that would exceed it gets BUSY. */
const unsyncedBytesMax: number = 64 * 1024 * 1024;

/** Advice to the operator, for error messages about a log that can no longer be written. */
const remedy: string = 'repair the disk and start taskd again: acknowledged records are kept';

/**
 * `logStart` ≤ `syncedEnd` ≤ `logEnd` always holds. `syncedEnd` and `logEnd` are exclusive and lie at batch boundaries.
 * A record is committed once it is below `syncedEnd`. In a replicated log, it must also be below `committedEnd`.
 */
export class PartitionLog {
  readonly topicId: number;
  readonly partition: number;
  readonly replicaId: number;
  /** False when recovery itself failed: the records might not be durable, so they must not be served. */
  readonly isReadable: boolean;
  /** Called after each sync, never from inside `append`. All records below `syncedEnd` are on disk. */
  onSynced: (syncedEnd: number) => void = () => {};
  /** Called after each write if there is a flush interval. Until the next sync, a power loss can undo the write. */
  onWritten: (writtenEnd: number) => void = () => {};
  /** True for taskd's own topics: their logs may use the reserved disk space. */
  isInternal = false;
  /** If true, the log fails as soon as a read or the scrub finds that records are lost. */
  needsAllRecords = false;
  /** Called when writing has to wait, because the disk is full or no more files can be opened. */
  onFull: () => void = () => {};
  /** Called once, when the log fails. Batches above `syncedEnd` will never be acknowledged. */
  onFailed: (error: TaskdError) => void = () => {};
  /** Raft's commit offset; Infinity without Raft. Raft can truncate to this offset, so it caps the recovery point. */
  committedEnd: number = Number.POSITIVE_INFINITY;
  /** Manages the log's start, retention and snapshot. */
  readonly keeper: LogKeeper;
  readonly runtime: Runtime;
  readonly #host: LogHost;
  readonly #folder: string;
  readonly #state: ReplicaState;
  readonly #segments: Segment[];
  readonly #writer: GroupWriter;
  readonly #reader: SegmentReader;
  readonly #tailCache: TailCache;
  readonly #gaps: Gaps;
  #term: number;
  #logEnd: number;
  #syncedEnd: number;
  #lastTimestampMs: number;
  /** Bytes of all batches appended since the log was opened. */
  bytesAppended = 0;
  #unsyncedBytes = 0;
  #bytesSincePoint = 0;
  /** The log's new end during a truncation. Caps the offset that is passed to `onSynced`. */
  #truncationEnd = Number.POSITIVE_INFINITY;
  /** File position of the last synced batch; undefined when unknown. */
  lastSynced: SegmentPosition | undefined;
  /** The error that `append` throws now. */
  #refusal: TaskdError | undefined;
  #problem: string | undefined;
  #isClosed = false;
  /** The log's start at the last successful `blank`. */
  #blankedStart = 0;
  readonly #blanking = new Mutex();

  /** Only `LogStore` creates logs. `folder` is the absolute path. */
  constructor(runtime: Runtime, host: LogHost, folder: string, state: ReplicaState, recovered: Recovered) {
    this.topicId = state.topicId;
    this.partition = state.partition;
    this.replicaId = state.replicaId;
    this.runtime = runtime;
    this.#host = host;
    this.#folder = folder;
    this.#state = state;
    this.#segments = recovered.segments;
    this.#term = state.term;
    this.#logEnd = this.#syncedEnd = recovered.end;
    this.#lastTimestampMs = recovered.timestampMs;
    this.#gaps = recovered.gaps;
    this.#gaps.onAdded = ({ from, to }) => {
      if (!this.needsAllRecords || from === to || to <= this.logStart) return;
      this.#failAlone(
        storageFailed(`${this.#name} is damaged: its records ${from} to ${to - 1} can't be read`, restore),
      );
    };
    this.isReadable = recovered.isReadable;
    this.#tailCache = new TailCache(() => host.tailCacheBudgets[this.isInternal ? 'internal' : 'users'], recovered.end);
    const syncedEnd = (): number => this.#syncedEnd;
    this.#reader = new SegmentReader(runtime, host.handles, this.#segments, this.#gaps, state.salt, syncedEnd);
    this.keeper = new LogKeeper(runtime, host, folder, state, this.#segments, this.#reader);
    const last = recovered.segments.at(-1);
    if (last !== undefined && last.end > 0) {
      this.lastSynced = { segmentBase: last.base, position: last.lastPosition };
    }
    const { clock, files } = runtime;
    this.#writer = new GroupWriter(clock, files, host.device, folder, this.#segments, {
      segmentBytes: () => Math.min(host.segmentBytes, host.space.segmentBytes),
      preallocatedBytesMax: () => host.space.preallocatedBytes,
      written: (end) => this.onWritten(end),
      synced: (group) => this.#synced(group),
      rolled: (segment) => this.#reader.rolled(segment),
      full: (shortage) => this.#full(shortage),
      makeRoom: () => (this.isInternal ? host.space.makeRoom() : Promise.resolve(false)),
      mayWrite: () => this.isInternal || host.space.isOpenToUsers,
      failed: (error) => this.#failAlone(storageFailed(`${this.#name} could not be written`, remedy, error)),
    });
    if (recovered.problem !== undefined) {
      this.#problem = recovered.problem;
      this.#refusal = new TaskdError(ErrorCode.STORAGE_FAILED, recovered.problem);
    }
  }

  /** The free space on this log's disk. */
  get space(): DiskSpace {
    return this.#host.space;
  }

  /** The term of the next appended batch; see `raiseTerm`. */
  get term(): number {
    return this.#term;
  }

  get logStart(): number {
    return this.keeper.logStart;
  }

  /** One past the last appended record. */
  get logEnd(): number {
    return this.#logEnd;
  }

  /** One past the last record that is on disk. Reads end here. */
  get syncedEnd(): number {
    return this.#syncedEnd;
  }

  /** The append timestamp of the latest batch; 0 for an empty log. */
  get lastTimestampMs(): number {
    return this.#lastTimestampMs;
  }

  /** Gives the syncs of this log priority over those of other logs. */
  set isUrgent(isUrgent: boolean) {
    this.#writer.isUrgent = isUrgent;
  }

  /** See `TopicConfig.flush_interval_ms`. With 0, the default, each write group is synced immediately. */
  get flushIntervalMs(): number {
    return this.#writer.flushIntervalMs;
  }

  set flushIntervalMs(ms: number) {
    this.#writer.flushIntervalMs = ms;
  }

  /** Bytes of all batches in the log. */
  get bytes(): number {
    let bytes = 0;
    for (const segment of this.#segments) bytes += segment.end;
    return bytes;
  }

  /** Known ranges of lost records below `syncedEnd`, in order. `read` may find more. */
  get gaps(): readonly Gap[] {
    return this.#gaps.all;
  }

  /** Why the log is read-only (damage, or a failed write) and how to repair it. Undefined if the log is healthy. */
  get problem(): string | undefined {
    return this.#problem;
  }

  /** The error that `append` throws now, perhaps only temporarily. Undefined while appends are accepted. */
  get refusal(): TaskdError | undefined {
    return this.#refusal;
  }

  get unsyncedBytes(): number {
    return this.#unsyncedBytes;
  }

  /** Raises the term by one and resolves with the new term, which is then durable in the state journal. */
  async raiseTerm(): Promise<number> {
    this.#refuse();
    const term = this.#state.term + 1;
    await this.keeper.store({ term });
    this.#term = Math.max(this.#term, term);
    return term;
  }

  /**
   * Appends a copy of one batch that the caller has checked with `readBatch`, and returns its base offset. The batch is
   * durable when `onSynced` reports an end at or above the batch's end. The offset, term and append timestamp are
   * written into the copy. When replicating a batch from another log, pass its original timestamp and term as
   * `keptTimeMs` and `term`.
   *
   * If it throws, nothing was appended. "Retry AFTER" means that the caller can try again after a delay.
   * - STORAGE_FAILED, final: a write or sync has failed, or the log has a `problem`.
   * - STORAGE_FULL, retry AFTER: the disk is full, or free space is low and `isOwn` is false. Set `isOwn` for batches
   *   that may use the reserved disk space, such as taskd's own records.
   * - BUSY, retry AFTER: too many bytes are waiting to be synced.
   */
  append(batch: Uint8Array, isOwn: boolean = this.isInternal, keptTimeMs?: number, term: number = this.#term): number {
    this.#refuse();
    const { length } = batch;
    const { space } = this.#host;
    if (!isOwn && space.refusesWork) throw storageLow(this.#name, space);
    assert(length >= headerBytes && readU32(batch, 16) === length, 'append takes one whole, checked batch');
    if (this.#unsyncedBytes + length > unsyncedBytesMax) throw busy(this.#name);
    const start = this.#logEnd;
    const baseOffset = baseOffsetAfter(start, batch);
    const end = baseOffset + readU32(batch, 72);
    const appendTimestamp = keptTimeMs ?? appendTime(this.#lastTimestampMs, this.runtime.clock.wallMs());
    if (appendTimestamp < this.#lastTimestampMs) this.keeper.rollNext();
    const group = this.#writer.groupFor(length, start);
    const { segment } = group;
    const position = segment.end;
    const slab = this.#tailCache.slabFor(length);
    const at = slab.length;
    slab.bytes.set(batch, at);
    stampBatch(slab.bytes, at, { baseOffset, appendTimestamp, term });
    writeLocalCheck(slab.bytes, at, {
      salt: this.#state.salt,
      segmentBase: segment.base,
      position,
      groupStart: position - group.position,
    });
    slab.added(start, end, length);
    group.add(slab, length, end);
    segment.index.add(start, position, appendTimestamp);
    segment.firstTimestampMs ??= position === 0 ? appendTimestamp : undefined;
    segment.lastPosition = position;
    segment.lastTimestampMs = appendTimestamp;
    segment.end = position + length;
    this.#logEnd = end;
    this.#lastTimestampMs = appendTimestamp;
    this.bytesAppended += length;
    this.#unsyncedBytes += length;
    // This may start a measurement, which must see the batch among the unsynced bytes.
    space.appended(length);
    return baseOffset;
  }

  /** Syncs all appended batches now, without waiting for the flush interval. */
  flush(): void {
    this.#writer.flush();
  }

  /**
   * Reads from the batch that holds `offset` up to `syncedEnd`: at most `bytesMax` bytes, but at least one batch. Each
   * chunk holds one or more whole batches back to back. The caller may keep a chunk but not change it. Returns no chunk
   * if `offset` is `syncedEnd`. Rejects with OFFSET_OUT_OF_RANGE if `offset` is outside [logStart, syncedEnd]. Rejects
   * with DATA_LOSS if the record at `offset` is lost. In that case, `error.lost` is the range of lost offsets, and
   * reading can continue at `error.lost.to`.
   */
  async read(offset: number, bytesMax: number): Promise<Uint8Array[]> {
    return this.readHot(offset, bytesMax) ?? this.#reader.read(offset, bytesMax);
  }

  /**
   * Like `read`, but returns regions of segment files, which can be sent without a copy in memory. Their bytes are not
   * checked, and may begin with batches before the one that holds `offset`. The caller must release each region,
   * because it keeps its file open.
   */
  async regions(offset: number, bytesMax: number): Promise<LogRegion[]> {
    this.#checkReadable(offset);
    return offset === this.#syncedEnd ? [] : this.#reader.regions(offset, bytesMax);
  }

  /** Like `regions`, but synchronous. Returns undefined if something must be read from disk first. */
  regionsNow(offset: number, bytesMax: number): LogRegion[] | undefined {
    this.#checkReadable(offset);
    return offset === this.#syncedEnd ? [] : this.#reader.regionsNow(offset, bytesMax);
  }

  /** Like `read`, but synchronous. Returns undefined if the batch that holds `offset` isn't in memory. */
  readHot(offset: number, bytesMax: number): Uint8Array[] | undefined {
    this.#checkReadable(offset);
    return offset === this.#syncedEnd ? [] : this.#tailCache.read(offset, bytesMax);
  }

  /** Number of synced bytes from the batch that holds `offset` to the end. Undefined if that batch isn't in memory. */
  hotBytes(offset: number): number | undefined {
    this.#checkReadable(offset);
    return offset === this.#syncedEnd ? 0 : this.#tailCache.bytesFrom(offset);
  }

  #checkReadable(offset: number): void {
    if (this.#isClosed) throw closed(this.#name);
    if (offset < this.logStart || offset > this.#syncedEnd) throw outOfRange(this, offset);
  }

  /** The base offset of the first batch appended at `timestampMs` or later; `syncedEnd` when there is none. */
  async offsetForTime(timestampMs: number): Promise<number> {
    if (this.#isClosed) throw closed(this.#name);
    const end = this.#syncedEnd;
    return Math.max((await this.#reader.offsetForTime(timestampMs)) ?? end, this.logStart);
  }

  /** Call periodically. Marks the last segment as full if it is old or large. Frees preallocated space when idle. */
  maintain(): void {
    if (this.#problem !== undefined || this.#isClosed) return;
    this.keeper.closeLast();
    this.#writer.truncateZeros();
  }

  /**
   * Moves the log's start up to `offset`. When the call resolves, the new start is durable in the state journal, and
   * reads below the start get OFFSET_OUT_OF_RANGE. A segment wholly below the start is removed from disk as soon as its
   * file is no longer being read or sent. Does nothing if `offset` is below the start. Rejects with OFFSET_OUT_OF_RANGE
   * if `offset` is above `syncedEnd`. A snapshot (see `saveSnapshot`) must already cover all records below `offset`.
   */
  async trimTo(offset: number): Promise<void> {
    if (this.#isClosed) throw closed(this.#name);
    if (this.#problem !== undefined) this.#refuse();
    if (!(offset <= Math.min(this.#syncedEnd, this.#truncationEnd))) throw outOfRange(this, offset);
    return this.keeper.trimTo(offset);
  }

  /**
   * Removes content from the files: that of the records in `order`, and of all records below the log's start. See
   * blanking.ts. Durable when it resolves. After BUSY or STORAGE_FULL, a later call finishes the work.
   */
  blank(order: BlankingOrder): Promise<void> {
    return this.#blanking.run(() => this.#blank(order));
  }

  async #blank(order: BlankingOrder): Promise<void> {
    const pace = (bytes: number): Promise<void> => order.pace(bytes).then(() => this.#refuse());
    const log: BlankedLog = {
      ...{ folder: this.#folder, salt: this.#state.salt, segments: this.#segments, gaps: this.#gaps },
      logStart: this.logStart,
      isStartBlank: this.logStart === this.#blankedStart,
      findGaps: async (segment) => (this.#segments.includes(segment) ? this.#reader.scrub(segment, pace) : undefined),
      whileUnwritten: (work) =>
        this.#writer.betweenGroups(async () => {
          this.#refuse();
          // The cache must not serve the old bytes: another replica could be rebuilt from them.
          this.#tailCache.staleBelow(this.#syncedEnd);
          await work();
        }),
      failed: (error) => this.#failAlone(storageFailed(`${this.#name} could not be rewritten`, remedy, error)),
    };
    this.#refuse();
    await new Blanking(this.runtime.files, this.#host, log, { ...order, pace }).run();
    this.#refuse();
    await this.keeper.confirmRemovals();
    this.#blankedStart = log.logStart;
  }

  /**
   * Saves the state that the caller derived from the records below `end`, so that those records needn't be read again
   * after a restart. `end` is at most `syncedEnd`. The snapshot file is on disk before the state journal references it.
   * After that, the previous snapshot is removed. Does nothing when a snapshot at or above `end` exists.
   */
  async saveSnapshot(end: number, bytes: Uint8Array): Promise<void> {
    assert(end <= this.#syncedEnd, 'a snapshot holds only what is on disk');
    if (this.#isClosed) throw closed(this.#name);
    if (this.#problem !== undefined) return;
    const endPosition = end === this.#syncedEnd ? this.#endPosition() : this.keeper.positionBefore(end);
    return this.keeper.saveSnapshot({ end, bytes, endPosition });
  }

  /**
   * Removes all records from `end` on. `end` must be a batch boundary at or above the recovery point. While the call is
   * pending, appends get BUSY (retry AFTER), and `onSynced` reports nothing above `end`. Once the call resolves, the
   * truncation is durable. Before the caller appends again, it must undo the state changes that came from the removed
   * records. Rejects with INVALID, and changes nothing, if `end` is not a batch boundary of this log. Rejects with
   * STORAGE_FAILED, which is final, if the files can't be truncated.
   */
  async truncateTo(end: number): Promise<void> {
    if (this.#problem !== undefined || this.#isClosed) this.#refuse();
    if (this.#truncationEnd !== Number.POSITIVE_INFINITY) throw busy(this.#name);
    if (end === this.#logEnd) return;
    this.#refusal = busy(this.#name);
    this.#truncationEnd = end;
    try {
      await this.keeper.alone(() => this.#truncate(end));
    } catch (error) {
      if (isTaskdError(error, ErrorCode.INVALID)) throw error;
      this.#failAlone(storageFailed(`${this.#name} could not be truncated to offset ${end}`, remedy, error));
      throw this.#refusal!;
    } finally {
      this.#truncationEnd = Number.POSITIVE_INFINITY;
      if (this.#problem === undefined) this.#refusal = this.#isClosed ? closed(this.#name) : undefined;
    }
  }

  /** Called through `keeper.alone`, so that nothing else changes the list of segments meanwhile. */
  async #truncate(end: number): Promise<void> {
    const { files } = this.runtime;
    if (end < Math.max(this.#state.recoveryPoint, this.logStart) || end > this.#logEnd) throw cannotTruncate(this, end);
    // First sync the batches below `end`. Meanwhile, `#truncationEnd` caps the offsets that `onSynced` reports.
    await this.#writer.truncateAt(end);
    if (this.#problem !== undefined) throw this.#refusal;
    const point = await findTruncationPoint(files, this.#segments, end);
    if (point === undefined) throw cannotTruncate(this, end);
    await this.keeper.store({ truncationEnd: end });
    const removed = await truncateFiles(files, this.#folder, this.#segments, point);
    for (const segment of removed) segment.retire(() => this.#host.handles.drop(segment));
    this.#truncated(end, point);
    await this.keeper.store({ truncationEnd: undefined });
  }

  #truncated(end: number, point: TruncationPoint): void {
    this.#logEnd = this.#syncedEnd = end;
    this.lastSynced = undefined;
    this.#lastTimestampMs = point.lastHeader?.appendTimestamp ?? 0;
    this.#unsyncedBytes = 0;
    this.#tailCache.clear(end);
    this.runtime.logger.info({ topicId: this.topicId, partition: this.partition, end }, 'the log was truncated');
  }

  /**
   * Calls `visit` with the header of each synced batch, in order, beginning with the batch that holds offset `from`.
   * For a control batch (one with internal records such as TRIM), `visit` also gets the batch's bytes. The bodies of
   * other batches are not checked for damage. `start` is the file position of the batch that begins at `from`, if
   * known. Unreadable parts of the log are recorded as gaps and skipped.
   */
  eachHeader(
    from: number,
    start: SegmentPosition | undefined,
    visit: (header: BatchHeader, control: Uint8Array | undefined) => void,
  ): Promise<void> {
    return this.#reader.eachHeader(from, start, visit);
  }

  /** Syncs all appended batches, then closes the files. `LogStore.close` does this for all logs. */
  async close(): Promise<void> {
    if (this.#isClosed) return;
    this.#isClosed = true;
    const wasHealthy = this.#refusal === undefined;
    this.#refusal ??= closed(this.#name);
    if (!wasHealthy) this.#writer.stop();
    await this.#blanking.idle();
    await this.#writer.idle();
    await this.#reader.idle();
    await this.keeper.close();
    const last = this.#segments.at(-1);
    const isAllWritten = this.#syncedEnd === this.#logEnd && this.#logEnd <= this.committedEnd;
    if (wasHealthy && isAllWritten && this.#problem === undefined && last?.handle !== undefined)
      await this.#closeCleanly(last);
    for (const segment of this.#segments) {
      await segment.handle?.close();
      segment.handle = undefined;
      segment.retire(() => this.#host.handles.drop(segment));
    }
    while (this.#tailCache.dropFirst()) {}
  }

  async #closeCleanly(last: Segment): Promise<void> {
    try {
      await closeCleanly(last, this.#syncedEnd, this.#state);
      this.#host.journal.put(this.#state);
    } catch (error) {
      this.#failAlone(storageFailed(`${this.#name} could not be closed`, remedy, error));
    }
  }

  /** Called by `LogStore`. Advances the recovery point as far as is safe. Returns true if the journal needs a flush. */
  moveRecoveryPoint(): boolean {
    this.#bytesSincePoint = 0;
    const point = Math.min(this.#syncedEnd, this.#truncationEnd, this.committedEnd);
    if (this.#state.recoveryPoint >= point || this.#problem !== undefined) return false;
    this.#state.recoveryPoint = point;
    this.#state.point = point === this.#syncedEnd ? this.lastSynced : undefined;
    this.#host.journal.put(this.#state);
    return true;
  }

  /**
   * Refuses all further appends and calls `onFailed`, once. `LogStore` calls this for each log if the state journal
   * fails or the folder vanishes. Logs nothing, so that the common cause is logged only once.
   */
  fail(error: TaskdError): void {
    if (this.#problem !== undefined) return;
    this.#problem = error.message;
    this.#refusal = error;
    this.#writer.stop();
    this.onFailed(error);
  }

  /** Like `fail`, for a cause that concerns only this log. */
  #failAlone(error: TaskdError): void {
    const fields = { topicId: this.topicId, partition: this.partition, error: loggedText(error) };
    if (this.#problem === undefined) this.runtime.logger.error(fields, 'log failed');
    this.fail(error);
  }

  /** Position after the last synced batch. The next batch begins there, unless it begins a new segment. */
  #endPosition(): SegmentPosition | undefined {
    const base = this.lastSynced?.segmentBase;
    const segment = this.#segments.findLast((each) => each.base === base);
    return segment === undefined ? undefined : { segmentBase: segment.base, position: segment.synced };
  }

  get #name(): string {
    return `the log ${replicaFolder(this.#state)}`;
  }

  #refuse(): void {
    if (this.#refusal !== undefined) throw this.#refusal;
  }

  #synced(group: WriteGroup): void {
    this.#unsyncedBytes -= group.length;
    this.#bytesSincePoint += group.length;
    const end = Math.min(group.end, this.#truncationEnd);
    if (end <= this.#syncedEnd) return;
    this.#syncedEnd = end;
    const isWhole = end === group.end;
    this.lastSynced = isWhole ? { segmentBase: group.segment.base, position: group.lastPosition } : undefined;
    this.#tailCache.synced(end);
    this.#host.recoveryPointMoved(this.#bytesSincePoint > recoveryBytesMax);
    this.onSynced(end);
  }

  #full(shortage: Shortage | undefined): void {
    const fields = { topicId: this.topicId, partition: this.partition };
    if (this.#isClosed && shortage !== undefined) {
      // Don't wait for disk space while closing. Unwritten batches were never acknowledged, so they can be dropped.
      this.#writer.stop();
      this.runtime.logger.warn(fields, `${shortage}: the log was not closed cleanly`);
    }
    if (this.#problem !== undefined || this.#isClosed) return;
    const isTruncating = this.#truncationEnd !== Number.POSITIVE_INFINITY;
    if (!isTruncating) this.#refusal = shortage === undefined ? undefined : storageFull(this.#name, shortage);
    if (shortage === undefined) this.runtime.logger.info(fields, 'appends are accepted again');
    else this.runtime.logger.error(fields, `${shortage}: appends are refused until that changes`);
    if (shortage !== undefined) this.onFull();
  }
}

/**
 * Closes a log cleanly, so that the next start doesn't scan the last segment. Truncates the file to remove its
 * preallocated zeros, syncs the file, and records where the log ends in `state.clean`. The caller must then put `state`
 * into the state journal.
 *
 * All records below the offset `end` must be on disk already, and the segment must be open for writing.
 */
async function closeCleanly(last: Segment, end: number, state: ReplicaState): Promise<void> {
  const handle = last.handle!;
  if (last.size > last.end) await handle.truncate(last.end);
  last.size = last.end;
  await handle.dataSync();
  const { base: segmentBase, end: segmentBytes, lastPosition } = last;
  const header = readHeader(await readRange(handle, lastPosition, lastPosition + headerBytes), 0);
  state.recoveryPoint = end;
  state.point = { segmentBase, position: lastPosition };
  if (typeof header === 'string') return;
  state.clean = { end, segmentBase, segmentBytes, lastPosition, lastHeaderCrc: header.headerCrc };
}

function closed(name: string): TaskdError {
  return new TaskdError(ErrorCode.DRAINING, `${name} is closed`);
}

function busy(name: string): TaskdError {
  const message = `${name} has ${unsyncedBytesMax} bytes waiting for the disk; send less or wait`;
  return new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: 10 });
}

function cannotTruncate(log: PartitionLog, end: number): TaskdError {
  const message = `the log can't be truncated to offset ${end}: it holds ${log.logStart} to ${log.logEnd}, and the new end must be a batch boundary at or above the recovery point`;
  return new TaskdError(ErrorCode.INVALID, message);
}

function outOfRange(log: PartitionLog, offset: number): TaskdError {
  const message = `offset ${offset} is outside the log, which holds ${log.logStart} to ${log.syncedEnd}`;
  return new TaskdError(ErrorCode.OFFSET_OUT_OF_RANGE, `${message}; read from an offset in that range`);
}
