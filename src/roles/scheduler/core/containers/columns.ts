/**
 * Typed columns that grow in chunks of 8,192 rows. Growing copies nothing, and an idle shard needs little memory. A
 * column with 10 million rows leaves the garbage collector only about a thousand objects to track. Each type has its
 * own class, because polymorphic array access is slower in V8.
 *
 * `frozen` returns a column that keeps the present values, and must only be read: see freeze.ts.
 */
import type { Sliced } from '../../../../base/sliced.js';
import { ChunkList, chunkRows, chunkShift, rowMask } from './chunk-list.js';
import type { Freeze } from './freeze.js';

/**
 * A shared, read-only placeholder for all-zero chunks of a `DoubleColumn`. It saves memory, because several columns are
 * 0 for all runs that are still waiting.
 */
const noDoubles = new Float64Array(chunkRows);
/** A shared, read-only placeholder for chunks in which every value is -1. */
export const minusOnes: Float64Array = new Float64Array(chunkRows).fill(-1);
/** Like `noDoubles`, for a `WordColumn`. */
const noWords = new Uint32Array(chunkRows);
const noBytes = new Uint8Array(chunkRows);

const copyOf = <Chunk extends Float64Array | Uint32Array | Uint8Array>(chunk: Chunk): Chunk => chunk.slice() as Chunk;

export class DoubleColumn {
  readonly #list: ChunkList<Float64Array>;
  readonly #chunks: readonly Float64Array[];
  readonly #writable: readonly (Float64Array | undefined)[];
  readonly #blank: Float64Array;

  /**
   * `blank` is a shared chunk filled with the column's default value. It stands in for each new chunk, until `set`
   * stores a non-default value in that chunk.
   */
  constructor(blank: Float64Array = noDoubles) {
    this.#list = new ChunkList(copyOf, blank);
    this.#chunks = this.#list.all;
    this.#writable = this.#list.writable;
    this.#blank = blank;
  }

  grow(): void {
    this.#list.put(this.#chunks.length, this.#blank);
  }

  /** Frees a chunk. Its rows get the default value. */
  clear(chunk: number): void {
    this.#list.put(chunk, this.#blank);
  }

  get(row: number): number {
    return this.#chunks[row >>> chunkShift]![row & rowMask]!;
  }

  set(row: number, value: number): void {
    const chunk = this.#writable[row >>> chunkShift];
    if (chunk !== undefined) chunk[row & rowMask] = value;
    else if (value !== this.get(row)) this.#list.own(row >>> chunkShift)[row & rowMask] = value;
  }

  /** Sets `values[i]` to the value of the row `rows[i]`. */
  gather(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) values[i] = this.get(rows[i]!);
  }

  /** The opposite of `gather`. */
  scatter(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) this.set(rows[i]!, values[i]!);
  }

  frozen(freeze: Freeze, into: DoubleColumn = new DoubleColumn()): DoubleColumn {
    this.#list.freezeInto(into.#list, freeze);
    return into;
  }
}

/**
 * Maps rows to numbers, using a fifth of the memory of a `Map`. Grows automatically. Can't store -1, which marks a row
 * without a value.
 */
export class OptionalColumn {
  readonly #values = new DoubleColumn(minusOnes);
  #rows = 0;

  get(row: number): number | undefined {
    const value = row < this.#rows ? this.#values.get(row) : -1;
    return value === -1 ? undefined : value;
  }

