/**
 * Arguments and results of runs are stored as bytes. Clients and workers convert values by the same rule: a
 * `Uint8Array` is stored unchanged, `undefined` becomes an empty payload, and anything else becomes JSON in UTF-8.
 */
import { payloadBytesMax } from '../base/artifact-limits.js';
import { ErrorCode, TaskdError } from '../base/errors.js';

/** Arguments or results of a run: bytes, or anything that `JSON.stringify` accepts. */
export type Payload = unknown;

const noBytes = new Uint8Array(0);

/**
 * Encodes `value`. Throws INVALID if the value can't be written as JSON (a function, a cycle, a bigint), and TOO_LARGE
 * above 64 MiB. The parameter `what` is the value's name in these errors.
 */
export function encodePayload(value: Payload, what: string): Uint8Array {
  if (value === undefined) return noBytes;
  const bytes = value instanceof Uint8Array ? value : encodeJson(value, what);
  if (bytes.length > payloadBytesMax) {
    const limit = `${what} have ${bytes.length} bytes; at most ${payloadBytesMax} are allowed`;
    throw new TaskdError(ErrorCode.TOO_LARGE, `${limit}: store the data as an artifact and pass its digest`);
  }
  // Copy the caller's bytes, because they may be sent only after the caller has reused them.
  return bytes === value ? Buffer.from(bytes) : bytes;
}

function encodeJson(value: unknown, what: string): Uint8Array {
  let text: string | undefined;
  try {
    text = JSON.stringify(value);
  } catch (error) {
    // V8 describes a cycle in several lines; only the first is useful here.
    const [why] = (error instanceof Error ? error.message : String(error)).split('\n', 1);
    throw new TaskdError(ErrorCode.INVALID, `${what} can't be written as JSON (${why}): pass plain data or bytes`);
  }
  if (text === undefined) {
    throw new TaskdError(
      ErrorCode.INVALID,
      `${what} can't be written as JSON (JSON.stringify gives undefined for this ${typeof value}): pass plain data or bytes`,
    );
  }
  return shortAscii(text) ?? Buffer.from(text, 'utf8');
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

/** Decodes JSON bytes; an empty payload gives `undefined`. Throws INVALID if the bytes are not JSON. */
export function decodePayload(bytes: Uint8Array, what: string): unknown {
  return parsePayload(payloadText(bytes), what);
}

/** Converts bytes to text for `parsePayload`. */
export function payloadText(bytes: Uint8Array): string {
  const buffer = Buffer.isBuffer(bytes) ? bytes : Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  return buffer.toString('utf8');
}

/** As `decodePayload`, for text from `payloadText`. */
export function parsePayload(text: string, what: string): unknown {
  if (text === '') return undefined;
  try {
    return JSON.parse(text);
  } catch {
    throw new TaskdError(ErrorCode.INVALID, `${what} are not JSON: read them as bytes`);
  }
}

/**
 * The value of a run's result: parsed JSON, `undefined` for an empty payload, or the bytes themselves if they are not
 * JSON.
 */
export function resultValue(result: Uint8Array): unknown {
  try {
    return decodePayload(result, 'the result');
  } catch {
    return result;
  }
}
