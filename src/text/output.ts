/** Prints the output of taskctl: tables and lines for people, or one JSON document for programs. */
import { createRequire } from 'node:module';
import type * as StringWidth from 'string-width';
import { withoutTokens } from '../base/secrets.js';
import { jsonPieces, jsonText } from './json.js';
import { pieceLength, textPieces } from './json-writer.js';

export interface Sink {
  /** Writes to standard output. Pass bytes instead of a string to print stored data unchanged. */
  out(text: string | Uint8Array): void;
  err(text: string): void;
  /** Backpressure: if the reader of `out` is behind, returns a promise that resolves when the reader has caught up. */
  room?(): Promise<unknown> | undefined;
}

/**
 * A column of a table. `cell` returns the text of a cell. If `kind` is `prose`, the column holds free text, which is
 * truncated if the terminal is too narrow.
 */
export type Column<T> = readonly [title: string, cell: (item: T) => string | number, kind?: 'prose'];

/** Minimum width of a shortened prose column. */
const proseWidthMin = 12;

export class Output {
  readonly #sink: Sink;
  readonly isJson: boolean;
  /** The width of the terminal; undefined if the output goes to a file or a program. */
  readonly #width: number | undefined;

  constructor(sink: Sink, isJson: boolean, width?: number) {
    this.#sink = sink;
    this.isJson = isJson;
    this.#width = width;
  }

  /**
   * Prints a list. `json` converts an item for JSON output. If there are no items, text mode prints the message in
   * `empty` to standard error.
   */
  list<T>(items: readonly T[], columns: readonly Column<T>[], json: (item: T) => unknown, empty: string): void {
    if (this.isJson) this.#line(listPieces(items.map(json)));
    else if (items.length === 0) this.#sink.err(`${empty}\n`);
    else this.#sink.out(renderTable(items, columns, this.#width));
  }

  /** Like `list`, for plain values: one on each line, without a title. */
  lines(items: readonly string[], empty: string): void {
    if (this.isJson) this.#document(items);
    else if (items.length === 0) this.#sink.err(`${empty}\n`);
    else this.#sink.out(items.map((item) => `${printable(item, ' ')}\n`).join(''));
  }

  /** See `Sink.room`. Commands with unbounded output await this, so that unread output doesn't pile up in memory. */
  room(): Promise<unknown> | undefined {
    return this.#sink.room?.();
  }

  /** Prints `value` as one line of JSON, for commands whose output never ends. */
  jsonLine(value: unknown): void {
    this.#line(jsonPieces(value));
  }

  /**
   * Prints a line of stored data. On a terminal, control characters are replaced. Otherwise the bytes are unchanged.
   */
  bytes(line: Uint8Array): void {
    if (this.#width === undefined) this.#sink.out(Buffer.concat([line, Buffer.from('\n')]));
    else this.#sink.out(`${printable(Buffer.from(line).toString(), '\n', '\t')}\n`);
  }

  /** Prints the fields of one object. The text output omits empty fields. */
  one(fields: Readonly<Record<string, unknown>>): void {
    if (this.isJson) {
      this.#document(fields);
      return;
    }
    const shown = Object.entries(fields).filter(([, value]) => value !== null && value !== undefined && value !== '');
    const width = Math.max(...shown.map(([name]) => name.length));
    for (const [name, value] of shown) {
      this.#line(fieldPieces(name.padEnd(width + 2), value));
    }
  }

  /** Reports a completed action: `sentence` for people, `fields` for programs. */
  done(sentence: string, fields: Readonly<Record<string, unknown>>): void {
    if (this.isJson) this.#document(fields);
    else this.#sink.out(`${printable(sentence, ' ')}\n`);
  }

  /** Prints additional information to standard error. */
  note(message: string): void {
    if (this.isJson) this.#sink.err(`${jsonText({ warning: message })}\n`);
    else this.#sink.err(`taskctl: ${printable(message, ' ')}\n`);
  }

  /** Says that a list may be incomplete, if it has reached its limit. */
  noteLimit(count: number, limit: number): void {
    if (count === limit) this.note(`the list ends at ${limit}, and there may be more: raise --limit`);
  }

  /**
   * Prints how taskctl interpreted a value, so that the user notices a mistake. Does nothing with --json, where the
   * result already includes the value.
   */
  understood(message: string): void {
    if (!this.isJson) this.note(message);
  }

  /** Prints a line of text. Control characters are replaced, because the text can contain stored data. */
  text(text: string): void {
    this.#sink.out(`${printable(text, ' ')}\n`);
  }

  /** Prints `text` unchanged, so that its control sequences reach the terminal. */
  frame(text: string): void {
    this.#sink.out(text);
  }

  failed(code: string, message: string): void {
    if (this.isJson) this.#sink.err(`${jsonText({ error: { code, message } })}\n`);
    else this.#sink.err(`taskctl: ${printable(message, ' ')}\n`);
  }

  #document(value: unknown): void {
    this.#line(jsonPieces(value, 2));
  }

