/**
 * Keeps the newest batches of a log in memory. They are stored in slabs: buffers that hold many batches each. A batch
 * is copied only once, into its slab. The write to disk uses the slab, and readers near the end of the log get views of
 * the slab.
 *
 * When the oldest slab is dropped, its memory is reused, because allocating new memory all the time would keep the
 * garbage collector busy. But if a reader ever got a view of the slab, the memory is not reused, because the reader
 * might still be using the view.
 */
import { above } from './sparse-index.js';

const slabBytesMin = 16 * 1024;
const slabBytesMax = 1024 * 1024;
/** Maximum number of slabs kept for reuse, per `TailCacheBudget`. */
const spareSlabsMax = 8;
/** The part of a budget that the caches keep while the server's memory is short. Data needs the rest more. */
const shortShare = 1 / 4;
/** Memory limit of one log's cache. The cache can exceed it, because batches aren't evicted until they are synced. */
const tailCacheBytesMax = 8 * 1024 * 1024;

export class Slab {
  readonly cache: TailCache;
  readonly bytes: Uint8Array;
  /** Bytes used. */
  length = 0;
  /** For each batch, `bases` has the offset of its first record, and `positions` has its byte position in `bytes`. */
  readonly bases: number[] = [];
  readonly positions: number[] = [];
  /** The offset after the last record. */
  end = 0;
  /** True once a reader has been given a view of `bytes`. The memory must then never be reused. */
  isLent = false;

  constructor(cache: TailCache, bytes: Uint8Array) {
    this.cache = cache;
    this.bytes = bytes;
  }

  /** Adds the batch of `length` bytes that the caller has just written at `this.length`. */
  added(base: number, end: number, length: number): void {
    this.bases.push(base);
    this.positions.push(this.length);
    this.length += length;
    this.end = end;
  }
}

/** Limits the total memory of many tail caches. The oldest slab is evicted first. */
export class TailCacheBudget {
  readonly #bytesMax: number;
  readonly #isMemoryShort: () => boolean;
  #bytes = 0;
  readonly #slabs = new Set<Slab>();
  readonly #spare: Uint8Array[] = [];

  constructor(bytesMax: number, isMemoryShort: () => boolean = () => false) {
    this.#bytesMax = bytesMax;
    this.#isMemoryShort = isMemoryShort;
  }

  get bytes(): number {
    return this.#bytes;
  }

  admit(slab: Slab): void {
    this.#slabs.add(slab);
    this.#bytes += slab.bytes.length;
  }

  /** Drops the oldest slabs while the limit is exceeded. Stops at a slab with batches that aren't on disk yet. */
  trim(): void {
    const bytesMax = this.#bytesNow();
    while (this.#bytes > bytesMax) {
      const oldest = this.#slabs.values().next().value;
      if (oldest === undefined || !oldest.cache.dropFirst()) return;
    }
  }

