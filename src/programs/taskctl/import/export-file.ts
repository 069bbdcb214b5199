/** Recognizes the format of another scheduler's export: SQL, JSON or XML. */
import { isUtf8 } from 'node:buffer';
import { encodingOf } from '../../../text/encoding.js';
import { InputError } from '../../../text/input-error.js';
import { foreignValue } from '../../../text/json.js';
import { tooDeep } from '../../../text/json-numbers.js';
import { decodeText, notText } from '../../../text/text-file.js';
import { unwrapped } from '../wrapping.js';
import { isObject, Row } from './row.js';
import type { SqlDialect, Tables } from './sql-dialect.js';
import { type DumpFile, readDump, rowsMax } from './sql-dump.js';
import { readXml, type XmlElement } from './xml.js';

export const dumpBytesMax: number = 256 * 1024 * 1024;
/**
 * Maximum size of a JSON or XML export. It is lower than the limit for SQL dumps. A dump can be large because it
 * includes execution logs, which JSON and XML exports don't. Parsing JSON or XML also needs much more memory.
 */
export const documentBytesMax: number = 16 * 1024 * 1024;

/** A dump may have NUL in a binary column. Only an archive or another binary file has it this early. */
const textHeadBytes = 128;

export interface ExportOptions {
  /** The name of the imported file, for use in messages. Several files are named as `a.json + b.json`. */
  readonly file: string;
  /** Default: the dialect is detected. */
  readonly sqlDialect?: SqlDialect | undefined;
}

export interface InputFile {
  readonly name: string;
  readonly bytes: Buffer;
}

export interface XmlFile {
  readonly name: string;
  readonly root: XmlElement;
}

export type ExportFile =
  | { readonly format: 'SQL'; readonly tables: Tables }
  | { readonly format: 'JSON'; readonly rows: readonly Row[]; readonly total: number }
  | { readonly format: 'XML'; readonly files: readonly XmlFile[] };

interface TextFile extends DumpFile {
  /** Undefined if the file is empty. */
  readonly format: ExportFile['format'] | undefined;
}

/**
 * Detects the format of an export, and parses it. From an SQL dump, reads only the tables whose names match `wanted`.
 * Several files must have the same format, and are read as one export.
 */
export function readExport(files: readonly InputFile[], options: ExportOptions, wanted: RegExp): ExportFile {
  const texts = files.map(textOf);
  const first = texts.find(({ format }) => format !== undefined) ?? texts[0]!;
  for (const { name, format } of texts) {
    // A tool that writes a file for each table leaves that of an empty table empty.
    if (format === undefined && first.format !== 'SQL') throw new InputError(`${name} is empty: export the jobs again`);
    if (format === undefined || format === first.format) continue;
    throw new InputError(`${first.name} is ${first.format}, but ${name} is ${format}: import each format by itself`);
  }
  if (first.format === 'SQL') {
    const dumps = texts.map((each) => ({ ...each, text: withOriginalLineBreaks(each.text) }));
    return { format: 'SQL', tables: readDump(dumps, wanted, options.sqlDialect) };
  }
  if (first.format === 'XML')
    return { format: 'XML', files: texts.map((each) => ({ name: each.name, root: readDocument(each, readXml) })) };
  let rows: readonly Row[] = [];
  let total = 0;
  for (const each of texts) {
    const page = readDocument(each, readJson);
    rows = rows.concat(page.rows);
    total = Math.max(total, page.total);
    if (rows.length > rowsMax) throw new InputError(`the files have too many jobs: the limit is ${rowsMax}`);
  }
  return { format: 'JSON', rows, total };
}

function textOf({ name, bytes }: InputFile): TextFile {
  // An SQL dump can have binary columns, so don't decode it as UTF-8. Read it as Latin-1, which keeps every byte. A
  // file in another encoding is first converted to UTF-8 bytes.
  const decoded = encodingOf(bytes) === 'utf-8' ? inDeclaredEncoding(bytes) : decodeText(bytes, name);
  const utf8 = decoded === undefined ? bytes : Buffer.from(decoded);
  if (utf8.subarray(0, textHeadBytes).includes(0)) throw notText(name);
  const text = unwrapped(utf8.toString('latin1').replace(/^\xef\xbb\xbf/, ''), name);
  const first = /\S/.exec(text)?.[0];
  const format = first === undefined ? undefined : first === '<' ? 'XML' : '[{'.includes(first) ? 'JSON' : 'SQL';
  return { name, text, format };
}

/** Decodes XML that is not UTF-8 and declares its encoding, such as GBK. Returns undefined for any other file. */
function inDeclaredEncoding(bytes: Buffer): string | undefined {
  const label = /^<\?xml\s[^>]*encoding=["']([\w-]+)/.exec(bytes.toString('latin1', 0, 200))?.[1];
  if (label === undefined || /^utf/i.test(label) || isUtf8(bytes)) return undefined;
  try {
    return new TextDecoder(label, { fatal: true }).decode(bytes);
  } catch {
    return undefined;
  }
}

function readDocument<T>({ name, text }: TextFile, parse: (text: string, file: string) => T): T {
  if (text.length > documentBytesMax) {
    throw new InputError(`${name} is too large: the limit for JSON and XML is ${documentBytesMax} bytes`);
  }
  return parse(decodeText(Buffer.from(text, 'latin1'), name), name);
}

/**
 * If all line breaks of a dump are CRLF, or all are CR, a Windows shell or an editor has converted them, also inside
 * values. This function undoes that. In any other dump, a CR inside a value is data.
 */
function withOriginalLineBreaks(text: string): string {
  if (!/[;)]\r/.test(text) || /(?<!\r)\n/.test(text)) return text;
  return text.replaceAll(text.includes('\n') ? '\r\n' : '\r', '\n');
}

/** Accepts one job, an array of jobs, or an admin API response that has either of these in its `data` field. */
function readJson(text: string, file: string): { rows: Row[]; total: number } {
  try {
    let value = foreignValue(text);
    let total = 0;
    while (isObject(value) && 'data' in value) {
      total = Number(String(value['recordsFiltered'] ?? value['total'] ?? value['totalItems'] ?? total));
      value = value['data'];
    }
    const jobs: unknown[] = Array.isArray(value) ? value : [value];
    if (jobs.length > rowsMax) throw new InputError(`${file} has too many jobs: the limit is ${rowsMax}`);
    if (!jobs.every(isObject)) throw new InputError(`${file} has no list of jobs: log in, and export again`);
    return { rows: jobs.map(Row.ofJson), total };
  } catch (error) {
    if (error instanceof RangeError) throw new InputError(`${file} ${tooDeep}`);
    if (!(error instanceof SyntaxError)) throw error;
    throw new InputError(`${file} is not valid JSON (${error.message}): export it again`);
  }
}

/** Indexes the rows by `id`. Throws if an id occurs twice. */
export function byId(rows: readonly Row[] | undefined, file: string): Map<string, Row> {
  const found = new Map<string, Row>();
  for (const [at, row] of (rows ?? []).entries()) {
    // Fall back to the row number, because PowerJob omits the id from an exported job. The # sets it apart from ids.
    const id = row.word('id') || `#${at + 1}`;
    if (found.has(id)) {
      throw new InputError(`${file} has two rows with the id ${id}: export each job once, from one database`);
    }
    found.set(id, row);
  }
  return found;
}
