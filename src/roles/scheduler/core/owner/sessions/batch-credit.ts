import type { InMs } from '../../../../../base/time-options.js';
import type { BatchSettings } from '../../../../../model/batches.js';
import type { Credit } from './credit.js';

/** Maximum number of leases that a session has for all its batch processors. They don't count toward its capacity. */
export const batchLeasesMax = 4_096;

/**
 * Counts a session's leases for one batch processor against the worker's `Credit`, in which a full batch counts as one
 * lease. A batch can begin only if that credit has room, and can then be filled whether or not it has. An incomplete
 * batch counts nothing, because it needs no slot while it collects. Nor does one that waits for a budget. So they never
 * keep other runs from an idle worker.
 */
export class BatchCredit {
  readonly settings: InMs<BatchSettings>;
  readonly #worker: Credit;
  #leases = 0;
  /** The number of batches that wait for a budget. */
  #waiting = 0;
  /** How many more runs the latest batch can take, and until when it waits for them. An estimate. */
  #missing = 0;
  #untilMs = 0;

  constructor(settings: InMs<BatchSettings>, worker: Credit) {
    this.settings = settings;
    this.#worker = worker;
  }

  /** The number of batches that count against the worker's credit. */
  get counted(): number {
    return Math.max(0, Math.floor(this.#leases / this.settings.size) - this.#waiting);
  }

  /** True if no further batch may begin. */
  get isWaiting(): boolean {
    return this.#waiting > 0;
  }

  /** True if there are leases beyond the full batches. */
  get isIncomplete(): boolean {
    return this.#leases % this.settings.size !== 0;
  }

  use(): void {
    this.#change(1, 0);
  }

  free(): void {
    this.#change(-1, 0);
  }

  attemptEnded(monoMs: number): void {
    const { counted } = this;
    this.#leases--;
    if (this.counted < counted) this.#worker.attemptEnded(monoMs);
  }

  /** Call this when a batch begins to wait for a budget, and with -1 when that ends. */
  waits(change: 1 | -1): void {
    this.#change(0, change);
  }

  #change(leases: number, waiting: number): void {
    const { counted } = this;
    this.#leases += leases;
    this.#waiting += waiting;
    this.#worker.inUse += this.counted - counted;
  }

  /** Call this for each new lease. */
  granted(monoMs: number): void {
    if (!this.isCollecting(monoMs)) {
      this.#missing = this.settings.size;
      this.#untilMs = monoMs + this.settings.waitMs;
    }
    this.#missing--;
  }

  /** True if a batch waits at the worker for more runs. */
  isCollecting(monoMs: number): boolean {
    return this.#missing > 0 && monoMs <= this.#untilMs && this.#leases > 0;
  }
}
