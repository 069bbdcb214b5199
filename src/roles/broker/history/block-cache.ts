import type { BlockFile, BlockHead } from './block-file.js';

/** An LRU cache for one part of the history's block files, such as their indexes. */
export class BlockCache<T> {
  readonly #bytesMax: number;
  readonly #read: (file: BlockFile) => Promise<T>;
  readonly #bytesOf: (head: BlockHead) => number;
  /** Ordered from least to most recently used. */
  readonly #parts = new Map<BlockFile, Promise<T>>();
  #bytes = 0;

  constructor(bytesMax: number, read: (file: BlockFile) => Promise<T>, bytesOf: (head: BlockHead) => number) {
    this.#bytesMax = bytesMax;
    this.#read = read;
    this.#bytesOf = bytesOf;
  }

  /** Reads the part if it isn't in memory. Rejects if it can't be read. */
  get(file: BlockFile): Promise<T> {
    const known = this.#parts.get(file);
    if (known !== undefined) {
      this.#parts.delete(file);
      this.#parts.set(file, known);
      return known;
    }
    const reading = this.#read(file);
    reading.catch(() => this.forget(file));
    this.#parts.set(file, reading);
    this.#bytes += this.#bytesOf(file.head);
    for (const [oldest] of this.#parts) {
      if (this.#bytes <= this.#bytesMax || oldest === file) break;
      this.forget(oldest);
    }
    return reading;
  }

  forget(file: BlockFile): void {
    if (this.#parts.delete(file)) this.#bytes -= this.#bytesOf(file.head);
  }
}
