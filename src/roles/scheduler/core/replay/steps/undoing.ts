/**
 * A run whose journal has marks (see model/marks.ts) is *undone* whenever it can't succeed any more: after a cancel, at
 * its deadline, and after its last attempt. It waits until its children have ended, and then compensates as in
 * run-stop.ts, with these differences:
 *
 * - Only OUTCOME_UNDONE completes it. A success doesn't count, and only a cancel with `force` cuts it off.
 * - A failed or lost execution uses no attempt, and the run keeps its places meanwhile.
 * - The time limit is for each execution, because the tries of an undo may take hours.
 * - The marks say which work is not undone when the run ends.
 */
import { withoutStack } from '../../../../../base/error-text.js';
import { errorCopyLengthMax } from '../../../../../base/limits.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { errorLengthMax, tryDecode } from '../../formats/hot-records.js';
import type { ReadonlyJournal, Undoing, Wait } from '../../tables/journals/journal.js';
import type { Tables } from '../../tables/shard-state.js';

const { StepKind } = taskd;

const undoErrorLengthMax = 300;

/** Why a run is undone, and how it ends afterwards. */
export type UndoCause = Pick<Undoing, 'state' | 'error'> & Partial<Pick<Undoing, 'errorCopy' | 'endsAttempt'>>;

export const openCalls = ({ waits }: ReadonlyJournal): Readonly<Wait>[] =>
  [...(waits?.values() ?? [])].filter(({ kind }) => kind === StepKind.STEP_KIND_CALL);

export function newUndoing(journal: ReadonlyJournal, cause: UndoCause, since: number): Undoing {
  const { state, error, errorCopy = '', endsAttempt = false } = cause;
  const calls = openCalls(journal).flatMap(({ name, isUncancellable }) => (isUncancellable ? [] : name));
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

/** True if a run that has failed for good has marked work, or has marks and unfinished children. */
export function needsUndoing({ journals, calls }: Tables<'journals' | 'calls'>, row: number): boolean {
  if (!journals.hasMarks(row)) return false;
  const { marks, waits } = journals.of(row)!;
  return marks!.hasWork || [...(waits?.keys() ?? [])].some((id) => calls.open.has(id));
}
