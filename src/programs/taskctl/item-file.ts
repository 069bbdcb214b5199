/** Reads the items of `taskctl runs map`. Each item's text is copied verbatim, so numbers are never rounded. */

import { mapItemsMax } from '../../model/policy-rules.js';
import { InputError } from '../../text/input-error.js';
import { checkedJson } from '../../text/json.js';
import { payloadOfUntyped, tooManyDigits } from '../../text/long-integers.js';
import { inputName, readTextFile } from '../../text/text-file.js';

const bytesMax = 256 * 1024 * 1024;

export function readItemFile(path: string): Uint8Array[] {
  return parseItemFile(readTextFile(path, bytesMax), inputName(path));
}

/** Returns the JSON text of each item. `text` is either one JSON array of items, or has one item on each line. */
export function parseItemFile(text: string, path: string): Uint8Array[] {
  const trimmed = text.trim();
  if (trimmed === '') throw new InputError(`${path} is empty: write [] for no items`);
  const firstLine = trimmed.split('\n', 1)[0]!;
  const isArray = trimmed.startsWith('[') && (firstLine === trimmed || !isJson(firstLine));
  // `checkedJson` is slower than `JSON.parse`. Call it only for invalid JSON, to throw an error with line and column.
  if (isArray && !isJson(trimmed)) checkedJson(text, `${path}: `);
  const items: Uint8Array[] = [];
  for (const item of isArray ? elementsOf(trimmed) : linesOf(text, path)) {
    const payload = payloadOfUntyped(Buffer.from(item));
    if (payload === undefined) throw new InputError(`${path}: item ${items.length + 1} ${tooManyDigits}`);
    if (items.push(payload) > mapItemsMax) {
      throw new InputError(`${path} has more than ${mapItemsMax} items, which is the limit: split it`);
    }
  }
  return items;
}

function isJson(text: string): boolean {
  try {
    JSON.parse(text);
    return true;
  } catch {
    return false;
  }
}

function* linesOf(text: string, path: string): Generator<string> {
  for (const [index, line] of text.split('\n').entries()) {
    const item = line.trim();
    if (item === '') continue;
    if (!isJson(item)) {
      const remedy = 'write one JSON array, or one JSON value on each line; text needs double quotes';
      throw new InputError(`${path}:${index + 1} is not a JSON value: ${remedy}`);
    }
    yield item;
  }
}

/** Yields the text of each element of `array`, which must be valid JSON. */
function* elementsOf(array: string): Generator<string> {
  let from = 1;
  let depth = 0;
  let isInString = false;
  for (let at = 1; at < array.length - 1; at++) {
    const character = array[at];
    if (character === '"') isInString = !isInString;
    else if (character === '\\') at++;
    else if (isInString) continue;
    else if (character === '[' || character === '{') depth++;
    else if (character === ']' || character === '}') depth--;
    else if (character === ',' && depth === 0) {
      yield array.slice(from, at).trim();
      from = at + 1;
    }
  }
  const last = array.slice(from, -1).trim();
  if (last !== '') yield last;
}
