import type { Random } from '../../runtime/random.js';
import { type Candidate, type Picker, usable } from '../picker.js';
import { MemberHeap } from './member-heap.js';
import { Roster } from './roster.js';

/** When `#virtualTime` exceeds this, `#rebase` shifts `#keys` back toward 0 to preserve floating-point precision. */
const virtualTimeMax = 2 ** 30;

/**
 * `least-active`: picks the candidate with the fewest calls in flight relative to its weight.
 *
 * Ties are common under light load. Tied candidates take turns in proportion to their weights, by the algorithm of
 * `LeastDispatched`. Each candidate has a *key*: the time of its next turn on a virtual clock. The tied candidate with
 * the lowest key is picked, and if that key is ahead of the clock, the clock advances to it. The candidate's new key is
 * the clock's time plus 1 / weight.
 *
 * `pick` and `done` cost O(log n). A new list of candidates costs O(n log n).
 */
export class LeastActivePicker implements Picker {
  readonly #random: Random;
  readonly #roster: Roster = new Roster();
  /** The listed candidates. This array and the next three are indexed by the candidate's row in `#roster`. */
  readonly #candidates: (Candidate | undefined)[] = [];
  /** Calls in flight. */
  readonly #active: number[] = [];
  /** Calls in flight divided by the weight. */
  readonly #loads: number[] = [];
  /** Virtual time of the candidate's next turn. */
  readonly #keys: number[] = [];
  readonly #order: MemberHeap = new MemberHeap((a, b) => {
    const difference = this.#loads[a]! - this.#loads[b]!;
    return difference < 0 || (difference === 0 && this.#keys[a]! < this.#keys[b]!);
  });
  #virtualTime = 0;
  #lastList: readonly Candidate[] | undefined;

  constructor(random: Random) {
    this.#random = random;
  }

  pick<C extends Candidate>(_key: string | undefined, candidates: readonly C[]): C | undefined {
    if (candidates !== this.#lastList) this.#useList(candidates);
    const row = this.#order.first;
    if (row === -1) return undefined;
    const candidate = this.#candidates[row] as C;
    const virtualTime = Math.max(this.#keys[row]!, this.#virtualTime);
    this.#virtualTime = virtualTime;
    this.#keys[row] = virtualTime + 1 / candidate.weight;
    this.#loads[row] = ++this.#active[row]! / candidate.weight;
    this.#order.put(row);
    if (virtualTime > virtualTimeMax) this.#rebase();
    return candidate;
  }

  done(id: string): void {
    const row = this.#roster.rowOf(id);
    if (row === undefined || this.#active[row] === 0) return;
    this.#loads[row] = --this.#active[row]! / this.#candidates[row]!.weight;
    if (this.#order.has(row)) this.#order.put(row);
  }

  #useList(candidates: readonly Candidate[]): void {
    this.#lastList = candidates;
    this.#roster.update(candidates, {
      joined: (row, { weight }) => {
        this.#active[row] = 0;
        this.#keys[row] = this.#virtualTime + (weight > 0 ? this.#random.unit() / weight : 0);
      },
      left: (row) => {
        this.#order.remove(row);
        this.#candidates[row] = undefined;
      },
    });
    const ready = usable(candidates);
    let next = 0;
    for (const candidate of candidates) {
      const row = this.#roster.rowOf(candidate.id)!;
      this.#candidates[row] = candidate;
      // The heap `#order` compares rows by `#loads`. To keep it valid, call `put` or `remove` for a row right after
      // changing that row's load.
      this.#loads[row] = this.#active[row]! / candidate.weight;
      // After its weight was raised, the candidate must not wait for a turn that the lower weight had set.
      this.#keys[row] = Math.min(this.#keys[row]!, this.#virtualTime + 1 / candidate.weight);
      // `ready` is a subset of `candidates`, in the same order.
      if (ready[next] === candidate) {
        next++;
        this.#order.put(row);
      } else {
        this.#order.remove(row);
      }
    }
  }

  /**
   * Subtracts the virtual time from every key, and resets the virtual time to 0. A key that would be negative becomes
   * 0. This can make two keys equal, but never reverses their order.
   */
  #rebase(): void {
    for (let row = 0; row < this.#keys.length; row++) {
      this.#keys[row] = Math.max(0, this.#keys[row]! - this.#virtualTime);
    }
    this.#virtualTime = 0;
  }
}
