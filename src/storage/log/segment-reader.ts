import { ErrorCode, Retry, TaskdError } from '../../base/errors.js';
import { loggedText } from '../../base/logged-error.js';
import { Mutex } from '../../base/mutex.js';
import { FileRegion } from '../../runtime/file-region.js';
import type { FileHandle, OpenMode } from '../../runtime/files.js';
import type { Runtime } from '../../runtime/runtime.js';
import { setBackMsMax } from '../batch/append-time.js';
import { type BatchHeader, headerBytes, readBatch, readHeader, startOf } from '../batch/header.js';
import { dataLost, type Gaps } from './gaps.js';
import type { ReadHandles } from './read-handles.js';
import type { SegmentPosition } from './replica-state.js';
import { holding, type Segment } from './segment.js';
import { SegmentIndexes } from './segment-indexes.js';
import { readRange } from './segment-scan.js';
import type { BatchRange } from './sparse-index.js';
import { restore } from './storage-error.js';

/** Extra bytes to read, because the index is sparse and may point to an earlier batch than the requested one. */
const slackBytes = 8 * 1024;

/** A range of whole batches in a segment file. */
export class LogRegion extends FileRegion {
  /** The log offset after the region's last record. Undefined if the segment's index doesn't provide it. */
  readonly end: number | undefined;

  constructor(file: FileHandle, range: BatchRange, released: () => void) {
    super(file, range.from, range.to - range.from, released);
    this.end = range.end;
  }
}

/** Reads synced batches from segment files. Holds a reference to a segment while it reads the file. */
export class SegmentReader {
  readonly #runtime: Runtime;
  readonly #openedMs: number;
  readonly #handles: ReadHandles;
  readonly #indexes: SegmentIndexes;
  /** Shared with the log, which adds and removes segments in this array. */
  readonly #segments: readonly Segment[];
  readonly #gaps: Gaps;
  readonly #indexing = new Mutex();

  constructor(
    runtime: Runtime,
    handles: ReadHandles,
    segments: readonly Segment[],
    gaps: Gaps,
    salt: number,
    syncedEnd: () => number,
  ) {
    this.#runtime = runtime;
    this.#openedMs = runtime.clock.monotonicMs();
    this.#handles = handles;
    this.#indexes = new SegmentIndexes(runtime, segments, gaps, salt, syncedEnd);
    this.#segments = segments;
    this.#gaps = gaps;
  }

  /**
   * Reads whole batches, beginning with the one that holds `offset`. Never reads past the end of the segment or the
   * next gap. Checks the header CRC and body CRC of each batch, and records damaged bytes as a gap. The record at
   * `offset` must already be synced.
   */
  async read(offset: number, bytesMax: number): Promise<Uint8Array[]> {
    for (let attempt = 0; ; attempt++) {
      const segment = this.#segmentWith(offset);
      const gap = this.#gaps.at(offset);
      if (gap !== undefined) throw dataLost(gap, `${segment.path}, byte ${gap.position}`, restore);
      const { truncations } = segment;
      const found = await this.#withFile(segment, (handle) => this.#readFrom(segment, handle, offset, bytesMax));
      if (typeof found !== 'string') return found;
      if (segment.truncations !== truncations) throw truncatedDuringRead(segment.path);
      // A failed read records the damage as a gap, so the next attempt normally throws above. If three attempts fail
      // and no gap contains `offset`, throw a general DATA_LOSS error.
      if (attempt > 1) throw this.#lost(segment, offset, found);
    }
  }

