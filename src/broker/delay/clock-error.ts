import type { Clock } from '../../runtime/clock.js';

/** The wall clock must change by more than this to count as a jump. */
const jumpMs = 60_000;

/**
 * Notices when the wall clock jumps ahead and is set back later. While the clock is ahead, delayed records get due
 * times that are too late, so these times must be corrected afterwards.
 *
 * A backward jump counts only if it undoes a forward jump. Any other backward jump is ignored, because the new time may
 * be the wrong one.
 */
export class ClockError {
  readonly #clock: Clock;
  /** Wall clock minus monotonic clock. */
  #offsetMs: number;
  #lastJumpMs = 0;
  #aheadMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#offsetMs = clock.wallMs() - clock.monotonicMs();
  }

  /** How far the clock was ahead before it was corrected, or 0. Jumps are detected only when this method is called. */
  aheadMs(): number {
    const offsetMs = this.#clock.wallMs() - this.#clock.monotonicMs();
    const stepMs = Math.round(offsetMs - this.#offsetMs);
    this.#offsetMs = offsetMs;
    if (Math.abs(stepMs) > jumpMs) {
      const isUndone = Math.abs(this.#lastJumpMs + stepMs) <= jumpMs;
      this.#aheadMs = isUndone ? Math.max(0, -stepMs) : 0;
      this.#lastJumpMs = isUndone ? 0 : stepMs;
    }
    return this.#aheadMs;
  }
}
