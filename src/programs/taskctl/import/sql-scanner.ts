/** Splits a dump of MySQL, PostgreSQL or SQL Server into tokens, in linear time. */
import { InputError } from '../../../text/input-error.js';
import type { Evidence, SqlDialect } from './sql-dialect.js';

export interface Token {
  /**
   * A `name` is a quoted identifier. A `word` is a keyword, a number or a plain identifier. A `sign` is a single other
   * character, such as `(` or `;`.
   */
  readonly kind: 'word' | 'name' | 'string' | 'sign' | 'end';
  /** The token's bytes as Latin-1 characters, without the surrounding quotes and with escapes resolved. */
  readonly text: string;
  readonly isDoubleQuoted?: boolean;
}

const space = /[ \t\r\n\f\v]*/y;
const restOfLine = /[^\r\n]*/y;
/**
 * The UTF-8 bytes of a no-break space, which is common in text copied from a web page. It is skipped like a space. The
 * pattern `word` never matches the byte 0xC2, so a no-break space ends a word.
 */
const noBreakSpace = '\xc2\xa0';
/** Files that were joined have this between them. */
const byteOrderMark = '\xef\xbb\xbf';
const word = /[\w\xc3-\xff][\w$\x80-\xbf\xc3-\xff]*/y;
const dollarQuote = /\$\w{0,63}\$/y;
const quoteOrEscape = /['"`\\]/g;
/** Matches a semicolon, a cast, or the start of a quote or comment, inside which a semicolon ends no statement. */
const special = /[;'"`#$]|--|::|\/\*/g;
/**
 * SQL Server's statements need no semicolon, so they are found by their keywords. `GO` counts only on its own line. Also
 * matches the start of a quote or comment, and `FROM stdin`, which only PostgreSQL has.
 */
const keywordOrQuote =
  /['"`[]|--|\/\*|(?<![\w@#$])(?:insert|merge|create|identity_insert|from stdin)\b|go(?<=^[ \t\xc2\xa0]*go)(?=[ \t\xc2\xa0\d;]*(?:--|$))/gim;
const routineStart = /(?:create|alter|create\s+or\s+alter)\s+(?:proc|procedure|trigger|function)\b/iy;
const commentEdge = /\/\*|\*\//g;
/** PostgreSQL's literal for binary data. */
const hexLiteral = /'\\x[\da-f]*'/iy;

const mysqlEscapes: Readonly<Record<string, string>> = {
  ...{ 0: '\0', b: '\b', n: '\n', r: '\r', t: '\t', Z: '\x1a' },
  ...{ '%': '\\%', _: '\\_' },
};
const postgresEscapes: Readonly<Record<string, string>> = { b: '\b', f: '\f', n: '\n', r: '\r', t: '\t', v: '\v' };

/** Resolves the escapes of PostgreSQL's COPY format and of its strings of the form E'…'. */
export function postgresText(text: string): string {
  return text.replace(/\\([0-7]{1,3}|x[\da-fA-F]{1,2}|.)/gs, (_, code: string) => {
    if (/^[0-7]/.test(code)) return String.fromCharCode(Number.parseInt(code, 8) & 0xff);
    return code.length > 1 ? String.fromCharCode(Number.parseInt(code.slice(1), 16)) : (postgresEscapes[code] ?? code);
  });
}

export class SqlScanner {
  readonly evidence: Evidence;
  /**
   * Only in MySQL, a backslash in a plain string starts an escape, and `#` a comment. Only in PostgreSQL, `$$` is a
   * quote. Only in SQL Server, brackets are quotes, and comments nest.
   */
  readonly dialect: SqlDialect;
  readonly #text: string;
  readonly #file: string;
  #at = 0;

  /** `text` is the dump decoded as Latin-1. `file` is used in error messages. */
  constructor(text: string, file: string, dialect: SqlDialect, evidence: Evidence) {
    this.#text = text;
    this.#file = file;
    this.dialect = dialect;
    this.evidence = evidence;
  }

  get position(): number {
    return this.#at;
  }

  /** Throws an error that names the file and the line of `position`. */
  fail(problem: string, position: number = this.#at): never {
    let line = 1;
    for (let at = this.#text.indexOf('\n'); at !== -1 && at < position; at = this.#text.indexOf('\n', at + 1)) line++;
    throw new InputError(`${this.#file}, line ${line}: ${problem}`);
  }

  failCutOff(): never {
    this.fail('the statement has no end, so the file is cut off or is not an SQL dump: export it again');
  }

  next(): Token {
    this.#skipComments();
    const first = this.#text[this.#at];
    if (first === undefined) return { kind: 'end', text: '' };
    if (first === "'" || first === '"' || first === '`') return this.#quotedToken(false);
    if (first === '[' && this.dialect === 'sqlserver') {
      this.evidence.proves('sqlserver');
      return { kind: 'name', text: this.#bracketed() };
    }
    if (this.#text.startsWith('::', this.#at)) this.evidence.proves('postgres');
    const dollarText = first === '$' ? this.#dollarQuoted() : undefined;
    if (dollarText !== undefined) return { kind: 'string', text: dollarText };
    const found = this.#match(word);
    if (found === undefined) return { kind: 'sign', text: this.#text[this.#at++]! };
    const isPrefix = (found === 'E' || found === 'e') && this.#text[this.#at] === "'";
    return isPrefix ? this.#quotedToken(true) : { kind: 'word', text: found };
  }

  /** Consumes the next token if it is the sign or word `expected`. Words are compared case-insensitively. */
  accept(expected: string): boolean {
    const at = this.#at;
    const { kind, text } = this.next();
    if ((kind === 'word' || kind === 'sign') && text.toUpperCase() === expected) return true;
    this.#at = at;
    return false;
  }

  /** Like `accept`, but consumes nothing. */
  isNext(expected: string): boolean {
    const at = this.#at;
    const isFound = this.accept(expected);
    this.#at = at;
    return isFound;
  }

  /** Returns the rest of the line, or undefined at the end of the file. */
  line(): string | undefined {
    if (this.#at >= this.#text.length) return undefined;
    const line = this.#match(restOfLine);
    this.#at += this.#text.startsWith('\r\n', this.#at) ? 2 : 1;
    return line;
  }

  /**
   * Skips past the semicolon that ends the statement. For speed, this method creates no tokens. Speed matters here
   * because most of a typical dump consists of log tables, which the import skips.
   */
  skipStatement(): void {
    for (;;) {
      special.lastIndex = this.#at;
      const found = special.exec(this.#text);
      if (found === null) this.failCutOff();
      const [sign] = found;
      const before = this.#text.slice(Math.max(0, found.index - 2), found.index);
      this.#at = found.index;
      if (sign === "'" || sign === '"' || sign === '`') this.#skipQuoted(sign === "'" && /^\W[eE]$/.test(before));
      else {
        if (sign === '::') this.evidence.proves('postgres');
        if (sign === '$' && !/\w$/.test(before)) this.#dollarQuoted();
        else this.#skipComments();
        if (this.#at === found.index) this.#at++;
        if (sign === ';') return;
      }
    }
  }

  /** For SQL Server: skips past the next keyword of `keywordOrQuote`, and returns it in upper case. */
  nextKeyword(): string | undefined {
    for (;;) {
      keywordOrQuote.lastIndex = this.#at;
      const found = keywordOrQuote.exec(this.#text);
      this.#at = found?.index ?? this.#text.length;
      const text = found?.[0].toUpperCase();
      if (text === undefined) return undefined;
      if (text === '`' || text === 'FROM STDIN') {
        const other = text === '`' ? 'mysql' : 'postgres';
        this.evidence.proves(other);
        this.fail(`SQL Server doesn't write ${text}: give --sql-dialect ${other}`);
      }
      if (text === '[') this.#bracketed();
      else if (text === "'" || text === '"') this.#skipQuoted(false);
      else if (text === '--' || text === '/*') this.#skipComments();
      else {
        this.#at += text.length;
        return text;
      }
    }
  }

  /** For SQL Server: true if the definition of a procedure, a trigger or a function begins here. */
  acceptRoutine(): boolean {
    this.#skipComments();
    return this.#match(routineStart) !== undefined;
  }

  #bracketed(): string {
    const start = this.#at + 1;
    this.#skipBehind(']');
    while (this.#text[this.#at] === ']') {
      this.#at++;
      this.#skipBehind(']');
    }
    return this.#text.slice(start, this.#at - 1).replaceAll(']]', ']');
  }

  #match(pattern: RegExp): string | undefined {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#text)?.[0];
    this.#at += found?.length ?? 0;
    return found;
  }

  /** Reads a string of the form `$tag$…$tag$`. Returns undefined if none starts here, and always in other dialects. */
  #dollarQuoted(): string | undefined {
    dollarQuote.lastIndex = this.#at;
    const tag = dollarQuote.exec(this.#text)?.[0];
    if (tag === undefined) return undefined;
    this.evidence.suggests('postgres');
    if (this.dialect !== 'postgres') return undefined;
    this.#at += tag.length;
    const start = this.#at;
    this.#skipBehind(tag);
    return this.#text.slice(start, this.#at - tag.length);
  }

  #skipComments(): void {
    for (;;) {
      this.#match(space);
      const start = this.#text.slice(this.#at, this.#at + 2);
      if (this.#text.startsWith('/*!', this.#at)) this.evidence.suggests('mysql');
      if (start === '/*' && this.dialect === 'sqlserver') this.#skipNestedComment();
      else if (start === '/*') this.#skipBehind('*/');
      else if (this.#text.startsWith(byteOrderMark, this.#at)) this.#at += byteOrderMark.length;
      else if (start === noBreakSpace) this.#at += 2;
      else if (start === '--' || (start[0] === '#' && this.dialect === 'mysql')) this.line();
      else return;
    }
  }

  #skipNestedComment(): void {
    commentEdge.lastIndex = this.#at + 2;
    for (let depth = 1; depth > 0;) depth += (commentEdge.exec(this.#text) ?? this.failCutOff())[0] === '/*' ? 1 : -1;
    this.#at = commentEdge.lastIndex;
  }

  #skipBehind(end: string): void {
    const at = this.#text.indexOf(end, this.#at);
    if (at === -1) this.failCutOff();
    this.#at = at + end.length;
  }

  #skipQuoted(hasPrefixE: boolean): void {
    const quote = this.#text[this.#at];
    const hasEscapes = hasPrefixE || (this.dialect === 'mysql' && quote !== '`');
    hexLiteral.lastIndex = this.#at;
    if (quote === '`') this.evidence.proves('mysql');
    else if (hasPrefixE) this.evidence.proves('postgres');
    else if (hexLiteral.test(this.#text)) this.evidence.suggests('postgres');
    quoteOrEscape.lastIndex = this.#at + 1;
    while (quoteOrEscape.test(this.#text)) {
      const behind = quoteOrEscape.lastIndex;
      const sign = this.#text[behind - 1];
      if (sign === quote && this.#text[behind] !== quote) {
        this.#at = behind;
        return;
      }
      if (sign === quote || (sign === '\\' && hasEscapes)) quoteOrEscape.lastIndex++;
    }
    this.failCutOff();
  }

  #quotedToken(hasPrefixE: boolean): Token {
    const start = this.#at;
    const quote = this.#text[start]!;
    this.#skipQuoted(hasPrefixE);
    const raw = this.#text.slice(start + 1, this.#at - 1);
    if (hasPrefixE)
      return { kind: 'string', text: postgresText(raw.replace(/\\.|''/gs, (each) => (each === "''" ? "'" : each))) };
    const escapes = quote === "'" ? /\\(.)|''/gs : /\\(.)|""/gs;
    const text =
      this.dialect !== 'mysql' || quote === '`'
        ? raw.replaceAll(quote + quote, quote)
        : raw.replace(escapes, (_, code: string = quote) => mysqlEscapes[code] ?? code);
    return { kind: quote === "'" ? 'string' : 'name', text, isDoubleQuoted: quote === '"' };
  }
}
