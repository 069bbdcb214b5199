/** Turns a value into JSON that has all its content, and the types with which from-json.ts restores it. */
// biome-ignore-all lint/style/noRestrictedGlobals: a date here is a user's value, and not the time
import { types as kinds } from 'node:util';
import { asBuffer } from '../../base/bytes.js';
import { invalid } from '../../base/errors.js';
import { isPlain } from '../../base/objects.js';
import { thrownLine } from '../../base/user-code.js';
import { builtInClassOf, mainErrorFields } from './built-in-errors.js';
import type { Classes } from './classes.js';
import { isoText, looksLikeDate } from './dates.js';
import { markedInteger, withDigits } from './exact-json.js';
import { hidesContent, lostEarlier, membersOf } from './lost-parts.js';
import { atPath, type ValuePath } from './value-path.js';

/** What becomes of the parts that can't be carried. */
export interface LossRules {
  /** False: they are refused. */
  readonly marksLost: boolean;
  /** False: a promise is refused, because an `await` is probably missing. An array of promises always is. */
  readonly marksPromises: boolean;
  /** For readers outside the system, who must not see where the code is. */
  readonly omitsStacks?: boolean;
}

export interface TypedJson {
  readonly json: string;
  /** JSON text. Empty if the value is plain data. */
  readonly types: string;
  /** `datesTypes` would say the same. */
  readonly hasOnlyDates: boolean;
}

/** Throws INVALID, with the path of the part that is refused. `what` names the value. */
export function toJson(value: unknown, what: string, classes: Classes, rules: LossRules): TypedJson {
  const writer = new Writer(classes, rules);
  try {
    const tree = writer.write(value);
    const json = JSON.stringify(tree) ?? 'null';
    return { json: writer.hasDigits ? withDigits(json) : json, types: writer.types, hasOnlyDates: writer.hasOnlyDates };
  } catch (error) {
    const place = atPath(writer.failedPath.reverse());
    if (error instanceof Refusal) throw invalid(`${what} can't have ${error.message}${place}: ${error.remedy}`);
    throw invalid(`${what} can't be written as JSON (${thrownLine(error)}${place}): pass plain data or bytes`);
  }
}

class Refusal extends Error {
  readonly remedy: string;

  constructor(part: string, remedy: string) {
    super(part);
    this.remedy = remedy;
  }
}

type Fields = Record<string, unknown>;

const hasToJson = (value: object): value is { toJSON(): unknown } => typeof (value as Fields)['toJSON'] === 'function';

/** Unlike `instanceof`, the tag also works for a value from another realm. */
const tagOf = (value: object): string => Object.prototype.toString.call(value).slice(8, -1);

const isError = (value: object): value is Error =>
  value instanceof Error || kinds.isNativeError(value) || tagOf(value) === 'DOMException';

/** Each method returns what `JSON.stringify` is to get, and sets `types`. Plain data is returned without a copy. */
class Writer {
  /** The types of the part that was written last. */
  types = '';
  hasDigits = false;
  hasOnlyDates = true;
  /** After an error: the path of the part, from the inside out. */
  readonly failedPath: ValuePath = [];
  readonly #classes: Classes;
  readonly #rules: LossRules;
  /** The objects that contain the current part. */
  readonly #parents: object[] = [];

  constructor(classes: Classes, rules: LossRules) {
    this.#classes = classes;
    this.#rules = rules;
  }

  write(value: unknown): unknown {
    this.types = '';
    if (typeof value === 'object') return value === null ? null : this.#object(value);
    if (typeof value === 'number') return this.#number(value);
    if (typeof value === 'string' && looksLikeDate(value)) this.hasOnlyDates = false;
    if (typeof value === 'string' || typeof value === 'boolean') return value;
    if (value === undefined) return this.#named('undefined', undefined);
    if (typeof value === 'bigint') return this.#named('bigint', this.#integer(value));
    if (typeof value === 'function' && hasToJson(value)) return this.#object(value);
    if (this.#rules.marksLost && this.#parents.length > 0) return this.#named('lost', undefined, [`a ${typeof value}`]);
    throw new Refusal(`a ${typeof value}`, 'leave it out, or send data in its place');
  }

  /** The present `types` become the inner types. */
  #named(name: string, json: unknown, details?: readonly unknown[]): unknown {
    this.hasOnlyDates = false;
    const rest = details === undefined ? ']' : `,${JSON.stringify(details).slice(1)}`;
    this.types = this.types === '' && details === undefined ? `"${name}"` : `["${name}",${this.types || 'null'}${rest}`;
    return json;
  }

