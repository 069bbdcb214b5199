import { shortText } from '../../../../base/short-text.js';
import type { Sliced } from '../../../../base/sliced.js';
import { chunkRows } from './chunk-list.js';
import { WordColumn } from './columns.js';
import type { Freeze } from './freeze.js';

/** A cell is the position of the next cell, followed by this many words of a key. A UUID and its scope fill two. */
const cellWords = 5;
const cellBytes = 4 * cellWords;
const scopeBytes = 4;
/** Fills the rest of a key's last cell. UTF-8 never contains this byte. */
const padding = 0xff;
const paddingWord = 0xffff_ffff;
const lineBreak = 0x0a;
const equalsSign = 0x3d;
const isLittleEndian = new Uint8Array(Uint32Array.of(1).buffer)[0] === 1;

const linkedTogether = 1_024;
const linkedBuckets = new Uint32Array(linkedTogether);
const linkedHeads = new Float64Array(linkedTogether);

export type FrozenKeys = Pick<KeyTable, 'size' | 'slots' | 'referencesTo' | 'scopeOf' | 'bytesOf' | 'text' | 'lines'>;

/**
 * Interns keys outside the heap. A key is a text without lone surrogates, in a *scope*, which is an unsigned 32-bit
 * integer. Each key gets a *slot*: a small integer above 0, with which callers index their own columns. `intern` adds a
 * reference, and the last `release` frees the slot.
 *
 * A key is stored whole, in a chain of equal cells. So the room of a released key fits keys of any length, and nothing
 * needs compaction. Like the run table, this table keeps its free room. It grows by one bucket at a time (Litwin,
 * "Linear hashing", 1980), so no call rehashes all keys.
 *
 * In a large table, a lookup waits for several cache misses. So a load uses `append`, which looks nothing up, and then
 * `index`, whose misses overlap.
 */
export class KeyTable {
  readonly #seed: number;
  readonly #hash = new WordColumn();
  readonly #references = new WordColumn();
  readonly #firstCell = new WordColumn();
  /** The next slot of the same bucket, or the next free slot. */
  readonly #next = new WordColumn();
  readonly #slotColumns: readonly { grow(): void }[];
  readonly #buckets = new WordColumn();
  #bucketCount: number = chunkRows;
  /** The lowest power of two that is at least `#bucketCount`, minus 1. */
  #mask: number = chunkRows - 1;
  #size = 0;
  #slots = 0;
  #freeSlot = 0;

  readonly #cells = new WordColumn();
  #cellsEnd = 1;
  #cellsRoom = 0;
  #freeCell = 0;

  /** The *probe* is the key that was encoded last. One submission asks for its key several times. */
  #probe = new Uint32Array(0);
  #probeBytes = Buffer.from(this.#probe.buffer);
  #probeText: string | undefined;
  #probeWords = 0;
  #probeHash = 0;
  /** The length of the longest text so far. `#probe` has room for every text of this length. */
  #longest = -1;

  /**
   * `seed` varies the hashes, so that no fixed set of keys collides in every process. It changes no result. The table
   * grows the caller's `columns`, so that they have a row for each slot.
   */
  constructor(seed: number, columns: readonly { grow(): void }[] = []) {
    this.#seed = seed | 0;
    this.#buckets.grow();
    this.#slotColumns = [this.#hash, this.#references, this.#firstCell, this.#next, ...columns];
  }

  get size(): number {
    return this.#size;
  }

  /** The number of slots, including free ones. */
  get slots(): number {
    return this.#slots;
  }

