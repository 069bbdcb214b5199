import { loggedText } from '../../base/logged-error.js';
import type { Logger } from '../../base/logger.js';
import type { FileHandle, Files } from '../../runtime/files.js';
import type { Runtime } from '../../runtime/runtime.js';
import { type BatchHeader, headerBytes, matchesLocalCheck, readHeader, startOf } from '../batch/header.js';
import { type Gaps, gapAfter } from './gaps.js';
import { encodeIndex, indexPath, type LoadedIndex, loadIndex, writeIndex } from './index-file.js';
import type { Segment } from './segment.js';
import { readRange, type ScanEnd, type ScanPoint, scanSegment } from './segment-scan.js';
import { SparseIndex } from './sparse-index.js';

/**
 * Loads and builds the indexes of one log's segments. An index is loaded from its file if the file matches the segment.
 * Otherwise the index is built from the headers of the segment's batches, and then stored in its file. If a header
 * can't be read, the scan records the lost offsets as a gap and continues at the next intact batch.
 *
 * The log can change during a scan: it can grow, begin a new segment, and be trimmed or truncated. A scan must not
 * record any of these as a gap.
 */
export class SegmentIndexes {
  readonly #files: Files;
  readonly #logger: Logger;
  readonly #salt: number;
  /** Shared with the log, which adds and removes segments. */
  readonly #segments: readonly Segment[];
  readonly #gaps: Gaps;
  readonly #syncedEnd: () => number;
  readonly #making = new Map<Segment, Promise<void>>();

  constructor(
    { files, logger }: Pick<Runtime, 'files' | 'logger'>,
    segments: readonly Segment[],
    gaps: Gaps,
    salt: number,
    syncedEnd: () => number,
  ) {
    this.#files = files;
    this.#logger = logger;
    this.#segments = segments;
    this.#gaps = gaps;
    this.#salt = salt;
    this.#syncedEnd = syncedEnd;
  }

  /**
   * Loads or builds the segment's index if it isn't complete in memory. The caller must hold a reference to the
   * segment. `handle` is the segment's open file.
   */
  ensure(segment: Segment, handle: FileHandle): Promise<void> {
    if (segment.indexedFrom === 0) return Promise.resolve();
    return this.#once(segment, async () => {
      const next = this.#nextBase(segment);
      if (next !== undefined && (await this.#load(segment, handle, next))) return;
      await this.#build(segment, handle, next);
      await this.store(segment);
    });
  }

