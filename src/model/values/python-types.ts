/** Knows which JSON Python can restore for each of its names. docs/internals/payloads.md lists them. */
import { isRecord } from '../../base/objects.js';
import { daysInMonth } from '../../timer/civil-date.js';

/** A part of an edited value, with the types that are kept inside it. */
export interface EditedPart {
  readonly json: unknown;
  readonly inner: unknown;
  /** True if the JSON at this path inside the part was not edited. */
  isUnchanged(path: readonly (string | number)[]): boolean;
}

type Details = readonly unknown[];
/** Returns the details that still hold, or false if the JSON doesn't fit the name. */
type Check = (part: EditedPart, details: Details) => Details | false;

export const nameOf = (types: unknown): unknown =>
  Array.isArray(types) ? types[0] : typeof types === 'string' ? types : null;

/** Returns the details with which Python can restore `part` as `name`, or false. Any name of another language fits. */
export function detailsInPython(name: unknown, part: EditedPart, details: Details): Details | false {
  return checks.get(name)?.(part, details) ?? details;
}

const decimal = /^[+-]?(?:(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d{1,17})?|inf(?:inity)?|s?nan\d*)$/i;
const uuid = /^[\da-f]{8}(?:-?[\da-f]{4}){4}[\da-f]{8}$/i;
/** The usual forms among those that Python's `fromisoformat` reads. */
const time =
  /^(?:[01]\d|2[0-3]):[0-5]\d(?::[0-5]\d(?:\.\d{3}|\.\d{6})?)?(Z|[+-](?:[01]\d|2[0-3]):[0-5]\d(?::[0-5]\d)?)?$/;
const duration =
  /^-?P(?=.)(?:[12]?\d{1,6}Y)?(?:\d{1,6}M)?(?:\d{1,6}W)?(?:\d{1,6}D)?(?:T(?=.)(?:\d{1,5}H)?(?:\d{1,6}M)?(?:\d{1,8}(?:\.\d{1,6})?S)?)?$/;

function isDate(text: string): boolean {
  const [, year = 0, month = 0, day = 0] = /^(\d{4})-(\d\d)-(\d\d)$/.exec(text)?.map(Number) ?? [];
  return year > 0 && month >= 1 && month <= 12 && day >= 1 && day <= daysInMonth(year, month);
}

const isDatetime = (text: string): boolean =>
  isDate(text.slice(0, 10)) && (text.length === 10 || (/[T ]/.test(text[10]!) && time.test(text.slice(11))));

const textChecks = new Map<unknown, (text: string) => boolean>([
  ['Decimal', (text) => decimal.test(text)],
  ['UUID', (text) => uuid.test(text)],
  ['date', isDate],
  ['time', (text) => time.test(text)],
  ['datetime', isDatetime],
  ['timedelta', (text) => duration.test(text)],
  ...['Path', 'PurePosixPath', 'PureWindowsPath'].map((name) => [name, () => true] as const),
]);

const fitsText = (name: unknown, json: unknown): boolean => typeof json === 'string' && textChecks.get(name)!(json);

/** Returns a function that gives the types of each item of an array. */
function itemTypes(types: unknown): (index: number) => unknown {
  const selectors = isRecord(types) ? Object.entries(types) : [];
  const byIndex = new Map(selectors.flatMap(([selector, own]) => selector.split(',').map((each) => [each, own])));
  return (index) => byIndex.get('*') ?? byIndex.get(String(index));
}

const areHashable = (items: unknown, types: unknown): boolean => {
  const typesAt = itemTypes(types);
  return Array.isArray(items) && items.every((item, index) => isHashable(item, typesAt(index)));
};

/** Whether an instance of the user's class has a hash is up to that class. */
function isHashable(json: unknown, types: unknown): boolean {
  if (typeof json !== 'object' || json === null) return true;
  const name = nameOf(types);
  if (name === 'tuple') return areHashable(json, Array.isArray(types) ? types[1] : null);
  if (name === 'frozendict') return hasHashableValues(json, Array.isArray(types) ? types[1] : null);
  return ['frozenset', 'bytes', 'model', 'dataclass', 'object'].includes(name as string);
}

