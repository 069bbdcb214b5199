/** How a run of a unit test ends after its undoing. The scheduler has the same rules. */
import { incompleteUndoError, MarkState, type Marks } from '../../model/marks.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Ending } from './test-run.js';

/** `cause` is why the undoing has begun. `hasTried` is as in `Marks.left`. @internal */
export function undoneEnding(cause: Ending, marks: Marks, hasTried: boolean): Ending {
  const left = marks.left(hasTried);
  if (left === '') return { ...cause, isUndoIncomplete: false };
  const text = incompleteUndoError(left, cause.report.error ?? '');
  const incomplete = { isUndoIncomplete: true, error: new Error(text, { cause: cause.error }) };
  if (marks.withState(MarkState.UNDO_FAILED).length === 0)
    return { ...incomplete, report: { ...cause.report, error: text } };
  return { ...incomplete, report: { outcome: taskd.Outcome.OUTCOME_FAILED, error: text, nonRetryable: true } };
}
