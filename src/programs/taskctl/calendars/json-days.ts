/**
 * Reads a calendar in JSON: taskd's own `{ days, workdays }`, or a holiday feed. Feeds have no standard. An entry is one
 * of these, at any depth:
 *
 * - An object with a `date`, a `range`, or a start and an end. It may have a flag such as `isOffDay`, a `type`, or its
 *   working days in `CompDays`.
 * - A date in a list, as an item or as a key. The list may have a name such as `holidays` or `workdays`.
 * - A day in the `months` of a production calendar.
 *
 * day-choice.ts decides which entries are days off.
 */

import { isTextList } from '../../../base/objects.js';
import { calendarDay, dayWords } from '../../../base/typed-dates.js';
import { dayMs } from '../../../base/typed-numbers.js';
import { calendarDaysMax } from '../../../model/policy-rules.js';
import { InputError } from '../../../text/input-error.js';
import { jsonText, losslessValue } from '../../../text/json.js';
import { cut } from '../../../text/output.js';
import { counted } from '../../../text/quantities.js';
import { plainText } from '../../../text/typed-text.js';
import { type CalendarFile, DayLists, isWeekend, type MakeUpDays } from './calendar-days.js';
import type { DayChoice, FeedEntry } from './day-choice.js';
import type { DayKind } from './day-words.js';
import { describe, type Fields, fieldsOf, isContainer, plainName, titleOf } from './json-fields.js';

type Kind = 'off' | 'working';

interface Entry extends FeedEntry {
  readonly first: string;
  readonly last: string;
}

/** Where a value is in the file. */
interface Place {
  /** Such as `days[3]`. */
  readonly at: string;
  /** The keys that lead to it, without years and months. */
  readonly keys: readonly string[];
  readonly regions: readonly string[];
  readonly depth: number;
}

/** The keys of these tables are as `plainName` returns them. A flag's entry says what `true` means. */
const flags = new Map<string, Kind>([
  ['isoffday', 'off'],
  ['isholiday', 'off'],
  ['holiday', 'off'],
  ['isdayoff', 'off'],
  ['isworkday', 'working'],
  ['isworkingday', 'working'],
]);
const types = new Map<string, Kind>([
  ['holiday', 'off'],
  ['publicholiday', 'off'],
  ['workday', 'working'],
  ['workingday', 'working'],
  ['transferworkday', 'working'],
]);
const listNames = new Map<string, DayKind>([
  ['holidays', 'off'],
  ['inlieudays', 'off'],
  ['nowork', 'off'],
  ['workdays', 'working'],
  ['workingdays', 'working'],
  ['preholidays', 'short'],
  ['observances', 'ordinary'],
]);
const depthMax = 16;
const dateNames = ['date', 'datum', 'fecha', 'startdate', 'dtstart', 'start'];
const noDate = 'it has no date: give it the field "date"';

const shown = (value: unknown): string => cut(jsonText(value ?? null).slice(0, 80), 40);
const dayAt = (ms: number): string => new Date(ms).toISOString().slice(0, 10);

/** Returns YYYY-MM-DD or MM-DD, or undefined if `value` is no date. */
function dayIn(value: unknown): string | undefined {
  const words = typeof value === 'string' || typeof value === 'number' ? dayWords(plainText(String(value))) : [];
  return words.length === 1 ? calendarDay(words[0]!) : undefined;
}

export function jsonDays(text: string, path: string, makeUpDays: MakeUpDays, choice: DayChoice): CalendarFile {
  const root = parsed(text, path);
  const reader = new FeedReader(path);
  const lists = new DayLists();
  const { days, workdays = [], ...others } = root as Record<string, unknown>;
  if (isTextList(days) && isTextList(workdays) && Object.keys(others).length === 0) {
    for (const day of days) lists.add('off', dayIn(day) ?? reader.refuse('days', `${shown(day)} is not a date`), path);
    for (const day of workdays)
      lists.add('working', dayIn(day) ?? reader.refuse('workdays', `${shown(day)} is not a date`), path);
    return lists.file();
  }
  const entries = reader.entriesOf(root as object);
  if (entries.length === 0) {
    throw new InputError(`${path} has no days: check that it is a holiday feed, and that its year is published`);
  }
  const { kinds, notes } = choice.decide(entries, path);
  for (const [index, { first, last }] of entries.entries()) {
    const kind = kinds[index];
    for (let ms = Date.parse(first); kind !== 'ordinary' && ms <= Date.parse(last); ms += dayMs) {
      // Some feeds list every day of the year. A working day from Monday to Friday needs no entry.
      if (kind === 'off' || isWeekend(dayAt(ms))) lists.add(kind === 'off' ? kind : 'working', dayAt(ms), path);
    }
  }
  const { size } = lists.working;
  if (makeUpDays === 'working' || size === 0) return lists.file(notes);
  if (makeUpDays === 'off') for (const day of lists.working) lists.add('off', day, path);
  lists.working.clear();
  const note = `${counted(size, 'working day')} ${size === 1 ? 'is' : 'are'} left out; --make-up-days stores ${size === 1 ? 'it' : 'them'}`;
  return lists.file(makeUpDays === 'off' ? notes : [...notes, `${path}: ${note}`]);
}

