/** A pending timer. */
export interface Timer {
  /** Does nothing if the callback has already run. */
  cancel(): void;
}

/**
 * The clocks and timers of a process. Timeouts use `monotonicMs`, which never goes back. `wallMs` may jump in either
 * direction, so it is only for timestamps that are stored or shown to people.
 *
 * Contract (see test/conformance/clock.ts):
 * - A timer never fires early: when its callback runs, `monotonicMs()` is at least its due time.
 * - Timers due in the same millisecond fire in the order in which they were set.
 * - Deferred callbacks run in order, after this event-loop turn's I/O and before any later timer.
 */
export interface Clock {
  /** Milliseconds since an arbitrary moment, with a fraction. */
  monotonicMs(): number;
  /** Whole milliseconds since the Unix epoch. */
  wallMs(): number;
  /**
   * The total time that `monotonicMs` has missed because the host was suspended. Never decreases. Timers and timeouts
   * leave this time out, because nothing could work or answer in it. Waits that users ask for include it.
   */
  suspendedMs?(): number;
  /** How far a test has moved `wallMs` ahead on purpose. Only the clock of a test server has this. */
  readonly skippedMs?: number;
  /**
   * For simulations, in which work takes no time. If this returns more than 0, sliced work waits that many milliseconds at
   * its break. @internal
   */
  breakMs?(): number;
  /** Calls `callback` once, at least `delayMs` from now (0 or more). */
  timer(delayMs: number, callback: () => void): Timer;
  /**
   * Calls `callback` at the end of this turn of the event loop, for example to write everything that the turn has
   * queued.
   */
  defer(callback: () => void): void;
}

/** The monotonic time plus the host's suspensions. It keeps pace with a wall clock that nobody sets. */
export function elapsedMs(clock: Clock): number {
  return clock.monotonicMs() + (clock.suspendedMs?.() ?? 0);
}

/**
 * Returns the time until the next multiple of `periodMs`. Periodic timers that use it fire together, so an idle process
 * wakes less often.
 */
export function untilMultiple(clock: Clock, periodMs: number): number {
  return periodMs - (clock.monotonicMs() % periodMs);
}

/** An idle server wakes at the multiples of this period. */
const wakeMs = 250;

/**
 * Shortens `delayMs` so that it ends at a multiple of `wakeMs`, for periodic work that needs no wake-up of its own.
 * A delay below `wakeMs` stays as it is.
 */
export function aligned(clock: Clock, delayMs: number): number {
  return delayMs < wakeMs ? delayMs : delayMs - ((clock.monotonicMs() + delayMs) % wakeMs);
}
