import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { hasFields } from '../../base/objects.js';
import { checkNotMisplaced, checkOptions, type OptionNames, shown } from '../../base/options.js';
import { type PlainDateLike, temporalClass } from '../../base/time-options.js';
import { appFields, type Schedulers } from '../../link/schedulers.js';
import { type VersionCheck, versionFields, versionNames } from '../../model/expected-version.js';
import { checkName } from '../../model/job-definition.js';
import { calendarProblem } from '../../model/policy-rules.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { appSettings } from '../../net/wire/methods.js';
import { daysInMonth } from '../../timer/civil-date.js';
import type { ShardLog } from './shard-log.js';

/** The two lists of a calendar. Each entry is a date such as '2030-12-31', or '12-31' for that day in every year. */
export interface CalendarDays<Day = string> {
  /** The days off. The jobs that use the calendar don't fire on them. */
  readonly days: readonly Day[];
  /**
   * Days on which jobs with `onlyWorkdays` fire besides Monday to Friday, such as China's working weekends. A date in one
   * list wins against a day of every year in the other. Default: none.
   */
  readonly workdays?: readonly Day[] | undefined;
}

const listNames: OptionNames<CalendarDays> = { days: true, workdays: true };

/** Manages the calendars of apps. A calendar lists days off, on which its jobs don't fire, and extra working days. */
export class Calendars {
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;

  /** @internal */
  constructor(schedulers: Schedulers, log: ShardLog) {
    this.#schedulers = schedulers;
    this.#log = log;
  }

  /**
   * Creates or replaces a calendar. `days` is `{ days, workdays, expectedVersion }`, or only the array of the days off. The
   * change applies at once to the jobs that use the calendar.
   */
  async put(
    appName: string,
    name: string,
    days: readonly (string | PlainDateLike)[] | (CalendarDays<string | PlainDateLike> & VersionCheck),
    misplaced?: never,
  ): Promise<void> {
    checkNotMisplaced(misplaced, 'calendars.put', 'three', 'give { days, workdays } as the third');
    checkName(name, 'the calendar');
    const lists = (hasFields(days) ? days : { days }) as CalendarDays & VersionCheck;
    checkOptions(lists, 'a calendar', { ...listNames, ...versionNames });
    const [off, working] = [dayNumbers('days', lists.days), dayNumbers('workdays', lists.workdays ?? [])];
    const both = [...working].find((day) => off.has(day));
    if (both !== undefined) throw invalid(`${dayText(both)} is both a day off and a working day: remove one entry`);
    const calendar = new taskd.Calendar({ name, days: [...off], workdays: [...working] });
    const problem = calendarProblem(calendar);
    if (problem !== '') throw invalid(problem);
    await this.#change(appName, { calendar, knowsWorkdays: true, ...versionFields(lists) });
  }

  /** The names of the app's calendars, sorted. */
  async list(appName: string): Promise<readonly string[]> {
    return (await this.#ask(appName)).calendarNames;
  }

  /** The days off of a calendar, sorted. Rejects with NOT_FOUND if there is no such calendar. */
  async get(appName: string, name: string): Promise<readonly string[]> {
    return (await this.describe(appName, name)).days;
  }

  /** Both lists of a calendar, sorted, and its version. `workdays` is absent if it has none. Rejects like `get`. */
  async describe(appName: string, name: string): Promise<CalendarDays & { readonly version: number }> {
    checkName(name, 'the calendar');
    const { calendar } = await this.#ask(appName, name);
    if (calendar == null) throw new TaskdError(ErrorCode.NOT_FOUND, `there is no calendar ${name}`);
    return { ...calendarDaysIn(calendar), version: calendar.version ?? 0 };
  }

  /** Deletes a calendar. Rejects with CONFLICT if a job uses it or its version is unexpected, and with NOT_FOUND if it doesn't exist. */
  async remove(appName: string, name: string, options: VersionCheck = {}): Promise<void> {
    checkName(name, 'the calendar');
    checkOptions(options, 'calendars.remove', { expectedVersion: true });
    await this.#change(appName, { calendar: { name }, remove: true, ...versionFields(options) });
  }

  #ask(appName: string, calendar = ''): Promise<taskd.AppSettingsResponse> {
    return this.#schedulers.queryApp(appName, (app, deadline) =>
      this.#schedulers.ask(app.shard, appSettings, { ...appFields(app), calendar }, deadline),
    );
  }

  #change(appName: string, put: taskd.CalendarPut.$Properties): Promise<void> {
    return this.#schedulers.changeApp(appName, { verb: 'manage', create: !put.remove }, async (app, deadline) => {
      const value = taskd.CalendarPut.encode({ ...put, appId: app.appId }).finish();
      await this.#log.command(app, 'the change of the calendar', taskd.RecordType.CALENDAR_PUT, value, deadline);
    });
  }
}

const leapYear = 2000;

/** Returns the dates in ascending order. */
function dayNumbers(what: string, days: readonly string[]): Set<number> {
  if (!Array.isArray(days)) throw invalid(`${what} is ${shown(days)}: give an array of dates`);
  return new Set(days.map(dayNumber).sort((a, b) => a - b));
}

/** Encodes a date as a number: YYYYMMDD, or MMDD for every year. See `Calendar.days` in job-policy.proto. @internal */
export function dayNumber(given: unknown): number {
  // The text of a day in another calendar is its ISO date, and then that calendar in brackets.
  const text = temporalClass(given) === 'PlainDate' ? String(given).split('[')[0] : given;
  const match = typeof text === 'string' ? /^(?:([1-9]\d{3})-)?(\d\d)-(\d\d)$/.exec(text) : null;
  const [year = 0, month = 0, day = 0] = match?.slice(1).map((digits) => Number(digits ?? 0)) ?? [];
  if (month >= 1 && month <= 12 && day >= 1 && day <= daysInMonth(year || leapYear, month))
    return year * 10_000 + month * 100 + day;
  throw invalid(`${shown(text)} is not a date: write 2030-12-31, or 12-31 for every year`);
}

/** @internal */
export function calendarDaysIn({ days, workdays }: taskd.Calendar.$Properties): CalendarDays {
  return { days: days!.map(dayText), ...(workdays!.length > 0 && { workdays: workdays!.map(dayText) }) };
}

function dayText(number: number): string {
  const digits = String(number).padStart(4, '0');
  return [digits.slice(0, -4), digits.slice(-4, -2), digits.slice(-2)].filter((part) => part !== '').join('-');
}
