import { writeStallBytes, writeStallMs } from '../base/limits.js';

/**
 * Detects a peer that doesn't read the data that we send. In each period of `writeStallMs`, the peer must read at least
 * `writeStallBytes`, or all waiting data if there is less. So a peer that only reads a byte now and then is detected,
 * too.
 */
export class StallWatch {
  #sinceMs: number | undefined;
  /** A new period begins once the total number of bytes sent reaches this value. */
  #goal = 0;

  /** Start of the current period, or undefined if no data waits. */
  get sinceMs(): number | undefined {
    return this.#sinceMs;
  }

  /**
   * Call this periodically. `left` is the total number of bytes that have left the send queue so far. `queued` is the
   * number of bytes that still wait. Returns true if the period is over and the peer has not read enough.
   */
  isStalled(nowMs: number, left: number, queued: number): boolean {
    if (queued === 0) this.#sinceMs = undefined;
    else if (this.#sinceMs === undefined || left >= this.#goal) {
      this.#sinceMs = nowMs;
      this.#goal = left + Math.min(queued, writeStallBytes);
    }
    return this.#sinceMs !== undefined && nowMs - this.#sinceMs >= writeStallMs;
  }

  /** Restarts the period after a pause of our own process. */
  restart(nowMs: number): void {
    if (this.#sinceMs !== undefined) this.#sinceMs = nowMs;
  }
}
