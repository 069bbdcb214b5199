import type { Clock } from '../../runtime/clock.js';
import type { Random } from '../../runtime/random.js';
import { type Candidate, type Picker, type PickOutcome, usable } from '../picker.js';
import { Roster } from './roster.js';

/** Time constant for the exponential decay of the latency estimate. */
const decayMs = 10_000;
/**
 * A failed call counts as having taken at least this long. Otherwise a candidate that fails quickly would look fast and
 * get more calls.
 */
const failureMs = 1_000;
/** The latency assumed for a candidate that has calls in flight but hasn't completed any call yet. */
const unknownMs = 60_000;
/**
 * Minimum for latency estimates. Candidates that are faster than this count as equally fast, so the choice between them
 * depends only on their calls in flight and their weights.
 */
const latencyMsMin = 0.05;
const noAnswerYet = -1;

/**
 * `p2c`: power of two choices (Mitzenmacher, 2001). Draws two candidates at random and picks the one with the lower
 * cost: (calls in flight + 1) × latency ÷ weight. A pick takes O(1) time.
 *
 * The latency is estimated with a moving average, Finagle's peak EWMA. A measurement above the estimate replaces the
 * estimate immediately. A lower measurement reduces the estimate slowly. The estimate also decays while a candidate
 * gets no calls, so a slow candidate gets another chance.
 */
export class P2cPicker implements Picker {
  readonly #random: Random;
  readonly #clock: Clock;
  readonly #roster: Roster = new Roster();
  /** Calls in flight for each candidate, indexed by the row number that `Roster` gave the candidate. */
  readonly #active: number[] = [];
  /** The latency estimate for each row, or `noAnswerYet`. */
  readonly #latencyMs: number[] = [];
  /** For each row, when the latency estimate was last updated. */
  readonly #atMs: number[] = [];
  /** For each row, the incarnation that the latency estimate belongs to. */
  readonly #incarnations: (number | undefined)[] = [];
  #lastList: readonly Candidate[] | undefined;
  #usable: readonly Candidate[] = [];
  /** `#rows[i]` is the row number of the candidate `#usable[i]`. */
  #rows: Int32Array = new Int32Array(0);

  constructor(random: Random, clock: Clock) {
    this.#random = random;
    this.#clock = clock;
  }

  pick<C extends Candidate>(_key: string | undefined, candidates: readonly C[]): C | undefined {
    if (candidates !== this.#lastList) this.#useList(candidates);
    const count = this.#usable.length;
    if (count === 0) return undefined;
    let picked = 0;
    if (count > 1) {
      picked = this.#random.below(count);
      let other = picked + 1 + this.#random.below(count - 1);
      if (other >= count) other -= count;
      const nowMs = this.#clock.monotonicMs();
      // Both candidates are random, so it doesn't matter which one is picked if their costs are equal.
      if (this.#cost(other, nowMs) < this.#cost(picked, nowMs)) picked = other;
    }
    this.#active[this.#rows[picked]!]!++;
    return this.#usable[picked] as C;
  }

  done(id: string, outcome: PickOutcome): void {
    const row = this.#roster.rowOf(id);
    if (row === undefined) return;
    if (this.#active[row]! > 0) this.#active[row]!--;
    const nowMs = this.#clock.monotonicMs();
    const sample = Math.max(latencyMsMin, outcome.isOk ? outcome.latencyMs : Math.max(outcome.latencyMs, failureMs));
    const latencyMs = this.#latencyMs[row]!;
    if (sample > latencyMs) {
      this.#latencyMs[row] = sample;
    } else {
      const kept = Math.exp((this.#atMs[row]! - nowMs) / decayMs);
      this.#latencyMs[row] = latencyMs * kept + sample * (1 - kept);
    }
    this.#atMs[row] = nowMs;
  }

  #cost(index: number, nowMs: number): number {
    const row = this.#rows[index]!;
    const active = this.#active[row]!;
    let latencyMs = this.#latencyMs[row]!;
    if (latencyMs === noAnswerYet) latencyMs = active > 0 ? unknownMs : 0;
    else latencyMs = Math.max(latencyMsMin, latencyMs * Math.exp((this.#atMs[row]! - nowMs) / decayMs));
    return ((active + 1) * latencyMs) / this.#usable[index]!.weight;
  }

  #useList(candidates: readonly Candidate[]): void {
    this.#lastList = candidates;
    this.#usable = usable(candidates);
    this.#roster.update(candidates, {
      joined: (row) => {
        this.#active[row] = 0;
        this.#latencyMs[row] = noAnswerYet;
        this.#atMs[row] = 0;
      },
    });
    for (const { id, incarnation } of candidates) {
      const row = this.#roster.rowOf(id)!;
      if (this.#incarnations[row] !== incarnation) this.#latencyMs[row] = noAnswerYet;
      this.#incarnations[row] = incarnation;
    }
    this.#rows = Int32Array.from(this.#usable, ({ id }) => this.#roster.rowOf(id)!);
  }
}
