/** Checks JSON and finds its values without building them. Parsed, 64 MiB of `[{},{},…]` would take gigabytes. */

import { setImmediate } from 'node:timers/promises';
import { integerDigitsMax } from '../base/limits.js';
import type { Sliced } from '../base/sliced.js';
import { usualDigitsMax } from '../model/values/exact-json.js';

/** Lets the event loop run at each pause. A scheduler in this process would lose its shards if it stood still. */
export async function inSlices<T>(scan: Sliced<T>): Promise<T> {
  let step = scan.next();
  for (; !step.done; step = scan.next()) await setImmediate();
  return step.value;
}

/** Finds out whether `bytes` are one JSON value. Doesn't check UTF-8, or anything after a value that is too deep. */
export function scanJson(bytes: Buffer, depthMax?: number): Sliced<Validity> {
  return new JsonScanner(bytes, depthMax).validity();
}

type Validity = 'valid' | 'invalid' | 'too deep';

/** What a scan has seen in a value. If a field is false, the pass that would deal with it can be left out. */
export interface Findings {
  /** There may be whitespace between tokens. */
  readonly hasSpace: boolean;
  /** A string may have `\u` or `\/`, for which there may be a shorter spelling. */
  readonly hasEscapes: boolean;
  /** An object may have a key twice, or the nesting may be too deep for a recursive parser. Only parsing can tell. */
  readonly isDoubtful: boolean;
  /** An integer has more than `integerDigitsMax` digits. */
  readonly hasLongInteger: boolean;
  /** An integer has more than `usualDigitsMax` digits. */
  readonly hasWideInteger: boolean;
}

const sliceBytes = 256 * 1024;
/** Any parser copes with this depth. */
const safeDepthMax = 100;
/** Limits the memory for the keys of open objects. */
const keyHashesMax = 100_000;
/** Up to this many keys are compared in pairs, which is faster than a set. */
const pairedKeysMax = 16;
const codeOf = (character: string): number => character.charCodeAt(0);
const quote = 0x22;
const plus = 0x2b;
const comma = 0x2c;
const minus = 0x2d;
const dot = 0x2e;
const zero = 0x30;
const colon = 0x3a;
const upperE = 0x45;
const openBracket = 0x5b;
const backslash = 0x5c;
const lowerE = 0x65;
const openBrace = 0x7b;
/** The distance from an opening bracket or brace to the closing one. */
const toClosing = 2;
const escapes = new Set([...'"\\/bfnrt'].map(codeOf));
const hexDigits = new Set([...'0123456789abcdefABCDEF'].map(codeOf));
const words = new Map(['true', 'false', 'null'].map((word) => [codeOf(word), [...word].map(codeOf)]));

/** The methods throw a `SyntaxError`, or a `RangeError` for nesting that is too deep. They don't check UTF-8. */
export class JsonScanner {
  at = 0;
  /** The number of members of arrays and objects before `at`. */
  members = 0;
  #pauseAt = sliceBytes;
  /** The latest offsets with a reason for each of the `Findings`. */
  #spaceAt = -1;
  #escapeAt = -1;
  #doubtAt = -1;
  #longIntegerAt = -1;
  #wideIntegerAt = -1;
  /** The hashes of the keys of all open objects, up to `#keyCount`. */
  readonly #keyHashes: number[] = [];
  #keyCount = 0;
  /** For each open object: where its hashes begin. */
  readonly #firstKeys: number[] = [];
  readonly #bytes: Buffer;
  readonly #depthMax: number;

  constructor(bytes: Buffer, depthMax = 10_000) {
    this.#depthMax = depthMax;
    this.#bytes = bytes;
  }

  /** Skips whitespace, and returns the byte after it. */
  peek(): number | undefined {
    const code = this.#bytes[this.at];
    return code! > 0x20 ? code : this.#skipSpace();
  }

