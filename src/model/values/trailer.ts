/**
 * A payload is a *body*, and a *trailer* if the body alone doesn't say what value it stands for. The trailer has the
 * value's types, written in JSON's four white space characters. So every JSON parser sees only the body, and the types
 * follow the payload into jobs, artifacts and the history. docs/internals/payloads.md has the format.
 */
import { spelled, unspelled } from '../../base/white-space.js';
import { asShown, payloadOf } from './encoded.js';

/** The types of a payload whose value is bytes. */
export const bytesTypes = '"bytes"';

/** A topic's record has no trailer, because programs read its value as lines of text. This header has its types. */
export const typesHeader = 'taskd.types';

export interface PayloadParts {
  readonly body: Uint8Array;
  /** JSON text. Empty without a trailer. */
  readonly types: string;
  /** The types are from before instants and sets passed between languages, so each language reads only its own. */
  readonly areOld?: true;
}

/** A trailer ends with the size of the types in four bytes, and this magic word. */
const magic = 'type';
const endBytes = 4 * (4 + magic.length);
const spelledMagic = spelled(Buffer.from(magic));

/** The names of instants and sets. A trailer that has one begins with `spelledShared`, unless its types are old. */
const sharedNames = /"(?:Date|dates|Set|datetime|set|frozenset)"/;
const shared = 'both';
const spelledShared = spelled(Buffer.from(shared));

/** Returns a new payload. `types` is JSON text, or empty for none. */
export function joinPayload(body: Uint8Array | string, types: string): Buffer {
  if (types === '') return Buffer.from(body);
  const start = sharedNames.test(types) ? shared : '';
  const plain = Buffer.from(`${start}${types}size${magic}`);
  plain.writeUInt32BE(plain.length - start.length - endBytes / 4, plain.length - endBytes / 4);
  const bodyBytes = Buffer.byteLength(body);
  const payload = Buffer.allocUnsafe(bodyBytes + 4 * plain.length);
  if (typeof body === 'string') payload.write(body);
  else payload.set(body);
  return spelled(plain, payload, bodyBytes);
}

export function hasTrailer(payload: Uint8Array): boolean {
  return payload.length >= endBytes && isBefore(spelledMagic, payload, payload.length);
}

function isBefore(word: Uint8Array, payload: Uint8Array, end: number): boolean {
  for (let i = 1; i <= word.length; i++) if (payload[end - i] !== word[word.length - i]) return false;
  return true;
}

/** The body is a view of the payload. Bytes that only end like a trailer are all body. */
export function splitPayload(given: Uint8Array): PayloadParts {
  const payload = payloadOf(given) ?? given;
  if (!hasTrailer(payload)) return { body: payload, types: '' };
  const end = payload.length - endBytes;
  const size = unspelled(payload, end, 4)?.readUInt32BE() ?? 0;
  const start = end - 4 * size;
  const types = size > 0 && start >= 0 ? unspelled(payload, start, size)?.toString() : undefined;
  if (types === undefined) return { body: payload, types: '' };
  if (!sharedNames.test(types)) return { body: payload.subarray(0, start), types };
  if (!isBefore(spelledShared, payload, start)) return { body: payload.subarray(0, start), types, areOld: true };
  return { body: payload.subarray(0, start - spelledShared.length), types };
}

/** Returns the body, as users see it in `run.arguments`. See `asShown`. */
export function shownPayload(given: Uint8Array): Uint8Array {
  if (given.length === 0) return asShown(new Uint8Array(0), payloadOf(given) ?? given);
  // Received bytes may be a view of a larger buffer, which has the bytes of other runs.
  const payload = new Uint8Array(payloadOf(given) ?? given);
  return asShown(hasTrailer(payload) ? splitPayload(payload).body.slice() : payload, payload);
}
