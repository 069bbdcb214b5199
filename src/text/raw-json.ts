/** Passes JSON on without parsing it. A JavaScript object would move keys such as "2" to its front. */
import { isUtf8 } from 'node:buffer';
import { randomBytes } from 'node:crypto';
import { atOnce } from '../base/sliced.js';
import { jsonText, losslessValue, parsedBytesMax, payloadValue, utf8Text } from './json.js';
import { scanJson } from './json-scanner.js';

/** Up to this size, JSON is tidied. */
const tidiedBytesMax = 1024 * 1024;
const stringOrSpace = /"[^"\\]*(?:\\.[^"\\]*)*"|\s+/g;
/** A string that stands for a `RawJson`. It is random and never sent, so no other string is equal to it. */
const mark = randomBytes(12).toString('base64url');
/** While `jsonChunks` runs: the values that it has met. */
let met: RawJson[] | undefined;
/** Large payloads that need no second scan, such as a step's value, which the answer repeats. */
const checked = new WeakMap<Uint8Array, RawJson>();

/** A payload that `jsonChunks` writes as it is. For `jsonText`, it is the same as its `payloadValue`. */
export class RawJson {
  readonly bytes: Buffer;

  /** `bytes` must be valid JSON. */
  constructor(bytes: Buffer) {
    this.bytes = bytes.length > tidiedBytesMax ? bytes : tidied(bytes);
    if (bytes.length > tidiedBytesMax) checked.set(bytes, this);
  }

  toJSON(): unknown {
    if (met === undefined) return payloadValue(this.bytes);
    met.push(this);
    return mark;
  }
}

/** Removes whitespace, and escapes strings as `jsonText` does, so that searches and comparisons depend on neither. */
function tidied(bytes: Buffer): Buffer {
  const tidy = (part: string): string =>
    part[0] !== '"' ? '' : /\\[u/]|[^ -~]/.test(part) ? jsonText(JSON.parse(part)) : part;
  const text = bytes.toString();
  return /[^!-[\]-~]/.test(text) ? Buffer.from(text.replace(stringOrSpace, tidy)) : bytes;
}

/** Like `payloadValue`, but returns JSON as a `RawJson`. */
export function rawPayload(payload: Uint8Array): unknown {
  if (checked.has(payload)) return checked.get(payload);
  if (payload.length === 0 || !isUtf8(payload)) return payloadValue(payload);
  const bytes = Buffer.from(payload.buffer, payload.byteOffset, payload.length);
  const verdict = atOnce(scanJson(bytes));
  if (verdict !== 'too deep') return verdict === 'valid' ? new RawJson(bytes) : bytes.toString();
  // The HTTP API sends it as text, because a client's parser would fail on the whole answer.
  return { toJSON: () => (met === undefined ? payloadValue(bytes) : bytes.toString()) };
}

/** Like `jsonText`, but in pieces. Large payloads are not copied, and together they may exceed the size of a string. */
export function jsonChunks(value: unknown): (string | Buffer)[] {
  const payloads: RawJson[] = [];
  met = payloads;
  try {
    const [first, ...texts] = jsonText(value).split(`"${mark}"`);
    const chunks: (string | Buffer)[] = [];
    let text = first!;
    for (const [i, after] of texts.entries()) {
      const { bytes } = payloads[i]!;
      const isLarge = text.length + bytes.length > tidiedBytesMax;
      if (isLarge) chunks.push(text, bytes);
      text = isLarge ? after : text + bytes.toString() + after;
    }
    return [...chunks, text];
  } finally {
    met = undefined;
  }
}

/**
 * True if the arguments of a run or a job can be restored from the field `arguments` of the JSON output. That is the case if they are
 * empty or valid JSON. The exception is the JSON value null, because the output uses null for "no arguments".
 */
export function isClear(bytes: Uint8Array): boolean {
  if (bytes.length === 0) return true;
  if (bytes.length > parsedBytesMax) return rawPayload(bytes) instanceof RawJson;
  try {
    return losslessValue(utf8Text(bytes) ?? '') !== null;
  } catch {
    return false;
  }
}
