/**
 * Finds `RunSubmit.arguments_checksum`. The server compares a submit with that of a cancelled run by its bytes. But generated
 * defaults and a codec that encrypts give each repeat other bytes, so the checksum is then made from what the caller gave.
 */
import { crc32 } from '../base/crc32.js';
import { isBytes } from '../base/options.js';
import { isJson, type PayloadFormat } from './payload.js';
import { comparableJson } from './values/items-digest.js';
import { splitPayload } from './values/trailer.js';

/** A symbol, so that it is no option, and yet is copied with the options. */
const checksumKey: symbol = Symbol.for('taskd.argumentsChecksum');

type Marked = Record<symbol, (() => number) | undefined>;

/** Returns `work`, which it changes. `checksum` is called only if the submit has an idempotency key. @internal */
export function withChecksum<W extends object>(work: W, checksum: () => number): W {
  (work as Marked)[checksumKey] = checksum;
  return work;
}

/** `given` is a value or a payload. @internal */
export function checksumOfGiven(given: unknown): number {
  const bytes = isBytes(given) ? splitPayload(given).body : comparableJson(given);
  return bytes === undefined ? 0 : crc32(bytes);
}

/** Null if the server can compare the bytes. @internal */
export function argumentsChecksum(work: { readonly arguments?: unknown }, format: PayloadFormat): number | null {
  const marked = (work as Marked)[checksumKey];
  if (marked !== undefined) return marked();
  return isJson(format) || work.arguments === undefined ? null : checksumOfGiven(work.arguments);
}