  #skipSpace(): number | undefined {
    let code = this.#bytes[this.at];
    while (code === 0x20 || code === 0x0a || code === 0x0d || code === 0x09) {
      this.#spaceAt = this.at;
      code = this.#bytes[++this.at];
    }
    return code;
  }

  /** Scans all bytes. See `scanJson`. */
  *validity(): Sliced<Validity> {
    try {
      yield* this.skipValue();
      this.end();
      return 'valid';
    } catch (error) {
      return error instanceof RangeError ? 'too deep' : 'invalid';
    }
  }

  /** Describes the bytes from `start` up to `at`, which must be whole values. */
  findings(start = 0): Findings {
    return {
      hasSpace: this.#spaceAt >= start,
      hasEscapes: this.#escapeAt >= start,
      isDoubtful: this.#doubtAt >= start,
      hasLongInteger: this.#longIntegerAt >= start,
      hasWideInteger: this.#wideIntegerAt >= start,
    };
  }

  *skipValue(): Sliced {
    const open: number[] = [];
    while (!this.#skipSlice(open)) {
      yield;
      this.#pauseAt = this.at + sliceBytes;
    }
  }

  /** Returns false at a pause. `open` has the brackets, braces and the quote that are not closed yet. */
  #skipSlice(open: number[]): boolean {
    let isInString = open.at(-1) === quote;
    if (isInString) open.pop();
    do {
      if (this.at >= this.#pauseAt) return false;
      const code = isInString ? quote : this.peek();
      let hasMember = false;
      if (code === openBrace || code === openBracket) {
        hasMember = this.#enter(code);
        if (hasMember && open.push(code) > this.#depthMax) throw new RangeError('the JSON is nested too deeply');
        if (open.length > safeDepthMax) this.#doubtAt = this.at;
      } else if (code === quote) {
        isInString = !this.#skipString(this.#pauseAt);
        if (isInString) {
          open.push(quote);
          return false;
        }
      } else if (code! > openBracket) this.#skipWord(code!);
      else this.#skipNumber();
      while (!hasMember && open.length > 0) {
        hasMember = this.#hasNext(open[open.length - 1]!);
        if (!hasMember) open.pop();
      }
      if (hasMember && open[open.length - 1] === openBrace) this.#skipKey();
    } while (open.length > 0);
    return true;
  }

  /** Moves past the next value. If it is an array or an object, `visit` must move past each of its members. */
  *eachMember(visit: (key: string | number) => Sliced): Sliced {
    const code = this.peek();
    if (code !== openBrace && code !== openBracket) yield* this.skipValue();
    else {
      for (let index = 0, more = this.#enter(code); more; more = this.#hasNext(code)) {
        yield* visit(
          code === openBracket ? index++ : JSON.parse(this.#bytes.toString('utf8', this.at, this.#skipKey())),
        );
      }
    }
  }

  end(): void {
    if (this.at < this.#bytes.length && this.peek() !== undefined) this.#fail('the end');
  }

  /** Returns false for an empty array or object. */
  #enter(opening: number): boolean {
    this.at++;
    this.peek();
    if (this.#take(opening + toClosing)) return false;
    if (opening === openBrace) this.#firstKeys.push(this.#keyCount);
    return true;
  }

  #hasNext(opening: number): boolean {
    this.members++;
    this.peek();
    if (this.#take(comma)) return true;
    if (!this.#take(opening + toClosing)) this.#fail(`',' or '${String.fromCharCode(opening + toClosing)}'`);
    if (opening === openBrace) this.#closeObject();
    return false;
  }

  #closeObject(): void {
    const first = this.#firstKeys.pop()!;
    if (hasRepeats(this.#keyHashes, first, this.#keyCount)) this.#doubtAt = this.at - 1;
    this.#keyCount = first;
  }

  /** Returns the offset of the colon. */
  #skipKey(): number {
    if (this.peek() !== quote) this.#fail('a key in double quotes');
    const bytes = this.#bytes;
    let at = this.at + 1;
    let hash = 0;
    for (let code = bytes[at]!; code >= 0x20 && code !== quote && code !== backslash; code = bytes[++at]!) {
      hash = Math.imul(hash ^ code, 0x01000193);
    }
    if (bytes[at] === quote && this.#keyCount < keyHashesMax) {
      this.#keyHashes[this.#keyCount++] = hash >> 1;
      this.at = at + 1;
    } else {
      // With escapes, equal keys can have different bytes.
      this.#doubtAt = this.at;
      this.#skipString(bytes.length);
    }
    if (this.peek() !== colon) this.#fail("':'");
    return this.at++;
  }

  /** Continues a string after the byte at `at`. Returns false if it pauses before the closing quote. */
  #skipString(pauseAt: number): boolean {
    const bytes = this.#bytes;
    while (this.at < pauseAt) {
      let at = this.at;
      let isOrdinary: boolean;
      do {
        const code = bytes[++at]!;
        isOrdinary = code >= 0x20 && code !== quote && code !== backslash;
      } while (isOrdinary && at < pauseAt);
      this.at = at;
      if (isOrdinary) break;
      if (this.#take(quote)) return true;
      if (!this.#take(backslash)) this.#fail("the string's closing quote");
      if (bytes[this.at] === codeOf('u') || bytes[this.at] === codeOf('/')) this.#escapeAt = this.at;
      if (escapes.has(bytes[this.at]!)) continue;
      if (bytes[this.at] !== codeOf('u')) this.#fail('an escape such as \\n');
      for (let i = 0; i < 4; i++) if (!hexDigits.has(bytes[++this.at]!)) this.#fail('a hexadecimal digit');
    }
    return false;
  }

  #skipWord(first: number): void {
    for (const code of words.get(first) ?? this.#fail('a value')) if (!this.#take(code)) this.#fail('a value');
  }

  #skipNumber(): void {
    const bytes = this.#bytes;
    let at = this.at;
    if (bytes[at] === minus) at++;
    const start = at;
    at = bytes[at] === zero ? at + 1 : this.#afterDigits(at, 'a value');
    const integerEnd = at;
    if (bytes[at] === dot) at = this.#afterDigits(at + 1, 'a digit');
    if (bytes[at] === lowerE || bytes[at] === upperE) {
      at++;
      at = this.#afterDigits(bytes[at] === minus || bytes[at] === plus ? at + 1 : at, 'a digit');
    }
    if (at - start > usualDigitsMax && at === integerEnd) {
      this.#wideIntegerAt = start;
      if (at - start > integerDigitsMax) this.#longIntegerAt = start;
    }
    this.at = at;
  }

  #afterDigits(start: number, expected: string): number {
    const bytes = this.#bytes;
    let at = start;
    while (at < bytes.length && bytes[at]! >= zero && bytes[at]! <= zero + 9) at++;
    if (at > start) return at;
    this.at = at;
    return this.#fail(expected);
  }

  #take(code: number): boolean {
    if (this.#bytes[this.at] !== code) return false;
    this.at++;
    return true;
  }

  #fail(expected: string): never {
    throw new SyntaxError(`expected ${expected} at position ${this.at}`);
  }
}

function hasRepeats(numbers: readonly number[], from: number, to: number): boolean {
  if (to - from > pairedKeysMax) return new Set(numbers.slice(from, to)).size < to - from;
  for (let i = from + 1; i < to; i++) for (let j = from; j < i; j++) if (numbers[i] === numbers[j]) return true;
  return false;
}
