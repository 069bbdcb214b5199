/**
 * A *term* is the 32-bit hash of a run's label, key, parent or ancestor. Each block lists the terms of its runs, and its head has
 * a Bloom filter of them. So a search reads only the blocks that have a match. Different values can have the same term,
 * so a search must compare the values themselves too. The hashes are part of the file format.
 */
import type { Range } from '../../../net/wire/fields.js';

/** With these numbers, about one test in 1,700 is a false positive. */
const bitsPerTerm = 16;
const probes = 8;
/** A filter is a text, because a head is JSON. Each character holds six bits, added to the code of `?`. */
const characterBits = 6;
const firstCharacter = 0x3f;
const charactersMin = 64;

function hashed(hash: number, bytes: Uint8Array, { start, end }: Range): number {
  for (let i = start; i < end; i++) hash = Math.imul(hash ^ bytes[i]!, 0x0100_0193);
  return mixed(hash);
}

function mixed(hash: number): number {
  hash = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
  return hash ^ (hash >>> 16);
}

export function keyTerm(bytes: Uint8Array, key: Range): number {
  return hashed(0x4b45_5931, bytes, key);
}

export function labelTerm(bytes: Uint8Array, name: Range, value: Range): number {
  return hashed(hashed(0x4c42_4c31, bytes, name), bytes, value);
}

export function parentTerm(shard: number, run: number): number {
  return mixed(mixed(mixed(shard + 1) ^ Math.floor(run / 2 ** 32)) ^ run);
}

export const ancestorTerm = (shard: number, run: number): number => ~parentTerm(shard, run);

export function ancestorAppTerm(bytes: Uint8Array, app: Range): number {
  return hashed(0x4150_5031, bytes, app);
}

const bitOf = (term: number, step: number, probe: number, bits: number): number =>
  ((term + Math.imul(probe, step)) >>> 1) % bits;

export function termFilter(terms: Iterable<number>): string {
  const distinct = new Set(terms);
  if (distinct.size === 0) return '';
  const filter = Buffer.alloc(Math.max(charactersMin, Math.ceil((distinct.size * bitsPerTerm) / characterBits)));
  for (const term of distinct) {
    const step = mixed(term);
    for (let probe = 0; probe < probes; probe++) {
      const bit = bitOf(term, step, probe, filter.length * characterBits);
      filter[Math.floor(bit / characterBits)]! |= 1 << (bit % characterBits);
    }
  }
  for (let i = 0; i < filter.length; i++) filter[i]! += firstCharacter;
  return filter.toString('latin1');
}

export function mayHaveTerm(filter: string, term: number): boolean {
  if (filter === '') return false;
  const step = mixed(term);
  for (let probe = 0; probe < probes; probe++) {
    const bit = bitOf(term, step, probe, filter.length * characterBits);
    const character = filter.charCodeAt(Math.floor(bit / characterBits)) - firstCharacter;
    if ((character & (1 << (bit % characterBits))) === 0) return false;
  }
  return true;
}
