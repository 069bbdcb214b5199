/** The stored copy of a thrown error, and the error that is made from it. worker/attempts/error-copy.ts writes the copies. */
import { addHeaderMethods, isError } from '../base/credentials.js';
import { invalid } from '../base/errors.js';
import { isPlain, isRecord } from '../base/objects.js';
import { sharedErrorClasses } from '../base/package-copies.js';
import { fieldOf, partsOfDescription } from '../base/thrown.js';
import { builtInError } from './values/built-in-errors.js';
import type { Classes } from './values/classes.js';
import { withBrands } from './values/error-parts.js';
import { parseExactly } from './values/exact-json.js';
import { fromJson } from './values/from-json.js';
import { lose, lostEarlier } from './values/lost-parts.js';
import { failureOf, unsealed } from './values/only-json.js';

/** An error in a field of another error is stored as an object with only this key. */
export const errorKey = '$error';

/** Stored as JSON. The outermost copy also has `types`, as a payload does, if it needs them. */
export interface ErrorCopy {
  /** Includes a `cause` that is no error. */
  readonly fields: Readonly<Record<string, unknown>>;
  readonly cause?: ErrorCopy;
  /** The nearest class that is built in or taskd's own. Absent for `Error`. */
  readonly base?: string;
  /** The names of its other classes, the nearest first. */
  readonly classes?: readonly string[];
  /** The whole instance, if its listed class has `fromJSON`, or doesn't extend `Error`. */
  readonly instance?: unknown;
  /** Its fields under `Symbol.for`, by the symbols' keys. */
  readonly symbols?: Readonly<Record<string, unknown>>;
}

/** Returns the prototype for an error with these `ErrorCopy.classes`, of which the nearest isn't listed. */
export type FindClass = (names: readonly string[]) => object | undefined;

export function isNestedError(value: unknown): value is { readonly [errorKey]: ErrorCopy } {
  return typeof value === 'object' && value !== null && errorKey in value;
}

/**
 * Returns the error that the stored `copy` stands for. It and its causes get their stacks from `description`, which is what
 * `describeThrown` has written. Undefined if `copy` is empty, or another kind of worker has written something else.
 */
export function copiedError(copy: string, description: string, classes: Classes, find?: FindClass): Error | undefined {
  try {
    const error = errorFrom(parsed(copy, classes), classes, find);
    setStacks(error, description);
    return error;
  } catch {
    return undefined;
  }
}

function parsed(copy: string, classes: Classes): ErrorCopy {
  const { types = null, ...json } = parseExactly(copy, true) as ErrorCopy & { readonly types?: unknown };
  try {
    return fromJson(json, JSON.stringify(types), 'the fields of the error', classes) as ErrorCopy;
  } catch {
    // A `fromJSON` has thrown. The code must still get the failure, and not an error about its copy.
    return parseExactly(copy) as ErrorCopy;
  }
}

function errorFrom(copy: ErrorCopy, classes: Classes, find: FindClass | undefined): Error {
  const { fields, cause, base, classes: names = [], instance, symbols } = copy;
  // The end of a shortened chain of causes may have no fields.
  const { name = 'Error', message = '' } = fields ?? {};
  const isRestored = isRecord(instance) && classes.nameOf(instance) !== undefined;
  const error = isRestored ? (instance as unknown as Error) : builtInError(base, String(message), String(name));
  const listed = names.map((each) => classes.named(each));
  const found = names.length > 0 && listed[0] === undefined && !isRestored ? find?.(names) : undefined;
  const prototype = found ?? (listed.find(Boolean) ?? sharedErrorClasses.get(base!))?.prototype;
  if (prototype !== undefined && !isRestored) Object.setPrototypeOf(error, prototype);
  // The class may have getters or setters with these names.
  const define = (key: string, value: unknown, enumerable: boolean): unknown =>
    Object.defineProperty(error, key, { value, enumerable, writable: true, configurable: true });
  define('stack', `${name}: ${message}`, false);
  if (cause !== undefined) define('cause', errorFrom(cause, classes, find), false);
  for (const [key, value] of Object.entries(unsealed(fields ?? {}))) {
    // Loggers read each enumerable field of an error.
    const fail = failureOf(value);
    if (fail !== undefined) lose(error, key, fail);
    else if (key !== '__proto__') define(key, withErrors(value, classes, find, key), key !== 'message');
  }
  for (const key of lostEarlier(fields ?? {}) ?? []) lose(error, key, () => fields[key] as never);
  return withBrands(error, withErrors(unsealed(symbols ?? {}), classes, find) as object);
}

function missHeader(name: string): never {
  throw invalid(
    `the copy of an error doesn't keep the header ${name}: catch the error inside the step, and read it there`,
  );
}

/** Replaces the nested copies in `value` by errors. Changes objects in place. `name` is that of its field. */
function withErrors(value: unknown, classes: Classes, find: FindClass | undefined, name = ''): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (isNestedError(value)) return errorFrom(value[errorKey], classes, find);
  const within = <V>(part: V): V => withErrors(part, classes, find) as V;
  if (value instanceof Set) return new Set(within([...value]));
  if (value instanceof Map) return new Map(within([...value]));
  if (!Array.isArray(value) && !isPlain(value) && classes.nameOf(value) === undefined) return value;
  Reflect.deleteProperty(value, '__proto__');
  for (const [key, part] of Object.entries(unsealed(value))) {
    if (failureOf(part) === undefined) Reflect.set(value, key, withErrors(part, classes, find, key));
  }
  addHeaderMethods(name, value, missHeader);
  return value;
}

function setStacks(error: unknown, description: string): void {
  if (!isError(error) || description === '') return;
  const { own, nested } = partsOfDescription(description);
  error.stack = own;
  const partOf = (holder: unknown, key: string): unknown => fieldOf(Object(holder), key);
  for (const [path, text] of nested) setStacks(path.reduce(partOf, error), text);
}

/** Returns the copy with only what a library without types reads of it. Other text is returned as it is. */
export function untypedCopy(text: string): string {
  const plain = ({ fields, cause }: ErrorCopy): ErrorCopy => ({ fields, ...(cause && { cause: plain(cause) }) });
  try {
    return JSON.stringify(plain(JSON.parse(text, (key, value) => (key === errorKey ? plain(value) : value))));
  } catch {
    return text;
  }
}
