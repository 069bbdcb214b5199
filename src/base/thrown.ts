/** Formats thrown values. */

import { inspect } from 'node:util';
import { isError, withoutCredentials, withoutPrintedSecrets } from './credentials.js';
import { isPlain, isRecord } from './objects.js';

const causesMax = 5;
const errorsMax = 5;
const keysMax = 50;
const itemsMax = 20;
const depthMax = 3;
const own: ReadonlySet<string> = new Set(['name', 'message', 'stack', 'cause']);

/** The errors with which user code decides about a retry. */
export type RetryErrorName = 'NonRetryable' | 'RetryAfter';

/** The key of a `RetryErrorName` or 'Throttled' on its class's prototype. The same in every copy of this package. */
export const retryErrorKey: symbol = Symbol.for('taskd.retryError');

/** The fields of a `SuppressedError` that hold errors: that of a disposal, and the one that was thrown before. */
const suppressedKeys = ['error', 'suppressed'] as const;

/** Compilers imitate the class where it is missing, so only the name tells. */
const isSuppressedError = (value: unknown): value is object =>
  isError(value) && fieldOf(value, 'name') === 'SuppressedError';

/** The errors in a `SuppressedError`, in the order in which they were thrown. Any other value stands for itself. */
export function errorsIn(thrown: unknown): unknown[] {
  const errors = [thrown];
  for (let i = 0, count = 0; i < errors.length && count < keysMax;) {
    const each = errors[i];
    if (!isSuppressedError(each)) i++;
    else count += errors.splice(i, 1, fieldOf(each, 'suppressed'), fieldOf(each, 'error')).length;
  }
  return errors;
}

/**
 * Returns the first among the `errorsIn` that has this name, or belongs to a subclass that has changed the name.
 * `instanceof` would miss an error that only has the name.
 */
export function retryErrorIn(thrown: unknown, name: RetryErrorName): object | undefined {
  const hasName = (error: unknown): error is object =>
    fieldOf(Object(error), 'name') === name || fieldOf(Object(error), retryErrorKey) === name;
  return errorsIn(thrown).find(hasName);
}

export const isRetryError = (thrown: unknown, name: RetryErrorName): boolean =>
  retryErrorIn(thrown, name) !== undefined;

/**
 * Returns `thrown` if it is a `Throttled`, or else the first among its causes, unless an error before that one decides
 * about a retry. The name doesn't count: the errors of other libraries, and copies of a child's error, may have it too.
 */
export function throttledIn(thrown: unknown): object | undefined {
  if (isRetryError(thrown, 'NonRetryable')) return undefined;
  return errorsIn(thrown).map(throttledAmongCauses).find(Boolean);
}

function throttledAmongCauses(thrown: unknown): object | undefined {
  let error = thrown;
  for (let depth = 0; depth <= causesMax && typeof error === 'object' && error !== null; depth++) {
    if (fieldOf(error, retryErrorKey) === 'Throttled') return error;
    if (isRetryError(error, 'NonRetryable') || isRetryError(error, 'RetryAfter')) break;
    error = fieldOf(error, 'cause');
  }
  return undefined;
}

/** The frame that names its step, for each error that a step has failed with. */
const stepFrames = new WeakMap<object, string>();

/** Makes `describeThrown` name the step after the frames of `error`. Returns that line. */
export function failedInStep(error: unknown, step: string): string {
  const frame = `    at step ${JSON.stringify(step)}`;
  if (typeof error === 'object' && error !== null) stepFrames.set(error, frame);
  return frame;
}

/** The lines of a stack that are frames. User code may have overwritten `stack` with anything. */
export function framesOf(error: unknown): string[] {
  const stack = isError(error) ? textOf(error, 'stack') : '';
  return stack.split('\n', 1_000).filter((line) => /^\s+at /.test(line));
}

/** The message of an error, or any other value as a string. For values from user code, use `describeThrown`. */
export function thrownMessage(thrown: unknown): string {
  return thrown instanceof Error ? thrown.message : String(thrown);
}

/**
 * Returns a thrown value as text of at most `lengthMax` characters. An error is shown as Node.js prints it: message,
 * stack, fields, causes, and the errors of an `AggregateError` or a `SuppressedError`. If that is too long, the stacks are
 * shortened, and then omitted. Credentials in fields and in URLs are left out. Accepts any value and never throws.
 */
export function describeThrown(thrown: unknown, lengthMax: number, framesMax = 10): string {
  let text = '';
  for (const frames of [framesMax, 3, 0]) {
    text = describe(thrown, Math.min(frames, framesMax), lengthMax, new Set());
    if (text.length <= lengthMax) return text;
  }
  return `${text.slice(0, lengthMax - 1)}…`;
}

/** Divides a text from `describeThrown` into the error's own lines, and the text of each error in it, by its path. */
export function partsOfDescription(text: string): { own: string; nested: [path: string[], text: string][] } {
  const [own = '', ...labelled] = text.split(/\n {2}\[(cause|error|suppressed|errors \d+)\]: /);
  const nested: [string[], string][] = [];
  for (let i = 0; i < labelled.length; i += 2)
    nested.push([labelled[i]!.split(' '), labelled[i + 1]!.replaceAll('\n  ', '\n')]);
  return { own, nested };
}

