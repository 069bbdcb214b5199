import { CronExpressionParser } from 'cron-parser';
import { ErrorCode, TaskdError } from '../base/errors.js';
import type { CronRules } from './cron-fields.js';
import { cronMacros } from './cron-text.js';

/**
 * Reads cron expressions as taskd's first release did, for jobs that were stored under that release's rules. These
 * rules are frozen: the accepted expressions and their fire times must not change, even where they are surprising. For
 * example:
 * - If day-of-month and day-of-week are both restricted (not a wildcard), a day only has to match one of them. Even `*`
 *   with a step, such as a step of 2, counts as restricted.
 * - In day-of-week, a step without an end value continues up to 7 (Sunday). So `1/2` means 1, 3, 5 and 7: Monday,
 *   Wednesday, Friday and Sunday.
 *
 * Only this file uses the package cron-parser.
 */

const expressionLengthMax = 256;

const numbers = String.raw`(?:\*|\d{1,2}(?:-\d{1,2})?)(?:\/\d{1,2})?`;
/**
 * For each field, the pattern that each of its comma-separated items must match. Without this check, `cron-parser`
 * would accept more than the first release did, such as `FRI-SUN`.
 */
const items: readonly RegExp[] = [
  new RegExp(`^${numbers}$`),
  new RegExp(`^${numbers}$`),
  new RegExp(`^${numbers}$`),
  new RegExp(`^(?:${numbers}|\\?|L)$`),
  /^(?:\*|(?:\d{1,2}|[A-Z]{3})(?:-(?:\d{1,2}|[A-Z]{3}))?)(?:\/\d{1,2})?$/i,
  /^(?!(?!0|SUN).+-SUN)(?:(?:[*?]|(?:\d|[A-Z]{3})(?:-(?:\d|[A-Z]{3}))?)(?:\/\d)?|(?:\d|[A-Z]{3})(?:L|#\d))$/i,
];

export function readFormat1(expression: string): CronRules {
  const trimmed = expression.trim();
  const text = cronMacros.get(trimmed.toLowerCase()) ?? trimmed;
  const texts = text.split(/\s+/);
  if (texts.length === 5) texts.unshift('0');
  if (expression.length > expressionLengthMax || texts.length !== 6) refuse(expression);

  const { second } = parseField(expression, texts, 0);
  const { minute } = parseField(expression, texts, 1);
  const { hour } = parseField(expression, texts, 2);
  const { dayOfMonth } = parseField(expression, texts, 3);
  const { month } = parseField(expression, texts, 4);
  const { dayOfWeek } = parseField(expression, texts, 5);

  const days = new Set<number | string>(dayOfMonth.values);
  const weekdays = new Set<number | string>(
    (dayOfWeek.values as readonly (number | string)[]).map((value) =>
      typeof value === 'number' ? value % 7 : `${Number.parseInt(value, 10) % 7}L`,
    ),
  );
  const isDayOfMonth = (day: number, length: number): boolean => days.has(day) || (day === length && days.has('L'));
  const isDayOfWeek = (day: number, weekday: number, length: number): boolean =>
    (weekdays.has(weekday) && (dayOfWeek.nthDay === 0 || dayOfWeek.nthDay === Math.ceil(day / 7))) ||
    (day > length - 7 && weekdays.has(`${weekday}L`));

  return {
    seconds: second.values,
    minutes: minute.values,
    hours: hour.values,
    months: month.values,
    years: undefined,
    isDay: (day, weekday, length) => {
      if (dayOfWeek.isWildcard) return dayOfMonth.isWildcard || isDayOfMonth(day, length);
      return isDayOfWeek(day, weekday, length) || (!dayOfMonth.isWildcard && isDayOfMonth(day, length));
    },
    isFixedTime: texts.slice(0, 3).every((text) => /^\d+(?:,\d+)*$/.test(text)),
  };
}

/** Parses one field, with `*` in all others, so that the parser doesn't check how the fields combine. */
function parseField(
  expression: string,
  texts: readonly string[],
  index: number,
): ReturnType<typeof CronExpressionParser.parse>['fields'] {
  const text = texts[index]!;
  if (!text.split(',').every((item) => items[index]!.test(item))) refuse(expression);
  try {
    const alone = texts.map((_, i) => (i === index ? text : '*')).join(' ');
    return CronExpressionParser.parse(alone, { currentDate: 0, tz: 'UTC' }).fields;
  } catch {
    return refuse(expression);
  }
}

function refuse(expression: string): never {
  throw new TaskdError(
    ErrorCode.INVALID,
    `cron "${expression.slice(0, expressionLengthMax)}" is not valid under the cron rules of taskd's first release; rewrite the expression`,
  );
}
