/** Turns a value into JSON that has all its content, and the types with which from-json.ts restores it. */
// biome-ignore-all lint/style/noRestrictedGlobals: a date here is a user's value, and not the time
import { isDeepStrictEqual, types as kinds } from 'node:util';
import { asBuffer } from '../../base/bytes.js';
import { invalid } from '../../base/errors.js';
import { integerDigitsMax } from '../../base/limits.js';
import { isPlain } from '../../base/objects.js';
import { thrownLine } from '../../base/user-code.js';
import { builtInClassOf } from './built-in-errors.js';
import { type ClassEntry, type Classes, classNameOf, formRemedy, jsonRemedy, labelOf } from './classes.js';
import { isoText, looksLikeDate } from './dates.js';
import { brandsOf, partsOfError, storablePart } from './error-parts.js';
import { sentinelInteger, withDigits } from './exact-json.js';
import {
  contentSymbols,
  extraKeys,
  hiddenEarlier,
  hidesContent,
  isCondition,
  lostEarlier,
  membersBeyond,
  membersOf,
  privateMembers,
} from './lost-parts.js';
import { StandIn, unsealed } from './only-json.js';
import { temporalNames } from './temporal.js';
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
  if (isPlainScalar(value)) return { json: JSON.stringify(value), types: '', hasOnlyDates: true };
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

const symbolRemedy = 'send its content under a name, or remove the key if the receiver needs none of it';

const integerLimit = 10n ** BigInt(integerDigitsMax);
const longInteger = [`an integer of more than ${integerDigitsMax} digits`, 'send it as text or bytes'] as const;

const { isRawJSON } = JSON as unknown as { isRawJSON(value: unknown): value is { readonly rawJSON: string } };

const hasToJson = (value: object): value is { toJSON(): unknown } => typeof (value as Fields)['toJSON'] === 'function';

/** Unlike `instanceof`, the tag also works for a value from another realm. */
const tagOf = (value: object): string => Object.prototype.toString.call(value).slice(8, -1);

const isError = (value: object): value is Error =>
  value instanceof Error || kinds.isNativeError(value) || tagOf(value) === 'DOMException';

