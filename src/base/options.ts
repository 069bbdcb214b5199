/**
 * Rejects unknown keys in option objects, so that misspelt options are caught in plain JavaScript too. Each options
 * interface has an `OptionNames` table of its valid keys.
 */

import { types } from 'node:util';
import { editDistance } from './edit-distance.js';
import { invalid } from './errors.js';
import { isPlain } from './objects.js';
import { withoutTokens } from './secrets.js';
import { type InMs, inMs } from './time-options.js';

/** A table of all options of `O`. The compiler rejects an incomplete table. */
export type OptionNames<O> = { readonly [K in keyof Required<O>]: true };

/**
 * Throws INVALID if the argument `given` isn't an object, or if it has an unknown option. The argument `what` is the
 * prefix of the error message, for example `runs.submit`. `remedies` has advice for common wrong names, for example
 * `{ id: 'write ids: [id]' }`. Returns the options with their durations as numbers.
 */
export function checkOptions<O>(
  given: O,
  what: string,
  names: Readonly<Record<string, true>>,
  remedies: Readonly<Record<string, string>> = {},
): InMs<O> {
  if (typeof given !== 'object' || given === null || Array.isArray(given)) {
    const some = Object.keys(names).slice(0, 3).join(', ');
    throw invalid(`${what} is ${shown(given)}: give an object with options such as ${some}`);
  }
  for (const name in given) {
    if (names[name] !== true) throw invalid(`${what}: there is no option ${name}${hint(name, names, remedies)}`);
  }
  return inMs(given);
}

/**
 * Throws INVALID if `call` got options in an argument that it doesn't have, as other libraries expect them. They would
 * be ignored otherwise. `remedy` says where they belong.
 */
export function checkNotMisplaced(
  misplaced: unknown,
  call: string,
  count: 'one' | 'two' | 'three',
  remedy: string,
): void {
  if (typeof misplaced !== 'object' || misplaced === null) return;
  throw invalid(`${call} takes ${count} argument${count === 'one' ? '' : 's'}: ${remedy}`);
}

/** Formats a value for an error message. Strings are quoted, to distinguish "5" from 5. Access tokens are redacted. */
export function shown(value: unknown): string {
  if (typeof value === 'string') {
    const text = withoutTokens(value);
    return JSON.stringify(text.length > 64 ? `${text.slice(0, 64)}…` : text);
  }
  if (typeof value === 'function') return value.name === '' ? 'a function' : `the function ${value.name}`;
  if (Array.isArray(value)) return value.length === 0 ? 'an empty array' : 'an array';
  if (typeof value === 'object' && value !== null) return `an object (${value.constructor?.name ?? 'no class'})`;
  return String(value);
}

function hint(name: string, names: Readonly<Record<string, true>>, remedies: Readonly<Record<string, string>>): string {
  if (Object.hasOwn(remedies, name)) return `: ${remedies[name]}`;
  const near = nearestName(name, Object.keys(names));
  return near === undefined ? `; valid options: ${Object.keys(names).join(', ')}` : `: did you mean ${near}?`;
}

/**
 * Returns the candidate in `names` that the user probably meant by `name`, or undefined. Case is ignored. A candidate
 * matches in either of these cases:
 * - One of the two abbreviates the other, like `args` and `arguments`.
 * - They differ by few typos: at most one if `name` has 3 to 5 letters, and at most two if it is longer.
 */
export function nearestName(name: string, names: readonly string[]): string | undefined {
  const wanted = name.toLowerCase();
  let nearest: string | undefined;
  let least = Number.POSITIVE_INFINITY;
  for (const candidate of names) {
    const lower = candidate.toLowerCase();
    const typos = editDistance(wanted, lower);
    const isShort = wanted.length >= 2 && (abbreviates(wanted, lower) || abbreviates(lower, wanted));
    if (!isShort && typos > Math.min(2, wanted.length / 3)) continue;
    if (typos < least) {
      least = typos;
      nearest = candidate;
    }
  }
  return nearest;
}

/**
 * True if `long` contains the letters of `short` in order and begins with the same letter. Example: `args` and
 * `arguments`.
 */
function abbreviates(short: string, long: string): boolean {
  if (short[0] !== long[0]) return false;
  let at = 0;
  for (const letter of long) if (letter === short[at]) at++;
  return at === short.length;
}

/**
 * True if `value` is a Uint8Array. Unlike `instanceof`, this also works for arrays from another JavaScript realm. For
 * example, Jest runs tests in a realm with its own Uint8Array class.
 */
export const isBytes: (value: unknown) => value is Uint8Array = types.isUint8Array;

/** Like `isBytes`, these two also work for values from another realm. */
export const isPromise: (value: unknown) => boolean = types.isPromise;
export const isGeneratorFunction: (value: unknown) => boolean = types.isGeneratorFunction;

/**
 * Returns a copy of `value`, down to `depth` levels. Use it for options that taskd reads after an `await`, because the
 * user's code could change them in the meantime.
 *
 * Arrays and plain objects are copied. A date becomes an object that has only `getTime`. Other values are kept as they
 * are. `structuredClone` would throw on some invalid values, for example a function. Here they are passed on, so that
 * the option checks can report them.
 */
export function copyOptions<V>(value: V, depth = 3): V {
  if (typeof value !== 'object' || value === null || depth === 0) return value;
  if ('getTime' in value && typeof value.getTime === 'function') {
    const ms: unknown = value.getTime();
    return { getTime: () => ms } as V;
  }
  if (Array.isArray(value)) return value.map((each) => copyOptions(each, depth - 1)) as V;
  if (!isPlain(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [name, copyOptions(each, depth - 1)])) as V;
}

/** Removes the fields that are undefined, because optional fields of options must be absent. */
export function definedFields<T extends object>(fields: T): { [K in keyof T]: Exclude<T[K], undefined> } {
  return Object.fromEntries(Object.entries(fields).filter(([, value]) => value !== undefined)) as never;
}
