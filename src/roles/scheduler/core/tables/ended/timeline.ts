import type { Entry, Signal } from '../journals/journal.js';
import type { Journals } from '../journals/journals.js';
import type { FailedAttempt, PastAttempts } from './past-attempts.js';

/** A copy of what a run has besides its fields. The history stores it for each ended run. */
export interface Timeline {
  readonly entries: readonly Entry[];
  readonly inbox: readonly Signal[];
  readonly attempts: readonly FailedAttempt[];
  /** True if the run has had a journal, which was removed to make room. */
  readonly isForgotten: boolean;
}

/** Returns the run's own timeline, never that of its replay. Returns undefined if it is empty. */
export function timelineOf(
  { journals, pastAttempts }: { readonly journals: Journals; readonly pastAttempts: PastAttempts },
  row: number,
): Timeline | undefined {
  const journal = journals.of(row);
  const attempts = pastAttempts.of(row);
  const isForgotten = journals.forgotten.get(row) === 1;
  if (!journal?.length && journal?.inbox === undefined && attempts.length === 0 && !isForgotten) return undefined;
  const entries = Array.from({ length: journal?.length ?? 0 }, (_, index) => journal!.at(index));
  return { entries, inbox: [...(journal?.inbox ?? [])], attempts, isForgotten };
}
