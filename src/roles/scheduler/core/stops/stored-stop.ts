/** Reads and writes a run's `RunStop`. Checkpoints have it as bits in several columns. */
import { MarkState } from '../../../../model/marks.js';
import { replayRulesOutcomes, replayRulesUndo } from '../../../../model/replay-rules.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { PartGroup } from '../runs/part-group.js';
import { Trait } from '../runs/run-table.js';
import type { Tables } from '../shard-state.js';
import { endState, isUndoing, notStopped, type RunStop } from './run-stop.js';
import { StopFact } from './stop-facts.js';

const { RunState } = taskd;

type State = Tables<'runs' | 'journals' | 'stopFacts'>;

/** The cause of a run that has ended is `none` if nothing else depends on it. */
export function stopOf({ runs, journals, stopFacts }: State, row: number): RunStop {
  const isInterrupted = runs.isCancelledByCaller(row);
  const compensates = runs.compensates(row);
  const isForced = runs.hasTrait(row, Trait.FINAL_CANCEL);
  if (!(isInterrupted || compensates || isForced || stopFacts.hasAny(row))) return notStopped;
  let stage: RunStop['stage'] = isInterrupted ? 'stopping' : 'none';
  if (compensates) stage = stopFacts.has(row, StopFact.UNDONE) ? 'undone' : isInterrupted ? 'cut off' : 'undoing';
  let cause: RunStop['cause'] = stage !== 'none' || isForced ? 'cancel' : 'none';
  if (stopFacts.has(row, StopFact.OVERDUE)) cause = 'deadline';
  else if (compensates && (journals.of(row)?.undoing?.state ?? RunState.CANCELLED) !== RunState.CANCELLED)
    cause = 'failure';
  const [isByOthers, isHurried] = [stopFacts.has(row, StopFact.BY_OTHERS), stopFacts.has(row, StopFact.LATE)];
  return { cause, isForced, stage, isByOthers, isHurried };
}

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

/** True if the run is executed again to undo its marked steps. */
export function isUndoingMarks({ runs, journals }: Tables<'runs' | 'journals'>, row: number): boolean {
  return runs.compensates(row) && journals.hasMarks(row);
}

/** The state in which a run ends that has undone what it could. */
export function undoneState(state: State, row: number): taskd.RunState {
  const stop = stopOf(state, row);
  const { marks, undoing } = state.journals.of(row) ?? {};
  if (marks === undefined || stop.isForced) return endState(stop);
  return marks.withState(MarkState.UNDO_FAILED).length > 0 ? RunState.DEAD : undoing!.state;
}

/** See `RunJoined.is_overdue`. */
export function joinsOverdue(state: State & Tables<'rules'>, parent: number, { isCancelled }: PartGroup): boolean {
  return isCancelled && state.rules >= replayRulesOutcomes && endState(stopOf(state, parent)) === RunState.TIMED_OUT;
}
