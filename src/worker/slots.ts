/**
 * Limits the concurrent attempts of a worker or of one processor. A worker has one session for each shard of its app,
 * and all these sessions share the same `Slots`.
 */
export class Slots {
  limit: number;
  used = 0;

  constructor(limit: number) {
    this.limit = limit;
  }

  get isFull(): boolean {
    return this.used >= this.limit;
  }
}

/** The slots of a `ProcessorPool`, or of a task with the option `slots`. Undefined for any other processor. */
export function ownSlots(processor: object | undefined): Slots | undefined {
  const slots = (processor as { readonly slots?: unknown } | undefined)?.slots;
  return slots instanceof Slots ? slots : undefined;
}

/** A FIFO queue of leases that wait for one of `slots` to become free. Each shard has its own queues. */
export class SlotQueue<L> {
  readonly slots: Slots;
  readonly #isWaiting: (lease: L) => boolean;
  #leases: (L | undefined)[] = [];
  #head = 0;

  constructor(slots: Slots, isWaiting: (lease: L) => boolean) {
    this.slots = slots;
    this.#isWaiting = isWaiting;
  }

  push(lease: L): void {
    this.#leases.push(lease);
  }

  /**
   * Removes and returns the first lease that is still waiting. Returns undefined if there is none or no slot is free,
   * or if `accepts` refuses it.
   */
  take(accepts?: (lease: L) => boolean): L | undefined {
    if (this.slots.isFull) return undefined;
    while (this.#head < this.#leases.length) {
      const lease = this.#leases[this.#head]!;
      if (accepts?.(lease) === false && this.#isWaiting(lease)) return undefined;
      // A lease that stayed here would keep the values of its run in memory.
      this.#leases[this.#head++] = undefined;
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
