/**
 * Removes the content of records from a log's files: of chosen records, and of all records below the log's start. See
 * batch/blank.ts. Every batch stays at its position, so indexes, snapshots and recovery points remain valid.
 *
 * A segment is never changed in place, because a torn write would damage its other records. For each segment:
 * 1. Read it up to the first batch that needs a change. If there is none, leave it.
 * 2. Write a blanked copy of its synced batches to the file `blanked`, and sync that. Appends go on meanwhile.
 * 3. Between two write groups, add the batches that were synced since, and sync the copy again.
 * 4. Rename the copy over the segment, and sync the folder. Only then does the writer go on, in the new file.
 *
 * After a power loss, the segment is the old file or the new one, and both have all acknowledged batches. The next start
 * removes an unfinished copy. Reads that are in progress finish on the old file.
 */
import { busy, ErrorCode, TaskdError } from '../../base/errors.js';
import type { FileHandle, Files } from '../../runtime/files.js';
import { blankBatch, type FieldPath, recordContent } from '../batch/blank.js';
import { Compression, compressionOf } from '../batch/body.js';
import { type BatchHeader, isControl, readBatch, readHeader, writeLocalCheck } from '../batch/header.js';
import type { Gaps } from './gaps.js';
import type { LogHost } from './log-host.js';
import type { OffsetSet } from './offset-set.js';
import { holding, type Segment } from './segment.js';

export const blankedName = 'blanked';
const windowBytes = 1024 * 1024;
/** Sync the copy after this many bytes. One large sync at the end would delay the syncs of the logs. */
const syncStepBytes = 16 * 1024 * 1024;

export interface BlankingOrder {
  /** These records must be committed. */
  readonly offsets: OffsetSet;
  /** What to blank in them. */
  readonly fields: readonly FieldPath[];
  /** Awaited before each read. It limits the rate, and may reject to end the work. */
  pace(bytes: number): Promise<void>;
}

/** What blanking needs from its log. */
export interface BlankedLog {
  readonly folder: string;
  readonly salt: number;
  readonly segments: readonly Segment[];
  readonly gaps: Gaps;
  readonly logStart: number;
  /** True if the records below `logStart` are known to be blank. */
  readonly isStartBlank: boolean;
  /** Records the damaged parts of a segment as gaps. */
  findGaps(segment: Segment): Promise<void>;
  /** Runs `work` while nothing else writes to the files. Rejects if the log can't be written. */
  whileUnwritten(work: () => Promise<void>): Promise<void>;
  /** The log must accept no more batches, because they could be lost. */
  failed(error: unknown): void;
}

/** Blanked bytes of a segment. They are valid until the next window is read. */
interface Window {
  readonly bytes: Uint8Array;
  readonly position: number;
  readonly isChanged: boolean;
  /** No later batch of the segment has a lower offset. */
  readonly nextOffset: number;
}

/** One pass over a log. */
export class Blanking {
  readonly #files: Files;
  readonly #host: Pick<LogHost, 'handles' | 'space'>;
  readonly #log: BlankedLog;
  readonly #order: BlankingOrder;
  readonly #copyPath: string;
  #buffer: Uint8Array = new Uint8Array(0);

  constructor(files: Files, host: Pick<LogHost, 'handles' | 'space'>, log: BlankedLog, order: BlankingOrder) {
    this.#files = files;
    this.#host = host;
    this.#log = log;
    this.#order = order;
    this.#copyPath = `${log.folder}/${blankedName}`;
  }

  async run(): Promise<void> {
    const segments = [...this.#log.segments];
    for (const [i, segment] of segments.entries()) {
      const end = segments[i + 1]?.base ?? Number.POSITIVE_INFINITY;
      if (segment.synced === 0 || !this.#isWanted(segment.base, end) || !this.#log.segments.includes(segment)) continue;
      try {
        if (await this.#needsChange(segment, end)) await this.#rewrite(segment);
      } catch (error) {
        // A trim may delete the segment meanwhile. It doesn't wait for this slow work, because the disk may be full.
        if (this.#log.segments.includes(segment)) throw error;
      }
    }
  }

  #isWanted(from: number, end: number): boolean {
    return (from < this.#log.logStart && !this.#log.isStartBlank) || this.#order.offsets.hasAny(from, end);
  }

  async #needsChange(segment: Segment, end: number): Promise<boolean> {
    for await (const { isChanged, nextOffset } of this.#windows(segment, 0, segment.synced, this.#order.pace)) {
      if (isChanged || !this.#isWanted(nextOffset, end)) return isChanged;
    }
    return false;
  }

  async #rewrite(segment: Segment): Promise<void> {
    const { synced, truncations } = segment;
    if (!this.#host.space.fitsBesideReserve(synced)) {
      const message = `the disk has no room for a copy of ${segment.path} (${synced} bytes): free some space`;
      throw new TaskdError(ErrorCode.STORAGE_FULL, message);
    }
    await this.#removeCopy();
    try {
      await this.#copy(segment, 0, synced, this.#order.pace);
      await this.#log.whileUnwritten(async () => {
        if (segment.truncations !== truncations || !this.#log.segments.includes(segment)) {
          throw busy(`${segment.path} was truncated or deleted while it was copied`, 100);
        }
        this.#host.handles.forget(segment);
        await holding([segment], async () => {
          if (segment.synced > synced) await this.#copy(segment, synced, segment.synced, async () => {});
          await this.#replace(segment);
        });
      });
    } finally {
      await this.#removeCopy();
    }
  }

  async #removeCopy(): Promise<void> {
    if (await this.#files.exists(this.#copyPath)) await this.#files.remove(this.#copyPath);
  }

  async #copy(segment: Segment, from: number, to: number, pace: BlankingOrder['pace']): Promise<void> {
    const copy = await this.#files.open(this.#copyPath, from === 0 ? 'create' : 'write');
    try {
      let syncedBytes = from;
      for await (const { bytes, position } of this.#windows(segment, from, to, pace)) {
        await copy.write([bytes], position);
        if (position - syncedBytes < syncStepBytes) continue;
        await copy.dataSync();
        syncedBytes = position;
      }
      await copy.dataSync();
    } finally {
      await copy.close();
    }
  }

