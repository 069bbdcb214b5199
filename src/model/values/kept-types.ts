/**
 * A person edits the JSON of a payload, and not its types. This keeps each type whose part of the JSON still fits it, so
 * that stale types never fail a run. Text that is edited into text of the wrong form is refused: it is probably a typo.
 */
import { invalid } from '../../base/errors.js';
import { isRecord } from '../../base/objects.js';
import { ways } from '../payload.js';
import { noClasses } from './classes.js';
import { datesTypes, withDates } from './dates.js';
import { parseExactly } from './exact-json.js';
import { fromJson } from './from-json.js';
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

/** Short types can select many parts. This bounds the work: for any edit, and for each character of its JSON. */
const workMax = { base: 4_000_000, perCharacter: 100 };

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
    const keep = (types: unknown, before: unknown, followsItems: boolean): unknown =>
      new Keeper(ids, followsItems, workMax.base + workMax.perCharacter * json.length).keep(types, before, now);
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

const stringOrFloat = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d+[.eE][\d.eE+-]*/g;

/** Parses JSON only to compare and check it. In Python, 2.0 is no integer, so such a number becomes a fraction of its own. */
function comparable(json: string): unknown {
  const fraction = (token: string): string =>
    Number.isInteger(Number(token)) ? String((Number(token) + 0.5) * 2 ** -1000) : token;
  return parseExactly(json.replace(stringOrFloat, fraction), true);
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

/** Each method returns the given types themselves if all of them are kept, and null if none is. */
class Keeper {
  readonly #ids: ValueIds;
  readonly #followsItems: boolean;
  readonly #path: ValuePath = [];
  #workLeft: number;

  /** Unless it `followsItems`, the items of an array count as edited in their places, and no text is refused. */
  constructor(ids: ValueIds, followsItems: boolean, workLeft: number) {
    this.#ids = ids;
    this.#followsItems = followsItems;
    this.#workLeft = workLeft;
  }

  /** `before` and `now` are undefined for a missing field. */
  keep(types: unknown, before: unknown, now: unknown): unknown {
    this.#spend(1);
    // An invalid date is null, and an edit may correct it.
    const isCorrected = types === 'Date' && before === null;
    if (types === null || (kindOf(before) !== kindOf(now) && !isCorrected)) return null;
    if (!isRecord(types)) return this.#named(types, before, now);
    if (Array.isArray(now)) return this.#items(types, before as unknown[], now);
    return isRecord(now) ? this.#fields(types, before, now) : null;
  }

  #named(types: unknown, before: unknown, now: unknown): unknown {
    const [name, given = null, ...details] = Array.isArray(types) ? types : [types];
    const inner = this.keep(given, before, now);
    // A name may need its inner one, as a subclass of Map needs the Map.
    if (nameOf(inner) !== nameOf(given)) return inner;
    const isUnchanged = (path: readonly (string | number)[]): boolean =>
      this.#ids.of(path.reduce(fieldOf, before)) === this.#ids.of(path.reduce(fieldOf, now));
    this.#spend(JSON.stringify(types).length);
    const left = detailsInPython(name, { json: now, inner, isUnchanged }, details);
    if (left === false) return this.#unfit(name, inner, before, now);
    const isSame = inner === given && (left === details || this.#ids.of(left) === this.#ids.of(details));
    const kept = isSame ? types : inner === null && left.length === 0 ? name : [name, inner, ...left];
    return fitsInNode(now, JSON.stringify(kept)) ? kept : this.#unfit(name, inner, before, now);
  }

  /** Returns the `inner` types, which remain without `name`. */
  #unfit(name: unknown, inner: unknown, before: unknown, now: unknown): unknown {
    if (!this.#followsItems || typeof now !== 'string' || now === before) return inner;
    const example =
      name === 'Date' ? 'a real day with its zone, as in 2031-01-31T09:00:00Z' : 'it in the form that it had';
    throw invalid(
      `the edited text${atPath(this.#path)} is no valid ${name}: write ${example}. To make it plain text, first set it to null, or send "argumentsTypes": null`,
    );
  }

  #keepAt(key: string | number, types: unknown, before: unknown, now: unknown): unknown {
    this.#path.push(key);
    const kept = this.keep(types, before, now);
    this.#path.pop();
    return kept;
  }

  #fields(types: Fields, before: unknown, now: Fields): unknown {
    const kept = Object.keys(types).map(
      (key) => [key, this.#keepAt(key, types[key], fieldOf(before, key), fieldOf(now, key))] as const,
    );
    if (kept.every(([key, each]) => each === types[key])) return types;
    const left = kept.filter(([, each]) => each !== null);
    return left.length === 0 ? null : Object.fromEntries(left);
  }

  #items(types: Fields, before: unknown[], now: unknown[]): unknown {
    const isUniform = Object.keys(types).join() === '*';
    if (!this.#followsItems && !isUniform && before.length !== now.length) return null;
    const { byIndex, isWhole } = this.#byIndex(types, before.length);
    const origins = this.#followsItems ? matchedItems(before, now, this.#ids) : undefined;
    const kept = now.map((item, index) => {
      const origin = origins === undefined ? index : origins[index]!;
      if (origin >= 0 && origin < before.length) return this.#keepAt(index, byIndex[origin], before[origin], item);
      // A new item is like the others, if those are all alike.
      return isUniform ? this.#keepAt(index, types['*'], before.length > 0 ? before[0] : item, item) : null;
    });
    const isSame = isUniform
      ? kept.every((each) => each === types['*'])
      : isWhole && before.length === now.length && kept.every((each, i) => each === byIndex[i]);
    return isSame ? types : this.#selected(kept);
  }

  /** The types of each item. `isWhole` is false if a selector names no item, or one that has types already. */
  #byIndex(types: Fields, length: number): { byIndex: unknown[]; isWhole: boolean } {
    const byIndex: unknown[] = Array(length).fill(null);
    let isWhole = true;
    for (const [selector, own] of Object.entries(types)) {
      this.#spend(selector === '*' ? length : selector.length);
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

function fitsInNode(json: unknown, types: string): boolean {
  try {
    fromJson(
      typeof json === 'object' ? structuredClone(json) : json,
      types,
      'the arguments',
      noClasses,
      Number.POSITIVE_INFINITY,
    );
    return true;
  } catch {
    return false;
  }
}