  /** Discards an index that has proved wrong, and rebuilds it from the batches. Does nothing for the last segment. */
  rebuild(segment: Segment, handle: FileHandle): Promise<void> {
    return this.#once(segment, async () => {
      const next = this.#nextBase(segment);
      if (next === undefined) return;
      this.#logger.warn({ file: segment.path }, 'the index of a segment was wrong and is being rebuilt');
      segment.isIndexStored = segment.isIndexLoaded = false;
      segment.index = new SparseIndex();
      segment.indexedFrom = segment.end;
      await this.#build(segment, handle, next);
      await this.store(segment);
    });
  }

  /**
   * Calls `visit` for each batch header. `from` says where to begin; the default is the segment's first batch.
   * Unreadable parts are recorded as gaps and skipped.
   */
  async eachHeader(
    segment: Segment,
    handle: FileHandle,
    from: { readonly position: number; readonly offset: number } | undefined,
    visit: (header: BatchHeader, position: number, control: Uint8Array | undefined) => void,
  ): Promise<void> {
    await this.#scanOverGaps(segment, handle, segment.synced, visit, true, from);
  }

  /** Reads a whole segment, including the bodies of its batches, and records the damaged parts as gaps. */
  async findGaps(segment: Segment, handle: FileHandle): Promise<void> {
    await this.#scanOverGaps(segment, handle, segment.synced, () => {}, false);
  }

  /**
   * Writes the segment's index to its file. Does nothing if this is the log's last segment, if the index is incomplete,
   * or if the segment has lost records. A failed write is only logged, because the index can be built again.
   */
  async store(segment: Segment): Promise<void> {
    const next = this.#nextBase(segment);
    const { firstTimestampMs, lastTimestampMs, base, end: bytes, lastPosition } = segment;
    if (next === undefined || segment.indexedFrom > 0 || segment.isIndexStored) return;
    if (this.#gaps.all.some((gap) => gap.segmentBase === base)) return;
    if (firstTimestampMs === undefined || lastTimestampMs === undefined) return;
    const all = { salt: this.#salt, base, end: next, firstTimestampMs, lastTimestampMs, bytes, lastPosition };
    try {
      await writeIndex(this.#files, indexPath(segment.path), encodeIndex(all, segment.index));
      segment.isIndexStored = true;
    } catch (error) {
      this.#logger.info(
        { file: segment.path, error: loggedText(error) },
        'the index of a segment could not be written',
      );
    }
  }

  /** The base offset of the segment after this one. Undefined for the log's last segment. */
  #nextBase(segment: Segment): number | undefined {
    const at = this.#segments.indexOf(segment);
    return at < 0 ? segment.nextBaseAtTrim : this.#segments[at + 1]?.base;
  }

  #once(segment: Segment, make: () => Promise<void>): Promise<void> {
    let making = this.#making.get(segment);
    if (making === undefined) {
      making = make().finally(() => this.#making.delete(segment));
      this.#making.set(segment, making);
    }
    return making;
  }

  async #load(segment: Segment, handle: FileHandle, next: number): Promise<boolean> {
    const { truncations } = segment;
    const loaded = await loadIndex(this.#files, indexPath(segment.path));
    if (loaded === undefined || !(await this.#fits(loaded, segment, handle, next))) return false;
    if (segment.truncations !== truncations) return false;
    segment.index = loaded.index;
    segment.indexedFrom = 0;
    segment.isIndexStored = segment.isIndexLoaded = true;
    segment.end = segment.synced = loaded.bytes;
    segment.lastPosition = loaded.lastPosition;
    segment.firstTimestampMs = loaded.firstTimestampMs;
    segment.lastTimestampMs = loaded.lastTimestampMs;
    return true;
  }

  /**
   * True if the loaded index matches this segment. Reads the batch that the index lists as the last, and checks that:
   * - this replica wrote the batch at that position (see `matchesLocalCheck`)
   * - the batch ends at offset `next`, where the next segment begins
   */
  async #fits(loaded: LoadedIndex, { base, size }: Segment, handle: FileHandle, next: number): Promise<boolean> {
    const { salt, lastPosition, bytes } = loaded;
    if (salt !== this.#salt || loaded.base !== base || loaded.end !== next || bytes > size) return false;
    const header = readHeader(await readRange(handle, lastPosition, lastPosition + headerBytes), 0);
    if (typeof header === 'string' || !matchesLocalCheck(header, salt, base, lastPosition)) return false;
    if (header.appendTimestamp !== loaded.lastTimestampMs) return false;
    return header.baseOffset + header.recordCount === next && lastPosition + header.length === bytes;
  }

  /**
   * Indexes the batches before byte `segment.indexedFrom`; the later ones are already in the index. Also corrects
   * `segment.end`, except in the log's last segment. Opening a log sets `end` to the file's size, which may include
   * preallocated zeros.
   */
  async #build(segment: Segment, handle: FileHandle, next: number | undefined): Promise<void> {
    const limit = segment.indexedFrom;
    const index = new SparseIndex();
    let last: { position: number; timestampMs: number } | undefined;
    const note = (header: BatchHeader, position: number): void => {
      if (position === 0) segment.firstTimestampMs = header.appendTimestamp;
      index.add(startOf(header), position, header.appendTimestamp);
      last = { position, timestampMs: header.appendTimestamp };
    };
    const end = await this.#scanOverGaps(segment, handle, limit, note, true);
    if (next !== undefined && limit === segment.end) {
      if (end.offset === next && isGood(end)) segment.end = segment.synced = end.position;
      if (last !== undefined) {
        segment.lastPosition = last.position;
        segment.lastTimestampMs = last.timestampMs;
      }
    }
    // A truncation during the scan may have lowered `indexedFrom`.
    index.truncate(segment.indexedFrom);
    segment.index.prepend(index);
    segment.indexedFrom = 0;
  }

  /** Scans a segment up to byte `limit`. Unreadable parts are recorded as gaps and skipped. */
  async #scanOverGaps(
    segment: Segment,
    handle: FileHandle,
    limit: number,
    visit: (header: BatchHeader, position: number, control: Uint8Array | undefined) => void,
    headersOnly: boolean,
    begin: { readonly position: number; readonly offset: number } = { position: 0, offset: segment.base },
  ): Promise<ScanEnd> {
    const { truncations } = segment;
    for (let from: ScanPoint = { ...begin, term: 0, timestampMs: 0 }; ;) {
      const end = await scanSegment(handle, from, limit, visit, headersOnly);
      const { synced } = segment;
      const next = this.#nextBase(segment);
      const isWhole = end.why === 'end' || (end.why === 'zeros' && end.offset === next);
      if (isWhole && (limit < segment.end || next === undefined || end.offset === next)) return end;
      // A scan of only the headers can pass the beginning of a known gap, and stop inside it.
      let gap = this.#gaps.beginningAt(segment.base, end) ?? this.#gaps.atPosition(segment.base, end.position);
      if (gap === undefined) {
        gap = await gapAfter(handle, this.#salt, segment, end, synced, next ?? this.#syncedEnd());
        if (gap === undefined || segment.truncations !== truncations) return end;
        this.#gaps.add(gap);
      }
      if (gap.resume === undefined) return end;
      from = { ...end, position: gap.resume, offset: gap.to };
    }
  }
}

const isGood = (end: ScanEnd): boolean => end.why === 'zeros' || end.why === 'end';
