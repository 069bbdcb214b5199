/**
 * Workers parse a payload in each execution, so a default such as a generated id would get a new value each time. The sender
 * therefore stores its input with the fields that the schema has added, if that parses to the same output.
 */

import { type Change, changesBetween, type Path, placeName, snapshotOf } from '../base/value-changes.js';
import {
  decodePayload,
  encodePayload,
  isJson,
  type PayloadFormat,
  type PlainDecoder,
  plainDecoder,
} from './payload.js';
import { arrivalOf, checkedBy, pathOf, withChecked, withParsed } from './schema-check.js';
import type { SchemaResult, StandardSchema } from './standard-schema.js';
import { asEncoded } from './values/encoded.js';

/** A payload that is about to be stored. */
export interface Sending {
  readonly schema: StandardSchema<unknown>;
  readonly bytes: Uint8Array;
  readonly format: PayloadFormat;
  /** Names the value, in the plural. */
  readonly what: string;
  /** A job's arguments are stored as given. Otherwise all its runs would share one id, and it would differ in each process. */
  readonly isJob?: boolean;
}

/** After this many parses with added fields, the payload is stored without any. */
const triesMax = 3;

/** For each schema, the places of added fields whose value it has been seen to use. */
const usedPlaces = new WeakMap<object, Set<string>>();
/** The keys of a record can differ in each payload. */
const placesMax = 200;

/** Like `withParsed`, and `use` also gets the bytes to store. Parses only once if the schema adds nothing. */
export function withCompleted<R>(
  sending: Sending,
  use: (parsed: unknown, bytes: Uint8Array) => R,
  refusal: (problem: string) => Error,
): R | Promise<R> {
  const { schema, bytes, format, what, isJob } = sending;
  const arrival = arrivalOf(bytes, what, format);
  const restored = snapshotOf(arrival.value);
  const complete = (output: unknown, places?: readonly Path[]): R | Promise<R> => {
    const input = places === undefined ? restored : arrival.plain()!(places);
    const added = isJob ? [] : changesBetween(input, output).filter(isAddition);
    if (added.length === 0) return use(output, bytes);
    const completed = new Completion(sending, output).with(added);
    return completed instanceof Promise ? completed.then((stored) => use(output, stored)) : use(output, completed);
  };
  return withParsed(schema, arrival, complete, refusal) as R | Promise<R>;
}

/** A field that a schema has added to a payload. */
export type Field = readonly [path: Path, value: unknown];

/** Returns the fields that `withCompleted` would store, among those that the schema has `added` to its `output`. */
export function addedFields(sending: Sending, output: unknown, added: readonly Change[]): Field[] | Promise<Field[]> {
  const decoded = (bytes: Uint8Array): unknown => decodePayload(bytes, sending.what, sending.format);
  const fieldsOf = (bytes: Uint8Array): Field[] => {
    const changes = bytes === sending.bytes ? [] : changesBetween(decoded(sending.bytes), decoded(bytes));
    return changes.filter(isAddition).map(({ path, after }) => [path, after]);
  };
  const completed = new Completion(sending, output).with(added);
  return completed instanceof Promise ? completed.then(fieldsOf) : fieldsOf(completed);
}

export const isAddition = ({ before }: Change): boolean => before === undefined;

/** Returns the payload with these fields. Throws if one has no place there. */
export function withFields({ bytes, what, format }: Omit<Sending, 'schema'>, fields: readonly Field[]): Uint8Array {
  const holder = { root: decodePayload(bytes, what, format) };
  for (const [path, value] of fields) Object.defineProperty(...slotOf(holder, path), { value, enumerable: true });
  return asEncoded(encodePayload(holder.root, what, format));
}

/** Finds the added fields that can be stored. It never fails, because the payload is valid without them. */
class Completion {
  readonly #sending: Sending;
  readonly #output: unknown;
  /** Where the schema has needed plain JSON in this try. */
  #places: readonly Path[] | undefined;
  #tries = 0;

  constructor(sending: Sending, output: unknown) {
    this.#sending = sending;
    this.#output = output;
  }

