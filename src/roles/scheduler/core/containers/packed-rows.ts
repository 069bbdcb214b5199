/**
 * A value for each row that has one. A value is *unpacked*, which means an object, while it is in use. Otherwise it is
 * *packed*: it is its message for checkpoints, as bytes outside the heap. Nothing but memory and speed depends on which.
 *
 * Three rules keep a change from being lost:
 * - Only `edit` returns a value that can be changed. `get` has a read-only type, because it may return a copy.
 * - Only `packUnused` packs. It is called between records and at breaks. Other state refers to a value by its run.
 * - The object of a packed value is frozen, so a write through a reference that was kept throws.
 */
import { eachOf, isBreak, type Sliced } from '../../../../base/sliced.js';
import type { Range } from '../../../../net/wire/fields.js';
import protobuf, { type Writer } from '../../../../net/wire/protobuf.js';
import { chunkRows } from './chunk-list.js';
import { ByteColumn } from './columns.js';
import type { Freeze } from './freeze.js';
import { RowBytes } from './row-bytes.js';

export interface Packing<T> {
  encode(value: T, writer: Writer): void;
  /** The result must not refer to `bytes`. */
  decode(bytes: Uint8Array, row: number): T;
  /** True if the value should stay unpacked. This is asked again after its next `edit`. */
  isInUse?(value: T, row: number): boolean;
  /** Up to seven bits that answer frequent questions without decoding. */
  summary?(value: T): number;
}

/** This many recently edited values stay unpacked, so that short waits cost no encoding. */
export const recentRowsMax = 1_024;
const packedTogether = 64;
const recentBit = 128;

const writer = protobuf.Writer.create();

/** The values as they were at a freeze. */
export interface FrozenRows<View> {
  /** A value's message, or the value itself if it is unpacked and unchanged. */
  get(row: number): Uint8Array | View | undefined;
  /** Yields the messages of those `rows` that have a value, as `FrozenContent.saved` does. */
  saved(rows: Uint32Array): Iterable<Uint8Array | undefined>;
}

export class PackedRows<T extends View, View = Readonly<T>> {
  readonly #packing: Packing<T>;
  readonly #unpacked = new Map<number, T>();
  readonly #packed = new RowBytes();
  /** The rows that `packUnused` will look at, oldest first. */
  readonly #recent: number[] = [];
  /** The summary of a packed value, and `recentBit` for the rows in `#recent`. */
  readonly #bits = new ByteColumn();
  #rows = 0;
  /** The latest copy, because a row is often read several times in succession. */
  #decoded: { readonly row: number; readonly value: T } | undefined;
  /** For each freeze, the values that were unpacked then. `edit` replaces one by its message before it can change. */
  #frozen: { readonly freeze: Freeze; readonly values: Map<number, T | Uint8Array> }[] = [];

  constructor(packing: Packing<T>) {
    this.#packing = packing;
  }

  get size(): number {
    return this.#unpacked.size + this.#packed.size;
  }

  has(row: number): boolean {
    return row < this.#rows && (this.#packed.has(row) || this.#unpacked.has(row));
  }

  /** The result may not show later changes. */
  get(row: number): View | undefined {
    if (row >= this.#rows) return undefined;
    if (!this.#packed.has(row)) return this.#unpacked.get(row);
    if (this.#decoded?.row !== row) this.#decoded = { row, value: this.#packing.decode(this.#packed.get(row)!, row) };
    return this.#decoded.value;
  }

  /** The result is valid until `packUnused`. */
  edit(row: number): T | undefined {
    const value = this.get(row) as T | undefined;
    if (value === undefined) return undefined;
    for (const { freeze, values } of this.#frozen) {
      if (values.get(row) !== value) continue;
      const bytes = this.#messageOf(value);
      if (freeze.takes(bytes.length)) values.set(row, bytes);
    }
    if (this.#packed.has(row)) this.set(row, value);
    else this.#touch(row);
    return value;
  }

  set(row: number, value: T): void {
    this.#reach(row);
    this.#packed.delete(row);
    this.#unpacked.set(row, value);
    this.#touch(row);
  }

  /** The row must have no value. */
  addPacked(row: number, bytes: Uint8Array, summary = 0): void {
    this.#reach(row);
    this.#decoded = undefined;
    this.#packed.add(row, bytes);
    this.#bits.set(row, summary);
  }

  delete(row: number): void {
    if (row < this.#rows && !this.#unpacked.delete(row)) this.#packed.delete(row);
  }

  /** The bytes of a packed value. They are valid until any value changes. */
  packedOf(row: number): Uint8Array | undefined {
    return this.#packed.get(row);
  }

  /** Like `packedOf`. See `RowBytes.locate`. */
  locatePacked(row: number, into: Range): Uint8Array | undefined {
    return this.#packed.has(row) ? this.#packed.locate(row, into) : undefined;
  }

  /** 0 if the row has no value. */
  summaryOf(row: number): number {
    if (row >= this.#rows) return 0;
    if (this.#packed.has(row)) return this.#bits.get(row);
    const value = this.#unpacked.get(row);
    return value === undefined ? 0 : this.#packing.summary!(value);
  }

  /** The memory that a packed value takes. Otherwise 0. */
  packedBytesOf(row: number): number {
    return this.#packed.memoryBytesOf(row);
  }

  get unpacked(): ReadonlyMap<number, View> {
    return this.#unpacked;
  }

  packUnused(): void {
    if (this.#recent.length < recentRowsMax + packedTogether) return;
    for (const row of this.#recent.splice(0, this.#recent.length - recentRowsMax)) {
      this.#bits.set(row, 0);
      const value = this.#unpacked.get(row);
      if (value === undefined || this.#packing.isInUse?.(value, row)) continue;
      this.#packing.encode(value, writer.reset());
      this.addPacked(row, writer.buf.subarray(0, writer.pos), this.#packing.summary?.(value));
      this.#unpacked.delete(row);
      Object.freeze(value);
    }
  }

  *eachRow(visit: (row: number) => void): Sliced {
    yield* eachOf(this.#unpacked.keys(), visit);
    yield* this.#packed.eachRow(visit);
  }

  frozen(freeze: Freeze): FrozenRows<View> {
    const { size } = this;
    const packed = this.#packed.frozen(freeze);
    const values = new Map<number, T | Uint8Array>(this.#unpacked);
    this.#frozen = [...this.#frozen, { freeze, values }];
    freeze.onEnd(() => {
      this.#frozen = this.#frozen.filter((each) => each.freeze !== freeze);
    });
    const get = (row: number): T | Uint8Array | undefined => packed.get(row) ?? values.get(row);
    return { get, saved: (rows) => this.#saved(rows, size, get) };
  }

  *#saved(
    rows: Uint32Array,
    size: number,
    get: (row: number) => T | Uint8Array | undefined,
  ): Generator<Uint8Array | undefined> {
    for (let index = 0, left = size; left > 0 && index < rows.length; index++) {
      if (isBreak(index)) yield;
      const value = get(rows[index]!);
      if (value === undefined) continue;
      left--;
      yield value instanceof Uint8Array ? value : this.#messageOf(value);
    }
  }

  #messageOf(value: T): Uint8Array {
    this.#packing.encode(value, writer.reset());
    return writer.finish();
  }

  #touch(row: number): void {
    if (this.#bits.get(row) === recentBit) return;
    this.#bits.set(row, recentBit);
    this.#recent.push(row);
  }

  #reach(row: number): void {
    for (; this.#rows <= row; this.#rows += chunkRows) this.#bits.grow();
  }
}
