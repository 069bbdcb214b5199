/** What the audit trail gets of the records about a whole app. See changes.ts. */
import { replayRulesErasure, replayRulesPayments } from '../../../../../model/replay-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ShardState } from '../../tables/shard-state.js';
import { type Change, type Changes, compared, type Value } from './changes.js';

export function limited({ queues }: ShardState, { appId }: Pick<taskd.AppLimits, 'appId'>): Changes {
  const read = (): Value => {
    const { concurrency, rate } = queues.apps.get(appId)?.limits ?? {};
    return { limits: { concurrency: concurrency || null, rate: rate ?? null } };
  };
  return compared(read, () => ({ action: 'limits.change', appId }));
}

export function paused({ queues }: ShardState, { appId, pause }: taskd.AppPause): Changes {
  const read = (): Value => ({ paused: queues.apps.get(appId)?.pauses?.shown() ?? {} });
  return compared(read, () => ({ action: pause ? 'app.pause' : 'app.resume', appId }));
}

export function workerPaused(_state: ShardState, { appId, workerId, pause }: taskd.WorkerPause): Changes {
  return () => [{ action: pause ? 'worker.pause' : 'worker.resume', appId, name: workerId }];
}

export function calendarChanged({ queues }: ShardState, appId: number, name: string): Changes {
  const read = (): Value | null => {
    const calendar = queues.apps.get(appId)?.calendars.get(name);
    return calendar === undefined ? null : { calendar: calendar.lists() };
  };
  return compared(read, (before, after) => {
    const action = before === null ? 'calendar.create' : after === null ? 'calendar.delete' : 'calendar.change';
    return { action, appId, name };
  });
}

export function budgetChanged(
  { queues, accounts, rules }: ShardState,
  { appId, name, value }: Pick<taskd.BudgetPut, 'appId' | 'name'> & { readonly value?: string },
): Changes {
  const read = (): Value | null => {
    const budget = queues.apps.get(appId)?.budgets.get(name);
    if (budget === undefined) return null;
    if (!value || rules < replayRulesPayments) return { budget: budget.limits };
    const own = accounts.ownLimits(budget, value);
    return own === undefined ? null : { budget: own, budgetValue: value };
  };
  return compared(read, (before, after) => {
    const action = before === null ? 'budget.create' : after === null ? 'budget.delete' : 'budget.change';
    return { action, appId, name };
  });
}

export function retained({ queues }: ShardState, { appId }: taskd.AppRetention): Changes {
  const read = (): Value => {
    const { succeededMs, failedMs } = queues.apps.get(appId)?.retention ?? {};
    return { retention: { succeededMs: succeededMs || null, failedMs: failedMs || null } };
  };
  return compared(read, () => ({ action: 'app.retention', appId }));
}

/** Each of the app's calendars, budgets and limits gets its own entry. For its jobs, see `jobDeletions`. */
export function appDeleted(state: ShardState, { appId, erase }: taskd.AppDelete): Changes {
  const app = state.queues.apps.get(appId);
  const erasure: Change[] = erase && state.rules >= replayRulesErasure ? [{ action: 'app.erase', appId }] : [];
  if (app?.isDeleted) return () => erasure;
  const calendars = [...(app?.calendars.keys() ?? [])].map((name) => calendarChanged(state, appId, name));
  const budgets = [...(app?.budgets.keys() ?? [])].map((name) => budgetChanged(state, { appId, name }));
  const others = [...calendars, ...budgets, limited(state, { appId })];
  return () => [...others.flatMap((changes) => changes()), { action: 'app.delete', appId }, ...erasure];
}
