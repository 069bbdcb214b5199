/**
 * The one rule for delays that grow: `firstMs` after no failure, twice as long after each further one, and at most
 * `maxMs`. Retries that many clients may make at the same time need jitter too, and use `net/rpc/backoff.ts`.
 */
export function doubledMs(firstMs: number, maxMs: number, failures: number): number {
  return Math.min(maxMs, firstMs * 2 ** Math.min(failures, 60));
}
