/**
 * Checks the throttles that workers send ahead of their reports, and keeps a storm of them from becoming a storm of
 * records. A request gets at most one record for each budget, key or processor, and none if the throttle lasts long
 * enough already. A record that prolongs a throttle adds some slack, which the next requests then fall into.
 */
import { ErrorCode } from '../../../../base/errors.js';
import { nameLengthMax } from '../../../../base/limits.js';
import { retryDelayMsMax } from '../../../../model/job-definition.js';
import { replayRulesBudgets } from '../../../../model/replay-rules.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { NewRecord } from '../../../../storage/batch/record.js';
import type { ShardState } from '../shard-state.js';
import { leasedRow } from '../steps/step-requests.js';

/** The slack is this part of the delay, and at most `slackMsMax`. */
const slackShare = 1 / 16;
const slackMsMax = 250;

export interface CheckedThrottles {
  readonly records: NewRecord[];
  /** See `StoreStepsResponse.throttles`. They hold once the records are replayed. */
  readonly answers: taskd.StoredThrottle.$Properties[];
}

export function unknownBudget(name: string): string {
  const problem = `Throttled names the budget "${name.slice(0, nameLengthMax)}", which the app doesn't have`;
  return `${problem}: create it, or omit the name`;
}

export function checkThrottles(
  state: ShardState,
  app: { readonly id: number; hasBudget(name: string): boolean },
  throttles: readonly taskd.RunThrottle[],
  elapsedMs: number,
): CheckedThrottles {
  if (state.rules < replayRulesBudgets) return { records: [], answers: [] };
  const longest = new Map<string, taskd.RunThrottle.$Properties>();
  const answers = throttles.map(({ run, token, budget, delayMs }) => {
    const row = leasedRow(state, app.id, { run, token });
    if (row === 0) return { code: ErrorCode.CONFLICT, message: 'the lease has ended' };
    if (budget !== '' && !app.hasBudget(budget)) return { code: ErrorCode.INVALID, message: unknownBudget(budget) };
    const { id, dueMs } = state.throttles.lookUp(row, budget);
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
