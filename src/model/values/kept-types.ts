/**
 * A person edits the JSON of a payload, and not its types. This keeps each type whose part of the JSON still fits it, so
 * that stale types never fail a run. Text that is edited into text of the wrong form is refused: it is probably a typo.
 */
import { hash } from 'node:crypto';
import { invalid } from '../../base/errors.js';
import { isRecord } from '../../base/objects.js';
import { ways } from '../payload.js';
import { noClasses } from './classes.js';
import { datesTypes, withDates } from './dates.js';
import { parseExactly } from './exact-json.js';
import { fromJson } from './from-json.js';
import { JsonSizes, nearSize } from './json-sizes.js';
import { matchedItems } from './matched-items.js';
import { detailsInPython, nameOf } from './python-types.js';
import { toJson } from './to-json.js';
import { ValueIds } from './value-ids.js';
import { atPath, type ValuePath } from './value-path.js';

/** JSON text with its types, which are empty for none. */
export interface TypedJson {
  readonly json: string;
  readonly types: string;
}

/**
 * Short types can select many parts. This bounds the work: for any edit, and for each character of the old and the new JSON
 * and their types. Its unit is the work on one character.
 */
const workMax = { base: 4_000_000, perCharacter: 50 };
/** The work of visiting a part, of comparing a member of an array's items, and of a type that the reader refuses. */
const workOf = { part: 10, member: 4, refusal: 200 };

/**
 * Returns the types for `json`, which is an edit of `old`. `given` are the types that came with the edit. If they are the
 * old ones, they may be stale. Otherwise they replace those. Throws INVALID if the types are too intricate to follow, or
 * edited text doesn't fit its type.
 */
export function keptTypes(old: TypedJson, json: string, given?: string): string {
  const isStale = given === undefined || given === old.types;
  if (old.types === datesTypes && isStale && json === old.json) return datesTypes;
  const oldTypes = listed(old);
  const givenTypes = given === old.types ? oldTypes : listed({ json, types: given ?? '' });
  if (given === undefined ? oldTypes === null : givenTypes === null) return '';
  try {
    const ids = new ValueIds();
    const now = comparable(json);
    const length = old.json.length + old.types.length + json.length + (given?.length ?? 0);
    const keep = (types: unknown, before: unknown, followsItems: boolean): unknown =>
      new Keeper(ids, followsItems, workMax.base + workMax.perCharacter * length).typesOf(types, before, now);
    let kept: unknown;
    if (given !== undefined && ids.of(givenTypes) !== ids.of(oldTypes)) kept = keep(givenTypes, now, false);
    else {
      const before = parsed(old.json, comparable);
      // A program may send new arguments that have the same types. Its items must not be taken for moved ones.
      const isRight = given !== undefined && keep(oldTypes, before, false) === oldTypes;
      kept = isRight ? oldTypes : keep(oldTypes, before, true);
    }
    return kept === null ? '' : JSON.stringify(kept);
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    throw invalid('the types of the arguments are too large or too deep to be kept: set argumentsTypes to null');
  }
}

/** Parses the types. Only those that list their places can follow an edit. */
function listed({ json, types }: TypedJson): unknown {
  const places = (): string => toJson(withDates(JSON.parse(json)), 'the arguments', noClasses, ways.arguments).types;
  return parsed(types, (text) => JSON.parse(text === datesTypes ? places() : text));
}

const stringOrNumber = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
/** A digest has fewer digits. */
const exactDigitsMax = 100;

/**
 * Parses JSON only to compare and check it. In Python, 2.0 is no integer, so such a number becomes a fraction of its own.
 * A long integer becomes its digest, because converting it takes more than linear time.
 */
function comparable(json: string): unknown {
  const standIn = (token: string): string => {
    if (token.startsWith('"')) return token;
    if (/[.eE]/.test(token))
      return Number.isInteger(Number(token)) ? String((Number(token) + 0.5) * 2 ** -1000) : token;
    return token.length > exactDigitsMax ? String(BigInt(`0x${hash('sha256', token)}`)) : token;
  };
  return parseExactly(json.replace(stringOrNumber, standIn), true);
}

/** Null for text that is not JSON, such as that of a codec. */
function parsed(text: string, parse: (text: string) => unknown): unknown {
  try {
    return parse(text);
  } catch {
    return null;
  }
}

type Fields = Record<string, unknown>;

