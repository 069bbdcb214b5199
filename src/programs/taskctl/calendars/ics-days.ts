/** Converts the all-day events of an iCalendar file (RFC 5545) to a list of days for a taskd calendar. */

import { InputError } from '../../../text/input-error.js';
import { wallTime } from '../../../text/shown-instants.js';
import { civilFromDays, daysFromCivil } from '../../../timer/civil-date.js';
import { type CalendarFile, DayLists, isWeekend, type MakeUpDays } from './calendar-days.js';
import type { DayChoice } from './day-choice.js';
import {
  allOf,
  type Component,
  dateValue,
  firstOf,
  has,
  type Property,
  parseComponents,
  textOf,
  Unsupported,
} from './ics-components.js';
import { feedEntries } from './ics-entries.js';
import { isAnniversary, occurrences, parseRule, type Rule } from './recurrence.js';

/** Recurrence rules (RRULEs) are expanded through December 31, this many years after the current year. */
export const yearsAhead = 20;
/** Maximum number of RRULEs in a file. Bounds the time spent expanding them. */
const rulesMax = 1_000;
const daySeconds = 86_400;

const dayText = (day: number): string => new Date(day * daySeconds * 1_000).toISOString().slice(0, 10);

export function icsDays(
  text: string,
  path: string,
  nowMs: number,
  makeUpDays: MakeUpDays,
  choice: DayChoice,
): CalendarFile {
  const calendars = parseComponents(text, path);
  const entries = calendars.flatMap(({ children }) => children).filter(({ name }) => name !== 'VTIMEZONE');
  if (entries.flatMap((entry) => allOf(entry, 'RRULE')).length > rulesMax) {
    throw new InputError(`${path} has more than ${rulesMax} RRULEs, which is the limit: split it`);
  }
  const withdrawn = new Set(calendars.flatMap((each) => (has(each, 'METHOD', 'CANCEL') ? each.children : [])));
  const replaced = replacedInstances(entries);
  const today = Math.floor(nowMs / 1_000 / daySeconds);
  const lastDay = daysFromCivil(civilFromDays(today).year + yearsAhead, 12, 31);
  const lists = new DayLists();
  const notes: string[] = [];
  const unsupported: string[] = [];
  const placeOf = (entry: Component, line: number): string => {
    const title = textOf(entry, 'SUMMARY');
    return `${path}:${line}${title ? `, "${title.slice(0, 60)}"` : ''}`;
  };
  const isCancelled = (entry: Component): boolean => withdrawn.has(entry) || has(entry, 'STATUS', 'CANCELLED');
  for (const entry of entries.filter(isCancelled)) {
    notes.push(`${placeOf(entry, entry.line)}: left out, because it is cancelled`);
  }
  const live = entries.filter((entry) => !isCancelled(entry));
  const decided = choice.decide(feedEntries(live, calendars.map((each) => textOf(each, 'PRODID')).join()), path);
  notes.push(...decided.notes);
  for (const [index, entry] of live.entries()) {
    const place = (line: number): string => placeOf(entry, line);
    const kind = decided.kinds[index]!;
    if (kind === 'ordinary' || (kind === 'short' && makeUpDays !== 'working')) continue;
    if (kind === 'working' && makeUpDays === 'omitted') {
      const remedy = '--make-up-days stores it as one, and --with-working-days keeps it as a day off';
      notes.push(`${place(entry.line)}: left out, because it is a working day; ${remedy}`);
      continue;
    }
    const list = kind === 'off' || makeUpDays === 'off' ? 'off' : 'working';
    try {
      const isInstance = firstOf(entry, 'RECURRENCE-ID') !== undefined;
      const instances = isInstance ? undefined : replaced.get(firstOf(entry, 'UID')?.value);
      const event = eventDays(list === 'working' ? withoutHours(entry) : entry, instances ?? [], today, lastDay);
      for (const day of event.days) if (kind !== 'short' || isWeekend(day)) lists.add(list, day, place(entry.line));
      if (event.isCut) {
        notes.push(
          `${place(entry.line)}: it recurs, and was expanded only through ${dayText(lastDay)}; load the file again before that date to add later days`,
        );
      }
    } catch (error) {
      if (!(error instanceof Unsupported)) throw error;
      unsupported.push(`${place(error.line)}: ${error.message}`);
    }
  }
  // An event is a day off only by default, so a working day wins.
  for (const day of lists.working) {
    if (lists.off.delete(day)) notes.push(`${path}: ${day} is a working day, although another event covers it`);
  }
  return lists.file(notes, unsupported);
}

/**
 * Some feeds give a working day its office hours. Returns such an event as one for the whole day, and any other event
 * unchanged. A time in UTC doesn't tell the local date.
 */
function withoutHours(event: Component): Component {
  const [begin, end, duration] = ['DTSTART', 'DTEND', 'DURATION'].map((name) => firstOf(event, name));
  if (begin === undefined) return event;
  const { day, seconds, isUtc } = dateValue(begin);
  const endsThatDay = end
    ? dateValue(end).day === day
    : /^\+?PT(?:1?\dH)?(?:\d\d?M)?(?:\d\d?S)?$/i.test(duration?.value ?? 'PT');
  if (seconds === undefined || isUtc || !endsThatDay) return event;
  const others = event.properties.filter((each) => each !== begin && each !== end && each !== duration);
  return { ...event, properties: [{ ...begin, value: begin.value.trim().slice(0, 8) }, ...others] };
}

/**
 * Returns the RECURRENCE-ID properties of the entries, grouped by UID. An event with that property replaces one
 * instance (occurrence) of the recurring event that has the same UID.
 */
