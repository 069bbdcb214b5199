/**
 * A run whose journal has marks (see model/marks.ts) is *undone* whenever it can't succeed any more: after a cancel, at
 * its deadline, and after its last attempt. It waits until its children have ended, and then compensates as in
 * compensations.ts, with these differences:
 *
 * - Only OUTCOME_UNDONE completes it. A success doesn't count, and only a cancel with `force` cuts it off.
 * - A failed or lost execution uses no attempt, and the run keeps its places meanwhile.
 * - The time limit is for each execution, because the tries of an undo may take hours.
 * - The marks tell what it has left behind.
 */
import { withoutStack } from '../../../../base/error-text.js';
import { errorCopyLengthMax } from '../../../../base/limits.js';
import { MarkState } from '../../../../model/marks.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { errorLengthMax, tryDecode } from '../hot-records.js';
import { IncompleteUndos } from '../runs/incomplete-undos.js';
import { Trait } from '../runs/run-table.js';
import { StopFact } from '../runs/stop-facts.js';
import type { Tables } from '../shard-state.js';
import type { Journal, ReadonlyJournal, Undoing, Wait } from './journal.js';

const { RunState, StepKind } = taskd;

const undoErrorLengthMax = 300;

/** Why a run is undone, and how it ends afterwards. */
export type UndoCause = Pick<Undoing, 'state' | 'error'> & Partial<Pick<Undoing, 'errorCopy' | 'endsAttempt'>>;

/** What only the code that ends a run knows. */
export interface Ending {
  readonly isExpired?: boolean;
  /** The run has succeeded with `RunMachine.report`. */
  readonly isReported?: boolean;
  /** An execution has reported that it has compensated. */
  readonly hasCompensated?: boolean;
  /** A cancel has stopped an attempt that had started. */
  readonly isInterrupted?: boolean;
}

export const openCalls = ({ waits }: ReadonlyJournal): Readonly<Wait>[] =>
  [...(waits?.values() ?? [])].filter(({ kind }) => kind === StepKind.STEP_KIND_CALL);

export function newUndoing(journal: ReadonlyJournal, cause: UndoCause, since: number): Undoing {
  const { state, error, errorCopy = '', endsAttempt = false } = cause;
  const calls = openCalls(journal).flatMap(({ name, isSpared }) => (isSpared ? [] : name));
  const progress = { cancelled: [], hasWorked: false, undoError: '', failures: 0 };
  return { state, error, errorCopy, endsAttempt, since, calls, ...progress };
}

/** The error of an encoded RunReport. */
export function errorsIn(report: Uint8Array): Pick<Undoing, 'error' | 'errorCopy'> {
  const { error = '', errorCopy = '' } = tryDecode(taskd.RunReport, report) ?? {};
  return { error: error.slice(0, errorLengthMax), errorCopy: errorCopy.length <= errorCopyLengthMax ? errorCopy : '' };
}

/** Call this for each entry that a worker stores while the run is undone. */
export function noteUndoingStep(undoing: Undoing, step: taskd.Step, id: number): void {
  if (step.isCancel) undoing.cancelled.push(step.closes ?? id);
  else if (step.undoes == null) undoing.hasWorked ||= !step.isStatus && step.repliesTo == null;
  else if (step.kind === StepKind.STEP_KIND_FAILURE)
    undoing.undoError = withoutStack(step.error)
      .slice(0, undoErrorLengthMax)
      .replace(/[\ud800-\udbff]$/, '');
  undoing.failures = 0;
}

/** True for a dead letter whose replay only goes on undoing its marked steps. */
export function isHalfUndone(
  { runs, journals, stopFacts }: Tables<'runs' | 'journals' | 'stopFacts'>,
  dead: number,
): boolean {
  return runs.hasTrait(dead, Trait.COMPENSATES) && journals.hasMarks(dead) && !stopFacts.has(dead, StopFact.UNDONE);
}

