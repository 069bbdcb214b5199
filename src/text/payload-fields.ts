/**
 * In the JSON of the HTTP API and of taskctl, a payload is two fields, such as `arguments` and `argumentsTypes`. This file
 * converts both ways. docs/internals/payloads.md has the stored form.
 */

import { isUtf8 } from 'node:buffer';
import { asBuffer } from '../base/bytes.js';
import { ErrorCode, invalid, TaskdError } from '../base/errors.js';
import { isRecord } from '../base/objects.js';
import { atOnce } from '../base/sliced.js';
import { payloadBytesMax } from '../model/artifact-limits.js';
import { untypedTypes } from '../model/values/detached.js';
import { asEncoded } from '../model/values/encoded.js';
import { bytesTypes, hasTrailer, joinPayload, type PayloadParts, splitPayload } from '../model/values/trailer.js';
import { bytesValue } from './json.js';
import { scanJson } from './json-scanner.js';
import { RawJson, rawJson } from './raw-json.js';
import { isStandIn } from './stand-in-sentinel.js';

/**
 * Says whether a payload without types is bytes. 'result': yes, if it is not JSON. 'bytes': yes, and its record says so.
 * 'opaque': no; it is arguments, comes from a codec, or is truncated. 'untyped': no, and any types that it has are left out.
 */
export type PayloadForm = 'result' | 'bytes' | 'opaque' | 'untyped';

export type PayloadFields<N extends string> = Record<N, unknown> & Partial<Record<`${N}Types`, unknown>>;

export function partsOfForm(payload: Uint8Array, form: PayloadForm): PayloadParts {
  if (form === 'untyped') return { body: payload, types: '' };
  return form === 'bytes' ? { body: payload, types: bytesTypes } : splitPayload(payload);
}

/** Returns the field `name`, and the field of its types if it has any. */
export function payloadFields<N extends string>(
  name: N,
  payload: Uint8Array,
  form: PayloadForm = name === 'arguments' ? 'opaque' : 'result',
): PayloadFields<N> {
  const fields: Record<string, unknown> = {};
  const { body, types, areOld } = partsOfForm(payload, form);
  if (types === untypedTypes) return payloadFields(name, body, 'untyped');
  if (isStandIn(body)) {
    // These types are from a detached trailer, which the artifact lacks.
    const formOfBody = types === bytesTypes ? 'bytes' : types === '' ? form : 'opaque';
    fields[name] = new RawJson(Buffer.from(`${asBuffer(body).toString().slice(0, -1)} ${name} ${formOfBody}"`));
    if (types !== '' && types !== bytesTypes) fields[`${name}Types`] = rawJson(Buffer.from(types));
    return fields as PayloadFields<N>;
  }
  const json = types === bytesTypes ? undefined : rawJson(body);
  fields[name] = json === undefined ? bytesValue(body) : json;
  if (types !== '') fields[`${name}Types`] = rawJson(Buffer.from(types)) ?? types;
  else if (json === undefined && form === 'result') fields[`${name}Types`] = 'bytes';
  if (areOld) fields[`${name}TypesAreOld`] = true;
  return fields as PayloadFields<N>;
}

/** Returns the bytes of the JSON text `{ "base64": … }`, or of a string. Returns undefined for other JSON. */
export function bytesOfJson(json: Buffer): Buffer | undefined {
  // Parsing any other large JSON would take too much memory.
  const isLikely = /^\s*(\{\s*"base64"\s*:\s*"[^"]*"\s*\}\s*$|")/.test(json.toString('latin1'));
  const value: unknown = isLikely ? JSON.parse(json.toString()) : undefined;
  if (typeof value === 'string') return Buffer.from(value);
  if (!isRecord(value)) return undefined;
  const text = value['base64'] as string;
  const bytes = Buffer.from(text, 'base64');
  return bytes.toString('base64') === text ? bytes : undefined;
}

/** Like `bytesOfJson`, but throws INVALID. `name` is the field. */
export function checkedBytes(name: string, json: Buffer): Buffer {
  const bytes = bytesOfJson(json);
  if (bytes !== undefined) return bytes;
  throw invalid(`the field ${name} has the types "bytes", but is neither a string nor { "base64": … }: correct it`);
}

/** Returns the payload for the field `name`, marked as encoded. Throws INVALID or TOO_LARGE. */
export function payloadOfJson(name: string, json: Buffer, types: string): Uint8Array {
  if (types === '') return asEncoded(json);
  const body = types === bytesTypes ? checkedBytes(name, json) : json;
  const isResult = name === 'result' || name === 'value';
  if (types === bytesTypes && isResult && needsNoTypes(body)) return asEncoded(body);
  const size = body.length + 4 * Buffer.byteLength(types);
  const payload = size > payloadBytesMax ? undefined : joinPayload(body, types);
  if (payload !== undefined && payload.length <= payloadBytesMax) return asEncoded(payload);
  const problem = `the field ${name} with its types is larger than ${payloadBytesMax} bytes`;
  throw new TaskdError(ErrorCode.TOO_LARGE, `${problem}: store the data elsewhere, such as in an artifact`);
}

/** Like the library's `isPlainlyBytes`, which parses JSON, and so would take too much of a server's memory. */
const needsNoTypes = (bytes: Buffer): boolean =>
  bytes.length > 0 && !hasTrailer(bytes) && (!isUtf8(bytes) || atOnce(scanJson(bytes)) === 'invalid');
