/** The work that a run leaves behind when it ends without success. */
import type { ChildEnd } from '../../../../../model/marks.js';
import {
  replayRulesCancels,
  replayRulesOutcomes,
  replayRulesStopping,
  replayRulesUndo,
} from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { cutOffSteps } from '../../derived/cut-off-steps.js';
import { childrenOf } from '../../derived/run-address.js';
import { isUndoing, type RunStop } from '../../derived/run-stop.js';
import { stopOf } from '../../derived/stored-stop.js';
import type { ReportFields } from '../../formats/hot-records.js';
import { IncompleteUndos } from '../../tables/apps/incomplete-undos.js';
import type { Journal } from '../../tables/journals/journal.js';
import { keepsEarlierRules } from '../../tables/journals/kept-rules.js';
import { StopFact } from '../../tables/runs/stop-facts.js';
import type { ShardState, Tables } from '../../tables/shard-state.js';
import { hasUndos, leftByChildren } from '../steps/child-work.js';

/** What only the code that ends a run knows. */
export interface Ending {
  readonly isExpired?: boolean;
  /** The report with which the run has succeeded. */
  readonly success?: ReportFields;
  /** An execution has reported that it has compensated. */
  readonly hasCompensated?: boolean;
  /** A cancel has stopped an attempt that had started. */
  readonly isInterrupted?: boolean;
  /** See `RunReport.refused_step`. */
  readonly refusedStep?: string;
}

/** Call this when a run with a journal has ended. Returns what its caller must know. */
export function settleWork(
  state: ShardState,
  row: number,
  journal: Journal,
  cause: number,
  how: Ending | undefined,
): ChildEnd {
  const { runs, relations, stopFacts, rules } = state;
  const leavesUndos = rules >= replayRulesStopping && hasUndos(journal);
  if (runs.state.get(row) === taskd.RunState.SUCCEEDED)
    return { outcome: 'succeeded', hasUndos: leavesUndos, hasLateTry: journal.marks?.hasLateTry ?? false };
  if (rules < replayRulesUndo) return { outcome: 'failed' };
  if (!runs.isDeadLetter(row)) stopFacts.remove(row, StopFact.BY_OTHERS);
  settleUndoing(state, row, journal, stopOf(state, row), how);
  if (stopFacts.has(row, StopFact.UNDO_INCOMPLETE)) noteIncompleteUndo(state, row, cause);
  if (runs.isDeadLetter(row) && runs.policyOf(row)?.ordered && childrenOf(state, row).length > 0)
    state.windDowns.beginOfDeadLetter(cause, row);
  if (stopFacts.has(row, StopFact.UNDO_INCOMPLETE)) return { outcome: 'incomplete' };
  const isUnknown = leavesUndos || (relations.callers.has(row) && hasUnknownOutcome(state, row, how));
  return { outcome: isUnknown ? 'unknown' : 'failed', hasUndos: leavesUndos };
}

/** Call this when a part has ended. If its undoing is incomplete, so is that of its parent. */
export function notePartEnd(state: Tables<'runs' | 'stopFacts' | 'rules'>, part: number, parent: number): void {
  const { runs, stopFacts } = state;
  if (!stopFacts.has(part, StopFact.UNDO_INCOMPLETE) || parent === 0 || !runs.isLive(parent)) return;
  if (!keepsEarlierRules(state, parent)) stopFacts.add(parent, StopFact.PART_INCOMPLETE);
}

/** True if `settleWork` must see the run's end, even if the run has no journal. */
export function answersForParts({ stopFacts }: Tables<'stopFacts'>, row: number): boolean {
  return stopFacts.has(row, StopFact.PART_INCOMPLETE);
}

/** Call this when an attempt has failed by its timeout. */
export function noteTimeout(
  { relations, stopFacts, rules }: Tables<'relations' | 'stopFacts' | 'rules'>,
  row: number,
): void {
  if (rules >= replayRulesUndo && relations.callers.has(row)) stopFacts.add(row, StopFact.HAD_TIMEOUT);
}

function settleUndoing(
  state: Tables<'runs' | 'journals' | 'stopFacts' | 'rules'>,
  row: number,
  journal: Journal,
  stop: RunStop,
  { hasCompensated = false, refusedStep }: Ending = {},
): void {
  const { runs, journals, stopFacts } = state;
  const { marks, undoing } = journal;
  if (undoing?.endsAttempt) runs.attempts.set(row, runs.attempts.get(row) + 1);
  if (undoing !== undefined && hasCompensated && !marks?.hasWork) stopFacts.add(row, StopFact.UNDONE);
  // After a failure, a refused step is no refund: the `catch` has already had an execution in which any step could begin.
  const mayBeRefund = marks === undefined || (state.rules >= replayRulesOutcomes && stop.cause !== 'failure');
  const refused =
    refusedStep &&
    mayBeRefund &&
    `${JSON.stringify(refusedStep)} was refused after the cancel: if it undoes work, give it cancellable: false`;
  const own = marks?.left(hasCompensated, undoing?.undoError);
  const byParts = answersForParts({ stopFacts }, row) && 'a part has left work behind, which its error names';
  const goesOn = undoing !== undefined && marks?.hasWork && runs.isDeadLetter(row);
  const namesOpenCalls = state.rules >= replayRulesCancels || !keepsEarlierRules(state, row);
  const byChildren = leftByChildren(journal, stop.isForced && namesOpenCalls);
  const cutOff = stop.isForced && !hasCompensated && cutOffSteps(journal, state.rules);
  const left = [own, refused, cutOff, ...byChildren, byParts, goesOn && 'a replay goes on undoing']
    .filter(Boolean)
    .join('; ');
  const isCutOff = marks === undefined && (stop.isForced || isUndoing(stop)) && !hasCompensated;
  if (left !== '' || (isCutOff && journal.length + journals.facts.restarts(row) > 0))
    stopFacts.setIncomplete(row, left);
}

/** Counts a run whose undoing is incomplete in its app. `causeAt` is the record that has ended it. */
function noteIncompleteUndo(
  { runs, queues, jobs, appendMs }: Tables<'runs' | 'queues' | 'jobs' | 'appendMs'>,
  row: number,
  causeAt: number,
): void {
  const { app, processor } = queues.of(row);
  const job = jobs.nameAt(runs.job.get(row));
  (app.incompleteUndos ??= new IncompleteUndos()).add({ run: runs.id.get(row), job, processor, causeAt, appendMs });
}

/**
 * True if a child that has just ended without success may have had an effect that nothing undoes. A child with marks
 * knows that. Any other is judged like a step: it has had no effect if it failed by itself.
 */
function hasUnknownOutcome(
  { runs, journals, stopFacts, relations }: Tables<'runs' | 'journals' | 'stopFacts' | 'relations'>,
  row: number,
  { isInterrupted = false }: Ending = {},
): boolean {
  // A part that has succeeded keeps its work.
  if ((relations.groups.get(row)?.created ?? 0) > 0) return true;
  if (journals.hasMarks(row)) return false;
  if (isInterrupted || runs.compensates(row)) return true;
  return stopFacts.has(row, StopFact.HAD_TIMEOUT) || runs.lost.get(row) + runs.stops.get(row) > 0;
}
