/**
 * Detects jumps of the wall clock by comparing it with the monotonic clock. Both normally advance together. They differ
 * when the wall clock is set, or when the machine was suspended; pass `elapsedMs` to leave suspensions out.
 * Each caller decides how large a jump must be to matter.
 */
export class JumpDetector {
  /** Wall clock minus monotonic clock, at the last reading. */
  #offsetMs: number;

  constructor(wallMs: number, monoMs: number) {
    this.#offsetMs = wallMs - monoMs;
  }

  /** Takes a new reading. Returns how far the wall clock has jumped since the last one: negative if it was set back. */
  observe(wallMs: number, monoMs: number): number {
    const beforeMs = this.#offsetMs;
    this.#offsetMs = wallMs - monoMs;
    return this.#offsetMs - beforeMs;
  }
}
