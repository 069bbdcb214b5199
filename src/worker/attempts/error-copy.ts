/** Turns thrown values into errors, and copies errors for another thread or process, a journal, or a run's caller. */

import { isError, withoutCredentials, withoutUrlSecrets } from '../../base/credentials.js';
import { errorCopyLengthMax } from '../../base/limits.js';
import { hasFields, isPlain } from '../../base/objects.js';
import { sharedErrorClasses } from '../../base/package-copies.js';
import { shortened } from '../../base/shortened.js';
import { describeThrown } from '../../base/thrown.js';
import { type ErrorCopy, errorKey, isNestedError } from '../../model/copied-error.js';
import { encodePayload, resultValue, ways } from '../../model/payload.js';
import type { ThrownClasses } from '../../model/thrown-classes.js';
import { builtInClassOf } from '../../model/values/built-in-errors.js';
import { type Classes, labelOf } from '../../model/values/classes.js';
import { branchFields, brandsOf, errorKeys, hasUrlSecrets } from '../../model/values/error-parts.js';
import { membersOf } from '../../model/values/lost-parts.js';
import { StandIn, unsealed } from '../../model/values/only-json.js';
import { temporalNames } from '../../model/values/temporal.js';
import { toJson } from '../../model/values/to-json.js';
import { AttemptStopped, errorTextMax } from './run-error.js';

const fieldsMax = 200;
/** Counts causes and nested fields together. */
const depthMax = 16;
const mainKeys = ['name', 'message', ...branchFields];
const keptFirst = [...mainKeys, 'fields', 'cause', 'base', 'classes', 'symbols', errorKey];

/**
 * Who reads a copy:
 * - 'worker': the listeners, middleware and retry rule of this worker, which must see the error's own name.
 * - 'store': any worker or client, which may know classes that this one doesn't list. So the copy names those too, and has the
 *   values of their getters. An error that sets no name gets the name of its class.
 */
export type CopyReader = 'worker' | 'store';

/**
 * Converts a thrown value to an error. An error is returned unchanged, even if it comes from another realm, such as a
 * `vm` context. Any other value becomes the `cause` of a new error.
 */
export function errorOf(thrown: unknown): Error {
  try {
    if (thrown instanceof Error) return thrown;
    if (typeof thrown === 'object' && thrown !== null && 'message' in thrown && 'stack' in thrown)
      return thrown as Error;
  } catch {
    // The value can't be examined, for example because it is a revoked proxy.
  }
  return new Error(describeThrown(thrown, errorTextMax), { cause: thrown });
}

/** Limits the work for one field of the error or of its causes, which may refer to a large part of the heap. */
interface Budget {
  length: number;
}

/** Makes a value that a payload can carry, without credentials, cycles or the internals of libraries. */
class Copier {
  readonly #classes: Classes;
  readonly #reader: CopyReader;
  readonly #known: ThrownClasses | undefined;
  /** The objects that contain the current value. */
  readonly #parents: unknown[] = [];

  constructor(classes: Classes, reader: CopyReader, known: ThrownClasses | undefined) {
    this.#known = known;
    this.#classes = classes;
    this.#reader = reader;
  }

  thrown(thrown: unknown): ErrorCopy {
    const error = errorOf(thrown);
    const copy = this.#error(error);
    const { cause, ...fields } = copy.fields;
    if (error === thrown || typeof cause !== 'object' || cause === null) return copy;
    if (hasFields(thrown) && !isPlain(thrown) && this.#classes.nameOf(thrown) === undefined) {
      const own = this.#error(thrown);
      return { ...own, fields: { ...copy.fields, ...own.fields } };
    }
    // Some libraries throw plain objects, whose fields the catching code expects on the error.
    if (isPlain(cause)) return { fields: { ...cause, ...copy.fields } };
    if (this.#classes.nameOf(cause) === undefined) return copy;
    return { fields: { ...fields, ...cause }, instance: cause };
  }

  #error(error: object, budget?: Budget): ErrorCopy {
    // The stack is in the error's text.
    const own = copiedKeys(errorKeys(error)).filter((key) => key !== 'stack' || Object.keys(error).includes(key));
    const prototype: object | null = Object.getPrototypeOf(error);
    const isUnlisted = this.#classes.named(this.#classes.nameOf(error))?.prototype !== prototype;
    const getters = isUnlisted && this.#reader === 'store' ? copiedKeys(membersOf(prototype).getters) : [];
    const { cause, ...fields } = this.#fields(error, [...mainKeys, 'cause', 'errors', ...own, ...getters], budget);
    if (this.#reader !== 'worker' && fields['name'] === 'Error') {
      fields['name'] = String(error.constructor?.name || 'Error');
    }
    const base = [...sharedErrorClasses].find(([, own]) => error instanceof own)?.[0] ?? builtInClassOf(error);
    // The copy of a stop must not pass for a stop of the code that reads it.
    const classes = error instanceof AttemptStopped ? [] : this.#classNames(error, base);
    if (isUnlisted && classes[0] === prototype?.constructor?.name) this.#known?.add(classes, prototype!);
    const instance = this.#remade(error, budget);
    const brands = brandsOf(error);
    const symbols = this.#fields(brands, ownKeys(brands), budget);
    const kind = {
      ...(base !== 'Error' && { base }),
      ...(classes.length > 0 && { classes }),
      ...(instance !== undefined && { instance }),
      ...(Object.keys(symbols).length > 0 && { symbols }),
    };
    if (isNestedError(cause)) return { fields, ...kind, cause: cause[errorKey] };
    return { fields: cause === undefined ? fields : { ...fields, cause }, ...kind };
  }