/** `outer` has the frames of the error that contains this one. */
function describe(thrown: unknown, frames: number, lengthMax: number, seen: Set<unknown>, outer = ''): string {
  try {
    if (isError(thrown)) return describeError(thrown, frames, lengthMax, seen, outer);
    if (typeof thrown === 'string' && thrown !== '') return withoutPrintedSecrets(thrown).slice(0, lengthMax + 1);
    return shown(thrown, lengthMax);
  } catch {
    return `a value of type ${typeof thrown} that can't be shown`;
  }
}

function describeError(error: Error, frames: number, lengthMax: number, seen: Set<unknown>, outer: string): string {
  if (seen.has(error)) return '[the same error again]';
  seen.add(error);
  const name = textOf(error, 'name') || 'Error';
  const message = withoutPrintedSecrets(textOf(error, 'message')).slice(0, lengthMax);
  const lines = [message === '' ? name : `${name}: ${message}`];
  const inner: readonly string[] = isSuppressedError(error) ? suppressedKeys : [];
  // Lists show only the first line, and the message of such an error is always the same.
  if (inner.length > 0) lines[0] = `${name}: ${errorsIn(error).slice(0, errorsMax).map(headline).join('; then ')}`;
  const shownFrames = framesOf(error).slice(0, frames);
  const stack = shownFrames.join('\n');
  // A `StepFailed` has the frames of its cause.
  if (stack !== outer) lines.push(...shownFrames);
  const step = stepFrames.get(error);
  if (step !== undefined && frames > 0 && !lines.includes(step)) lines.push(step);
  const errors = fieldOf(error, 'errors');
  const fields = Object.keys(error).filter(
    (key) => !own.has(key) && !inner.includes(key) && !(key === 'errors' && Array.isArray(errors)),
  );
  if (fields.length > 0) lines[0] += ` ${shown(pick(error, fields), lengthMax)}`;
  const cause = fieldOf(error, 'cause');
  const nested = (label: string, value: unknown): void => {
    lines.push(`  [${label}]: ${describe(value, frames, lengthMax, seen, stack).replaceAll('\n', '\n  ')}`);
  };
  if (cause !== undefined && seen.size <= causesMax) nested('cause', cause);
  if (seen.size <= keysMax) for (const key of inner) nested(key, fieldOf(error, key));
  if (Array.isArray(errors)) {
    for (const [i, each] of errors.slice(0, errorsMax).entries()) nested(`errors ${i}`, each);
    if (errors.length > errorsMax) lines.push(`  … ${errors.length - errorsMax} more errors`);
  }
  return lines.join('\n');
}

function headline(thrown: unknown): string {
  return describe(isSuppressedError(thrown) ? '…' : thrown, 0, 300, new Set())
    .split('\n', 1)[0]!
    .slice(0, 300);
}

function textOf(error: Error, key: 'name' | 'message' | 'stack'): string {
  const value = fieldOf(error, key);
  return typeof value === 'string' ? value : '';
}

/** Returns a property, or undefined if its getter throws. */
export function fieldOf(value: object, key: string | symbol): unknown {
  try {
    return (value as Record<string | symbol, unknown>)[key];
  } catch {
    return undefined;
  }
}

function shown(value: unknown, lengthMax: number): string {
  const isLarge = isRecord(value) && isPlain(value);
  const part = isLarge ? pick(value, Object.keys(value)) : value;
  return inspect(redacted('', part, []), {
    depth: depthMax,
    maxArrayLength: itemsMax,
    maxStringLength: lengthMax,
    breakLength: 120,
  });
}

/** Returns `given` itself if none of its fields that `shown` prints has credentials. Otherwise returns a plain copy. */
function redacted(key: string, given: unknown, parents: readonly unknown[]): unknown {
  try {
    const value = withoutCredentials(key, given);
    if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value) || parents.length > depthMax)
      return value;
    if (parents.includes(value)) return '[Circular]';
    const hidden = isError(value) ? ['name', 'message', 'cause', 'errors'].filter((name) => name in value) : [];
    const keys = Array.isArray(value) ? Object.keys(value.slice(0, itemsMax)) : [...hidden, ...Object.keys(value)];
    const fields = Object.entries(pick(value, keys));
    const path = [...parents, value];
    const safe = fields.map(([name, field]) => [name, redacted(name, field, path)] as const);
    if (keys.length <= keysMax && safe.every(([, field], i) => Object.is(field, fields[i]![1]))) return value;
    return Array.isArray(value) ? safe.map(([, item]) => item) : Object.fromEntries(safe);
  } catch {
    return '[unreadable]';
  }
}

function pick(value: object, keys: readonly string[]): object {
  const picked = keys.slice(0, keysMax).map((key) => [key, fieldOf(value, key)]);
  if (keys.length > keysMax) picked.push(['…', `${keys.length - keysMax} more`]);
  return Object.fromEntries(picked) as object;
}

/** `return new NonRetryable(…)` means `throw`. A plain object with such a name is an ordinary result. */
export function meansThrow(returned: unknown): boolean {
  return typeof returned === 'object' && returned !== null && retryErrorKey in returned;
}

/** Makes `error` count as a `NonRetryable` if a processor or a step lets it pass. Its class and its code stay. */
export function neverRetried<E extends Error>(error: E): E {
  return Object.defineProperty(error, retryErrorKey, { value: 'NonRetryable' });
}
