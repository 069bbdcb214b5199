/** Reads a run's `RunStop`. Checkpoints have it as bits in several columns. */
import { MarkState } from '../../../../model/marks.js';
import { replayRulesOutcomes } from '../../../../model/replay-rules.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { PartGroup } from '../tables/relations/part-group.js';
import { Trait } from '../tables/runs/run-table.js';
import { StopFact } from '../tables/runs/stop-facts.js';
import type { Tables } from '../tables/shard-state.js';
import { endState, notStopped, type RunStop } from './run-stop.js';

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

/** True for a dead letter whose replay only goes on undoing its marked steps. */
export function isHalfUndone(state: Tables<'runs' | 'journals' | 'stopFacts'>, dead: number): boolean {
  return stopOf(state, dead).stage === 'undoing' && state.journals.hasMarks(dead);
}
