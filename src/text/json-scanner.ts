/** Checks JSON and finds its values without building them. Parsed, 64 MiB of `[{},{},…]` would take gigabytes. */

const depthMax = 10_000;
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
  readonly #bytes: Buffer;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  /** Skips whitespace, and returns the byte after it. */
  peek(): number | undefined {
    let code = this.#bytes[this.at];
    while (code === 0x20 || code === 0x0a || code === 0x0d || code === 0x09) code = this.#bytes[++this.at];
    return code;
  }

  skipValue(): void {
    const open: number[] = [];
    do {
      const code = this.peek();
      let hasMember = false;
      if (code === openBrace || code === openBracket) {
        hasMember = this.#enter(code);
        if (hasMember && open.push(code) > depthMax) throw new RangeError('the JSON is nested too deeply');
      } else if (code === quote) this.#skipString();
      else if (code! > openBracket) this.#skipWord(code!);
      else this.#skipNumber();
      while (!hasMember && open.length > 0) {
        hasMember = this.#hasNext(open[open.length - 1]!);
        if (!hasMember) open.pop();
      }
      if (hasMember && open[open.length - 1] === openBrace) this.#skipKey();
    } while (open.length > 0);
  }

  /** Moves past the next value. If it is an array or an object, `visit` must move past each of its members. */
  eachMember(visit: (key: string | number) => void): void {
    const code = this.peek();
    if (code !== openBrace && code !== openBracket) this.skipValue();
    else {
      for (let index = 0, more = this.#enter(code); more; more = this.#hasNext(code)) {
        visit(code === openBracket ? index++ : JSON.parse(this.#bytes.toString('utf8', this.at, this.#skipKey())));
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
    this.peek();
    if (this.#take(opening + toClosing)) return false;
    return this.#take(comma) || this.#fail(`',' or '${String.fromCharCode(opening + toClosing)}'`);
  }

  /** Returns the offset of the colon. */
  #skipKey(): number {
    if (this.peek() !== quote) this.#fail('a key in double quotes');
    this.#skipString();
    if (this.peek() !== codeOf(':')) this.#fail("':'");
    return this.at++;
  }

  #skipString(): void {
    const bytes = this.#bytes;
    for (;;) {
      let at = this.at;
      let code: number;
      do code = bytes[++at]!;
      while (code >= 0x20 && code !== quote && code !== backslash);
      this.at = at;
      if (this.#take(quote)) return;
      if (!this.#take(backslash)) this.#fail("the string's closing quote");
      if (escapes.has(bytes[this.at]!)) continue;
      if (bytes[this.at] !== codeOf('u')) this.#fail('an escape such as \\n');
      for (let i = 0; i < 4; i++) if (!hexDigits.has(bytes[++this.at]!)) this.#fail('a hexadecimal digit');
    }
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