  /** About how much memory the table and the caller's columns take. */
  get bytes(): number {
    return 4 * (this.#cellsEnd + this.#slots * (1 + this.#slotColumns.length));
  }

  /** Returns the key's slot, or 0. */
  find(scope: number, text: string): number {
    if (text.length > this.#longest) return 0;
    this.#encode(scope, text);
    return this.#findProbe();
  }

  #findProbe(): number {
    const hash = this.#probeHash;
    let slot = this.#buckets.get(this.#bucketOf(hash));
    while (slot !== 0 && !(this.#hash.get(slot) === hash && this.#isProbe(slot))) slot = this.#next.get(slot);
    return slot;
  }

  intern(scope: number, text: string): number {
    if (text.length > this.#longest) this.#growProbe(text.length);
    const slot = this.find(scope, text) || this.#addProbe();
    this.retain(slot);
    return slot;
  }

  /** Like `intern`, for a key of any bytes. A scope must not have both texts and such keys. */
  internBytes(scope: number, source: Uint8Array, start: number, end: number): number {
    this.#encodeBytes(scope, source, start, end);
    const slot = this.#findProbe() || this.#addProbe();
    this.retain(slot);
    return slot;
  }

  /** Like `intern`, for a text in UTF-8. It needs no lookup if the key is in `likelySlot`, which may be 0. */
  internUtf8(scope: number, source: DataView, start: number, end: number, likelySlot: number): number {
    this.#encodeUtf8(scope, source, start, end);
    const isLikely = likelySlot !== 0 && this.referencesTo(likelySlot) > 0 && this.#isProbe(likelySlot);
    if (!isLikely) this.#hashProbe();
    const slot = isLikely ? likelySlot : this.#findProbe() || this.#addProbe();
    this.retain(slot);
    return slot;
  }

  /** Like `internUtf8`, for a key that the table doesn't have. Until `index` has ended, it can't be found or freed. */
  append(scope: number, source: DataView, start: number, end: number): number {
    this.#encodeUtf8(scope, source, start, end);
    this.#hashProbe();
    return this.#appendProbe();
  }

  /** Like `append`, for a key of `internBytes`. */
  appendBytes(scope: number, source: Uint8Array): number {
    this.#encodeBytes(scope, source, 0, source.length);
    return this.#appendProbe();
  }

  #appendProbe(): number {
    const slot = this.#storeProbe();
    this.#references.set(slot, 1);
    return slot;
  }

  /** Builds the buckets anew. No key may be looked up, added or freed meanwhile. */
  *index(): Sliced {
    const chunksBefore = Math.ceil(this.#bucketCount / chunkRows);
    this.#bucketCount = Math.max(this.#bucketCount, this.#size);
    while (this.#mask < this.#bucketCount - 1) this.#mask = 2 * this.#mask + 1;
    for (let chunk = 0; chunk * chunkRows < this.#bucketCount; chunk++) {
      if (chunk < chunksBefore) this.#buckets.clear(chunk);
      else this.#buckets.grow();
    }
    for (let first = 1; first <= this.#slots; first += linkedTogether) {
      this.#linkAll(first, Math.min(first + linkedTogether, this.#slots + 1));
      yield;
    }
  }

  #linkAll(first: number, end: number): void {
    const count = end - first;
    for (let i = 0; i < count; i++) linkedBuckets[i] = this.#bucketOf(this.#hash.get(first + i));
    // Only fetches the buckets into the cache. In so short a loop, the processor waits for many at once.
    this.#buckets.gather(linkedBuckets.subarray(0, count), linkedHeads);
    for (let slot = first; slot < end; slot++) if (this.#references.get(slot) > 0) this.#link(slot);
  }

  /** Returns a copy of a key from `internBytes`. */
  bytesOf(slot: number): Uint8Array {
    const bytes = new Uint8Array(this.#load(slot) - scopeBytes - 1);
    for (let i = 0; i < bytes.length; i++) bytes[i] = this.#probeBytes[scopeBytes + i]!;
    return bytes;
  }

  scopeOf(slot: number): number {
    return this.#cells.get(this.#firstCell.get(slot) + 1);
  }

  /** 0 for a free slot. */
  referencesTo(slot: number): number {
    return this.#references.get(slot);
  }

  retain(slot: number): void {
    this.#references.set(slot, this.#references.get(slot) + 1);
  }

  release(slot: number): void {
    const references = this.#references.get(slot) - 1;
    this.#references.set(slot, references);
    if (references > 0) return;
    // The key of an erased run must not stay on the heap.
    this.#probeText = undefined;
    this.#unlink(slot);
    this.#next.set(slot, this.#freeSlot);
    this.#freeSlot = slot;
    this.#size--;
    let last = this.#firstCell.get(slot);
    while (this.#cells.get(last) !== 0) last = this.#cells.get(last);
    this.#cells.set(last, this.#freeCell);
    this.#freeCell = this.#firstCell.get(slot);
  }

  text(slot: number): string {
    return this.#probeTextIn(scopeBytes, this.#load(slot));
  }

  /** Returns the parts of a key `NAME=VALUE`. */
  pair(slot: number): { name: string; value: string } {
    const end = this.#load(slot);
    let at = scopeBytes;
    while (at < end && this.#probeBytes[at] !== equalsSign) at++;
    return { name: this.#probeTextIn(scopeBytes, at), value: this.#probeTextIn(Math.min(at + 1, end), end) };
  }

  #probeTextIn(start: number, end: number): string {
    return shortText(this.#probeBytes, start, end) ?? this.#probeBytes.toString('utf8', start, end);
  }

  /** Returns the keys in UTF-8, each followed by a line break. This is several times faster than `text` for each. */
  lines(slots: readonly number[]): Uint8Array {
    const probe = this.#probeBytes;
    const bytes = new Uint8Array(slots.reduce((sum, slot) => sum + this.#load(slot) - scopeBytes + 1, 0));
    let at = 0;
    for (const slot of slots) {
      for (let i = scopeBytes, end = this.#load(slot); i < end; i++) bytes[at++] = probe[i]!;
      bytes[at++] = lineBreak;
    }
    return bytes;
  }

  frozen(freeze: Freeze): FrozenKeys {
    const frozen = new KeyTable(0);
    this.#references.frozen(freeze, frozen.#references);
    this.#firstCell.frozen(freeze, frozen.#firstCell);
    this.#cells.frozen(freeze, frozen.#cells);
    frozen.#size = this.#size;
    frozen.#slots = this.#slots;
    frozen.#growProbe(this.#longest);
    return frozen;
  }

  /** Copies a key into the probe, and returns where its bytes end. */
  #load(slot: number): number {
    this.#probeText = undefined;
    let words = 0;
    for (let cell = this.#firstCell.get(slot); cell !== 0; cell = this.#cells.get(cell)) {
      for (let i = 1; i <= cellWords; i++) this.#probe[words++] = this.#cells.get(cell + i);
    }
    let end = 4 * words;
    while (end > scopeBytes && this.#probeBytes[end - 1] === padding) end--;
    return end;
  }

  #growProbe(length: number): void {
    this.#longest = length;
    this.#probe = new Uint32Array(cellWords * Math.ceil((scopeBytes + 3 * length) / cellBytes));
    this.#probeBytes = Buffer.from(this.#probe.buffer);
    this.#probeText = undefined;
  }

  #encode(scope: number, text: string): void {
    const probe = this.#probe;
    if (text === this.#probeText && scope === probe[0]) return;
    probe[0] = scope;
    const bytes = this.#probeBytes;
    let end = scopeBytes;
    // For a short ASCII key, a loop is faster than the call of `write`.
    for (let i = 0; i < text.length && text.charCodeAt(i) < 0x80; i++) bytes[end++] = text.charCodeAt(i);
    if (end < scopeBytes + text.length) end = scopeBytes + bytes.write(text, scopeBytes);
    this.#padProbe(end);
    this.#hashProbe();
    this.#probeText = text;
  }

  #encodeBytes(scope: number, source: Uint8Array, start: number, end: number): void {
    if (end - start >= this.#longest) this.#growProbe(end - start + 1);
    this.#probe[0] = scope;
    const bytes = this.#probeBytes;
    let at = scopeBytes;
    for (let i = start; i < end; i++) bytes[at++] = source[i]!;
    // This byte separates the key from the padding.
    bytes[at] = 0;
    this.#padProbe(at + 1);
    this.#hashProbe();
  }

  /** Unlike the others, this leaves the probe without its hash. */
  #encodeUtf8(scope: number, source: DataView, start: number, end: number): void {
    if (end - start > this.#longest) this.#growProbe(end - start);
    const probe = this.#probe;
    probe[0] = scope;
    let words = 1;
    for (; start + 4 <= end; start += 4) probe[words++] = source.getUint32(start, isLittleEndian);
    let at = 4 * words;
    while (start < end) this.#probeBytes[at++] = source.getUint8(start++);
    this.#padProbe(at);
  }

  /** `end` is where the probe's bytes end. */
  #padProbe(end: number): void {
    while ((end & 3) !== 0) this.#probeBytes[end++] = padding;
    let words = end >> 2;
    while (words % cellWords !== 0) this.#probe[words++] = paddingWord;
    this.#probeText = undefined;
    this.#probeWords = words;
  }

  #hashProbe(): void {
    const probe = this.#probe;
    let hash = this.#seed;
    for (let i = 0, words = this.#probeWords; i < words; i++) {
      hash = Math.imul(hash ^ probe[i]!, 0x85eb_ca6b);
      hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
      hash ^= hash >>> 16;
    }
    // V8 keeps a number of 30 bits without allocating.
    this.#probeHash = hash >>> 2;
  }

  #isProbe(slot: number): boolean {
    let words = 0;
    for (let cell = this.#firstCell.get(slot); cell !== 0; cell = this.#cells.get(cell)) {
      for (let i = 1; i <= cellWords; i++) if (this.#cells.get(cell + i) !== this.#probe[words++]) return false;
    }
    return words === this.#probeWords;
  }

  #addProbe(): number {
    if (this.#size === this.#bucketCount) this.#addBucket();
    const slot = this.#storeProbe();
    this.#link(slot);
    return slot;
  }

  #storeProbe(): number {
    this.#size++;
    let first = 0;
    for (let at = this.#probeWords - cellWords; at >= 0; at -= cellWords) {
      const cell = this.#takeCell();
      this.#cells.set(cell, first);
      this.#cells.copyIn(cell + 1, this.#probe, at, cellWords);
      first = cell;
    }
    const slot = this.#takeSlot();
    this.#firstCell.set(slot, first);
    this.#hash.set(slot, this.#probeHash);
    return slot;
  }

  #takeSlot(): number {
    const slot = this.#freeSlot || ++this.#slots;
    if (slot === this.#freeSlot) this.#freeSlot = this.#next.get(slot);
    else if (slot === 1 || slot % chunkRows === 0) for (const column of this.#slotColumns) column.grow();
    return slot;
  }

  #takeCell(): number {
    const cell = this.#freeCell || this.#cellsEnd;
    if (cell === this.#freeCell) this.#freeCell = this.#cells.get(cell);
    else this.#cellsEnd += 1 + cellWords;
    for (; this.#cellsRoom < this.#cellsEnd; this.#cellsRoom += chunkRows) this.#cells.grow();
    return cell;
  }

  #bucketOf(hash: number): number {
    const bucket = hash & this.#mask;
    // Drops the highest bit if that bucket doesn't exist yet. A branch would be mispredicted half of the time.
    return bucket & (this.#mask >> ((this.#bucketCount - 1 - bucket) >>> 31));
  }

  /** The new bucket takes its keys from the one that has stood in for it. */
  #addBucket(): void {
    const added = this.#bucketCount++;
    if (added % chunkRows === 0) this.#buckets.grow();
    if (added > this.#mask) this.#mask = 2 * this.#mask + 1;
    const split = added & (this.#mask >> 1);
    let slot = this.#buckets.get(split);
    this.#buckets.set(split, 0);
    while (slot !== 0) {
      const next = this.#next.get(slot);
      this.#link(slot);
      slot = next;
    }
  }

  #link(slot: number): void {
    const bucket = this.#bucketOf(this.#hash.get(slot));
    this.#next.set(slot, this.#buckets.get(bucket));
    this.#buckets.set(bucket, slot);
  }

  #unlink(slot: number): void {
    const bucket = this.#bucketOf(this.#hash.get(slot));
    let before = this.#buckets.get(bucket);
    if (before === slot) this.#buckets.set(bucket, this.#next.get(slot));
    else {
      while (this.#next.get(before) !== slot) before = this.#next.get(before);
      this.#next.set(before, this.#next.get(slot));
    }
  }
}
