/**
 * A *waiter* is a leased run that waits for other runs or for a payment, and keeps what it holds meanwhile. All other leases
 * end by themselves. So a limit on leases blocks a run only if the waiters alone leave no room for it.
 */
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { RunAddress } from '../../derived/run-address.js';
import type { Budget, Charge } from '../../tables/apps/budget.js';
import type { Payment } from '../../tables/budgets/payments.js';
import type { ShardState, Tables } from '../../tables/shard-state.js';
import type { Owner } from '../shared/owner.js';
import type { KnownWaiters, Share, ToldWait } from './blockers.js';

/** The waiters of all shards at one moment. */
export class Waiters implements KnownWaiters {
  /** By shard and run. `told` is undefined for a run that waits to pay. */
  readonly #byShard = new Map<number, Map<number, { readonly token: number; readonly told: ToldWait | undefined }>>();
  readonly #shares = new Map<Budget | number, Share>();
  /** The runs of a batch have one payment. */
  readonly #counted = new Set<Payment>();

  shareOf(limit: Budget | number): Readonly<Share> | undefined {
    return this.#shares.get(limit);
  }

  runsIn(shard: number): Iterable<number> {
    return this.#byShard.get(shard)?.keys() ?? [];
  }

  find({ runs }: Tables<'runs'>, shard: number, row: number): { readonly told: ToldWait | undefined } | undefined {
    if (runs.state.get(row) !== taskd.RunState.RUNNING) return undefined;
    const waiter = this.#byShard.get(shard)?.get(runs.id.get(row));
    return waiter?.token === runs.lease.get(row) ? waiter : undefined;
  }

  hasLeft(state: Tables<'runs'>, shard: number, row: number): boolean {
    return !!this.#byShard.get(shard)?.has(state.runs.id.get(row)) && this.find(state, shard, row) === undefined;
  }

  /** Ignores a lease that the worker doesn't have. */
  addTold(state: ShardState, { shard, run, token }: ToldWait['leases'][number], told: ToldWait): void {
    const { runs, queues, workers, specs, payments } = state;
    const row = payments.rowOf({ run, token });
    if (row === 0 || specs.at(runs.spec.get(row)).timeoutMs > 0) return;
    const { app } = queues.of(row);
    if (app.id !== told.appId || workers.at(runs.worker.get(row)).workerId !== told.workerId) return;
    const isKept = ({ name }: Payment): boolean => told.payments?.has(name) !== false;
    this.#add(state, shard, row, told, payments.of(token).filter(isKept));
  }

  /** Adds the runs of a shard that can do nothing until they have paid. */
  addUnpaid(state: ShardState, { payments, starts, lateStarts }: Owner, shard: number): void {
    const { runs, specs } = state;
    for (const row of payments.askingRows()) {
      const mayExpire = starts.isWaiting(row) ? lateStarts.applies(row) : specs.at(runs.spec.get(row)).timeoutMs > 0;
      if (mayExpire || payments.chargesBlocking(row) === undefined) continue;
      this.#add(state, shard, row, undefined, state.payments.of(runs.lease.get(row)));
    }
  }

  #add(state: ShardState, shard: number, row: number, told: ToldWait | undefined, kept: readonly Payment[]): void {
    const { runs, queues, budgets } = state;
    const address = { shard, run: runs.id.get(row) };
    const waiters = this.#byShard.get(shard) ?? new Map();
    if (runs.state.get(row) !== taskd.RunState.RUNNING || waiters.has(address.run)) return;
    this.#byShard.set(shard, waiters.set(address.run, { token: runs.lease.get(row), told }));
    const charges: Charge[] = [...budgets.heldByLease(row)];
    for (const payment of kept) {
      if (!this.#counted.has(payment)) charges.push(...payment.holding.charges);
      this.#counted.add(payment);
    }
    addShares(this.#shares, address, queues.of(row).app.id, charges);
  }
}

/** Counts a leased run for its app and its budgets. */
export function addShares(
  shares: Map<Budget | number, Share>,
  run: RunAddress,
  appId: number,
  charges: readonly Charge[],
): void {
  for (const { budget: limit, cost } of [{ budget: appId, cost: 1 }, ...charges]) {
    const share = shares.get(limit) ?? { cost: 0, runs: [] };
    share.cost += cost;
    share.runs.push(run);
    shares.set(limit, share);
  }
}
