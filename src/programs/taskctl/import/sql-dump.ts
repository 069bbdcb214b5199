/** Reads the rows of some tables from an SQL dump. It executes nothing, and skips all other statements. */
import { InputError } from '../../../text/input-error.js';
import { LargeObjects } from './large-objects.js';
import { type Cell, quoted, Row } from './row.js';
import { chooseReading, dialectInHeader, Evidence, type Reading, type SqlDialect, type Tables } from './sql-dialect.js';
import { postgresText, SqlScanner } from './sql-scanner.js';
import { bytesOf, columnsMax, readList, readValue } from './sql-values.js';

/** Maximum number of rows in each table that is read. */
export const rowsMax = 100_000;

/** Keywords that start a constraint or an index in CREATE TABLE, rather than a column. */
const constraints = /^(?:primary|unique|key|index|constraint|foreign|check|fulltext|spatial)$/i;
/** Tokens that start a statement or a comment only in MySQL. */
const mysqlStarts = ['#', 'DELIMITER', 'REPLACE', 'UNLOCK'];
/** What an INSERT can have instead of VALUES. */
const otherSources = ['SELECT', 'SET', 'EXEC', 'EXECUTE', 'FROM'];
/** The start of a line that only SQL has: a comment, or a statement that dumps contain. */
const sqlLine =
  /^[ \t]*(?:\/\*|(?:--|#|alter|commit|copy|create|drop|go|insert|(?:un)?lock|replace|select|set|use)[\s;])/im;
const onlyValues = 'the import reads only INSERT … VALUES, so run the script, and export the table';

export interface DumpFile {
  readonly name: string;
  /** The file decoded as Latin-1: one character for each byte. */
  readonly text: string;
}

/**
 * Reads the tables whose names match `wanted`. The files are parts of one dump, and their order doesn't matter.
 *
 * If neither `stated` nor a header gives the dialect, the dump is read in each. A search for typical syntax would not be
 * enough, because the dialect determines where strings and comments end.
 */
export function readDump(given: readonly DumpFile[], wanted: RegExp, stated?: SqlDialect): Tables {
  const files = [...given].sort((a, b) => Number(a.name > b.name) - Number(a.name < b.name));
  const names = files.map(({ name }) => name).join(' + ');
  const known = new Set(stated === undefined ? files.flatMap(({ text }) => dialectInHeader(text) ?? []) : [stated]);
  if (known.size > 1) throw new InputError(`${names} are from MySQL and PostgreSQL: import each database by itself`);
  for (const dialect of known) return new DumpReader(dialect, wanted).read(files);
  const attempt = (reader: DumpReader): Reading['result'] => {
    try {
      return reader.read(files);
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      return error;
    }
  };
  // SQL Server's reader skips whatever it doesn't know, so its success alone is no evidence.
  const script = new DumpReader('sqlserver', wanted);
  const tables = attempt(script);
  if (script.evidence.provesOnly('sqlserver')) {
    if (tables instanceof InputError) throw tables;
    return tables;
  }
  const readings = (['mysql', 'postgres'] as const).map((dialect): Reading => {
    const reader = new DumpReader(dialect, wanted);
    return { result: attempt(reader), isContradicted: reader.evidence.contradicts(dialect), end: reader.position };
  });
  return chooseReading(readings, names);
}

/**
 * Finds the table of jobs by the `suffix` of its name, and returns the prefix. For example, the suffix `job_details`
 * and the table `qrtz_job_details` give `qrtz_`. Throws if the dump has no such table, or if several such tables
 * contain rows.
 */
export function prefixOf(tables: Tables, suffix: string, file: string, remedy: string): string {
  const names = [...tables.keys()].filter((name) => name.endsWith(suffix));
  const filled = names.filter((name) => tables.get(name)!.length > 0);
  if (filled.length > 1) {
    throw new InputError(`${file} has jobs in ${filled.join(' and ')}: dump one installation at a time`);
  }
  const name = filled[0] ?? names[0];
  if (name === undefined) throw new InputError(`${file} has no table of jobs: ${remedy}`);
  return name.slice(0, name.length - suffix.length);
}

/** A row without column names, which came before its CREATE TABLE. `sql` and `position` are its place in the dump. */
interface UnnamedRow {
  readonly table: string;
  readonly cells: readonly Cell[];
  readonly row: Row;
  readonly sql: SqlScanner;
  readonly position: number;
}

/** Reads one dump in one dialect. */
class DumpReader {
  readonly evidence = new Evidence();
  readonly #dialect: SqlDialect;
  readonly #wanted: RegExp;
  readonly #tables = new Map<string, Row[]>();
  readonly #columns = new Map<string, string[]>();
  readonly #oidColumns = new Map<string, string[]>();
  readonly #objects = new LargeObjects();
  readonly #unnamed: UnnamedRow[] = [];
  /** The scanner of the current file. */
  #sql!: SqlScanner;
  #hasWantedTable = false;
  /** How much of all files was read. */
  position = 0;

  constructor(dialect: SqlDialect, wanted: RegExp) {
    this.#dialect = dialect;
    this.#wanted = wanted;
  }

  read(files: readonly DumpFile[]): Tables {
    for (const file of files) this.#readFile(file);
    for (const unnamed of this.#unnamed) {
      const { table, sql, position } = unnamed;
      const remedy = 'export the structure too, or INSERT statements with column names';
      const problem = `the order of the columns of ${table} is unknown: ${remedy}`;
      fill(unnamed, this.#columns.get(table) ?? sql.fail(problem, position));
    }
    if (this.#dialect === 'postgres') {
      for (const [table, rows] of this.#tables) this.#objects.resolve(rows, this.#oidColumns.get(table) ?? []);
    }
    return this.#tables;
  }

  #readFile({ name, text }: DumpFile): void {
    this.#sql = new SqlScanner(text, name, this.#dialect, this.evidence);
    this.#hasWantedTable = false;
    try {
      if (this.#dialect === 'sqlserver') this.#readBatches();
      else this.#readStatements();
    } finally {
      this.position += this.#sql.position;
    }
    // Unknown statements are skipped, so a file in another format would be left out in silence.
    if (!this.#hasWantedTable && text.trim() !== '' && !sqlLine.test(text)) {
      throw new InputError(`${name} has no SQL statement: give an SQL dump, or JSON or XML with no text before it`);
    }
  }

  #readStatements(): void {
    const sql = this.#sql;
    for (let token = sql.next(); token.kind !== 'end'; token = sql.next()) {
      const start = token.text.toUpperCase();
      // The statement would be skipped as an unknown one.
      if (start === '\x1b') sql.fail("the file has a terminal's color codes: let the tool write the file itself");
      if (mysqlStarts.includes(start)) sql.evidence.proves('mysql');
      if (start === 'INSERT' || start === 'REPLACE') {
        if (this.#insert()) this.#endInsert();
        else sql.skipStatement();
      } else if (start === 'COPY') this.#copy();
      else if (start === 'SELECT') this.#objects.readSelect(sql);
      // psql's backslash commands and mysql's DELIMITER end at the line break, not at a semicolon.
      else if (start === '\\' || start === 'DELIMITER') sql.line();
      else if (start !== ';') {
        if (start === 'CREATE') this.#create();
        sql.skipStatement();
      }
    }
  }

  /** Reads a script of SQL Server. `GO` ends a batch of statements. A routine's definition lasts until then. */
  #readBatches(): void {
    const sql = this.#sql;
    let isRoutine = sql.acceptRoutine();
    for (let word = sql.nextKeyword(); word !== undefined; word = sql.nextKeyword()) {
      if (word === 'GO' || word === 'IDENTITY_INSERT') sql.evidence.proves('sqlserver');
      if (word === 'GO') {
        sql.line();
        isRoutine = sql.acceptRoutine();
      } else if (isRoutine) continue;
      else if (word === 'CREATE') this.#create();
      else if (word === 'INSERT' && this.#insert() && sql.accept('(')) sql.fail('a comma is missing here: add it');
      else if (word === 'MERGE') {
        sql.accept('INTO');
        const table = this.#table();
        if (table !== undefined) sql.fail(`${table} is filled with MERGE: ${onlyValues}`);
      }
    }
  }

  /** Reads the name of a schema, a table or a column. */
  #name(token = this.#sql.next()): string {
    if (token.isDoubleQuoted) this.#sql.evidence.suggests('postgres');
    return token.text;
  }

  /** Reads the name of a table, and returns it if the table is wanted. */
  #table(): string | undefined {
    const sql = this.#sql;
    if (sql.accept('[')) sql.fail("names in brackets are SQL Server's: give --sql-dialect sqlserver");
    let name = this.#name().toLowerCase();
    // `public` is PostgreSQL's default schema, and `dbo` is SQL Server's. The latter can be omitted, as in `db..table`.
    if (name === 'public') sql.evidence.suggests('postgres');
    while (sql.accept('.')) {
      if (sql.accept('.') || name === 'dbo') sql.evidence.proves('sqlserver');
      name = this.#name().toLowerCase();
    }
    if (!this.#wanted.test(name)) return undefined;
    this.#hasWantedTable = true;
    if (!this.#tables.has(name)) this.#tables.set(name, []);
    return name;
  }

  #create(): void {
    const sql = this.#sql;
    if (!sql.accept('TABLE')) return;
    for (const word of ['IF', 'NOT', 'EXISTS']) sql.accept(word);
    const table = this.#table();
    if (table === undefined || !sql.accept('(')) return;
    const oidColumns: string[] = [];
    const columns = readList(sql, () => {
      // SQL Server allows a comma after the last column.
      if (sql.isNext(')')) return [];
      const token = sql.next();
      if (token.kind === 'word' && constraints.test(token.text)) return [];
      if (sql.accept('OID')) {
        sql.evidence.proves('postgres');
        oidColumns.push(token.text);
      }
      return [this.#name(token)];
    });
    this.#columns.set(table, columns.flat());
    this.#oidColumns.set(table, oidColumns);
  }

  /** Reads an INSERT up to the end of its rows. If its table is not wanted, stops after the name and returns false. */
  #insert(): boolean {
    const sql = this.#sql;
    for (const word of ['LOW_PRIORITY', 'DELAYED', 'IGNORE', 'INTO']) sql.accept(word);
    const table = this.#table();
    if (table === undefined) return false;
    // A hint of SQL Server, such as WITH (TABLOCK).
    if (sql.accept('WITH') && sql.accept('(')) readList(sql, () => sql.next());
    const columns = this.#columnsOf(table);
    for (const word of ['OVERRIDING', 'SYSTEM', 'VALUE', 'VALUES']) sql.accept(word);
    const source = otherSources.find((word) => sql.isNext(word));
    if (source !== undefined) sql.fail(`${table} is filled with INSERT … ${source}: ${onlyValues}`);
    do {
      const { kind, text } = sql.next();
      if (kind === 'end') sql.failCutOff();
      if (kind !== 'sign' || text !== '(')
        sql.fail(`a row of ${table} should begin here, not ${quoted(text)}: correct it`);
      const cells = readList(sql, () => readValue(sql));
      this.#add(table, columns, cells);
    } while (sql.accept(','));
    return true;
  }

  #endInsert(): void {
    const sql = this.#sql;
    if (sql.accept(';')) return;
    if (sql.isNext('INSERT')) sql.fail('a semicolon is missing here: add it, or give --sql-dialect sqlserver');
    if (!sql.accept('ON')) sql.fail('a semicolon is missing here, or the file is cut off: export it again');
    sql.skipStatement();
  }

  #copy(): void {
    const sql: SqlScanner = this.#sql;
    sql.evidence.proves('postgres');
    const table = this.#table();
    const columns = table === undefined ? [] : this.#columnsOf(table);
    sql.skipStatement();
    sql.line();
    for (let line = sql.line(); line !== '\\.'; line = sql.line()) {
      if (line === undefined) sql.failCutOff();
      // In COPY, a space at the end of a row is data, so it can't be removed.
      if (line.trimEnd() === '\\.')
        sql.fail('spaces were added to the ends of the lines: use the dump as pg_dump wrote it');
      if (table === undefined) continue;
      const cells = line.split('\t', columnsMax).map((each) => (each === '\\N' ? null : bytesOf(postgresText(each))));
      this.#add(table, columns, cells);
    }
  }

  /** Undefined if the statement names no columns, and the table's CREATE TABLE has not come yet. */
  #columnsOf(table: string): string[] | undefined {
    return this.#sql.accept('(') ? readList(this.#sql, () => this.#name()) : this.#columns.get(table);
  }

  #add(table: string, columns: readonly string[] | undefined, cells: readonly Cell[]): void {
    const sql = this.#sql;
    const unnamed = { table, cells, row: new Row([]), sql, position: sql.position };
    if (columns === undefined) this.#unnamed.push(unnamed);
    else fill(unnamed, columns);
    if (this.#tables.get(table)!.push(unnamed.row) > rowsMax) {
      sql.fail(`${table} has too many rows: the limit is ${rowsMax}`);
    }
  }
}

function fill({ table, cells, row, sql, position }: UnnamedRow, columns: readonly string[]): void {
  if (cells.length !== columns.length) {
    sql.fail(`a row of ${table} has ${cells.length} values for ${columns.length} columns: export it again`, position);
  }
  for (const [at, column] of columns.entries()) row.set(column, cells[at]!);
}
