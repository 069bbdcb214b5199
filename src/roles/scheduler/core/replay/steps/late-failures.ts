/**
 * A *late failure* is the failure or loss of a branch that was still at work outside steps when its run was suspended. The
 * run executes again at once after the first, and after growing delays from then on. It never fails because of them: the
 * branch may only be a timer that the code has forgotten to clear. Needs `replayRulesUndo`.
 */
import { doubledMs } from '../../../../../base/doubling.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Journal, WaitTimes } from '../../tables/journals/journal.js';
import type { Tables } from '../../tables/shard-state.js';

const lateDelayMsMin = 1_000;
export const lateDelayMsMax: number = 6 * 3_600_000;
/** A wait that ends at most this long after a delay replaces it. An execution lingers for such a wait, so a timer could fail it. */
const soonMs = 2_000;

type State = Tables<'runs' | 'observer'>;

/** Applies a RunWoken with a `busy_ms` of 0. Returns false if it repeats an earlier one. */
export function countLateFailure(
  state: State,
  row: number,
  journal: Journal,
  { token, error }: taskd.RunWoken,
  record: { readonly offset: number; readonly appendMs: number },
): boolean {
  const before = journal.late;
  if (before !== undefined && token <= before.token) return false;
  forgetLateFailures(state, row, journal);
  if (before === undefined) {
    journal.late = { count: 1, token, errorAt: undefined, delay: undefined };
    return true;
  }
  const { offset: id, appendMs: sinceMs } = record;
  const dueMs = sinceMs + doubledMs(lateDelayMsMin, lateDelayMsMax, before.count - 1);
  const endsSoon = (wait: WaitTimes): boolean => wait.dueMs >= dueMs && wait.dueMs <= dueMs + soonMs;
  const delay = [...(journal.waits?.values() ?? [])].some(endsSoon) ? undefined : { id, sinceMs, dueMs };
  journal.late = { count: before.count + 1, token, errorAt: error === '' ? before.errorAt : id, delay };
  if (delay !== undefined) state.observer?.waitTimers.arm(row, delay);
  state.runs.failure.set(row, 0);
  state.runs.watches.touch(row);
  return true;
}

/** Ends the journal's delay at `dueMs` at the latest. Without `dueMs`, removes it. Returns false if there is none. */
export function cutLateDelay({ observer }: Tables<'observer'>, row: number, journal: Journal, dueMs?: number): boolean {
  const before = journal.late?.delay;
  if (before === undefined) return false;
  observer?.waitTimers.disarm(row, before);
  const delay = dueMs === undefined ? undefined : { ...before, dueMs: Math.min(before.dueMs, dueMs) };
  journal.late = { ...journal.late!, delay };
  if (delay !== undefined) observer?.waitTimers.arm(row, delay);
  return true;
}

export function forgetLateFailures(state: State, row: number, journal: Journal): void {
  if (journal.late === undefined) return;
  cutLateDelay(state, row, journal);
  journal.late = undefined;
}
