/** The collector keeps an artifact while a payload names it. A codec can hide the name, which then travels in the trailer. */
import { types } from 'node:util';
import { digestsIn } from '../../base/digest.js';

/** Returns the digests that `value` has, and that `encoded` doesn't show. */
export function hiddenDigests(value: unknown, encoded: Uint8Array): string[] {
  const found = new Set<string>();
  const search = (bytes: Uint8Array): void => {
    for (const hex of digestsIn(bytes)) found.add(hex);
  };
  const seen = new Set<object>();
  for (const open = [value]; open.length > 0;) {
    const each = open.pop();
    if (typeof each === 'string' && each.includes('sha256:')) search(Buffer.from(each));
    if (typeof each !== 'object' || each === null || seen.has(each)) continue;
    seen.add(each);
    if (ArrayBuffer.isView(each)) search(new Uint8Array(each.buffer, each.byteOffset, each.byteLength));
    else if (types.isAnyArrayBuffer(each)) search(new Uint8Array(each));
    else for (const member of membersOf(each)) open.push(member);
  }
  if (found.size > 0) for (const hex of digestsIn(encoded)) found.delete(hex);
  return Array.from(found, (hex) => `sha256:${hex}`);
}

/** What the object's payload would contain without a codec. */
function membersOf(object: object): Iterable<unknown> {
  if (Array.isArray(object) || types.isMap(object) || types.isSet(object)) return object;
  try {
    const { toJSON, message, cause } = object as Error & { toJSON?: unknown };
    const json: unknown = typeof toJSON === 'function' ? toJSON.call(object) : object;
    if (json !== object) return [json];
    return [...Object.keys(object), ...Object.values(object), ...(types.isNativeError(object) ? [message, cause] : [])];
  } catch {
    // The codec has accepted the object, so it hasn't called the `toJSON` or the getter that throws.
    return Object.entries(Object.getOwnPropertyDescriptors(object)).map(([key, { value }]) => [key, value]);
  }
}
