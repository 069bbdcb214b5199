/** Records in a caller the work that its children have not undone. A call with an undo has a mark for that: see model/marks.ts. */
import { type ChildEnd, named } from '../../../../../model/marks.js';
import type { ReadonlyJournal } from '../../tables/journals/journal.js';
import { keepsEarlierRules } from '../../tables/journals/kept-rules.js';
import type { Tables } from '../../tables/shard-state.js';
import { openCalls } from './undoing.js';

type State = Tables<'journals' | 'stopFacts' | 'rules'>;

/** Call this before the call's wait is closed. */
export function noteChildEnd(state: State, caller: number, id: number, end: ChildEnd): void {
  const journal = state.journals.ensure(caller);
  const wait = journal.waits?.get(id);
  journal.marks?.childEnded(id, end, wait?.name);
  if (wait?.keepsWork && end.outcome === 'succeeded') (journal.keptCalls ??= []).push(id);
  const isIncomplete = end.outcome === 'incomplete';
  if (wait === undefined || !(isIncomplete || (end.hasUndos && !wait.keepsWork))) return;
  if (journal.marks?.has(wait.name) || keepsEarlierRules(state, caller)) return;
  // A cancelled call may learn of its child's end twice.
  if (journal.leftCalls?.at(-1)?.id !== id) (journal.leftCalls ??= []).push({ id, name: wait.name, isIncomplete });
}

/** See `ChildEnd.hasUndos`. */
export function hasUndos({ marks, leftCalls }: ReadonlyJournal): boolean {
  return marks?.hasWork === true || (leftCalls?.some(({ isIncomplete }) => !isIncomplete) ?? false);
}

/**
 * The calls of an unsuccessful run whose children have left work behind. A run without marks doesn't undo its own work,
 * so it isn't expected to undo that of a child that has succeeded.
 * `isCutOff`: `force` has ended the run, so it never learns how its open calls end.
 */
export function callsLeft(
  journal: ReadonlyJournal,
  isCutOff: boolean,
): Record<'incomplete' | 'undoable', readonly { readonly name: string }[]> {
  const { marks, leftCalls = [] } = journal;
  const open = isCutOff && marks !== undefined ? openCalls(journal).filter(({ name }) => !marks.has(name)) : [];
  const incomplete = [...leftCalls.filter(({ isIncomplete }) => isIncomplete), ...open];
  const undoable = marks === undefined ? [] : leftCalls.filter(({ isIncomplete }) => !isIncomplete);
  return { incomplete, undoable };
}

/** Like `callsLeft`, as sentences. */
export function leftByChildren(journal: ReadonlyJournal, isCutOff: boolean): string[] {
  const { incomplete, undoable } = callsLeft(journal, isCutOff);
  return [
    named(incomplete, (names) => `the outcome of ${names} is unknown`),
    named(undoable, (names) => `the child of ${names} is not undone: give the call an undo, or keep: true`),
  ];
}
