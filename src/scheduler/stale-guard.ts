import type { Clock, Timer } from '../runtime/clock.js';

/** Another scheduler can't take over a shard from a silent owner in less time than this. */
const freshMs = 750;
/** How long queries wait for a check of the log. */
const waitMs = 1_000;

/**
 * Holds back queries while a shard's state may be stale, for example after this process was paused. Another scheduler
 * may have taken over meanwhile, and a run that a client has seen end would appear to be waiting again.
 *
 * If the log can't be checked within `waitMs`, the broker is probably down. Queries are then answered from the last
 * known state, until the log is reachable again.
 */
export class StaleGuard {
  readonly #clock: Clock;
  readonly #checkLog: () => void;
  /** When the last completed check of the log began. */
  #checkedMs: number = Number.NEGATIVE_INFINITY;
  #isLogAway = false;
  readonly #waiting: (() => void)[] = [];
  #timer: Timer | undefined;

  constructor(clock: Clock, checkLog: () => void) {
    this.#clock = clock;
    this.#checkLog = checkLog;
  }

  /** Calls `answer` now, or after the log has been checked. */
  whenFresh(answer: () => void): void {
    if (this.#isLogAway || this.#isFresh()) {
      answer();
      return;
    }
    this.#waiting.push(answer);
    if (this.#timer !== undefined) return;
    this.#timer = this.#clock.timer(waitMs, () => {
      this.#isLogAway = true;
      this.release();
    });
    this.#checkLog();
  }

  /** Call this when a read that began at `beganMs` has reached the end of the log. */
  logChecked(beganMs: number): void {
    this.#checkedMs = Math.max(this.#checkedMs, beganMs);
    if (!this.#isFresh()) return;
    this.#isLogAway = false;
    this.release();
  }

  /** Lets all waiting queries continue. */
  release(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const answer of this.#waiting.splice(0)) answer();
  }

  #isFresh(): boolean {
    return this.#clock.monotonicMs() - this.#checkedMs < freshMs;
  }
}
