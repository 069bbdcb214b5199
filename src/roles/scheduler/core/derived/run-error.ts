/** Finds the record that has a run's latest error. */

import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Tables } from '../tables/shard-state.js';

const { RunState, StepKind } = taskd;
/** In `RunTable.failure`: the run is suspended, and none of its steps waits for a retry. That saves unpacking it again. */
const isFine = -1;

/** A run, and the offset of the record that has its latest error. */
export interface RunError {
  readonly run: number;
  readonly at: number;
}

/**
 * Returns the offset of the record with the run's latest error, if the run is a dead letter, or waits for another attempt
 * or for another try of a step or a late branch. Otherwise returns -1.
 */
export function errorOffsetOf({ runs, journals }: Tables<'runs' | 'journals'>, row: number): number {
  if (runs.isDeadLetter(row)) return runs.cause.get(row);
  if (!runs.isWaiting(row) || runs.isErased(row)) return -1;
  if (!journals.isSuspended(row)) {
    const hasFailed =
      runs.state.get(row) === RunState.RETRY_WAIT || (runs.attempts.get(row) > 0 && !journals.isResumed(row));
    return hasFailed ? runs.cause.get(row) : -1;
  }
  if (runs.failure.get(row) === isFine) return -1;
  const { waits, late } = journals.of(row)!;
  if (late?.errorAt !== undefined) return late.errorAt;
  const retry = [...(waits?.values() ?? [])].findLast(({ kind }) => kind === StepKind.STEP_KIND_RETRY);
  if (retry === undefined) runs.failure.set(row, isFine);
  return retry?.id ?? -1;
}
