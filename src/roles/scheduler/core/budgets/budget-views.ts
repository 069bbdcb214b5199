import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { App } from '../dispatch/ready-queue.js';

/** Describes the app's budget `only`, or all in the order of their names if that is empty. Visits no runs. */
export function budgetViews(app: App, only: string, nowMs: number): taskd.BudgetView.$Properties[] {
  if (app.budgets.size === 0) return [];
  const waiting = new Map<string, number>();
  for (const { route, size, suspects, aside } of new Set([...app.busy, ...app.suspectQueues, ...app.asideQueues])) {
    for (const name of route?.budgets ?? [])
      waiting.set(name, (waiting.get(name) ?? 0) + size + suspects.size + aside.size);
  }
  const names = only === '' ? [...app.budgets.keys()].sort() : app.budgets.has(only) ? [only] : [];
  return names.map((name) => {
    const budget = app.budgets.get(name)!;
    const { limits, inUse } = budget;
    const throttledUntilMs = app.throttles?.budget.get(budget.name)?.untilMs ?? null;
    return { name, limits, spent: budget.spent(nowMs), inUse, waiting: waiting.get(name) ?? 0, throttledUntilMs };
  });
}