/** `types` are those of a dict. */
function hasHashableValues(json: object, types: unknown): boolean {
  const inner: unknown = Array.isArray(types) ? types[1] : types;
  if (!Array.isArray(json)) {
    return Object.entries(json).every(([key, field]) => isHashable(field, isRecord(inner) ? inner[key] : null));
  }
  const typesAt = itemTypes(inner);
  return json.every((pair, index) => isHashable(pair[1], itemTypes(typesAt(index))(1)));
}

/** Node.js skips other characters and fields. */
function isBase64(json: unknown): boolean {
  const text = isRecord(json) && Object.keys(json).length === 1 && json['base64'];
  return typeof text === 'string' && /^[A-Za-z\d+/]*={0,2}$/.test(text);
}

/** Returns the check for a key with these types. */
function keyCheck(types: unknown): (key: string) => boolean {
  const name = nameOf(types);
  if (textChecks.has(name)) return textChecks.get(name)!;
  if (name === 'literal') return (key) => /^(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)$/.test(key);
  if (name === 'number') return (key) => /^(?:NaN|-?Infinity)$/.test(key);
  return Array.isArray(types) ? keyCheck(types[1]) : () => true;
}

/** The types of the keys are the same for all, or else are given by key. A key that doesn't fit becomes a string. */
const keys: Check = ({ json }, [types]) => {
  if (!isRecord(json)) return false;
  const typesOf = (key: string): unknown => (isRecord(types) ? (Object.hasOwn(types, key) ? types[key] : null) : types);
  const all = Object.keys(json);
  const fitting = all.filter(isRecord(types) ? (key) => keyCheck(typesOf(key))(key) : keyCheck(types));
  return [fitting.length === all.length ? types : Object.fromEntries(fitting.map((key) => [key, typesOf(key)]))];
};

const pairs: Check = ({ json, inner }, details) => {
  const typesAt = itemTypes(inner);
  const isPair = (pair: unknown, index: number): boolean =>
    Array.isArray(pair) && pair.length === 2 && isHashable(pair[0], itemTypes(typesAt(index))(0));
  return Array.isArray(json) && json.every(isPair) && details;
};

const isPath = (path: unknown): path is (string | number)[] =>
  Array.isArray(path) && path.every((key) => typeof key !== 'object');

/** A model lists the paths of the fields that were not set or are lost. One that was edited is neither. */
const model: Check = (part, [className, form, ...rest]) => {
  if (!isRecord(form)) return form === undefined ? [className] : [className, form, ...rest];
  const left = (paths: unknown): unknown =>
    Array.isArray(paths) ? paths.filter((path) => isPath(path) && part.isUnchanged(path)) : paths;
  return [className, Object.fromEntries(Object.entries(form).map(([key, each]) => [key, left(each)])), ...rest];
};

const when =
  (fits: (part: EditedPart, details: Details) => boolean): Check =>
  (part, details) =>
    fits(part, details) && details;

const isSet = when(({ json, inner }) => areHashable(json, inner));
const isDict = when(({ json, inner }) => isRecord(json) || nameOf(inner) === 'pairs');

const checks = new Map<unknown, Check>([
  ...[...textChecks.keys()].map((name) => [name, when(({ json }) => fitsText(name, json))] as const),
  // Without an offset, it is no instant in its zone.
  [
    'datetime',
    ({ json }, details) =>
      fitsText('datetime', json) &&
      (time.exec((json as string).slice(11))?.[1] ? details : details.map((each, i) => (i === 0 ? null : each))),
  ],
  ['tuple', when(({ json }) => Array.isArray(json))],
  // A deque would drop the items beyond its limit.
  [
    'deque',
    ({ json }, details) =>
      Array.isArray(json) && (typeof details[0] === 'number' && json.length > details[0] ? [] : details),
  ],
  ['bytes', when(({ json }) => isBase64(json))],
  ['bytearray', when(({ inner }) => inner === 'bytes')],
  ['unset', when((part) => part.isUnchanged([]))],
  ...Object.entries({
    set: isSet,
    frozenset: isSet,
    frozendict: isDict,
    OrderedDict: isDict,
    Counter: isDict,
    defaultdict: isDict,
    keys,
    pairs,
    model,
  }),
]);
