import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { type CronDialect, planCron } from '../../src/timer/cron-plan.js';
import { cases } from '../support/cases.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

const minuteMs = 60_000;

/** Returns the next `count` fires, in UTC. Leaves out the seconds if they are 0. */
function fires(expression: string, dialect: CronDialect, from: string, count: number): string {
  const plan = planCron(expression, 'UTC', dialect);
  const times: string[] = [];
  let after: number | undefined = Date.parse(from);
  while (times.length < count) {
    after = plan.next(after);
    if (after === undefined) break;
    times.push(new Date(after).toISOString().slice(0, 19).replace(/:00$/, ''));
  }
  return times.join(' ');
}

/** Generates one field of a cron expression as crontab(5) describes it: its text, and the values that it stands for. */
function crontabField(min: number, max: number, names: readonly string[] = []) {
  const write = (value: number) => fc.constantFrom(String(value), names[value - min] ?? String(value));
  const range = fc.tuple(fc.integer({ min, max }), fc.integer({ min, max })).map((ends) => ends.sort((a, b) => a - b));
  const step = fc.integer({ min: 1, max: Math.min(max, 7) });
  const from = (a: number, b: number, n: number) =>
    Array.from({ length: Math.floor((b - a) / n) + 1 }, (_, i) => a + i * n);
  const item = fc.oneof(
    fc.integer({ min, max }).chain((value) => write(value).map((text) => ({ text, values: [value] }))),
    range.chain(([a, b]) =>
      fc.tuple(write(a!), write(b!)).map((ends) => ({ text: ends.join('-'), values: from(a!, b!, 1) })),
    ),
    fc.tuple(range, step).map(([[a, b], n]) => ({ text: `${a}-${b}/${n}`, values: from(a!, b!, n) })),
    step.map((n) => ({ text: `*/${n}`, values: from(min, max, n) })),
    fc.constant({ text: '*', values: from(min, max, 1) }),
  );
  const star = fc.constant([{ text: '*', values: from(min, max, 1) }]);
  return fc.oneof(star, fc.array(item, { minLength: 1, maxLength: 3 })).map((items) => ({
    text: items.map(({ text }) => text).join(','),
    values: new Set(items.flatMap(({ values }) => values)),
  }));
}

t.test("the dialect `cron` fires at the same times as a model of Debian's cron", async (t) => {
  const months = 'jan feb mar apr may jun jul aug sep oct nov dec'.split(' ');
  const weekdays = 'Sun Mon Tue Wed Thu Fri Sat Sun'.split(' ');
  const fields = fc.tuple(
    crontabField(0, 59),
    crontabField(0, 23),
    crontabField(1, 31),
    crontabField(1, 12, months),
    // Don't use "Sun" for 7: in Debian's cron it means 0, so it can't be the end of a range.
    crontabField(0, 7, weekdays.slice(0, 7)),
  );
  const start = fc.integer({ min: Date.parse('2000-01-01') / minuteMs, max: Date.parse('2060-01-01') / minuteMs });
  let compared = 0;
  await fc.assert(
    fc.property(fields, start, ([minute, hour, day, month, weekday], from) => {
      const expression = [minute, hour, day, month, weekday].map(({ text }) => text).join(' ');
      let plan: ReturnType<typeof planCron>;
      try {
        plan = planCron(expression, 'UTC', 'cron');
      } catch (error) {
        return (error as Error).message.includes('never fire');
      }
      const isStar = day.text.startsWith('*') || weekday.text.startsWith('*');
      let after = from * minuteMs;
      for (let at = from + 1; at < from + 40 * 1_440; at++) {
        const date = new Date(at * minuteMs);
        const isDay = day.values.has(date.getUTCDate());
        const isWeekday = weekday.values.has(date.getUTCDay()) || (date.getUTCDay() === 0 && weekday.values.has(7));
        const isMatch =
          minute.values.has(date.getUTCMinutes()) &&
          hour.values.has(date.getUTCHours()) &&
          month.values.has(date.getUTCMonth() + 1) &&
          (isStar ? isDay && isWeekday : isDay || isWeekday);
        if (!isMatch) continue;
        const next = plan.next(after);
        if (next !== at * minuteMs) throw new Error(`${expression} after ${after}: ${next}, not ${at * minuteMs}`);
        after = next;
        if (++compared % 50 === 0) return true;
      }
      return plan.next(after)! >= (from + 40 * 1_440) * minuteMs;
    }),
    { numRuns: 400 },
  );
  t.ok(compared > cases(3_000), `${compared} fires were compared`);
});

