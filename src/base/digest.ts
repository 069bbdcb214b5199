/** SHA-256 digests, which name artifacts. As text, a digest is `sha256:` and 64 hex digits. */

import { createHash } from 'node:crypto';
import { asBuffer } from './bytes.js';
import { invalid } from './errors.js';
import { shown } from './options.js';
import { spelled, unspelled } from './white-space.js';

export const digestBytes = 32;
export const digestTextLength = 71;
const prefix = 'sha256:';
const digestPattern: RegExp = /^sha256:[0-9a-f]{64}$/i;

/** Computes the digest of bytes that arrive in parts. */
export interface Hasher {
  update(bytes: Uint8Array): unknown;
  digest(): Uint8Array;
}

export function newHasher(): Hasher {
  return createHash('sha256');
}

export function digestOf(bytes: Uint8Array): Uint8Array {
  return createHash('sha256').update(bytes).digest();
}

export function hexOf(bytes: Uint8Array): string {
  return asBuffer(bytes).toString('hex');
}

export function formatDigest(digest: Uint8Array): string {
  return prefix + hexOf(digest);
}

function isDigestText(text: unknown): text is string {
  return typeof text === 'string' && digestPattern.test(text);
}

/** Throws INVALID if `text` is not a digest. `what` begins the error message. */
export function parseDigest(text: unknown, what = 'the digest'): Uint8Array {
  if (isDigestText(text)) return Buffer.from(text.slice(prefix.length), 'hex');
  throw invalid(`${what} is ${shown(text)}: give "sha256:" and 64 hex digits`);
}

/** Parses many digests into one buffer. Faster than `parseDigest` for each. */
export function parseDigests(texts: readonly string[]): Uint8Array {
  const digests = Buffer.allocUnsafe(texts.length * digestBytes);
  texts.forEach((text, i) => {
    const isUsual = typeof text === 'string' && text.length === digestTextLength && text.startsWith(prefix);
    // `write` stops at the first character that is not a hex digit.
    if (isUsual && digests.write(text.slice(prefix.length), i * digestBytes, 'hex') === digestBytes) return;
    digests.set(parseDigest(text, 'a digest'), i * digestBytes);
  });
  return digests;
}

/** Returns the digest at `index` in a buffer of concatenated digests. */
export function digestAt(digests: Uint8Array, index: number): Uint8Array {
  return digests.subarray(index * digestBytes, (index + 1) * digestBytes);
}

const spelledPrefix = spelled(Buffer.from(prefix));

/** Finds each `sha256:…` string in `bytes`, also in the trailer of a payload, and yields its hex digits in lower case. */
export function* digestsIn(bytes: Uint8Array): Generator<string, void, undefined> {
  const buffer = asBuffer(bytes);
  for (let at = buffer.indexOf(prefix); at >= 0; at = buffer.indexOf(prefix, at + prefix.length)) {
    const text = buffer.toString('latin1', at, at + digestTextLength);
    if (isDigestText(text)) yield text.slice(prefix.length).toLowerCase();
  }
  for (let at = buffer.indexOf(spelledPrefix); at >= 0; at = buffer.indexOf(spelledPrefix, at + spelledPrefix.length)) {
    const text = unspelled(buffer, at, digestTextLength)?.toString('latin1');
    if (isDigestText(text)) yield text.slice(prefix.length).toLowerCase();
  }
}
