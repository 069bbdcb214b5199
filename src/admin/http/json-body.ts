import { isSafeNumber, LosslessNumber, parse } from 'lossless-json';
import { isTaskdError } from '../../base/errors.js';
import type { Sliced } from '../../base/sliced.js';
import { payloadBytesMax } from '../../model/artifact-limits.js';
import { jsonText, losslessValue } from '../../text/json.js';
import { type Findings, JsonScanner } from '../../text/json-scanner.js';
import { addTypes, GivenPayload } from './given-payload.js';
import { HttpProblem } from './problems.js';

/** Maximum size of a body without its payloads. Only this part is parsed. */
export const settingsBytesMax: number = 1024 * 1024;
/** A body up to this size can't be nested too deeply. */
const usualBytesMax = 4 * 1024;

type Key = string | number;
type Fields = Record<Key, unknown>;
/** A body, and the payloads that are yet to be put into it. */
type Parsed = { body: Fields; payloads: { path: Key[]; payload: GivenPayload }[] };

const payloadFields = new Set<Key>(['arguments', 'result', 'value']);
/** The fields with types, and the fields whose types they have. */
const typedFields = new Map<Key, string>([...payloadFields, 'items'].map((name) => [`${name}Types`, `${name}`]));
/** Fields of a body whose members have payloads. */
const nestingFields = new Set<Key>([
  'run',
  'runs',
  'submit',
  'reports',
  'items',
  'values',
  'output',
  'rows',
  'requests',
]);
/** The same for a field of the items of a body's list, by the name of the list. */
const nestingInItems: Readonly<Record<Key, readonly Key[]>> = {
  output: ['values'],
  rows: ['run'],
  requests: ['values', 'run'],
};
/** True if the members of the field `key` of the object at `path` have payloads. */
const isNesting = (path: readonly Key[], key: Key): boolean =>
  path.length === 0 ? nestingFields.has(key) : path.length === 2 && nestingInItems[path[0]!]?.includes(key) === true;

/**
 * Parses the JSON of a request. Its payloads (arguments, items, results and values) become `GivenPayload`, unless they are
 * null and have no types. `what` names the text in the error message.
 */
export function* parseJsonBody(json: Buffer | string, what: string): Sliced<unknown> {
  const bytes = typeof json === 'string' ? Buffer.from(json) : json;
  try {
    const { body, payloads } =
      (bytes.length <= usualBytesMax && parseUsual(json.toString())) || (yield* parseAny(bytes, what));
    const holderOf = (path: Key[]): Fields => path.slice(0, -1).reduce((fields, key) => fields[key] as Fields, body);
    for (const { path, payload } of payloads) holderOf(path)[path.at(-1)!] = payload;
    for (const { path, payload } of payloads) {
      const name = typedFields.get(path.at(-1)!);
      // Of a repeated key, only the last types are applied.
      if (name === undefined || holderOf(path)[path.at(-1)!] !== payload) continue;
      if (yield* addTypes(holderOf(path), name, payload)) delete holderOf(path)[path.at(-1)!];
    }
    return body;
  } catch (error) {
    throw unreadable(error, what);
  }
}

function* parseAny(bytes: Buffer, what: string): Sliced<Parsed> {
  const { settings, payloads, isDoubtful } = yield* split(bytes, what);
  // Where it is cheap, refuse repeated keys in payloads too, and nesting that overflows a recursive parser.
  if (isDoubtful && bytes.length <= settingsBytesMax) jsonText(losslessValue(bytes.toString()));
  return { body: parse(settings, null, parseNumber) as Fields, payloads };
}

/**
 * A faster `parseAny` for JSON that is exactly what JavaScript writes for its value, so that parsing loses nothing.
 * Returns undefined for other text, and for unsafe integers and the key `__proto__`, which `lossless-json` treats apart.
 */
