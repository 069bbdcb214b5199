/** Compares fire times with those of the package cron-parser, and names each deliberate difference. */

import { CronExpressionParser } from 'cron-parser';
import type { Arbitrary } from 'fast-check';
import { isTaskdError } from '../../src/base/errors.js';
import { type CronDialect, planCron } from '../../src/timer/cron-plan.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

const monthNames = 'JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC'.split(' ');
const weekdayNames = 'SUN MON TUE WED THU FRI SAT'.split(' ');
const three = [1, 2, 3];
const shown = (ms: number): string => new Date(ms).toISOString().slice(0, 19).replace(/:00$/, '');

function ours(expression: string, zone: string, afterMs: number, dialect: CronDialect = 'cron'): string {
  try {
    const plan = planCron(expression, zone, dialect);
    let atMs = afterMs;
    return three
      .map(() => {
        atMs = plan.next(atMs)!;
        return shown(atMs);
      })
      .join(' ');
  } catch (error) {
    if (isTaskdError(error)) return 'refused';
    throw error;
  }
}

function theirs(expression: string, tz: string, currentDate: number): string {
  try {
    const fires = CronExpressionParser.parse(expression, { tz, currentDate });
    return three.map(() => shown(fires.next().getTime())).join(' ');
  } catch {
    return 'refused';
  }
}

/** A list of ascending values and ranges that don't overlap, with or without steps. */
function list(min: number, max: number, names: readonly string[] = []): Arbitrary<string> {
  const bounds = fc.uniqueArray(fc.integer({ min, max }), { minLength: 1, maxLength: 5 });
  return fc.tuple(bounds, fc.integer({ min: 0, max: 5 }), fc.boolean()).map(([values, step, isNamed]) => {
    const words = values.sort((a, b) => a - b).map((value) => (isNamed && names[value - min]) || String(value));
    if (step === 0) return words.join(',');
    const items: string[] = [];
    while (words.length > 1) items.push(`${words.shift()}-${words.shift()}${step === 1 || isNamed ? '' : `/${step}`}`);
    return [...items, ...words].join(',');
  });
}

function field(min: number, max: number, names: readonly string[] = []): Arbitrary<string> {
  const start = fc.oneof(fc.constant('*'), fc.integer({ min, max }));
  const stepped = fc.tuple(start, fc.integer({ min: 1, max })).map((parts) => parts.join('/'));
  return fc.oneof(fc.constant('*'), stepped, { arbitrary: list(min, max, names), weight: 2 });
}

// Up to 28, so that every month has the day.
const days = fc.oneof(
  list(1, 28),
  list(1, 27).map((text) => `${text},L`),
  fc.constant('L'),
);
const weekdays = fc.oneof(
  list(0, 6, weekdayNames),
  fc.tuple(fc.constantFrom(...weekdayNames, 0, 3, 6), fc.constantFrom('L', '#1', '#2', '#4')).map((p) => p.join('')),
);
const cases = fc.record({
  time: fc.tuple(field(0, 59), field(0, 59), field(0, 23)).map((fields) => fields.join(' ')),
  month: field(1, 12, monthNames),
  // These zones don't change their offset.
  zone: fc.constantFrom('UTC', 'Asia/Kathmandu', 'Pacific/Honolulu', 'Pacific/Kiritimati'),
  afterMs: fc.integer({ min: Date.UTC(2026, 0), max: Date.UTC(2090, 0) }),
});

for (const dialect of ['cron', 'format-1'] as const) {
  t.test(`the dialect ${dialect} fires when cron-parser does`, async (t) => {
    const orAny = (values: Arbitrary<string>) => fc.oneof(fc.constant('*'), values);
    await fc.assert(
      fc.property(cases, orAny(days), orAny(weekdays), ({ time, month, zone, afterMs }, day, weekday) => {
        const expression = `${time} ${day} ${month} ${weekday}`;
        const fires = ours(expression, zone, afterMs, dialect);
        return fires !== 'refused' && fires === theirs(expression, zone, afterMs);
      }),
      { numRuns: 200 },
    );
    t.pass('200 expressions');
  });
}