t.test('the dialect `cron` accepts more than crontab(5) describes', (t) => {
  const from = '2026-03-27T12:00:00Z'; // a Friday
  const cases: readonly [expression: string, fires: string][] = [
    ['0 0 1-7 * */7', '2026-04-05T00:00 2026-05-03T00:00 2026-06-07T00:00'],
    ['0 0 13 * 5', '2026-04-03T00:00 2026-04-10T00:00 2026-04-13T00:00'],
    ['0 0 * * 6-7', '2026-03-28T00:00 2026-03-29T00:00 2026-04-04T00:00'],
    ['0 0 * * fri-Mon', '2026-03-28T00:00 2026-03-29T00:00 2026-03-30T00:00'],
    ['0 22-2/2 * * *', '2026-03-27T22:00 2026-03-28T00:00 2026-03-28T02:00'],
    ['0 0 28-2 * *', '2026-03-28T00:00 2026-03-29T00:00 2026-03-30T00:00'],
    ['0 0 1 nov-jan *', '2026-11-01T00:00 2026-12-01T00:00 2027-01-01T00:00'],
    ['0 */24 * * *', '2026-03-28T00:00 2026-03-29T00:00 2026-03-30T00:00'],
    ['/30 * * * *', '2026-03-27T12:30 2026-03-27T13:00 2026-03-27T13:30'],
    ['7 3/7 * * *', '2026-03-27T17:07 2026-03-28T03:07 2026-03-28T10:07'],
    ['0 0 LW * *', '2026-03-31T00:00 2026-04-30T00:00 2026-05-29T00:00'],
    ['0 0 L-3,15W * *', '2026-03-28T00:00 2026-04-15T00:00 2026-04-27T00:00'],
    ['0 0 1W * ?', '2026-04-01T00:00 2026-05-01T00:00 2026-06-01T00:00'],
    ['0 0 * * 5L,1#2', '2026-04-13T00:00 2026-04-24T00:00 2026-05-11T00:00'],
    ['*/40 * * * * *', '2026-03-27T12:00:40 2026-03-27T12:01 2026-03-27T12:01:40'],
    ['0 0 0 1 1 * *', '2027-01-01T00:00 2028-01-01T00:00 2029-01-01T00:00'],
    ['0 0 0 1 1 * 2028,2030-2031', '2028-01-01T00:00 2030-01-01T00:00 2031-01-01T00:00'],
    ['0 0 0 1 1 ? 2028', '2028-01-01T00:00'],
    ['@annually', '2027-01-01T00:00 2028-01-01T00:00 2029-01-01T00:00'],
    ['@Midnight', '2026-03-28T00:00 2026-03-29T00:00 2026-03-30T00:00'],
    // Text that was copied from web pages and documents.
    ['\t 0 3\u00a0*  * * \n', '2026-03-28T03:00 2026-03-29T03:00 2026-03-30T03:00'],
    ['０ ３ ＊ ＊ ＊', '2026-03-28T03:00 2026-03-29T03:00 2026-03-30T03:00'],
    ['0 3 * * MON–WED', '2026-03-30T03:00 2026-03-31T03:00 2026-04-01T03:00'],
    ['"\u200b0 3 * * *"', '2026-03-28T03:00 2026-03-29T03:00 2026-03-30T03:00'],
  ];
  for (const [expression, expected] of cases) t.equal(fires(expression, 'cron', from, 3), expected, expression);
  t.end();
});

