/**
 * Writes groups of batches to disk, one group at a time. Batches that arrive while a group is being written form the
 * next group.
 *
 * ```
 * idle ── append ──► gathering ── end of the event-loop turn, free slot at the device ──► writing
 * writing ──┬─ written, more batches gathered ──► writing
 *           ├─ written, nothing gathered ──► idle
 *           ├─ disk full ──► waiting ── after a while, with the same bytes ──► writing
 *           └─ any other error ──► failed (final)
 * ```
 *
 * By default, writes use O_DSYNC, so the data is on disk when the write returns. A separate fdatasync would need a
 * second trip through the thread pool, which would add 0.05 ms to a 0.3 ms write.
 *
 * With a flush interval, a group accepts batches until the interval ends. The batches are written without O_DSYNC as
 * they arrive, and one fdatasync at the end makes them durable (gathering ⇄ writing ──► syncing). A power loss before
 * that sync can leave any part of the group on disk. The next group waits for the sync, so that at most one group is
 * ever incomplete.
 *
 * A log is stored in files called segments. If a group begins a new segment, the writer waits until all earlier groups
 * are on disk. Then it creates the file, syncs the folder and writes the group. So a crash can leave only the last
 * group incomplete, and that group is always in the last segment.
 *
 * After a failed write or sync, the writer stops for good. The kernel reports such an error only once, and can then
 * drop the data from memory. So a retry could report success although the data is lost.
 *
 * The writer doesn't stop if a write fails because the disk is full or too many files are open. It writes the same
 * bytes again later, and new appends are refused until then.
 */

import { writeGroupBytesMax } from '../../base/limits.js';
import { thrownMessage } from '../../base/thrown.js';
import type { Clock } from '../../runtime/clock.js';
import { FileError, type FileHandle, type Files } from '../../runtime/files.js';
import { elapse } from '../../runtime/waiting.js';
import type { Device } from './device.js';
import { Segment, segmentName } from './segment.js';
import { fullRetryMs, type Shortage, shortageOf } from './storage-error.js';
import type { Slab } from './tail-cache.js';

/**
 * Preallocate by padding the file with zeros to a multiple of this size. Most later writes are then faster, because
 * they don't change the file size.
 */
const preallocatedBytes = 256 * 1024;
/** Preallocate only for groups up to this size. For larger groups, writing the zeros costs more time than it saves. */
const smallGroupBytes = 32 * 1024;
/** Preallocate only if the last sync was at most this long ago. */
const preallocateWithinMs = 1_000;
/** Remove the zeros at the end of the file after this long without a write. */
const idleMs = 10_000;
/** An index file stores the distance of an offset from its segment's base in 32 bits. A skip can exceed that. */
const distanceMax = 0xffff_ffff;
const zeros = Buffer.alloc(preallocatedBytes);

/** Callbacks from the writer to its log. */
export interface GroupEvents {
  /** The size at which a segment is full. It depends on the free disk space. */
  segmentBytes(): number;
  /** How many zeros the disk can spare for this log. */
  preallocatedBytesMax(): number;
  /** Called only with a flush interval: everything below `end` is in the file, but not yet synced. */
  written(end: number): void;
  /** Everything up to the end of `group` is on disk. */
  synced(group: WriteGroup): void;
  /** The writer is moving on to a new segment. `segment` is the old one, and all its batches are on disk. */
  rolled(segment: Segment): void;
  /** Called when `shortage` blocks writing, and again with undefined when writing resumes. */
  full(shortage: Shortage | undefined): void;
  /** Tries to free space when the disk is full. Resolves with true if some space was freed. */
  makeRoom(): Promise<boolean>;
  /**
   * Called before a write is retried on a full disk. Returns false if this log must keep waiting, because the free
   * space is reserved for taskd's own logs.
   */
  mayWrite(): boolean;
  /** The writer has failed and writes nothing more. */
  failed(error: unknown): void;
}

export class GroupWriter {
  /** Syncs of this log have priority over those of other logs. */
  isUrgent = false;
  readonly #clock: Clock;
  readonly #files: Files;
  readonly #device: Device;
  readonly #folder: string;
  readonly #segments: Segment[];
  readonly #events: GroupEvents;
  /** The groups that aren't synced yet, oldest first. Only the first one is being written. */
  readonly #groups: WriteGroup[] = [];
  /** Writing of the first group has begun. */
  #isBegun = false;
  /** The first group is written with O_DSYNC, so no separate sync follows. */
  #usesDsync = true;
  /** The first group accepts no more batches. */
  #isSealed = false;
  #busy: Promise<void> | undefined;
  /** Ends the wait of `betweenGroups`. The writer waits for the promise that it returns. */
  #interlude: (() => Promise<void>) | undefined;
  #failed = false;
  #flushIntervalMs = 0;
  /** Sync the gathered group now, before the flush interval ends. */
  #isFlushRequested = false;
  /** Ends the wait for more batches. */
  #wake: (() => void) | undefined;
  #lastSyncMs = -preallocateWithinMs;
  /**
   * During a truncation, the offset at which the log will end; otherwise Infinity. If the disk is full, the write of a
   * group that begins at or above this offset is abandoned, because the truncation would remove that group anyway.
   */
  #truncationEnd = Number.POSITIVE_INFINITY;

