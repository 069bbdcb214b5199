/**
 * A byte string for each row that has one, outside the heap. Strings of about the same length share a *shelf* of equal
 * *cells*. A shelf has no holes, because its last cell takes the place of a deleted one. So memory is returned as rows go,
 * and no operation depends on their number.
 */
import type { Sliced } from '../../../../base/sliced.js';
import { type Range, range } from '../../../../net/wire/fields.js';
import { ChunkList, chunkRows } from './chunk-list.js';
import { ByteColumn, WordColumn } from './columns.js';
import type { Freeze } from './freeze.js';

/** A cell begins with its row and the length of its string. */
const headBytes = 8;
const chunkBytes = 32 * 1_024;

const found = range();

interface Shelf {
  readonly cellBytes: number;
  readonly chunkCells: number;
  readonly chunks: ChunkList<Buffer>;
  cells: number;
}

/** Cells grow by 4 bytes from one shelf to the next, and from 256 bytes on by an eighth. */
const cellBytesOf = (shelf: number): number => (shelf <= 64 ? 4 * shelf : Math.ceil(256 * 1.125 ** (shelf - 64)));

function shelfFor(bytes: number): number {
  let shelf = Math.min(64, (bytes + 3) >> 2);
  while (cellBytesOf(shelf) < bytes) shelf++;
  return shelf;
}

const newChunks = (): ChunkList<Buffer> => new ChunkList<Buffer>((chunk) => Buffer.from(new Uint8Array(chunk).buffer));
const chunkOf = ({ chunks, chunkCells }: Shelf, cell: number): Buffer => chunks.all[(cell / chunkCells) | 0]!;
const startOf = ({ cellBytes, chunkCells }: Shelf, cell: number): number => (cell % chunkCells) * cellBytes;

function writableChunkOf({ chunks, chunkCells }: Shelf, cell: number): Buffer {
  const index = (cell / chunkCells) | 0;
  return chunks.writable[index] ?? chunks.own(index);
}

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
    return new Uint8Array(this.locate(row, found).buffer, found.start, found.end - found.start);
  }

  /** Like `get`, without the cost of a view: returns a chunk, and sets `into` to the string's place. The row must have one. */
  locate(row: number, into: Range): Uint8Array {
    const shelf = this.#shelves[this.#shelf.get(row)]!;
    const chunk = chunkOf(shelf, this.#cell.get(row));
    const start = startOf(shelf, this.#cell.get(row));
    into.start = start + headBytes;
    into.end = into.start + chunk.readInt32LE(start + 4);
    return chunk;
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
    const shelf = (this.#shelves[index] ??= { cellBytes, chunkCells, chunks: newChunks(), cells: 0 });
    const cell = shelf.cells++;
    const { length } = shelf.chunks.all;
    if (cell === length * chunkCells) shelf.chunks.put(length, Buffer.alloc(chunkCells * cellBytes));
    const chunk = writableChunkOf(shelf, cell);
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
    last.copy(writableChunkOf(shelf, cell), startOf(shelf, cell), start, start + shelf.cellBytes);
    // An empty chunk stays until the one before it is half empty, so that adding and deleting in turn allocates nothing.
    if (shelf.cells <= (shelf.chunks.all.length - 1.5) * shelf.chunkCells) shelf.chunks.pop();
    this.#shelf.set(row, 0);
    this.#size--;
  }

  eachRow(visit: (row: number) => void): Sliced {
    return this.#shelf.eachWith(() => true, visit);
  }

  frozen(freeze: Freeze): Pick<RowBytes, 'size' | 'get'> {
    const frozen = new RowBytes();
    this.#shelves.forEach((shelf, index) => {
      frozen.#shelves[index] = { ...shelf, chunks: newChunks() };
      shelf.chunks.freezeInto(frozen.#shelves[index].chunks, freeze);
    });
    this.#shelf.frozen(freeze, frozen.#shelf);
    this.#cell.frozen(freeze, frozen.#cell);
    frozen.#rows = this.#rows;
    frozen.#size = this.#size;
    return frozen;
  }
}
