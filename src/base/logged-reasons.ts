/** Maximum number of reasons that are logged for one outage. */
const reasonsMax = 10;

/** Ensures that each failure reason is logged only once per outage, because retries often fail in the same way. */
export class LoggedReasons {
  readonly #reasons = new Set<string>();

  /** Remembers a reason. Returns true if the caller should log it: it is new, and `reasonsMax` has not been reached. */
  add(reason: string): boolean {
    if (this.#reasons.has(reason) || this.#reasons.size >= reasonsMax) return false;
    this.#reasons.add(reason);
    return true;
  }

  /** Call this when the outage is over. Returns true if a reason was logged. */
  clear(): boolean {
    const hadSome = this.#reasons.size > 0;
    this.#reasons.clear();
    return hadSome;
  }
}