  #bytesNow(): number {
    return this.#isMemoryShort() ? shortShare * this.#bytesMax : this.#bytesMax;
  }

  release(slab: Slab): void {
    if (this.#slabs.delete(slab)) this.#bytes -= slab.bytes.length;
  }

  /** Keeps the memory of a dropped slab for reuse. The slab's batches must be on disk. */
  recycle({ bytes, isLent }: Slab): void {
    const sparesMax = Math.min(spareSlabsMax, this.#bytesNow() / slabBytesMax / 3);
    if (!isLent && bytes.length === slabBytesMax && this.#spare.length < sparesMax) this.#spare.push(bytes);
  }

  /** Memory of at least `length` bytes, with arbitrary content. */
  memory(length: number): Uint8Array {
    const spare = length <= slabBytesMax && length > slabBytesMax / 2 ? this.#spare.pop() : undefined;
    return spare ?? Buffer.allocUnsafeSlow(length);
  }
}

/** The slabs of one log, oldest first. Together they hold a contiguous range of offsets. */
export class TailCache {
  readonly #budget: () => TailCacheBudget;
  readonly #slabs: Slab[] = [];
  #bytes = 0;
  #syncedEnd: number;
  #nextSlabBytes = slabBytesMin;
  #staleEnd = 0;

  /**
   * `budget` returns the budget for this cache, and is called once, on first use. It can't be called earlier: internal
   * topics have a separate budget, and a log is marked as internal only after its cache has been constructed.
   */
  constructor(budget: () => TailCacheBudget, syncedEnd: number) {
    let chosen: TailCacheBudget | undefined;
    this.#budget = () => (chosen ??= budget());
    this.#syncedEnd = syncedEnd;
  }

  /** A slab with room for `length` bytes. The caller writes them into `slab.bytes`, from `slab.length` on. */
  slabFor(length: number): Slab {
    const last = this.#slabs.at(-1);
    if (last !== undefined && last.bytes.length - last.length >= length) return last;
    const slab = new Slab(this, this.#budget().memory(Math.max(length, this.#nextSlabBytes)));
    this.#nextSlabBytes = Math.min(this.#nextSlabBytes * 2, slabBytesMax);
    this.#slabs.push(slab);
    this.#bytes += slab.bytes.length;
    this.#budget().admit(slab);
    return slab;
  }

  /**
   * Call this when all batches below `end` are on disk. From then on, readers can get them and the cache can evict
   * them. Drops the oldest slabs if this cache or its budget is over its memory limit.
   */
  synced(end: number): void {
    this.#syncedEnd = end;
    while (this.#bytes > tailCacheBytesMax && this.dropFirst()) {}
    this.#budget().trim();
  }

  /** After a truncation: drops all slabs. The remaining records, below `end`, are read from disk. */
  clear(end: number): void {
    this.#syncedEnd = end;
    this.#staleEnd = 0;
    for (const slab of this.#slabs) this.#budget().release(slab);
    this.#slabs.length = 0;
    this.#bytes = 0;
  }

  /** The files have changed below `end`, so those batches must be read from disk. */
  staleBelow(end: number): void {
    this.#staleEnd = Math.max(this.#staleEnd, end);
  }

  /** Drops the oldest slab. Returns false if there is none, or if it must stay because it holds unsynced batches. */
  dropFirst(): boolean {
    const first = this.#slabs[0];
    if (first === undefined || first.end > this.#syncedEnd) return false;
    this.#slabs.shift();
    // If the logs push each other out, each small batch would get a large slab, which a reader's view keeps in memory.
    if (this.#slabs.length === 0) this.#nextSlabBytes = slabBytesMin;
    this.#bytes -= first.bytes.length;
    this.#budget().release(first);
    this.#budget().recycle(first);
    return true;
  }

  /**
   * Returns synced batches, beginning with the one that holds `offset`: at most `bytesMax` bytes, but at least one
   * batch. Returns undefined if the batch that holds `offset` isn't in memory.
   */
  read(offset: number, bytesMax: number): Uint8Array[] | undefined {
    const slabs = this.#slabs;
    if (!this.#has(offset)) return undefined;
    let at = slabs.length - 1;
    while (at > 0 && (slabs[at]!.bases.length === 0 || slabs[at]!.bases[0]! > offset)) at--;
    const chunks: Uint8Array[] = [];
    let batch = above(slabs[at]!.bases, offset) - 1;
    for (let room = bytesMax; at < slabs.length; at++, batch = 0) {
      const slab = slabs[at]!;
      const from = slab.positions[batch] ?? slab.length;
      const to = this.#endOfRead(slab, batch, from + room, chunks.length === 0);
      if (to > from) {
        slab.isLent = true;
        chunks.push(slab.bytes.subarray(from, to));
      }
      if (to < slab.length) break;
      room -= to - from;
    }
    return chunks;
  }

  /** Number of synced bytes from the batch that holds `offset` to the end. Undefined if that batch isn't in memory. */
  bytesFrom(offset: number): number | undefined {
    const slabs = this.#slabs;
    if (!this.#has(offset)) return undefined;
    let bytes = 0;
    for (let at = slabs.length - 1; at >= 0; at--) {
      const slab = slabs[at]!;
      const batch = Math.max(0, above(slab.bases, offset) - 1);
      const from = slab.positions[batch] ?? slab.length;
      bytes += Math.max(0, this.#endOfRead(slab, batch, Number.POSITIVE_INFINITY, false) - from);
      if (slab.bases.length > 0 && slab.bases[0]! <= offset) break;
    }
    return bytes;
  }

  #has(offset: number): boolean {
    const first = this.#slabs[0];
    return first !== undefined && first.bases.length > 0 && offset >= first.bases[0]! && offset >= this.#staleEnd;
  }

  /**
   * Returns the byte position where a read from the slab should end. Starting at index `batch`, the read takes as many
   * whole, synced batches as fit before position `limit`. If `atLeastOne` is true, the first batch is taken even if it
   * doesn't fit.
   */
  #endOfRead(slab: Slab, batch: number, limit: number, atLeastOne: boolean): number {
    const { positions, bases } = slab;
    // Number of synced batches in the slab. A sync always ends at a batch boundary.
    const synced = slab.end <= this.#syncedEnd ? bases.length : above(bases, this.#syncedEnd - 1);
    if (batch >= synced) return positions[batch] ?? slab.length;
    const endOf = (last: number): number => positions[last + 1] ?? slab.length;
    if (endOf(synced - 1) <= limit) return endOf(synced - 1);
    const fitting = above(positions, limit) - 1;
    const end = positions[fitting]!;
    return end > positions[batch]! ? end : atLeastOne ? endOf(batch) : positions[batch]!;
  }
}
