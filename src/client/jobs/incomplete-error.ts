import { ErrorCode, TaskdError } from '../../base/errors.js';
import { shareClass } from '../../base/package-copies.js';
import type { BulkProgress } from '../../model/generated/answers/outcomes.js';

const namedRunsMax = 100;

/**
 * An erasure or a bulk action has done what it could, but has left runs, or may have missed some. Its `code` is CONFLICT.
 * The message names each cause, and what to do before you repeat the call.
 */
export class IncompleteError extends TaskdError {
  /** The ids of the runs that were busy, still undo their steps, or have `isUndoIncomplete`. */
  readonly left: readonly string[];
  /** For a bulk action: what `apply` has done. The selected runs that are neither `done` nor `skipped` remain. */
  readonly progress: BulkProgress | undefined;
  /** The message without the counts. @internal */
  readonly problem: string;

  /** @internal */
  constructor(problem: string, left: readonly string[], progress?: BulkProgress) {
    const counts = progress && `. Done: ${progress.done} of ${progress.total}, skipped: ${progress.skipped}`;
    super(ErrorCode.CONFLICT, problem + (counts ?? ''));
    this.problem = problem;
    this.left = left;
    this.progress = progress;
  }
}
shareClass('IncompleteError', IncompleteError);

/** Why an action is not complete. @internal */
export interface Gaps {
  /** The runs that were spared, because they still undo their steps, or do that for a caller. */
  readonly undoing?: readonly string[];
  /** The runs that were spared, because they have `isUndoIncomplete`. */
  readonly notUndone?: readonly string[];
  /** The runs that were executing, and may meet the conditions again. */
  readonly busy?: readonly string[];
  /** The tasks of the runs that still wait for their labels or key. */
  readonly missedTasks?: readonly string[];
  /** No gap, but a later erasure no longer selects these runs, so the error names them. */
  readonly undoIncomplete?: readonly string[] | undefined;
}

/** Throws an `IncompleteError` if there is a gap. `summary` says which action is not complete. @internal */
export function checkComplete(summary: string, gaps: Gaps, progress?: BulkProgress): void {
  const { undoing = [], notUndone = [], busy = [], missedTasks = [], undoIncomplete = [] } = gaps;
  const causes = [
    undoing.length > 0 &&
      `because it would cut off the undoing of ${named(undoing)}: repeat it later, or with force to skip that undoing`,
    notUndone.length > 0 &&
      `because the undoing of ${named(notUndone)} is incomplete, and only the stored steps tell what is left: finish it by a replay, ` +
        'or by hand and then repeat the erasure with withUndoIncomplete (taskctl: --with-undo-incomplete)',
    busy.length > 0 &&
      `because these runs were busy, and may meet the conditions again: ${named(busy)}: repeat it later`,
    missedTasks.length > 0 &&
      `because no worker has computed the labels and keys of some runs of ${missedTasks.join(', ')} yet: ` +
        'start the workers of these tasks, and repeat it',
  ].filter(Boolean);
  if (causes.length === 0) return;
  const note = undoIncomplete.length === 0 ? '' : `. Erased with an incomplete undoing: ${named(undoIncomplete)}`;
  const problem = `${summary}, ${causes.join('. Also ')}${note}`;
  throw new IncompleteError(problem, [...undoing, ...notUndone, ...busy], progress);
}

function named(ids: readonly string[]): string {
  const more = ids.length > namedRunsMax ? ` and ${ids.length - namedRunsMax} more` : '';
  return ids.slice(0, namedRunsMax).join(', ') + more;
}