  /** The names of the classes of `value` that extend `base`, the nearest first. */
  #classNames(value: object, base: string): string[] {
    const names: string[] = [];
    for (let at = Object.getPrototypeOf(value); at !== null; at = Object.getPrototypeOf(at)) {
      const own = String(at.constructor?.name);
      const name = this.#classes.nameOf(Object.create(at));
      if (name !== undefined && this.#classes.named(name)!.prototype === at) names.push(name);
      else if (own === base || own === 'Error' || own === 'Object') break;
      else if (this.#reader === 'store' && this.#classes.named(own) === undefined) names.push(own);
    }
    return names;
  }

  /** Returns undefined unless the value's listed class has `toJSON` and `fromJSON`, and these work. */
  #remade(value: object, budget: Budget | undefined): unknown {
    const listed = this.#classes.named(this.#classes.nameOf(value));
    if (listed?.fromJSON === undefined) return undefined;
    try {
      const form = listed.toJSON ? listed.toJSON(value) : (value as { toJSON(): unknown }).toJSON();
      const copy = encodePayload(this.#field([form], '0', budget, value), 'it', this.#classes.takingJson, ways.result);
      const instance = listed.fromJSON(resultValue(copy, this.#classes));
      lengthOf(instance, this.#classes);
      return instance;
    } catch {
      return undefined;
    }
  }

  #fields(object: object, keys: readonly string[], budget: Budget | undefined): Record<string, unknown> {
    const fields: Record<string, unknown> = {};
    for (const key of new Set(keys)) {
      const value = this.#field(object, key, budget);
      if (value !== undefined) fields[key] = value;
    }
    return fields;
  }

  /** Returns undefined for a field that is left out. `parent` is the object for which `holder` stands. */
  #field(holder: object, key: string, outer: Budget | undefined, parent: object = holder): unknown {
    this.#parents.push(parent);
    try {
      const given: unknown = Reflect.get(holder, key);
      if (given === undefined || this.#parents.includes(given)) return undefined;
      // Validation errors have their messages under the names of the fields, as in `errors.password`.
      const isMessage = key === 'message' || (this.#parents.at(-2) as AggregateError | undefined)?.errors === holder;
      const value = isMessage && typeof given === 'string' ? withoutUrlSecrets(given) : withoutCredentials(key, given);
      const budget = outer ?? { length: 8 * errorCopyLengthMax };
      budget.length -= key.length + (typeof value === 'string' ? Math.min(value.length, errorTextMax) : 8);
      if (typeof value === 'string') return value.slice(0, errorTextMax);
      if (typeof value === 'function' || typeof value === 'symbol') return undefined;
      if (typeof value !== 'object' || value === null) return value;
      if (budget.length < 0 || this.#parents.length >= depthMax) return undefined;
      if (isError(value)) return { [errorKey]: this.#error(value, key === 'cause' ? outer : budget) };
      return this.#object(unsealed(value), budget);
    } catch {
      // A getter has thrown, or the value is a revoked proxy.
      return undefined;
    } finally {
      this.#parents.pop();
    }
  }

  #object(value: object, budget: Budget): unknown {
    if (Array.isArray(value)) return itemsOf(value.keys(), budget, (i) => this.#field(value, `${i}`, budget) ?? null);
    if (isPlain(value)) return this.#fields(value, ownKeys(value), budget);
    const member = (item: unknown, key = ''): unknown => this.#field({ [key]: item }, key, budget, value);
    // Unlike `instanceof`, the tag also works for a value from another realm.
    const tag = Object.prototype.toString.call(value).slice(8, -1);
    if (tag === 'Set') return new Set(itemsOf(value as Set<unknown>, budget, (item) => member(item)));
    if (tag === 'Map') {
      const nameOf = (key: unknown): string => (typeof key === 'string' ? key : '');
      return new Map(
        itemsOf(
          value as Map<unknown, unknown>,
          budget,
          ([key, item]) => [member(key), member(item, nameOf(key))] as const,
        ),
      );
    }
    if (tag === 'Date' || tag === 'RegExp') return value;
    if (value instanceof URL) return new URL(member(value.href) as string);
    if (ArrayBuffer.isView(value) || tag === 'ArrayBuffer') return bytesOf(value as ArrayBuffer, budget);
    const listed = this.#classes.named(this.#classes.nameOf(value));
    if (listed?.fromJSON !== undefined) return this.#remade(value, budget);
    if (listed !== undefined && !listed.asJson)
      return Object.setPrototypeOf(this.#fields(value, ownKeys(value), budget), listed.prototype);
    const form: unknown = (value as { toJSON?(): unknown }).toJSON?.();
    if (listed !== undefined) return member(form);
    // A decimal, an id, or a value of `Temporal`, which the stand-in's tag names.
    if (form !== undefined && typeof form !== 'object') {
      const label = labelOf(value);
      const isNamed = value instanceof StandIn || temporalNames.has(label);
      return new StandIn(member(form), isNamed ? label : this.#classes.labelOfUnlisted(value));
    }
    // A promise, a weak map and the like have no fields.
    if (Symbol.toStringTag in value) return undefined;
    // An instance of another class may lead into the internals of a library, so don't follow its references.
    const keys = [...mainKeys, ...ownKeys(value)].filter((each) => typeof Reflect.get(value, each) !== 'object');
    return this.#fields(value, keys, budget);
  }
}

function itemsOf<V, C>(items: Iterable<V>, budget: Budget, copyOf: (item: V) => C): C[] {
  const copies: C[] = [];
  // Leave half of the budget for the fields after a long list.
  const rest = budget.length / 2;
  for (const item of items) {
    if (--budget.length <= rest) break;
    copies.push(copyOf(item));
  }
  return copies;
}

/** Bytes are kept whole or not at all. */
function bytesOf(bytes: ArrayBufferView | ArrayBuffer, budget: Budget): unknown {
  if (bytes.byteLength > errorCopyLengthMax) return undefined;
  budget.length -= bytes.byteLength;
  return hasUrlSecrets(ArrayBuffer.isView(bytes) ? bytes : new DataView(bytes)) ? '[redacted]' : bytes;
}

const ownKeys = (object: object): string[] => copiedKeys(Object.keys(object));

function copiedKeys(keys: readonly string[]): string[] {
  return keys.slice(0, fieldsMax).filter((key) => key !== '__proto__' && key !== errorKey);
}

function lengthOf(value: unknown, classes: Classes): number {
  const { json, types } = toJson(value, 'the error', classes, ways.result);
  return json.length + types.length;
}

function textOf(copy: unknown, classes: Classes): string {
  const { json, types } = toJson(copy, 'the error', classes, ways.result);
  return types === '' ? json : `${json.slice(0, -1)},"types":${types}}`;
}

/** Returns the JSON of an `ErrorCopy`, which fits `errorCopyLengthMax`. Adds its unlisted classes to `known`. Never throws. */
export function copyOfThrown(thrown: unknown, classes: Classes, reader: CopyReader, known?: ThrownClasses): string {
  try {
    const copy = new Copier(classes, reader, known).thrown(thrown);
    const cutting = { first: keptFirst, lengthOf: (part: unknown) => lengthOf(part, classes) };
    let text = textOf(copy, classes);
    // The types repeat the names of fields, for which `shortened` leaves no room.
    for (let room = errorCopyLengthMax; text.length > errorCopyLengthMax; room = Math.floor(room * 0.8)) {
      text = textOf(shortened(copy, room, cutting), classes);
    }
    return text;
  } catch {
    return JSON.stringify({ fields: { name: 'Error', message: describeThrown(thrown, 1_000, 0) } });
  }
}
