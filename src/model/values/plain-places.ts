/** Puts plain JSON in the place of the restored parts that a schema has refused. */
import { isPlain } from '../../base/objects.js';
import type { Path } from '../../base/value-changes.js';

type Parts = Record<string | number, unknown>;

const hasParts = (value: unknown): value is Parts => typeof value === 'object' && value !== null;

/** Returns `value` with the part at `path` taken from `json`, which is its body. Changes both in place. */
export function withPlainAt(value: unknown, json: unknown, [key, ...rest]: Path): unknown {
  if (key === undefined || !hasParts(value) || !hasParts(json)) return plainOf(value, json);
  // A path into a map or a set says nothing about their JSON.
  if (!Object.hasOwn(value, key)) return isPlain(value) || Array.isArray(value) ? value : plainOf(value, json);
  if (Object.hasOwn(json, key)) Reflect.set(value, key, withPlainAt(value[key], json[key], rest));
  else Reflect.deleteProperty(value, key);
  return value;
}

/** A number stays a number. The JSON of NaN is a string, which a schema for text would accept. */
function plainOf(value: unknown, json: unknown): unknown {
  if (typeof value === 'number') return value;
  if (!hasParts(value) || !hasParts(json) || value === json) return json;
  const parts = value instanceof Set || value instanceof Map ? ([...value] as object as Parts) : value;
  for (const key of Object.keys(json))
    json[key] = plainOf(Object.getOwnPropertyDescriptor(parts, key)?.value, json[key]);
  return json;
}
