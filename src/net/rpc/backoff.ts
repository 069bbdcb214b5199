import { doubledMs } from '../../base/doubling.js';
import type { Random } from '../../runtime/random.js';

/**
 * When the backoff limit reaches this value, it stops doubling for `plateauFailures` more failures. These retries take
 * a second or two in total, which is the typical length of a failover or a restart.
 */
const plateauMs = 160;
const plateauFailures = 20;

/**
 * Returns the maximum backoff after `failures` earlier failures. The limit begins at `firstMs` and doubles with each
 * failure, up to `maxMs`. On the way, it stays at `plateauMs` for a while, so that callers recover quickly from a short
 * outage.
 */
export function pauseLimitMs(firstMs: number, maxMs: number, failures: number): number {
  const plateau = Math.min(doubledMs(firstMs, maxMs, failures), Math.max(firstMs, plateauMs));
  return Math.max(plateau, doubledMs(firstMs, maxMs, failures - plateauFailures));
}

/**
 * Exponential backoff with full jitter. Each wait is a random time between 0 and `pauseLimitMs`. The randomness spreads
 * out clients that failed at the same time.
 */
export class Backoff {
  readonly #random: Random;
  readonly #firstMs: number;
  readonly #maxMs: number;
  #failures = 0;

  constructor(random: Random, firstMs: number, maxMs: number) {
    this.#random = random;
    this.#firstMs = firstMs;
    this.#maxMs = maxMs;
  }

  get failures(): number {
    return this.#failures;
  }

  /** Counts a failure and returns the milliseconds to wait before the next attempt. */
  failed(): number {
    return this.#random.unit() * pauseLimitMs(this.#firstMs, this.#maxMs, this.#failures++);
  }

  succeeded(): void {
    this.#failures = 0;
  }
}
