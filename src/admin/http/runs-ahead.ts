import { setTimeout } from 'node:timers/promises';
import type { Lookahead } from '../../worker/proxy.js';

/** A worker begins or returns a run that is ahead within this time. */
export const beginWithinMs = 100;
/** How long a request for runs ahead holds. The worker may have begun long runs since. */
const wantedMs = 1_000;
/** The time that an answer gets to reach its worker. */
const travelMs = 250;

/** Tracks how many runs an HTTP worker wants beyond its slots, and until when those that it has got may begin. */
export class RunsAhead implements Lookahead {
  #count = 0;
  #wantedUntilMs = 0;
  #settledMs = 0;

  want(count: number): void {
    this.#count = count;
    this.#wantedUntilMs = performance.now() + wantedMs;
  }

  count(): number {
    return performance.now() < this.#wantedUntilMs ? this.#count : 0;
  }

  given(): void {
    this.#settledMs = performance.now() + travelMs + beginWithinMs;
  }

  async settled(): Promise<void> {
    const leftMs = this.#settledMs - performance.now();
    if (leftMs > 0) await setTimeout(leftMs);
  }
}
