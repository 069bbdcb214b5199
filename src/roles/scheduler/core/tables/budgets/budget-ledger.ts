/**
 * Says what runs and payments need of their budgets, and counts leases against these.
 *
 * A budget has no list of runs and no permits. `Route.budgets` gives runs with the same budgets their own ready queues,
 * and the owner checks only a queue's next run, just before its lease. Every process counts the leases.
 *
 * Replay refuses a run or a job that can never fit, with a verdict for which the client waits. Stricter limits are a
 * control (see recalls.ts). A run that no longer fits goes to `ReadyQueue.aside`.
 */

import type { OwnReason } from '../../../../../base/reason-sentences.js';
import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { type LabelList, labelValue } from '../../../../../model/labels.js';
import { hasParts } from '../../../../../model/policy-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Charge } from '../apps/budget.js';
import { Holding } from '../apps/holding.js';
import type { App, ReadyQueues } from '../apps/ready-queue.js';
import { heldBy } from '../apps/route.js';
import type { JobTable } from '../jobs/job-table.js';
import type { Journals } from '../journals/journals.js';
import type { LogClock } from '../log/log-clock.js';
import { rateReason } from '../log/rate-window.js';
import type { Observer } from '../observer/observer.js';
import { leaseMs } from '../runs/lease-times.js';
import { type RunTable, Trait } from '../runs/run-table.js';
import type { Accounts } from './accounts.js';
import type { Payments } from './payments.js';

/** What the ledger uses of `ShardState`. */
interface LedgerState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly jobs: JobTable;
  readonly journals: Journals;
  readonly logClock: LogClock;
  readonly appendMs: number;
  readonly accounts: Accounts;
  readonly payments: Payments;
  readonly observer: Pick<Observer, 'grants'> | undefined;
}

type Uses = readonly taskd.Use.$Properties[];
/** Reading a run's labels takes time, and most budgets don't need them. */
type LabelSource = number | LabelList;

const noUses: readonly taskd.Use[] = [];

export class BudgetLedger {
  /** Set by the repair of a log with gaps. A lost BudgetPut may have allowed a run, so `problem` then finds none. */
  mayLackRecords = false;
  /** The append time of the owners' last batch. Infinite if it is more than `leaseMs` before the latest batch. */
  ownerWroteMs: number = Number.POSITIVE_INFINITY;
  readonly #state: LedgerState;
  /** What each lease holds for the run's own `uses`, by row. */
  readonly #held = new Map<number, Holding>();
  /** The leased rows of a checkpoint that is being loaded. */
  readonly #restored: number[] = [];

  constructor(state: LedgerState) {
    this.#state = state;
  }

  // What is needed.

  /** The budgets that each lease of the run needs. Only its parts need those of a parent, not its summary. */
  usesOf(row: number): readonly taskd.Use[] {
    const { runs } = this.#state;
    const policy = runs.policyOf(row);
    if (policy === undefined || policy.uses.length === 0) return noUses;
    return hasParts(policy) && !runs.hasTrait(row, Trait.PART) ? noUses : (policy.uses as taskd.Use[]);
  }

  /** The step for which the run's next lease pays. See `RunReport.awaited_step`. */
  awaitedStep(row: number): taskd.AwaitedStep.$Properties | undefined {
    const { queues, journals } = this.#state;
    return queues.of(row).route?.stepBudgets === undefined ? undefined : journals.of(row)?.awaitedStep;
  }

