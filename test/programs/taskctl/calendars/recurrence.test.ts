/** Compares the expansion of recurrence rules with that of ical.js, and names the rules that ical.js gets wrong. */
import ICAL from 'ical.js';
import { occurrences, parseRule } from '../../../../src/programs/taskctl/calendars/recurrence.js';
import fc from '../../../support/seeded-check.js';
import t from '../../../support/tap.js';

const dayMs = 86_400_000;
const dayText = (day: number): string => new Date(day * dayMs).toISOString().slice(0, 10);

/** The days after `start` on which the rule occurs, at most `count`. */
function ours(rule: string, start: string, count: number): string[] {
  const day = Date.parse(start) / dayMs;
  const parsed = parseRule({ name: 'RRULE', parameters: {}, value: `${rule};COUNT=${count + 1}`, line: 1 }, day);
  return occurrences(parsed, day, day + 100 * 366)
    .slice(1)
    .map(dayText);
}

function theirs(rule: string, start: string, count: number): string[] {
  const iterator = ICAL.Recur.fromString(rule).iterator(ICAL.Time.fromDateString(start));
  const days = Array.from({ length: count + 1 }, () => iterator.next().toString());
  return days.filter((day) => day > start).slice(0, count);
}

t.test('the rules of holidays and of ordinary meetings occur on the same days as in ical.js', async (t) => {
  const weekday = fc.constantFrom('SU', 'MO', 'TU', 'WE', 'TH', 'FR', 'SA');
  const nthWeekday = fc.tuple(fc.constantFrom(1, 2, 3, 4, -1, -2), weekday).map((parts) => parts.join(''));
  const upTo = (max: number) => fc.integer({ min: 1, max });
  const rules = fc.oneof(
    fc.tuple(fc.constantFrom('DAILY', 'WEEKLY', 'MONTHLY', 'YEARLY'), upTo(4)).map(([f, n]) => `${f};INTERVAL=${n}`),
    fc.tuple(upTo(3), fc.uniqueArray(weekday, { minLength: 1 })).map(([n, d]) => `WEEKLY;INTERVAL=${n};BYDAY=${d}`),
    nthWeekday.map((day) => `MONTHLY;BYDAY=${day}`),
    fc.constantFrom(1, 15, 28, -1).map((day) => `MONTHLY;BYMONTHDAY=${day}`),
    fc.tuple(upTo(12), nthWeekday).map(([month, day]) => `YEARLY;BYMONTH=${month};BYDAY=${day}`),
    fc.tuple(upTo(12), upTo(28)).map(([month, day]) => `YEARLY;BYMONTH=${month};BYMONTHDAY=${day}`),
  );
  const starts = fc
    .integer({ min: 20_000, max: 25_000 })
    .map(dayText)
    .filter((day) => !day.endsWith('02-29'));
  const isSame = (rule: string, start: string): boolean =>
    ours(`FREQ=${rule}`, start, 6).join() === theirs(`FREQ=${rule}`, start, 6).join();
  await fc.assert(fc.property(rules, starts, isSame), { numRuns: 300 });
  t.pass('300 rules');
});

t.test('where ical.js departs from RFC 5545, taskd follows the RFC', async (t) => {
  const cases: [why: string, rule: string, start: string, ours: string, theirs: string][] = [
    ['a date that does not exist is skipped', 'FREQ=YEARLY', '2028-02-29', '2032-02-29', '2029-03-01'],
    ['a weekday may have two digits', 'FREQ=YEARLY;BYDAY=20MO', '2030-05-20', '2031-05-19', '2030-05-27'],
    ['BYSETPOS selects in a week', 'FREQ=WEEKLY;BYDAY=MO,FR;BYSETPOS=-1', '2030-01-04', '2030-01-11', '2030-01-07'],
    ['BYMONTHDAY applies to every month', 'FREQ=YEARLY;BYMONTHDAY=1', '2030-01-01', '2030-02-01', '2031-01-01'],
  ];
  for (const [why, rule, start, ...next] of cases)
    t.same([...ours(rule, start, 1), ...theirs(rule, start, 1)], next, why);
});
