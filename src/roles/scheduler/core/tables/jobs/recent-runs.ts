import { taskd } from '../../../../../net/wire/generated/messages.js';

const { RunState } = taskd;
const runsMax = 10;
/** SUCCEEDED, CANCELLED, TIMED_OUT and DEAD have consecutive numbers. */
const states = 4;

const stateOf = (entry: number): taskd.RunState => RunState.SUCCEEDED + (entry % states);

/**
 * What a job remembers of its newest ended runs, after the shard has forgotten the runs themselves. No decision depends
 * on it. The order is that of the runs' ids, so a slow old run can't hide the outcome of a newer one.
 *
 * An *entry* is one number: a run's id times 4, plus its state.
 */
export class RecentRuns {
  /** Newest first. */
  #entries: number[] = [];
  /** The entry of the newest run that wasn't cancelled, or 0. It may be older than all of `#entries`. */
  #outcome = 0;
  /** When the newest run ended. */
  endedMs = 0;

  /** The inverse of `saved`. */
  static restored([endedMs = 0, outcome = 0, ...entries]: readonly number[]): RecentRuns {
    const recent = new RecentRuns();
    recent.endedMs = endedMs;
    recent.#outcome = outcome;
    recent.#entries = entries;
    return recent;
  }

  /** `endedMs`, the entry of the newest run that wasn't cancelled, and the entries of the newest runs. */
  saved(): number[] {
    return [this.endedMs, this.#outcome, ...this.#entries];
  }

  get isFailing(): boolean {
    return stateOf(this.#outcome) >= RunState.TIMED_OUT;
  }

  /** The id of the newest run that wasn't cancelled. */
  get lastRun(): number {
    return Math.floor(this.#outcome / states);
  }

  /** Newest first. */
  list(): taskd.RecentRun.$Properties[] {
    return this.#entries.map((entry) => ({ run: Math.floor(entry / states), state: stateOf(entry) }));
  }

  /** Adding a run a second time changes nothing. `state` must not be REFUSED. */
  add(run: number, state: taskd.RunState, endedMs: number): void {
    const entry = run * states + state - RunState.SUCCEEDED;
    if (state !== RunState.CANCELLED) this.#outcome = Math.max(this.#outcome, entry);
    const entries = this.#entries;
    let at = 0;
    while (at < entries.length && entries[at]! > entry) at++;
    if (at === runsMax || entries[at] === entry) return;
    if (at === 0) this.endedMs = endedMs;
    // `push` would reserve room for 17 more entries.
    if (entries.length < runsMax) this.#entries = entries.toSpliced(at, 0, entry);
    else entries.copyWithin(at + 1, at)[at] = entry;
  }
}