function kindOf(json: unknown): string {
  if (json === null) return 'null';
  return Array.isArray(json) ? 'array' : typeof json === 'bigint' ? 'number' : typeof json;
}

const fieldOf = (json: unknown, key: string | number): unknown =>
  Object.hasOwn(Object(json), key) ? (json as Fields)[key] : undefined;

/** A part of the edit. */
interface Kept {
  /** The given types themselves if all of them are kept, and null if none is. */
  readonly types: unknown;
  /** What a Node.js reader makes of the part. With it, each name is checked without reading its inner types again. */
  readonly value: unknown;
}

const plain = (json: unknown): Kept => ({ types: null, value: json });

class Keeper {
  readonly #ids: ValueIds;
  readonly #sizes = new JsonSizes();
  readonly #followsItems: boolean;
  readonly #path: ValuePath = [];
  #workLeft: number;

  /** Unless it `followsItems`, the items of an array count as edited in their places, and no text is refused. */
  constructor(ids: ValueIds, followsItems: boolean, workLeft: number) {
    this.#ids = ids;
    this.#followsItems = followsItems;
    this.#workLeft = workLeft;
  }

  /** Returns the types that are kept. Throws a `RangeError` if finding or writing them is too much work. */
  typesOf(types: unknown, before: unknown, now: unknown): unknown {
    const kept = this.#keep(types, before, now).types;
    this.#spend(this.#sizes.of(kept));
    return kept;
  }

