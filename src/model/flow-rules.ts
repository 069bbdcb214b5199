/** Which requests of a flow are refused. The library of Node.js and the HTTP API both apply these rules. */
import { invalid } from '../base/errors.js';
import { shown } from '../base/options.js';
import type { RunStep } from './steps.js';

/** A step, wait or call of a cancelled run that has no outcome. */
export interface OpenWork {
  readonly kind: RunStep['kind'];
  /** For a call, sleep or wait that has begun, as its entry says: older code may have stored that, and the scheduler goes by it. */
  readonly isCancellable: boolean;
  readonly hasUndo: boolean;
  /** The id of its first entry. 0 if it has none. */
  readonly firstId: number;
}

/** True if no cancellable step or call may begin in this execution of a cancelled run. See `JournalHead`. */
export function isStrict(head: { readonly isUndoing?: boolean; readonly beginsStepsAfterCancel?: boolean }): boolean {
  return head.isUndoing === true || head.beginsStepsAfterCancel !== true;
}

/** True if the work begins or goes on in a cancelled run. */
export function outlastsCancel({ kind, isCancellable, hasUndo, firstId }: OpenWork): boolean {
  if (isCancellable) return false;
  // Nothing may begin that would need an undo, not even a step's next try. A child that exists only goes on.
  return !hasUndo || (kind === 'call' && firstId > 0);
}

/**
 * True if the work gets the cancel instead of beginning or going on. Unless it outlasts the cancel, it may not wait for a
 * time or a signal, or go on with a child or with tries from before. `cancelId` is as in `JournalReader`. `isStrict`: it may not
 * begin steps and calls either.
 */
export function cancelRefuses(work: OpenWork, cancelId: number, isStrict: boolean): boolean {
  if (outlastsCancel(work)) return false;
  if (work.kind === 'sleep' || work.kind === 'waitFor' || work.hasUndo) return true;
  return work.firstId === 0 ? isStrict : cancelId === 0 || work.firstId < cancelId;
}

/** Throws INVALID if the execution has used this name. For a reply, `repliedWait` is the name of its signal's wait. */
export function checkUnusedName(used: { has(name: string): boolean }, name: string, repliedWait?: string): void {
  if (!used.has(name)) return;
  if (repliedWait !== undefined)
    throw invalid(`reply was called twice for the message of ${shown(repliedWait)}: call it once`);
  throw invalid(`the name ${shown(name)} is used twice in this run: in a loop, add the item's id or index to the name`);
}

/** The error for a name that an earlier execution has used for another kind of work. */
export function otherKind(name: string, stored: RunStep['kind'], kind: RunStep['kind']): Error {
  const problem = `this run has stored ${shown(name)} as a ${stored}, but the code uses the name for a ${kind}`;
  return invalid(`${problem}: give the ${kind} another name`);
}

/** Throws INVALID if a new wait for these signals has a rival. `openWaitFor` returns the name of a signal's open wait. */
export function checkNoRival(signals: readonly string[], openWaitFor: (signal: string) => string | undefined): void {
  for (const signal of signals) {
    const rival = openWaitFor(signal);
    if (rival === undefined) continue;
    const problem = `the signal ${shown(signal)} is used twice at the same time, because the wait ${shown(rival)} is still open`;
    throw invalid(
      `${problem}: if it has lost a race, cancel it first. To wait for several at once, give each its own "about"`,
    );
  }
}
