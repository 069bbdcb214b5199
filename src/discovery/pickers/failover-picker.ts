import type { Clock } from '../../runtime/clock.js';
import { type Candidate, type Picker, type PickOutcome, usable } from '../picker.js';

/** After a failed call, a candidate is skipped for this long. */
const passedOverMs = 10_000;

/**
 * `failover`: picks the first usable candidate in the list, skipping candidates that failed recently. So one candidate
 * gets all calls, and the others are its fallbacks, in list order. For a list from the registry, that is the order of
 * the instance ids. If all usable candidates have failed recently, picks the one whose last failure is the oldest.
 *
 * The time for a pick grows with the number of skipped candidates. Processing a new list takes O(n).
 */
export class FailoverPicker implements Picker {
  readonly #clock: Clock;
  /** Maps the id of each candidate whose last call failed to the time when it may be picked again. */
  readonly #failedUntilMs = new Map<string, number>();
  /** Maps the id of each listed candidate to its incarnation. */
  #listed = new Map<string, number | undefined>();
  #lastList: readonly Candidate[] | undefined;
  #usable: readonly Candidate[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  pick<C extends Candidate>(_key: string | undefined, candidates: readonly C[]): C | undefined {
    if (candidates !== this.#lastList) this.#useList(candidates);
    if (this.#failedUntilMs.size === 0) return this.#usable[0] as C | undefined;
    const nowMs = this.#clock.monotonicMs();
    let soonest: Candidate | undefined;
    let soonestMs = Number.POSITIVE_INFINITY;
    for (const candidate of this.#usable) {
      const untilMs = this.#failedUntilMs.get(candidate.id);
      if (untilMs === undefined || untilMs <= nowMs) return candidate as C;
      if (untilMs < soonestMs) {
        soonest = candidate;
        soonestMs = untilMs;
      }
    }
    return soonest as C | undefined;
  }

  done(id: string, outcome: PickOutcome): void {
    if (outcome.isOk) this.#failedUntilMs.delete(id);
    else if (this.#listed.has(id)) this.#failedUntilMs.set(id, this.#clock.monotonicMs() + passedOverMs);
  }

  #useList(candidates: readonly Candidate[]): void {
    this.#lastList = candidates;
    this.#usable = usable(candidates);
    const before = this.#listed;
    this.#listed = new Map(candidates.map(({ id, incarnation }) => [id, incarnation]));
    // Forget the failures of candidates that have left or restarted.
    for (const id of this.#failedUntilMs.keys())
      if (!this.#listed.has(id) || this.#listed.get(id) !== before.get(id)) this.#failedUntilMs.delete(id);
  }
}
