/**
 * Reads YAML and JSON files that contain a list of jobs or static instances.
 * Values are parsed from their source text, like command-line flags, without YAML's type conversion. For example, 1.10
 * stays "1.10" and 007 stays "007". The exception is the reader `anything`, which keeps numbers and booleans as such.
 */

import { LosslessNumber } from 'lossless-json';
import { type Document, isNode, isSeq, LineCounter, Scalar, visit } from 'yaml';
import { InputError } from './input-error.js';
import { losslessValue } from './json.js';
import { memberOffsets } from './json-numbers.js';
import { splitList } from './typed-text.js';
import { depthMax, parseYaml } from './yaml-document.js';
import { doubtAbout, explain, misreading } from './yaml-faults.js';

/**
 * An unquoted value, in two forms. `source` is its text in the file, such as "1.10". `value` is the result of YAML's
 * type conversion, such as the number 1.1.
 */
class Typed {
  readonly source: string;
  readonly value: unknown;
  /** The result of `entriesInBrackets`. */
  readonly entries: readonly string[] | undefined;

  constructor(source: string, value: unknown, entries: readonly string[] | undefined) {
    this.entries = entries;
    this.source = source;
    this.value = value;
  }
}

/**
 * Parses the value of one setting. Throws an `InputError` if the value is invalid; the caller prefixes the
 * message with the setting's name. If the value is ambiguous, calls `note` to explain how taskd interprets it.
 */
export type SettingReader = (value: unknown, note: (message: string) => void) => unknown;

export interface ListEntry {
  /** The parsed values by name. Has no key for a setting that the file omits or sets to null. */
  readonly settings: Readonly<Record<string, unknown>>;
  /** File, line and name, for messages: `jobs.yaml:12, job a/second`. */
  readonly place: string;
  /** Notes on how taskd interpreted ambiguous values. */
  readonly notes: readonly string[];
}

/** The schema of a file's entries: what an entry is called in messages, and which settings it can have. */
export interface EntryKind {
  readonly noun: string;
  readonly readers: Readonly<Record<string, SettingReader>>;
  readonly required: readonly string[];
  /** Settings that are allowed in the file but ignored. */
  readonly ignored?: readonly string[];
  /** Settings whose readers also get null. Any other setting with null counts as absent. */
  readonly nullable?: readonly string[];
  /** The settings that identify an entry in messages: for a job, its app and name. */
  readonly named: readonly string[];
}

/**
 * Reads the entries of `text`. On invalid input, throws an `InputError` with the file, the line, the entry
 * and a suggested fix.
 */
export function readYamlList(text: string, path: string, kind: EntryKind): ListEntry[] {
  const { value, linesOf } = readJson(text) ?? readYaml(text, path);
  // Also accept a single entry instead of a list, because "taskctl jobs get --json" prints that form.
  if (isMapping(value)) {
    refuseWrappedList(value, path, kind);
    return [readEntry(value, 0, path, kind, linesOf(undefined))];
  }
  if (!Array.isArray(value)) throw new InputError(`${path} is not a list of ${kind.noun}s: begin each with "- "`);
  return value.map((entry: unknown, at) => readEntry(entry, at, path, kind, linesOf(at)));
}

interface ParsedFile {
  readonly value: unknown;
  /**
   * Returns a function that gives the line of an entry, or of one of its settings. `at` is the entry's index in the
   * list, or undefined if the whole file is one entry.
   */
  linesOf(at: number | undefined): (key?: string) => number;
}

/**
 * JSON is valid YAML, but the YAML library needs many times the memory and time for it. Returns undefined for anything
 * but a valid JSON array or object. `readYaml` then reads the text, or explains its mistake.
 */
function readJson(text: string): ParsedFile | undefined {
  const start = text.search(/\S/);
  if (text[start] !== '[' && text[start] !== '{') return undefined;
  let value: unknown;
  try {
    value = losslessValue(text);
  } catch {
    return undefined;
  }
  const lines = new LineCounter();
  lines.addNewLine(0);
  for (let at = text.indexOf('\n'); at !== -1; at = text.indexOf('\n', at + 1)) lines.addNewLine(at + 1);
  const entries = memberOffsets(text, start);
  const linesOf: ParsedFile['linesOf'] = (at) => {
    const entry = at === undefined ? start : entries.get(at)!;
    let settings = at === undefined ? entries : undefined;
    return (key) => lines.linePos(key === undefined ? entry : (settings ??= memberOffsets(text, entry)).get(key)!).line;
  };
  return { value, linesOf };
}