  #number(value: number): unknown {
    const size = Math.abs(value);
    if (size <= Number.MAX_SAFE_INTEGER) return Object.is(value, -0) ? this.#named('-0', 0) : value;
    if (!Number.isFinite(value)) return this.#named('number', String(value));
    // From 1e21 on, a number is written with an exponent, so no reader takes it for an exact integer.
    if (size >= 1e21 || String(value) === String(BigInt(value))) return value;
    return this.#named('number', this.#integer(BigInt(value)));
  }

  #integer(value: bigint): unknown {
    if (Number.isSafeInteger(Number(value))) return Number(value);
    this.hasDigits = true;
    return markedInteger(String(value));
  }

  #object(value: object): unknown {
    const prototype: object | null = Object.getPrototypeOf(value);
    if (prototype === Date.prototype) return this.#date(value as Date);
    if (this.#parents.includes(value)) throw new Refusal('a cycle', 'send an id in the place of that reference');
    this.#parents.push(value);
    let json: unknown;
    if (hasToJson(value) || (prototype !== Object.prototype && prototype !== Array.prototype)) {
      json = this.#instance(value, prototype);
    } else json = Array.isArray(value) ? this.#items(value) : this.#fields(value as Fields);
    const lost = lostEarlier(value);
    if (lost?.length) this.#lostMembers(json, 'an earlier result', lost, 'send the parts that it has');
    this.#parents.pop();
    return json;
  }

  #fields(fields: Fields): Fields {
    let copy: Fields | undefined;
    let types = '';
    let key = '';
    try {
      for (key in fields) {
        const field = fields[key];
        if ((typeof field === 'string' && !looksLikeDate(field)) || !Object.hasOwn(fields, key)) continue;
        const json = this.write(field);
        if (json !== field) (copy ??= { ...fields })[key] = json;
        if (this.types !== '') types += `${types === '' ? '{' : ','}${JSON.stringify(key)}:${this.types}`;
      }
    } catch (error) {
      this.failedPath.push(key);
      throw error;
    }
    this.types = types && `${types}}`;
    return copy ?? fields;
  }

  #items(items: readonly unknown[]): readonly unknown[] {
    let copy: unknown[] | undefined;
    let indexesByTypes: Map<string, number[]> | undefined;
    let i = 0;
    try {
      for (; i < items.length; i++) {
        const item = items[i];
        const json = this.write(item);
        if (json !== item) (copy ??= items.slice())[i] = json;
        if (this.types === '') continue;
        indexesByTypes ??= new Map();
        if (!indexesByTypes.get(this.types)?.push(i)) indexesByTypes.set(this.types, [i]);
      }
    } catch (error) {
      this.failedPath.push(i);
      throw error;
    }
    const selected = ([types, indexes]: [string, number[]]): string =>
      `"${indexes.length === i ? '*' : indexes}":${types}`;
    this.types = indexesByTypes === undefined ? '' : `{${Array.from(indexesByTypes, selected)}}`;
    return copy ?? items;
  }

  #date(date: Date): unknown {
    this.types = '"Date"';
    const text = isoText(date);
    if (text?.length !== 24) this.hasOnlyDates = false;
    return text;
  }

  #bytes(bytes: Uint8Array): unknown {
    return this.#named('bytes', { base64: asBuffer(bytes).toString('base64') });
  }

  /** Any object but a literal without `toJSON`. */
  #instance(value: object, prototype: object | null): unknown {
    if (kinds.isPromise(value)) return this.#promise();
    if (kinds.isBoxedPrimitive(value)) return this.write(value.valueOf());
    const name = this.#classes.nameOf(value);
    const listed = this.#classes.named(name);
    if (listed?.fromJSON !== undefined && hasToJson(value))
      return this.#named('fromJSON', this.#ownForm(value), [name]);
    const isOwnForm = listed === undefined && hasToJson(value);
    const [json, builtIn] = this.#builtIn(value, isOwnForm) ?? [
      isOwnForm ? this.#ownForm(value) : this.#fields({ ...value }),
    ];
    if (isOwnForm) return json;
    const label = prototype?.constructor?.name || 'a class';
    if (listed === undefined && builtIn === undefined && hidesContent(value)) {
      return this.#lostMembers(json, label, membersOf(prototype).all, 'send its content in plain objects and arrays');
    }
    const getters = membersOf(prototype).getters.filter(
      (each) => !(each in (builtIn ?? {}) || Object.hasOwn(value, each)),
    );
    const lost = getters.filter((each) => !(each in (listed?.prototype ?? {})));
    const remedy = `send its value in a plain object, give ${label} a toJSON(), or add it to the task's classes`;
    if (listed !== undefined) this.#named('instance', json, [name, getters.filter((each) => !lost.includes(each))]);
    return lost.length === 0 ? json : this.#lostMembers(json, label, lost, remedy);
  }

  /** Returns the JSON, and an object with the members that will arrive. Undefined if no built-in class gives the form. */
  #builtIn(value: object, isOwnForm: boolean): [json: unknown, members: object] | undefined {
    const tag = tagOf(value);
    if (kinds.isDate(value)) return [this.#date(value), Date.prototype];
    if (tag === 'URL') return [this.#named('URL', String(value)), URL.prototype];
    if (kinds.isRegExp(value)) return [this.#named('RegExp', `/${value.source}/${value.flags}`), RegExp.prototype];
    if (Buffer.isBuffer(value)) return [this.#bytes(value), Buffer.prototype];
    if (isError(value)) return this.#error(value, isOwnForm);
    if (isOwnForm) return undefined;
    if (Array.isArray(value)) return [this.#items(Array.from(value)), Array.prototype];
    if (kinds.isSet(value)) return [this.#named('Set', this.#items([...value])), Set.prototype];
    if (kinds.isMap(value)) return [this.#named('Map', this.#items([...value])), Map.prototype];
    if (kinds.isAnyArrayBuffer(value)) return [this.#named('ArrayBuffer', this.#bytes(new Uint8Array(value))), value];
    if (!ArrayBuffer.isView(value)) return undefined;
    const isRaw = tag === 'Uint8Array' || tag === 'DataView';
    const { buffer, byteOffset, byteLength } = value;
    const json = isRaw
      ? this.#bytes(new Uint8Array(buffer, byteOffset, byteLength))
      : this.#items([...(value as Int8Array)]);
    return [this.#named(tag, json), Uint8Array.prototype];
  }

  #error(error: Error, isOwnForm: boolean): [json: unknown, members: object] {
    const className = builtInClassOf(error);
    const own: unknown = isOwnForm ? (error as Error & { toJSON(): unknown }).toJSON() : error;
    const fields: Fields = { name: '', message: '', ...(typeof own === 'object' && own) };
    const enumerable = mainErrorFields.filter((name) => Object.prototype.propertyIsEnumerable.call(own ?? {}, name));
    // A class with `toJSON` has chosen what to show of its causes.
    for (const name of isOwnForm ? ['stack'] : ['stack', 'cause', 'errors']) {
      if (name in error && !enumerable.includes(name)) fields[name] = Reflect.get(error, name);
    }
    if (this.#rules.omitsStacks) delete fields['stack'];
    Object.assign(fields, { name: String(error.name), message: String(error.message) });
    const json = this.#named('Error', this.#fields(fields), [className, enumerable]);
    return [json, className === 'DOMException' ? DOMException.prototype : fields];
  }

  /** As in `JSON.stringify`, the form that `toJSON` returns is not asked for another. */
  #ownForm(value: { toJSON(): unknown }): unknown {
    const form = value.toJSON();
    const isAsked = typeof form === 'object' && form !== null && hasToJson(form) && (form === value || isPlain(form));
    if (!isAsked) return this.write(form);
    const { toJSON: _, ...fields } = form;
    return this.#fields(fields);
  }

  #promise(): unknown {
    const [holder, ...others] = this.#parents.slice(0, -1).reverse();
    const isList = Array.isArray(holder);
    if (this.#rules.marksPromises && holder !== undefined && !(isList && others.length === 0)) {
      return this.#named('lost', undefined, ['a Promise']);
    }
    throw new Refusal('a Promise', isList ? 'use await Promise.all(…)' : 'await it first');
  }

  #lostMembers(json: unknown, label: string, names: readonly string[], remedy: string): unknown {
    if (this.#rules.marksLost) return this.#named('lostMembers', json, [label, names]);
    this.failedPath.push(names[0]!);
    throw new Refusal(`a member of ${label} that can't be sent`, remedy);
  }
}
