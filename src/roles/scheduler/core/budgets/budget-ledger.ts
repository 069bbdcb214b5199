/**
 * Counts leases against their budgets. A lease counts against the concurrency from the owner's decision until its end.
 *
 * For the rate, the owner counts its own leases as `Budget.starting` for as long as they wait for the log or at a worker,
 * and then from the time at which the worker has announced the start. So leases that were held up can't start together
 * with later ones. Other processes know only the log, and count a lease at its append time. Schedulers need not agree on
 * this, because it only guides the owner's decisions.
 */

import type { OwnReason } from '../../../../base/reason-sentences.js';
import { hasParts } from '../../../../model/policy-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { App, ReadyQueues } from '../dispatch/ready-queue.js';
import type { JobTable } from '../jobs/job-table.js';
import { type LogClock, rateReason } from '../runs/rate-window.js';
import { type RunTable, Trait } from '../runs/run-table.js';
import type { Journals } from '../steps/journals.js';
import type { Charge } from './budget.js';

/** What the ledger uses of `ShardState`. */
interface LedgerState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly jobs: JobTable;
  readonly journals: Journals;
  readonly logClock: LogClock;
}

const noUses: readonly taskd.Use[] = [];

export class BudgetLedger {
  /** Set by the repair of a log with gaps. A lost BudgetPut may have allowed a run, so `problem` then finds none. */
  mayLackRecords = false;
  readonly #state: LedgerState;
  /** The charges of the leases that the owner has decided but not read back, by run id. */
  readonly #granted = new Map<number, readonly Charge[]>();
  /** The charges of all leases, by row. */
  readonly #held = new Map<number, readonly Charge[]>();
  /** The rows of the leases that count in `Budget.starting`. */
  readonly #unstarted = new Set<number>();

  constructor(state: LedgerState) {
    this.#state = state;
  }

  get hasUnstarted(): boolean {
    return this.#unstarted.size > 0;
  }

  /** The budgets that a lease of the run needs. Only its parts need those of a parent, not its summary. */
  usesOf(row: number): readonly taskd.Use[] {
    const { runs } = this.#state;
    const policy = runs.policyOf(row);
    if (policy === undefined || policy.uses.length === 0) return noUses;
    return hasParts(policy) && !runs.hasTrait(row, Trait.PART) ? noUses : (policy.uses as taskd.Use[]);
  }

  /** What the run's next lease takes. Leaves out budgets that don't exist: see `misfit`. */
  chargesOf(row: number): Charge[] {
    const { budgets } = this.#state.queues.of(row).app;
    const paysRate = this.#paysRate(row);
    const charges: Charge[] = [];
    for (const { name, cost } of this.usesOf(row)) {
      const budget = budgets.get(name);
      if (budget !== undefined) charges.push({ budget, cost, rateCost: paysRate && budget.rate ? cost : 0 });
    }
    return charges;
  }

  /** Returns why the app's budgets don't allow a new run or job with this policy, or ''. */
  problem({ budgets }: App, policy: taskd.RunPolicy.$Properties | null | undefined): string {
    if (this.mayLackRecords) return '';
    for (const { name, cost } of (policy?.uses ?? noUses) as readonly taskd.Use[]) {
      const budget = budgets.get(name);
      if (budget === undefined) return `the app has no budget "${name}": create it first, or remove it from uses`;
      const exceeded = budget.exceededBy({ budget, cost, rateCost: cost });
      if (exceeded === undefined) continue;
      const { rate, concurrency } = budget;
      const limit =
        exceeded === 'rate' ? `rate of ${rate!.count} per ${rate!.perMs} ms` : `concurrency of ${concurrency}`;
      const problem = `the cost ${cost} for the budget "${name}" is above its ${limit}: lower the cost, or raise the budget`;
      if (rate === undefined || concurrency === 0) return problem;
      return `${problem}. A cost counts against both limits, so use two budgets for two units, such as tokens and requests`;
    }
    return '';
  }

