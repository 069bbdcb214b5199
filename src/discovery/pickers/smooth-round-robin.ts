/**
 * Number of picks between calls to `#rebase`, which is O(n). Rebasing keeps `#turns` small to avoid rounding errors.
 */
const turnsMax = 2 ** 16;
/**
 * Limit for the constructor's `lags`: a member starts at most this many picks behind or ahead of its fair share. From
 * then on, the algorithm keeps each member within about one pick of its share.
 */
const lagMax = 2;

/**
 * Smooth weighted round robin. It makes the same picks as nginx, for any weights. For every pick, nginx does this:
 *
 *   current_i += weight_i for all members
 *   pick the member with the largest current (the first one if several are equal)
 *   its current -= sum of all weights
 *
 * After as many picks as the sum of the weights, each member has been picked exactly weight_i times, evenly spread: the
 * weights 5, 1, 1 give a a b a c a a.
 *
 * In nginx, a pick costs O(n). Here it costs O(number of different weights). All members with the same weight form a
 * class. Their `current` values rise by the same amount, and never differ by more than the sum of the weights. A pick
 * subtracts that sum, so the member that was just picked has the lowest `current` in its class. This makes each class a
 * queue, and only the heads of the queues are compared.
 *
 * Members are the numbers from 0 to n - 1.
 */
export class SmoothRoundRobin {
  readonly #weights: readonly number[];
  readonly #total: number;
  /** Indexed by member. A member's `current` value is its entry here plus `#turns` times its weight. */
  readonly #currents: Float64Array;
  /** Number of picks since the last `#rebase`. */
  #turns = 0;
  /** The weight of each class. */
  readonly #classWeights: Float64Array;
  /** For each class: its members, as a circular queue. */
  readonly #queues: readonly Int32Array[];
  /** For each class: the index of the head in its queue. */
  readonly #headIndexes: Int32Array;
  /** For each class: the member at the head of its queue. */
  readonly #heads: Int32Array;
  /** For each class: a copy of the head's entry in `#currents`. */
  readonly #headCurrents: Float64Array;

  /**
   * Weights must be above 0. A member's *lag* is the number of picks by which it is behind its fair share. `lags` gives
   * each member's initial lag, which is limited by `lagMax`. Pass the result of `lags()` from the previous
   * `SmoothRoundRobin`, so that the members continue where they were. If `lags` is omitted, all lags are 0.
   */
  constructor(weights: readonly number[], lags?: readonly number[]) {
    let total = 0;
    for (const weight of weights) total += weight;
    this.#weights = weights;
    this.#total = total;
    this.#currents = Float64Array.from(weights, (_, member) => limitedLag(lags?.[member] ?? 0) * total);
    const byWeight = new Map<number, number[]>();
    for (let member = 0; member < weights.length; member++) {
      const members = byWeight.get(weights[member]!);
      if (members === undefined) byWeight.set(weights[member]!, [member]);
      else members.push(member);
    }
    this.#classWeights = Float64Array.from(byWeight.keys());
    this.#queues = Array.from(byWeight.values(), (members) => this.#queue(members));
    this.#headIndexes = new Int32Array(byWeight.size);
    this.#heads = Int32Array.from(this.#queues, (members) => members[0]!);
    this.#headCurrents = Float64Array.from(this.#heads, (member) => this.#currents[member]!);
  }

  /**
   * The sum of the weights. If they are whole numbers without a common divisor, the order repeats after this many
   * picks.
   */
  get total(): number {
    return this.#total;
  }

  /** Picks the next member. Returns -1 if there is none. */
  pick(): number {
    const weights = this.#classWeights;
    const currents = this.#headCurrents;
    const heads = this.#heads;
    if (weights.length === 0) return -1;
    const turns = ++this.#turns;
    let best = 0;
    let bestCurrent = turns * weights[0]! + currents[0]!;
    for (let each = 1; each < weights.length; each++) {
      const current = turns * weights[each]! + currents[each]!;
      if (current < bestCurrent || (current === bestCurrent && heads[each]! > heads[best]!)) continue;
      best = each;
      bestCurrent = current;
    }
    const member = heads[best]!;
    this.#advance(best, member);
    if (turns === turnsMax) this.#rebase();
    return member;
  }

  /**
   * Returns the number of picks by which each member is behind its share. Negative if the member is ahead. This is the
   * member's `current` value divided by the sum of the weights.
   */
  lags(): number[] {
    return this.#weights.map((weight, member) => (this.#turns * weight + this.#currents[member]!) / this.#total);
  }

  /** Moves the member that was just picked to the back of its class's queue. */
  #advance(taken: number, member: number): void {
    const members = this.#queues[taken]!;
    const index = this.#headIndexes[taken]! + 1 === members.length ? 0 : this.#headIndexes[taken]! + 1;
    this.#currents[member]! -= this.#total;
    this.#headIndexes[taken] = index;
    this.#heads[taken] = members[index]!;
    this.#headCurrents[taken] = this.#currents[members[index]!]!;
  }

  /**
   * Builds a class's queue, highest `current` first. A picked member belongs at the back of the queue only if no value
   * is more than `#total` below the highest. So any lower value is raised to the highest value minus `#total`.
   */
  #queue(members: readonly number[]): Int32Array {
    const currents = this.#currents;
    const sorted = Int32Array.from(members).sort((a, b) => currents[b]! - currents[a]! || a - b);
    const floor = currents[sorted[0]!]! - this.#total;
    for (const member of sorted) currents[member] = Math.max(floor, currents[member]!);
    return sorted;
  }

  #rebase(): void {
    for (let member = 0; member < this.#weights.length; member++) {
      this.#currents[member]! += this.#turns * this.#weights[member]!;
    }
    this.#turns = 0;
    for (let each = 0; each < this.#heads.length; each++) {
      this.#headCurrents[each] = this.#currents[this.#heads[each]!]!;
    }
  }
}

function limitedLag(lag: number): number {
  return Math.max(-lagMax, Math.min(lagMax, lag));
}
