import { LargeMap } from '../../../../base/large-map.js';
import { SortedSet } from '../../../../base/sorted-set.js';

/**
 * Maps a run's id, which is a log offset, to the run's row in the run table. Row numbers are stored in *pages*: arrays
 * that each cover 4,096 consecutive offsets. When only a few runs remain in a page (old dead letters, for example),
 * they move to a hash table and the page is freed. Row 0 means "no run".
 */
const pageShift = 12;
const pageOffsets = 1 << pageShift;
const pageMask = pageOffsets - 1;
/** A page with at most this many entries is moved to the hash table. */
const sparseMax = 64;

interface Page {
  readonly rows: Uint32Array;
  count: number;
}

export class OffsetIndex {
  readonly #pages: Map<number, Page> = new Map<number, Page>();
  /** The keys of `#pages`. */
  readonly #pageNumbers = new SortedSet<number>();
  readonly #sparse = new LargeMap<number, number>();
  /** The keys of `#sparse`. */
  readonly #sparseOffsets = new SortedSet<number>();
  #lastNumber = -1;
  #lastPage: Page | undefined;
  /** The highest page number so far. That page is still being filled, so its entries stay out of the hash table. */
  #highest = -1;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  find(offset: number): number {
    const page = this.#page(Math.floor(offset / pageOffsets));
    if (page !== undefined) return page.rows[offset & pageMask]!;
    return this.#sparse.size === 0 ? 0 : (this.#sparse.get(offset) ?? 0);
  }

  /** `offset` must not be in the index yet. Offsets must be added in ascending order. */
  set(offset: number, row: number): void {
    const number = Math.floor(offset / pageOffsets);
    let page = this.#page(number);
    if (page === undefined) {
      page = { rows: new Uint32Array(pageOffsets), count: 0 };
      this.#pages.set(number, page);
      this.#pageNumbers.add(number);
      const before = this.#highest;
      this.#highest = Math.max(this.#highest, number);
      if (before !== this.#highest) this.#thin(before);
      this.#lastNumber = number;
      this.#lastPage = page;
    }
    page.rows[offset & pageMask] = row;
    page.count++;
    this.#size++;
  }

  delete(offset: number): void {
    const number = Math.floor(offset / pageOffsets);
    const page = this.#page(number);
    if (page === undefined) {
      if (!this.#sparse.delete(offset)) return;
      this.#sparseOffsets.delete(offset);
      this.#size--;
      return;
    }
    if (page.rows[offset & pageMask] === 0) return;
    page.rows[offset & pageMask] = 0;
    page.count--;
    this.#size--;
    if (page.count <= sparseMax && number !== this.#highest) this.#thin(number);
  }

  /** Visits the rows of the offsets below `before`, highest offset first. Stops when the callback returns false. */
  walkDown(before: number, each: (row: number) => boolean): void {
    const sparse = this.#sparseOffsets.below(before);
    let next = sparse.next().value;
    const sparseDownTo = (end: number): boolean => {
      for (; next !== undefined && next >= end; next = sparse.next().value) {
        if (!each(this.#sparse.get(next)!)) return false;
      }
      return true;
    };
    for (const number of this.#pageNumbers.below(before / pageOffsets)) {
      const start = number * pageOffsets;
      if (!sparseDownTo(start + pageOffsets)) return;
      const { rows } = this.#pages.get(number)!;
      for (let i = Math.min(pageOffsets, before - start) - 1; i >= 0; i--) {
        if (rows[i] !== 0 && !each(rows[i]!)) return;
      }
    }
    sparseDownTo(0);
  }

  #page(number: number): Page | undefined {
    if (number === this.#lastNumber) return this.#lastPage;
    const page = this.#pages.get(number);
    if (page !== undefined) {
      this.#lastNumber = number;
      this.#lastPage = page;
    }
    return page;
  }

  /** Moves the entries of a page to the hash table if there are at most `sparseMax`. */
  #thin(number: number): void {
    const page = this.#pages.get(number);
    if (page === undefined || page.count > sparseMax) return;
    if (page.count > 0) {
      const start = number * pageOffsets;
      for (let i = 0; i < pageOffsets; i++) {
        if (page.rows[i] === 0) continue;
        this.#sparse.set(start + i, page.rows[i]!);
        this.#sparseOffsets.add(start + i);
      }
    }
    this.#pages.delete(number);
    this.#pageNumbers.delete(number);
    if (this.#lastNumber === number) {
      this.#lastNumber = -1;
      this.#lastPage = undefined;
    }
  }
}
