/** The blockers at the limits that count leases and payments: budgets, and an app's concurrency. See waiters.ts. */
import type { OwnReason } from '../../../../../base/reason-sentences.js';
import type { Budget, Charge } from '../../tables/apps/budget.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { Owner } from '../shared/owner.js';
import type { Blockers, Search, Share } from './blockers.js';

/** For a run without a lease, in any stage: the runs that keep the budgets of its next lease from it. */
export function budgetBlockers(state: ShardState, owner: Owner, row: number, search: Search): Blockers | undefined {
  const { app, route } = state.queues.of(row);
  if (route?.budgets === undefined || search.waiters.shareOf(app.id) === undefined) return undefined;
  return chargeBlockers(state.budgets.chargesOf(row), owner.budgetTurns.waitReason(row), search);
}

/** For a leased run that can do nothing until it has paid. */
export function paymentBlockers({ payments }: Owner, row: number, search: Search): Blockers | undefined {
  const charges = payments.chargesBlocking(row);
  return charges && chargeBlockers(charges, payments.waitReason(row)?.['first'] as OwnReason | undefined, search);
}

/** For a run without a lease. */
export function appBlockers({ queues }: ShardState, _owner: Owner, row: number, search: Search): Blockers | undefined {
  const { id } = queues.of(row).app;
  const share = search.waiters.shareOf(id);
  return share && ifFull(share, 1, search.concurrencyOf(id));
}

/** `reason` names the budget in whose line the charges wait. */
function chargeBlockers(
  charges: readonly Charge[],
  reason: OwnReason | undefined,
  search: Search,
): Blockers | undefined {
  const holdersOf = (budget: Budget, cost: number): Blockers | undefined =>
    ifFull(search.waiters.shareOf(budget), cost, budget.concurrency);
  for (const { budget, cost } of charges) {
    const holders = holdersOf(budget, cost);
    if (holders !== undefined) return holders;
  }
  // The charges would fit, but can't overtake a higher cost that doesn't.
  const budget = charges.find((charge) => charge.budget.name === reason?.['budget'])?.budget;
  if (budget?.firstTurn === undefined) return undefined;
  const { id, keeps } = budget.firstTurn;
  const holders = holdersOf(budget, keeps[0]!.cost);
  return holders && id >= 0 ? { runs: [{ shard: search.shard, run: id }] } : holders;
}

/** A cost above the limit waits for a higher limit, not for runs. That test also covers the limit 0, which means none. */
function ifFull(share: Readonly<Share> | undefined, cost: number, limit: number): Blockers | undefined {
  if (share === undefined || cost === 0 || cost > limit || share.cost + cost <= limit) return undefined;
  return { runs: share.runs, shared: share };
}
