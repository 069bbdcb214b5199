/**
 * Parses the JSON arguments of a run. Other languages have 64-bit integers, such as the ids of database rows, and
 * `JSON.parse` rounds those above 2^53. The processor still gets the rounded number, because rounding is harmless for
 * some values, such as times in nanoseconds. But the run gets a warning.
 */
import { parsePayload } from '../../model/payload.js';

/** 2^53 has 16 digits. */
const longDigits = 16;
const longNumber = new RegExp(`(?:^|[\\s:,[-])\\d{${longDigits}}`);
const shownDigitsMax = 40;

/** Throws INVALID if the text is not JSON. Calls `warn` once if an integer is rounded. */
export function parseJsonArguments(text: string, warn: (message: string) => void): unknown {
  const value = parsePayload(text, 'the arguments');
  const integer = hasLongDigits(text) && longNumber.test(text) ? firstRounded(text) : undefined;
  if (integer !== undefined) {
    const shown = integer.length > shownDigitsMax ? `${integer.slice(0, shownDigitsMax)}…` : integer;
    const remedy = 'submit it as a string, or let the processor take its arguments as bytes';
    warn(
      `the integer ${shown} in the arguments is too large for JavaScript, so the processor gets ${Number(integer)}: ${remedy}`,
    );
  }
  return value;
}

/** True if `longDigits` digits follow each other. One of them is then at a multiple of `longDigits`, so it looks only there. */
function hasLongDigits(text: string): boolean {
  const isDigit = (at: number): boolean => at < text.length && (text.charCodeAt(at) - 48) >>> 0 < 10;
  for (let at = 0; at < text.length; at += longDigits) {
    if (!isDigit(at)) continue;
    let from = at;
    let to = at + 1;
    while (from > 0 && isDigit(from - 1)) from--;
    while (isDigit(to)) to++;
    if (to - from >= longDigits) return true;
  }
  return false;
}

/** Returns the first integer of valid JSON that has other digits after it is parsed and printed. */
function firstRounded(json: string): string | undefined {
  const token = /["\\]|-?\d[\d.eE+-]*/g;
  let isInString = false;
  for (let match = token.exec(json); match !== null; match = token.exec(json)) {
    const [text] = match;
    if (text === '\\') token.lastIndex++;
    else if (text === '"') isInString = !isInString;
    else if (!isInString && /^-?\d{16,}$/.test(text) && String(Number(text)) !== text) return text;
  }
  return undefined;
}
