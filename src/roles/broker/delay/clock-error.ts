import { type Clock, elapsedMs } from '../../../runtime/clock.js';
import { JumpDetector } from '../../../runtime/jump-detector.js';

/** The wall clock must change by more than this to count as a jump. */
const jumpMs = 60_000;

/**
 * Notices when the wall clock jumps ahead and is set back later. While the clock is ahead, delayed records get due
 * times that are too late. The caller uses `aheadMs` to correct these times afterwards.
 *
 * A backward jump counts as a correction only if it undoes the previous forward jump. After any other backward jump, we
 * can't tell whether the old time or the new time is right, so `aheadMs` returns 0.
 */
export class ClockError {
  readonly #clock: Clock;
  readonly #jumps: JumpDetector;
  #lastJumpMs = 0;
  #aheadMs = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#jumps = new JumpDetector(clock.wallMs(), elapsedMs(clock));
  }

  /**
   * If the most recent jump was a correction, returns how far the clock was ahead before it. Otherwise returns 0. Jumps
   * are detected only when this method is called.
   */
  aheadMs(): number {
    const stepMs = Math.round(this.#jumps.observe(this.#clock.wallMs(), elapsedMs(this.#clock)));
    if (Math.abs(stepMs) > jumpMs) {
      const isUndone = Math.abs(this.#lastJumpMs + stepMs) <= jumpMs;
      this.#aheadMs = isUndone ? Math.max(0, -stepMs) : 0;
      this.#lastJumpMs = isUndone ? 0 : stepMs;
    }
    return this.#aheadMs;
  }
}
