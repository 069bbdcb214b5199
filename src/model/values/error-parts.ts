/** What travels of an error that is part of a value. worker/attempts/error-copy.ts does the same for a thrown one. */
import { withoutCredentials, withoutUrlSecrets } from '../../base/credentials.js';
import { fieldOf } from '../../base/thrown.js';
import { mainErrorFields } from './built-in-errors.js';

/** The fields on which code usually branches. They are copied even if they are inherited. */
export const branchFields: readonly string[] = ['code', 'status', 'statusCode'];

/** The error's own fields, also those that aren't enumerable, such as zod's `issues`, unless they are marked as internal. */
export function errorKeys(error: object): string[] {
  return Object.getOwnPropertyNames(error).filter((key) => !key.startsWith('_') || isEnumerable(error, key));
}

const isEnumerable = (holder: object, key: string): boolean => Object.prototype.propertyIsEnumerable.call(holder, key);

export interface ErrorParts {
  readonly fields: Record<string, unknown>;
  /** The `mainErrorFields` that are enumerable. */
  readonly shown: string[];
  /** The other fields that are not. */
  readonly hidden: string[];
}

/** `form` is what the error's `toJSON` has returned. Its fields take precedence. */
export function partsOfError(error: Error, form: unknown): ErrorParts {
  const chosen = Object.entries(typeof form === 'object' ? (form ?? {}) : {}).filter(([, each]) => each !== undefined);
  const fields: Record<string, unknown> = { ...{ name: '', message: '' }, ...error, ...Object.fromEntries(chosen) };
  const hidden: string[] = [];
  for (const key of [...mainErrorFields, ...branchFields, ...errorKeys(error)]) {
    if (Object.hasOwn(fields, key) || !(key in error)) continue;
    try {
      const field: unknown = Reflect.get(error, key);
      if (typeof field === 'function') continue;
      fields[key] = field;
      if (!mainErrorFields.includes(key)) hidden.push(key);
    } catch {
      // A getter has thrown, or the field was lost earlier.
    }
  }
  Object.assign(fields, { name: String(error.name), message: String(error.message) });
  return { fields, shown: mainErrorFields.filter((key) => isEnumerable(error, key)), hidden };
}

/** Returns what may be stored of the field `key` at any depth in an error. `outerKey` is the key of its holder. */
export function storablePart(key: string, part: unknown, outerKey: string): unknown {
  // Validation errors have their messages under the names of the fields, as in `errors.password`.
  if (typeof part === 'string' && outerKey === 'errors') return withoutUrlSecrets(part);
  const kept = withoutCredentials(key, part);
  if (kept instanceof URL) return new URL(withoutUrlSecrets(kept.href));
  return ArrayBuffer.isView(kept) && hasUrlSecrets(kept) ? '[redacted]' : kept;
}

export function hasUrlSecrets({ buffer, byteOffset, byteLength }: ArrayBufferView): boolean {
  const text = Buffer.from(buffer, byteOffset, byteLength).toString('latin1');
  return withoutUrlSecrets(text) !== text;
}

/** The `instanceof` of zod ignores prototypes, and looks for the name of its class in the set `_zod.traits`. */
const zodTraits = '_zod.traits';

/** What libraries recognize their errors by: the fields under registered symbols, as in the AI SDK, and `zodTraits`. */
export function brandsOf(error: object): Record<string, unknown> {
  const brands = new Map<string, unknown>();
  const traits = fieldOf(Object(fieldOf(error, '_zod')), 'traits');
  if (traits instanceof Set) brands.set(zodTraits, [...traits].join());
  for (let at: object | null = error; at !== null; at = Object.getPrototypeOf(at)) {
    for (const symbol of Object.getOwnPropertySymbols(at)) {
      const key = Symbol.keyFor(symbol);
      // A copy of a child's `Throttled` must not throttle its caller.
      if (key !== undefined && !key.startsWith('taskd.')) brands.set(key, fieldOf(error, symbol));
    }
  }
  return Object.fromEntries(brands);
}

export function withBrands<E extends object>(error: E, brands: object): E {
  const define = (key: PropertyKey, value: unknown): unknown =>
    Object.defineProperty(error, key, { value, writable: true, configurable: true });
  for (const [key, value] of Object.entries(brands)) {
    if (key === zodTraits) define('_zod', { traits: new Set(String(value).split(',')) });
    else if (!key.startsWith('taskd.')) define(Symbol.for(key), value);
  }
  return error;
}