  with(added: readonly Change[]): Uint8Array | Promise<Uint8Array> {
    const { bytes, format } = this.#sending;
    try {
      // JSON that was written elsewhere may have more digits than a number keeps.
      if (isJson(format) && Buffer.compare(this.#encode(this.#decode(bytes)), bytes) !== 0) return bytes;
      const completed = this.#try(added.filter(({ after }) => this.#canEncode(after)));
      return completed instanceof Promise ? completed.catch(() => bytes) : completed;
    } catch {
      return bytes;
    }
  }

  #try(added: readonly Change[]): Uint8Array | Promise<Uint8Array> {
    const { schema, what, format } = this.#sending;
    const bytes = this.#bytesWith(added);
    // A field that the schema doesn't read is the output of a transform, which must not be stored.
    const read = new Set<Change>();
    const watched = (root: unknown): unknown => {
      const holder = { root };
      read.clear();
      for (const each of added) watch(...slotOf(holder, each.path), () => read.add(each));
      return holder.root;
    };
    const plain = (): PlainDecoder | undefined => {
      const decode = plainDecoder(bytes, what, format);
      return decode && ((places) => watched(decode(places)));
    };
    const judge = (result: SchemaResult<unknown>, places?: readonly Path[]): Uint8Array | Promise<Uint8Array> => {
      this.#places = places;
      const changes = result.issues ? [] : changesBetween(this.#output, result.value);
      const inputs = added.filter((each) => read.has(each));
      if (!result.issues && changes.length === 0) {
        const without = (ignored: readonly Change[]): Uint8Array => {
          const dropped = new Set(ignored);
          const used = inputs.filter((each) => !dropped.has(each));
          return used.length === added.length ? bytes : this.#bytesWith(used);
        };
        const ignored = this.#ignoredAmong(inputs, inputs);
        return ignored instanceof Promise ? ignored.then(without) : without(ignored);
      }
      if (added.length === 0) return bytes;
      const kept = inputs.length < added.length ? inputs : apartFrom(this.#faultsOf(result), added);
      return this.#try(kept.length < added.length && ++this.#tries < triesMax ? kept : []);
    };
    return withChecked(schema, { value: watched(this.#decode(bytes)), plain }, judge) as
      | Uint8Array
      | Promise<Uint8Array>;
  }

  /**
   * A loose object or a spread reads every field, also one that a transform then overwrites. Returns those `suspects` for which
   * another value gives the same output.
   */
  #ignoredAmong(inputs: readonly Change[], suspects: readonly Change[], tries = 1): Change[] | Promise<Change[]> {
    const { schema } = this.#sending;
    const used = usedPlaces.get(schema) ?? new Set();
    usedPlaces.set(schema, used);
    const open = new Set(suspects.filter(({ path }) => !used.has(placeName(path))));
    if (open.size === 0) return [];
    const judge = (result: SchemaResult<unknown>): Change[] | Promise<Change[]> => {
      const faults = this.#faultsOf(result);
      if (faults.length === 0) return [...open];
      // Where the other value has come through, it may also have changed the fields that a transform derives from it.
      const passed = result.issues
        ? []
        : [...open].filter(({ path, after }) => valueAt(result.value, path) === otherThan(after));
      const apart = apartFrom(passed.length > 0 ? passed.map(({ path }) => path) : faults, [...open]);
      const rest = new Set(apart.length < open.size && tries < triesMax ? apart : []);
      for (const each of open) if (!rest.has(each) && used.size < placesMax) used.add(placeName(each.path));
      return this.#ignoredAmong(inputs, [...rest], tries + 1);
    };
    const other = inputs.map((each) => (open.has(each) ? { ...each, after: otherThan(each.after) } : each));
    // A schema that throws at the other value has used it.
    const thrown = { issues: [{ message: 'thrown' }] };
    let result: ReturnType<typeof checkedBy>;
    try {
      result = checkedBy(schema, this.#input(this.#bytesWith(other)));
    } catch {
      return judge(thrown);
    }
    return 'then' in result ? Promise.resolve(result).then(judge, () => judge(thrown)) : judge(result);
  }

  /** The places where a further parse has failed, or differs from the first. */
  #faultsOf(result: SchemaResult<unknown>): Path[] {
    if (result.issues) return result.issues.map(pathOf);
    return changesBetween(this.#output, result.value).map(({ path }) => path);
  }

  #bytesWith(added: readonly Change[]): Uint8Array {
    const { bytes } = this.#sending;
    if (added.length === 0) return bytes;
    return withFields(
      this.#sending,
      added.map(({ path, after }) => [path, after]),
    );
  }

  #canEncode(value: unknown): boolean {
    if (typeof value === 'string' || typeof value === 'number' || typeof value === 'boolean') return true;
    try {
      return this.#encode(value).length > 0;
    } catch {
      return false;
    }
  }

  #encode(value: unknown): Uint8Array {
    return asEncoded(encodePayload(value, this.#sending.what, this.#sending.format));
  }

  #decode(bytes: Uint8Array): unknown {
    return decodePayload(bytes, this.#sending.what, this.#sending.format);
  }

  /** What the schema will get in the worker. */
  #input(bytes: Uint8Array): unknown {
    const decode = this.#places && plainDecoder(bytes, this.#sending.what, this.#sending.format);
    return decode ? decode(this.#places!) : this.#decode(bytes);
  }
}

/** Returns the object and the key of the field at `path` below `holder.root`. */
function slotOf(holder: { root: unknown }, path: Path): [object, string | number] {
  let slot: [object, string | number] = [holder, 'root'];
  for (const key of path) slot = [Object.hasOwn(...slot) ? Reflect.get(...slot) : undefined, key];
  return slot;
}

const valueAt = (root: unknown, path: Path): unknown =>
  path.reduce((part: unknown, key) => (part as Record<string | number, unknown> | undefined)?.[key], root);

/** A string or a number keeps its type, so that a record or a fallback accepts it. */
function otherThan(value: unknown): unknown {
  if (typeof value === 'string') return value === 'a' ? 'b' : 'a';
  if (typeof value === 'number') return value === 1 ? 2 : 1;
  return value !== true;
}

function watch(owner: object, key: string | number, onRead: () => void): void {
  let value: unknown = Reflect.get(owner, key);
  Object.defineProperty(owner, key, {
    configurable: true,
    enumerable: true,
    get: () => {
      onRead();
      return value;
    },
    set: (given: unknown) => (value = given),
  });
}

/** Returns the changes that are neither at, in nor around one of the `faults`. */
function apartFrom(faults: readonly Path[], changes: readonly Change[]): Change[] {
  const placesTo = (path: Path): string[] => ['', ...path.map((_, i) => placeName(path.slice(0, i + 1)))];
  const [at, around] = [new Set(faults.map(placeName)), new Set(faults.flatMap(placesTo))];
  return changes.filter(({ path }) => !around.has(placeName(path)) && !placesTo(path).some((place) => at.has(place)));
}