function readYaml(text: string, path: string): ParsedFile {
  const { document, lines } = parseYaml(text, path, true);
  const fault = document.errors[0] ?? document.warnings[0];
  const problem = fault === undefined ? misreading(document, text) : explain(fault, text);
  if (problem !== undefined) {
    throw new InputError(`${path}:${lines.linePos(problem.offset).line} is not valid YAML: ${problem.why}`);
  }
  keepSources(document);
  const linesOf: ParsedFile['linesOf'] = (at) => (key) => {
    const place = [at, key].filter((step) => step !== undefined);
    const node = document.getIn(place, true) ?? document.getIn(place.slice(0, 1), true);
    return isNode(node) && node.range != null ? lines.linePos(node.range[0]).line : 1;
  };
  return { value: expand(document, path) ?? [], linesOf };
}

/**
 * Maximum number of aliases (`*name`) that refer to one anchor (`&name`). Without a limit, nested aliases could expand
 * a small file until memory runs out.
 */
const aliasesMax = 1_000;

/** Returns the document's value, with aliases and merge keys (`<<`) resolved. */
function expand(document: Document, path: string): unknown {
  try {
    // The library counts the anchor itself as one use.
    return document.toJS({ maxAliasCount: aliasesMax + 1 });
  } catch (error) {
    throw new InputError(
      error instanceof ReferenceError
        ? `${path} uses an anchor more than ${aliasesMax} times (nested aliases multiply): define more anchors, or write the values out`
        : `${path} is not valid YAML: ${(error as Error).message}`,
    );
  }
}

/** Rejects a file whose list is nested under a key, such as `jobs:`. */
function refuseWrappedList(top: Record<string, unknown>, path: string, { noun, readers, required }: EntryKind): void {
  if (required.some((key) => Object.hasOwn(top, key))) return;
  for (const [key, value] of Object.entries(top)) {
    if (Object.hasOwn(readers, key) || !Array.isArray(value) || !value.every(isMapping)) continue;
    throw new InputError(`${path}: leave out "${key}:", so that the file contains only the list of ${noun}s`);
  }
}

function readEntry(
  entry: unknown,
  at: number,
  path: string,
  { noun, readers, required, ignored = [], nullable = [], named }: EntryKind,
  lineOf: (key?: string) => number,
): ListEntry {
  if (!isMapping(entry)) {
    throw new InputError(`${path}:${lineOf()}, ${noun} ${at + 1}: it must have settings, such as ${required[0]}: …`);
  }
  const names = named.map((key) => entry[key]).filter((value) => value !== undefined && value !== null);
  const name = `${noun} ${names.length === named.length ? names.map(plainOf).join('/') : at + 1}`;
  const settings: Record<string, unknown> = {};
  const notes: string[] = [];
  for (const [key, value] of Object.entries(entry)) {
    if (ignored.includes(key)) continue;
    const place = `${path}:${lineOf(key)}, ${name}`;
    const reader = Object.hasOwn(readers, key) ? readers[key] : undefined;
    if (reader === undefined) {
      throw new InputError(
        `${place}: there is no setting ${JSON.stringify(key)}; valid settings: ${Object.keys(readers).join(', ')}`,
      );
    }
    if (value === null && !nullable.includes(key)) continue;
    try {
      settings[key] = reader(value, (message) => notes.push(`${place}: ${key}: ${message}`));
    } catch (error) {
      if (!(error instanceof InputError)) throw error;
      throw new InputError(`${place}: ${key}${shown(value)}: ${error.message.replace(/\.$/, '')}`);
    }
  }
  const missing = required.find((key) => settings[key] === undefined);
  if (missing !== undefined) throw new InputError(`${path}:${lineOf()}, ${name}: ${missing} is missing`);
  return { settings, place: `${path}:${lineOf()}, ${name}`, notes };
}

/** Returns a reader for settings with one value. */
export function one<T>(parse: (text: string) => T): SettingReader {
  return (value) => parse(textOf(value));
}

/**
 * Returns a reader for lists. Instead of a YAML list, the file may contain a comma-separated string, as on the command
 * line.
 */
export function several<T>(parse: (text: string) => T): SettingReader {
  return (value) =>
    (Array.isArray(value) ? listEntries(value) : splitList(textOf(value))).map((each) => parse(textOf(each)));
}