function replacedInstances(entries: readonly Component[]): Map<string | undefined, Property[]> {
  const replaced = new Map<string | undefined, Property[]>();
  for (const entry of entries) {
    const [uid, id] = [firstOf(entry, 'UID')?.value, firstOf(entry, 'RECURRENCE-ID')];
    if (uid === undefined || id === undefined) continue;
    if (!replaced.has(uid)) replaced.set(uid, []);
    replaced.get(uid)!.push(id);
  }
  return replaced;
}

/** Returns the days of an event. `isCut` is true if the event might have further instances after `lastDay`. */
function eventDays(
  event: Component,
  replaced: readonly Property[],
  today: number,
  lastDay: number,
): { readonly days: Iterable<string>; readonly isCut: boolean } {
  if (event.name !== 'VEVENT') throw new Unsupported(event, `it is a ${event.name}, not an event`);
  const begin = firstOf(event, 'DTSTART');
  if (begin === undefined) throw new Unsupported(event, 'it has no DTSTART');
  const exclusion = firstOf(event, 'EXRULE');
  if (exclusion !== undefined) throw new Unsupported(exclusion, 'EXRULE is not supported');
  const start = wholeDay(begin, begin.value);
  const length = lengthOf(event, start);
  const rules = allOf(event, 'RRULE').map((property) => parseRule(property, start));
  const added = allOf(event, 'RDATE').flatMap(wholeDays);
  const removed = new Set([...allOf(event, 'EXDATE'), ...replaced].flatMap(wholeDays));

  if (rules.length === 1 && isAnniversary(rules[0]!, start) && added.length + removed.size === 0 && start <= today) {
    const days = Array.from({ length: Math.min(length, 366) }, (_, i) => dayText(start + i).slice(5));
    // The event repeats every year, so try to use yearless dates (MM-DD). That fails if the event continues past
    // February 28 or 29, because its dates then depend on the year. For example, a two-day event that starts on
    // February 28 ends on February 29 in a leap year, but on March 1 in other years.
    if (!days.slice(0, -1).some((day) => day === '02-28' || day === '02-29')) return { days, isCut: false };
  }
  let isCut = false;
  const repeated = rules.flatMap((rule) => {
    const until = untilDay(rule, begin);
    const found = occurrences(rule, start, Math.min(until, lastDay));
    isCut ||= until > lastDay && found.length !== rule.count;
    return found;
  });
  const starts = [start, ...added, ...repeated].filter((day) => !removed.has(day)).sort((a, b) => a - b);
  return { days: covered(starts, length), isCut };
}

/**
 * Yields each day that an instance covers, without duplicates. The instances begin at `starts` and last `length` days.
 * Omits days before 1969-12-31, because no job can fire on them.
 */
function* covered(starts: readonly number[], length: number): Generator<string> {
  // Day -1 is 1969-12-31. Jobs can't fire before 1970-01-01 00:00 UTC, but west of Greenwich, the local date at that
  // moment was still 1969-12-31.
  let day = -1;
  for (const start of starts) for (day = Math.max(day, start); day < start + length; day++) yield dayText(day);
}

const partOfDay = (property: Property): Error =>
  new Unsupported(property, `${property.name} has a time of day, but a calendar has only whole days`);

/** Parses a date. Also accepts a time of 00:00, because some programs export all-day events that way. */
function wholeDay(property: Property, text: string): number {
  const { day, seconds = 0 } = dateValue(property, text);
  if (seconds !== 0) throw partOfDay(property);
  return day;
}

function wholeDays(property: Property): number[] {
  if ('range' in property.parameters) throw new Unsupported(property, 'RECURRENCE-ID with RANGE is not supported');
  return property.value.split(',').map((text) => wholeDay(property, text));
}

/** The number of days of each instance. DTEND is the first day after the event. */
function lengthOf(event: Component, start: number): number {
  const begin = firstOf(event, 'DTSTART')!;
  const end = firstOf(event, 'DTEND');
  const duration = firstOf(event, 'DURATION');
  let length = 0;
  if (end !== undefined) {
    const { day, seconds = 0 } = dateValue(end);
    // An end at 23:59 includes that day.
    if (seconds > 0 && seconds < daySeconds - 60) throw partOfDay(end);
    length = day - start + (seconds === 0 ? 0 : 1);
    if (length < 0) throw new Unsupported(end, 'DTEND is before DTSTART');
  } else if (duration !== undefined) {
    const match = /^\+?P(?=.)(?:(\d+)W)?(?:(\d+)D)?(?:T(?:(\d+)H)?(?:0+M)?(?:0+S)?)?$/i.exec(duration.value);
    const [, weeks = 0, days = 0, hours = 0] = match ?? [];
    length = 7 * Number(weeks) + Number(days) + Number(hours) / 24;
    if (match === null || !Number.isInteger(length)) {
      throw new Unsupported(duration, 'DURATION is not a number of whole days, such as P2D');
    }
  }
  if (length === 0 && dateValue(begin).seconds !== undefined) throw partOfDay(begin);
  return Math.max(length, 1);
}

/**
 * Returns the last day on which the rule's UNTIL allows an instance to start. UNTIL is normally in UTC. If the event
 * has a time zone, this function converts UNTIL to that zone.
 */
function untilDay({ until }: Rule, begin: Property): number {
  if (until === undefined) return Number.POSITIVE_INFINITY;
  const zone = begin.parameters.tzid;
  if (zone === undefined || !until.isUtc) return until.day;
  try {
    const [, date] = wallTime((until.day * daySeconds + until.seconds!) * 1_000, zone).split(' ');
    return Date.parse(date!) / 1_000 / daySeconds;
  } catch {
    throw new Unsupported(begin, `its UNTIL needs the time zone "${zone.slice(0, 60)}", which is not an IANA name`);
  }
}
