import { packNumbers, unpackNumbers } from '../../formats/packed-numbers.js';

/**
 * Minimum number of recent duplicates that `Duplicates` remembers. A client whose request was a duplicate uses them to
 * look up the original run.
 */
const duplicatesMin = 200_000;
const chunkPairs = 256;

/**
 * Maps the offset of each recent duplicate record to the id of the original run. A *duplicate* is a request that
 * created no run, because an equivalent run exists. Either that run has the same idempotency key, or the request is a
 * backfill of that run's fire.
 *
 * Only newer pairs push old ones out, so each shard may keep them for ever. That is why they are in typed arrays.
 */
export class Duplicates {
  /** Each offset is followed by its run. Offsets ascend, and only the last chunk has free room. */
  readonly #chunks: Float64Array[] = [];
  readonly #sizeMin: number;
  #size = 0;

  constructor(sizeMin: number = duplicatesMin) {
    this.#sizeMin = sizeMin;
  }

  /** `offset` must be at least as high as all earlier ones. */
  add(offset: number, run: number): void {
    const at = 2 * (this.#size % chunkPairs);
    if (at === 0) {
      const isFull = this.#size - chunkPairs >= this.#sizeMin;
      this.#chunks.push(isFull ? this.#chunks.shift()! : new Float64Array(2 * chunkPairs));
      if (isFull) this.#size -= chunkPairs;
    }
    const chunk = this.#chunks.at(-1)!;
    chunk[at] = offset;
    chunk[at + 1] = run;
    this.#size++;
  }

  find(offset: number): number | undefined {
    // Most questions are about a new record that is no duplicate.
    let low = this.#size > 0 && this.#offsetAt(this.#size - 1) <= offset ? this.#size : 0;
    for (let high = this.#size; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.#offsetAt(middle) <= offset) low = middle + 1;
      else high = middle;
    }
    return low > 0 && this.#offsetAt(low - 1) === offset ? this.#runAt(low - 1) : undefined;
  }

  /** Two lists of numbers: the offsets and their runs, oldest first. */
  packed(): [offsets: Uint8Array, runs: Uint8Array] {
    const list = (at: (index: number) => number): Uint8Array =>
      packNumbers(Array.from({ length: this.#size }, (_, index) => at(index)));
    return [list((index) => this.#offsetAt(index)), list((index) => this.#runAt(index))];
  }

  saved(): Uint8Array[][] {
    return this.#size === 0 ? [] : [this.packed()];
  }

  restore(packed: readonly Uint8Array[]): void {
    const [offsets, runs] = packed.map(unpackNumbers);
    for (const [i, offset] of offsets!.entries()) this.add(offset, runs![i]!);
  }

  #offsetAt(index: number): number {
    return this.#chunks[Math.floor(index / chunkPairs)]![2 * (index % chunkPairs)]!;
  }

  #runAt(index: number): number {
    return this.#chunks[Math.floor(index / chunkPairs)]![2 * (index % chunkPairs) + 1]!;
  }
}
