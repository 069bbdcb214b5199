/** Cleans up text that people type, before it is parsed. All parsers of taskd and taskctl use this. */
import { withoutLookAlikes } from '../base/look-alikes.js';
import { InputError } from './input-error.js';

/**
 * Converts look-alike characters to ASCII. Also trims the text and strips a pair of surrounding quotes, because
 * `docker --env-file` leaves spaces and quotes in its values.
 *
 * Use this only for values that should be ASCII, for example numbers and times. Don't use it for names or paths,
 * because it could change valid ones.
 */
export function plainText(text: string): string {
  const plain = withoutLookAlikes(text);
  return /^(["']).*\1$/.test(plain) && plain.length > 1 ? plain.slice(1, -1).trim() : plain;
}

/** Splits a list of names at ASCII and full-width commas, and trims each name. */
export function splitList(text: string): string[] {
  return text.split(/[,\uff0c]/).map((entry) => entry.trim());
}

export const emptyProblem =
  'it is empty, perhaps because a variable is unset: to use the default, leave the setting out.';

/**
 * Rejects text that contains U+FFFD. Node.js substitutes this character for invalid UTF-8 in command-line arguments, so
 * the original text is lost.
 */
export function undamaged(text: string): string {
  if (!text.includes('\ufffd')) return text;
  throw new InputError('it has bytes that are not UTF-8: set the terminal to UTF-8, or use --file or standard input.');
}

/** Says why `text` seems to be an uncleaned line of a Windows file. Returns '' if it doesn't. */
export function fileResidue(text: string): string {
  if (text.endsWith('\r')) return 'ends with a carriage return, perhaps from a file with Windows line ends: remove it';
  return text.startsWith('\ufeff') ? 'begins with a byte-order mark, perhaps from the start of a file: remove it' : '';
}

/** Like `plainText`, for a value that must not be empty, such as a cron expression or a time zone. */
export function parseFilledText(text: string): string {
  const plain = plainText(text);
  if (plain === '') throw new InputError(emptyProblem);
  return plain;
}

const on: ReadonlySet<string> = new Set(['on', 'true', 'yes', '1']);
const off: ReadonlySet<string> = new Set(['off', 'false', 'no', '0']);

export function parseSwitch(text: string): boolean {
  const plain = plainText(text).toLowerCase();
  if (on.has(plain)) return true;
  if (off.has(plain)) return false;
  throw new InputError('it must be on or off.');
}

/** Returns a parser that accepts one of `values`, in upper or lower case. */
export function parseChoice<const T extends string>(values: readonly T[]): (text: string) => T {
  return (text) => {
    const plain = plainText(text).toLowerCase();
    const value = values.find((known) => known.toLowerCase() === plain);
    if (value !== undefined) return value;
    throw new InputError(`must be one of ${values.join(', ')}.`);
  };
}

/**
 * Wraps `parse` so that it also accepts `none`, which users type to remove a setting. For that input, the new parser
 * returns the string `none` rather than null, because Commander would turn null into an empty string.
 *
 * If `isFreeText`, `None` and `"none"` are ordinary values.
 */
export function orNone<T>(parse: (text: string) => T, isFreeText = false): (text: string) => T | 'none' {
  return (text) => ((isFreeText ? text.trim() : plainText(text).toLowerCase()) === 'none' ? 'none' : parse(text));
}
