/** Restores a value from its JSON and its types. It creates only built-in classes and listed ones. */
// biome-ignore-all lint/style/noRestrictedGlobals: a date here is a user's value, and not the time
import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { isPlain, isRecord } from '../../base/objects.js';
import { thrownLine } from '../../base/user-code.js';
import { daysInMonth } from '../../timer/civil-date.js';
import { builtInError, mainErrorFields } from './built-in-errors.js';
import { type Classes, formRemedy, jsonRemedy } from './classes.js';
import { datesTypes, isoText, withDates } from './dates.js';
import { withBrands } from './error-parts.js';
import { hide, isSymbolName, lose, noteHidden, withSymbolsByName } from './lost-parts.js';
import { failureOf, guarded, StandIn, seal, unsealed } from './only-json.js';
import { temporalNames, temporalOf } from './temporal.js';
import { atPath, pathText, shownPart, type ValuePath } from './value-path.js';

/** Short types can select many parts. This bounds the work: for any payload, and for each character of its JSON. */
const partsMax = { base: 4_000_000, perCharacter: 8 };

/**
 * Changes `json` in place. `length` is that of its text, and `types` are JSON text. Throws INVALID if they don't fit.
 * `what` names the value. `areOld` is as in `PayloadParts`.
 */
export function fromJson(
  json: unknown,
  types: string,
  what: string,
  classes: Classes,
  length = 0,
  areOld = false,
): unknown {
  const reader = new Reader(what, classes, partsMax.base + partsMax.perCharacter * length, areOld);
  try {
    return types === datesTypes ? withDates(json) : reader.read(json, JSON.parse(types));
  } catch (cause) {
    const problem = `${what} don't fit the types that were sent with them${atPath(reader.path)} (${thrownLine(cause)})`;
    throw new TaskdError(ErrorCode.INVALID, `${problem}: send them without types, or with the right ones`, { cause });
  }
}

type Fields = Record<string, unknown>;

function need(condition: unknown, wanted: string): asserts condition {
  if (!condition) throw new TypeError(`expected ${wanted}`);
}

const isObject = (value: unknown): value is Fields => isRecord(value) && isPlain(value);

function define(holder: object, key: string, value: unknown, enumerable: boolean): void {
  Object.defineProperty(holder, key, { value, enumerable, writable: true, configurable: true });
}

const isoDate = /^((?:[+-]\d\d)?\d{4})-(\d\d)-(\d\d)(?:T[\d:.]+(?:Z|[+-]\d\d:\d\d))?$/;

function dateOf(json: unknown): Date {
  if (json === null) return new Date(Number.NaN);
  const civil = typeof json === 'string' && isoDate.exec(json);
  // `Date` would take 31 February for a day in March.
  const date = civil && Number(civil[3]) <= daysInMonth(Number(civil[1]), Number(civil[2])) && new Date(json);
  need(date && !Number.isNaN(date.getTime()), 'a date in ISO 8601');
  return date;
}

function bytesOf(json: unknown): Buffer {
  const text = isObject(json) && json['base64'];
  const bytes = typeof text === 'string' && Buffer.from(text, 'base64');
  need(bytes && 4 * Math.ceil(bytes.length / 3) === text.length, '{"base64": …}');
  return bytes;
}

function copyOfBytes(bytes: unknown): Uint8Array {
  need(Buffer.isBuffer(bytes), 'bytes');
  return new Uint8Array(bytes);
}

function listOf<T>(json: unknown, wanted: string, fits: (item: unknown) => boolean = () => true): T[] {
  need(Array.isArray(json) && json.every(fits), wanted);
  return json;
}

const namesOf = (given: unknown): string[] => listOf(given ?? [], 'names', (each) => typeof each === 'string');

