import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { appFields, type Schedulers } from '../../link/schedulers.js';
import { checkName } from '../../model/job-definition.js';
import { calendarProblem } from '../../model/policy-rules.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { appSettings } from '../../net/wire/methods.js';
import { daysInMonth } from '../../timer/civil-date.js';
import type { ShardLog } from './shard-log.js';

/** Manages the calendars of apps. A calendar is a list of excluded days: jobs that use it don't fire on those days. */
export class Calendars {
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;

  /** @internal */
  constructor(schedulers: Schedulers, log: ShardLog) {
    this.#schedulers = schedulers;
    this.#log = log;
  }

  /**
   * Creates or replaces a calendar. Each of `days` is a date such as '2030-12-31', or '12-31' for that day in every
   * year. The change applies at once to the jobs that use the calendar.
   */
  async put(appName: string, name: string, days: readonly string[]): Promise<void> {
    checkName(name, 'the calendar');
    if (!Array.isArray(days)) throw invalid(`days is ${shown(days)}: give an array of dates`);
    const calendar = new taskd.Calendar({ name, days: [...new Set(days.map(dayNumber))].sort((a, b) => a - b) });
    const problem = calendarProblem(calendar);
    if (problem !== '') throw invalid(problem);
    await this.#change(appName, { calendar });
  }

  /** The names of the app's calendars, sorted. */
  async list(appName: string): Promise<readonly string[]> {
    return (await this.#ask(appName)).calendarNames;
  }

  /** The days of a calendar, sorted. Rejects with NOT_FOUND if there is no such calendar. */
  async get(appName: string, name: string): Promise<readonly string[]> {
    checkName(name, 'the calendar');
    const { calendar } = await this.#ask(appName, name);
    if (calendar == null) throw new TaskdError(ErrorCode.NOT_FOUND, `there is no calendar ${name}`);
    return calendar.days!.map(dayText);
  }

  /** Deletes a calendar. Rejects with CONFLICT if a job uses it, and with NOT_FOUND if it doesn't exist. */
  async remove(appName: string, name: string): Promise<void> {
    checkName(name, 'the calendar');
    await this.#change(appName, { calendar: { name }, remove: true });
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

/** Encodes a date as a number: YYYYMMDD, or MMDD for every year. See `Calendar.days` in job-policy.proto. */
function dayNumber(text: unknown): number {
  const match = typeof text === 'string' ? /^(?:([1-9]\d{3})-)?(\d\d)-(\d\d)$/.exec(text) : null;
  const [year = 0, month = 0, day = 0] = match?.slice(1).map((digits) => Number(digits ?? 0)) ?? [];
  if (month >= 1 && month <= 12 && day >= 1 && day <= daysInMonth(year || leapYear, month))
    return year * 10_000 + month * 100 + day;
  throw invalid(`${shown(text)} is not a date: write 2030-12-31, or 12-31 for every year`);
}

/** @internal */
export function dayText(number: number): string {
  const digits = String(number).padStart(4, '0');
  return [digits.slice(0, -4), digits.slice(-4, -2), digits.slice(-2)].filter((part) => part !== '').join('-');
}
