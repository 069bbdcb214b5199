/**
 * JSON in which no integer is rounded. Other languages have 64-bit integers, such as the ids of database rows. A marked
 * string stands for their digits, because `JSON` needs a slow reviver to read them.
 */
import { randomBytes } from 'node:crypto';

/** 2^53 has 16 digits. */
const longDigits = 16;
/** 2^64 has 20 digits. A longer integer is usually a floating-point number that was written without an exponent. */
export const usualDigitsMax = 20;
const longNumber = new RegExp(`(?:^|[\\s:,[-])\\d{${longDigits}}`);
/** It is random and never sent, so no other string begins with it. */
const sentinel = randomBytes(12).toString('hex');
const withSentinel = new RegExp(`"${sentinel}(-?\\d+)"`, 'g');

/** Returns what stands for these digits until `withDigits` is called. */
export const sentinelInteger = (digits: string): string => sentinel + digits;

export const withDigits = (json: string): string => json.replace(withSentinel, '$1');

/**
 * Like `JSON.parse`, but an integer is a bigint if a number would print other digits. If the JSON `hasTypes`, that holds for
 * any length, because its sender writes no other number in that way.
 */
export function parseExactly(json: string, hasTypes = false): unknown {
  const value: unknown = JSON.parse(json);
  if (!hasLongDigits(json) || !longNumber.test(json)) return value;
  const token = /"|-?(\d[\d.eE+-]*)/g;
  let quoted = '';
  let copied = 0;
  for (let match = token.exec(json); match !== null; match = token.exec(json)) {
    const [text, digits] = match;
    if (digits === undefined) token.lastIndex = endOfString(json, token.lastIndex);
    else if (
      (hasTypes || digits.length <= usualDigitsMax) &&
      /^\d{16,}$/.test(digits) &&
      String(Number(text)) !== text
    ) {
      quoted += `${json.slice(copied, match.index)}"${sentinelInteger(text)}"`;
      copied = token.lastIndex;
    }
  }
  return copied === 0 ? value : withBigints(JSON.parse(quoted + json.slice(copied)));
}

/** False if `parseExactly` gives the same as `JSON.parse`, for JSON without types. */
export function mayHaveBigints(json: string): boolean {
  if (!hasLongDigits(json)) return false;
  const integers = json.matchAll(new RegExp(`(?:^|[\\s:,[-])(\\d{${longDigits},${usualDigitsMax}})(?![\\d.eE])`, 'g'));
  for (const [, digits] of integers) if (String(Number(digits)) !== digits) return true;
  return false;
}

/** A reviver of `JSON.parse` is several times slower. */
function withBigints(json: unknown): unknown {
  if (typeof json === 'string') return json.startsWith(sentinel) ? BigInt(json.slice(sentinel.length)) : json;
  if (typeof json !== 'object' || json === null) return json;
  const members = json as Record<string | number, unknown>;
  for (const key of Array.isArray(json) ? json.keys() : Object.keys(json)) members[key] = withBigints(members[key]);
  return json;
}

/** Returns the index after the closing quote. */
function endOfString(json: string, from: number): number {
  let at = from;
  while (json[at] !== '"') at += json[at] === '\\' ? 2 : 1;
  return at + 1;
}

/** True if `longDigits` digits follow each other. It is enough to look around every 16th character. */
function hasLongDigits(text: string): boolean {
  for (let at = longDigits - 1; at < text.length; at += longDigits) {
    if (!isDigit(text, at)) continue;
    let from = at;
    let to = at + 1;
    while (from > 0 && isDigit(text, from - 1)) from--;
    while (to < text.length && isDigit(text, to)) to++;
    if (to - from >= longDigits) return true;
  }
  return false;
}

const isDigit = (text: string, at: number): boolean => (text.charCodeAt(at) - 48) >>> 0 < 10;
