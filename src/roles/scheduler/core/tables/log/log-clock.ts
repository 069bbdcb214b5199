/** If append times jump back by more than this, assume that the broker's clock was set back. */
const setBackMs = 5_000;
/** How long `LogClock.mayBeBehind` stays true. */
const catchUpMs = 5_000;

/**
 * Estimates the broker's current time from the append times of the batches read so far. Rate limits use this clock, so
 * that a new owner can rebuild their state from the log.
 */
export class LogClock {
  #offsetMs: number = Number.NEGATIVE_INFINITY;
  #steppedBackAtMs: number = Number.NEGATIVE_INFINITY;
  monoMs = 0;
  /** See `Clock.suspendedMs`. */
  suspendedMs = 0;

  /**
   * The monotonic time plus the host's suspensions. Everything that a run waits for follows this time. Leases and the
   * time limits of work follow `monoMs`, because no work is done during a suspension.
   */
  get elapsedMs(): number {
    return this.elapsedAt(this.monoMs);
  }

  elapsedAt(monoMs: number): number {
    return monoMs + this.suspendedMs;
  }

  batchRead(appendMs: number, monoMs: number): void {
    this.monoMs = monoMs;
    // `offsetMs` estimates the broker's clock minus our elapsed time. Any delay between appending and reading a
    // batch makes the estimate too small, so the largest one is the most accurate. Accept a smaller value only if the
    // broker's clock was set back.
    const offsetMs = appendMs - this.elapsedMs;
    const stepsBack = offsetMs < this.#offsetMs - setBackMs;
    if (stepsBack) this.#steppedBackAtMs = this.elapsedMs;
    if (stepsBack || offsetMs > this.#offsetMs) this.#offsetMs = offsetMs;
  }

  /**
   * True shortly after the estimate has stepped back. A batch that is read late, as after an outage of the broker, looks
   * the same as a clock that was set back. Only newer batches show which it was.
   */
  get mayBeBehind(): boolean {
    return this.elapsedMs - this.#steppedBackAtMs <= catchUpMs;
  }

  get nowMs(): number {
    return this.elapsedMs + this.#offsetMs;
  }
}

/**
 * If the clock was set back, moves the future ones among the ascending `times`, from the index `first` on, to `nowMs`.
 * Otherwise they would count against a rate until the clock had caught up with them.
 */
export function clampTimes(times: number[], first: number, nowMs: number): void {
  if ((times.at(-1) ?? 0) <= nowMs + setBackMs) return;
  for (let i = times.length - 1; i >= first && times[i]! > nowMs; i--) times[i] = nowMs;
}

/**
 * What is left at `logMs` of a period that the log has recorded. If it began later than that, the clock was set back. It
 * is then unknown how much time has passed, so none counts.
 */
export function remainingMs(sinceMs: number, untilMs: number, logMs: number): number {
  return Math.max(0, untilMs - Math.max(sinceMs, logMs));
}