function errorOf(given: unknown, [className, enumerable, others]: readonly unknown[]): Error {
  const json = isObject(given) && unsealed(given);
  need(isObject(json) && typeof json['name'] === 'string' && typeof json['message'] === 'string', 'an error');
  const error = builtInError(className, json['message'], json['name']);
  const shown = new Set(listOf(enumerable ?? [], 'names'));
  const hidden = new Set(listOf(others ?? [], 'names'));
  delete error.stack;
  for (const key of Reflect.ownKeys(json) as string[]) {
    const field = Object.getOwnPropertyDescriptor(json, key)!;
    // Loggers read each enumerable field of an error.
    const fail = field.get ?? failureOf(field.value);
    if (fail !== undefined) lose(error, key, fail as () => never);
    else if (mainErrorFields.includes(key) ? shown.has(key) : !hidden.has(key))
      Object.defineProperty(error, key, field);
    else if (key !== 'name' || error.name !== field.value) define(error, key, field.value, false);
  }
  return error;
}

const numberArrays = [
  Int8Array,
  Uint8ClampedArray,
  Int16Array,
  Uint16Array,
  Int32Array,
  Uint32Array,
  Float16Array,
  Float32Array,
  Float64Array,
];
const isNumber = (item: unknown): boolean => typeof item === 'number';
const isBigint = (item: unknown): boolean => typeof item === 'bigint';
const isPair = (item: unknown): boolean => Array.isArray(item) && item.length === 2;

type Maker = (inner: unknown, details: readonly unknown[]) => unknown;

const makers = new Map<unknown, Maker>(
  Object.entries<Maker>({
    Date: dateOf,
    bytes: bytesOf,
    Error: errorOf,
    undefined: (json) => need(json == null, 'null, or no field'),
    '-0': (json) => {
      need(json === 0, '0');
      return -0;
    },
    number: (json) => {
      need(isNumber(json) || isBigint(json) || ['NaN', 'Infinity', '-Infinity'].includes(json as string), 'a number');
      return Number(json);
    },
    bigint: (json) => {
      if (isBigint(json)) return json;
      // A number prints the digits that the JSON had, or else `parseExactly` has made it a bigint.
      need(typeof json !== 'string' && /^-?\d+$/.test(String(json)) && !Array.isArray(json), 'an integer');
      return BigInt(String(json));
    },
    URL: (json) => {
      need(typeof json === 'string', 'a URL');
      return new URL(json);
    },
    RegExp: (json) => {
      const [, source, flags] = (typeof json === 'string' && /^\/(.+)\/(\w*)$/s.exec(json)) || [];
      need(source, 'a regular expression');
      return new RegExp(source, flags);
    },
    boxed: (inner) => {
      need(['string', 'number', 'boolean', 'bigint'].includes(typeof inner), 'a primitive');
      return Object(inner);
    },
    nullPrototype: (json) => {
      need(isObject(json), 'an object');
      return Object.setPrototypeOf(json, null);
    },
    rawJSON: (json, [text]) => {
      const raw = (JSON as unknown as { rawJSON(text: unknown): unknown }).rawJSON(text);
      need(JSON.parse(text as string) === (isBigint(json) ? Number(json) : json), `the value of its raw JSON`);
      return raw;
    },
    symbols: (error, [brands]) => {
      need(error instanceof Error && isObject(brands), 'an error');
      return withBrands(error, brands);
    },
    Set: (json) => new Set(listOf(json, 'an array')),
    Map: (json) => new Map(listOf<[unknown, unknown]>(json, 'an array of pairs', isPair)),
    Uint8Array: copyOfBytes,
    ArrayBuffer: (bytes) => copyOfBytes(bytes).buffer,
    DataView: (bytes) => new DataView(copyOfBytes(bytes).buffer),
    BigInt64Array: (json) => new BigInt64Array(listOf<bigint>(json, 'integers', isBigint)),
    BigUint64Array: (json) => new BigUint64Array(listOf<bigint>(json, 'integers', isBigint)),
  }),
);
for (const made of numberArrays) makers.set(made.name, (json) => new made(listOf<number>(json, 'numbers', isNumber)));

