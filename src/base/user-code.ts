/** Deals with the values that user code has returned or thrown. */
import { inspect, isDeepStrictEqual } from 'node:util';
import { shown } from './options.js';
import { describeThrown } from './thrown.js';

/** Calls a user's listener without waiting for it. Calls `failed` if it throws, or if its promise rejects. */
export function callListener(listener: () => unknown, failed: (thrown: unknown) => void): void {
  try {
    const result = listener();
    if (result !== undefined) Promise.resolve(result).catch(failed);
  } catch (thrown) {
    failed(thrown);
  }
}

/** The name and message of a thrown value, in one line. */
export function thrownLine(thrown: unknown): string {
  return describeThrown(thrown, 500, 0).split('\n', 1)[0]!;
}

/**
 * Describes an invalid value returned by a function that must be synchronous. If the value is a promise, also attaches
 * an empty rejection handler to it, because an unhandled rejection would end the process.
 */
export function wrongReturn(value: unknown): string {
  if (!(value instanceof Promise)) return shown(value);
  value.catch(() => {});
  return 'a promise (it must not be async)';
}

/** A value in one line, shortened. */
export function valueLine(value: unknown): string {
  return inspect(value, { depth: 4, maxArrayLength: 10, maxStringLength: 60, breakLength: Number.POSITIVE_INFINITY });
}

/** Says how `actual` differs from `expected`. Empty if they are deeply equal. */
export function difference(actual: unknown, expected: unknown): string {
  return isDeepStrictEqual(actual, expected) ? '' : `${valueLine(actual)} instead of ${valueLine(expected)}`;
}