  set(row: number, value: number): void {
    for (; this.#rows <= row; this.#rows += chunkRows) this.#values.grow();
    this.#values.set(row, value);
  }

  delete(row: number): void {
    if (row < this.#rows) this.#values.set(row, -1);
  }

  frozen(freeze: Freeze, into: OptionalColumn = new OptionalColumn()): OptionalColumn {
    this.#values.frozen(freeze, into.#values);
    into.#rows = this.#rows;
    return into;
  }
}

/** A column of unsigned 32-bit integers. */
export class WordColumn {
  readonly #list = new ChunkList<Uint32Array>(copyOf, noWords);
  readonly #chunks = this.#list.all;
  readonly #writable = this.#list.writable;

  grow(): void {
    this.#list.put(this.#chunks.length, noWords);
  }

  clear(chunk: number): void {
    this.#list.put(chunk, noWords);
  }

  get(row: number): number {
    return this.#chunks[row >>> chunkShift]![row & rowMask]!;
  }

  set(row: number, value: number): void {
    const chunk = this.#writable[row >>> chunkShift];
    if (chunk !== undefined) chunk[row & rowMask] = value;
    else if (value !== this.get(row)) this.#list.own(row >>> chunkShift)[row & rowMask] = value;
  }

  gather(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) values[i] = this.get(rows[i]!);
  }

  scatter(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) this.set(rows[i]!, values[i]!);
  }

  /** Sets `count` rows from `row` on to the values from the index `from` on. */
  copyIn(row: number, values: Uint32Array, from: number, count: number): void {
    const chunk = this.#writable[row >>> chunkShift];
    const at = row & rowMask;
    if (chunk === undefined || at + count > chunkRows)
      for (let i = 0; i < count; i++) this.set(row + i, values[from + i]!);
    else for (let i = 0; i < count; i++) chunk[at + i] = values[from + i]!;
  }

  frozen(freeze: Freeze, into: WordColumn = new WordColumn()): WordColumn {
    this.#list.freezeInto(into.#list, freeze);
    return into;
  }
}

export class ByteColumn {
  readonly #list = new ChunkList<Uint8Array>(copyOf, noBytes);
  readonly #chunks = this.#list.all;
  readonly #writable = this.#list.writable;

  grow(): void {
    this.#list.put(this.#chunks.length, noBytes);
  }

  clear(chunk: number): void {
    this.#list.put(chunk, noBytes);
  }

  get(row: number): number {
    return this.#chunks[row >>> chunkShift]![row & rowMask]!;
  }

  set(row: number, value: number): void {
    const chunk = this.#writable[row >>> chunkShift];
    if (chunk !== undefined) chunk[row & rowMask] = value;
    else if (value !== this.get(row)) this.#list.own(row >>> chunkShift)[row & rowMask] = value;
  }

  gather(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) values[i] = this.get(rows[i]!);
  }

  scatter(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) this.set(rows[i]!, values[i]!);
  }

  frozen(freeze: Freeze, into: ByteColumn = new ByteColumn()): ByteColumn {
    this.#list.freezeInto(into.#list, freeze);
    return into;
  }

  /** Visits the rows whose value is chosen, and isn't 0. This is several times faster than `get` for each row. */
  *eachWith(isChosen: (value: number) => boolean, visit: (row: number) => void): Sliced {
    const chosen = Uint8Array.from({ length: 256 }, (_, value) => Number(value !== 0 && isChosen(value)));
    for (const [index, chunk] of this.#chunks.entries()) {
      if (chunk === noBytes) continue;
      eachChosen(chunk, chosen, index << chunkShift, visit);
      yield;
    }
  }
}

function eachChosen(chunk: Uint8Array, chosen: Uint8Array, firstRow: number, visit: (row: number) => void): void {
  for (let i = 0; i < chunkRows; i++) if (chosen[chunk[i]!] === 1) visit(firstRow + i);
}

/** A set of rows, with one bit for each. */
export class RowSet {
  #words = new Int32Array(0);

  has(row: number): boolean {
    return row >>> 5 < this.#words.length && (this.#words[row >>> 5]! & (1 << row)) !== 0;
  }

  add(row: number): void {
    if (row >>> 5 >= this.#words.length) {
      const words = new Int32Array(2 * (row >>> 5) + 16);
      words.set(this.#words);
      this.#words = words;
    }
    this.#words[row >>> 5]! |= 1 << row;
  }

  /** Returns false if the row wasn't in the set. */
  delete(row: number): boolean {
    if (!this.has(row)) return false;
    this.#words[row >>> 5]! &= ~(1 << row);
    return true;
  }
}
