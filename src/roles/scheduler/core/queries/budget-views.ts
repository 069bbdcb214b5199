/** Describes budgets and their values. Visits at most one run of each queue. */

import { invalid } from '../../../../base/errors.js';
import { ownValuesPageMax, waitingValuesMax } from '../../../../model/budget-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { PaymentDesk } from '../owner/budgets/payment-desk.js';
import type { Budget } from '../tables/apps/budget.js';
import { valueProblem } from '../tables/apps/budget.js';
import type { App, ReadyQueue } from '../tables/apps/ready-queue.js';
import { versionOf } from '../tables/log/versioned.js';
import type { Tables } from '../tables/shard-state.js';

/** The fields of `AppSettingsRequest`. */
export interface BudgetQuery {
  readonly budget?: string | null | undefined;
  readonly budgetValue?: string | undefined;
  readonly budgetValuesAfter?: string | null | undefined;
  readonly budgetValuesWaiting?: boolean | undefined;
}

/** Throws INVALID if the query names a value that the budget can't have. */
export function budgetViews(
  { accounts, queues, budgets }: Tables<'queues' | 'accounts' | 'budgets'>,
  desk: PaymentDesk,
  app: App,
  { budget: only, budgetValue, budgetValuesAfter, budgetValuesWaiting }: BudgetQuery,
  nowMs: number,
): taskd.BudgetView.$Properties[] {
  if (app.budgets.size === 0 || (only && !app.budgets.has(only))) return [];
  const users = new Map<string, ReadyQueue[]>();
  for (const queue of new Set([...app.busy, ...app.suspectQueues, ...app.asideQueues])) {
    for (const name of queue.route?.budgets ?? []) users.set(name, users.get(name)?.concat(queue) ?? [queue]);
  }
  const payments = desk.waitingCounts(app);
  // A run that costs more than a limit is set aside, and has no turn.
  const misfits = Array.from(app.asideQueues, ({ aside }) => budgets.misfit(aside.head));
  const view = (
    budget: Budget,
    runsIn: (queue: ReadyQueue) => number,
    value?: string,
  ): taskd.BudgetView.$Properties => {
    const { name, limits, inUse, throttleName } = budget;
    const runs = (users.get(name) ?? []).reduce((sum, queue) => sum + runsIn(queue), 0);
    const waiting = runs + (payments.get(throttleName) ?? 0);
    const throttledUntilMs = app.throttles?.budget.get(throttleName)?.untilMs ?? null;
    const isTooSmall = misfits.some(
      (why) =>
        why?.code === 'budgetTooSmall' && why['budget'] === name && (value === undefined || why['value'] === value),
    );
    // A turn can outlast its runs until its line is reviewed.
    const isExhausted = waiting > 0 && (budget.blocked > 0 || isTooSmall);
    const version = versionOf(value === undefined ? budget : accounts.own(budget.whole!, value));
    return { name, version, limits, spent: budget.spent(nowMs), inUse, waiting, throttledUntilMs, isExhausted };
  };
  /** The values for which the budget has no room. One may come twice. */
  function* waitingValues({ name, per, waiters }: Budget): Generator<string> {
    for (const waiter of waiters ?? []) {
      const labels = waiter.labels?.();
      const value = labels === undefined ? undefined : budgets.valueIn(labels, per);
      if (value !== undefined) yield value;
    }
    for (const why of misfits)
      if (why?.code === 'budgetTooSmall' && why['budget'] === name && why['value']) yield why['value'] as string;
  }
  if (!only || (!budgetValue && budgetValuesAfter == null)) {
    return (only ? [only] : [...app.budgets.keys()].sort()).map((name) => {
      const budget = app.budgets.get(name)!;
      const whole = view(budget, (queue) => queue.size + queue.suspects.size + queue.aside.size + queue.behindTenants);
      if (budget.per === '') return whole;
      const named = firstOf(whole.isExhausted ? waitingValues(budget) : [], waitingValuesMax).sort();
      return { ...whole, ownValues: accounts.ownCount(budget), waitingValues: named };
    });
  }
  const whole = app.budgets.get(only)!;
  const problem = valueProblem(whole, budgetValue || 'any');
  if (problem !== '') throw invalid(problem);
  const listed = (after: string): Iterable<string> =>
    budgetValuesWaiting
      ? [...waitingValues(whole)].filter((value) => value > after).sort()
      : accounts.ownValues(whole, after);
  const values = budgetValue ? [budgetValue] : firstOf(listed(budgetValuesAfter!), ownValuesPageMax);
  return values.map((value) => {
    const account = accounts.peek(whole, accounts.hashOf(value));
    return {
      ...view(account, (queue) => queues.values.count(queue, whole.per, value), value),
      limits: { ...account.limits, per: whole.per },
      ownLimits: accounts.ownLimits(whole, value) ?? null,
      value,
    };
  });
}

/** The first `max` different values. */
function firstOf(values: Iterable<string>, max: number): string[] {
  const found = new Set<string>();
  for (const value of values) if (found.add(value).size === max) break;
  return [...found];
}
