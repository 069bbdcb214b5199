/** A task's `removed`: the names of the steps, calls, sleeps, signals and patches that its code no longer asks for. */
import { invalid } from '../base/errors.js';
import { shown } from '../base/options.js';
import type { StoredStep } from './journal/stored-step.js';
import { patchPrefix } from './step-keys.js';
import { stepNameLengthMax } from './steps.js';

/** A name that ends in `*` stands for all that begin like it. */
export type Removed = readonly string[];

export const removedMax = 1_000;

/** What a task with `catchUp` may skip. */
export const everything: Removed = ['*'];

/** Throws INVALID unless this is undefined, or such a list. */
export function checkRemoved(given: unknown): void {
  if (given === undefined) return;
  const isName = (each: unknown): boolean =>
    typeof each === 'string' && each !== '' && each.length <= stepNameLengthMax;
  if (!Array.isArray(given) || !given.every(isName))
    throw invalid(`removed is ${shown(given)}: give a list of names, such as ["survey", "item *"]`);
  if (given.length > removedMax)
    throw invalid(
      `removed has ${given.length} names, and the limit is ${removedMax}: end a name in * for those of a loop`,
    );
}

/** A name also stands for its repeats, such as `charge #2`. */
export function isRemoved(removed: Removed | undefined, name: string): boolean {
  if (removed === undefined) return false;
  const first = name.replace(/ #\d+$/, '');
  return removed.some((each) =>
    each.endsWith('*') ? name.startsWith(each.slice(0, -1)) : each === name || each === first,
  );
}

export const isStepRemoved = (removed: Removed | undefined, stored: StoredStep): boolean =>
  namesOf(stored).some((name) => isRemoved(removed, name));

/** The name to add to `removed` for this step. */
export const nameToRemove = (stored: StoredStep): string => namesOf(stored)[0]!;

function namesOf({ name, signals, takenSignal }: StoredStep): readonly string[] {
  if (signals !== undefined) return takenSignal === undefined ? signals.names : [takenSignal];
  return [name.startsWith(patchPrefix) ? name.slice(patchPrefix.length) : name];
}