/** A shortcut for the most common parts, which are their own JSON. Zero may be -0. */
function isPlainScalar(value: unknown): boolean {
  if (typeof value === 'string') return !looksLikeDate(value);
  if (typeof value === 'number') return value !== 0 && Math.abs(value) <= Number.MAX_SAFE_INTEGER;
  return typeof value === 'boolean' || value === null;
}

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
  /** Inside an error: the key of the current part. Credentials are removed there. */
  #keyInError: string | undefined;
  /** The reader of the current part expects the JSON of unlisted classes: it is a schema or a `fromJSON`, or has asked for it. */
  #takesJson: boolean;

  constructor(classes: Classes, rules: LossRules) {
    this.#takesJson = classes.takesJson;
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
    if (typeof value === 'bigint') {
      const isShort = -integerLimit < value && value < integerLimit;
      return isShort ? this.#named('bigint', this.#integer(value)) : this.#lost(...longInteger);
    }
    if (typeof value === 'function' && hasToJson(value)) return this.#object(value);
    return this.#lost(`a ${typeof value}`, 'leave it out, or send data in its place');
  }

  #lost(part: string, remedy: string): unknown {
    if (this.#rules.marksLost && this.#parents.length > 0) return this.#named('lost', undefined, [part]);
    throw new Refusal(part, remedy);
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
    return sentinelInteger(String(value));
  }

  #object(value: object): unknown {
    const prototype: object | null = Object.getPrototypeOf(value);
    if (prototype === Date.prototype) return this.#stillHidden(value, this.#date(value as Date));
    if (this.#parents.includes(value)) throw new Refusal('a cycle', 'send an id in the place of that reference');
    this.#parents.push(value);
    let json: unknown;
    if (hasToJson(value) || (prototype !== Object.prototype && prototype !== Array.prototype)) {
      json = this.#instance(unsealed(value), prototype);
    } else json = Array.isArray(value) ? this.#array(value) : this.#literal(value as Fields);
    const lost = lostEarlier(value);
    if (lost?.length) this.#lostMembers(json, 'an earlier result', lost, 'send the parts that it has');
    this.#parents.pop();
    return this.#stillHidden(value, json);
  }

  #stillHidden(value: object, json: unknown): unknown {
    const hidden = hiddenEarlier(value);
    return hidden === undefined ? json : this.#named('hiddenMembers', json, [hidden.label, hidden.names]);
  }

  #literal(fields: Fields): unknown {
    const json = this.#fields(fields);
    const lost = contentSymbols(fields);
    if (lost.length === 0) return json;
    if (!this.#rules.marksLost) throw new Refusal(`the key ${String(lost[0])}`, symbolRemedy);
    const conditions = lost.filter((each) => isCondition(fields, each));
    const others = lost.filter((each) => !conditions.includes(each));
    if (conditions.length > 0) this.#named('lostSymbols', json, conditions.map(Symbol.keyFor));
    return others.length === 0 ? json : this.#named('lostMembers', json, ['Object', others.map(String)]);
  }

  #array(array: readonly unknown[], items: readonly unknown[] = array): unknown {
    const json = this.#items(items);
    // Far cheaper than listing the keys.
    const extra = Object.values(array).length === array.length ? undefined : extraKeys(Object.keys(array));
    return extra?.length ? this.#lostMembers(json, 'an array', extra, 'send it beside a copy, as in [...array]') : json;
  }

  /** `isOfError`: these are the error's own fields. */
  #fields(fields: Fields, isOfError = false): Fields {
    const isInError = this.#keyInError !== undefined;
    let copy: Fields | undefined;
    let types = '';
    let key = '';
    try {
      for (key in fields) {
        const field = fields[key];
        if ((!isInError && isPlainScalar(field)) || !Object.hasOwn(fields, key)) continue;
        const json = isInError ? this.#inError(key, field, isOfError) : this.write(field);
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
        const json = this.#keyInError === undefined ? this.write(item) : this.#inError('', item, false);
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

  /** Errors refer to all kinds of objects. If one of an error's own fields can't be written, a result loses only that. */
  #inError(key: string, part: unknown, isOfError: boolean): unknown {
    const [outerKey, depth] = [this.#keyInError!, this.#parents.length];
    this.#keyInError = key;
    try {
      return this.write(storablePart(key, part, outerKey));
    } catch (error) {
      if (!isOfError || !this.#rules.marksLost) throw error;
      this.#parents.length = depth;
      this.failedPath.length = 0;
      this.types = '';
      return this.#named('lost', undefined, [
        error instanceof Refusal ? `a value with ${error.message}` : 'unreadable',
      ]);
    } finally {
      this.#keyInError = outerKey;
    }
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
    if (kinds.isSymbolObject(value)) return this.write(value.valueOf());
    if (isRawJSON(value)) return this.#raw(value);
    const outerKey = this.#keyInError;
    if (isError(value)) this.#keyInError ??= '';
    const name = this.#classes.nameOf(value);
    const json = name === undefined ? this.#unlisted(value, prototype) : this.#listed(value, prototype!, name);
    this.#keyInError = outerKey;
    return json;
  }

  #raw(value: { readonly rawJSON: string }): unknown {
    const text = value.rawJSON;
    if (/^-?\d+$/.test(text) && text.replace('-', '').length > integerDigitsMax) return this.#lost(...longInteger);
    return this.#named('rawJSON', value, [text]);
  }

  #unlisted(value: object, prototype: object | null): unknown {
    const made = this.#builtIn(value, hasToJson(value));
    if (made === undefined && hasToJson(value)) return this.#unlistedForm(value, prototype);
    const [json, builtIn] = made ?? [this.#content(value, prototype)];
    // A subclass inherits the tag of its built-in class.
    const label = builtIn && !(value instanceof StandIn) ? classNameOf(value) : labelOf(value);
    const { all } = membersOf(prototype);
    if (builtIn === undefined && hidesContent(value)) {
      const remedy = `send its content in plain objects and arrays, or ${formRemedy(label)}`;
      return this.#lostMembers(json, label, all, remedy);
    }
    const getters = gettersOf(value, builtIn);
    // These refuse no arguments, but must not be undefined or "[object Object]" in silence.
    const hidden = builtIn ? hiddenInBuiltIn(value, builtIn) : hiddenInInstance(value);
    if (hasToJson(value)) hidden.push(...getters.splice(0));
    if (hidden.length > 0) this.#named('hiddenMembers', json, [label, hidden]);
    const remedy = `send its value in a plain object, or add ${label} to the task's classes`;
    return getters.length === 0 ? json : this.#lostMembers(json, label, getters, remedy);
  }

  #content(value: object, prototype: object | null): unknown {
    if (!isPlain(value)) return this.#fields({ ...value });
    const json = this.#literal({ ...value });
    return prototype === null ? this.#named('nullPrototype', json) : json;
  }

  #unlistedForm(value: { toJSON(): unknown }, prototype: object | null): unknown {
    const form = value.toJSON();
    // These have no class that could be listed.
    const isLiteral = isPlain(value) || prototype === Array.prototype || typeof value === 'function';
    if (this.#takesJson || isLiteral) return this.#form(value, form);
    const label = value instanceof StandIn ? labelOf(value) : this.#classes.labelOfUnlisted(value);
    if (typeof form === 'object' && form !== null) {
      const [json, leftOut] = [this.#form(value, form), leftOutOf(value, form)];
      return leftOut.length === 0 ? json : this.#named('toJSON', json, [label, leftOut]);
    }
    if (this.#rules.marksLost) return this.#named('toJSON', this.write(form), [label]);
    throw new Refusal(`an instance of ${label}, of which only the JSON would arrive`, jsonRemedy(label));
  }

  /** Like `#form`, for the class of `entry`. */
  #listedForm(value: object, form: unknown, { asJson, fromJSON }: ClassEntry): unknown {
    const outer = this.#takesJson;
    this.#takesJson ||= asJson === true || fromJSON !== undefined;
    try {
      return this.#form(value, form);
    } finally {
      this.#takesJson = outer;
    }
  }

  /** `name` is that of the nearest listed class. */
  #listed(value: object, prototype: object, name: string): unknown {
    const listed = this.#classes.named(name)!;
    if (listed.asJson) return this.#listedForm(value, (value as { toJSON(): unknown }).toJSON(), listed);
    const label = classNameOf(value);
    let isOtherClass = prototype !== listed.prototype;
    let json: unknown;
    const hasForm = listed.toJSON !== undefined || hasToJson(value);
    const [ofBuiltIn, builtIn] = (hasForm && listed.fromJSON ? undefined : this.#builtIn(value, false)) ?? [];
    if (hasForm && builtIn === undefined) {
      const form = listed.toJSON ? listed.toJSON(value) : (value as { toJSON(): unknown }).toJSON();
      // The parent's `fromJSON` may know its subclasses.
      isOtherClass &&= Object.getPrototypeOf(listed.fromJSON?.(form) ?? {}) !== prototype;
      const lost = listed.fromJSON ? [] : lostInForm(value, form);
      if (lost.length > 0) this.#refuseUnlessMarked(label, lost, formRemedy(label));
      json = this.#named('fromJSON', this.#listedForm(value, form, listed), [name, lost, leftOutOf(value, form)]);
    } else {
      const getters = gettersOf(value, builtIn).filter((each) => each in listed.prototype);
      const members = builtIn ? getters : [...getters, ...membersOf(listed.prototype).conversions];
      json = this.#named('instance', builtIn ? ofBuiltIn : this.#fields({ ...value }), [name, members]);
      // A copy of a map or the like has no content, so its getters can't be tried.
      const lost = builtIn && !isError(value) ? fieldsBeside(value) : privateMembers(value, prototype, members);
      if (lost.length > 0) this.#lostMembers(json, label, lost, formRemedy(label));
    }
    if (!isOtherClass) return json;
    const lost = membersBeyond(listed.prototype, prototype);
    // As when it is thrown, an error has its nearest listed class.
    if (isError(value)) return lost.length === 0 ? json : this.#named('hiddenMembers', json, [label, lost]);
    if (this.#rules.marksLost) return this.#named('lostMembers', json, [label, lost]);
    throw new Refusal(`an instance of ${label}, which would arrive as ${name}`, `add ${label} to the task's classes`);
  }

  /** Returns the JSON, and an object with the members that will arrive. Undefined if no built-in class gives the form. */
  #builtIn(value: object, isOwnForm: boolean): [json: unknown, members: object] | undefined {
    const tag = tagOf(value);
    if (kinds.isDate(value)) return [this.#date(value), Date.prototype];
    if (tag === 'URL') return [this.#named('URL', String(value)), URL.prototype];
    if (kinds.isRegExp(value)) return [this.#named('RegExp', `/${value.source}/${value.flags}`), RegExp.prototype];
    if (Buffer.isBuffer(value)) return [this.#bytes(value), Buffer.prototype];
    if (isError(value)) return this.#error(value);
    if (temporalNames.has(tag) && hasToJson(value)) return [this.#named(tag, value.toJSON()), value];
    if (isOwnForm) return undefined;
    if (kinds.isBoxedPrimitive(value))
      return [this.#named('boxed', this.write(value.valueOf())), Object(value.valueOf())];
    if (Array.isArray(value)) return [this.#array(value, Array.from(value)), Array.prototype];
    if (kinds.isSet(value)) return [this.#named('Set', this.#items([...value])), Set.prototype];
    if (kinds.isMap(value)) return [this.#named('Map', this.#items(this.#pairs(value))), Map.prototype];
    if (kinds.isArrayBuffer(value)) return [this.#named('ArrayBuffer', this.#bytes(new Uint8Array(value))), value];
    if (!ArrayBuffer.isView(value)) return undefined;
    const isRaw = tag === 'Uint8Array' || tag === 'DataView';
    const { buffer, byteOffset, byteLength } = value;
    const json = isRaw
      ? this.#bytes(new Uint8Array(buffer, byteOffset, byteLength))
      : this.#items([...(value as Int8Array)]);
    return [this.#named(tag, json), Uint8Array.prototype];
  }

  #pairs(map: ReadonlyMap<unknown, unknown>): unknown[] {
    if (this.#keyInError === undefined) return [...map];
    return Array.from(map, ([key, item]) => [key, typeof key === 'string' ? storablePart(key, item, '') : item]);
  }

  #error(error: Error): [json: unknown, members: object] {
    const className = builtInClassOf(error);
    const { fields, shown, hidden } = partsOfError(error, hasToJson(error) ? error.toJSON() : undefined);
    if (this.#rules.omitsStacks) delete fields['stack'];
    const details = hidden.length === 0 ? [className, shown] : [className, shown, hidden];
    const json = this.#named('Error', this.#fields(fields, true), details);
    const brands = Object.entries(brandsOf(error)).map(([key, each]) => [key, storablePart(key, each, '')]);
    const kept = brands.filter(([, each]) => isPlainScalar(each));
    if (kept.length > 0) this.#named('symbols', json, [Object.fromEntries(kept)]);
    return [json, className === 'DOMException' ? DOMException.prototype : fields];
  }

  /** As in `JSON.stringify`, the `form` that `toJSON` has returned is not asked for another. */
  #form(value: object, form: unknown): unknown {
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
    this.#refuseUnlessMarked(label, names, remedy);
    return this.#named('lostMembers', json, [label, names]);
  }

  #refuseUnlessMarked(label: string, names: readonly string[], remedy: string): void {
    if (this.#rules.marksLost) return;
    this.failedPath.push(names[0]!);
    throw new Refusal(`a member of ${label} that can't be sent`, remedy);
  }
}

/** The getters of the class of `value`, apart from those that `builtIn` has. */
function gettersOf(value: object, builtIn: object = {}): string[] {
  return membersOf(Object.getPrototypeOf(value)).getters.filter(
    (each) => !(each in builtIn || Object.hasOwn(value, each)),
  );
}

/** Its conversions, and its symbol keys. Those are mostly the private fields of a library, such as `EventEmitter`. */
function hiddenInInstance(value: object): string[] {
  if (isPlain(value)) return [];
  return [...membersOf(Object.getPrototypeOf(value)).conversions, ...contentSymbols(value).map(String)];
}

/** The getters, public fields and conversions of an instance that the `form` from its `toJSON` lacks, if that is an object. */
function leftOutOf(value: object, form: unknown): string[] {
  if (typeof form !== 'object' || form === null) return [];
  const { getters, conversions } = membersOf(Object.getPrototypeOf(value));
  const fields = Object.keys(value).filter((key) => !/^(?:[_$]|\d+$|toJSON$)/.test(key));
  return [...[...getters, ...fields].filter((name) => !(name in form)), ...conversions];
}

/** The own fields of a date, a map or a set, for which its JSON has no place. */
const fieldsBeside = (value: object): string[] =>
  kinds.isDate(value) || kinds.isMap(value) || kinds.isSet(value) ? Object.keys(value) : [];

/**
 * What a subclass of `Date` has for a zone of its own, the fields and look-ups of a subclass of `Map` or `Set`, and the hidden
 * fields of an array, such as the `count` of a query's rows.
 */
function hiddenInBuiltIn(value: object, builtIn: object): string[] {
  if (kinds.isDate(value) || kinds.isMap(value) || kinds.isSet(value)) {
    // Another realm has its own built-in classes.
    let base: object = Object.getPrototypeOf(value);
    while (!isPlain(base)) base = Object.getPrototypeOf(base);
    const overridden = membersBeyond(base, Object.getPrototypeOf(value)).filter((name) => name in builtIn);
    const differing = kinds.isDate(value) ? /^(?:[gs]et(?!Time$|UTC)|to\w*String$)/ : /^(?:get|has)$/;
    return [...Object.keys(value), ...overridden.filter((name) => differing.test(name))];
  }
  if (!Array.isArray(value)) return [];
  const isHidden = (key: string): boolean => !Object.prototype.propertyIsEnumerable.call(value, key);
  return extraKeys(Object.getOwnPropertyNames(value)).filter(isHidden);
}

/** What an instance lacks if it is made from the fields of `form`, which its `toJSON` has returned. */
function lostInForm(value: object, form: unknown): string[] {
  const fields: Fields = Object(form);
  const changed = Object.entries(value).filter(
    ([key, field]) => key !== 'toJSON' && !isDeepStrictEqual(field, fields[key]),
  );
  const prototype: object = Object.getPrototypeOf(value);
  const members = [...gettersOf(value, fields), ...membersOf(prototype).conversions];
  return [...changed.map(([key]) => key), ...(lostEarlier(value) ?? []), ...privateMembers(value, prototype, members)];
}
