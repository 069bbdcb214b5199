import { timerStepsMax } from '../../../../../timer/timing-wheel.js';
import { OptionalColumn, RowSet } from '../../containers/columns.js';
import type { IndexedTimers } from './timer-sets.js';
import { Follows, type LogTimes, type Timers } from './timers.js';

/** A time by which something must happen. If `isFixed`, it follows the wall clock. Otherwise it ends a period of the log. */
export interface Deadline {
  readonly sinceMs: number;
  readonly untilMs: number;
  readonly isFixed: boolean;
}

/** While this many rows are overdue, further timers wait. */
const overdueMax = 2 * timerStepsMax;
const clocks = [Follows.ELAPSED, Follows.WALL, Follows.LOG] as const;

/** Timers by row that a late read must not prolong. So a timer gets its time only in `advance`, from `Timers.logMs`. */
export class DeadlineTimers {
  /** The rows whose deadline has passed. The user deletes those that need nothing now. */
  readonly overdue: Set<number> = new Set<number>();
  readonly #timers: Timers;
  readonly #log: LogTimes;
  readonly #deadlineOf: (row: number) => Deadline;
  /** These two are indexed by clock. The second has how far each was ahead of ELAPSED at the last `advance`. */
  readonly #sets: IndexedTimers[] = [];
  readonly #aheadMs: number[] = [];
  readonly #clock = new OptionalColumn();
  readonly #dueMs = new OptionalColumn();
  /** The due times that were computed while `LogClock.mayBeBehind`, so that they may be too late. */
  readonly #tentative = new RowSet();

  constructor(timers: Timers, log: LogTimes, deadlineOf: (row: number) => Deadline) {
    this.#timers = timers;
    this.#log = log;
    this.#deadlineOf = deadlineOf;
    for (const clock of clocks) this.#sets[clock] = timers.indexed(clock);
  }

  /** For a deadline of the record that is being replayed. */
  add(row: number): void {
    this.#arm(row, Follows.ELAPSED, Math.floor(this.#timers.now(Follows.ELAPSED)));
  }

  /** For a deadline from before the takeover. If the broker's clock was set back since, it gets its full time again. */
  takeOver(row: number): void {
    const { isFixed, untilMs, sinceMs } = this.#deadlineOf(row);
    if (isFixed) this.#set(row, Follows.WALL, untilMs);
    else this.#set(row, Follows.LOG, untilMs - Math.max(0, sinceMs - this.#log.appendMs));
  }

  remove(row: number): void {
    this.#setOf(row)?.cancel(row);
    this.#clock.delete(row);
    this.#dueMs.delete(row);
    this.#tentative.delete(row);
    this.overdue.delete(row);
  }

  hasFired(row: number): boolean {
    return this.#setOf(row)?.has(row) === false;
  }

  /** The deadline as an elapsed time. Undefined until `advance` has given it one. */
  dueMs(row: number): number | undefined {
    const dueMs = this.#dueMs.get(row);
    return dueMs === undefined || this.#aheadMs.length === 0
      ? undefined
      : dueMs - this.#aheadMs[this.#clock.get(row)!]!;
  }

  /** True if the deadline has passed, whether or not its timer has fired. Call `advance` first. */
  hasPassed(row: number): boolean {
    const { elapsedMs, mayBeBehind } = this.#log.logClock;
    if (this.dueMs(row) === undefined) {
      const { isFixed, untilMs, sinceMs } = this.#deadlineOf(row);
      if (isFixed) this.#set(row, Follows.WALL, untilMs);
      else this.#set(row, Follows.ELAPSED, elapsedMs + untilMs - Math.max(sinceMs, this.#timers.logMs));
      if (!isFixed && mayBeBehind) this.#tentative.add(row);
    }
    this.correct(row);
    return this.dueMs(row)! <= elapsedMs;
  }

  /** Brings a tentative due time forward, if the latest batch shows that less time is left. */
  correct(row: number): void {
    if (!this.#tentative.has(row) || this.hasFired(row)) return;
    const { logClock, appendMs } = this.#log;
    const dueMs = logClock.elapsedMs + this.#deadlineOf(row).untilMs - Math.max(appendMs, this.#timers.logMs);
    if (dueMs < this.dueMs(row)!) this.#set(row, Follows.ELAPSED, dueMs);
  }

  /** Adds some rows to `overdue`, and then calls `handle`. */
  advance(handle: () => void): void {
    const fire = (row: number): void => {
      if (this.#dueMs.get(row) === undefined && !this.hasPassed(row)) return;
      this.#setOf(row)!.cancel(row);
      this.overdue.add(row);
    };
    for (const clock of clocks) this.#aheadMs[clock] = this.#timers.now(clock) - this.#timers.now(Follows.ELAPSED);
    for (const clock of clocks) {
      this.#pauseIfBehind();
      this.#sets[clock]!.fire(fire);
    }
    handle();
    this.#pauseIfBehind();
  }

  #pauseIfBehind(): void {
    for (const clock of clocks) this.#sets[clock]!.isPaused = this.overdue.size >= overdueMax;
  }

  #setOf(row: number): IndexedTimers | undefined {
    const clock = this.#clock.get(row);
    return clock === undefined ? undefined : this.#sets[clock];
  }

  #set(row: number, clock: Follows, dueMs: number): void {
    // A column can't store -1, and a wheel takes only safe integers.
    const ms = Math.max(0, Math.min(dueMs, Number.MAX_SAFE_INTEGER));
    this.#dueMs.set(row, ms);
    this.#arm(row, clock, ms);
  }

  #arm(row: number, clock: Follows, dueMs: number): void {
    this.#setOf(row)?.cancel(row);
    this.#clock.set(row, clock);
    this.#sets[clock]!.set(row, dueMs);
  }
}
