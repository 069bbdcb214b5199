/** Where the replay rules before `replayRulesStopping` meet the later ones. See also kept-rules.ts. */
import type { Sliced } from '../../../../../base/sliced.js';
import { replayRulesStopping, replayRulesUndo } from '../../../../../model/replay-rules.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { stopOf } from '../../derived/stored-stop.js';
import { StopFact } from '../../tables/runs/stop-facts.js';
import type { Tables } from '../../tables/shard-state.js';

/** Call this when the shard gets the later rules. A dead letter counts too, because its replay takes its journal over. */
export function* noteRunsUnderWay(state: Tables<'runs' | 'journals' | 'relations' | 'stopFacts'>): Sliced {
  const { runs, journals, relations, stopFacts } = state;
  yield* runs.eachRow((row) => {
    if (!runs.isLive(row) && !runs.isDeadLetter(row)) return;
    if (runs.isLeased(row) || journals.hasEntries(row) || relations.groups.has(row))
      stopFacts.add(row, StopFact.EARLIER_RULES);
  });
}

/** True if the cancel skips the run's undoing. A client's second cancel once did so, unless the run had marks. */
export function isForcedCancel(
  state: Tables<'runs' | 'journals' | 'stopFacts' | 'rules' | 'hasSteps'>,
  row: number,
  { isSecond, force }: taskd.RunCancel,
): boolean {
  if (force != null && state.rules >= replayRulesUndo) return force;
  if (!isSecond || !state.hasSteps || state.rules >= replayRulesStopping) return false;
  const { stage, isByOthers } = stopOf(state, row);
  return stage !== 'none' && !isByOthers && !state.journals.hasMarks(row);
}
