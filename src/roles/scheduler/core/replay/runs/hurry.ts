import { taskd } from '../../../../../net/wire/generated/messages.js';
import { beginDeadlines } from '../../tables/deadlines/finish-deadlines.js';
import { Flag, Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import { cutLateDelay } from '../steps/late-failures.js';
import type { RunWaiting } from '../waiting/run-waiting.js';

const { RunState, StepKind } = taskd;

/**
 * RunHurry: makes a run due that waits for its start time or for a retry, also of a step. If it is due, ends the
 * throttles that hold it. Returns why that is impossible, or ''. The answer doesn't depend on whether the owner has
 * made the run READY, because the log doesn't say so.
 */
export function hurry(
  state: Tables<
    'runs' | 'journals' | 'deadlines' | 'finishDeadlines' | 'pastAttempts' | 'throttles' | 'relations' | 'observer'
  >,
  waiting: RunWaiting,
  run: number,
  appendMs: number,
): string {
  const { runs, journals, relations, pastAttempts } = state;
  const row = runs.find(run);
  if (row === 0 || !runs.isLive(row)) return 'it has ended';
  if (runs.isLeased(row)) return 'a worker has it already';
  if (runs.hasFlag(row, Flag.INVALID)) return 'it is invalid, and will be refused';
  if (journals.isSuspended(row)) return hurrySteps(state, row, appendMs);
  if (relations.groups.has(row) && runs.due.get(row) <= appendMs) return 'it has begun, with its parts';
  if (runs.due.get(row) <= appendMs) return state.throttles.hurry(row) ? '' : 'it is due already';
  runs.due.set(row, appendMs);
  if (runs.cause.get(row) >= 0) pastAttempts.retries(row, appendMs);
  else if (runs.started.get(row) === 0) beginDeadlines(state, row, appendMs, 'log');
  if (runs.state.get(row) !== RunState.READY && !runs.hasFlag(row, Flag.PARKED) && !runs.hasPlace(row, Place.HELD)) {
    waiting.stopWaiting(row);
    waiting.due(row);
  }
  return '';
}

/** Makes the retries of a suspended run's steps and late branch due. The owner then writes a StepDue for each, as usual. */
function hurrySteps({ journals, observer }: Tables<'journals' | 'observer'>, row: number, appendMs: number): string {
  const journal = journals.edit(row)!;
  if (journal.mismatch !== undefined) return "its workers' code doesn't fit its steps";
  const retries = [...journal.waits!.values()].filter(({ kind }) => kind === StepKind.STEP_KIND_RETRY);
  const hasDelay = cutLateDelay({ observer }, row, journal, appendMs);
  if (retries.length === 0 && !hasDelay) return 'it waits in one of its steps';
  for (const wait of retries) {
    observer?.waitTimers.disarm(row, wait);
    wait.dueMs = Math.min(wait.dueMs, appendMs);
    observer?.waitTimers.arm(row, wait);
  }
  return '';
}