  /** Prints the pieces and a line break. Short output takes one write. */
  #line(pieces: Iterable<string>): void {
    let text = '';
    for (const piece of pieces) {
      text += piece;
      if (text.length < pieceLength) continue;
      this.#sink.out(text);
      text = '';
    }
    this.#sink.out(`${text}\n`);
  }
}

/** Writes an indented JSON array, and parses the payloads of only one item at a time. */
function* listPieces(items: readonly unknown[]): Generator<string> {
  for (const [index, item] of items.entries()) {
    yield index === 0 ? '[\n  ' : ',\n  ';
    for (const piece of jsonPieces(item, 2)) yield piece.replaceAll('\n', '\n  ');
  }
  yield items.length === 0 ? '[]' : '\n]';
}

function* fieldPieces(label: string, value: unknown): Generator<string> {
  yield label;
  if (typeof value !== 'string') yield* jsonPieces(value);
  else for (const piece of textPieces(value)) yield printable(piece, '\n'.padEnd(label.length + 1));
}

/**
 * Renders a table. If the table is wider than `widthMax`, a prose column is shortened. If that is not enough, each item
 * is printed as a block instead, with one line per column.
 */
export function renderTable<T>(
  items: readonly T[],
  columns: readonly Column<T>[],
  widthMax: number = Number.POSITIVE_INFINITY,
): string {
  const rows = items.map((item) => columns.map(([, cell]) => cell(item)));
  const titles = columns.map(([title]) => title);
  const lines = [titles, ...rows.map((row) => row.map((cell) => printable(String(cell), ' ')))];
  const widths = columns.map((_, at) => lines.reduce((width, line) => Math.max(width, stringWidth(line[at]!)), 0));
  const excess = widths.reduce((sum, width) => sum + width + 2, -2) - widthMax;
  if (excess > 0) {
    const prose = columns.findIndex(([, , kind], at) => kind === 'prose' && widths[at]! - excess >= proseWidthMin);
    if (prose === -1) return blocks(titles, lines.slice(1));
    widths[prose]! -= excess;
    for (const line of lines) line[prose] = cut(line[prose]!, widths[prose]!);
  }
  const isNumber = columns.map((_, at) => rows.every((row) => typeof row[at] === 'number'));
  const padded = (text: string, at: number): string => {
    const space = ' '.repeat(widths[at]! - stringWidth(text));
    return isNumber[at] ? space + text : text + space;
  };
  return `${lines.map((line) => line.map(padded).join('  ').trimEnd()).join('\n')}\n`;
}

function blocks(titles: readonly string[], rows: readonly (readonly string[])[]): string {
  const width = Math.max(...titles.map((title) => title.length));
  const block = (row: readonly string[]): string =>
    titles
      .map((title, at) => [title, row[at]!] as const)
      .filter(([, cell]) => cell !== '' && cell !== '-')
      .map(([title, cell]) => `${title.padEnd(width)}  ${cell}\n`)
      .join('');
  return rows.map(block).join('\n');
}

let widthPackage: typeof StringWidth | undefined;

/** The columns that `text` takes in a terminal. Loading string-width is slow, and plain ASCII doesn't need it. */
function stringWidth(text: string): number {
  if (/^[ -~]*$/.test(text)) return text.length;
  widthPackage ??= createRequire(import.meta.url)('string-width') as typeof StringWidth;
  return widthPackage.default(text);
}

/** Shortens `text` to at most `width` columns. */
export function cut(text: string, width: number): string {
  if (stringWidth(text) <= width) return text;
  let shown = '';
  for (const character of text) {
    if (stringWidth(`${shown}${character}…`) > width) break;
    shown += character;
  }
  return `${shown}…`;
}

const colorCode: RegExp = new RegExp(`${String.fromCharCode(27)}\\[[0-9;]*m`, 'g');

/**
 * Replaces the characters that could change the state of a terminal. These are control characters (including the ESC
 * that starts an escape sequence) and characters that change the direction of text. Color codes are removed. Line
 * breaks, including the carriage returns of progress bars, become `lineBreak`. Tabs become `tab`.
 */
export function printable(text: string, lineBreak: string, tab = ' '): string {
  return text
    .replace(colorCode, '')
    .replace(/\r\n?/g, '\n')
    .replace(/[\p{Cc}\u2028-\u202e\u2066-\u2069]/gu, (character) =>
      character === '\n' ? lineBreak : character === '\t' ? tab : '�',
    );
}

/** Prints an error of `taskd COMMAND`. Redacts tokens, because errors may quote a misplaced connection string. */
export function writeError(command: string, message: string): void {
  process.stderr.write(`taskd ${command}: ${printable(withoutTokens(message), ' ')}\n`);
}
