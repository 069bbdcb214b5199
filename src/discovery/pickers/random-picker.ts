import type { Random } from '../../runtime/random.js';
import { type Candidate, type Picker, usable } from '../picker.js';

/**
 * `random`: picks each candidate with a probability in proportion to its weight. O(n) for a new list, O(1) for a pick.
 *
 * Uses the alias method (Walker, 1977), with a table built by Vose's algorithm (1991). The table has one column per
 * usable candidate. A pick draws a column uniformly. It then returns either the column's own candidate or the column's
 * *alias*, which is one other candidate.
 */
export class RandomPicker implements Picker {
  readonly #random: Random;
  #lastList: readonly Candidate[] | undefined;
  #usable: readonly Candidate[] = [];
  /** For each column, the probability that it yields its own candidate instead of its alias. */
  #chances: Float64Array = new Float64Array(0);
  /** For each column, the index of its alias in `#usable`. */
  #aliases: Int32Array = new Int32Array(0);

  constructor(random: Random) {
    this.#random = random;
  }

  pick<C extends Candidate>(_key: string | undefined, candidates: readonly C[]): C | undefined {
    if (candidates !== this.#lastList) this.#useList(candidates);
    const count = this.#usable.length;
    if (count === 0) return undefined;
    const drawn = this.#random.unit() * count;
    const column = Math.floor(drawn);
    return this.#usable[drawn - column < this.#chances[column]! ? column : this.#aliases[column]!] as C;
  }

  #useList(candidates: readonly Candidate[]): void {
    this.#lastList = candidates;
    this.#usable = usable(candidates);
    const count = this.#usable.length;
    let total = 0;
    for (const { weight } of this.#usable) total += weight;
    const shares = Float64Array.from(this.#usable, ({ weight }) => (weight / total) * count);
    const aliases = Int32Array.from({ length: count }, (_, i) => i);
    const small: number[] = [];
    const large: number[] = [];
    for (let i = 0; i < count; i++) (shares[i]! < 1 ? small : large).push(i);
    // Shares are scaled so that their average is 1, and a column is full if its share is 1. Fill up each column below 1
    // by taking the difference from a column with a surplus. The candidate of the column that gives becomes the alias
    // of the column that receives.
    while (small.length > 0 && large.length > 0) {
      const poor = small.pop()!;
      const rich = large.at(-1)!;
      aliases[poor] = rich;
      shares[rich]! -= 1 - shares[poor]!;
      if (shares[rich]! >= 1) continue;
      large.pop();
      small.push(rich);
    }
    // The remaining columns are full, apart from rounding errors, so they need no alias.
    for (const i of [...small, ...large]) shares[i] = 1;
    this.#chances = shares;
    this.#aliases = aliases;
  }
}
