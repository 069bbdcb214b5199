/** Recognizes the format of another scheduler's export: SQL, JSON or XML. */
import { refuseBinaryFormat, refuseTextFormat } from '../../../text/file-formats.js';
import { InputError } from '../../../text/input-error.js';
import { foreignValue } from '../../../text/json.js';
import { tooDeep } from '../../../text/json-numbers.js';
import { decodeText, encodingOf } from '../../../text/text-file.js';
import { isObject, Row } from './row.js';
import type { SqlDialect, Tables } from './sql-dialect.js';
import { readDump, rowsMax } from './sql-dump.js';
import { refuseWrapped, unwrapped } from './wrapping.js';
import { readXml, type XmlElement } from './xml.js';

export const dumpBytesMax: number = 256 * 1024 * 1024;
/**
 * Maximum size of a JSON or XML export. It is lower than the limit for SQL dumps. A dump can be large because it
 * includes execution logs, which JSON and XML exports don't. Parsing JSON or XML also needs much more memory.
 */
export const documentBytesMax: number = 16 * 1024 * 1024;

/** The first bytes of gzip, zip and the custom format of pg_dump. */
const archiveStarts = ['\x1f\x8b', 'PK\x03', 'PGDMP'];
const archive = 'an archive: unpack it, or convert it with pg_restore --file';
const formats = 'export the tables as an SQL dump';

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

export type ExportFile =
  | { readonly format: 'SQL'; readonly tables: Tables }
  | { readonly format: 'JSON'; readonly rows: readonly Row[]; readonly total: number }
  | { readonly format: 'XML'; readonly root: XmlElement };

/**
 * Detects the format of an export, and parses it. From an SQL dump, reads only the tables whose names match `wanted`.
 * Several files must all be JSON, and their rows are joined.
 */
export function readExport(files: readonly InputFile[], options: ExportOptions, wanted: RegExp): ExportFile {
  let rows: readonly Row[] = [];
  let total = 0;
  for (const each of files) {
    const source = readOneFile(each, options.sqlDialect, wanted);
    if (files.length === 1) return source;
    if (source.format !== 'JSON') throw new InputError(`${each.name} is not JSON: import it alone`);
    rows = rows.concat(source.rows);
    total = Math.max(total, source.total);
    if (rows.length > rowsMax) throw new InputError(`the files have too many jobs: the limit is ${rowsMax}`);
  }
  return { format: 'JSON', rows, total };
}

function readOneFile({ name: file, bytes }: InputFile, sqlDialect: SqlDialect | undefined, wanted: RegExp): ExportFile {
  if (archiveStarts.some((start) => bytes.toString('latin1', 0, start.length) === start)) {
    const what = bytes.includes('xl/workbook') ? `an Excel workbook, which is not supported: ${formats}` : archive;
    throw new InputError(`${file} is ${what}`);
  }
  refuseBinaryFormat(bytes, file);
  // An SQL dump can have binary columns, so don't decode it as UTF-8. Read it as Latin-1, which keeps every byte. A
  // file in another encoding is first converted to UTF-8 bytes.
  const utf8 = encodingOf(bytes) === 'utf-8' ? bytes : Buffer.from(decodeText(bytes, file));
  const text = unwrapped(utf8.toString('latin1').replace(/^\xef\xbb\xbf/, ''), file);
  const first = /\S/.exec(text)?.[0];
  if (first === undefined) throw new InputError(`${file} is empty: export the jobs again`);
  const refuseFormat = (): void => {
    refuseWrapped(text, file);
    refuseTextFormat(text, file, formats, ['XML', 'a JSON object']);
  };
  try {
    if ('<[{'.includes(first)) return readDocument(Buffer.from(text, 'latin1'), file, first);
    const tables = readDump(withOriginalLineBreaks(text), file, wanted, sqlDialect);
    if (tables.size > 0) return { format: 'SQL', tables };
  } catch (error) {
    refuseFormat();
    throw error;
  }
  refuseFormat();
  return { format: 'SQL', tables: new Map() };
}

/** `first` is the first character that is not a space. */
function readDocument(utf8: Buffer, file: string, first: string): ExportFile {
  if (utf8.length > documentBytesMax) {
    throw new InputError(`${file} is too large: the limit for JSON and XML is ${documentBytesMax} bytes`);
  }
  const decoded = decodeText(utf8, file);
  return first === '<' ? { format: 'XML', root: readXml(decoded, file) } : readJson(decoded, file);
}

/**
 * If all line breaks of a dump are CRLF, or all are CR, a Windows shell or an editor has converted them, also inside
 * values. This function undoes that. In any other dump, a CR inside a value is data.
 */
function withOriginalLineBreaks(text: string): string {
  if (!text.includes(';\r') || /(?<!\r)\n/.test(text)) return text;
  return text.replaceAll(text.includes('\n') ? '\r\n' : '\r', '\n');
}

/** Accepts one job, an array of jobs, or an admin API response that has either of these in its `data` field. */
function readJson(text: string, file: string): ExportFile {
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
    return { format: 'JSON', rows: jobs.map(Row.ofJson), total };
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
