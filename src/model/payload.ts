/**
 * Arguments, results and the values of flows are stored as bytes: payloads. Clients and workers convert them here, so by
 * the same rules. docs/internals/payloads.md has the format.
 */

import { isUtf8 } from 'node:buffer';
import { asBuffer } from '../base/bytes.js';
import { ErrorCode, invalid, TaskdError } from '../base/errors.js';
import { isBytes, shown } from '../base/options.js';
import { neverRetried } from '../base/thrown.js';
import { thrownLine, wrongReturn } from '../base/user-code.js';
import type { Path } from '../base/value-changes.js';
import { payloadBytesMax } from './artifact-limits.js';
import { type Classes, type ClassList, classesIn, noClasses } from './values/classes.js';
import { datesTypes } from './values/dates.js';
import { areOfCodec, areOfCodedBytes, codecTypes, isCodedBytes, untypedTypes } from './values/detached.js';
import { isEncoded, payloadOf } from './values/encoded.js';
import { parseExactly } from './values/exact-json.js';
import { fromJson } from './values/from-json.js';
import { hiddenDigests } from './values/hidden-digests.js';
import { lose } from './values/lost-parts.js';
import { withPlainAt } from './values/plain-places.js';
import { type LossRules, toJson } from './values/to-json.js';
import { bytesTypes, hasTrailer, joinPayload, shownPayload, splitPayload } from './values/trailer.js';

/** Arguments or results of a run: plain data, the common built-in types, bytes, or anything that the codec accepts. */
export type Payload = unknown;

/**
 * Replaces JSON as the format of arguments and results, and answers for their types. All clients and workers of an app
 * need the same codec. It isn't called for `undefined`. If a whole value is bytes, the codec gets them as a string in
 * base64, and they arrive as a `Buffer`. taskd copies the bytes in both directions, so `encode` may reuse its output
 * buffer, and `decode` may keep its input.
 */
export interface PayloadCodec {
  /** Returns at least one byte. Throws if it can't encode the value. */
  encode(value: unknown): Uint8Array;
  /** Throws if the bytes are not in this codec's format. */
  decode(bytes: Uint8Array): unknown;
  /**
   * Location of the module whose default export is this codec: that module's `import.meta.url`, or its absolute path.
   * Only needed if a processor runs in its own thread or process.
   */
  readonly file?: string | URL;
}

/** The user's codec, or else JSON with the listed classes. @internal */
export type PayloadFormat = PayloadCodec | Classes | undefined;

/** The options of a client, a worker or an outbox that say how values are encoded. @internal */
export interface FormatOptions {
  readonly codec?: PayloadCodec | undefined;
  readonly classes?: ClassList | undefined;
}

/** Throws INVALID for an invalid option. @internal */
export function formatIn({ codec, classes }: FormatOptions): PayloadFormat {
  checkCodecOption(codec);
  const listed = classesIn(classes);
  if (codec && listed) checkCodecKeeps(codec, listed, 'the options');
  return codec ?? listed;
}

/** `format` with the `classes` of a task, which take precedence over those of its client or worker. @internal */
export function withClasses(format: PayloadFormat, classes: Classes | undefined): PayloadFormat {
  return classes !== undefined && isJson(format) ? noClasses.with(classes).with(format) : format;
}

/** The format of a value that a schema checks. What it accepts may be the JSON of an unlisted class. @internal */
export function forSchema(format: PayloadFormat): PayloadFormat {
  return isJson(format) ? (format ?? noClasses).takingJson : format;
}

/** For the error of a schema that has refused `value`: a sentence about an instance of which it got only the JSON. @internal */
export function jsonNote(value: unknown, format: PayloadFormat): string {
  try {
    if (isJson(format) && !isBytes(value))
      toJson(value, 'Unless it accepts that JSON, the value', format ?? noClasses, ways.arguments);
    return '';
  } catch (error) {
    return `. The schema gets the JSON of a class that isn't listed. ${(error as Error).message}`;
  }
}

