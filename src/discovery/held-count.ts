/**
 * Minimum interval between reconnects caused by a count mismatch, so that false positives can't cause a reconnect loop.
 */
const againMs = 30_000;

/**
 * Checks that the name server holds as many of our instances as it has confirmed on this connection. Pure. Without this
 * check, a lost message about a superseded claim would go unnoticed while the connection is open (rule `pongVer` of
 * src/nameserver/README.md).
 */
export class HeldCount {
  #changedMs = Number.NEGATIVE_INFINITY;
  #foundMs = Number.NEGATIVE_INFINITY;

  /** Call this when sending a request that may change the instance count. Updates don't change the count. */
  changed(nowMs: number): void {
    this.#changedMs = nowMs;
  }

  /**
   * Compares the instance count in a heartbeat response (`held`) with `expected`. Returns true if the caller must
   * reconnect and register everything again. A name server handles requests in order, so the counts must match if all
   * requests were sent before the heartbeat and have been answered.
   */
  isWrong(held: number, expected: number, beatSentMs: number, nowMs: number): boolean {
    if (held === expected || beatSentMs <= this.#changedMs || nowMs - this.#foundMs < againMs) return false;
    this.#foundMs = nowMs;
    return true;
  }
}