function parsed(text: string, path: string): unknown {
  try {
    // This call finds the position of an error, and keys with two values.
    losslessValue(text);
    return JSON.parse(text);
  } catch (error) {
    throw new InputError(`${path} is not valid JSON: ${(error as Error).message}`);
  }
}

class FeedReader {
  readonly #entries: Entry[] = [];
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  /** `at` is the place in the file, such as `days[3]`. */
  refuse(at: string, problem: string): never {
    throw new InputError(`${this.#path}${at && `, ${cut(at, 80)}`}: ${problem}`);
  }

  entriesOf(root: object): readonly Entry[] {
    const place: Place = { at: '', keys: [], regions: [], depth: 0 };
    const { year, months } = root as Record<string, unknown>;
    const pairs = Object.entries(root);
    if (Array.isArray(months) && months.every((month) => typeof month?.days === 'string')) {
      for (const [i, { month, days }] of months.entries()) this.#readMonth(`${year}-${month}`, days, `months[${i}]`);
    } else if (startOf(fieldsOf(root)) === undefined && pairs.every(([, date]) => dayIn(date) !== undefined)) {
      for (const [title, date] of pairs) this.#addListed(date, title, { ...place, at: title });
    } else this.#read(root, undefined, place);
    return this.#entries;
  }

  /** Reads `value`, which is stored under `key`. `place.keys` doesn't have that key yet. */
  #read(value: object, key: string | undefined, place: Place): void {
    const { at, depth } = place;
    if (depth > depthMax) this.refuse(at, `it is nested more than ${depthMax} levels deep, which is the limit`);
    const isList = Array.isArray(value);
    if (!isList && this.#readEntry(value, key, place)) return;
    const { division } = value as Record<string, unknown>;
    const keys = key === undefined || /^[\d-]+$/.test(key) ? place.keys : [...place.keys, key];
    // GOV.UK has a list for each division, under the division's name.
    const around = typeof division === 'string' ? { keys: [], regions: [division] } : { keys, regions: place.regions };
    const isNamed = listNames.has(plainName(keys.at(-1) ?? ''));
    const before = this.#entries.length;
    let dateless: string | undefined;
    for (const [name, item] of Object.entries(value)) {
      const inner = { ...around, at: isList ? `${at}[${name}]` : `${at}${at && '.'}${name}`, depth: depth + 1 };
      const date = isList ? item : name;
      if (isContainer(item)) {
        const count = this.#entries.length;
        if (Array.isArray(item) && dayIn(date) !== undefined && !isList) {
          for (const each of item) this.#read({ [name]: Array.isArray(each) ? null : each }, undefined, inner);
        } else this.#read(item, isList ? undefined : name, inner);
        const isFlat = isList && !Object.values(item).some(isContainer);
        if (isFlat && this.#entries.length === count && titleOf(fieldsOf(item)) !== undefined) dateless ??= inner.at;
      } else if (
        isNamed ? isList || /\d/.test(name) : /^\d{1,4}[-/.年]\d\d?[-/.月]\d+日?$/.test(String(date)) || dayIn(date)
      ) {
        if (isNamed && (item === false || item === 0))
          this.refuse(inner.at, "it doesn't say whether the day is off: remove it, or write true");
        this.#addListed(date, isList ? undefined : item, inner);
      }
    }
    if (dateless !== undefined && this.#entries.length > before) this.refuse(dateless, noDate);
  }

  /** Adds a date of a list. `value` is its title, or a code. */
  #addListed(date: unknown, value: unknown, { at, keys, regions }: Place): void {
    const day = this.#date(date, at);
    const isTitle = typeof value === 'string' && /\p{L}/u.test(value);
    const labels = [...keys, ...(isTitle || value === undefined ? [] : [`value=${shown(value)}`])];
    const statedKind = listNames.get(plainName(keys.at(-1) ?? ''));
    this.#entries.push({ title: isTitle ? value : day, labels, regions, statedKind, first: day, last: day });
  }

  /** Returns false if `object` is no entry. */
  #readEntry(object: object, key: string | undefined, { at, keys, regions }: Place): boolean {
    const fields = fieldsOf(object);
    const kind = fields.has('compdays') ? 'off' : this.#kindOf(object, at);
    const start = startOf(fields) ?? (dayIn(key) === undefined ? undefined : key);
    if (start === undefined) return kind === undefined ? false : this.refuse(at, noDate);
    if (kind === undefined && wrapsEntries(fields)) return false;
    const first = this.#date(start, at);
    const last = this.#lastDay(fields, first, at);
    const described = describe(fields);
    // A list named `holidays` may have observances too, so that name marks nothing.
    const listed = listNames.get(plainName(keys.at(-1) ?? ''));
    const entry: Entry = {
      title: titleOf(fields) ?? (key === undefined || dayIn(key) !== undefined ? first : key),
      labels: [...described.labels, ...keys],
      regions: [...regions, ...described.regions],
      statedKind: kind ?? (listed === 'off' ? undefined : listed),
      first,
      last,
    };
    this.#entries.push(entry);
    const observed = dayIn(fields.get('observeddate') ?? fields.get('observed'));
    if (observed !== undefined) this.#entries.push({ ...entry, first: this.#date(observed, at), last: observed });
    for (const day of [fields.get('compdays') ?? []].flat()) this.#addStated('working', this.#date(day, at));
    return true;
  }