  /** Closes the segment's file first, because Windows doesn't replace an open file. */
  async #replace(segment: Segment): Promise<void> {
    const files = this.#files;
    const { handles } = this.#host;
    const written = segment.handle;
    const orFail = (error: unknown): never => {
      this.#log.failed(error);
      throw error;
    };
    await written?.close().catch(orFail);
    try {
      await files.rename(this.#copyPath, segment.path);
      segment.size = segment.synced;
      // A reader may have opened the old file just now.
      handles.forget(segment);
      await files.syncFolder(this.#log.folder).catch(orFail);
    } finally {
      segment.handle = undefined;
      if (written !== undefined) segment.handle = await files.open(segment.path, 'write').catch(orFail);
    }
  }

  /** Reads the bytes from `from` up to `to`, and blanks them in memory. Damaged bytes stay as they are. */
  async *#windows(segment: Segment, from: number, to: number, pace: BlankingOrder['pace']): AsyncGenerator<Window> {
    const { gaps } = this.#log;
    const handle = await this.#files.open(segment.path, from === 0 ? 'background' : 'read');
    try {
      let nextOffset = segment.base;
      for (let position = from; position < to;) {
        const gap = gaps.atPosition(segment.base, position);
        const length = Math.min(windowBytes, Math.min(to, gap?.resume ?? to) - position);
        await pace(length);
        let bytes = await this.#read(handle, segment, position, length);
        const isPadding = position + length === to && bytes.every((byte) => byte === 0);
        if (gap !== undefined || isPadding) {
          yield { bytes, position, isChanged: false, nextOffset };
          position += length;
          continue;
        }
        const first = readHeader(bytes, 0);
        if (typeof first !== 'string' && first.length > length) {
          bytes = await this.#read(handle, segment, position, Math.min(first.length, to - position));
        }
        let at = 0;
        let isChanged = false;
        for (let header = readBatch(bytes, 0); typeof header !== 'string'; header = readBatch(bytes, at)) {
          isChanged = this.#blank(bytes.subarray(at, at + header.length), header, segment, position + at) || isChanged;
          nextOffset = header.baseOffset + header.recordCount;
          at += header.length;
        }
        if (at === 0) await this.#findGapAt(segment, position);
        else yield { bytes: bytes.subarray(0, at), position, isChanged, nextOffset };
        position += at;
      }
    } finally {
      await handle.close();
    }
  }

  async #read(handle: FileHandle, segment: Segment, position: number, length: number): Promise<Uint8Array> {
    if (this.#buffer.length < length) this.#buffer = Buffer.allocUnsafeSlow(length);
    const bytes = this.#buffer.subarray(0, length);
    if ((await handle.read(bytes, position)) === length) return bytes;
    throw busy(`${segment.path} was truncated while it was read`, 100);
  }

  async #findGapAt(segment: Segment, position: number): Promise<void> {
    await this.#log.findGaps(segment);
    if (this.#log.gaps.atPosition(segment.base, position) !== undefined) return;
    throw busy(`${segment.path} has changed at byte ${position} while it was read`, 100);
  }

  /** taskd's own topics have no compressed batches. Control batches have no content of users, and are needed. */
  #blank(batch: Uint8Array, header: BatchHeader, segment: Segment, position: number): boolean {
    const { logStart, salt } = this.#log;
    const { offsets, fields } = this.#order;
    if (isControl(header) || compressionOf(header) !== Compression.NONE) return false;
    if (!this.#isWanted(header.baseOffset, header.baseOffset + header.recordCount)) return false;
    const fieldsAt = (offset: number): readonly FieldPath[] => {
      if (offset < logStart) return recordContent;
      return offsets.has(offset) ? fields : [];
    };
    if (!blankBatch(batch, header, fieldsAt)) return false;
    writeLocalCheck(batch, 0, { salt, segmentBase: segment.base, position, groupStart: header.groupStart });
    return true;
  }
}
