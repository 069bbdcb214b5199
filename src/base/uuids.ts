/** UUIDs that are made from names, as in RFC 9562. */
import { createHash } from 'node:crypto';
import { digestOf, hexOf } from './digest.js';

/** Version 5: the UUID for `name` in the namespace with this UUID. */
export function uuidV5(namespace: string, name: string): string {
  return uuidOf(createHash('sha1').update(namespace.replaceAll('-', ''), 'hex').update(name).digest(), 5);
}

/** Version 8, the version for hashes of one's own, from the SHA-256 of `text`. */
export function uuidV8(text: string): string {
  return uuidOf(digestOf(Buffer.from(text)), 8);
}

function uuidOf(hash: Uint8Array, version: number): string {
  hash[6] = (hash[6]! & 0x0f) | (version << 4);
  hash[8] = (hash[8]! & 0x3f) | 0x80;
  return hexOf(hash.subarray(0, 16)).replace(/^(.{8})(.{4})(.{4})(.{4})/, '$1-$2-$3-$4-');
}
