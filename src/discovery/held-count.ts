/**
 * Minimum interval between reconnects caused by a count mismatch, so that false positives can't cause a reconnect loop.
 */
const againMs = 30_000;

/**
 * Detects lost registrations by comparing the name server's count of our instances with our own count. Does no I/O.
 *
 * The name server notifies us when a newer registration of the same instance replaces ours, but that message can be
 * lost. Without this check, we wouldn't notice until the next reconnect (rule `pongVer` in src/nameserver/README.md).
 */
export class HeldCount {
  #changedMs = Number.NEGATIVE_INFINITY;
  #foundMs = Number.NEGATIVE_INFINITY;

  /** Call this when sending a new registration or a deregistration. Updating an instance doesn't change the count. */
  changed(nowMs: number): void {
    this.#changedMs = nowMs;
  }

  /**
   * Compares the instance count in a heartbeat response (`held`) with `expected`. Returns true if the caller must
   * reconnect and register everything again.
   *
   * Call this only when no request is in flight. A mismatch is ignored if a request may have changed the count after
   * the heartbeat was sent.
   */
  isWrong(held: number, expected: number, beatSentMs: number, nowMs: number): boolean {
    if (held === expected || beatSentMs <= this.#changedMs || nowMs - this.#foundMs < againMs) return false;
    this.#foundMs = nowMs;
    return true;
  }
}
