/** Checks JSON and finds its values without building them. Parsed, 64 MiB of `[{},{},…]` would take gigabytes. */

import { setImmediate } from 'node:timers/promises';
import type { Sliced } from '../base/sliced.js';

/** Lets the event loop run at each pause. A scheduler in this process would lose its shards if it stood still. */
export async function inSlices<T>(scan: Sliced<T>): Promise<T> {
  let step = scan.next();
  for (; !step.done; step = scan.next()) await setImmediate();
  return step.value;
}

/** Finds out whether `bytes` are one JSON value. Doesn't check UTF-8, or anything after a value that is too deep. */
export function* scanJson(bytes: Buffer, depthMax?: number): Sliced<'valid' | 'invalid' | 'too deep'> {
  try {
    const scanner = new JsonScanner(bytes, depthMax);
    yield* scanner.skipValue();
    scanner.end();
    return 'valid';
  } catch (error) {
    return error instanceof RangeError ? 'too deep' : 'invalid';
  }
}

const sliceBytes = 256 * 1024;
const codeOf = (character: string): number => character.charCodeAt(0);
const quote = 0x22;
const comma = 0x2c;
const minus = 0x2d;
const zero = 0x30;
const openBracket = 0x5b;
const backslash = 0x5c;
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
  readonly #bytes: Buffer;
  readonly #depthMax: number;

  constructor(bytes: Buffer, depthMax = 10_000) {
    this.#depthMax = depthMax;
    this.#bytes = bytes;
  }

  /** Skips whitespace, and returns the byte after it. */
  peek(): number | undefined {
    let code = this.#bytes[this.at];
    while (code === 0x20 || code === 0x0a || code === 0x0d || code === 0x09) code = this.#bytes[++this.at];
    return code;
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
    if (this.peek() !== undefined) this.#fail('the end');
  }

  /** Returns false for an empty array or object. */
  #enter(opening: number): boolean {
    this.at++;
    this.peek();
    return !this.#take(opening + toClosing);
  }

  #hasNext(opening: number): boolean {
    this.members++;
    this.peek();
    if (this.#take(opening + toClosing)) return false;
    return this.#take(comma) || this.#fail(`',' or '${String.fromCharCode(opening + toClosing)}'`);
  }

  /** Returns the offset of the colon. */
  #skipKey(): number {
    if (this.peek() !== quote) this.#fail('a key in double quotes');
    this.#skipString(this.#bytes.length);
    if (this.peek() !== codeOf(':')) this.#fail("':'");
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
    this.#take(minus);
    if (!this.#take(zero)) this.#skipDigits('a value');
    if (this.#take(codeOf('.'))) this.#skipDigits('a digit');
    if (!this.#take(codeOf('e')) && !this.#take(codeOf('E'))) return;
    if (!this.#take(minus)) this.#take(codeOf('+'));
    this.#skipDigits('a digit');
  }

  #skipDigits(expected: string): void {
    const start = this.at;
    while (this.#bytes[this.at]! >= zero && this.#bytes[this.at]! <= zero + 9) this.at++;
    if (this.at === start) this.#fail(expected);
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