/** @internal */
export function isJson(format: PayloadFormat): format is Classes | undefined {
  return format === undefined || !('encode' in format);
}

export function isCodec(given: unknown): given is PayloadCodec {
  const { encode, decode } = (given ?? {}) as Partial<PayloadCodec>;
  return typeof encode === 'function' && typeof decode === 'function';
}

export function checkCodecOption(given: unknown): void {
  if (given === undefined || isCodec(given)) return;
  const remedy = 'give an object with the functions encode and decode';
  throw invalid(`codec is ${shown(given)}: ${remedy}`);
}

/**
 * A codec takes the place of a task's `classes`, except for thrown errors. Throws INVALID if it turns an instance of a listed
 * class into something else. @internal
 */
export function checkCodecKeeps(codec: PayloadCodec, classes: Classes, owner: string): void {
  for (const [name, { prototype, asJson }] of classes.entries) {
    if (prototype instanceof Error || asJson) continue;
    let copy: unknown;
    try {
      copy = codec.decode(codec.encode(Object.create(prototype)));
    } catch {
      // Either the codec needs a complete instance, or it will refuse each one with its own error.
      continue;
    }
    if (Object.prototype.isPrototypeOf.call(prototype, copy as object)) continue;
    const problem = `${name} is in the classes of ${owner}, but the codec, which answers for all types, doesn't restore it`;
    throw invalid(`${problem}: make the codec restore ${name}, or remove it from classes and send plain data`);
  }
}

/** The rules of one way on which values travel. @internal */
export interface Way extends LossRules {
  /** When a trailer says that a whole value is bytes. 'never': the record says it, see `isRawBytes`. */
  readonly marksBytes: 'always' | 'if they look like JSON' | 'never';
  /** A digest in the value keeps no artifact. */
  readonly isTransient?: true;
}

/** What is lost is refused before work begins. When the work is done, it is marked. @internal */
export const ways: Readonly<Record<'arguments' | 'signal' | 'step' | 'status' | 'output' | 'result', Way>> = {
  arguments: { marksBytes: 'always', marksLost: false, marksPromises: false },
  signal: { marksBytes: 'never', marksLost: false, marksPromises: false },
  /** Also for replies. */
  step: { marksBytes: 'never', marksLost: true, marksPromises: false },
  status: { marksBytes: 'if they look like JSON', marksLost: true, marksPromises: false },
  output: { marksBytes: 'if they look like JSON', marksLost: true, marksPromises: false, isTransient: true },
  result: { marksBytes: 'if they look like JSON', marksLost: true, marksPromises: true },
};

/** The start of the JSON for `{ ...bytes }`, if the bytes begin with `{"`. The `arguments` of a job are such bytes. */
const spreadJson = '{"0":123,"1":34,';

/** The name of a processor's result in errors. */
export const resultsName = 'the results';

/** Types of this length are cheap, and say more to people than `datesTypes`. */
const listedDatesMax = 48;

const noBytes = new Uint8Array(0);

/**
 * Encodes `value`. Throws INVALID if it can't be encoded, and TOO_LARGE above 64 MiB. The parameter `what` is the value's
 * name in these errors. @internal
 */
export function encodePayload(
  value: Payload,
  what: string,
  format?: PayloadFormat,
  way: Way = ways.arguments,
): Uint8Array {
  if (value === undefined) return noBytes;
  let bytes: Uint8Array;
  if (isBytes(value)) bytes = encodeBytes(value, what, format, way);
  else bytes = isJson(format) ? encodeJson(value, what, format, way) : encodeByCodec(format, value, what, way);
  if (bytes.length <= payloadBytesMax) return bytes;
  const limit = `${what} have ${bytes.length} bytes; at most ${payloadBytesMax} are allowed`;
  throw neverRetried(
    new TaskdError(ErrorCode.TOO_LARGE, `${limit}: store the data as an artifact and pass its digest`),
  );
}