  /**
   * Returns the batches. If they are damaged, records the lost offsets as a gap and returns a string that says what is
   * wrong.
   */
  async #readFrom(
    segment: Segment,
    handle: FileHandle,
    offset: number,
    bytesMax: number,
  ): Promise<Uint8Array[] | string> {
    if (!segment.indexes(offset)) await this.#indexes.ensure(segment, handle);
    if (this.#gaps.at(offset) !== undefined) return 'gap';
    let position = Math.max(segment.index.find(offset), this.#gaps.beginFor(segment.base, offset));
    for (;;) {
      const limit = this.#limitIn(segment, offset);
      const length = Math.min(limit - position, bytesMax + slackBytes);
      const bytes = await readRange(handle, position, position + Math.max(length, 0));
      const step = selectBatches(bytes, offset, bytesMax);
      if (typeof step === 'string') return this.#findGaps(segment, handle, step);
      if (step.chunk !== undefined) return [step.chunk];
      position += step.skipped;
      if (step.skipped > 0) continue;
      // The next batch is larger than what was read, so read it in full. If it holds `offset`, return only this batch.
      const whole = await readRange(handle, position, Math.min(limit, position + step.need));
      const header = readBatch(whole, 0);
      if (typeof header === 'string') return this.#findGaps(segment, handle, header);
      if (startOf(header) > offset) return this.#findGaps(segment, handle, 'order');
      if (header.baseOffset + header.recordCount > offset) return [whole.subarray(0, header.length)];
      position += header.length;
    }
  }

  /** Scans the segment after a failed read, and records damaged parts as gaps. Returns `why`, the read's error. */
  async #findGaps(segment: Segment, handle: FileHandle, why: string): Promise<string> {
    // The read may have failed because the index file is wrong. So rebuild an index that was loaded from a file.
    if (segment.isIndexLoaded) await this.#indexes.rebuild(segment, handle);
    else await this.#indexes.findGaps(segment, handle);
    return why;
  }

  /**
   * Like `read`, but returns regions of the segment's file. The checksums are not verified. A region may begin with
   * batches before the one that holds `offset`. Each region holds a reference to the segment until the region is
   * released.
   */
  async regions(offset: number, bytesMax: number): Promise<LogRegion[]> {
    for (let attempt = 0; ; attempt++) {
      const segment = this.#segmentWith(offset);
      const found = await this.#regionIn(segment, offset, bytesMax);
      if (typeof found !== 'string') return [found];
      if (attempt > 1) throw this.#lost(segment, offset, found);
    }
  }

  /**
   * Like `regions`, but synchronous. Returns undefined if `offset` lies in a gap, or if the file or its index must be
   * loaded first.
   */
  regionsNow(offset: number, bytesMax: number): LogRegion[] | undefined {
    const segment = this.#segmentWith(offset);
    if (!segment.indexes(offset) || this.#gaps.at(offset) !== undefined) return undefined;
    const handle = this.#handles.openNow(segment);
    if (handle === undefined) return undefined;
    segment.acquire();
    return [new LogRegion(handle, this.#rangeIn(segment, offset, bytesMax), () => segment.release())];
  }

  /**
   * Base offset of the first synced batch appended at `timestampMs` or later; undefined when there is none.
   *
   * If the clock ran ahead and was later corrected, some batches have timestamps in the future. The search treats those
   * batches as if they were appended at the time of the correction.
   */
  async offsetForTime(timestampMs: number): Promise<number | undefined> {
    const { clock } = this.#runtime;
    const nowMs = clock.wallMs();
    if (timestampMs > nowMs) return undefined;
    // A timestamp in the future is wrong, so use the monotonic clock to date the segments that end with one. `monoMs`
    // is `timestampMs` on that clock. If such a segment was last written before `monoMs`, it is too old to hold the
    // result, and so are all earlier segments.
    const monoMs = clock.monotonicMs() - (nowMs - timestampMs);
    const lastOlder = this.#segments.findLastIndex(
      ({ lastTimestampMs = 0, syncedAtMs }) =>
        lastTimestampMs > nowMs + setBackMsMax && Math.max(syncedAtMs, this.#openedMs) < monoMs,
    );
    const segments = this.#segments.slice(lastOlder + 1);
    return holding(segments, () => this.#firstIn(segments, timestampMs));
  }

  /**
   * Calls `visit` with the header of each synced batch, in order, beginning with the batch that holds `offset`. For a
   * control batch (one with internal records such as TRIM), `visit` also gets the bytes. The bodies of other batches
   * are not checked. `start` is the position of that batch or of an earlier one, if the caller knows it.
   * Unreadable parts are recorded as gaps and skipped.
   */
  async eachHeader(
    offset: number,
    start: SegmentPosition | undefined,
    visit: (header: BatchHeader, control: Uint8Array | undefined) => void,
  ): Promise<void> {
    const segments = this.#segments.slice(Math.max(0, this.#indexOf(offset)));
    await holding(segments, async () => {
      for (const segment of segments) {
        if (segment.synced === 0) continue;
        // Open in 'read' mode, because clients are waiting. Reads in 'background' mode are throttled.
        await this.#withOwnFile(segment, 'read', async (handle) => {
          const known = start?.segmentBase === segment.base ? start.position : 0;
          const from = await scanStart(handle, known, segment.synced, offset);
          await this.#indexes.eachHeader(segment, handle, from, (header, _position, control) => {
            if (header.baseOffset + header.recordCount > offset) visit(header, control);
          });
        });
      }
    });
  }

  /** Writes the index file of a segment that is full and completely on disk. */
  rolled(segment: Segment): void {
    void this.#indexing.run(() => this.#storeIndex(segment));
  }

  /** Resolves when all index writes that `rolled()` has queued are done. */
  idle(): Promise<void> {
    return this.#indexing.idle();
  }

  /** Append time of the segment's last batch; undefined when the segment is empty. */
  async lastTimestampMs(segment: Segment): Promise<number | undefined> {
    if (segment.lastTimestampMs !== undefined || segment.synced === 0) return segment.lastTimestampMs;
    await this.#withFile(segment, (handle) => this.#indexes.ensure(segment, handle));
    return segment.lastTimestampMs;
  }

  /**
   * Reads a segment that is full, including the batch bodies, to find lost records. Before each read, it awaits
   * `pace(bytes)`, which lets the caller limit the rate.
   */
  async scrub(segment: Segment, pace: (bytes: number) => Promise<void>): Promise<void> {
    // Use a separate handle, because a shared one would stay cached even if no reader needs it.
    await this.#withOwnFile(segment, 'background', async (handle) => {
      await this.#indexes.ensure(segment, handle);
      await this.#indexes.findGaps(segment, pacedReads(handle, pace));
    });
  }

  async #storeIndex(segment: Segment): Promise<void> {
    segment.acquire();
    try {
      if (segment.indexedFrom === 0) await this.#indexes.store(segment);
      else await this.#withFile(segment, (handle) => this.#indexes.ensure(segment, handle));
    } catch (error) {
      const fields = { file: segment.path, error: loggedText(error) };
      this.#runtime.logger.info(fields, 'a full segment could not be indexed');
    } finally {
      segment.release();
    }
  }

  /**
   * Returns a region, which holds a reference to the segment until the region is released. If the bytes are invalid,
   * returns the reason as a string.
   */
  async #regionIn(segment: Segment, offset: number, bytesMax: number): Promise<LogRegion | string> {
    const gap = this.#gaps.at(offset);
    if (gap !== undefined) throw dataLost(gap, `${segment.path}, byte ${gap.position}`, restore);
    segment.acquire();
    let region: LogRegion | undefined;
    try {
      const handle = await this.#handles.open(segment);
      if (!segment.indexes(offset)) await this.#indexes.ensure(segment, handle);
      if (this.#gaps.at(offset) !== undefined) return 'gap';
      const range = this.#rangeIn(segment, offset, bytesMax);
      const limit = this.#limitIn(segment, offset);
      const isRight = !segment.isIndexLoaded || (await bounds(handle, range, limit, offset));
      if (!isRight) return await this.#findGaps(segment, handle, 'index');
      region = new LogRegion(handle, range, () => segment.release());
      return region;
    } finally {
      if (region === undefined) segment.release();
    }
  }

  #rangeIn(segment: Segment, offset: number, bytesMax: number): BatchRange {
    const { from, to, end } = segment.index.range(offset, bytesMax, this.#limitIn(segment, offset));
    const next = to === segment.synced ? this.#segments[this.#indexOf(offset) + 1]?.base : undefined;
    return { from: Math.max(from, this.#gaps.beginFor(segment.base, offset)), to, end: end ?? next };
  }

  /** Position at which the readable batches after `offset` end: the next gap or the synced end. */
  #limitIn(segment: Segment, offset: number): number {
    return Math.min(segment.synced, this.#gaps.limitFor(segment.base, offset) ?? segment.synced);
  }

  async #firstIn(segments: readonly Segment[], timestampMs: number): Promise<number | undefined> {
    // Binary search for the last segment that begins before `timestampMs`. The result is in that segment, or is the
    // first batch of the next one.
    let low = 0;
    let high = segments.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      const first = await this.#beganMs(segments, middle);
      if (first !== undefined && first < timestampMs) low = middle + 1;
      else high = middle;
    }
    // Check earlier segments too. They may have later timestamps if the clock was temporarily set back.
    while (low > 1 && (await this.#hasSince(segments[low - 2]!, timestampMs))) low--;
    const nextBase = segments.slice(low).find(({ synced }) => synced > 0)?.base;
    const segment = segments[low - 1];
    if (segment === undefined) return nextBase;
    // All batches of `segment` were written before the next segment began. If that was at or before `timestampMs`, a
    // batch with a future timestamp only looks new because the clock was ahead. `latestMs` excludes such batches.
    const nextBeganMs = await this.#beganMs(segments, low);
    const isSetBack = nextBeganMs !== undefined && nextBeganMs <= timestampMs;
    const latestMs = isSetBack ? this.#runtime.clock.wallMs() + setBackMsMax : Number.POSITIVE_INFINITY;
    return this.#withFile(segment, async (handle) => {
      await this.#indexes.ensure(segment, handle);
      let first = await this.#firstSince(segment, handle, timestampMs, latestMs);
      if (first === 'index') {
        await this.#indexes.rebuild(segment, handle);
        first = await this.#firstSince(segment, handle, timestampMs, latestMs);
      }
      if (first === 'index') throw this.#lost(segment, segment.base, first);
      return first ?? nextBase;
    });
  }

  /**
   * Base offset of the segment's first batch whose append time is between `timestampMs` and `latestMs`, inclusive.
   * Returns undefined if there is none, and the string 'index' if the index doesn't match the segment.
   *
   * Gaps are normally skipped. But the matching batch might have been lost in a gap. If no operator has accepted that
   * loss, returns the gap's first offset. A read from that offset then reports the loss.
   */
  async #firstSince(
    segment: Segment,
    handle: FileHandle,
    timestampMs: number,
    latestMs: number,
  ): Promise<number | 'index' | undefined> {
    const from = segment.index.findTime(timestampMs);
    let position = from;
    let lostFrom: number | undefined;
    while (position + headerBytes <= segment.synced) {
      const header = readHeader(await readRange(handle, position, position + headerBytes), 0);
      const gap = this.#gaps.atPosition(segment.base, position);
      if (gap !== undefined && (gap.isGivenUp || typeof header === 'string')) {
        if (!gap.isGivenUp) lostFrom ??= gap.from;
        position = gap.resume ?? segment.synced;
        continue;
      }
      const isFirst = position === from && position > 0;
      if (isFirst && (typeof header === 'string' || header.appendTimestamp >= timestampMs)) return 'index';
      if (typeof header === 'string') throw this.#lost(segment, segment.base, header);
      if (header.appendTimestamp > latestMs) return undefined;
      if (header.appendTimestamp >= timestampMs) return lostFrom ?? startOf(header);
      lostFrom = undefined;
      position += header.length;
    }
    return lostFrom;
  }

  /**
   * Append time of the first batch in `segments[at]`; undefined if that segment is empty. If that time is in the
   * future, or all of the segment's batches are lost, uses the next segment instead. Returns the current time if no
   * segment is left.
   */
  async #beganMs(segments: readonly Segment[], at: number): Promise<number | undefined> {
    const nowMs = this.#runtime.clock.wallMs();
    for (let i = at; i < segments.length; i++) {
      const firstMs = await this.firstTimestamp(segments[i]!);
      if (firstMs === undefined && i === at && this.#gaps.at(segments[i]!.base) === undefined) return undefined;
      if (firstMs !== undefined && firstMs <= nowMs + setBackMsMax) return firstMs;
    }
    return nowMs;
  }

  /** True if the segment's last batch was appended at or after `timestampMs`, and its time is not in the future. */
  async #hasSince(segment: Segment, timestampMs: number): Promise<boolean> {
    const lastMs = await this.lastTimestampMs(segment);
    const latestMs = this.#runtime.clock.wallMs() + setBackMsMax;
    return lastMs !== undefined && lastMs >= timestampMs && lastMs <= latestMs;
  }

  async firstTimestamp(segment: Segment): Promise<number | undefined> {
    // A new segment may have no file yet, and nothing in it is synced.
    if (segment.synced === 0) return undefined;
    if (segment.firstTimestampMs !== undefined) return segment.firstTimestampMs;
    return this.#withFile(segment, async (handle) => {
      const position = this.#gaps.readableFrom(segment.base);
      if (position === undefined) return undefined;
      const header = readHeader(await readRange(handle, position, position + headerBytes), 0);
      if (typeof header === 'string') throw this.#lost(segment, segment.base, header);
      segment.firstTimestampMs = header.appendTimestamp;
      return header.appendTimestamp;
    });
  }

  #segmentWith(offset: number): Segment {
    return this.#segments[Math.max(0, this.#indexOf(offset))]!;
  }

  #indexOf(offset: number): number {
    let low = 0;
    let high = this.#segments.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#segments[middle]!.base <= offset) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  #withFile<T>(segment: Segment, use: (handle: FileHandle) => Promise<T>): Promise<T> {
    return holding([segment], async () => use(await this.#handles.open(segment)));
  }

  #withOwnFile(segment: Segment, mode: OpenMode, use: (handle: FileHandle) => Promise<void>): Promise<void> {
    return holding([segment], async () => {
      const handle = await this.#runtime.files.open(segment.path, mode);
      await use(handle).finally(() => handle.close());
    });
  }

  #lost(segment: Segment, offset: number, why: string): TaskdError {
    const where = `${segment.path} near offset ${offset}`;
    const message = `${where}: the disk no longer returns the batch that was written (${why})`;
    return new TaskdError(ErrorCode.DATA_LOSS, `${message}; ${restore}`);
  }
}

