/** How a run of a unit test ends after its undoing. The scheduler has the same rules. */
import { errorLine } from '../../base/error-text.js';
import { incompleteUndoError } from '../../model/marks.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Report } from '../attempts/report.js';
import type { MemoryJournal } from './memory-journal.js';

/** How an execution has ended. `error` is what the processor threw. @internal */
export interface Ending {
  readonly report: Report;
  readonly error?: unknown;
  readonly isUndoIncomplete?: boolean;
}

/** `cause` is why the undoing has begun. `hasTried` is as in `Marks.left`. @internal */
export function undoneEnding(cause: Ending, { marks, entries }: MemoryJournal, hasTried: boolean): Ending {
  const failed = entries.findLast(({ step }) => step.undoes != null && step.kind === taskd.StepKind.STEP_KIND_FAILURE);
  const left = marks.left(hasTried, errorLine(failed?.step.error ?? ''));
  if (left === '') return { ...cause, isUndoIncomplete: false };
  const text = incompleteUndoError(left, cause.report.error ?? '');
  const incomplete = { isUndoIncomplete: true, error: new Error(text, { cause: cause.error }) };
  if (failed === undefined) return { ...incomplete, report: { ...cause.report, error: text } };
  return { ...incomplete, report: { outcome: taskd.Outcome.OUTCOME_FAILED, error: text, nonRetryable: true } };
}
