/**
 * A digest of emitted values, by which output-ledger.ts compares a repeat with what it has kept. It is a sum, so parallel
 * branches may emit in any order. Its lower half depends only on the sizes of the values.
 */
import { murmur2 } from '../base/murmur2.js';
import { resultValue } from './payload.js';

const half = 2 ** 26;

const hashOf = (bytes: Uint8Array): number => (murmur2(bytes) >>> 0) % half;

/** The digest of no values is 0. */
export function digestWith(digest: number, value: Uint8Array): number {
  const size = Uint8Array.of(value.length >> 16, value.length >> 8, value.length);
  return (digest + hashOf(value) * half + hashOf(size)) % half ** 2;
}

/**
 * A codec may encrypt, and give other bytes for the same value each time. So with a codec, only the sizes count. A worker
 * of release 0.3.0 doesn't say whether it has one. It counts as having none if its value `sample` is JSON.
 */
export function digestsDiffer(a: number, b: number, hasCodec: boolean | null | undefined, sample: Uint8Array): boolean {
  if (a % half !== b % half) return true;
  return a !== b && !(hasCodec ?? (sample.length === 0 || resultValue(sample) === sample));
}