function parseUsual(text: string): Parsed | undefined {
  let body: Fields;
  try {
    body = JSON.parse(text);
  } catch {
    return undefined;
  }
  if (JSON.stringify(body) !== text || /[:,[]-?\d{16}|\de\+|"__proto__"/.test(text)) return undefined;
  const payloads: Parsed['payloads'] = [];
  const visit = (value: unknown, path: Key[]): void => {
    for (const key of keysOf(value)) {
      const member = (value as Fields)[key];
      const kind = kindOf(path, key, member === null);
      if (kind === 'payload') {
        payloads.push({ path: [...path, key], payload: new GivenPayload(Buffer.from(JSON.stringify(member))) });
      } else if (kind === 'nesting') visit(member, [...path, key]);
      else if (kind === 'jobs') for (const name of keysOf(member)) visit((member as Fields)[name], [key, name]);
    }
  };
  visit(body, []);
  return { body, payloads };
}

function keysOf(value: unknown): Iterable<Key> {
  if (typeof value !== 'object' || value === null) return [];
  return Array.isArray(value) ? value.keys() : Object.keys(value);
}

/** What the member `key` of the value at `path` is. Returns undefined for a setting without payloads. */
function kindOf(
  path: readonly Key[],
  key: Key,
  isNull: boolean,
): 'payload' | 'labels' | 'jobs' | 'nesting' | undefined {
  const isItem = (path.length === 1 || path.length === 3) && typeof key === 'number';
  if (!isNull && (payloadFields.has(key) || (isItem && path[0] === 'items'))) return 'payload';
  if (typedFields.has(key)) return 'payload';
  if (key === 'labels' || (key === 'jobs' && path.length === 0)) return key;
  return isItem || isNesting(path, key) ? 'nesting' : undefined;
}

/** Counts the values that `parseJsonBody` would build, without building them. A payload is one value. */
export function* countValues(bytes: Buffer, what: string): Sliced<number> {
  try {
    return (yield* findPayloads(bytes, what, () => {})).members;
  } catch (error) {
    throw unreadable(error, what);
  }
}

function unreadable(error: unknown, what: string): Error {
  if (error instanceof HttpProblem || isTaskdError(error)) return error;
  const why = error instanceof RangeError ? 'it is nested too deeply' : (error as Error).message;
  return new HttpProblem(400, 'INVALID', `${what} is not JSON that taskd can read: ${why}`);
}

/** Parses a JSON number. If a JavaScript number can't represent it exactly, keeps its text in a `LosslessNumber`. */
const parseNumber = (text: string): unknown => (isSafeNumber(text) ? Number(text) : new LosslessNumber(text));

export function tooLarge(
  what: string,
  bytesMax: number,
  remedy = 'store the data elsewhere, such as in an artifact',
): HttpProblem {
  return new HttpProblem(413, 'TOO_LARGE', `${what} is larger than ${bytesMax} bytes: ${remedy}`);
}

/** Cuts the payloads and their types out of a body. `settings` has a 0 in place of each. */
function* split(
  bytes: Buffer,
  what: string,
): Sliced<{ settings: string; payloads: Parsed['payloads']; isDoubtful: boolean }> {
  const payloads: Parsed['payloads'] = [];
  let settings = '';
  let copied = 0;
  const scanner = yield* findPayloads(bytes, what, (path, start, end, findings) => {
    payloads.push({ path, payload: new GivenPayload(bytes.subarray(start, end), findings) });
    settings += `${bytes.toString('utf8', copied, start)}0`;
    copied = end;
  });
  return { settings: settings + bytes.toString('utf8', copied), payloads, isDoubtful: scanner.findings().isDoubtful };
}

/** Checks a body's syntax and sizes. Returns the scanner, whose `members` are the values outside the payloads. */
function* findPayloads(
  bytes: Buffer,
  what: string,
  found: (path: Key[], start: number, end: number, findings: Findings) => void,
): Sliced<JsonScanner> {
  const scanner = new JsonScanner(bytes);
  let settingsLength = 0;
  let passed = 0;
  const checkSize = (): void => {
    if (settingsLength + scanner.at - passed <= settingsBytesMax) return;
    throw tooLarge(`${what}, without its arguments and results,`, settingsBytesMax, 'send less in one request');
  };
  const cut = function* (path: Key[]): Sliced {
    const { at: start, members } = scanner;
    yield* scanner.skipValue();
    if (scanner.at - start > payloadBytesMax) throw tooLarge(`the field ${path.join('.')}`, payloadBytesMax);
    found(path, start, scanner.at, scanner.findings(start));
    settingsLength += bytes.toString('utf8', passed, start).length + 1;
    passed = scanner.at;
    scanner.members = members;
  };
  // The parser would drop this name. A selector would then match more runs, and a sync would prune the job.
  const checkName = (name: Key, kind: 'label' | 'job'): void => {
    if (name === '__proto__')
      throw new HttpProblem(400, 'INVALID', `a ${kind} is named __proto__: choose another name`);
  };
  const skipLabel = (name: Key): Sliced => {
    checkName(name, 'label');
    return scanner.skipValue();
  };
  const visitJob = (name: Key): Sliced => {
    checkName(name, 'job');
    checkSize();
    return visit(['jobs', name]);
  };
  const visit = (path: Key[]): Sliced =>
    scanner.eachMember((key) => {
      const kind = kindOf(path, key, scanner.peek() === 'n'.charCodeAt(0));
      checkSize();
      if (kind === 'payload') return cut([...path, key]);
      if (kind === 'labels') return scanner.eachMember(skipLabel);
      if (kind === 'jobs') return scanner.eachMember(visitJob);
      return kind === 'nesting' ? visit([...path, key]) : scanner.skipValue();
    });
  yield* visit([]);
  scanner.end();
  checkSize();
  return scanner;
}