  /** What the run's next lease takes. Leaves out the budgets for which `misfit` finds no budget or no label. */
  chargesOf(row: number): Charge[] {
    const { app } = this.#state.queues.of(row);
    const charges = this.charges(app, this.usesOf(row), row, this.#paysRate(row));
    const step = this.awaitedStep(row);
    if (step === undefined) return charges;
    for (const charge of this.charges(app, step.uses!, row)) {
      const at = charges.findIndex(({ budget }) => budget === charge.budget);
      if (at < 0) charges.push(charge);
      else charges[at] = { ...charge, cost: charge.cost + charges[at]!.cost };
    }
    return charges;
  }

  /** What a leased run and its steps hold now. For a run without a lease, `chargesOf`. */
  stakeOf(row: number): readonly Charge[] {
    const { runs, payments } = this.#state;
    if (!runs.isLeased(row)) return this.chargesOf(row);
    return [...this.heldByLease(row), ...payments.chargesOf(runs.lease.get(row))];
  }

  /** What a leased run holds for its own `uses`. */
  heldByLease(row: number): readonly Charge[] {
    return this.#held.get(row)?.charges ?? [];
  }

  charges({ budgets }: App, uses: Uses, labels: LabelSource, paysRate = true): Charge[] {
    const { accounts } = this.#state;
    const charges: Charge[] = [];
    for (const { name, cost } of uses as readonly taskd.Use[]) {
      let budget = budgets.get(name);
      if (budget?.per) {
        const value = this.valueIn(labels, budget.per);
        budget = value === undefined ? undefined : accounts.open(budget, accounts.hashOf(value));
      }
      if (budget !== undefined) charges.push({ budget, cost, rateCost: paysRate && budget.rate ? cost : 0 });
    }
    return charges;
  }

  /** The value of a label, in a list or of the run in a row. */
  valueIn(labels: LabelSource, name: string): string | undefined {
    return labelValue(typeof labels === 'number' ? this.#state.runs.terms.labelsOf(labels) : labels, name);
  }

  /** Returns why the app's budgets don't allow these costs for a run, job or payment with these labels, or ''. */
  problem({ budgets }: App, uses: Uses | null | undefined, labels: LabelSource): string {
    if (this.mayLackRecords) return '';
    const { accounts } = this.#state;
    for (const { name, cost } of (uses ?? noUses) as readonly taskd.Use[]) {
      const whole = budgets.get(name);
      if (whole === undefined) return `the app has no budget "${name}": create it first, or remove it from uses`;
      const value = whole.per === '' ? '' : this.valueIn(labels, whole.per);
      if (value === undefined) return missingLabel(name, whole.per);
      const budget = value === '' ? whole : accounts.peek(whole, accounts.hashOf(value));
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

  /** Says why the run can't get a lease until one of its budgets is created or changed. */
  misfit(row: number): OwnReason | undefined {
    const { budgets } = this.#state.queues.of(row).app;
    const uses = [...this.usesOf(row), ...(this.awaitedStep(row)?.uses ?? noUses)];
    const missing = uses.find(({ name }) => !budgets.has(name!));
    if (missing !== undefined) return { code: 'budgetMissing', budget: missing.name! };
    const charges = this.chargesOf(row);
    const unlabelled = charges.length < uses.length ? this.lackedLabel(row, uses) : undefined;
    if (unlabelled !== undefined) return { code: 'budgetLabel', ...unlabelled };
    for (const charge of charges) {
      const { budget, cost } = charge;
      const exceeded = budget.exceededBy(charge);
      if (exceeded === undefined) continue;
      const limit: OwnReason =
        exceeded === 'rate' ? rateReason(budget.rate!) : { code: 'atATime', count: budget.concurrency };
      const value = budget.whole && this.valueIn(row, budget.whole.per);
      return { code: 'budgetTooSmall', budget: budget.name, value, limit, cost };
    }
    return undefined;
  }

  /** Names a budget among `uses` whose label the run lacks. */
  lackedLabel(row: number, uses: Uses): { budget: string; label: string } | undefined {
    const { budgets } = this.#state.queues.of(row).app;
    for (const { name } of uses) {
      const label = budgets.get(name!)?.per;
      if (label && this.valueIn(row, label) === undefined) return { budget: name!, label };
    }
    return undefined;
  }

  /**
   * The name of the throttle that the run begins by naming this budget: for a budget with `per`, that of its own value.
   * Undefined if it lacks the label.
   */
  throttleName(
    row: number,
    name: string,
    per: string | undefined = this.#state.queues.of(row).app.budgets.get(name)?.per,
  ): string | undefined {
    if (!per) return name;
    const value = this.valueIn(row, per);
    return value === undefined ? undefined : name + this.#state.accounts.hashOf(value);
  }

  /** The names of the budgets' throttles that would hold the run. Undefined if there are none. */
  throttleNames(row: number): string[] | undefined {
    return heldBy(this.#state.queues.of(row).route)?.map((name) => this.throttleName(row, name) ?? name);
  }

  // What leases hold.

  /** By row. */
  get holdings(): ReadonlyMap<number, Holding> {
    return this.#held;
  }

  /**
   * Call this before a batch is replayed. An owner keeps writing while paid work may start (see start-notes.ts), and no
   * worker starts any once its owner has been gone for long. So after a downtime, such work counts from the downtime's start.
   */
  batchRead(appendMs: number, isOfOwner: boolean): void {
    const latestMs = this.ownerWroteMs + leaseMs;
    if (appendMs > latestMs) {
      this.ownerWroteMs = Number.POSITIVE_INFINITY;
      for (const holding of this.#held.values()) if (holding.phase === 'unknown') holding.start(latestMs);
      for (const { holding } of this.#state.payments.all()) if (holding.phase === 'unknown') holding.start(latestMs);
    }
    if (isOfOwner) this.ownerWroteMs = appendMs;
  }

  /** Counts a replayed lease. */
  leased(row: number, appendMs: number): void {
    const { runs, queues, payments } = this.#state;
    const { app, route } = queues.of(row);
    const step = route === undefined ? undefined : this.awaitedStep(row);
    if (step !== undefined) payments.prepaid(row, step.name!, this.charges(app, step.uses!, row), appendMs);
    if (runs.policy.get(row) === 0 || this.usesOf(row).length === 0) return;
    const charges = this.charges(app, this.usesOf(row), row, this.#paysRate(row));
    if (this.#paysRate(row)) payments.forgetCorrections(row);
    const grants = this.#state.observer?.grants;
    const holding = new Holding(charges, appendMs, grants?.has(runs.id.get(row)) ? 'unstarted' : 'unknown');
    this.#held.set(row, holding);
    grants?.leased(row, holding);
  }

  /** Notes a lease of a checkpoint. `loaded` counts it, when the run has its labels and its journal. */
  restored(row: number): void {
    if (this.usesOf(row).length > 0) this.#restored.push(row);
  }

  /** The holdings that `loaded` can't compute: the start is open, the labels are erased, or the job may have changed. */
  *savedHoldings(): Generator<readonly [row: number, holding: Holding]> {
    const { runs } = this.#state;
    for (const [row, holding] of this.#held) {
      if (holding.mayStart || runs.isErased(row) || runs.job.get(row) !== 0) yield [row, holding];
    }
  }

  restoreHolding(row: number, holding: Holding): void {
    this.#held.set(row, holding);
  }

  loaded(): Sliced {
    const { runs, jobs, queues } = this.#state;
    this.ownerWroteMs = this.#state.appendMs;
    return eachOf(this.#restored.splice(0), (row) => {
      if (this.#held.has(row)) return;
      const jobLimitedAt = runs.job.get(row) === 0 ? 0 : jobs.at(runs.job.get(row)).limitedAt;
      // A lease from before stricter limits may never have paid the rate, so it must get no refund.
      const charges = this.charges(queues.of(row).app, this.usesOf(row), row, this.#paysRate(row)).map((charge) =>
        runs.lease.get(row) < Math.max(jobLimitedAt, charge.budget.limitedAt) ? { ...charge, rateCost: 0 } : charge,
      );
      this.#held.set(row, new Holding(charges, runs.started.get(row), 'started'));
    });
  }

  /**
   * What the attempt of a leased run has paid of its rates, in this lease or an earlier one, and when. Counts the attempt
   * as started.
   */
  paidByAttempt(row: number): Pick<Holding, 'charges' | 'paidMs'> {
    const { queues, journals } = this.#state;
    this.#held.get(row)?.noted(this.#state.logClock.nowMs);
    if (this.#paysRate(row)) return this.#held.get(row) ?? { charges: [], paidMs: 0 };
    return { charges: this.charges(queues.of(row).app, this.usesOf(row), row), paidMs: journals.startedMs(row) };
  }

  /** `isUnstarted`: its attempt never started, so it gets its rates back. */
  leaseEnded(row: number, isUnstarted: boolean): void {
    const { payments, logClock } = this.#state;
    payments.leaseEnded(row, isUnstarted);
    const holding = this.#held.size === 0 ? undefined : this.#held.get(row);
    if (holding === undefined) return;
    this.#held.delete(row);
    holding.release(logClock.nowMs, isUnstarted);
  }

  #paysRate(row: number): boolean {
    return !this.#state.journals.isResumed(row);
  }
}

export function missingLabel(budget: string, label: string): string {
  return `the budget "${budget}" counts for each value of the label "${label}", which the run lacks: add it to labels`;
}
