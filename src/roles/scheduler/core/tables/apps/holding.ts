import type { Charge } from './budget.js';

/**
 * What this process knows of the start of paid work.
 * - `unstarted`: it has granted the work as the present owner, and no worker has announced the start.
 * - `unknown`: another owner has granted it, and it may have started, or may still start.
 */
type Phase = 'unstarted' | 'unknown' | 'started';

/**
 * What a lease or a payment has taken from its budgets. It counts against their concurrency until `release`.
 *
 * For the rate, it counts as `Budget.starting` until this process learns that the work has started, and then from that
 * time. So work that was held up can't start together with later work. The owner learns it from the worker. Other processes
 * learn it later, from the work's end or from a record of start-notes.ts. So they never count from too early a time.
 */
export class Holding {
  readonly charges: readonly Charge[];
  /** The append time of its record. */
  readonly paidMs: number;
  /** True once a record has said that the work has started. */
  isNoted = false;
  #phase: Phase;

  /** For `started`, the windows must have the costs already. */
  constructor(charges: readonly Charge[], paidMs: number, phase: Phase) {
    this.charges = charges;
    this.paidMs = paidMs;
    this.#phase = phase;
    for (const { budget, cost, rateCost } of charges) budget.count(cost, this.#phase === 'started' ? 0 : rateCost);
  }

  /** For a checkpoint whose last record has the time `appendMs`. See `SavedPayment.may_start`. */
  static restored(charges: readonly Charge[], paidMs: number, mayStart: boolean, appendMs: number): Holding {
    if (mayStart) for (const { budget, rateCost } of charges) budget.giveBack(rateCost, appendMs, appendMs);
    return new Holding(charges, paidMs, mayStart ? 'unknown' : 'started');
  }

  get phase(): Phase {
    return this.#phase;
  }

  get hasRates(): boolean {
    return this.charges.some(({ rateCost }) => rateCost > 0);
  }

  get mayStart(): boolean {
    return this.#phase !== 'started' && this.hasRates;
  }

  start(nowMs: number): void {
    if (this.#phase === 'started') return;
    this.#phase = 'started';
    for (const { budget, rateCost } of this.charges) {
      budget.count(0, -rateCost);
      budget.spend(rateCost, Math.ceil(nowMs));
    }
  }

  /** Call this for a record that says that the work has started. */
  noted(nowMs: number): void {
    this.isNoted = true;
    this.start(nowMs);
  }

  /** Call this when the ownership ends. The worker will tell the next owner of the start. */
  disown(): void {
    if (this.#phase === 'unstarted') this.#phase = 'unknown';
  }

  /** `isRefunded`: the work never started, so it doesn't count for rates. */
  release(nowMs: number, isRefunded: boolean): void {
    if (!isRefunded) this.start(nowMs);
    const isSpent = this.#phase === 'started';
    for (const { budget, cost, rateCost } of this.charges) budget.count(-cost, isSpent ? 0 : -rateCost);
    if (isRefunded && isSpent) this.giveBack(nowMs);
    this.#phase = 'started';
  }

  /** Takes its costs out of the rates, after they were counted there. */
  giveBack(nowMs: number): void {
    for (const { budget, rateCost } of this.charges) budget.giveBack(rateCost, this.paidMs, nowMs);
  }
}

/** Counts a decision of the owner that isn't read back yet. With `sign` -1, undoes that. */
export function countPending(charges: readonly Charge[], sign: 1 | -1): void {
  for (const { budget, cost, rateCost } of charges) budget.count(sign * cost, sign * rateCost, sign * rateCost);
}
