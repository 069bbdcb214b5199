/** Writes a run's `RunStop`. stored-stop.ts reads it. */
import { replayRulesUndo } from '../../../../../model/replay-rules.js';
import { isUndoing, type RunStop } from '../../derived/run-stop.js';
import { Trait } from '../../tables/runs/run-table.js';
import { StopFact } from '../../tables/runs/stop-facts.js';
import type { Tables } from '../../tables/shard-state.js';

/** The stages `stopping` and `cut off` also need the state CANCELLING, which their effects set. */
export function storeStop(
  state: Tables<'runs' | 'stopFacts' | 'compensations' | 'rules'>,
  row: number,
  stop: RunStop,
): void {
  const { runs, stopFacts, compensations, rules } = state;
  if (stop.isForced) runs.setTrait(row, Trait.FINAL_CANCEL);
  if (isUndoing(stop) && !runs.compensates(row)) compensations.add(row);
  if (stop.cause === 'deadline') stopFacts.add(row, StopFact.OVERDUE);
  if (stop.isHurried) stopFacts.add(row, StopFact.LATE);
  if (stop.isByOthers && rules >= replayRulesUndo) stopFacts.add(row, StopFact.BY_OTHERS);
  else stopFacts.remove(row, StopFact.BY_OTHERS);
}
