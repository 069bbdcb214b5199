/**
 * Checks the throttles that workers send ahead of their reports, and keeps a storm of them from becoming a storm of
 * records. A request gets at most one record for each budget, key or processor, and none if the throttle lasts long
 * enough already. A record that prolongs a throttle adds some slack, which the next requests then fall into.
 */
import { ErrorCode } from '../../../../../base/errors.js';
import { nameLengthMax } from '../../../../../base/limits.js';
import { retryDelayMsMax } from '../../../../../model/job-definition.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { NewRecord } from '../../../../../storage/batch/record.js';
import { missingLabel } from '../../tables/budgets/budget-ledger.js';
import type { Tables } from '../../tables/shard-state.js';
import { leasedRow } from './step-requests.js';
import type { ThrottleTimers } from './throttle-timers.js';

/** The slack is this part of the delay, and at most `slackMsMax`. */
const slackShare = 1 / 16;
const slackMsMax = 250;

export interface CheckedThrottles {
  readonly records: NewRecord[];
  /** See `StoreStepsResponse.throttles`. They hold once the records are replayed. */
  readonly answers: taskd.StoredThrottle.$Properties[];
}

/** Returns the `per` of a budget in the app's home shard, or undefined if there is no such budget. */
export type BudgetLookup = (name: string) => string | undefined;

/**
 * Checks the budget that a run throttles, and returns the name for the record. An extra shard has no budgets, so its replay
 * can't find the run's value. There, the record has the name of the value's throttle.
 */
export function throttledBudget(
  { queues, budgets }: Tables<'queues' | 'budgets'>,
  row: number,
  name: string,
  lookUp: BudgetLookup,
): { readonly name: string } | { readonly problem: string } {
  const per = lookUp(name);
  const about = `Throttled names the budget "${name.slice(0, nameLengthMax)}"`;
  if (per === undefined) return { problem: `${about}, which the app doesn't have: create it, or omit the name` };
  if (per === '' || row === 0) return { name };
  const own = budgets.throttleName(row, name, per);
  if (own === undefined) return { problem: `${about}, but ${missingLabel(name, per)}` };
  return { name: queues.of(row).app.budgets.has(name) ? name : own };
}

export function checkThrottles(
  state: Tables<'runs' | 'queues' | 'budgets'>,
  timers: ThrottleTimers,
  app: { readonly id: number; readonly lookUp: BudgetLookup },
  throttles: readonly taskd.RunThrottle[],
  elapsedMs: number,
): CheckedThrottles {
  const longest = new Map<string, taskd.RunThrottle.$Properties>();
  const answers = throttles.map(({ run, token, budget: given, delayMs }) => {
    const row = leasedRow(state, app.id, { run, token });
    if (row === 0) return { code: ErrorCode.CONFLICT, message: 'the lease has ended' };
    const checked = given === '' ? { name: '' } : throttledBudget(state, row, given, app.lookUp);
    if ('problem' in checked) return { code: ErrorCode.INVALID, message: checked.problem };
    const budget = checked.name;
    const { id, dueMs } = timers.lookUp(row, budget);
    const leftMs = Math.max(0, dueMs - elapsedMs);
    if (delayMs <= Math.max(leftMs, longest.get(id)?.delayMs ?? 0)) return {};
    const slackMs = leftMs === 0 ? 0 : Math.min(Math.floor(delayMs * slackShare), slackMsMax);
    longest.set(id, { run, token, budget, delayMs: Math.min(delayMs, retryDelayMsMax) + slackMs });
    return {};
  });
  const type = taskd.RecordType.RUN_THROTTLE;
  const records = [...longest.values()].map((each) => ({ type, value: taskd.RunThrottle.encode(each).finish() }));
  return { records, answers };
}
