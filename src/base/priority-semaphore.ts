/** While urgent and ordinary requests are both queued, one slot out of this many goes to an ordinary request. */
const ordinaryEvery = 8;

/**
 * A semaphore that limits concurrent operations on a device. It has `runningMax` slots and two priorities. Urgent
 * requests go first, except as described at `ordinaryEvery`. Within a priority, requests are served in FIFO order. So
 * if each caller releases its slot before it requests another, callers of the same priority take turns.
 */
export class PrioritySemaphore<T> {
  readonly #runningMax: number;
  readonly #urgent: T[] = [];
  readonly #ordinary: T[] = [];
  #running = 0;
  #urgentInRow = 0;

  constructor(runningMax: number) {
    this.#runningMax = runningMax;
  }

  get running(): number {
    return this.#running;
  }

  get waiting(): number {
    return this.#urgent.length + this.#ordinary.length;
  }

  /**
   * Returns true if `user` gets a slot immediately. Otherwise `user` is queued, and a later `release` hands it a slot.
   */
  acquire(user: T, isUrgent: boolean): boolean {
    if (this.#running < this.#runningMax) {
      this.#running++;
      return true;
    }
    (isUrgent ? this.#urgent : this.#ordinary).push(user);
    return false;
  }

  /** Releases a slot. Returns the waiting user that gets the slot, if there is one. */
  release(): T | undefined {
    const next = this.#next();
    if (next === undefined) this.#running--;
    return next;
  }

  #next(): T | undefined {
    const isOrdinaryNext = this.#urgentInRow >= ordinaryEvery - 1 && this.#ordinary.length > 0;
    if (this.#urgent.length > 0 && !isOrdinaryNext) {
      this.#urgentInRow++;
      return this.#urgent.shift();
    }
    this.#urgentInRow = 0;
    return this.#ordinary.shift();
  }
}
