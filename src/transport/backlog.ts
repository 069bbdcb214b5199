import type { Clock } from '../runtime/clock.js';

/** Time budget for handling one connection's frames per event-loop turn. Further frames wait for a later turn. */
export const shareMs: number = 2;
/** After a chunk of this size, the socket probably has more data waiting. */
export const bulkBytes: number = 16 * 1024;
/** Maximum pause after a turn that took too long. */
const pauseMsMax = 20;

/**
 * Shares the event loop between connections that send large bursts. Each turn of the event loop handles a limited part
 * of the input of one connection, round-robin.
 *
 * A single expensive request can exceed `shareMs`. The backlog then pauses for the excess time. The pause lets other
 * connections finish their calls. Without it, a call that takes several turns could wait behind an expensive request in
 * every turn.
 */
export class Backlog {
  readonly #clock: Clock;
  readonly #waiting: (() => void)[] = [];

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** True if any connection has input waiting. Further large chunks must then wait, too. */
  get isBusy(): boolean {
    return this.#waiting.length > 0;
  }

  /** Calls `goOn` in a later turn. */
  add(goOn: () => void): void {
    this.#waiting.push(goOn);
    if (this.#waiting.length === 1) this.#clock.defer(this.#next);
  }

  readonly #next = (): void => {
    const beganMs = this.#clock.monotonicMs();
    try {
      this.#waiting[0]!();
    } finally {
      this.#waiting.shift();
      if (this.#waiting.length > 0) {
        const excessMs = this.#clock.monotonicMs() - beganMs - shareMs;
        if (excessMs < 1) this.#clock.defer(this.#next);
        else this.#clock.timer(Math.min(excessMs, pauseMsMax), this.#next);
      }
    }
  };
}
