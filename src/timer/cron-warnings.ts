/** Finds cron expressions that are valid, but may not mean what their authors meant. */

import { isTaskdError } from '../base/errors.js';
import { CronFields, type CronRules } from './cron-fields.js';
import type { CronDialect } from './cron-plan.js';
import { readCron, weekdayNames } from './cron-reader.js';
import { splitCron } from './cron-text.js';

type Dialect = Parameters<typeof readCron>[1];

const monthDays = Array.from({ length: 31 }, (_, i) => i + 1);

/** Undefined if the dialect refuses the expression. */
function tryRead(expression: string, dialect: Dialect): CronRules | undefined {
  try {
    return readCron(expression, dialect);
  } catch (error) {
    if (isTaskdError(error)) return undefined;
    throw error;
  }
}

/**
 * Says why the expression needs a named dialect, or returns ''. It needs one if `cron` and `spring` both accept it, and
 * give it different fires. Quartz needs no check, because `cron` refuses what Quartz would read differently.
 *
 * `stored` is the job's schedule so far. A job that has the expression as `cron` would read it may keep it.
 */
export function ambiguity(
  expression: string,
  stored?: { readonly cron: string; readonly dialect: CronDialect },
): string {
  if (stored?.cron === expression && (stored.dialect === 'cron' || stored.dialect === 'format-1')) return '';
  const spring = tryRead(expression, 'spring');
  const cron = spring && tryRead(expression, 'cron');
  if (spring === undefined || cron === undefined || new CronFields(cron).equals(new CronFields(spring))) return '';
  const weekdays = splitCron(expression)[5]!;
  const [here, there] = (['cron', 'spring'] as const).map((dialect) => {
    const { isDay } = readCron(`0 0 0 * * ${weekdays}`, dialect);
    return weekdayNames.filter((_, weekday) => monthDays.every((day) => isDay(day, weekday, 31))).join();
  });
  const cause =
    here === there
      ? 'crontab fires on days that match either day field, but Spring fires only on days that match both'
      : `day-of-week "${weekdays}" is ${here} in crontab, but ${there} in Spring`;
  const remedy = "name the dialect that you mean: spring or cron, as in --dialect spring or dialect: 'spring'";
  return `cron "${expression}": ${cause}; ${remedy}`;
}

/** For a job that should fire on working days. Returns a warning if the expression's days are Monday to Friday, or ''. */
export function weekendWarning(expression: string, dialect: Dialect): string {
  const rules = tryRead(expression, dialect);
  const isAsUsual = (weekday: number): boolean =>
    monthDays.every((day) => rules?.isDay(day, weekday, 31) === (weekday >= 1 && weekday <= 5));
  if (!weekdayNames.every((_, weekday) => isAsUsual(weekday))) return '';
  const cause = 'it has only Monday to Friday, so the job never fires on a working weekend';
  return `cron "${expression}": ${cause}; write * as the day-of-week, and onlyWorkdays chooses the days`;
}