  /** `before` and `now` are undefined for a missing field. */
  #keep(types: unknown, before: unknown, now: unknown): Kept {
    if (types === null) return plain(now);
    this.#spend(workOf.part);
    // An invalid date is null, and an edit may correct it.
    const isCorrected = types === 'Date' && before === null;
    if (kindOf(before) !== kindOf(now) && !isCorrected) return plain(now);
    if (!isRecord(types)) return this.#named(types, before, now);
    if (Array.isArray(now)) return this.#items(types, before as unknown[], now);
    return isRecord(now) ? this.#fields(types, before, now) : plain(now);
  }

  #named(types: unknown, before: unknown, now: unknown): Kept {
    const [name, given = null, ...details] = Array.isArray(types) ? types : [types];
    this.#spend(details.length);
    const inner = this.#keep(given, before, now);
    // A name may need its inner one, as a subclass of Map needs the Map.
    if (nameOf(inner.types) !== nameOf(given)) return inner;
    const isUnchanged = (path: readonly (string | number)[]): boolean => {
      const [old, edited] = [path.reduce(fieldOf, before), path.reduce(fieldOf, now)];
      this.#spend(nearSize(old, 0) + nearSize(edited, 0));
      return this.#ids.of(old) === this.#ids.of(edited);
    };
    const sizeOf = (list: readonly unknown[]): number =>
      list.reduce((sum: number, each) => sum + this.#sizes.of(each), 0);
    this.#spend(nearSize(now, 1) + this.#sizes.of(name) + sizeOf(details));
    if (name === 'rawJSON') return this.#raw(types, inner, now, details[0]);
    const left = detailsInPython(name, { json: now, inner: inner.types, isUnchanged }, details);
    if (left === false) return this.#unfit(name, inner, before, now);
    if (left !== details) this.#spend(sizeOf(left));
    // The reader changes an object in place, and `now` is used again.
    const restored = this.#restored(inner.value === now ? shallowCopy(now) : inner.value, [name, null, ...left]);
    if (restored === undefined) return this.#unfit(name, inner, before, now);
    const isSame = inner.types === given && (left === details || this.#ids.of(left) === this.#ids.of(details));
    const kept = isSame ? types : inner.types === null && left.length === 0 ? name : [name, inner.types, ...left];
    return { types: kept, value: restored.value };
  }

  /** The types of raw JSON repeat its `text`, so an edit of that part makes it plain JSON. */
  #raw(types: unknown, inner: Kept, now: unknown, text: unknown): Kept {
    if (typeof text !== 'string' || this.#ids.of(parsed(text, comparable)) !== this.#ids.of(now)) return inner;
    const restored = this.#restored(parsed(text, JSON.parse), ['rawJSON', null, text]);
    return restored === undefined ? inner : { types, value: restored.value };
  }

  /** Returns undefined if a Node.js reader refuses these types for `value`. */
  #restored(value: unknown, types: unknown): { readonly value: unknown } | undefined {
    const text = JSON.stringify(types);
    try {
      return { value: fromJson(value, text, 'the arguments', noClasses, Number.POSITIVE_INFINITY) };
    } catch {
      this.#spend(workOf.refusal);
      return undefined;
    }
  }

  /** Returns the `inner` part, which remains without `name`. */
  #unfit(name: unknown, inner: Kept, before: unknown, now: unknown): Kept {
    if (!this.#followsItems || typeof now !== 'string' || now === before) return inner;
    const example =
      name === 'Date' ? 'a real day with its zone, as in 2031-01-31T09:00:00Z' : 'it in the form that it had';
    throw invalid(
      `the edited text${atPath(this.#path)} is no valid ${name}: write ${example}. To make it plain text, first set it to null, or send "argumentsTypes": null`,
    );
  }

  #keepAt(key: string | number, types: unknown, before: unknown, now: unknown): Kept {
    this.#path.push(key);
    const kept = this.#keep(types, before, now);
    this.#path.pop();
    return kept;
  }

  #fields(types: Fields, before: unknown, now: Fields): Kept {
    this.#spend(nearSize(types, 1));
    const kept = Object.keys(types).map(
      (key) => [key, this.#keepAt(key, types[key], fieldOf(before, key), fieldOf(now, key))] as const,
    );
    const left = kept.filter(([, each]) => each.types !== null);
    const value = { ...now, ...Object.fromEntries(left.map(([key, each]) => [key, each.value])) };
    if (kept.every(([key, each]) => each.types === types[key])) return { types, value };
    return {
      types: left.length === 0 ? null : Object.fromEntries(left.map(([key, each]) => [key, each.types])),
      value,
    };
  }

  #items(types: Fields, before: unknown[], now: unknown[]): Kept {
    // New items all follow the first old one, so `before` may be visited many times.
    this.#spend(nearSize(types, 1) + workOf.member * nearSize(before, this.#followsItems ? 2 : 1));
    const isUniform = Object.keys(types).join() === '*';
    if (!this.#followsItems && !isUniform && before.length !== now.length) return plain(now);
    const { byIndex, isWhole } = this.#byIndex(types, before.length);
    const origins = this.#followsItems ? matchedItems(before, now, this.#ids) : undefined;
    const items = now.map((item, index) => {
      const origin = origins === undefined ? index : origins[index]!;
      if (origin >= 0 && origin < before.length) return this.#keepAt(index, byIndex[origin], before[origin], item);
      // A new item is like the others, if those are all alike.
      return isUniform ? this.#keepAt(index, types['*'], before.length > 0 ? before[0] : item, item) : plain(item);
    });
    const kept = items.map((item) => item.types);
    const isSame = isUniform
      ? kept.every((each) => each === types['*'])
      : isWhole && before.length === now.length && kept.every((each, i) => each === byIndex[i]);
    return { types: isSame ? types : this.#selected(kept), value: items.map((item) => item.value) };
  }

  /** The types of each item. `isWhole` is false if a selector names no item, or one that has types already. */
  #byIndex(types: Fields, length: number): { byIndex: unknown[]; isWhole: boolean } {
    const byIndex: unknown[] = Array(length).fill(null);
    let isWhole = true;
    for (const [selector, own] of Object.entries(types)) {
      for (const index of selector === '*' ? byIndex.keys() : selector.split(',').map(Number)) {
        if (byIndex[index] === null) byIndex[index] = own;
        else isWhole = false;
      }
    }
    return { byIndex, isWhole };
  }

  /** The inverse of `#byIndex`. */
  #selected(byIndex: readonly unknown[]): Fields | null {
    const groups = new Map<number, number[]>();
    for (const [index, types] of byIndex.entries()) {
      if (types === null) continue;
      const id = this.#ids.of(types);
      groups.get(id)?.push(index) ?? groups.set(id, [index]);
    }
    const entries = [...groups.values()].map((group) => [
      group.length === byIndex.length ? '*' : group.join(),
      byIndex[group[0]!],
    ]);
    return entries.length === 0 ? null : Object.fromEntries(entries);
  }

  #spend(work: number): void {
    this.#workLeft -= work;
    if (this.#workLeft < 0) throw new RangeError('too much work');
  }
}

function shallowCopy(json: unknown): unknown {
  return Array.isArray(json) ? [...json] : isRecord(json) ? { ...json } : json;
}
