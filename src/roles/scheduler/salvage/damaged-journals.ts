/**
 * What a gap in the log means for runs with steps. The repair keeps every entry that it can read, and lists each run that
 * may lack some:
 *
 * - A gap after the checkpoint leaves no trace in a journal. So every run that may have executed in it is listed, and goes on.
 * - If a journal refers to a lost record, the step is known to be lost. The run is listed and becomes a dead letter.
 */
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Journal, ReadonlyJournal } from '../core/tables/journals/journal.js';

const { StepKind } = taskd;

/** True if the run is suspended, and nothing that it waits for can have happened by `untilMs`. */
export function sleepsThrough(journal: ReadonlyJournal | undefined, untilMs: number): boolean {
  if (!journal?.isSuspended || journal.mismatch !== undefined) return false;
  return [...journal.waits!.values()].every(({ kind, dueMs }) => kind !== StepKind.STEP_KIND_WAIT && dueMs > untilMs);
}

/** Removes what can't be read from the journal of an ended run. A wait and the entry that closes it go together. */
export function dropUnreadable(journal: Journal, isGone: (offset: number) => boolean): void {
  const waits = new Set<number>();
  for (let index = 0; index < journal.length; index++) {
    const { at, closes } = journal.at(index);
    if (isGone(at)) waits.add(closes < 0 ? at : closes);
  }
  journal.removeEntries(({ at, closes }) => waits.has(at) || waits.has(closes));
  journal.filterInbox(({ at }) => !isGone(at));
}
