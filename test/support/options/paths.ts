/** Reads and builds nested values by paths such as `runs.0.priority`. */
import type { Values } from './row.js';

export function nested(entries: Iterable<readonly [path: string, value: unknown]>): Values {
  const whole = {};
  for (const [path, value] of entries) {
    const names = path.split('.');
    let place: Values = whole;
    for (const [i, name] of names.slice(0, -1).entries()) place = place[name] ??= names[i + 1] === '0' ? [] : {};
    place[names.at(-1)!] = value;
  }
  return whole;
}

/** The paths of all fields in `value`. Each item of a list has the index 0. */
export function pathsIn(value: unknown): string[] {
  if (typeof value !== 'object' || value === null) return [];
  return Object.entries(value).flatMap(([key, field]) => {
    const name = Array.isArray(value) ? '0' : key;
    return [name, ...pathsIn(field).map((path) => `${name}.${path}`)];
  });
}

/** All values at a path without indexes. It goes through each item of the lists on its way. */
export function valuesAt(items: readonly Values[], path: string): unknown[] {
  return path
    .split('.')
    .reduce((found, name) => found.flat().map((each) => each?.[name]), [...items])
    .filter((each) => each !== undefined);
}
