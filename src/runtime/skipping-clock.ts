import type { Clock, Timer } from './clock.js';

/**
 * The clock of a test server. Its wall clock can be moved ahead. Its monotonic clock and its timers stay real, so that
 * connections, sessions and calls don't time out.
 */
export class SkippingClock implements Clock {
  readonly #real: Clock;
  skippedMs = 0;

  constructor(real: Clock) {
    this.#real = real;
  }

  monotonicMs(): number {
    return this.#real.monotonicMs();
  }

  wallMs(): number {
    return this.#real.wallMs() + this.skippedMs;
  }

  suspendedMs(): number {
    return this.#real.suspendedMs?.() ?? 0;
  }

  timer(delayMs: number, callback: () => void): Timer {
    return this.#real.timer(delayMs, callback);
  }

  defer(callback: () => void): void {
    this.#real.defer(callback);
  }
}