/** True if a run that has failed for good has marked work, or children beside its marks. */
export function needsUndoing({ journals, calls }: Tables<'journals' | 'calls'>, row: number): boolean {
  if (!journals.hasMarks(row)) return false;
  const { marks, waits } = journals.of(row)!;
  return marks!.hasWork || [...(waits?.keys() ?? [])].some((id) => calls.open.has(id));
}

/** The state in which a cancelled run ends. */
export function stoppedState({ runs, stopFacts }: Tables<'runs' | 'stopFacts'>, row: number): taskd.RunState {
  const isOverdue = stopFacts.has(row, StopFact.OVERDUE) && !runs.hasTrait(row, Trait.FINAL_CANCEL);
  return isOverdue ? RunState.TIMED_OUT : RunState.CANCELLED;
}

/** The state in which a run ends after OUTCOME_UNDONE. */
export function undoneState({ runs, journals }: Tables<'runs' | 'journals'>, row: number): taskd.RunState {
  const { marks, undoing } = journals.of(row)!;
  if (runs.hasTrait(row, Trait.FINAL_CANCEL)) return RunState.CANCELLED;
  return marks!.withState(MarkState.UNDO_FAILED).length > 0 ? RunState.DEAD : undoing!.state;
}

/** Call this when a run with a journal has ended without success. Notes whether it has left work behind. */
export function settleUndoing(
  { runs, journals, stopFacts }: Tables<'runs' | 'journals' | 'stopFacts'>,
  row: number,
  journal: Journal,
  { hasCompensated = false }: Ending = {},
): void {
  const { marks, undoing } = journal;
  if (undoing?.endsAttempt) runs.attempts.set(row, runs.attempts.get(row) + 1);
  if (undoing !== undefined && hasCompensated && !marks?.hasWork) stopFacts.add(row, StopFact.UNDONE);
  if (marks === undefined) {
    const isCutOff = runs.hasTrait(row, Trait.FINAL_CANCEL | Trait.COMPENSATES) && !hasCompensated;
    if (isCutOff && journal.length + journals.facts.restarts(row) > 0) stopFacts.setIncomplete(row, '');
    return;
  }
  const left = marks.left(hasCompensated, undoing?.undoError);
  if (left === '') return;
  const goesOn = undoing !== undefined && marks.hasWork && runs.isDeadLetter(row);
  stopFacts.setIncomplete(row, goesOn ? `${left}; a replay goes on undoing` : left);
}

/** Counts a run whose undoing is incomplete in its app. `causeAt` is the record that has ended it. */
export function noteIncompleteUndo(
  { runs, queues, jobs, appendMs }: Tables<'runs' | 'queues' | 'jobs' | 'appendMs'>,
  row: number,
  causeAt: number,
): void {
  const { app, processor } = queues.of(row);
  const job = jobs.nameAt(runs.job.get(row));
  (app.incompleteUndos ??= new IncompleteUndos()).add({ run: runs.id.get(row), job, processor, causeAt, appendMs });
}

/** True if an erased run that still stops its attempt leaves work behind. It can store no further step. */
export function isCutOffByErasure({ runs, journals }: Tables<'runs' | 'journals'>, row: number): boolean {
  if (!runs.isErased(row) || !runs.isLive(row)) return false;
  if (journals.hasMarks(row)) return journals.of(row)!.marks!.left(false) !== '';
  return journals.hasEntries(row) || journals.facts.restarts(row) > 0;
}

/**
 * True if a child that has just ended without success may have had an effect that nothing undoes. A child with marks
 * knows that. Any other is judged like a step: it has had no effect if it failed by itself.
 */
export function hasUnknownOutcome(
  { runs, journals, stopFacts, relations }: Tables<'runs' | 'journals' | 'stopFacts' | 'relations'>,
  row: number,
  { isInterrupted = false }: Ending = {},
): boolean {
  // A part that has succeeded keeps its work.
  if ((relations.groups.get(row)?.created ?? 0) > 0) return true;
  if (journals.hasMarks(row)) return false;
  if (isInterrupted || runs.hasTrait(row, Trait.COMPENSATES)) return true;
  return stopFacts.has(row, StopFact.HAD_TIMEOUT) || runs.lost.get(row) + runs.stops.get(row) > 0;
}
