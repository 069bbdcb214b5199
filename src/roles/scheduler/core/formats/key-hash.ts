import { digestOf } from '../../../../base/digest.js';

/** A stand-in for a key that must be recognised again, but must not be stored. It has 144 bits of the key's SHA-256. */
export function keyHash(key: string): string {
  return `\0${Buffer.from(digestOf(Buffer.from(key))).toString('base64url', 0, 18)}`;
}

export const keyHashLength = 25;

export const isKeyHash = (text: string): boolean => text.length === keyHashLength && text.charCodeAt(0) === 0;

/** `isKeyHash` for a text in UTF-8. */
export const isKeyHashAt = (bytes: Uint8Array, start: number, end: number): boolean =>
  end - start === keyHashLength && bytes[start] === 0;
