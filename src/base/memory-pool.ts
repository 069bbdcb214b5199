export interface Reservation {
  readonly isGranted: boolean;
  /** Frees all but `keptBytes`. A reservation that still waits leaves the queue. */
  release(keptBytes?: number): void;
}

interface Waiter {
  readonly bytes: number;
  grant(): void;
}

/**
 * Lets work take turns at a limited amount of memory: urgent work first, and otherwise in the order of arrival. Work that
 * is larger than the pool runs alone. The holder of a reservation must not wait for a second one from the same pool.
 */
export class MemoryPool {
  readonly bytesMax: number;
  #usedBytes = 0;
  readonly #urgent = new Set<Waiter>();
  readonly #ordinary = new Set<Waiter>();

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  get hasWaiters(): boolean {
    return this.#urgent.size + this.#ordinary.size > 0;
  }

  /** If there is room, `granted` is called before this returns. */
  reserve(bytes: number, granted: () => void, isUrgent = false): Reservation {
    const queue = isUrgent ? this.#urgent : this.#ordinary;
    let heldBytes = 0;
    const entry = {
      bytes,
      isGranted: false,
      grant: (): void => {
        this.#usedBytes += heldBytes = bytes;
        entry.isGranted = true;
        granted();
      },
      release: (keptBytes = 0): void => {
        queue.delete(entry);
        const freedBytes = Math.max(0, heldBytes - keptBytes);
        heldBytes -= freedBytes;
        this.#usedBytes -= freedBytes;
        this.#admit();
      },
    };
    queue.add(entry);
    this.#admit();
    return entry;
  }

  /** Reserves `bytes` while `work` runs. */
  async use<T>(bytes: number, work: () => Promise<T>, isUrgent = false): Promise<T> {
    let reservation: Reservation;
    await new Promise<void>((granted) => (reservation = this.reserve(bytes, granted, isUrgent)));
    return work().finally(() => reservation.release());
  }

  #admit(): void {
    for (const queue of [this.#urgent, this.#ordinary]) {
      for (const waiter of queue) {
        if (this.#usedBytes > 0 && this.#usedBytes + waiter.bytes > this.bytesMax) return;
        queue.delete(waiter);
        waiter.grant();
      }
    }
  }
}

/** The interval at which `Pace.isTooSlow` is called. */
export const paceCheckMs = 500;
const paceChecks = 4;
const paceBytes = 200 * 1024;

/**
 * Finds a peer that holds memory for a transfer, but moves less than 100 KiB a second while others wait. It counts
 * checks instead of time, so that a pause of this process doesn't count against the peer.
 */
export class Pace {
  #bytes = 0;
  #checks = 0;

  /** `movedBytes` is the total so far. */
  isTooSlow(movedBytes: number, pool: MemoryPool): boolean {
    if (movedBytes - this.#bytes >= paceBytes) [this.#bytes, this.#checks] = [movedBytes, 0];
    return ++this.#checks > paceChecks && pool.hasWaiters;
  }
}