/** Returns the entries of a setting that is a YAML list. In brackets, full-width commas separate entries too. */
export function listEntries(list: readonly unknown[]): unknown[] {
  return list.flatMap((each): readonly unknown[] => (each instanceof Typed && each.entries) || [each]);
}

/**
 * YAML reads `[a，b]`, with a full-width comma, as a list of one value. Returns the intended entries if `node` is such a
 * value. A quoted value is never split, so a name can still contain a comma.
 */
export function entriesInBrackets(node: Scalar, parent: unknown): string[] | undefined {
  if (!isSeq(parent) || !parent.flow || !isPlain(node) || typeof node.value !== 'string') return undefined;
  const entries = splitList(node.value);
  return entries.length > 1 ? entries.filter((entry) => entry !== '') : undefined;
}

/** A reader for mappings from names to strings. */
export const texts: SettingReader = (value) => {
  if (!isMapping(value)) throw new InputError('it must be a mapping, such as { engine: postgres }.');
  return Object.fromEntries(
    Object.entries(value).map(([key, each]) => {
      if (each !== null) return [key, textOf(each)];
      throw new InputError(`${JSON.stringify(key)} has no value: write "" for an empty string.`);
    }),
  );
};

/** A reader for any JSON value. It keeps numbers exactly as they were typed. */
export const anything: SettingReader = (value, note) => jsonValue(value, 0, note);

function jsonValue(value: unknown, depth: number, note: (message: string) => void): unknown {
  // The parser's limit is not enough, because a YAML value can contain itself: `&a [*a]`.
  if (depth > depthMax) throw new InputError(`it is nested more than ${depthMax} levels deep.`);
  if (value instanceof Typed) return jsonScalar(value, note);
  if (Array.isArray(value)) return value.map((each) => jsonValue(each, depth + 1, note));
  if (!isMapping(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([key, each]) => [key, jsonValue(each, depth + 1, note)]));
}

function jsonScalar({ source, value }: Typed, note: (message: string) => void): unknown {
  const doubt = doubtAbout(source);
  if (doubt !== undefined) note(doubt);
  if (typeof value === 'boolean') return value;
  if (typeof value === 'string' && !/^-?(?:NaN|Infinity)$/.test(value)) return value;
  if (/^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:e[+-]?\d+)?$/i.test(source)) return new LosslessNumber(source);
  // Reject integers with a leading zero or plus sign. They were probably meant as strings, such as the postal code
  // 01234 or the phone number +49301234.
  const digits = /^([-+]?)0*(\d+)$/.exec(source);
  if (digits !== null) {
    const number = `${digits[1] === '-' ? '-' : ''}${digits[2]}`;
    throw new InputError(`${source} is the number ${number} in YAML: write "${source}" in quotes, or ${number}.`);
  }
  if (typeof value === 'bigint' || Number.isFinite(value)) return value;
  throw new InputError(`${source} can't be represented in JSON: put quotes around it, or leave it out.`);
}

function textOf(value: unknown): string {
  if (isSingle(value)) return plainOf(value);
  throw new InputError('it must be a single value, not a list or a mapping.');
}

/** True for a string, a number or a boolean, from YAML or from JSON. */
function isSingle(value: unknown): boolean {
  return typeof value !== 'object' || value instanceof Typed || value instanceof LosslessNumber;
}

function plainOf(value: unknown): string {
  return value instanceof Typed ? value.source : String(value);
}

function shown(value: unknown): string {
  const plain = value instanceof Typed ? value.value : value;
  if (typeof plain === 'string') return ` is ${JSON.stringify(plain)}`;
  return isSingle(value) ? ` is ${plainOf(value)}` : '';
}

export function isMapping(value: unknown): value is Record<string, unknown> {
  return value !== null && !Array.isArray(value) && !isSingle(value);
}

/**
 * Preserves the source text that YAML's type conversion would lose. Wraps each unquoted value, except null, in a
 * `Typed`. Resets each key that wasn't parsed as a string to its source text: the key 007 becomes "007", not 7.
 */
function keepSources(document: Document): void {
  visit(document, {
    Scalar(key, node, path) {
      if (key === 'key') {
        if (typeof node.value !== 'string') node.value = node.source ?? String(node.value);
      } else if (node.value !== null && (typeof node.value !== 'string' || isPlain(node))) {
        node.value = new Typed(node.source ?? String(node.value), node.value, entriesInBrackets(node, path.at(-1)));
      }
    },
  });
}

function isPlain({ type, tag }: Scalar): boolean {
  return type === Scalar.PLAIN && tag === undefined;
}
