/**
 * Reads and writes JSON without loss of precision. `JSON.parse` would turn 1234567890123456789 into
 * 1234567890123456768. With this module, taskctl sends arguments exactly as they were typed, and prints numbers exactly
 * as they are stored.
 */

import { isAscii, isUtf8 } from 'node:buffer';
import { parse } from 'lossless-json';
import { asBuffer } from '../base/bytes.js';
import { atOnce } from '../base/sliced.js';
import { payloadBytesMax } from '../model/artifact-limits.js';
import { bytesTypes, splitPayload } from '../model/values/trailer.js';
import { InputError } from './input-error.js';
import { tooDeep, withSpelling, withSpellingAndUniqueKeys } from './json-numbers.js';
import { scanJson } from './json-scanner.js';
import { spelledPieces, UnparsedJson } from './json-writer.js';
import { payloadOfUntyped, tooManyDigits } from './long-integers.js';
import { parsePath } from './paths.js';
import { readTextFile } from './text-file.js';
import { undamaged } from './typed-text.js';

/**
 * Characters that can change the state of a terminal, or that some programs treat as line breaks. `jsonText` replaces
 * them with `\u` escapes. In JSON they can occur only inside strings, so this doesn't change the value.
 */
const unsafe: RegExp = /[\u007f-\u009f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]/g;

/** Larger or deeper payloads are printed without being parsed. A file of jobs has the same limits. */
export const parsedBytesMax: number = 4 * 1024 * 1024;
const parsedDepthMax = 100;
/** The limit for a payload's size times its depth, which is about what indentation can add. */
const indentationMax = 16 * parsedBytesMax;

/** Writes `value` as JSON. `value` may contain numbers from `losslessValue`. */
export function jsonText(value: unknown, indent?: number): string {
  let text = '';
  for (const piece of spelledPieces(value, indent)) text += escaped(piece);
  return text;
}

/** Like `jsonText`, for a value whose text may be too long for one string. */
export function* jsonPieces(value: unknown, indent?: number): Generator<string> {
  for (const piece of spelledPieces(value, indent)) yield escaped(piece);
}

/** True if `jsonText` escapes one of the characters of `bytes`, although JSON allows it. */
export function hasUnsafe(bytes: Buffer): boolean {
  return isAscii(bytes) ? bytes.includes(0x7f) : bytes.toString().search(unsafe) >= 0;
}

function escaped(text: string): string {
  return text.replace(unsafe, (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, '0')}`);
}

/** Parses JSON and keeps numbers exactly as written. Throws a `SyntaxError`, also for a key with two values. */
export function losslessValue(text: string): unknown {
  return withSpellingAndUniqueKeys(text, JSON.parse(text));
}

/** Like `losslessValue`, for JSON from other programs. As in `JSON.parse`, the last of two equal keys wins. */
export function foreignValue(text: string): unknown {
  return withSpelling(text, parseOrExplain(text));
}

/** Like `JSON.parse`, but its `SyntaxError` always has the position. Finding that position is slow. */
function parseOrExplain(text: string): unknown {
  try {
    return JSON.parse(text);
  } catch (error) {
    parse(text, null, { onDuplicateKey: () => undefined });
    throw error;
  }
}

/**
 * Decodes UTF-8 and keeps all characters, including a byte-order mark. Returns undefined if the bytes are not UTF-8.
 */
export function utf8Text(bytes: Uint8Array): string | undefined {
  return isUtf8(bytes) ? asBuffer(bytes).toString() : undefined;
}

/** Bytes in JSON output: a string if they are UTF-8, and otherwise `{ base64 }`. */
export function bytesValue(bytes: Uint8Array): string | { base64: string } {
  return utf8Text(bytes) ?? { base64: asBuffer(bytes).toString('base64') };
}

/** Decodes a run's arguments or result for output, without its types. Returns null for an empty payload. */
export function payloadValue(payload: Uint8Array): unknown {
  const { body, types } = splitPayload(payload);
  return types === bytesTypes ? bytesValue(body) : bodyValue(body);
}

/** Like `payloadValue`, for text output, where a string has no quotes. One that would look like another value gets them. */
export function shownValue(payload: Uint8Array): unknown {
  const value = payloadValue(payload);
  if (typeof value !== 'string') return value;
  return value.trim() === '' || atOnce(scanJson(Buffer.from(value), parsedDepthMax)) === 'valid'
    ? jsonText(value)
    : value;
}

/** Like `payloadValue`, for the body of a payload. One that is not JSON gives its `bytesValue`. */
export function bodyValue(body: Uint8Array): unknown {
  if (body.length === 0) return null;
  const bytes = asBuffer(body);
  if (!isUtf8(bytes)) return bytesValue(bytes);
  const isJson = (depthMax: number): boolean => atOnce(scanJson(bytes, depthMax)) === 'valid';
  if (bytes.length <= parsedBytesMax && isJson(Math.min(parsedDepthMax, indentationMax / bytes.length))) {
    const text = bytes.toString();
    // A Node.js processor gets the last value of a repeated key, so the output has that too.
    return withSpelling(text, JSON.parse(text));
  }
  return isJson(bytes.length / 2) ? new UnparsedJson(bytes) : bytes.toString();
}

/**
 * Parses `--args`: JSON, `@FILE` for a file with JSON, or `-` for standard input. Returns the JSON text as an encoded
 * payload, trimmed but otherwise unchanged.
 */
export function parseArguments(text: string): Uint8Array {
  const typed = text.trim();
  if (typed === '-' || typed.startsWith('@')) {
    const path = typed === '-' ? typed : parsePath(typed.slice(1));
    return checkedJson(readTextFile(path, payloadBytesMax), `${path}: `);
  }
  return checkedJson(undamaged(text), '');
}

/** Returns the trimmed `text` as a payload. If it is not JSON, throws an error whose message begins with `where`. */
export function checkedJson(text: string, where: string): Uint8Array {
  const json = text.trim();
  if (json === '') throw new InputError(`${where}it is empty.`);
  try {
    withSpellingAndUniqueKeys(json, parseOrExplain(json));
  } catch (error) {
    if (error instanceof RangeError) throw new InputError(`${where}it ${tooDeep}.`);
    const message = (error as Error).message.replace(/ at position \d+$/, '');
    const position = Number(/at position (\d+)$/.exec((error as Error).message)?.[1] ?? json.length);
    const leadingSpace = text.length - text.trimStart().length;
    const before = text.slice(0, leadingSpace + position).split('\n');
    const place = `line ${before.length}, column ${before.at(-1)!.length + 1}`;
    if (message.startsWith('Duplicate key')) {
      throw new InputError(`${where}${message} (${place}); give each key only once.`);
    }
    throw new InputError(`${where}it is not JSON: ${message} (${place}); ${remedy(json, position, where)}.`);
  }
  const payload = payloadOfUntyped(Buffer.from(json));
  if (payload === undefined) throw new InputError(`${where}it ${tooManyDigits}.`);
  return payload;
}

function remedy(json: string, position: number, where: string): string {
  if (/[\u201c-\u201f]/.test(json[position] ?? '')) return 'type plain double quotes instead of typographic ones';
  if (where !== '') return 'correct the file';
  const quoting = `write it as '{"to":"me"}': without the single quotes, the shell removes the double quotes`;
  if (process.platform !== 'win32') return quoting;
  return `${quoting}. cmd and PowerShell before 7.3 remove them anyway: there, save the JSON in a file, and give "@FILE"`;
}
