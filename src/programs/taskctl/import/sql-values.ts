/** Reads lists and literal values from an SQL dump. */
import { type Cell, quoted } from './row.js';
import type { SqlScanner } from './sql-scanner.js';

export const columnsMax = 1_000;
const depthMax = 20;

/**
 * Reads a comma-separated list up to its closing parenthesis. The callback `entry` reads the start of each entry. The
 * rest of the entry is skipped, such as a column's type, a cast, or the parentheses of `now()`.
 */
export function readList<T>(sql: SqlScanner, entry: (at: number) => T): T[] {
  const entries = [entry(0)];
  for (let depth = 0; ;) {
    const { kind, text } = sql.next();
    if (kind === 'end') sql.failCutOff();
    if (kind === 'string' && depth === 0 && entries.at(-1) instanceof Buffer) {
      sql.fail('a value consists of several strings, so a quote is not escaped: export the file again');
    }
    if (kind !== 'sign') continue;
    if (text === '(') depth++;
    else if (text === ')' && depth-- === 0) return entries;
    else if (text === ',' && depth === 0 && entries.push(entry(entries.length)) > columnsMax) {
      sql.fail(`a table has too many columns: the limit is ${columnsMax}`);
    }
  }
}

/** `depth` is the number of functions around the value. */
export function readValue(sql: SqlScanner, depth = 0): Cell {
  if (depth > depthMax) sql.fail(`a value is nested too deeply: the limit is ${depthMax} levels`);
  const first = readOperand(sql, depth);
  if (sql.dialect !== 'sqlserver' || !(first instanceof Buffer)) return first;
  // Tools write a line break or a long text as N'a' + NCHAR(10) + N'b'.
  const parts: Buffer[] = [first];
  while (sql.accept('+')) {
    const part = readOperand(sql, depth);
    parts.push(part instanceof Buffer ? part : failComputed(sql, '+'));
  }
  return parts.length === 1 ? first : Buffer.concat(parts);
}

function readOperand(sql: SqlScanner, depth: number): Cell {
  let token = sql.next();
  // A character set may precede a string: _binary '…', N'…'.
  if (token.kind === 'word' && /^(?:_\w+|n)$/i.test(token.text)) {
    if (token.text.startsWith('_')) sql.evidence.proves('mysql');
    else sql.evidence.suggests('postgres');
    token = sql.next();
  }
  // Only MySQL reads double quotes as a string.
  if (token.isDoubleQuoted) sql.evidence.suggests('mysql');
  const { kind, text } = token;
  if (kind === 'end') sql.failCutOff();
  if (kind === 'string' || kind === 'name') return bytesOf(text);
  if (text === '-') return `-${sql.next().text}`;
  if (text === '@') failComputed(sql, `@${sql.next().text}`);
  // ODBC's form of a time: {ts '…'}.
  if (text === '{' && sql.next().kind === 'word') return bytesOf(sql.next().text);
  if (kind === 'sign') sql.fail(`a value is missing before ${quoted(text)}: export the file again`);
  const word = text.toLowerCase();
  if (word === 'x') return Buffer.from(sql.next().text, 'hex');
  if (word === 'b') return sql.next().text;
  if (word.startsWith('0x')) return Buffer.from(word.slice(2), 'hex');
  if (word === 'null') return null;
  const isKnown = word === 'decode' || word === 'cast' || sql.dialect === 'sqlserver';
  if (isKnown && sql.accept('(')) return readCall(sql, text, depth + 1);
  return sql.accept('.') ? `${text}.${sql.next().text}` : text;
}

/** Reads the arguments of the function `name`, and returns its result. */
function readCall(sql: SqlScanner, name: string, depth: number): Cell {
  // Such as GETDATE(). The import reads no column that is filled in this way.
  if (sql.accept(')')) return name;
  const word = name.toLowerCase();
  if (word === 'cast') return readList(sql, () => readValue(sql, depth))[0]!;
  if (word === 'convert') {
    const [, value] = readList(sql, (at) => (at === 1 ? readValue(sql, depth) : sql.next().text));
    return value === undefined ? failComputed(sql, name) : value;
  }
  if (!['decode', 'char', 'nchar'].includes(word)) failComputed(sql, name);
  const [data = '', format] = readList(sql, () => sql.next().text);
  if (word === 'decode') return Buffer.from(data, format === 'base64' ? 'base64' : 'hex');
  // The meaning of a higher CHAR depends on the database's code page. A higher NCHAR may be half of a character.
  const code = Number(data);
  return code < (word === 'char' ? 0x80 : 0xd800) ? Buffer.from(String.fromCharCode(code)) : failComputed(sql, name);
}

function failComputed(sql: SqlScanner, by: string): never {
  sql.fail(
    `a value is computed with ${quoted(by)}, and the import executes no SQL: run the script, and export the table`,
  );
}

export function bytesOf(text: string): Buffer {
  return Buffer.from(text, 'latin1');
}