/** True if the payload of a signal, step or reply is the value itself. Its record must then say so. @internal */
export function isRawBytes(value: unknown, format: PayloadFormat): boolean {
  return isBytes(value) && !isEncoded(value) && isJson(format);
}

/** Always copies, because the caller might overwrite its bytes before they are sent. */
function encodeBytes(bytes: Uint8Array, what: string, format: PayloadFormat, way: Way): Uint8Array {
  const payload = payloadOf(bytes);
  if (payload !== undefined && (way === ways.arguments || isEncoded(bytes))) return Buffer.from(payload);
  if (!isJson(format)) return encodeByCodec(format, bytes, what, way);
  const isMarked = way.marksBytes === 'always' || (way.marksBytes !== 'never' && !isPlainlyBytes(bytes));
  return joinPayload(bytes, isMarked ? bytesTypes : '');
}

/** True if no reader can take these bytes for JSON, for `undefined` or for a payload with types. @internal */
export function isPlainlyBytes(bytes: Uint8Array): boolean {
  if (bytes.length === 0 || hasTrailer(bytes)) return false;
  if (!isUtf8(bytes)) return true;
  try {
    JSON.parse(asBuffer(bytes).toString());
    return false;
  } catch {
    return true;
  }
}

function encodeByCodec(codec: PayloadCodec, value: unknown, what: string, way: Way): Uint8Array {
  const body = encodeWith(codec, isBytes(value) ? asBuffer(value).toString('base64') : value, what);
  return joinPayload(body, codecTypes(isBytes(value), way.isTransient ? [] : hiddenDigests(value, body)));
}

function encodeWith(codec: PayloadCodec, value: unknown, what: string): Uint8Array {
  let bytes: unknown;
  try {
    bytes = codec.encode(value);
  } catch (cause) {
    const message = `the codec can't encode ${what} (${thrownLine(cause)}): pass a value that it supports`;
    throw new TaskdError(ErrorCode.INVALID, message, { cause });
  }
  // Require at least one byte, because an empty payload would be decoded as `undefined`.
  if (isBytes(bytes) && bytes.length > 0) return bytes;
  const got = isBytes(bytes) ? 'no bytes' : wrongReturn(bytes);
  const remedy = 'encode must return a Uint8Array of at least one byte';
  throw invalid(`the codec returned ${got} for ${what}: ${remedy}`);
}

function encodeJson(value: unknown, what: string, classes: Classes | undefined, way: Way): Uint8Array {
  const { json, types, hasOnlyDates } = toJson(value, what, classes ?? noClasses, way);
  if (json.startsWith(spreadJson)) {
    const remedy = 'decode the bytes first, as in { ...client.decode(job.arguments), more }';
    throw invalid(`${what} can't be an object into which the bytes of a JSON text were spread: ${remedy}`);
  }
  return (
    (types === '' && shortAscii(json)) ||
    joinPayload(json, hasOnlyDates && types.length > listedDatesMax ? datesTypes : types)
  );
}

/** Fast path for short ASCII strings, where a loop beats `Buffer.from`. Returns undefined for other strings. */
function shortAscii(text: string): Buffer | undefined {
  if (text.length > 64) return undefined;
  const bytes = Buffer.allocUnsafe(text.length);
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code > 127) return undefined;
    bytes[i] = code;
  }
  return bytes;
}

/**
 * Decodes a payload; an empty one gives `undefined`. Throws INVALID if the bytes can't be decoded, or don't fit their
 * types. `what` is as in `encodePayload`. @internal
 */
export function decodePayload(bytes: Uint8Array, what: string, format?: PayloadFormat): unknown {
  return decode(bytes, what, format, (error) => {
    throw error;
  });
}