  #lastDay(fields: Fields, first: string, at: string): string {
    const range = fields.get('range');
    if (Array.isArray(range) && range.length > 2)
      this.refuse(at, 'its range has more than two dates: remove the others');
    const inclusive = Array.isArray(range) ? range.at(-1) : fields.get('enddate');
    // The end of an event of iCalendar or of Google is the first day after it. A bare `end` could be either.
    const after = fields.get('dtend') ?? (fields.has('date') ? undefined : fields.get('end'));
    let last = this.#date(inclusive ?? dateIn(after) ?? first, at);
    if (inclusive == null && last > first) {
      if (!fields.has('dtend') && !isContainer(after)) {
        this.refuse(at, "it doesn't say whether its end is off too: name the last day off endDate");
      }
      last = dayAt(Date.parse(last) - dayMs);
    }
    if (last < first) this.refuse(at, 'it ends before it begins: swap the two dates');
    if (Date.parse(last) - Date.parse(first) < calendarDaysMax * dayMs) return last;
    return this.refuse(at, `it lasts more than ${calendarDaysMax} days, which is the limit: correct its end`);
  }

  /** A production calendar lists all days off, with the weekends. `*` marks a shortened day, and `+` a moved day off. */
  #readMonth(month: string, days: string, at: string): void {
    const statedKinds = new Map<string, DayKind>();
    for (const word of days.split(',').map((each) => each.trim())) {
      statedKinds.set(this.#date(`${month}-${word.replace(/[*+]$/, '')}`, at), word.endsWith('*') ? 'short' : 'off');
    }
    for (let number = 1; number <= 31; number++) {
      const day = dayIn(`${month}-${number}`);
      if (day !== undefined) this.#addStated(statedKinds.get(day) ?? 'working', day);
    }
  }

  #addStated(statedKind: DayKind, day: string): void {
    this.#entries.push({ title: day, labels: [], regions: [], statedKind, first: day, last: day });
  }

  #kindOf(object: object, at: string): Kind | undefined {
    const kinds = new Set<Kind>();
    for (const [name, value] of Object.entries(object)) {
      const flag = flags.get(plainName(name));
      const type = plainName(name) === 'type' && typeof value === 'string' ? types.get(plainName(value)) : undefined;
      if (type !== undefined) kinds.add(type);
      if (flag === undefined || typeof value === 'object') continue;
      if (!/^(?:true|false|1|0)$/i.test(String(value)))
        this.refuse(at, `${name} is ${shown(value)}: write true or false`);
      kinds.add(/^(?:true|1)$/i.test(String(value)) === (flag === 'off') ? 'off' : 'working');
    }
    if (kinds.size > 1) this.refuse(at, 'its fields contradict each other about whether the day is off: correct one');
    return [...kinds][0];
  }

  /** A feed's date without a year would count for every year. */
  #date(value: unknown, at: string): string {
    const day = dayIn(value);
    return day?.length === 10
      ? day
      : this.refuse(at, `${shown(value)} is not a date that begins with its year: write 2030-12-31`);
  }
}

/** Unwraps a date such as `{ "iso": "2030-12-31" }`, or `["20301231", { "value": "DATE" }]`. */
function dateIn(value: unknown): unknown {
  if (!isContainer(value)) return value;
  const fields = fieldsOf(value);
  return fields.get('0') ?? fields.get('iso') ?? fields.get('date') ?? value;
}

/** Returns the first date of an entry as it is written, or undefined if it has no such field. */
function startOf(fields: Fields): unknown {
  const name = [...dateNames, 'range'].find((each) => fields.has(each));
  return name === undefined ? undefined : (dateIn(fields.get(name)) ?? '');
}

/** True for an object whose own date is only that of the file, because it has a list of dates. */
function wrapsEntries(fields: Fields): boolean {
  const isDated = (item: unknown): boolean => dayIn(isContainer(item) ? startOf(fieldsOf(item)) : item) !== undefined;
  return [...fields].some(
    ([name, value]) =>
      !['range', 'dtstart', 'dtend'].includes(name) &&
      isContainer(value) &&
      (Array.isArray(value) ? value : Object.keys(value)).some(isDated),
  );
}
