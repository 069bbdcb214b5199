/**
 * The rules that make each execution of a flow take the same branches: which requests are refused, the order of outcomes,
 * whether a run has passed a place in its code, and what a replay redoes. The library applies them to what it observes, and
 * the HTTP API to what its workers say.
 */
import { invalid } from '../base/errors.js';
import { shown } from '../base/options.js';
import { taskd } from '../net/wire/generated/messages.js';
import { isCatchUp } from './past-check.js';
import type { RunStep } from './steps.js';

type Step = taskd.Step.$Properties;

/** A step, wait or call of a cancelled run that has no outcome. */
export interface OpenWork {
  readonly kind: RunStep['kind'];
  /** For a call that has begun, as its entry says: older code may have stored that, and the scheduler goes by it. */
  readonly isCancellable: boolean;
  readonly hasUndo: boolean;
  /** The id of its first entry. 0 if it has none. */
  readonly firstId: number;
}

/** True if no cancellable step or call may begin in this execution of a cancelled run. See `JournalHead`. */
export function isStrict(head: { readonly isUndoing?: boolean; readonly beginsStepsAfterCancel?: boolean }): boolean {
  return head.isUndoing === true || head.beginsStepsAfterCancel !== true;
}

/** True if the work goes on whatever the cancel refuses, so that the code gets the cancel only after its end. */
export function outlastsCancel({ kind, isCancellable, hasUndo, firstId }: OpenWork): boolean {
  if (isCancellable || kind === 'sleep' || kind === 'waitFor') return false;
  // Nothing may begin that would need an undo, not even a step's next try. A child that exists only goes on.
  return !hasUndo || (kind === 'call' && firstId > 0);
}

/**
 * True if the work gets the cancel instead of beginning or going on. A cancelled run may not wait for a time or a signal,
 * or go on with a child or the tries of a step from before. `cancelId` is the id of its first entry with the cancel, or
 * infinite. `isStrict`: it may not begin cancellable work either.
 */
