/** Compares the input of a schema with its output, or two outputs. */

import { isDeepStrictEqual } from 'node:util';
import { hasFields, isPlain } from './objects.js';

export type Path = readonly (string | number)[];

/** A place where two values differ. */
export interface Change {
  readonly path: Path;
  readonly before: unknown;
  readonly after: unknown;
}

type Container = Record<string | number, unknown>;

/** A codec may decode values with cycles. */
const depthMax = 200;

class TooDeep extends Error {}

/** Copies the arrays and plain objects of a value, because a schema or a processor may change them in place. */
export function snapshotOf(value: unknown): unknown {
  try {
    return copyOf(value, 0);
  } catch {
    return value;
  }
}

function copyOf(value: unknown, depth: number): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (depth > depthMax) throw new TooDeep();
  if (Array.isArray(value)) return value.map((each) => copyOf(each, depth + 1));
  if (!isPlain(value)) return value;
  const copy: Container = { ...value };
  for (const key in copy) if (typeof copy[key] === 'object') copy[key] = copyOf(copy[key], depth + 1);
  return copy;
}

/** An absent field equals `undefined`, and all functions are equal. Values that can't be compared differ as a whole. */
export function changesBetween(before: unknown, after: unknown): Change[] {
  const changes: Change[] = [];
  try {
    if (!Object.is(before, after)) compare(before, after, [], changes);
    return changes;
  } catch {
    return [{ path: [], before, after }];
  }
}

function compare(before: unknown, after: unknown, path: (string | number)[], changes: Change[]): void {
  if (path.length > depthMax) throw new TooDeep();
  if (Array.isArray(before) && Array.isArray(after) && before.length === after.length) {
    for (let i = 0; i < before.length; i++) compareAt(i, before[i], after[i], path, changes);
  } else if (hasFields(before) && hasFields(after)) {
    const isAlike = Object.getPrototypeOf(before) === Object.getPrototypeOf(after);
    if (!isAlike && !(isPlain(before) && isPlain(after))) changes.push({ path: [...path], before, after });
    for (const key of Object.keys(before)) compareAt(key, before[key], after[key], path, changes);
    for (const key of Object.keys(after)) {
      if (!Object.hasOwn(before, key)) compareAt(key, undefined, after[key], path, changes);
    }
  } else {
    const isSame =
      typeof before === typeof after &&
      (typeof before === 'function' || (typeof before === 'object' && isEqual(before, after)));
    if (!isSame) changes.push({ path: [...path], before, after });
  }
}

/** `isDeepStrictEqual` takes any two values of one class of `Temporal` for equal. */
function isEqual(before: object | null, after: unknown): boolean {
  const isTemporal = Object.prototype.toString.call(before).startsWith('[object Temporal.');
  return isDeepStrictEqual(before, after) && (!isTemporal || String(before) === String(after));
}

function compareAt(
  key: string | number,
  before: unknown,
  after: unknown,
  path: (string | number)[],
  changes: Change[],
): void {
  if (Object.is(before, after)) return;
  path.push(key);
  compare(before, after, path, changes);
  path.pop();
}

/** Writes a path without its indexes, so that all items of a list have one name: `items[].id`. */
export const placeName = (path: Path): string =>
  path.map((key, i) => (typeof key === 'number' ? '[]' : i === 0 ? key : `.${key}`)).join('');
