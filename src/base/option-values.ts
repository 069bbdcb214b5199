/**
 * Checks option values at run time, because callers in plain JavaScript have no type checks. Without these checks, the
 * string "false" would count as true, and a Unix timestamp in seconds would be read as a date in January 1970.
 */
import { invalid } from './errors.js';
import { shown } from './options.js';
import { type DateLike, temporalClass, temporalMs } from './time-options.js';
import { latestMs } from './typed-numbers.js';

/**
 * A timestamp from `secondsMin` up to `secondsMax` was probably given in seconds by mistake. Read as seconds, this
 * range covers the years 2001 to 5138. Read as milliseconds, it covers only 1970 to 1973.
 */
const secondsMin = 1e9;
const secondsMax = 1e11;
/** A number of at least this size is after the year 9999 in every zone. It is probably in microseconds. */
const microsecondsMin = latestMs + 86_400_000;

/** Returns `value` if it is a whole number within the limits. Otherwise throws INVALID. */
export function integerIn(value: unknown, what: string, min: number, max: number): number {
  if (Number.isSafeInteger(value) && (value as number) >= min && (value as number) <= max) return value as number;
  throw invalid(`${what} is ${shown(value)}; a whole number from ${min} to ${max} is allowed`);
}

/** Like `integerIn`, for an option that may be left out. */
export function checkInteger(value: unknown, what: string, min: number, max: number): void {
  if (value !== undefined) integerIn(value, what, min, max);
}

/** Throws INVALID if `value` is given but is not a boolean. */
export function checkBoolean(value: unknown, what: string): void {
  if (value !== undefined && typeof value !== 'boolean')
    throw invalid(`${what} is ${shown(value)}: give true or false`);
}

/** Throws INVALID if `value` is given but is not a function. */
export function checkFunction(value: unknown, what: string): void {
  if (value !== undefined && typeof value !== 'function') throw invalid(`${what} is ${shown(value)}: give a function`);
}

/**
 * Checks a limit on the number of results. Returns `value` if it is a whole number of 0 or more, or Infinity for no
 * limit. Otherwise throws INVALID.
 */
export function countLimit(value: unknown, what: string): number {
  if (value === Number.POSITIVE_INFINITY || (Number.isSafeInteger(value) && (value as number) >= 0)) {
    return value as number;
  }
  throw invalid(`${what} is ${shown(value)}: give a whole number of 0 or more`);
}

/**
 * Converts a `Time` to milliseconds since 1970. Throws INVALID for any other type, for an
 * invalid or negative time, and for a number that is probably not in milliseconds.
 */
export function instantMs(value: unknown, what: string): number {
  if (temporalClass(value) !== undefined) return temporalMs(value, what);
  const isDate = typeof value === 'object' && value !== null && typeof (value as DateLike).getTime === 'function';
  const ms = isDate ? (value as DateLike).getTime() : value;
  if (typeof ms !== 'number' || !Number.isFinite(ms) || ms < 0) {
    const given = isDate ? 'an invalid Date' : shown(value);
    throw invalid(`${what} is ${given}: give milliseconds since 1970 as a whole number, or a Date`);
  }
  if (isDate) return ms;
  if (ms >= secondsMin && ms < secondsMax) {
    throw invalid(`${what} is ${ms}, which looks like seconds: give milliseconds since 1970, ${ms} * 1000, or a Date`);
  }
  if (ms >= microsecondsMin) {
    throw invalid(`${what} is ${ms}, which is after the year 9999 in milliseconds since 1970: are these microseconds?`);
  }
  return Math.min(ms, latestMs);
}

/** Like `instantMs`, for the time at which something is due. Also refuses a number that is probably a delay. */
export function dueInstantMs(value: unknown, what: string): number {
  if (typeof value === 'number' && value >= 1_000 && value < secondsMin) {
    throw invalid(`${what} is ${value}, which is a time in January 1970: for a delay, use delayMs`);
  }
  return instantMs(value, what);
}

/**
 * Returns the `endMs` of a job that ends at the time `ms`. An `endMs` of 0 means "no end", so the very start of 1970
 * becomes 1 ms later.
 */
export function jobEndMs(ms: number): number {
  return ms === 0 ? 1 : ms;
}

export function isCount(value: unknown): value is number {
  return Number.isSafeInteger(value) && (value as number) >= 0;
}
