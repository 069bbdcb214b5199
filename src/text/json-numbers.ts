/**
 * Lets `JSON.parse` keep the spelling of numbers. The parser of `lossless-json` builds each string
 * one character at a time, which takes many seconds and gigabytes for a large payload.
 */
import { isDeepStrictEqual } from 'node:util';
import { LosslessNumber, parse } from 'lossless-json';

type Fields = Record<string | number, unknown>;

/** Deeper text is left to `lossless-json`, which throws a `RangeError` if it is too deep to be written again. */
const depthMax = 1_000;
/** The cause and the remedy for such a `RangeError`. */
export const tooDeep: string = `is nested too deeply: flatten it to at most ${depthMax} levels`;
/** Up to this many spellings share one `LosslessNumber` each, which saves memory if numbers repeat. */
const sharedNumbersMax = 10_000;

const space = 0x20;
const quote = 0x22;
const comma = 0x2c;
const colon = 0x3a;
const openBracket = 0x5b;
const backslash = 0x5c;
const closeBracket = 0x5d;
const openBrace = 0x7b;
const closeBrace = 0x7d;

/**
 * Puts a `LosslessNumber` in place of each number that JavaScript would write differently than `text` does. `value` must
 * come from `JSON.parse(text)`, but may lack fields that the caller doesn't need. It may be changed in place.
 */
export function withSpelling<T>(text: string, value: T): T {
  try {
    return new Walk(text, 'ignore').visit(value, 0) as T;
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    return parse(text, null, { onDuplicateKey: ({ newValue }) => newValue }) as T;
  }
}

/** Like `withSpelling`, but throws a `SyntaxError` if an object has two different values for one key. */
export function withSpellingAndUniqueKeys(text: string, value: unknown): unknown {
  try {
    const walk = new Walk(text, 'count');
    const spelled = walk.visit(value, 0);
    if (walk.hasRepeatedKey) new Walk(text, 'compare').visit(undefined, 0);
    return spelled;
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    return parse(text);
  }
}

/** Returns a field of the valid JSON object `text`, exactly as it is written. The last of two equal keys wins. */
export function fieldText(text: string, key: string): string | undefined {
  return new Walk(text.trim(), 'ignore').fieldText(key);
}

/**
 * Returns the offset of each value in the array or object that begins at the offset `start` of the valid JSON `text`,
 * by its index or key.
 */
export function memberOffsets(text: string, start: number): Map<number | string, number> {
  return new Walk(text, 'ignore').memberOffsets(start);
}

/** What to do about repeated keys: nothing, find out cheaply whether there are any, or compare their values. */
type KeyCheck = 'ignore' | 'count' | 'compare';

/**
 * Goes through valid JSON and its parsed value together. If a key is repeated, the text of its earlier values need not
 * match the parsed value. That does no harm: only numbers are replaced, and the last occurrence replaces them again.
 */
class Walk {
  hasRepeatedKey = false;
  readonly #text: string;
  readonly #keyCheck: KeyCheck;
  readonly #numbers = new Map<string, LosslessNumber>();
  #at = 0;

  constructor(text: string, keyCheck: KeyCheck) {
    this.#text = text;
    this.#keyCheck = keyCheck;
  }

  /** Moves past the next value of the text. Returns `value`, or the number that replaces it. */
  visit(value: unknown, depth: number): unknown {
    if (depth > depthMax) throw new RangeError('the JSON is nested too deeply');
    const code = this.#nextToken();
    if (code === quote) this.#skipString();
    else if (code === openBracket) this.#visitArray(Array.isArray(value) ? value : [], depth + 1);
    else if (code === openBrace) this.#visitObject(isFields(value) ? value : {}, depth + 1);
    else return this.#visitWord(value);
    return value;
  }

  fieldText(key: string): string | undefined {
    const at = this.memberOffsets(0).get(key);
    if (at === undefined) return undefined;
    this.#at = at;
    return this.#valueText();
  }

