import type { Random } from '../../runtime/random.js';
import { type Candidate, isEnabled, type Picker, usable } from '../picker.js';
import { LeastDispatched } from './least-dispatched.js';
import { Roster } from './roster.js';

/**
 * `least-dispatched`: picks the candidate that was picked least often so far, relative to its weight. This spreads the
 * picks as evenly as a weighted round robin does. A new or returning candidate gets no extra picks to catch up with the
 * others. A pick takes O(log n), or O(n) if the list of candidates has changed.
 */
export class LeastDispatchedPicker implements Picker {
  readonly #random: Random;
  readonly #order: LeastDispatched = new LeastDispatched();
  readonly #roster: Roster = new Roster();
  /** Maps a `Roster` row to the candidate's member number in `#order`. */
  readonly #members: number[] = [];
  /** Maps a member number in `#order` to its candidate. */
  readonly #candidates: (Candidate | undefined)[] = [];
  #lastList: readonly Candidate[] | undefined;

  constructor(random: Random) {
    this.#random = random;
  }

  pick<C extends Candidate>(_key: string | undefined, candidates: readonly C[]): C | undefined {
    if (candidates !== this.#lastList) this.#useList(candidates);
    const member = this.#order.pick();
    return member === -1 ? undefined : (this.#candidates[member] as C);
  }

  #useList(candidates: readonly Candidate[]): void {
    this.#lastList = candidates;
    this.#roster.update(candidates, {
      joined: (row, candidate) => {
        this.#members[row] = this.#order.add(isEnabled(candidate) ? candidate.weight : 1, this.#random.unit());
      },
      left: (row) => {
        const member = this.#members[row]!;
        this.#order.remove(member);
        this.#candidates[member] = undefined;
      },
    });
    const ready = usable(candidates);
    let next = 0;
    for (const candidate of candidates) {
      const member = this.#members[this.#roster.rowOf(candidate.id)!]!;
      this.#candidates[member] = candidate;
      if (isEnabled(candidate)) this.#order.setWeight(member, candidate.weight);
      // `ready` is a subset of `candidates` in the same order, so checking its next element is enough.
      const isReady = ready[next] === candidate;
      if (isReady) next++;
      this.#order.setReady(member, isReady);
    }
  }
}
