/**
 * Typed columns that grow in chunks of 8,192 rows. Growing copies nothing, and an idle shard needs little memory. A
 * column with 10 million rows leaves the garbage collector only about a thousand objects to track. Each type has its
 * own class, because polymorphic array access is slower in V8.
 */
const chunkShift = 13;
export const chunkRows: number = 1 << chunkShift;
const rowMask = chunkRows - 1;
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

export class DoubleColumn {
  readonly #chunks: Float64Array[] = [];
  readonly #blank: Float64Array;

  /**
   * `blank` is a shared chunk filled with the column's default value. It stands in for each new chunk, until `set`
   * stores a non-default value in that chunk.
   */
  constructor(blank: Float64Array = noDoubles) {
    this.#blank = blank;
  }

  grow(): void {
    this.#chunks.push(this.#blank);
  }

  /** Frees a chunk. Its rows get the default value. */
  clear(chunk: number): void {
    this.#chunks[chunk] = this.#blank;
  }

  get(row: number): number {
    return this.#chunks[row >>> chunkShift]![row & rowMask]!;
  }

  set(row: number, value: number): void {
    const chunk = this.#chunks[row >>> chunkShift]!;
    if (chunk !== this.#blank) chunk[row & rowMask] = value;
    else if (value !== chunk[0]) (this.#chunks[row >>> chunkShift] = chunk.slice())[row & rowMask] = value;
  }

  /** Sets `values[i]` to the value of the row `rows[i]`. */
  gather(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) values[i] = this.get(rows[i]!);
  }

  /** The opposite of `gather`. */
  scatter(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) this.set(rows[i]!, values[i]!);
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
}

/** A column of unsigned 32-bit integers. */
export class WordColumn {
  readonly #chunks: Uint32Array[] = [];

  grow(): void {
    this.#chunks.push(noWords);
  }

  clear(chunk: number): void {
    this.#chunks[chunk] = noWords;
  }

  get(row: number): number {
    return this.#chunks[row >>> chunkShift]![row & rowMask]!;
  }

  set(row: number, value: number): void {
    const chunk = this.#chunks[row >>> chunkShift]!;
    if (chunk !== noWords) chunk[row & rowMask] = value;
    else if (value !== 0) (this.#chunks[row >>> chunkShift] = new Uint32Array(chunkRows))[row & rowMask] = value;
  }

  gather(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) values[i] = this.get(rows[i]!);
  }

  scatter(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) this.set(rows[i]!, values[i]!);
  }
}

export class ByteColumn {
  readonly #chunks: Uint8Array[] = [];

  grow(): void {
    this.#chunks.push(noBytes);
  }

  clear(chunk: number): void {
    this.#chunks[chunk] = noBytes;
  }

  get(row: number): number {
    return this.#chunks[row >>> chunkShift]![row & rowMask]!;
  }

  set(row: number, value: number): void {
    const chunk = this.#chunks[row >>> chunkShift]!;
    if (chunk !== noBytes) chunk[row & rowMask] = value;
    else if (value !== 0) (this.#chunks[row >>> chunkShift] = new Uint8Array(chunkRows))[row & rowMask] = value;
  }

  gather(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) values[i] = this.get(rows[i]!);
  }

  scatter(rows: Uint32Array, values: Float64Array): void {
    for (let i = 0; i < rows.length; i++) this.set(rows[i]!, values[i]!);
  }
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