const setOf = makers.get('Set')!;
const pythonInstant = /^(\d{4}-\d\d-\d\dT[\d:.]+)(?:Z|([+-])(\d\d):(\d\d)(?::([\d.]+))?)$/;

/** A `datetime` without a zone is no instant, and stays text. The offset of an old local time may have seconds. */
function instantOf(json: unknown): unknown {
  const [, local, sign, hours = 0, minutes = 0, seconds = 0] =
    (typeof json === 'string' && pythonInstant.exec(json)) || [];
  if (local === undefined) return json;
  const offsetMs = 1_000 * (3_600 * Number(hours) + 60 * Number(minutes) + Number(seconds));
  return new Date(dateOf(`${local}Z`).getTime() + (sign === '-' ? offsetMs : -offsetMs));
}

const makersForPython = new Map<unknown, Maker>(Object.entries({ datetime: instantOf, set: setOf, frozenset: setOf }));

const membersRemedy =
  "return the values that you need in a plain object, or add your own class to the task's classes. If it has private fields, give it toJSON() and a static fromJSON()";

const noDetails: readonly unknown[] = [];

class Reader {
  /** The place of the part that is being read. */
  readonly path: ValuePath = [];
  readonly #what: string;
  readonly #classes: Classes;
  readonly #areOld: boolean;
  #partsLeft: number;

  constructor(what: string, classes: Classes, partsLeft: number, areOld: boolean) {
    this.#areOld = areOld;
    this.#what = what;
    this.#classes = classes;
    this.#partsLeft = partsLeft;
  }

  read(json: unknown, types: unknown): unknown {
    need(--this.#partsLeft >= 0, 'types that select fewer parts');
    if (typeof types === 'string') return this.#named(json, types, noDetails);
    if (types === null) return json;
    if (Array.isArray(types)) {
      const details = types.slice(2);
      for (const each of details) this.#partsLeft -= Array.isArray(each) ? each.length : 1;
      return this.#named(this.read(json, types[1] ?? null), types[0], details);
    }
    need(isRecord(types), 'types');
    return Array.isArray(json) ? this.#items(json, types) : this.#fields(json, types);
  }

  #fields(json: unknown, types: Fields): Fields {
    need(isObject(json), 'an object');
    for (const key of Object.keys(types)) {
      const own = types[key];
      const isThere = Object.hasOwn(json, key);
      this.path.push(key);
      const value = this.read(isThere ? json[key] : undefined, own);
      if (Array.isArray(own) && own[0] === 'lost') lose(json, key, value as () => never);
      else if (value instanceof StandIn) seal(json, key, value);
      else if (isThere) json[key] = value;
      else define(json, key, value, true);
      this.path.pop();
    }
    return json;
  }