  /** Says why the run can't get a lease until one of its budgets is created or raised. */
  misfit(row: number): OwnReason | undefined {
    const { budgets } = this.#state.queues.of(row).app;
    const missing = this.usesOf(row).find(({ name }) => !budgets.has(name));
    if (missing !== undefined) return { code: 'budgetMissing', budget: missing.name };
    for (const charge of this.chargesOf(row)) {
      const { budget, cost } = charge;
      const exceeded = budget.exceededBy(charge);
      if (exceeded === undefined) continue;
      const limit: OwnReason =
        exceeded === 'rate' ? rateReason(budget.rate!) : { code: 'atATime', count: budget.concurrency };
      return { code: 'budgetTooSmall', budget: budget.name, limit, cost };
    }
    return undefined;
  }

  /** Call this when the owner has decided to lease the run. */
  granted(row: number): void {
    const charges = this.chargesOf(row);
    this.#granted.set(this.#state.runs.id.get(row), charges);
    count(charges, 1);
  }

  /** Call this when the owner's decision on a run was read back or dropped. If it was a void lease, undoes `granted`. */
  settled(run: number): void {
    const charges = this.#granted.size === 0 ? undefined : this.#granted.get(run);
    if (charges === undefined) return;
    this.#granted.delete(run);
    count(charges, -1);
  }

  /** Counts a replayed lease. Omit `appendMs` for one from a checkpoint, whose windows have its cost already. */
  leased(row: number, appendMs?: number): void {
    if (this.usesOf(row).length === 0) return;
    const charges = appendMs === undefined ? this.#restoredCharges(row) : this.chargesOf(row);
    const isOwn = this.#granted.has(this.#state.runs.id.get(row));
    this.#held.set(row, charges);
    if (isOwn && charges.some(({ rateCost }) => rateCost > 0)) this.#unstarted.add(row);
    for (const { budget, cost, rateCost } of charges) {
      budget.inUse += cost;
      if (isOwn) budget.starting += rateCost;
      else if (appendMs !== undefined && rateCost > 0) budget.window.add(rateCost, appendMs);
    }
  }

  /** Moves the costs of the leases that no longer wait at their workers into the windows. */
  noteStarts(isWaiting: (row: number) => boolean): void {
    for (const row of this.#unstarted) if (!isWaiting(row)) this.#started(row);
  }

  /** Gives back the rate of a lease whose attempt never started. Call this before `leaseEnded`. */
  refund(row: number): void {
    const isUnstarted = this.#unstarted.delete(row);
    const charges = this.#held.get(row);
    // A checkpoint restores its leases before the journals, which tell whether a lease has paid.
    if (charges === undefined || !(isUnstarted || this.#paysRate(row))) return;
    const { runs, logClock } = this.#state;
    for (const { budget, rateCost } of charges) {
      if (isUnstarted) budget.starting -= rateCost;
      else budget.window.remove(rateCost, runs.started.get(row), logClock.nowMs);
    }
  }

  leaseEnded(row: number): void {
    const charges = this.#held.size === 0 ? undefined : this.#held.get(row);
    if (charges === undefined) return;
    if (this.#unstarted.has(row)) this.#started(row);
    this.#held.delete(row);
    for (const { budget, cost } of charges) budget.inUse -= cost;
  }

  /** Call this when this process loses the shard. It won't learn when its leases start. */
  drop(): void {
    for (const row of this.#unstarted) this.#started(row);
  }

  /** A lease from before stricter limits may never have paid the rate, so it must get no refund. */
  #restoredCharges(row: number): Charge[] {
    const { runs, jobs } = this.#state;
    const jobLimitedAt = runs.job.get(row) === 0 ? 0 : jobs.at(runs.job.get(row)).limitedAt;
    return this.chargesOf(row).map((charge) =>
      runs.lease.get(row) < Math.max(jobLimitedAt, charge.budget.limitedAt) ? { ...charge, rateCost: 0 } : charge,
    );
  }

  #paysRate(row: number): boolean {
    return !this.#state.journals.isResumed(row);
  }

  #started(row: number): void {
    const nowMs = Math.ceil(this.#state.logClock.nowMs);
    this.#unstarted.delete(row);
    for (const { budget, rateCost } of this.#held.get(row)!) {
      budget.starting -= rateCost;
      if (rateCost > 0) budget.window.add(rateCost, nowMs);
    }
  }
}

function count(charges: readonly Charge[], sign: 1 | -1): void {
  for (const { budget, cost, rateCost } of charges) {
    budget.inUse += sign * cost;
    budget.starting += sign * rateCost;
    budget.pending += sign * rateCost;
  }
}
