import type { Random } from '../runtime/random.js';

/** How the ids of one kind are drawn. */
export interface IdSpace {
  readonly firstMin: number;
  readonly firstMax: number;
  readonly skipMax: number;
  readonly idMax: number;
}

/** A start skips at most this share of the remaining ids, so that frequent starts don't use them up. */
const skippedShareMax = 1 / 16_384;

/**
 * The ids of one kind that a data folder has given out, in ascending order. A folder begins at a random id, and each
 * start of the broker skips a random number of ids. So neither another folder nor an older copy of this one gives out the
 * ids that clients remember. Folders of the first release begin at 1.
 */
export class IdRanges {
  /** `end` is excluded. */
  readonly #ranges: { readonly first: number; end: number }[] = [];

  /** One more than the highest id. */
  get next(): number {
    return this.#ranges.at(-1)?.end ?? 1;
  }

  /** Returns the id with which this start of the broker begins. */
  draw(random: Random, { firstMin, firstMax, skipMax, idMax }: IdSpace): number {
    if (this.#ranges.length === 0) return firstMin + Math.floor(random.unit() * (firstMax - firstMin));
    return this.next + Math.floor(random.unit() * Math.min(skipMax, (idMax + 1 - this.next) * skippedShareMax));
  }

  /** `first` must not be below `next`. */
  add(first: number, count: number): void {
    const last = this.#ranges.at(-1);
    if (last?.end === first) last.end += count;
    else this.#ranges.push({ first, end: first + count });
  }

  has(id: number): boolean {
    for (let i = this.#ranges.length - 1; i >= 0; i--) {
      const { first, end } = this.#ranges[i]!;
      if (id >= first) return id < end;
    }
    return false;
  }
}
