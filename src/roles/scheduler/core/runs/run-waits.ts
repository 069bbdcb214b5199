import type { Sliced } from '../../../../base/sliced.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { TimingWheel, timerStepsMax } from '../../../../timer/timing-wheel.js';
import { Flag, type RunTable } from './run-table.js';

const { RunState } = taskd;

/**
 * Timers for runs that were submitted with a delay or are waiting for a retry. The timers follow `LogClock.elapsedMs`,
 * so setting the wall clock neither shortens nor prolongs these waits. Only the owner of the shard has timers.
 */
export class RunWaits {
  readonly #runs: RunTable;
  #wheel: TimingWheel | undefined;
  #elapsedMs = 0;

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  /**
   * Call this when this process acquires the shard. Arms a timer for the remainder of each wait. `logMs` is the append
   * time of the Acquire record, and serves as the current time.
   *
   * Every wait began before that record was written. So if a wait's recorded start is later than `logMs`, the wall
   * clock was set back in between. It is then unknown how long the run has waited, and it waits its full delay again.
   */
  *activate(elapsedMs: number, logMs: number): Sliced {
    const runs = this.#runs;
    this.#elapsedMs = elapsedMs;
    const wheel = (this.#wheel = new TimingWheel(elapsedMs));
    yield* runs.eachRow((row) => {
      const sinceMs = runs.waitsSince.get(row);
      if (sinceMs === 0 || !runs.isWaiting(row) || this.#wheel !== wheel) return;
      runs.timer.set(row, 0);
      if (runs.state.get(row) === RunState.READY || runs.hasFlag(row, Flag.PARKED | Flag.INVALID)) return;
      this.begin(row, runs.due.get(row) - Math.max(sinceMs, logMs));
    });
  }

  /** Drops all timers when this process loses the shard. Their handles stay in the run table until `activate`. */
  drop(): void {
    this.#wheel = undefined;
  }

  /** Updates the current time, from which `begin` measures its waits. */
  observeTime(elapsedMs: number): void {
    this.#elapsedMs = elapsedMs;
  }

  begin(row: number, waitMs: number): void {
    if (this.#wheel === undefined) return;
    this.#runs.timer.set(row, this.#wheel.add(this.#elapsedMs + Math.max(0, waitMs), row));
  }

  cancel(timer: number): void {
    this.#wheel?.cancel(timer);
  }

  advance(elapsedMs: number, due: (row: number) => void): void {
    this.#elapsedMs = elapsedMs;
    this.#wheel?.advance(elapsedMs, due, timerStepsMax);
  }

  /** The elapsed time at which `advance()` must be called next. */
  nextDueMs(): number | undefined {
    return this.#wheel?.nextDueMs();
  }
}