  /** `segments` is the log's own list, with at least one segment. The writer adds each new segment to it. */
  constructor(clock: Clock, files: Files, device: Device, folder: string, segments: Segment[], events: GroupEvents) {
    this.#clock = clock;
    this.#files = files;
    this.#device = device;
    this.#folder = folder;
    this.#segments = segments;
    this.#events = events;
  }

  get flushIntervalMs(): number {
    return this.#flushIntervalMs;
  }

  /**
   * Sets the flush interval. With 0, each group is written and synced immediately. Otherwise a group accepts batches
   * for this long, or until it is full. Its batches are written as they arrive, and synced at the end.
   */
  set flushIntervalMs(ms: number) {
    if (ms < this.#flushIntervalMs) this.flush();
    this.#flushIntervalMs = ms;
  }

  /**
   * Returns the group for a batch of `length` bytes at offset `base`. The caller must add the batch in the same
   * event-loop turn.
   */
  groupFor(length: number, base: number): WriteGroup {
    const { segment, isNew } = this.#segmentFor(length, base);
    const count = this.#groups.length;
    const last = this.#groups[count - 1];
    const isOpen = last !== undefined && !(this.#isSealed && count === 1);
    if (isOpen && !isNew && last.length + length <= writeGroupBytesMax) {
      this.#wake?.();
      return last;
    }
    const group = new WriteGroup(segment, segment.end, base);
    this.#groups.push(group);
    if (this.#busy === undefined) this.#busy = this.#run();
    else this.#wake?.();
    return group;
  }

  #segmentFor(length: number, base: number): { segment: Segment; isNew: boolean } {
    const last = this.#segments.at(-1)!;
    const hasRoom = !last.isFull && last.end + length <= this.#events.segmentBytes() && base - last.base <= distanceMax;
    if (last.end === 0 || hasRoom) return { segment: last, isNew: false };
    const segment = new Segment(base, `${this.#folder}/${segmentName(base)}`, 0, 0);
    this.#segments.push(segment);
    return { segment, isNew: true };
  }

  /** Syncs all appended batches now, before the flush interval ends. */
  flush(): void {
    if (this.#groups.length === 0) return;
    this.#isFlushRequested = true;
    this.#wake?.();
  }

  /** Removes the zeros at the end of the last segment's file if nothing has been written for a while. */
  truncateZeros(): void {
    const segment = this.#segments.at(-1)!;
    const { handle, end } = segment;
    if (this.#busy !== undefined || this.#failed || handle === undefined || segment.size <= end) return;
    if (this.#clock.monotonicMs() - this.#lastSyncMs < idleMs) return;
    // If this fails, the file still ends in zeros, which does no harm.
    const truncated = handle.truncate(end).then(() => {
      segment.size = end;
    });
    this.#busy = truncated
      .catch(() => {})
      .then(() => {
        this.#busy = this.#groups.length > 0 || this.#interlude !== undefined ? this.#run() : undefined;
      });
  }

  /**
   * Runs `work` while no group is being written. Later groups wait for it. If the disk is full or the writer has
   * failed, `work` may be called in the middle of a group, so it must check the log's state first. Make one call at a time.
   */
  betweenGroups(work: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) => {
      this.#interlude = () => {
        this.#interlude = undefined;
        return work().then(resolve, reject);
      };
      this.flush();
      this.#busy ??= this.#run();
    });
  }

  /** Resolves when everything appended so far is on disk, or the writer has failed. */
  async idle(): Promise<void> {
    while (this.#busy !== undefined) {
      this.flush();
      await this.#busy;
    }
  }

  /**
   * Drops the groups that begin at or above `end`, if their writing hasn't begun. Resolves when the groups below `end`
   * are on disk, or the writer has failed. The caller must not append until the promise resolves.
   */
  async truncateAt(end: number): Promise<void> {
    this.#truncationEnd = end;
    while (this.#groups.length > (this.#isBegun ? 1 : 0) && this.#groups.at(-1)!.base >= end) this.#groups.pop();
    await this.idle();
    this.#truncationEnd = Number.POSITIVE_INFINITY;
  }

  /** Stops writing. A group that is being written may still reach the disk, but no event reports it. */
  stop(): void {
    this.#failed = true;
    this.#groups.length = 0;
    this.#wake?.();
  }

  async #run(): Promise<void> {
    await new Promise<void>((resolve) => this.#clock.defer(resolve));
    for (;;) {
      while (this.#interlude !== undefined) await this.#interlude();
      const group = this.#groups[0];
      if (group === undefined) break;
      try {
        this.#isBegun = true;
        const isWritten = await this.#writeAll(group);
        if (this.#failed) break;
        if (!isWritten) {
          this.#groups.length = 0;
          this.#events.full(undefined);
          break;
        }
        if (!this.#usesDsync) await this.#device.sync(this.isUrgent, () => group.segment.handle!.dataSync());
      } catch (error) {
        if (!this.#failed) {
          this.stop();
          this.#events.failed(error);
        }
        break;
      }
      if (this.#failed) break;
      this.#groups.shift();
      this.#isBegun = this.#isSealed = false;
      group.segment.synced = group.position + group.length;
      this.#lastSyncMs = group.segment.syncedAtMs = this.#clock.monotonicMs();
      this.#events.synced(group);
    }
    this.#isBegun = this.#isSealed = false;
    this.#busy = this.#interlude === undefined ? undefined : this.#run();
  }

  /**
   * Writes the whole group. With a flush interval, the group accepts batches until the interval ends. Returns false if
   * the writer has failed or the group is being truncated.
   */
  async #writeAll(group: WriteGroup): Promise<boolean> {
    const dueMs = this.#clock.monotonicMs() + this.#flushIntervalMs;
    this.#usesDsync = this.#flushIntervalMs === 0;
    for (;;) {
      this.#isSealed = this.#isDue(dueMs);
      if (group.hasMore) {
        const part = group.take();
        if (!(await this.#writeWhenRoom(group, part)) || this.#failed) return false;
        if (this.#flushIntervalMs > 0) this.#events.written(part.end);
      }
      if (this.#isSealed) return true;
      // Check for a flush request or a new group before waiting. If one arrived during the write, it could not wake
      // this loop, because `#wake` was not set yet.
      if (!group.hasMore && !this.#isFlushRequested && this.#groups.length === 1) await this.#nextAppend(dueMs);
      if (this.#failed) return false;
    }
  }

  /** True when the first group must be closed and synced now. */
  #isDue(dueMs: number): boolean {
    const isLast = this.#groups.length === 1;
    const isDue = !isLast || this.#isFlushRequested || this.#clock.monotonicMs() >= dueMs;
    if (isLast) this.#isFlushRequested = false;
    return isDue;
  }

  /**
   * Resolves at the end of the event-loop turn in which the next batch is appended or `flush` is called. If neither
   * happens, resolves at `dueMs`.
   */
  async #nextAppend(dueMs: number): Promise<void> {
    await new Promise<void>((resolve) => {
      const timer = this.#clock.timer(dueMs - this.#clock.monotonicMs(), resolve);
      this.#wake = () => {
        this.#wake = undefined;
        timer.cancel();
        this.#clock.defer(resolve);
      };
    });
    this.#wake = undefined;
  }

  /**
   * Writes a part of a group. If the disk is full or no more files can be opened, retries the write without
   * preallocating zeros. The first retry is immediate, and later ones are a second apart. Returns false when the writer
   * has failed or the group is being truncated.
   */
  async #writeWhenRoom(group: WriteGroup, part: GroupPart): Promise<boolean> {
    let isFull = false;
    for (let attempt = 0; !this.#failed; attempt++) {
      if (attempt > 1 && group.base >= this.#truncationEnd) return false;
      try {
        await this.#write(group, part, attempt === 0);
        if (isFull) this.#events.full(undefined);
        return true;
      } catch (error) {
        const shortage = shortageOf(error);
        if (shortage === undefined) throw error;
        if (attempt === 0) continue;
        if (shortage === 'the disk is full' && (await this.#events.makeRoom())) continue;
        if (!isFull) this.#events.full(shortage);
        isFull = true;
        await this.#interlude?.();
        do await elapse(this.#clock, fullRetryMs);
        while (!this.#failed && group.base < this.#truncationEnd && !this.#events.mayWrite());
      }
    }
    return false;
  }

  async #write(group: WriteGroup, part: GroupPart, mayPreallocate: boolean): Promise<void> {
    const { segment } = group;
    const handle = await this.#handleOf(segment);
    const chunks = [...part.chunks];
    let end = part.position;
    for (const chunk of chunks) end += chunk.length;
    let ahead = 0;
    if (mayPreallocate && end > segment.size && this.#isSmallAndFrequent(group)) {
      ahead = Math.max(
        0,
        Math.min(Math.ceil((end + 1) / preallocatedBytes) * preallocatedBytes, this.#events.segmentBytes()) - end,
      );
      ahead = Math.min(ahead, this.#events.preallocatedBytesMax());
      if (ahead > 0) chunks.push(zeros.subarray(0, ahead));
    }
    await this.#device.sync(this.isUrgent, () => handle.write(chunks, part.position));
    segment.size = Math.max(segment.size, end + ahead);
  }

  /**
   * Returns the segment's open file. Reopens the file if this group needs a different O_DSYNC setting. All earlier
   * groups are on disk, so closing the old handle loses nothing.
   */
  async #handleOf(segment: Segment): Promise<FileHandle> {
    const handle = segment.handle ?? (await this.#createFile(segment));
    if (handle.isThrough === this.#usesDsync) return handle;
    segment.handle = await this.#files.open(segment.path, this.#usesDsync ? 'through' : 'write');
    await handle.close();
    return segment.handle;
  }

  #isSmallAndFrequent(group: WriteGroup): boolean {
    if (this.#flushIntervalMs > 0 || group.length > smallGroupBytes) return false;
    return this.#clock.monotonicMs() - this.#lastSyncMs < preallocateWithinMs;
  }

  /** Creates the file of a new last segment. All earlier segments are already on disk. */
  async #createFile(segment: Segment): Promise<FileHandle> {
    const before = this.#segments[this.#segments.indexOf(segment) - 1];
    if (before?.handle !== undefined) {
      if (before.size > before.end) await before.handle.truncate(before.end);
      before.size = before.end;
      const { handle } = before;
      before.handle = undefined;
      await handle.close();
    }
    if (before !== undefined) this.#events.rolled(before);
    const handle = await this.#openNew(segment.path);
    try {
      await this.#files.syncFolder(this.#folder);
    } catch (error) {
      await handle.close();
      if (!(error instanceof FileError && error.code === 'ENOSPC')) throw error;
      // `#writeWhenRoom` would retry after ENOSPC, but a failed sync must never be retried. So wrap the error in a
      // plain `Error`, which stops the writer.
      throw new Error(`the folder could not be synced: ${thrownMessage(error)}`, { cause: error });
    }
    segment.handle = handle;
    segment.isOnDisk = true;
    return handle;
  }

  /**
   * Creates the file. If the file already exists, an earlier try created it and then hit a full disk. Such a file holds
   * no synced data, so it is truncated.
   */
  async #openNew(path: string): Promise<FileHandle> {
    try {
      return await this.#files.open(path, 'create');
    } catch (error) {
      if (!(error instanceof FileError && error.code === 'EEXIST')) throw error;
      const handle = await this.#files.open(path, 'write');
      try {
        await handle.truncate(0);
      } catch (truncateError) {
        await handle.close();
        throw truncateError;
      }
      return handle;
    }
  }
}

/**
 * The part of a write group that is written in one call. `position` is its byte position in the segment. `end` is the
 * log offset after its last record.
 */
interface GroupPart {
  readonly chunks: readonly Uint8Array[];
  readonly position: number;
  readonly end: number;
}

/**
 * Batches of one segment that become durable with the same sync. If the log has a flush interval, the group may be
 * written in several parts before that sync.
 */
export class WriteGroup {
  readonly segment: Segment;
  /** Position of the group's first byte in the segment. */
  readonly position: number;
  /** Offset of the group's first record. */
  readonly base: number;
  length = 0;
  /** Position of the group's last batch in the segment. */
  lastPosition: number;
  /** Offset after the group's last record. */
  end = 0;
  #chunks: Uint8Array[] = [];
  #slab: Slab | undefined;
  #slabFrom = 0;
  #slabTo = 0;
  /** Number of bytes that `take` has returned. */
  #taken = 0;

  constructor(segment: Segment, position: number, base: number) {
    this.segment = segment;
    this.position = position;
    this.base = base;
    this.lastPosition = position;
  }

  /**
   * Adds a batch of `length` bytes that was just copied to the end of `slab`, an in-memory buffer. The parameter `end`
   * is the offset after the batch's last record.
   */
  add(slab: Slab, length: number, end: number): void {
    if (slab !== this.#slab) {
      this.#flushSlab();
      this.#slab = slab;
      this.#slabFrom = slab.length - length;
    }
    this.#slabTo = slab.length;
    this.lastPosition = this.position + this.length;
    this.length += length;
    this.end = end;
  }

  /** True when bytes were added that `take` has not returned yet. */
  get hasMore(): boolean {
    return this.length > this.#taken;
  }

  /** Returns the bytes that were added since the last call. The caller must write them to the segment. */
  take(): GroupPart {
    this.#flushSlab();
    this.#slab = undefined;
    const part = { chunks: this.#chunks, position: this.position + this.#taken, end: this.end };
    this.#chunks = [];
    this.#taken = this.length;
    return part;
  }

  #flushSlab(): void {
    if (this.#slab !== undefined) this.#chunks.push(this.#slab.bytes.subarray(this.#slabFrom, this.#slabTo));
  }
}
