import { hasBegun, taskOf } from '../../derived/fixed-settings.js';
import { rivalryBits } from '../../derived/start-settings.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { Owner } from '../shared/owner.js';
import { type Hold, Stage } from './hold.js';

/**
 * A run with `overlap` or `debounce` doesn't begin while an earlier submit may turn out to update it, cancel it, or be its
 * duplicate. Otherwise the speed of the preparations would decide which runs execute. See start-settings.ts.
 */
export const rivalKeyHold: Hold = {
  stages: Stage.QUEUED,
  concerns: ({ tasks }, _owner, { app, processor }) =>
    !tasks.isEmpty && ((tasks.find(app.id, processor)?.bits ?? 0) & rivalryBits) !== 0,
  check(state, owner, row) {
    if (!awaitsKeys(state, owner, row)) return 'start';
    owner.preparations.scanSoon();
    return 'wait';
  },
  reason: (state, owner, row) =>
    awaitsKeys(state, owner, row) ? { code: 'rivalKey', processor: taskOf(state, row)!.name } : undefined,
};

function awaitsKeys(state: ShardState, { preparations }: Owner, row: number): boolean {
  const { runs, debounces } = state;
  if (!runs.policyOf(row)?.overlap && debounces.of(row) === undefined) return false;
  const task = taskOf(state, row);
  if (task === undefined || (task.bits & rivalryBits) === 0 || hasBegun(state, row)) return false;
  return preparations.mayHaveRival(task, runs.due.get(row));
}
