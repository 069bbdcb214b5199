import type { FileHandle } from '../../runtime/files.js';
import { SparseIndex } from './sparse-index.js';

const namePattern = /^(\d{20})\.log$/;

/** File name of the segment whose first record has offset `base`. */
export function segmentName(base: number): string {
  return `${String(base).padStart(20, '0')}.log`;
}

/** The base offset in a segment's file name. Undefined if `name` is not the name of a segment. */
export function segmentBase(name: string): number | undefined {
  const match = namePattern.exec(name);
  const base = match === null ? Number.NaN : Number(match[1]);
  return Number.isSafeInteger(base) ? base : undefined;
}

/**
 * One file of a log. It contains batches back to back. Zeros may follow them, because `GroupWriter` preallocates space.
 *
 * Code that reads or sends a segment holds a reference to it. If the segment is removed from the log, by retention or
 * by an explicit trim, its file stays on disk until the last reference is released.
 */
export class Segment {
  readonly base: number;
  readonly path: string;
  /** Write handle. Set only for the last segment, once its file exists. */
  handle: FileHandle | undefined;
  /** Bytes of all batches in this segment, including those that aren't on disk yet. */
  end: number;
  /** Bytes of the batches that are synced to disk. Readers don't read past this position. */
  synced: number;
  /** Size of the file in bytes, including the preallocated zeros. */
  size: number;
  index: SparseIndex = new SparseIndex();
  /** The index covers only the batches from this byte position on, so 0 means that the index is complete. */
  indexedFrom: number;
  /** True if the index is stored in its own file (see index-file.ts). */
  isIndexStored = false;
  /**
   * True if the index was loaded from its file, not built from the batches. A loaded index can be wrong. It is rebuilt
   * if a read finds that it doesn't match the segment.
   */
  isIndexLoaded = false;
  firstTimestampMs: number | undefined;
  /** Append time of the last batch, if known. */
  lastTimestampMs: number | undefined;
  /** Monotonic time at which this process last synced new batches to the segment. */
  syncedAtMs: number = Number.NEGATIVE_INFINITY;
  /** Position of the last batch; meaningless in an empty segment. */
  lastPosition = 0;
  /** If true, the next batch begins a new segment, even if this segment has room. */
  isFull = false;
  /** True if the segment's file exists. A new segment is only in memory until its first write. */
  isOnDisk: boolean;
  /** The base offset of the next segment. Set when a trim removes this one from the log, for reads in progress. */
  nextBaseAtTrim: number | undefined;
  /** Number of truncations of this file. If it changes during a read, invalid bytes are no proof of damage. */
  truncations = 0;
  #references = 0;
  #onUnused: (() => void) | undefined;
  #waiting: (() => void)[] | undefined;

  /** `end` is the total size in bytes of the batches already in the segment. These batches are not indexed yet. */
  constructor(base: number, path: string, end: number, size: number) {
    this.base = base;
    this.path = path;
    this.end = end;
    this.synced = end;
    this.size = size;
    this.indexedFrom = end;
    this.isOnDisk = size > 0;
  }

  get isReferenced(): boolean {
    return this.#references > 0;
  }

  /** True if the index in memory can find `offset`. After a start, it covers only the end of the last segment. */
  indexes(offset: number): boolean {
    return this.indexedFrom === 0 || this.index.find(offset) > 0;
  }

  /** Drops the index from memory, but only if it is stored in its file and can be loaded from there. */
  forgetIndex(): void {
    if (!this.isIndexStored) return;
    this.index = new SparseIndex();
    this.indexedFrom = this.end;
    this.isIndexLoaded = false;
  }

  /** Keeps the file on disk until the matching `release`. */
  acquire(): void {
    this.#references++;
  }

  release(): void {
    this.#references--;
    if (this.#references > 0) return;
    this.#onUnused?.();
    if (this.#waiting !== undefined) for (const unused of this.#waiting.splice(0)) unused();
  }

  /**
   * Call this when the segment is removed from the log. Calls `unused` as soon as the segment has no references. Do not
   * call `acquire` after `retire`.
   */
  retire(unused: () => void): void {
    this.#onUnused = unused;
    if (this.#references === 0) unused();
  }

  /** Calls `unused` once, as soon as the segment has no references. */
  whenUnused(unused: () => void): void {
    if (this.#references === 0) unused();
    else (this.#waiting ??= []).push(unused);
  }
}

/** Holds a reference to each segment while `use` runs. */
export async function holding<T>(segments: readonly Segment[], use: () => Promise<T>): Promise<T> {
  for (const segment of segments) segment.acquire();
  try {
    return await use();
  } finally {
    for (const segment of segments) segment.release();
  }
}
