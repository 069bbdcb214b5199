import type { Budget } from '../../tables/apps/budget.js';
import type { App } from '../../tables/apps/ready-queue.js';
import { Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { BudgetTurns } from '../budgets/budget-turns.js';
import type { EffectQueue } from '../decisions/effects.js';
import type { AppLimits } from '../leases/app-limits.js';
import type { Starts } from '../leases/starts.js';
import type { SessionTable } from '../sessions/session-table.js';
import type { Owner } from '../shared/owner.js';

type State = Tables<'runs' | 'budgets'>;

/**
 * The runs of a batch hold their budgets and their app's concurrency while the batch collects. Once other runs wait for
 * such a limit, the owner tells the worker to stop collecting. The limits of keys don't count: one busy key would end
 * each batch that runs of other keys could still fill.
 */
export class AwaitedBatches {
  readonly #state: State;
  readonly #sessions: SessionTable;
  readonly #starts: Starts;
  readonly #turns: BudgetTurns;
  readonly #limits: AppLimits;
  readonly #effects: EffectQueue;
  /** For each limit, the rows that were leased for batches, oldest first. Some may have started since. */
  readonly #holders = new Map<Budget | App, { readonly app: App; readonly rows: Set<number> }>();

  constructor(state: State, { sessions, starts, budgetTurns, appLimits, effects }: Owner) {
    this.#limits = appLimits;
    this.#state = state;
    this.#sessions = sessions;
    this.#starts = starts;
    this.#turns = budgetTurns;
    this.#effects = effects;
  }

  /** Call this when the owner has decided to lease the run for a batch. */
  granted(row: number, app: App): void {
    if (app.limits?.concurrency) this.#add(app, app, row);
    if (app.budgets.size > 0) for (const { budget } of this.#state.budgets.chargesOf(row)) this.#add(budget, app, row);
  }

  /** Call this after granting leases. */
  review(): void {
    if (this.#holders.size === 0) return;
    const { runs } = this.#state;
    const isPending = (row: number): boolean => runs.hasPlace(row, Place.TAKEN);
    for (const [limit, { app, rows }] of this.#holders) {
      for (const row of rows) {
        if (isPending(row) || this.#collects(row)) break;
        rows.delete(row);
      }
      // A lease that is on its way to the log would miss its batch.
      if (rows.size > 0 && (!this.#isAwaited(limit, app) || [...rows].some(isPending))) continue;
      this.#holders.delete(limit);
      for (const row of rows) {
        const session = this.#collects(row) ? this.#sessions.holderOf(row) : undefined;
        if (session === undefined) continue;
        this.#effects.add({ kind: 'awaited', sessionId: session.info.sessionId, token: runs.lease.get(row) });
      }
    }
  }

  #add(limit: Budget | App, app: App, row: number): void {
    let holders = this.#holders.get(limit);
    if (holders === undefined) this.#holders.set(limit, (holders = { app, rows: new Set() }));
    holders.rows.add(row);
  }

  #collects(row: number): boolean {
    return this.#state.runs.isLeased(row) && this.#starts.isWaiting(row);
  }

  #isAwaited(limit: Budget | App, app: App): boolean {
    if (limit !== app) return this.#turns.waitsFor(app, limit as Budget);
    return app.busy.length > 0 && this.#limits.reached(app) === 'concurrency';
  }
}
