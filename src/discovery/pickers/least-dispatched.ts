import { assert } from '../../base/errors.js';
import { MemberHeap } from './member-heap.js';

/** Above this virtual time, `#rebase` shifts `#keys` back toward 0 to preserve floating-point precision. */
const virtualTimeMax = 2 ** 30;

/**
 * Picks the member with the fewest dispatches relative to its weight. A *member* is anything that the caller chooses
 * among. The caller marks a member as *ready* while it may be picked.
 *
 * The algorithm is start-time fair queueing (Goyal, Vin, Cheng, 1996). V is the *virtual time*, a number that advances
 * only with picks. A member's *key* is the virtual time of its next turn. The ready member with the lowest key is
 * picked. Then V and that member's key are updated:
 *
 *   V = max(key, V);  key = V + 1 / weight
 *
 * Members that are always ready get picks in proportion to their weights, each within one pick of its share. A new
 * member's key starts at V. While a member is not ready, its key can fall far below V. When it is ready again, the low
 * key gets it only one early pick, because its next key is computed from V and not from the old key. So new and
 * returning members get no burst of extra picks to catch up with the others.
 *
 *   | pick | keys before (weights 1, 1, 2) | taken | V   | its new key  |
 *   |------|-------------------------------|-------|-----|--------------|
 *   | 1    | A 0, B 0, C 0                 | A     | 0   | 1            |
 *   | 2    | A 1, B 0, C 0                 | B     | 0   | 1            |
 *   | 3    | A 1, B 1, C 0                 | C     | 0   | 0.5          |
 *   | 4    | A 1, B 1, C 0.5               | C     | 0.5 | 1            |
 *
 * Members are small integers in a binary heap: O(log n) for a pick, and nothing is allocated.
 */
export class LeastDispatched {
  /** Indexed by member number. */
  readonly #keys: number[] = [];
  readonly #weights: number[] = [];
  readonly #free: number[] = [];
  readonly #ready: MemberHeap = new MemberHeap((a, b) => this.#keys[a]! < this.#keys[b]!);
  #virtualTime = 0;

  /** Number of members that are ready. */
  get readyCount(): number {
    return this.#ready.size;
  }

  /**
   * Adds a member, which isn't ready yet. Returns the member's number. Numbers of removed members are used again.
   *
   * `phase`, in [0, 1), delays the member's first pick by that fraction of the usual interval between its picks. With
   * random phases, processes that start together don't all pick the same member first.
   */
  add(weight: number, phase = 0): number {
    assert(weight > 0, 'weight must be positive');
    const member = this.#free.pop() ?? this.#keys.length;
    this.#keys[member] = this.#virtualTime + phase / weight;
    this.#weights[member] = weight;
    return member;
  }

  remove(member: number): void {
    this.setReady(member, false);
    this.#free.push(member);
  }

  setWeight(member: number, weight: number): void {
    assert(weight > 0, 'weight must be positive');
    if (weight > this.#weights[member]!) {
      // Don't make the member wait for a turn that its lower weight had set.
      this.#keys[member] = Math.min(this.#keys[member]!, this.#virtualTime + 1 / weight);
      if (this.#ready.has(member)) this.#ready.put(member);
    }
    this.#weights[member] = weight;
  }

  /** Only members that are ready are picked. O(log n). */
  setReady(member: number, isReady: boolean): void {
    if (!isReady) this.#ready.remove(member);
    else if (!this.#ready.has(member)) this.#ready.put(member);
  }

  /** Picks the next member. Returns -1 if none is ready. */
  pick(): number {
    const member = this.#ready.first;
    if (member === -1) return -1;
    const virtualTime = Math.max(this.#keys[member]!, this.#virtualTime);
    this.#virtualTime = virtualTime;
    this.#keys[member] = virtualTime + 1 / this.#weights[member]!;
    this.#ready.put(member);
    if (virtualTime > virtualTimeMax) this.#rebase();
    return member;
  }

  /**
   * Subtracts the virtual time from every key. Keys below the virtual time become 0. So two ready members may get equal
   * keys, but never change their order.
   */
  #rebase(): void {
    for (let member = 0; member < this.#keys.length; member++) {
      this.#keys[member] = Math.max(0, this.#keys[member]! - this.#virtualTime);
    }
    this.#virtualTime = 0;
  }
}
