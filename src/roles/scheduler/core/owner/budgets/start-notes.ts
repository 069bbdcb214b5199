/**
 * Tells later owners that paid work has started, and finds that out for the work that earlier owners have granted. Until a
 * process knows of a start, the work counts against its rates without ageing: see holding.ts.
 *
 * The end of short work says it soon enough. For longer work the owner writes a *note*, which is an empty correction.
 * Without it, a takeover would count a run of many hours against a daily rate for another day.
 *
 * While paid work may still start, the owner also writes at least every few seconds. See `BudgetLedger.batchRead`.
 */

import type { Holding } from '../../tables/apps/holding.js';
import type { Payer } from '../../tables/budgets/payments.js';
import { leaseMs } from '../../tables/runs/lease-times.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { SessionTable } from '../sessions/session-table.js';
import type { PaymentDesk } from './payment-desk.js';

/** A review needs no timer, because each check of the log leads to a round of decisions. */
const reviewMs = 500;
/** Work that ends within this time of its record gets no note. */
const shortMs = 1_000;
/** This, a second's delay of the review, and the 6 s for which a worker's session stays valid must fit into `leaseMs`. */
const aliveMs = 2_000;

interface OwnerParts {
  readonly monoMs: number;
  readonly activeSinceMs: number;
  readonly decisions: Decisions;
  readonly sessions: SessionTable;
  readonly payments: PaymentDesk;
}

type State = Tables<'runs' | 'budgets' | 'payments' | 'detached' | 'logClock'>;

export class StartNotes {
  readonly #state: State;
  readonly #owner: OwnerParts;
  #reviewedMs: number = Number.NEGATIVE_INFINITY;

  constructor(state: State, owner: OwnerParts) {
    this.#state = state;
    this.#owner = owner;
  }

  /** `isWaiting` says whether a lease that a session holds has yet to start. */
  review(isWaiting: (row: number) => boolean): void {
    const { runs, budgets, payments, detached } = this.#state;
    const { monoMs, activeSinceMs, sessions } = this.#owner;
    if (monoMs - this.#reviewedMs < reviewMs) return;
    this.#reviewedMs = monoMs;
    const hasStarted = (payer: Payer): boolean => {
      // The claims of another shard aren't known here. By this time, its workers have asked again or lost their leases.
      if (payer.shard != null) return monoMs - activeSinceMs >= leaseMs;
      const row = payments.rowOf(payer);
      return row !== 0 && (detached.has(row) || (sessions.holderOf(row) !== undefined && !isWaiting(row)));
    };
    let mayStart = false;
    const review = (holding: Holding, name: string, payers: readonly Payer[]): void => {
      if (holding.phase === 'unknown' && payers.some(hasStarted)) holding.start(this.#state.logClock.nowMs);
      if (holding.phase === 'started' && this.#isDue(holding.paidMs, shortMs))
        this.#owner.payments.writeCorrection(payers[0]!, name, []);
      mayStart ||= holding.phase !== 'started';
    };
    for (const [row, holding] of budgets.holdings) {
      if (!holding.isNoted && holding.hasRates)
        review(holding, '', [{ run: runs.id.get(row), token: runs.lease.get(row) }]);
    }
    for (const { holding, name, payers } of payments.all())
      if (!holding.isNoted && holding.hasRates) review(holding, name, payers);
    if (mayStart && this.#isDue(budgets.ownerWroteMs, aliveMs)) this.#owner.payments.writeCorrection(undefined, '', []);
  }

  /** True if `ms` have passed since an append time, and a record can be written. */
  #isDue(sinceMs: number, ms: number): boolean {
    const { logClock } = this.#state;
    // The broker's clock may have been set back.
    const isLong = Math.abs(logClock.nowMs - sinceMs) >= ms;
    return isLong && this.#owner.decisions.room > 0;
  }
}
