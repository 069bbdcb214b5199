import type { Random } from '../../runtime/random.js';
import { type Candidate, type Picker, usable } from '../picker.js';
import { SmoothRoundRobin } from './smooth-round-robin.js';

/** A new picker skips a random number of picks: fewer than `startPicksEach` times the number of candidates. */
const startPicksEach = 4;

/**
 * `round-robin`: nginx's smooth weighted round robin (see `SmoothRoundRobin`). It begins at a random point, so that
 * callers that start together don't all begin with the same candidate. When the list changes, each remaining candidate
 * keeps its *lag*: how far it is behind or ahead of its fair share of the picks. Processing a new list of n candidates
 * takes O(n log n) time. A pick takes O(number of different weights).
 */
export class RoundRobinPicker implements Picker {
  readonly #random: Random;
  #order: SmoothRoundRobin | undefined;
  #lastList: readonly Candidate[] | undefined;
  #usable: readonly Candidate[] = [];

  constructor(random: Random) {
    this.#random = random;
  }

  pick<C extends Candidate>(_key: string | undefined, candidates: readonly C[]): C | undefined {
    if (candidates !== this.#lastList) this.#useList(candidates);
    const member = this.#order!.pick();
    return member === -1 ? undefined : (this.#usable[member] as C);
  }

  #useList(candidates: readonly Candidate[]): void {
    const before = new Map<string, number>();
    const lags = this.#order?.lags() ?? [];
    for (let i = 0; i < lags.length; i++) before.set(this.#usable[i]!.id, lags[i]!);
    this.#lastList = candidates;
    this.#usable = usable(candidates);
    const weights = this.#usable.map(({ weight }) => weight);
    if (before.size === 0) {
      this.#order = new SmoothRoundRobin(weights);
      const skipped = weights.length === 0 ? 0 : this.#random.below(startPicksEach * weights.length);
      for (let i = 0; i < skipped; i++) this.#order.pick();
      return;
    }
    let sum = 0;
    let stayed = 0;
    for (const { id } of this.#usable) {
      const lag = before.get(id);
      if (lag === undefined) continue;
      sum += lag;
      stayed++;
    }
    const mean = stayed === 0 ? 0 : sum / stayed;
    this.#order = new SmoothRoundRobin(
      weights,
      this.#usable.map(({ id }) => before.get(id) ?? mean),
    );
  }
}
