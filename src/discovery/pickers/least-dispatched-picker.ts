import { Heap, type HeapEntry } from '../../base/heap.js';
import type { Random } from '../../runtime/random.js';
import { type Candidate, isEnabled, type Picker, usable } from '../picker.js';
import { Roster } from './roster.js';

/** Above this virtual time, `#rebase` shifts the keys back toward 0 to preserve floating-point precision. */
const virtualTimeMax = 2 ** 30;

interface Member extends HeapEntry {
  candidate: Candidate;
  /** Calls in flight. Only `LeastActivePicker` counts them. */
  active: number;
  /** Calls in flight divided by the weight. */
  load: number;
  /** Virtual time of the member's next turn. */
  key: number;
}

function isBefore(a: Member, b: Member): boolean {
  return a.load < b.load || (a.load === b.load && a.key < b.key);
}

/**
 * `least-dispatched`: picks the candidate that was picked least often so far, relative to its weight.
 *
 * The algorithm is start-time fair queueing (Goyal, Vin, Cheng, 1996). V is the *virtual time*, a number that advances
 * only with picks. A candidate's *key* is the virtual time of its next turn. The usable candidate with the lowest key is
 * picked. Then V and that candidate's key are updated:
 *
 *   V = max(key, V);  key = V + 1 / weight
 *
 * Candidates that are always usable get picks in proportion to their weights, each within one pick of its share. While
 * a candidate is not usable, its key can fall far below V. When it is usable again, the low key gets it only one early
 * pick, because its next key is computed from V and not from the old key. So new and returning candidates get no burst
 * of extra picks to catch up with the others.
 *
 *   | pick | keys before (weights 1, 1, 2) | taken | V   | its new key  |
 *   |------|-------------------------------|-------|-----|--------------|
 *   | 1    | A 0, B 0, C 0                 | A     | 0   | 1            |
 *   | 2    | A 1, B 0, C 0                 | B     | 0   | 1            |
 *   | 3    | A 1, B 1, C 0                 | C     | 0   | 0.5          |
 *   | 4    | A 1, B 1, C 0.5               | C     | 0.5 | 1            |
 *
 * A pick takes O(log n), and allocates nothing. A new list of candidates takes O(n log n).
 */
export class LeastDispatchedPicker implements Picker {
  readonly #random: Random;
  readonly #roster: Roster = new Roster();
  /** Indexed by the candidate's row in `#roster`. */
  readonly #members: Member[] = [];
  readonly #usable: Heap<Member> = new Heap(isBefore);
  #virtualTime = 0;
  #lastList: readonly Candidate[] | undefined;

  constructor(random: Random) {
    this.#random = random;
  }

  pick<C extends Candidate>(_key: string | undefined, candidates: readonly C[]): C | undefined {
    if (candidates !== this.#lastList) this.#useList(candidates);
    const member = this.#usable.peek();
    if (member === undefined) return undefined;
    this.#virtualTime = Math.max(member.key, this.#virtualTime);
    member.key = this.#virtualTime + 1 / member.candidate.weight;
    this.#usable.changed(member);
    if (this.#virtualTime > virtualTimeMax) this.#rebase();
    return member.candidate as C;
  }

  /** Changes a candidate's number of calls in flight. Keys only decide between candidates with equal loads. */
  protected addActive(id: string, change: number): void {
    const row = this.#roster.rowOf(id);
    if (row === undefined) return;
    const member = this.#members[row]!;
    member.active = Math.max(0, member.active + change);
    member.load = member.active / member.candidate.weight;
    this.#usable.changed(member);
  }

  #useList(candidates: readonly Candidate[]): void {
    this.#lastList = candidates;
    this.#roster.update(candidates, {
      joined: (row, candidate) => {
        // The first turn comes at a random point, so that processes that start together don't all pick the same candidate.
        const key = this.#virtualTime + this.#random.unit() / (isEnabled(candidate) ? candidate.weight : 1);
        this.#members[row] = { candidate, active: 0, load: 0, key, index: -1 };
      },
      left: (row) => this.#usable.remove(this.#members[row]!),
    });
    const ready = usable(candidates);
    let next = 0;
    for (const candidate of candidates) {
      const member = this.#members[this.#roster.rowOf(candidate.id)!]!;
      member.candidate = candidate;
      member.load = member.active / candidate.weight;
      // After its weight was raised, the candidate must not wait for a turn that the lower weight had set.
      if (isEnabled(candidate)) member.key = Math.min(member.key, this.#virtualTime + 1 / candidate.weight);
      // `ready` is a subset of `candidates` in the same order, so checking its next element is enough.
      if (ready[next] !== candidate) this.#usable.remove(member);
      else {
        next++;
        if (member.index < 0) this.#usable.push(member);
        else this.#usable.changed(member);
      }
    }
  }

  /**
   * Subtracts the virtual time from every key. Keys below the virtual time become 0. So two members may get equal keys,
   * but never change their order.
   */
  #rebase(): void {
    for (const member of this.#members) member.key = Math.max(0, member.key - this.#virtualTime);
    this.#virtualTime = 0;
  }
}
