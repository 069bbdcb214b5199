import type { Clock, Timer } from '../runtime/clock.js';

/** Another scheduler can't take over a shard from a silent owner in less time than this. */
const freshMs = 750;
/** How long queries wait for a check of the log. */
const waitMs = 1_000;
/** The same for queries that name a record. A reader reconnects to a restarted broker within this time. */
const recordWaitMs = 2_000;
/** A log that can be reached is checked at least every second. */
const silentMs = 2_000;

/**
 * Holds back queries while a shard's state may be stale, for example after this process was paused. Another scheduler
 * may have taken over meanwhile, and a run that a client has seen end would appear to be waiting again.
 *
 * If the log can't be checked in time, the broker is probably down. Queries are then answered from the last known
 * state, until the log is reachable again or the scheduler is found to be cut off (`Scheduler.setCutOff`).
 * A query that names a record always waits first. The broker may just have
 * come back with an older copy of the log, in which the record's offset has a new meaning.
 */
export class StaleGuard {
  readonly #clock: Clock;
  readonly #checkLog: () => void;
  /** When the last completed check of the log began. */
  #checkedMs: number = Number.NEGATIVE_INFINITY;
  #answeredMs: number = Number.POSITIVE_INFINITY;
  #isLogAway = false;
  readonly #waiting = new Map<Timer, () => void>();

  constructor(clock: Clock, checkLog: () => void) {
    this.#clock = clock;
    this.#checkLog = checkLog;
  }

  /** True from a query that has waited in vain, until the log has been checked again. */
  get isLogAway(): boolean {
    return this.#isLogAway;
  }

  /** True if the log has been checked before, but not for a while. */
  get isSilent(): boolean {
    return this.#clock.monotonicMs() - this.#answeredMs > silentMs;
  }

  /** Calls `answer` now, or after the log has been checked. */
  whenFresh(answer: () => void, namesRecord: boolean): void {
    if (this.#isFresh() || (this.#isLogAway && !namesRecord)) {
      answer();
      return;
    }
    const timer = this.#clock.timer(namesRecord ? recordWaitMs : waitMs, () => {
      this.#isLogAway = true;
      this.#waiting.delete(timer);
      answer();
    });
    this.#waiting.set(timer, answer);
    if (this.#waiting.size === 1) this.#checkLog();
  }

  /** Call this when a read that began at `beganMs` has reached the end of the log. */
  logChecked(beganMs: number): void {
    this.#checkedMs = Math.max(this.#checkedMs, beganMs);
    this.#answeredMs = this.#clock.monotonicMs();
    if (!this.#isFresh()) return;
    this.#isLogAway = false;
    this.release();
  }

  /** Call this when a read of the log has failed. Earlier checks no longer count. */
  logFailed(): void {
    this.#checkedMs = Number.NEGATIVE_INFINITY;
  }

  /** Lets all waiting queries continue. */
  release(): void {
    if (this.#waiting.size === 0) return;
    const waiting = [...this.#waiting];
    this.#waiting.clear();
    for (const [timer, answer] of waiting) {
      timer.cancel();
      answer();
    }
  }

  #isFresh(): boolean {
    return this.#clock.monotonicMs() - this.#checkedMs < freshMs;
  }
}