/** Like `decodePayload`, but a body that is in another format is returned as bytes. @internal */
export function resultValue(result: Uint8Array, format?: PayloadFormat, what: string = resultsName): unknown {
  return decode(result, what, format, (_, body) => Buffer.from(body));
}

/** Sets a field to the `resultValue`. If the types don't fit, only reading that field fails. @internal */
export function withResult<T extends object, K extends string>(
  holder: T,
  key: K,
  result: Uint8Array,
  format: PayloadFormat,
  what?: string,
): T & Record<K, unknown> {
  const fields = holder as Record<K, unknown>;
  try {
    fields[key] = resultValue(result, format, what);
  } catch (error) {
    lose(holder, key, () => {
      throw error;
    });
  }
  return fields as T & Record<K, unknown>;
}

function decode(
  payload: Uint8Array,
  what: string,
  format: PayloadFormat,
  ifOtherFormat: (error: unknown, body: Uint8Array) => unknown,
): unknown {
  const { body, types, areOld } = splitPayload(payload);
  if (types === bytesTypes) return Buffer.from(body);
  if (body.length === 0) return undefined;
  let json: unknown;
  try {
    if (!isJson(format)) return decodeWith(format, body, areOfCodedBytes(types), what);
    if (areOfCodec(types)) throw invalid(`${what} were encoded by a codec: ${sameCodec}`);
    if (types === untypedTypes) return parsePayload(asBuffer(body).toString(), what, JSON.parse);
    json = parsePayload(asBuffer(body).toString(), what, types === '' ? parseExactly : parseWithTypes);
  } catch (error) {
    return ifOtherFormat(error, body);
  }
  return types === '' ? json : fromJson(json, types, what, format ?? noClasses, body.length, areOld);
}

const parseWithTypes = (json: string): unknown => parseExactly(json, true);

const sameCodec = 'give all clients and workers of the app the same codec';

function decodeWith(codec: PayloadCodec, body: Uint8Array, isBase64: boolean, what: string): unknown {
  try {
    const value = codec.decode(new Uint8Array(body));
    return isBase64 ? Buffer.from(value as string, 'base64') : value;
  } catch (cause) {
    const message = `the codec can't decode ${what} (${thrownLine(cause)}): ${sameCodec}`;
    throw new TaskdError(ErrorCode.INVALID, message, { cause });
  }
}

/** The arguments of a processor that takes bytes. Only bytes that have passed a codec are decoded. @internal */
export function argumentBytes(payload: Uint8Array, format: PayloadFormat): Uint8Array {
  if (!isCodedBytes(payload)) return shownPayload(payload);
  return decodePayload(payload, 'the arguments', format) as Uint8Array;
}

/**
 * For a schema that has refused the value of `payload`: a function that decodes it with plain JSON at some places.
 * Undefined if the payload has no types, or if the rest is not JSON. @internal
 */
export function plainDecoder(payload: Uint8Array, what: string, format: PayloadFormat): PlainDecoder | undefined {
  const { body, types } = splitPayload(payload);
  if (types === '' || types === untypedTypes || !isJson(format) || isPlainlyBytes(body)) return undefined;
  return (places) => {
    const json = decodePayload(body, what);
    return places.reduce((value, path) => withPlainAt(value, json, path), decodePayload(payload, what, format));
  };
}

/** @internal */
export type PlainDecoder = (places: readonly Path[]) => unknown;

/** The text of a payload's body, for `parsePayload`. */
export function payloadText(bytes: Uint8Array): string {
  return asBuffer(splitPayload(bytes).body).toString();
}

/** Parses JSON, and by default rounds no integer. Empty text gives `undefined`. Throws INVALID if the text is not JSON. */
export function parsePayload(text: string, what: string, parse: (json: string) => unknown = parseExactly): unknown {
  if (text === '') return undefined;
  try {
    return parse(text);
  } catch {
    throw invalid(`${what} are not JSON: read them as bytes, or give the worker their codec`);
  }
}