export function cancelRefuses(work: OpenWork, cancelId: number, isStrict: boolean): boolean {
  if (outlastsCancel(work)) return false;
  if (work.kind === 'sleep' || work.kind === 'waitFor' || work.hasUndo) return true;
  return work.firstId === 0 ? isStrict : work.firstId < cancelId;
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

/** What an execution knows of one step, wait or call. */
export interface StepFacts {
  /** The id of its first entry. 0 if it has none. */
  readonly firstId: number;
  /** The index of its first entry. Infinite if it has none. */
  readonly firstIndex: number;
  /** Its number among the code's requests, from 1. 0 until the code asks for it. */
  readonly askNumber: number;
  /** The number of requests when the code got its outcome. 0 until then. */
  readonly asksBefore: number;
  /** True once this execution has asked for it with `patched`. */
  readonly isPatch: boolean;
  readonly hasFailed: boolean;
  /** True if its failure is the cancel. */
  readonly isCancelled: boolean;
  readonly isChildCancelled: boolean;
  /** True for a step, sleep or wait that the code has cancelled. A cancelled child may have undone its steps, so it stays. */
  readonly isCancelledPart?: boolean;
  readonly isUnstored: boolean;
  readonly isOpenCall: boolean;
}

/** The fields of a report that say what a replay does again. */
export interface Redo {
  readonly redoSteps: number[];
  readonly redoIfFailed: number[];
}

/** What the earlier executions have left. See `JournalHead`. */
export interface Past {
  readonly length: number;
  readonly seenEntries?: number;
  readonly busyMs?: number;
}

/** Where the code is, as far as the outcomes that it has got tell. */
export interface Position {
  /** The highest place among the outcomes of what earlier executions began. */
  readonly place: number;
  /** True if the latest outcome belongs to something that this execution has begun. */
  readonly isOnNewWork: boolean;
  /** The number of requests at the latest outcome. */
  readonly asksBefore: number;
}

export const firstLine: Position = { place: -1, isOnNewWork: false, asksBefore: 0 };

/**
 * The code gets outcomes in the order of their places, so the lowest wins a race. `index` is that of the outcome's entry.
 * A failure that the code got before it was stored keeps the place that it had then. A signal comes just before the timer that
 * it has overtaken.
 */
export function placeOf({ kind, afterEntries }: Pick<Step, 'kind' | 'afterEntries'>, index: number): number {
  if (afterEntries == null) return index;
  return Math.min(index, afterEntries) - (kind === taskd.StepKind.STEP_KIND_SIGNAL ? 0.25 : 0.5);
}

/**
 * Whether a library of 0.5.0 has begun the journal, if this is the first entry that tells. Such a flow is *halfway*: its `restart`
 * cancels its children, and a timer that has lost a race comes all the same.
 */
export function isHalfwayEntry(step: Step): boolean | undefined {
  return isCatchUp(step) ? undefined : !step.isChecked;
}

/** The position after the code has got the outcome of `step`. */
export function advanced(past: Past, from: Position, { firstIndex, asksBefore }: StepFacts, place: number): Position {
  const isOnNewWork = firstIndex >= past.length;
  return { place: isOnNewWork ? from.place : Math.max(from.place, place), isOnNewWork, asksBefore };
}

/**
 * True if an earlier execution has passed the position: after the same outcomes, it was suspended, or began something
 * that still lies ahead. `isPrompt`: the code has done no slow work since its latest outcome.
 */
export function hasPassed(past: Past, at: Position, steps: Iterable<StepFacts>, isPrompt: boolean): boolean {
  if (!at.isOnNewWork && wasSuspendedLater(past, at, isPrompt)) return true;
  for (const { firstIndex, askNumber, isPatch } of steps) {
    const isAhead = !isPatch && (askNumber === 0 || (isPrompt && askNumber > at.asksBefore));
    if (isAhead && firstIndex > at.place && firstIndex < past.length) return true;
  }
  return false;
}

/**
 * True if the code repeats what it has done before. Unlike `hasPassed`, it ends with the first new step, and counts steps
 * that were already under way. `lastStored` is the index of the last entry that an earlier execution has stored.
 */
export function repeats(
  past: Past,
  at: Position,
  steps: Iterable<StepFacts>,
  isPrompt: boolean,
  lastStored: number,
): boolean {
  if (at.isOnNewWork) return false;
  if (!isPrompt && past.busyMs) return hasPassed(past, at, steps, isPrompt);
  return lastStored > at.place || wasSuspendedLater(past, at, isPrompt);
}

/** Code that works outside steps may have been suspended before the end of that work. */
function wasSuspendedLater({ seenEntries = 0, busyMs = 0 }: Past, { place }: Position, isPrompt: boolean): boolean {
  return seenEntries > Math.max(0, place) && (isPrompt || busyMs === 0);
}

/**
 * A replay redoes the stored failures after which no step began, also those of children that fail after their caller.
 * `thrown` is the one of `steps` whose failure has ended the processor. If a replay must keep that one, it keeps all.
 */
export function toRedo(steps: readonly StepFacts[], thrown: StepFacts | undefined): Redo {
  // A request alone undoes nothing. A queue makes its next one as soon as a step has failed.
  const begun = steps.filter(({ firstId, hasFailed, asksBefore }) => firstId > 0 || hasFailed || asksBefore > 0);
  const asks = begun.reduce((most, { askNumber }) => Math.max(most, askNumber), 0);
  const isHandled = ({ asksBefore }: StepFacts): boolean => asksBefore > 0 && asksBefore < asks;
  const mayRedo = (step: StepFacts): boolean =>
    step.hasFailed && !step.isCancelled && !step.isUnstored && !step.isChildCancelled && !isHandled(step);
  if (thrown !== undefined && !mayRedo(thrown)) return { redoSteps: [], redoIfFailed: [] };
  // Keep the failures that were begun before the processor handled another one, because that may have undone their
  // part too. Also keep those before a stored step that this execution has not reached.
  let keptAsks = 0;
  let keptId = 0;
  for (const step of steps) {
    if (step.isPatch) continue;
    if (step.askNumber === 0) keptId = Math.max(keptId, step.firstId);
    else if (step.hasFailed && isHandled(step)) keptAsks = Math.max(keptAsks, step.asksBefore);
  }
  const isLater = ({ askNumber, firstId }: StepFacts): boolean => askNumber > keptAsks && firstId > keptId;
  const idsOf = (isChosen: (step: StepFacts) => boolean): number[] =>
    steps.filter(isChosen).map(({ firstId }) => firstId);
  const isRedone = (step: StepFacts): boolean => step === thrown || (mayRedo(step) && isLater(step));
  // A cancel that may be the code's reaction to such a failure would win each race of the replay.
  const hasReacted = steps.some((step) => isRedone(step) && step.asksBefore > 0);
  const isReaction = (step: StepFacts): boolean => hasReacted && !!step.isCancelledPart && step.asksBefore >= asks;
  return {
    redoSteps: idsOf((step) => isRedone(step) || isReaction(step)),
    redoIfFailed: idsOf((step) => step.isOpenCall && isLater(step)),
  };
}