t.test("the dialect `quartz` reads the examples of Quartz's documentation correctly", (t) => {
  const from = '2026-03-27T12:00:00Z';
  const cases: readonly [expression: string, fires: string][] = [
    ['0 0 12 * * ?', '2026-03-28T12:00 2026-03-29T12:00 2026-03-30T12:00'],
    ['0 15 10 ? * *', '2026-03-28T10:15 2026-03-29T10:15 2026-03-30T10:15'],
    ['0 15 10 * * ? *', '2026-03-28T10:15 2026-03-29T10:15 2026-03-30T10:15'],
    ['0 15 10 * * ? 2027', '2027-01-01T10:15 2027-01-02T10:15 2027-01-03T10:15'],
    ['0 * 14 * * ?', '2026-03-27T14:00 2026-03-27T14:01 2026-03-27T14:02'],
    ['0 0/5 14,18 * * ?', '2026-03-27T14:00 2026-03-27T14:05 2026-03-27T14:10'],
    ['0 0-5 14 * * ?', '2026-03-27T14:00 2026-03-27T14:01 2026-03-27T14:02'],
    ['0 10,44 14 ? 3 WED', '2027-03-03T14:10 2027-03-03T14:44 2027-03-10T14:10'],
    ['0 15 10 ? * MON-FRI', '2026-03-30T10:15 2026-03-31T10:15 2026-04-01T10:15'],
    ['0 15 10 15 * ?', '2026-04-15T10:15 2026-05-15T10:15 2026-06-15T10:15'],
    ['0 15 10 L * ?', '2026-03-31T10:15 2026-04-30T10:15 2026-05-31T10:15'],
    ['0 15 10 L-2 * ?', '2026-03-29T10:15 2026-04-28T10:15 2026-05-29T10:15'],
    ['0 15 10 ? * 6L', '2026-04-24T10:15 2026-05-29T10:15 2026-06-26T10:15'],
    ['0 15 10 ? * 6L 2028-2031', '2028-01-28T10:15 2028-02-25T10:15 2028-03-31T10:15'],
    ['0 15 10 ? * 6#3', '2026-04-17T10:15 2026-05-15T10:15 2026-06-19T10:15'],
    ['0 0 12 1/5 * ?', '2026-03-31T12:00 2026-04-01T12:00 2026-04-06T12:00'],
    ['0 11 11 11 11 ?', '2026-11-11T11:11 2027-11-11T11:11 2028-11-11T11:11'],
    // Other rules of Quartz: `W` never leaves the month, `L` as day-of-week means Saturday, and ranges may wrap around.
    ['0 0 9 15W * ?', '2026-04-15T09:00 2026-05-15T09:00 2026-06-15T09:00'],
    ['0 0 9 1W 8 ?', '2026-08-03T09:00 2027-08-02T09:00 2028-08-01T09:00'],
    ['0 0 9 LW 5 ?', '2026-05-29T09:00 2027-05-31T09:00 2028-05-31T09:00'],
    ['0 0 9 31W * ?', '2026-03-31T09:00 2026-05-29T09:00 2026-07-31T09:00'],
    ['0 0 9 ? * L', '2026-03-28T09:00 2026-04-04T09:00 2026-04-11T09:00'],
    ['0 0 9 ? * 4#5', '2026-04-29T09:00 2026-07-29T09:00 2026-09-30T09:00'],
    ['0 0 9 ? * 6-2', '2026-03-28T09:00 2026-03-29T09:00 2026-03-30T09:00'],
    ['0 0 22-2 ? * FRI-MON', '2026-03-27T22:00 2026-03-27T23:00 2026-03-28T00:00'],
    ['/20 0 9 ? NOV-FEB 2', '2026-11-02T09:00 2026-11-02T09:00:20 2026-11-02T09:00:40'],
    ['0 0 9 1 1 ? 2027/2', '2027-01-01T09:00 2029-01-01T09:00 2031-01-01T09:00'],
  ];
  for (const [expression, expected] of cases) t.equal(fires(expression, 'quartz', from, 3), expected, expression);
  t.end();
});

