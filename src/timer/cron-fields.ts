import { civilFromDays, daysFromCivil, daysInMonth, weekday } from './civil-date.js';

const daySec = 86_400;
/**
 * How many months to search for a matching day. The calendar, including weekdays, repeats after 400 years. So an
 * expression that matches no day in 400 years never fires.
 */
const searchMonths = 400 * 12;

/** Returns true if a day matches, given its weekday (0 is Sunday) and the length of its month. */
export type DayTest = (day: number, weekday: number, monthLength: number) => boolean;

/** A parsed cron expression, in the same form for all dialects. Lists may be unsorted and contain duplicates. */
export interface CronRules {
  readonly seconds: readonly number[];
  readonly minutes: readonly number[];
  readonly hours: readonly number[];
  /** 1 to 12. */
  readonly months: readonly number[];
  /** Undefined: every year. */
  readonly years: readonly number[] | undefined;
  readonly isDay: DayTest;
  /** True if the expression fires at fixed times of day: second, minute and hour are numbers or lists of numbers. */
  readonly isFixedTime: boolean;
}

/**
 * A cron expression, compiled to small lookup tables. Finds the next matching wall time with integer arithmetic, and
 * knows nothing about time zones. A *wall time* is a local date and time, given as seconds since 1970-01-01T00:00 with
 * 86,400 seconds in every day.
 */
export class CronFields {
  readonly isFixedTime: boolean;
  /**
   * Entry `n` is the lowest matching second that is at least `n`, or -1 if there is none. For example, if the seconds 0
   * and 30 match, entry 0 is 0, entries 1 to 30 are 30, and the others are -1. `#minutes`, `#hours` and `#months` work
   * the same way.
   */
  readonly #seconds: Int8Array;
  readonly #minutes: Int8Array;
  readonly #hours: Int8Array;
  readonly #months: Int8Array;
  readonly #years: ReadonlySet<number> | undefined;
  /** The first matching time of a day, in seconds. */
  readonly #firstTime: number;
  /** One bit mask of matching days for each kind of month (see `monthKind`). Bit 0 is the 1st of the month. */
  readonly #days: Int32Array = new Int32Array(28);

  constructor(rules: CronRules) {
    this.isFixedTime = rules.isFixedTime;
    this.#seconds = successors(rules.seconds, 60);
    this.#minutes = successors(rules.minutes, 60);
    this.#hours = successors(rules.hours, 24);
    this.#months = successors(rules.months, 13);
    this.#years = rules.years && new Set(rules.years);
    this.#firstTime = this.#hours[0]! * 3_600 + this.#minutes[0]! * 60 + this.#seconds[0]!;
    for (let firstWeekday = 0; firstWeekday < 7; firstWeekday++) {
      for (let length = 28; length <= 31; length++) {
        let mask = 0;
        for (let day = 1; day <= length; day++) {
          if (rules.isDay(day, (firstWeekday + day - 1) % 7, length)) mask |= 1 << (day - 1);
        }
        this.#days[monthKind(firstWeekday, length)] = mask;
      }
    }
  }

  /** Returns the first matching wall time after `wallSec`, or undefined if there is none. */
  next(wallSec: number): number | undefined {
    const from = wallSec + 1;
    const days = Math.floor(from / daySec);
    const day = this.#nextDay(days);
    if (day === undefined) return undefined;
    if (day !== days) return day * daySec + this.#firstTime;
    const time = this.#nextTime(from - days * daySec);
    if (time >= 0) return days * daySec + time;
    const later = this.#nextDay(days + 1);
    return later === undefined ? undefined : later * daySec + this.#firstTime;
  }

  /** True if both expressions always fire at the same times, in every zone. */
  equals(other: CronFields): boolean {
    return this.#key() === other.#key();
  }

  #key(): string {
    const tables = [this.#seconds, this.#minutes, this.#hours, this.#months, this.#days, [...(this.#years ?? [])]];
    return `${tables.join(';')};${this.isFixedTime}`;
  }

  /** Returns the first matching time of the day at or after `time`, in seconds, or -1 if there is none. */
  #nextTime(time: number): number {
    const hour = Math.floor(time / 3_600);
    const minute = Math.floor(time / 60) % 60;
    if (this.#hours[hour] === hour) {
      if (this.#minutes[minute] === minute) {
        const second = this.#seconds[time % 60]!;
        if (second >= 0) return hour * 3_600 + minute * 60 + second;
      }
      const next = minute === 59 ? -1 : this.#minutes[minute + 1]!;
      if (next >= 0) return hour * 3_600 + next * 60 + this.#seconds[0]!;
    }
    const next = hour === 23 ? -1 : this.#hours[hour + 1]!;
    return next < 0 ? -1 : next * 3_600 + this.#minutes[0]! * 60 + this.#seconds[0]!;
  }

  /** Returns the first matching day at or after `days`. The argument and the result are days since 1970-01-01. */
  #nextDay(days: number): number | undefined {
    const date = civilFromDays(days);
    let { year, month } = date;
    let below = date.day - 1;
    for (let i = 0; i <= searchMonths; i++) {
      if (this.#months[month] === month && (this.#years === undefined || this.#years.has(year))) {
        const first = daysFromCivil(year, month, 1);
        const mask = this.#days[monthKind(weekday(first), daysInMonth(year, month))]! & (-1 << below);
        if (mask !== 0) return first + 31 - Math.clz32(mask & -mask);
      }
      below = 0;
      if (++month === 13) {
        month = 1;
        year++;
      }
    }
    return undefined;
  }
}

/**
 * Returns a month's *kind*, a number from 0 to 27. Months of the same kind have the same length and begin on the same
 * weekday, so they have the same matching days.
 */
function monthKind(firstWeekday: number, length: number): number {
  return firstWeekday * 4 + length - 28;
}

function successors(values: readonly number[], length: number): Int8Array {
  const table = new Int8Array(length).fill(-1);
  for (const value of values) table[value] = value;
  for (let i = length - 2; i >= 0; i--) if (table[i] === -1) table[i] = table[i + 1]!;
  return table;
}