/** Returns a handle that awaits `pace` before each read and otherwise behaves like `handle`. */
function pacedReads(handle: FileHandle, pace: (bytes: number) => Promise<void>): FileHandle {
  const read = async (into: Uint8Array, position: number): Promise<number> => {
    await pace(into.length);
    return handle.read(into, position);
  };
  return new Proxy(handle, {
    get: (target, name) => {
      if (name === 'read') return read;
      const member: unknown = Reflect.get(target, name, target);
      return typeof member === 'function' ? member.bind(target) : member;
    },
  });
}

/** Returns `position` with its offset, if a scan for `offset` can begin there. `limit` is the end of the batches. */
async function scanStart(
  handle: FileHandle,
  position: number,
  limit: number,
  offset: number,
): Promise<{ position: number; offset: number } | undefined> {
  if (position === 0) return undefined;
  if (position === limit) return { position, offset };
  const header = readHeader(await readRange(handle, position, position + headerBytes), 0);
  return typeof header !== 'string' && startOf(header) <= offset ? { position, offset: startOf(header) } : undefined;
}

/**
 * Checks a byte range that came from the index:
 * - `range.from` must be the start of a batch whose base offset is at most `offset`.
 * - `range.to` must be the start of a batch, or the end of the readable data.
 */
async function bounds(handle: FileHandle, range: BatchRange, limit: number, offset: number): Promise<boolean> {
  const { from, to } = range;
  const first = readHeader(await readRange(handle, from, from + headerBytes), 0);
  if (typeof first === 'string' || startOf(first) > offset) return false;
  return to === limit || typeof readHeader(await readRange(handle, to, to + headerBytes), 0) !== 'string';
}

