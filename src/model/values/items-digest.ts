import { newHasher } from '../../base/digest.js';
import { isBytes } from '../../base/options.js';
import { isJson, type Payload, type PayloadFormat } from '../payload.js';
import { splitPayload } from './trailer.js';

/**
 * Returns a digest of a map's items and their order. `encoded` has the items' payloads. A codec that encrypts may give
 * other bytes for the same item in each call. So with a codec, the digest is made from the items' JSON where possible.
 */
export function itemsDigest(
  items: readonly Payload[],
  encoded: readonly Uint8Array[],
  format?: PayloadFormat,
): Uint8Array {
  const hasher = newHasher();
  const length = Buffer.alloc(4);
  encoded.forEach((payload, i) => {
    const item = items[i];
    const bytes = isBytes(item)
      ? item
      : ((isJson(format) ? undefined : comparableJson(item)) ?? splitPayload(payload).body);
    length.writeUInt32BE(bytes.length);
    hasher.update(length);
    hasher.update(bytes);
  });
  return hasher.digest();
}

/** JSON that also shows the content of bigints, maps and sets. Undefined if the value has no JSON form. */
export function comparableJson(value: unknown): Uint8Array | undefined {
  try {
    const text = JSON.stringify(value, (_, each: unknown) => {
      if (typeof each === 'bigint') return `${each}n`;
      return each instanceof Map || each instanceof Set ? [...each] : each;
    });
    return text === undefined ? undefined : Buffer.from(text);
  } catch {
    return undefined;
  }
}
