/** Passes JSON on without parsing it. A JavaScript object would move keys such as "2" to its front. */

import { isUtf8 } from 'node:buffer';
import { randomBytes } from 'node:crypto';
import { asBuffer } from '../base/bytes.js';
import { atOnce } from '../base/sliced.js';
import { bytesTypes, splitPayload } from '../model/values/trailer.js';
import { bodyValue, hasUnsafe, jsonText, losslessValue, parsedBytesMax } from './json.js';
import { type Findings, JsonScanner } from './json-scanner.js';
import { Compactor } from './json-writer.js';

type Spelling = Omit<Findings, 'hasLongInteger' | 'hasWideInteger'>;

/** Up to this size, JSON is tidied. */
const tidiedBytesMax = 1024 * 1024;
/** Up to this size, a second scan costs less than an entry in `checked`. */
const rescannedBytesMax = 1024;
const strings = /"[^"\\]*(?:\\.[^"\\]*)*"/g;
/** A string that stands for a `RawJson`. It is random and never sent, so no other string is equal to it. */
const sentinel = randomBytes(12).toString('base64url');
/** While `jsonChunks` runs: the values that it has met. */
let met: RawJson[] | undefined;
/** Payloads that need no second scan. An answer repeats a step's value, and asks `isClear` about the arguments that it shows. */
const checked = new WeakMap<Uint8Array, RawJson>();

/** A payload that `jsonChunks` writes as it is. For `jsonText`, it is the same as its `bodyValue`. */
export class RawJson {
  readonly bytes: Buffer;
  readonly #isDoubtful: boolean;

  /** `bytes` must be valid JSON in UTF-8. `findings` come from their scan, if there was one. */
  constructor(bytes: Buffer, findings: Spelling = unscanned(bytes)) {
    this.bytes = bytes.length > tidiedBytesMax ? bytes : tidied(bytes, findings);
    this.#isDoubtful = findings.isDoubtful;
    if (bytes.length > tidiedBytesMax) checked.set(bytes, this);
  }

  /** See `Findings`. */
  get isDoubtful(): boolean {
    return this.#isDoubtful;
  }

  toJSON(): unknown {
    if (met === undefined) return bodyValue(this.bytes);
    met.push(this);
    return sentinel;
  }
}

/** Removes whitespace, and escapes strings as `jsonText` does, so that searches and comparisons depend on neither. */
function tidied(bytes: Buffer, { hasSpace, hasEscapes }: Spelling): Buffer {
  const compact = hasSpace ? new Compactor().next(bytes) : bytes;
  if (!hasEscapes && !hasUnsafe(compact)) return compact;
  const tidy = (part: string): string => (/\\[u/]|[^ -~]/.test(part) ? jsonText(JSON.parse(part)) : part);
  return Buffer.from(compact.toString().replace(strings, tidy));
}

const unscanned = (bytes: Buffer): Spelling => ({ hasSpace: true, hasEscapes: bytes.includes(0x5c), isDoubtful: true });

/** Returns JSON without parsing it: null for no bytes, and undefined for bytes that are not JSON. */
export function rawJson(body: Uint8Array): object | null | undefined {
  if (checked.has(body)) return checked.get(body);
  if (body.length === 0) return null;
  if (!isUtf8(body)) return undefined;
  const bytes = asBuffer(body);
  const scanner = new JsonScanner(bytes);
  const validity = atOnce(scanner.validity());
  if (validity === 'invalid') return undefined;
  if (validity === 'valid') {
    const json = new RawJson(bytes, scanner.findings());
    if (body.length > rescannedBytesMax) checked.set(body, json);
    return json;
  }
  // The HTTP API sends it as text, because a client's parser would fail on the whole answer.
  return { toJSON: () => (met === undefined ? bodyValue(bytes) : bytes.toString()) };
}

/** Like `jsonText`, but in pieces. Large payloads are not copied, and together they may exceed the size of a string. */
export function jsonChunks(value: unknown): (string | Buffer)[] {
  const payloads: RawJson[] = [];
  met = payloads;
  try {
    const [first, ...texts] = jsonText(value).split(`"${sentinel}"`);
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
export function isClear(payload: Uint8Array): boolean {
  const { body: bytes, types } = splitPayload(payload);
  if (types === bytesTypes) return false;
  if (bytes.length === 0) return true;
  const json = rawJson(bytes);
  if (!(json instanceof RawJson)) return false;
  if (bytes.length > parsedBytesMax) return true;
  if (!json.isDoubtful) return new JsonScanner(json.bytes).peek() !== 'n'.charCodeAt(0);
  try {
    return losslessValue(json.bytes.toString()) !== null;
  } catch {
    return false;
  }
}
