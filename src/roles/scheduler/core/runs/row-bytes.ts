/**
 * A byte string for each row that has one, outside the heap. Strings of about the same length share a *shelf* of equal
 * *cells*. A shelf has no holes, because its last cell takes the place of a deleted one. So memory is returned as rows go,
 * and no operation depends on their number.
 */
import { ByteColumn, chunkRows, WordColumn } from './columns.js';

/** A cell begins with its row and the length of its string. */
const headBytes = 8;
const chunkBytes = 32 * 1_024;

interface Shelf {
  readonly cellBytes: number;
  readonly chunkCells: number;
  readonly chunks: Buffer[];
  cells: number;
}

/** Cells grow by 4 bytes from one shelf to the next, and from 256 bytes on by an eighth. */
const cellBytesOf = (shelf: number): number => (shelf <= 64 ? 4 * shelf : Math.ceil(256 * 1.125 ** (shelf - 64)));

function shelfFor(bytes: number): number {
  let shelf = Math.min(64, (bytes + 3) >> 2);
  while (cellBytesOf(shelf) < bytes) shelf++;
  return shelf;
}

const chunkOf = ({ chunks, chunkCells }: Shelf, cell: number): Buffer => chunks[Math.floor(cell / chunkCells)]!;
const startOf = ({ cellBytes, chunkCells }: Shelf, cell: number): number => (cell % chunkCells) * cellBytes;

export class RowBytes {
  readonly #shelves: Shelf[] = [];
  /** 0 if the row has no string. */
  readonly #shelf = new ByteColumn();
  readonly #cell = new WordColumn();
  #rows = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  has(row: number): boolean {
    return row < this.#rows && this.#shelf.get(row) !== 0;
  }

  /** Returns a view, which is valid until any row is deleted. */
  get(row: number): Uint8Array | undefined {
    if (!this.has(row)) return undefined;
    const shelf = this.#shelves[this.#shelf.get(row)]!;
    const chunk = chunkOf(shelf, this.#cell.get(row));
    const start = startOf(shelf, this.#cell.get(row));
    return new Uint8Array(chunk.buffer, start + headBytes, chunk.readUInt32LE(start + 4));
  }

  memoryBytesOf(row: number): number {
    return this.has(row) ? this.#shelves[this.#shelf.get(row)]!.cellBytes : 0;
  }

  /** Stores a copy of `bytes`. The row must have no string. */
  add(row: number, bytes: Uint8Array): void {
    for (; this.#rows <= row; this.#rows += chunkRows) for (const column of [this.#shelf, this.#cell]) column.grow();
    const index = shelfFor(headBytes + bytes.length);
    const cellBytes = cellBytesOf(index);
    const chunkCells = Math.ceil(chunkBytes / cellBytes);
    const shelf = (this.#shelves[index] ??= { cellBytes, chunkCells, chunks: [], cells: 0 });
    const cell = shelf.cells++;
    if (cell === shelf.chunks.length * chunkCells) shelf.chunks.push(Buffer.alloc(chunkCells * cellBytes));
    const chunk = chunkOf(shelf, cell);
    const start = startOf(shelf, cell);
    chunk.writeUInt32LE(row, start);
    chunk.writeUInt32LE(bytes.length, start + 4);
    chunk.set(bytes, start + headBytes);
    this.#shelf.set(row, index);
    this.#cell.set(row, cell);
    this.#size++;
  }

  delete(row: number): void {
    if (!this.has(row)) return;
    const shelf = this.#shelves[this.#shelf.get(row)]!;
    const cell = this.#cell.get(row);
    const last = chunkOf(shelf, --shelf.cells);
    const start = startOf(shelf, shelf.cells);
    this.#cell.set(last.readUInt32LE(start), cell);
    last.copy(chunkOf(shelf, cell), startOf(shelf, cell), start, start + shelf.cellBytes);
    // An empty chunk stays until the one before it is half empty, so that adding and deleting in turn allocates nothing.
    if (shelf.cells <= (shelf.chunks.length - 1.5) * shelf.chunkCells) shelf.chunks.pop();
    this.#shelf.set(row, 0);
    this.#size--;
  }
}