  memberOffsets(start: number): Map<number | string, number> {
    const offsets = new Map<number | string, number>();
    const end = this.#text.charCodeAt(start) === openBrace ? closeBrace : closeBracket;
    for (this.#at = start + 1; this.#nextToken() !== end; this.#valueText()) {
      const key: number | string = end === closeBrace ? JSON.parse(this.#valueText()) : offsets.size;
      this.#nextToken();
      offsets.set(key, this.#at);
    }
    return offsets;
  }

  /** Moves past the next value, however deep it is, and returns its text. */
  #valueText(): string {
    this.#nextToken();
    const start = this.#at;
    let depth = 0;
    do {
      const code = this.#nextToken();
      const step =
        Number(code === openBrace || code === openBracket) - Number(code === closeBrace || code === closeBracket);
      depth += step;
      if (step !== 0) this.#at++;
      else this.visit(undefined, 0);
    } while (depth > 0);
    return this.#text.slice(start, this.#at);
  }

  #visitArray(array: unknown[], depth: number): void {
    this.#at++;
    for (let index = 0; this.#nextToken() !== closeBracket; index++) {
      const item = this.visit(array[index], depth);
      if (item !== array[index]) array[index] = item;
    }
    this.#at++;
  }

  #visitObject(fields: Fields, depth: number): void {
    const texts = this.#keyCheck === 'compare' ? new Map<string, string>() : undefined;
    let count = 0;
    for (this.#at++; this.#nextToken() !== closeBrace; count++) {
      const keyAt = this.#at + 1;
      this.#skipString();
      const written = this.#text.slice(keyAt, this.#at - 1);
      const key: string = written.includes('\\') ? JSON.parse(`"${written}"`) : written;
      this.#nextToken();
      const valueAt = this.#at;
      const before = Object.hasOwn(fields, key) ? fields[key] : undefined;
      const after = this.visit(before, depth);
      if (after !== before) fields[key] = after;
      if (texts === undefined) continue;
      const text = this.#text.slice(valueAt, this.#at);
      if (!isSameJson(texts.get(key) ?? text, text)) {
        throw new SyntaxError(`Duplicate key '${key}' encountered at position ${keyAt}`);
      }
      texts.set(key, text);
    }
    this.#at++;
    if (this.#keyCheck === 'count') this.hasRepeatedKey ||= count !== Object.keys(fields).length;
  }

  /** Visits a number, `true`, `false` or `null`. */
  #visitWord(value: unknown): unknown {
    const start = this.#at;
    let code: number;
    do code = this.#text.charCodeAt(++this.#at);
    while (code > space && code !== comma && code !== closeBracket && code !== closeBrace);
    if (typeof value !== 'number' && !(value instanceof LosslessNumber)) return value;
    const word = this.#text.slice(start, this.#at);
    if (word === 'true' || word === 'false' || word === 'null') return value;
    if (isUsualSpelling(word)) return typeof value === 'number' ? value : Number(word);
    let number = this.#numbers.get(word);
    if (number !== undefined) return number;
    number = new LosslessNumber(word);
    if (this.#numbers.size < sharedNumbersMax) this.#numbers.set(word, number);
    return number;
  }

  /** Skips whitespace, commas and colons. Returns the code of the character after them. */
  #nextToken(): number {
    let code = this.#text.charCodeAt(this.#at);
    while (code <= space || code === comma || code === colon) code = this.#text.charCodeAt(++this.#at);
    return code;
  }

  #skipString(): void {
    let backslashes: number;
    do {
      this.#at = this.#text.indexOf('"', this.#at + 1);
      backslashes = 0;
      while (this.#text.charCodeAt(this.#at - backslashes - 1) === backslash) backslashes++;
    } while (backslashes % 2 === 1);
    this.#at++;
  }
}

/** Returns true if JavaScript writes the number in this way. Converting it is slow, so common cases avoid that. */
function isUsualSpelling(word: string): boolean {
  // A double keeps any 15 digits.
  if (word.length <= 15 && /^-?[1-9][\d.]*$/.test(word)) return !(word.endsWith('0') && word.includes('.'));
  return word === String(Number(word));
}

function isFields(value: unknown): value is Fields {
  return typeof value === 'object' && value !== null && !Array.isArray(value) && !(value instanceof LosslessNumber);
}

function isSameJson(a: string, b: string): boolean {
  return a === b || isDeepStrictEqual(withSpelling(a, JSON.parse(a)), withSpelling(b, JSON.parse(b)));
}
