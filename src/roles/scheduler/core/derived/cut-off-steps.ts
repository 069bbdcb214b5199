/**
 * The steps without an undo that `force` cuts off in a run with marks. The marks don't know them, but each may be a refund
 * in a `catch`, or the sleep before one.
 */
import { named } from '../../../../model/marks.js';
import { replayRulesCancels } from '../../../../model/replay-rules.js';
import type { ReadonlyJournal } from '../tables/journals/journal.js';
import { goesOnAfterCancel } from '../tables/relations/compensations.js';

/** Returns a sentence that names them, or ''. child-work.ts names the open calls. */
export function cutOffSteps(journal: ReadonlyJournal, rules: number): string {
  if (journal.marks === undefined || rules < replayRulesCancels) return '';
  const text = named(unfinishedSteps(journal, rules), (names) => `cut off: ${names}`);
  // The wait is over, but no code has gone on from it.
  return text === '' && journal.isLimitStopped ? 'cut off: the steps after a wait with cancellable: false' : text;
}

export function unfinishedSteps(journal: ReadonlyJournal, rules: number): { readonly name: string }[] {
  if (journal.marks === undefined) return [];
  const waits = [...(journal.waits?.values() ?? [])].filter((wait) => goesOnAfterCancel(wait, rules));
  return [...stepsAwaitingRetry(journal), ...waits];
}

/** The steps without a mark whose last entry is a RETRY. Its wait is still open, or its time has closed it. */
function stepsAwaitingRetry(journal: ReadonlyJournal): { readonly name: string }[] {
  const { tries, marks, waits, undoing } = journal;
  if (tries === undefined) return [];
  const entries = Array.from({ length: journal.length }, (_, index) => journal.at(index));
  const own = new Set(entries.flatMap(({ at, closes }) => (closes < 0 ? at : [])));
  const cancelled = new Set(undoing?.cancelled);
  // A CANCEL that closes a wait is also an entry of its own.
  const due = new Set(entries.flatMap(({ at, closes }) => (own.has(at) || cancelled.has(closes) ? [] : closes)));
  const isRetry = (id: number): boolean => waits?.get(id) !== undefined || due.has(id);
  // While marked work is left, a step from after this offset may be its undo. The marks name that work already.
  const undosFrom = undoing !== undefined && marks!.hasWork ? undoing.since : Number.POSITIVE_INFINITY;
  return [...tries].flatMap(([name, ids]) =>
    !marks!.has(name) && ids[0]! < undosFrom && isRetry(ids.at(-1)!) ? { name } : [],
  );
}
