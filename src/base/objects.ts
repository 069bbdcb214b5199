/** Tests and filters for objects that users give. The tests also work for objects from another realm, as in Jest. */

/** True for an object literal, or an object without a prototype. False for an instance of a class. */
export function isPlain(value: object): boolean {
  const prototype: unknown = Object.getPrototypeOf(value);
  return prototype === Object.prototype || prototype === null || Object.getPrototypeOf(prototype) === null;
}

/** True for a literal, or an instance of an ordinary class. False for built-in kinds, such as arrays, maps and dates. */
export function hasFields(value: unknown): value is Record<string, unknown> {
  return Object.prototype.toString.call(value) === '[object Object]';
}

/** True for any object but an array. */
export function isRecord(value: unknown): value is Record<string, unknown> {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

export function isTextList(value: unknown): value is string[] {
  return Array.isArray(value) && value.every((each) => typeof each === 'string');
}

/** The fields of a JSON object. Any other text has none. */
export function fieldsInJson(json: string): Readonly<Record<string, unknown>> {
  try {
    return Object(JSON.parse(json));
  } catch {
    return {};
  }
}

/** Returns a copy of `fields` with only those that pass `isKept`. */
export function fieldsWhere<V>(
  fields: Readonly<Record<string, V>>,
  isKept: (name: string, value: NoInfer<V>) => boolean,
): Record<string, V> {
  return Object.fromEntries(Object.entries(fields).filter(([name, value]) => isKept(name, value)));
}
