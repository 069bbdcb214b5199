/** An erasure without `force` must not cut an undoing off. Its client waits for that, but a run can begin at the last moment. */
import type { NumberList } from '../../../../base/number-list.js';
import { eachBelow, type Sliced } from '../../../../base/sliced.js';
import { replayRulesStopping } from '../../../../model/replay-rules.js';
import type { Tables } from '../shard-state.js';
import { stopOf } from '../stops/stored-stop.js';

/** See `RunView.may_undo`. */
export function mayUndo(state: Tables<'runs' | 'journals' | 'stopFacts'>, row: number): boolean {
  const { runs, journals } = state;
  if (!runs.isLive(row) || !(journals.hasEntries(row) || journals.facts.restarts(row) > 0)) return false;
  return !stopOf(state, row).isForced;
}

/** Returns why these runs of the app can't be erased without `force`, or ''. */
export function* cutOffProblem(
  state: Tables<'runs' | 'queues' | 'journals' | 'stopFacts' | 'rules'>,
  appId: number,
  ids: readonly number[] | NumberList,
): Sliced<string> {
  const { runs, queues, rules } = state;
  if (rules < replayRulesStopping) return '';
  let count = 0;
  yield* eachBelow(ids.length, (i) => {
    const row = runs.find(ids.at(i)!);
    if (row !== 0 && queues.of(row).app.id === appId && mayUndo(state, row)) count++;
  });
  if (count === 0) return '';
  return `the erasure would cut off the undoing of ${count} of its runs: cancel them, and repeat it when they have ended`;
}
