/**
 * Drops steps from the journal of a dead letter, so that its replay does them again. A step is known here by the id of its
 * first entry, and its other entries are dropped or kept with that one.
 */
import type { Entry, Journal, ReadonlyJournal } from '../../tables/journals/journal.js';

/** Returns the id of the step that has the entry `id`, or undefined if no step has such an entry. */
export function stepWith(journal: ReadonlyJournal, id: number): number | undefined {
  const stepOf = stepFinder(journal);
  for (let index = 0; index < journal.length; index++) {
    const entry = journal.at(index);
    if (entry.at === id && entry.closes < 0) return stepOf(entry);
  }
  return undefined;
}

/** Like `stepWith`, for entries that close no wait. */
export function stepsWith(journal: ReadonlyJournal, ids: readonly number[]): Set<number> {
  const stepOf = stepFinder(journal);
  return new Set(ids.map((at) => stepOf({ at, closes: -1, appendMs: 0 })));
}

/**
 * Returns the ids of the steps that the last report asks to do again. Leaves out open waits, and calls that began before a
 * replay from a step. Such a call would get another origin, and so a new child with new keys.
 */
export function stepsToRedo(journal: Journal): Set<number> {
  const stepOf = stepFinder(journal);
  const named = new Set(journal.redoSteps);
  const failed = new Set(journal.failedCalls);
  for (const id of journal.redoIfFailed ?? []) if (failed.has(id)) named.add(id);
  const originSince = journal.formerRuns?.includes(journal.originRun) ? journal.originRun : 0;
  const steps = new Set<number>();
  const waits = new Set(journal.waits?.keys());
  for (let index = 0; index < journal.length; index++) {
    const entry = journal.at(index);
    if (entry.closes < 0 && named.has(entry.at)) steps.add(stepOf(entry));
    else if (entry.closes >= 0 && entry.closes < originSince) waits.add(entry.closes);
  }
  for (const ids of journal.tries?.values() ?? []) waits.delete(ids[0]!);
  for (const id of waits) steps.delete(id);
  return steps;
}

/**
 * Returns the ids of the steps whose wait was closed by a CANCEL that `isDropped` accepts. They must be dropped with it, because
 * the replay's code has not cancelled them yet.
 */
export function stepsCancelledBy(journal: ReadonlyJournal, isDropped: (step: number) => boolean): Set<number> {
  const stepOf = stepFinder(journal);
  const dropped = new Set<number>();
  const steps = new Set<number>();
  for (let index = 0; index < journal.length; index++) {
    const entry = journal.at(index);
    // Only a CANCEL is an entry of its own, and also closes another one's wait.
    if (entry.closes < 0 && isDropped(entry.at)) dropped.add(entry.at);
    else if (entry.closes >= 0 && entry.closes !== entry.at && dropped.has(entry.at)) steps.add(stepOf(entry));
  }
  return steps;
}

/**
 * Drops the steps whose id `isDropped` accepts. The signals that they have taken return to the inbox. Returns the ids
 * of their open waits, which must have no timers.
 */
export function dropSteps(journal: Journal, isDropped: (step: number) => boolean): number[] {
  const stepOf = stepFinder(journal);
  const waits = [...(journal.waits?.keys() ?? [])];
  const closers = new Set<number>();
  journal.removeEntries((entry) => {
    if (!isDropped(stepOf(entry))) return false;
    if (entry.closes >= 0) closers.add(entry.at);
    else journal.steps--;
    return true;
  });
  for (const [name, ids] of journal.tries ?? []) if (isDropped(ids[0]!)) journal.tries!.delete(name);
  journal.leftCalls = journal.leftCalls?.filter(({ id }) => !isDropped(id));
  if (journal.leftCalls?.length === 0) journal.leftCalls = undefined;
  journal.keptCalls = journal.keptCalls?.filter((id) => !isDropped(id));
  if (journal.keptCalls?.length === 0) journal.keptCalls = undefined;
  journal.marks?.drop(isDropped);
  if (journal.marks?.size === 0) journal.marks = undefined;
  const returned = journal.taken?.filter(({ at }) => closers.has(at)) ?? [];
  if (returned.length > 0) {
    journal.taken = journal.taken!.filter(({ at }) => !closers.has(at));
    journal.inbox = [...returned, ...(journal.inbox ?? [])].sort((a, b) => a.at - b.at);
  }
  return waits.filter((id) => !journal.waits?.has(id));
}

/** Returns a function that gives the id of an entry's step. */
function stepFinder({ tries }: ReadonlyJournal): (entry: Entry) => number {
  const firstTries = new Map<number, number>();
  for (const ids of tries?.values() ?? []) for (const id of ids) firstTries.set(id, ids[0]!);
  return ({ at, closes }) => {
    const id = closes < 0 ? at : closes;
    return firstTries.get(id) ?? id;
  };
}