  #items(json: unknown[], types: Fields): unknown[] {
    for (const [selector, own] of Object.entries(types)) {
      for (const index of selector === '*' ? json.keys() : selector.split(',').map(Number)) {
        need(Number.isInteger(index) && index >= 0 && index < json.length, `an item ${selector.slice(0, 40)}`);
        this.path.push(index);
        json[index] = this.read(json[index], own);
        this.path.pop();
      }
    }
    return json;
  }

  #named(inner: unknown, name: unknown, details: readonly unknown[]): unknown {
    const make = makers.get(name) ?? (this.#areOld ? undefined : makersForPython.get(name));
    if (make !== undefined) return make(inner, details);
    need(typeof name === 'string', 'the name of a type');
    const [label, members, leftOut] = details;
    if (temporalNames.has(name)) {
      need(typeof inner === 'string', 'text');
      const remedy = 'read it in a runtime that has Temporal';
      return temporalOf(name, inner) ?? (this.#classes.takesJson ? inner : this.#standIn(inner, name, remedy));
    }
    const unlisted = (): string => `add ${label} to the classes of the task, client or worker that reads it`;
    switch (name) {
      case 'lost': {
        need(inner == null, 'null, or no field');
        // In a list, this function takes the part's place. It throws when it is called.
        return this.#thrower(shownPart(this.path), `it was ${label}`, 'return data in its place');
      }
      case 'lostMembers':
      case 'hiddenMembers':
        return this.#lose(inner, members, label, membersRemedy, name === 'lostMembers' ? lose : hide);
      case 'lostSymbols':
        need(isObject(inner), 'an object');
        // Libraries copy only enumerable keys. A query that lost a condition in that way would match too much.
        for (const key of namesOf(details)) hide(inner, Symbol.for(key), this.#symbolThrower(`Symbol(${key})`), true);
        return inner;
      case 'instance': {
        need(typeof inner === 'object' && inner !== null, 'an object');
        const listed = this.#classes.named(label);
        return listed && !listed.asJson
          ? Object.setPrototypeOf(inner, listed.prototype)
          : this.#lose(inner, members, label, unlisted());
      }
      case 'fromJSON': {
        const listed = this.#classes.named(label);
        // Before 0.7.0, a reader without the class got its JSON.
        if (listed === undefined) return leftOut === undefined ? inner : this.#onlyJson(inner, label, leftOut);
        if (listed.asJson) return inner;
        if (listed.fromJSON !== undefined) return listed.fromJSON(inner);
        const fields = isObject(inner) ? unsealed(inner) : undefined;
        const instance = Object.setPrototypeOf({ ...fields }, listed.prototype);
        // The class's own `toJSON` would read the fields that are lost.
        define(instance, 'toJSON', () => (fields ? { ...fields, ...instance } : inner), false);
        for (const each of namesOf(members)) delete instance[each];
        return this.#lose(instance, members, label, formRemedy(label));
      }
      case 'toJSON':
        return this.#onlyJson(inner, label, members);
      default:
        return inner;
    }
  }

  /** For what the `toJSON` of a class has returned, unless both sides list that by the same name. */
  #onlyJson(json: unknown, label: unknown, leftOut: unknown): unknown {
    const listed = this.#classes.labelled(label);
    if (listed?.fromJSON !== undefined) return listed.fromJSON(json);
    if (listed?.asJson || this.#classes.takesJson) return json;
    if (typeof json !== 'object' || json === null) return this.#standIn(json, String(label), jsonRemedy(label));
    return this.#lose(json, leftOut, label, jsonRemedy(label), hide);
  }

  #standIn(json: unknown, label: string, remedy: string): object {
    return guarded(
      new StandIn(json, label),
      this.#thrower(shownPart(this.path), `it was an instance of ${label}`, remedy),
    );
  }

  #lose(holder: unknown, members: unknown, label: unknown, remedy: string, mark: typeof lose = lose): unknown {
    // A reader that doesn't list the class may get a string from its `toJSON`.
    if (typeof holder !== 'object' || holder === null) return holder;
    const names = namesOf(members).filter((name) => !Object.hasOwn(holder, name));
    for (const name of names) {
      const get = isSymbolName(name)
        ? this.#symbolThrower(name)
        : this.#thrower([...shownPart(this.path), name], `it was a member of ${label}`, remedy);
      mark(holder, name, get);
    }
    // The `toJSON` of a date would call that.
    if (holder instanceof Date && names.includes('toISOString')) define(holder, 'toJSON', () => isoText(holder), false);
    const made = names.some(isSymbolName) ? withSymbolsByName(holder) : holder;
    if (mark === hide && names.length > 0) noteHidden(made, label, names);
    return made;
  }

  #symbolThrower(name: string): () => never {
    return this.#thrower([...shownPart(this.path), name], 'its key is a symbol', 'send its content under a name');
  }

  #thrower(path: ValuePath, cause: string, remedy: string): () => never {
    const what = this.#what;
    return () => {
      throw invalid(`${pathText(path) || 'the value'} in ${what} has not arrived, because ${cause}: ${remedy}`);
    };
  }
}