t.test('an error names the problem and the remedy', (t) => {
  const cases: readonly [dialect: CronDialect, expression: string, message: RegExp][] = [
    ['cron', '', /it is empty; write 5 fields: minute hour/],
    ['cron', ' \u00a0\t', /it is empty/],
    ['cron', '* * * *', /has 4 fields; write 5/],
    ['cron', '0 0 0 1 1 * 2030 *', /has 8 fields; write 5/],
    ['cron', '61 * * * *', /minute "61" is invalid.*0-59/],
    ['cron', '0 0 24 * * *', /hour "24" is invalid.*0-23/],
    ['cron', '0 0 32 * *', /day-of-month "32".*1-31/],
    ['cron', '0 0 0 * *', /day-of-month "0".*1-31/],
    ['cron', '0 0 1 13 *', /month "13".*JAN-DEC/],
    ['cron', '0 0 1 JANFEB *', /month "JANFEB".*JAN-DEC/],
    ['cron', '0 0 * * 8', /day-of-week "8".*SUN-SAT/],
    ['cron', '0 0 * * L', /day-of-week "L".*write SAT.*FRIL/],
    ['cron', '0 0 * * 1#6', /day-of-week "1#6".*FRI#2/],
    ['cron', '0 0 * * 1/2', /day-of-week "1\/2".*a step needs a range with an end, as in 1-5\/2/],
    ['cron', '*/0 * * * *', /minute "\*\/0".*1 to 60/],
    ['cron', '*/90 * * * *', /minute "\*\/90".*steps restart in each hour.*list the values/],
    ['cron', '0 */36 * * *', /hour "\*\/36".*steps restart in each day/],
    ['cron', '1,,2 * * * *', /minute "1,,2".*an item of the list is empty/],
    ['cron', '? * * * *', /minute "\?"/],
    ['cron', 'H * * * *', /minute "H".*0-59/],
    ['cron', '0 0 L-31 * *', /day-of-month "L-31".*L-3/],
    ['cron', '0 0 32W * *', /day-of-month "32W".*15W/],
    ['cron', '0 0 ∗ * *', /day-of-month "∗".*U\+2217: type a plain character/],
    ['cron', '0 0 0 1 1 * 2100', /year "2100".*1970-2099/],
    ['cron', '0 0 0 1 1 * 2031-2030', /year "2031-2030".*put the earlier year first/],
    ['cron', `${'1,'.repeat(300)}1 * * * *`, /it has 609 characters; write at most 256/],
    ['cron', '@every 5m', /macro @every is not known; use one of @yearly/],
    ['cron', '@Scheduled(cron = "0 0 9 * * MON-FRI")', /Java annotation; write only the text between the quotes/],
    ['spring', 'cron = "0 0 9 * * ?"', /Java annotation/],
    ['spring', `$\{job.cron:0 0 1 * * ?}`, /placeholder; write the expression that it stands for/],
    ['spring', '-', /disables.*pause the job/],
    ['cron', '@reboot', /not tied to a machine.*write times, or submit a run/],
    ['cron', '0 0 3 * * Tues', /day-of-week "Tues" is invalid; allowed values: .*SUN-SAT/],
    ['cron', '0 3 * * * /usr/bin/backup', /"\/usr\/bin\/backup" is no.*command of a crontab line, leave it out/],
    [
      'cron',
      '17 * * * * root cd / && run-parts /etc/cron.hourly',
      /"root cd .*command of a crontab line, leave it out/,
    ],
    ['cron', '@daily /usr/bin/backup', /"\/usr\/bin\/backup".*leave it out/],
    ['cron', 'CRON_TZ=Asia/Tokyo 0 3 * * *', /begins with a time zone; leave that out and set it as the zone/],
    ['cron', '0 3 * * *\n0 4 * * *', /several lines; write one expression/],
    ['cron', '0 0 31 2 *', /can never fire: no date matches its day-of-month, month/],
    ['cron', '0 0 0 29 2 ? 2027', /can never fire.*year/],
    ['cron', '0 0 0 1 1 * 2002-2005', /can never fire: year "2002-2005" is in the past; write later years/],
    ['quartz', '0 15 10 ? * 6L 2002-2005', /year "2002-2005" is in the past/],
    ['quartz', '0 9 * * ?', /5 fields; Quartz takes 6 or 7, starting with seconds: put "0 " in front/],
    ['quartz', '0 0 9 * * *', /write "\?" in exactly one of day-of-month and day-of-week/],
    ['quartz', '0 0 9 ? * ?', /write "\?" in exactly one of day-of-month and day-of-week: Quartz requires it/],
    ['quartz', '0 0 9 ? * 0', /day-of-week "0".*1-7 \(1 is Sunday\)/],
    ['quartz', '0 0 9 ? * MON-FRI/2', /day-of-week "MON-FRI\/2".*ignores a step after a name: write numbers/],
    ['quartz', '0 0 9 1 JAN/3 ?', /month "JAN\/3".*ignores a step after a name: write numbers/],
    ['quartz', '0 0 9 ? * 2#1,6#3', /day-of-week "2#1,6#3".*L and # can't be in a list: create one job per/],
    ['quartz', '0 0 9 1W,15W * ?', /day-of-month "1W,15W".*W can't be in a list: create one job per/],
  ];
  for (const [dialect, expression, message] of cases) t.match(refusal(expression, dialect), message, expression);
  t.end();
});

t.test('a weekday number that means another day in Quartz is refused, and the message shows both days', (t) => {
  const cases: readonly [expression: string, cron: string, quartz: string][] = [
    ['0 0 9 ? * 2-6', 'TUE-SAT', 'MON-FRI'],
    ['0 0 9 ? * 6L', 'SATL', 'FRIL'],
    ['0 0 9 ? * 6#3', 'SAT#3', 'FRI#3'],
    ['0 0 9 ? * 2,4', 'TUE,THU', 'MON,WED'],
    ['0 0 9 ? * 6-2', 'SAT-TUE', 'FRI-MON'],
    ['0 0 9 ? * 2-6/2', 'TUE-SAT/2', 'MON-FRI/2'],
    ['0 0 9 * * 2 2030', 'TUE', 'MON'],
  ];
  for (const [expression, cron, quartz] of cases) {
    t.match(refusal(expression, 'cron'), `is ${cron} in cron but ${quartz} in Quartz`);
    t.match(refusal(expression, 'cron'), `write ${cron} or ${quartz}, or choose Quartz (--dialect quartz`);
    const byNumber = planCron(expression.replace('* * 2 2030', '? * 2 2030'), 'UTC', 'quartz');
    const byName = planCron(expression.replace(/\S+(?= 2030|$)/, quartz), 'UTC', 'cron');
    t.equal(byName.next(0), byNumber.next(0), `${expression}: the suggested expression means the same`);
  }
  for (const expression of ['0 0 9 ? * FRIL', '0 0 9 ? * 1-7', '0 0 9 ? * 0', '0 0 9 * * 2-6', '0 0 9 * * 2-6 *']) {
    t.ok(planCron(expression, 'UTC', 'cron'), `${expression} has one reading`);
  }
  t.end();
});

/** Returns the message of the error with which the expression is refused. */
function refusal(expression: string, dialect: CronDialect): string {
  try {
    planCron(expression, 'UTC', dialect);
  } catch (error) {
    if (isTaskdError(error, ErrorCode.INVALID)) return error.message;
    throw error;
  }
  return 'it was accepted';
}

t.test('the examples in the manual are accepted or refused as shown', (t) => {
  const rowsOf = (path: string, title: string): string[][] => {
    const page = readFileSync(join(import.meta.dirname, '../../../docs', path), 'utf8');
    const section = page.split(/^## /m).find((text) => text.startsWith(title))!;
    return [...section.matchAll(/^\| `.*$/gm)].map(([row]) =>
      row.split('|').map((cell) => cell.trim().replaceAll('`', '')),
    );
  };
  const examples = [
    ...rowsOf('guide/cron.md', 'Cron expressions').map(([, expression]) => ['', expression, 'cron']),
    ...rowsOf('reference/rules/cron-syntax.md', 'Examples'),
  ];
  const refused = rowsOf('reference/rules/cron-syntax.md', 'What is refused');
  for (const [, expression, dialect] of examples)
    t.ok(planCron(expression!, 'UTC', dialect as CronDialect), expression!);
  for (const [, expression] of refused) t.not(refusal(expression!, 'cron'), 'it was accepted', expression!);
  t.ok(examples.length > 5 && refused.length > 5);
  t.end();
});
