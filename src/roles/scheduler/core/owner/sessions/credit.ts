/** Length of the time window in which ended attempts are counted. */
const windowMs = 100;

/**
 * Limits how many leases a worker, or one of its processors, may have at the same time. A *slot* is the capacity to
 * execute one attempt at a time.
 *
 * The limit is one lease per slot, plus one extra lease for each attempt that ended in roughly the last 100 ms. Extra
 * leases never raise the total above `max`. With short runs, many attempts end in 100 ms. The worker then gets many
 * extra leases, and already has its next run when a slot becomes free. With long runs, it gets few extra leases. The
 * waiting runs then stay at the scheduler, which can give them to any worker.
 *
 * A lease stops counting toward the limit as soon as the worker's report arrives, before that report is on disk.
 */
export class Credit {
  readonly #slots: number;
  readonly #max: number;
  /**
   * The *slot limit*: how many slots count toward the lease limit. Drops below `#slots` when the worker returns leases
   * that it couldn't start.
   */
  #slotLimit: number;
  #ends = 0;
  #previousEnds = 0;
  #windowStartMs: number = Number.NEGATIVE_INFINITY;
  /** Number of leases whose attempts haven't ended. Includes leases whose record isn't on disk yet. */
  inUse = 0;

  constructor(slots: number, max: number) {
    this.#slots = slots;
    this.#max = max;
    this.#slotLimit = slots;
  }

  hasRoom(monoMs: number): boolean {
    if (this.inUse < this.#slotLimit) return true;
    return this.inUse < this.#max && this.inUse < this.#slotLimit + this.#recentEnds(monoMs);
  }

  /** Copies the slot limit of `previous`, the credit of the worker's previous session. */
  inherit(previous: Credit): void {
    this.#slotLimit = Math.min(this.#slots, previous.#slotLimit);
  }

  /** Records the end of an attempt. If the slot limit was lowered, doubles it, up to `#slots`. */
  attemptEnded(monoMs: number): void {
    this.inUse--;
    if (this.#slotLimit < this.#slots) this.#slotLimit = Math.min(this.#slots, this.#slotLimit * 2);
    if (monoMs - this.#windowStartMs >= windowMs) {
      this.#previousEnds = monoMs - this.#windowStartMs < 2 * windowMs ? this.#ends : 0;
      this.#ends = 0;
      this.#windowStartMs = monoMs;
    }
    this.#ends++;
  }

  /** Call this when the worker returns a lease that it could not start. The worker then gets fewer leases. */
  leaseReturned(): void {
    this.#slotLimit = Math.max(1, Math.min(this.#slotLimit, this.inUse) - 1);
  }

  #recentEnds(monoMs: number): number {
    const agoMs = monoMs - this.#windowStartMs;
    if (agoMs < windowMs) return Math.max(this.#ends, this.#previousEnds);
    return agoMs < 2 * windowMs ? this.#ends : 0;
  }
}