t.test('the dialect quartz fires when cron-parser does, if weekdays are counted from 1', async (t) => {
  const oneOfBoth = fc.oneof(fc.tuple(days, fc.constant('?')), fc.tuple(fc.constant('?'), weekdays));
  await fc.assert(
    fc.property(cases, oneOfBoth, ({ time, month, zone, afterMs }, [day, weekday]) => {
      const fromOne = weekday.replace(/(?<![#/])\d/g, (digit) => String(Number(digit) + 1));
      const fires = ours(`${time} ${day} ${month} ${fromOne}`, zone, afterMs, 'quartz');
      return fires !== 'refused' && fires === theirs(`${time} ${day} ${month} ${weekday}`, zone, afterMs);
    }),
    { numRuns: 200 },
  );
  t.pass('200 expressions');
});

/** Berlin's clocks skip 02:00 to 03:00 on 2026-03-29, and repeat that hour on 2026-10-25. The times are in UTC. */
const otherTimes: readonly { why: string; expression: string; after: string; ours: string; theirs: string }[] = [
  {
    why: 'as in crontab(5), a day must match both day fields if one begins with *',
    expression: '0 12 */2 * MON',
    after: '2026-06-01',
    ours: '2026-06-01T10:00 2026-06-15T10:00 2026-06-29T10:00',
    theirs: '2026-06-01T10:00 2026-06-03T10:00 2026-06-05T10:00',
  },
  {
    why: 'a fixed time that is skipped fires right after the jump',
    expression: '30 2 * * *',
    after: '2026-03-29',
    ours: '2026-03-29T01:00 2026-03-30T00:30 2026-03-31T00:30',
    theirs: '2026-03-29T01:30 2026-03-30T00:30 2026-03-31T00:30',
  },
  {
    why: "steps don't fire in a skipped hour",
    expression: '0/30 2 * * *',
    after: '2026-03-29',
    ours: '2026-03-30T00:00 2026-03-30T00:30 2026-03-31T00:00',
    theirs: '2026-03-29T01:00 2026-03-29T01:30 2026-03-30T00:00',
  },
  {
    why: 'steps fire in both copies of a repeated hour',
    expression: '0/30 2 * * *',
    after: '2026-10-24T12:00',
    ours: '2026-10-25T00:00 2026-10-25T00:30 2026-10-25T01:00',
    theirs: '2026-10-25T00:00 2026-10-25T00:30 2026-10-26T01:00',
  },
];

t.test('the dialect cron deliberately fires at other times', (t) => {
  for (const { why, expression, after, ...expected } of otherTimes) {
    const asked = [expression, 'Europe/Berlin', Date.parse(`${after}Z`)] as const;
    t.same({ ours: ours(...asked), theirs: theirs(...asked) }, expected, why);
  }
  t.end();
});

t.test('the dialect cron deliberately accepts other expressions', (t) => {
  const accepted = (expression: string): boolean[] =>
    [ours, theirs].map((fires) => fires(expression, 'UTC', Date.UTC(2026, 0)) !== 'refused');
  for (const [why, expression] of Object.entries({
    'a range that wraps': '0 22-2 * * *',
    'the nearest workday': '0 12 15W * *',
    'days before the end of the month': '0 12 L-3 * *',
    'a year': '0 0 12 1 * * 2030',
    'a value that is listed twice': '0 12 * * 0,7',
    'a list with #': '0 12 * * 1#1,5#2',
  })) {
    t.same(accepted(expression), [true, false], `only taskd accepts ${why}`);
  }
  for (const [why, expression] of Object.entries({
    'a step that is longer than its field': '*/90 * * * *',
    'a step of weekdays without an end': '0 12 * * 1/2',
    'a weekday number that may be meant for Quartz': '0 0 12 ? * 2',
    'a random value': 'H * * * *',
    'four fields': '* * * *',
  })) {
    t.same(accepted(expression), [false, true], `only cron-parser accepts ${why}`);
  }
  t.end();
});
