/** Limits the concurrent attempts of a worker or of one processor. Shared by all of the worker's sessions. */
export class Slots {
  readonly limit: number;
  used = 0;

  constructor(limit: number) {
    this.limit = limit;
  }

  get isFull(): boolean {
    return this.used >= this.limit;
  }
}

/** A FIFO queue of one shard's leases that wait for the same slots. */
export class SlotQueue<L> {
  readonly slots: Slots;
  readonly #isWaiting: (lease: L) => boolean;
  #leases: L[] = [];
  #head = 0;

  constructor(slots: Slots, isWaiting: (lease: L) => boolean) {
    this.slots = slots;
    this.#isWaiting = isWaiting;
  }

  push(lease: L): void {
    this.#leases.push(lease);
  }

  /**
   * Removes and returns the first lease that is still waiting. Returns undefined if there is none or no slot is free.
   */
  take(): L | undefined {
    if (this.slots.isFull) return undefined;
    while (this.#head < this.#leases.length) {
      const lease = this.#leases[this.#head++]!;
      if (this.#head > 1_024 && this.#head * 2 > this.#leases.length) {
        this.#leases = this.#leases.slice(this.#head);
        this.#head = 0;
      }
      if (this.#isWaiting(lease)) return lease;
    }
    this.#leases = [];
    this.#head = 0;
    return undefined;
  }
}
