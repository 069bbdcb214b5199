import { assert } from '../../base/errors.js';
import type { Random } from '../../runtime/random.js';
import { type Candidate, type Picker, usable } from '../picker.js';
import { HashRing, keyHash } from './hash-ring.js';
import { Roster } from './roster.js';

/**
 * A candidate's calls in flight are limited to this multiple of its fair share. The fair share is in proportion to the
 * candidate's weight.
 */
const loadFactor = 1.25;
/**
 * Points on the ring for a candidate with the mean weight. Each candidate then typically gets its fair share of the
 * keys to within 8 % (1 ÷ √160).
 */
const pointsEach = 160;
/** Approximate limit for the points of all candidates together. */
const pointsMax = 2 ** 20;

/**
 * `consistent-hash`: equal keys go to the same candidate, in every process with the same candidate list. When a
 * candidate is added or removed, only about 1/n of the keys move.
 *
 * Loads are bounded (Mirrokni, Thorup, Zadimoghaddam, 2016). A candidate's limit is 1.25 times its fair share of the
 * calls in flight, rounded up. If a candidate is at its limit, the call goes to the next candidate on the ring. A call
 * without a key starts at a random place on the ring.
 *
 * A candidate with the mean weight has 160 points on the ring. Other candidates have more or fewer points, in
 * proportion to their weight. So a change of the mean affects all candidates: if a new candidate changes the mean by
 * 1 %, about 1 % of the other candidates' keys move too.
 *
 * The mean ignores two temporary conditions: slow start, which reduces a new candidate's weight, and ejection, which
 * excludes a failing candidate. So these conditions move keys only to or from the affected candidate.
 *
 * Call `done()` once for every pick. Processing a new candidate list costs O(points). A pick costs O(1), plus the steps
 * to skip candidates that are at their limit. According to the paper cited above, there are at most 5 such steps on
 * average, assuming that the positions of the points are independent.
 */
export class ConsistentHashPicker implements Picker {
  readonly #random: Random;
  readonly #roster: Roster = new Roster();
  readonly #ring: HashRing = new HashRing();
  /** The candidates by row. A row is the number that `#roster` assigns to a candidate. */
  readonly #candidates: (Candidate | undefined)[] = [];
  /** Calls in flight, by row. */
  readonly #active: number[] = [];
  /** Weights by row; 0 if the candidate is not on the ring. */
  readonly #weights: number[] = [];
  #weightTotal = 0;
  /** The sum of `#active` over the candidates that are on the ring. */
  #activeTotal = 0;
  #lastList: readonly Candidate[] | undefined;

  constructor(random: Random) {
    this.#random = random;
  }

  pick<C extends Candidate>(key: string | undefined, candidates: readonly C[]): C | undefined {
    if (candidates !== this.#lastList) this.#useList(candidates);
    const ring = this.#ring;
    const size = ring.size;
    if (size === 0) return undefined;
    const calls = this.#activeTotal + 1;
    let index = ring.successorOf(key === undefined ? this.#random.u32() : keyHash(key));
    for (let steps = 0; steps < size; steps++) {
      const row = ring.memberAt(index);
      const active = this.#active[row]!;
      if (active < Math.ceil((loadFactor * calls * this.#weights[row]!) / this.#weightTotal)) {
        this.#active[row] = active + 1;
        this.#activeTotal = calls;
        return this.#candidates[row] as C;
      }
      index = index + 1 === size ? 0 : index + 1;
    }
    assert(false, 'all candidates are at their limits, but these add up to more than the calls in flight');
  }

  done(id: string): void {
    const row = this.#roster.rowOf(id);
    if (row === undefined || this.#active[row] === 0) return;
    this.#active[row]!--;
    if (this.#weights[row]! > 0) this.#activeTotal--;
  }

  #useList(candidates: readonly Candidate[]): void {
    this.#lastList = candidates;
    this.#roster.update(candidates, {
      joined: (row, { id }) => {
        this.#active[row] = 0;
        this.#ring.join(row, id);
      },
      left: (row) => {
        this.#ring.setPoints(row, 0);
        this.#candidates[row] = undefined;
      },
    });
    const ready = usable(candidates);
    const pointsAtMean = Math.min(pointsEach, Math.max(1, Math.floor(pointsMax / Math.max(1, candidates.length))));
    const pointsEachWeight = pointsAtMean / meanWeight(candidates);
    this.#activeTotal = 0;
    this.#weightTotal = 0;
    let next = 0;
    for (const candidate of candidates) {
      const row = this.#roster.rowOf(candidate.id)!;
      // `ready` is a subset of `candidates` in the same order. So this candidate is in `ready` only if it is
      // `ready[next]`.
      const isReady = ready[next] === candidate;
      const weight = isReady ? candidate.weight : 0;
      this.#candidates[row] = candidate;
      this.#weights[row] = weight;
      this.#weightTotal += weight;
      this.#ring.setPoints(row, isReady ? Math.max(1, Math.round(weight * pointsEachWeight)) : 0);
      if (!isReady) continue;
      next++;
      this.#activeTotal += this.#active[row]!;
    }
    this.#ring.apply();
  }
}

/**
 * Returns the mean of the weights that the candidates have once slow start is over. Every candidate with a positive,
 * finite weight counts, even if it is disabled or suspect.
 */
function meanWeight(candidates: readonly Candidate[]): number {
  let total = 0;
  let count = 0;
  for (const { weight, fullWeight = weight } of candidates) {
    if (!(fullWeight > 0 && fullWeight < Number.POSITIVE_INFINITY)) continue;
    total += fullWeight;
    count++;
  }
  return count === 0 ? 1 : total / count;
}
