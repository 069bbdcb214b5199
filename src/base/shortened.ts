/** Shortens data to a given length of JSON. */
import { isPlain } from './objects.js';

/** An object's field gets at least this much room. If there are too many fields for that, the largest are left out. */
const fieldLengthMin = 200;

export interface Cutting {
  /** Fields with these names are never left out in favour of others. */
  readonly first: readonly string[];
  /** The length of the value's JSON. */
  readonly lengthOf: (value: unknown) => number;
}

/**
 * Returns `value`, or a part of it whose JSON has at most `lengthMax` characters. Strings and arrays lose their ends. An
 * object keeps its small fields whole, and its large fields share the remaining room. An instance of a class is never
 * cut. Returns undefined if nothing fits.
 */
export function shortened(value: unknown, lengthMax: number, cutting: Cutting): unknown {
  if (cutting.lengthOf(value) <= lengthMax) return value;
  if (lengthMax < 3) return undefined;
  if (typeof value === 'string') return shortText(value, lengthMax);
  if (Array.isArray(value)) return shortArray(value, lengthMax, cutting);
  return typeof value === 'object' && value !== null && isPlain(value)
    ? shortObject(value, lengthMax, cutting)
    : undefined;
}

function shortText(text: string, lengthMax: number): string {
  let start = text.slice(0, lengthMax - 3);
  // An escaped character takes up to six.
  while (JSON.stringify(start).length >= lengthMax) start = start.slice(0, Math.floor(start.length * 0.8));
  return `${start}…`;
}

function shortArray(items: readonly unknown[], lengthMax: number, cutting: Cutting): unknown[] {
  let room = lengthMax - 2;
  const count = items.findIndex((item) => (room -= cutting.lengthOf(item) + 1) < 0);
  if (count > 0) return items.slice(0, count);
  const only = shortened(items[0], lengthMax - 2, cutting);
  return only === undefined ? [] : [only];
}

function shortObject(object: object, lengthMax: number, cutting: Cutting): object {
  const { first, lengthOf } = cutting;
  const fields = Object.entries(object).map(([key, value]: [string, unknown]) => {
    const keyLength = lengthOf(key) + 2;
    return { key, value, keyLength, length: keyLength + lengthOf(value), rank: first.includes(key) ? 0 : 1 };
  });
  let unreserved = lengthMax - 2;
  const kept = fields
    .sort((a, b) => a.rank - b.rank || a.length - b.length)
    .filter(({ rank, length }) => (unreserved -= Math.min(length, fieldLengthMin)) >= 0 || rank === 0)
    .sort((a, b) => a.length - b.length);
  let room = lengthMax - 2;
  const entries: [string, unknown][] = [];
  for (const [i, { key, value, keyLength }] of kept.entries()) {
    const part = shortened(value, Math.floor(room / (kept.length - i)) - keyLength, cutting);
    if (part === undefined) continue;
    room -= keyLength + lengthOf(part);
    entries.push([key, part]);
  }
  return Object.fromEntries(entries);
}
