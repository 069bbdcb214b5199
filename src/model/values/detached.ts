/**
 * A reader without types skips the trailer of JSON, but would take that of bytes, or of a codec's output, for a part of the
 * body. So such a trailer is *detached*: a scheduler sends it in a field of its own, and an artifact has only the body.
 */
import { payloadOf } from './encoded.js';
import { bytesTypes, hasTrailer, splitPayload } from './trailer.js';

/** The types of a codec's output: whether its value is bytes, and the digests that it hides. Empty if there is nothing to say. */
export function codecTypes(isBytes: boolean, digests: readonly string[]): string {
  return isBytes || digests.length > 0 ? JSON.stringify(['codec', isBytes ? 'bytes' : null, ...digests]) : '';
}

export const areOfCodec = (types: string): boolean => types.startsWith('["codec",');

export const areOfCodedBytes = (types: string): boolean => types.startsWith('["codec","bytes"');

/** Says that the body must be read as a library without types reads it, because a flow has got that value before. */
export const untypedTypes = '"untyped"';

export interface Detached {
  readonly body: Uint8Array;
  /** A payload with an empty body. */
  readonly trailer: Uint8Array;
}

/** Returns views of the payload, or undefined if it has no trailer that must be detached. */
export function detached(payload: Uint8Array | null | undefined): Detached | undefined {
  if (payload == null || !hasTrailer(payload)) return undefined;
  const { body, types } = splitPayload(payload);
  if (types !== bytesTypes && types !== untypedTypes && !areOfCodec(types)) return undefined;
  return { body, trailer: payload.subarray(body.length) };
}

/** The trailer that must be detached from a payload, or from the one for which these bytes stand. */
export function trailerOf(shown: Uint8Array): Uint8Array | undefined {
  return detached(payloadOf(shown) ?? shown)?.trailer;
}

/** Returns a new payload, or `body` itself if there is no trailer. */
export function attached(body: Uint8Array, trailer: Uint8Array | null | undefined): Uint8Array {
  return trailer?.length ? Buffer.concat([body, trailer]) : body;
}

/** True for what may stand beside the digest of an artifact: nothing, or the trailer of the artifact's bytes. */
export function lacksBody(payload: Uint8Array | null | undefined): boolean {
  return !payload?.length || detached(payload)?.body.length === 0;
}

/** True if the body alone would decode to another value: a string of base64 instead of bytes. */
export function isCodedBytes(payload: Uint8Array | null | undefined): boolean {
  return payload != null && hasTrailer(payload) && areOfCodedBytes(splitPayload(payload).types);
}

/** True if a library without types would take the body for another value, and not just for the value's plain JSON. */
export function needsTypes(payload: Uint8Array | null | undefined): boolean {
  if (payload == null || !hasTrailer(payload)) return false;
  const { types } = splitPayload(payload);
  return areOfCodedBytes(types) || types.includes('"needsTypes":true');
}