interface Selection {
  /**
   * Whole batches, beginning with the requested one; undefined when the bytes don't contain the whole requested batch.
   */
  readonly chunk: Uint8Array | undefined;
  /** Total size of the batches that were skipped because they precede the requested one. */
  readonly skipped: number;
  /** Length of the next batch, or `headerBytes` if its header has not been read in full. */
  readonly need: number;
}

/**
 * Skips the batches before `offset`, then selects whole batches up to `bytesMax`. Returns a string if a batch is
 * damaged.
 */
function selectBatches(bytes: Uint8Array, offset: number, bytesMax: number): Selection | string {
  let at = 0;
  let from = -1;
  for (;;) {
    const header: BatchHeader | string = readBatch(bytes, at);
    if (header === 'short') break;
    if (typeof header === 'string') {
      if (at > from && from >= 0) break;
      return header;
    }
    if (from < 0 && header.baseOffset + header.recordCount > offset) {
      if (startOf(header) > offset) return 'order';
      from = at;
    }
    if (from >= 0 && at > from && at + header.length - from > bytesMax) break;
    at += header.length;
    if (from >= 0 && at - from >= bytesMax) break;
  }
  if (from >= 0 && at > from) return { chunk: bytes.subarray(from, at), skipped: from, need: 0 };
  const next = readHeader(bytes, at);
  return { chunk: undefined, skipped: at, need: typeof next === 'string' ? headerBytes : next.length };
}

function truncatedDuringRead(path: string): TaskdError {
  const message = `${path} was truncated while it was being read; read again`;
  return new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs: 10 });
}
