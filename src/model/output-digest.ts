/**
 * A digest of emitted values, by which output-ledger.ts compares a repeat with what it has kept. It is a sum, so parallel
 * branches may emit in any order. Its lower half depends only on the sizes of the values.
 */
import { murmur2 } from '../base/murmur2.js';

const half = 2 ** 26;

const hashOf = (bytes: Uint8Array): number => (murmur2(bytes) >>> 0) % half;

/** The digest of no values is 0. */
export function digestWith(digest: number, value: Uint8Array): number {
  const size = Uint8Array.of(value.length >> 16, value.length >> 8, value.length);
  return (digest + hashOf(value) * half + hashOf(size)) % half ** 2;
}

/** A codec may encrypt, and give other bytes for the same value each time. So with a codec, only the sizes count. */
export function digestsDiffer(a: number, b: number, hasCodec: boolean): boolean {
  return hasCodec ? a % half !== b % half : a !== b;
}
