import type { Arbitrary } from 'fast-check';
import { ErrorCode, isTaskdError } from '../../src/base/errors.js';
import { type CronDialect, planCron } from '../../src/timer/cron-plan.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

/** Returns the next `count` fires, in UTC. */
function fires(expression: string, zone: string, from: string, count: number): string[] {
  const plan = planCron(expression, zone, 'cron');
  const times: string[] = [];
  let after = Date.parse(from);
  for (let i = 0; i < count; i++) {
    const next = plan.next(after);
    if (next === undefined) break;
    if (next <= after) throw new Error('the next fire is not later');
    times.push(new Date(next).toISOString().replace('.000Z', 'Z'));
    after = next;
  }
  return times;
}

// Changes of the UTC offset: at different times of day, by an hour or half an hour, and one that skipped a whole day.
// The last entry has no change.
const changes: readonly [zone: string, aroundIso: string][] = [
  ['Europe/Berlin', '2026-03-29T01:00:00Z'],
  ['Europe/Berlin', '2026-10-25T01:00:00Z'],
  ['America/New_York', '2026-11-01T06:00:00Z'],
  ['Australia/Lord_Howe', '2026-04-04T15:00:00Z'],
  ['Australia/Lord_Howe', '2026-10-03T15:30:00Z'],
  ['America/Santiago', '2026-04-05T03:00:00Z'],
  ['America/Santiago', '2026-09-06T04:00:00Z'],
  ['Pacific/Apia', '2011-12-30T10:00:00Z'],
  ['Africa/Casablanca', '2026-02-15T02:00:00Z'],
  ['Asia/Shanghai', '2026-02-15T02:00:00Z'],
];

/** Returns the wall time at an instant, as computed by Intl. */
function wall(format: Intl.DateTimeFormat, ms: number): { hour: number; minute: number; key: string } {
  const parts = Object.fromEntries(format.formatToParts(ms).map((part) => [part.type, part.value]));
  const { year, month, day, hour, minute } = parts;
  return { hour: Number(hour), minute: Number(minute), key: `${year}-${month}-${day}T${hour}:${minute}` };
}

function wallFormat(zone: string): Intl.DateTimeFormat {
  return new Intl.DateTimeFormat('en-CA', {
    timeZone: zone,
    hourCycle: 'h23',
    year: 'numeric',
    month: '2-digit',
    day: '2-digit',
    hour: '2-digit',
    minute: '2-digit',
  });
}

function ranged(min: number, max: number): Arbitrary<{ text: string; values: Set<number>; isList: boolean }> {
  const list = fc.uniqueArray(fc.integer({ min, max }), { minLength: 1, maxLength: 3 });
  const all = Array.from({ length: max - min + 1 }, (_, i) => min + i);
  return fc.oneof(
    fc.constant({ text: '*', values: new Set(all), isList: false }),
    list.map((values) => ({ text: values.join(','), values: new Set(values), isList: true })),
    fc
      .constantFrom(2, 5, 15, 20)
      .map((step) => ({ text: `*/${step}`, values: new Set(all.filter((v) => v % step === 0)), isList: false })),
  );
}

t.test('around changes of the UTC offset, fires are the same as in a minute-by-minute model', async () => {
  await fc.assert(
    fc.property(fc.constantFrom(...changes), ranged(0, 59), ranged(0, 23), ([zone, around], minutes, hours) => {
      const plan = planCron(`${minutes.text} ${hours.text} * * *`, zone, 'cron');
      const format = wallFormat(zone);
      const from = Date.parse(around) - 30 * 3_600_000;
      const until = Date.parse(around) + 30 * 3_600_000;
      const expected: number[] = [];
      const seen = new Set<string>();
      let previous = wall(format, from);
      let previousMs = from;
      const isFixed = minutes.isList && hours.isList;
      for (let ms = from + 60_000; ms <= until; ms += 60_000) {
        const now = wall(format, ms);
        const isMatch = minutes.values.has(now.minute) && hours.values.has(now.hour);
        if (!isFixed) {
          if (isMatch) expected.push(ms);
        } else {
          const skipped = skippedMinutes(previous.key, now.key).some(
            ([hour, minute]) => hours.values.has(hour) && minutes.values.has(minute),
          );
          if ((isMatch && !seen.has(now.key)) || skipped) expected.push(ms);
        }
        seen.add(now.key);
        previous = now;
        previousMs = ms;
      }
      const actual: number[] = [];
      let after = from;
      for (;;) {
        const next = plan.next(after);
        if (next === undefined || next > previousMs) break;
        actual.push(next);
        after = next;
      }
      if (JSON.stringify(actual) !== JSON.stringify(expected)) {
        throw new Error(`${minutes.text} ${hours.text} in ${zone}: ${actual.length} fires, not ${expected.length}`);
      }
      // `next` returns the same fire for every instant between two fires.
      return expected.every(
        (ms, i) => plan.next(ms - 1) === ms && plan.next(ms + 59_000) === (expected[i + 1] ?? plan.next(ms)),
      );
    }),
    { numRuns: 15 },
  );
});

/** Returns the minutes of wall time that were skipped between two consecutive minutes. */
function skippedMinutes(before: string, after: string): [number, number][] {
  const minutes: [number, number][] = [];
  for (let ms = Date.parse(`${before}Z`) + 60_000; ms < Date.parse(`${after}Z`); ms += 60_000) {
    const date = new Date(ms);
    minutes.push([date.getUTCHours(), date.getUTCMinutes()]);
  }
  return minutes;
}

t.test('a job with a fixed time of day fires once, even if that time is skipped or repeated', (t) => {
  t.same(
    fires('0 30 2 * * *', 'Europe/Berlin', '2026-03-28T12:00:00Z', 2),
    ['2026-03-29T01:00:00Z', '2026-03-30T00:30:00Z'],
    'if the time of day is skipped, the job fires once, at the end of the gap',
  );
  t.same(
    fires('0 0,30 2,3 * * *', 'Europe/Berlin', '2026-03-28T12:00:00Z', 3),
    ['2026-03-29T01:00:00Z', '2026-03-29T01:30:00Z', '2026-03-30T00:00:00Z'],
    'if several times are skipped, they fire together with the one at the end of the gap',
  );
  t.same(
    fires('0 30 2 * * *', 'Europe/Berlin', '2026-10-24T12:00:00Z', 2),
    ['2026-10-25T00:30:00Z', '2026-10-26T01:30:00Z'],
    'a repeated time of day fires only the first time',
  );
  t.same(
    fires('0 30 2 * * *', 'Europe/Berlin', '2026-10-25T01:10:00Z', 1),
    ['2026-10-26T01:30:00Z'],
    'this is also true if the search begins within the repeated hour',
  );
  t.same(
    fires('30 * * * *', 'Europe/Berlin', '2026-10-25T00:00:00Z', 3),
    ['2026-10-25T00:30:00Z', '2026-10-25T01:30:00Z', '2026-10-25T02:30:00Z'],
    'hourly fires occur in the repeated hour too',
  );
  t.equal(fires('*/15 * * * * *', 'Europe/Berlin', '2026-10-24T23:59:59Z', 481).at(-1), '2026-10-25T02:00:00Z');
  t.same(
    fires('*/20 2 * * *', 'Europe/Berlin', '2026-03-28T12:00:00Z', 1),
    ['2026-03-30T00:00:00Z'],
    'a step in the gap does not fire',
  );
  t.same(
    fires('0 2 * * *', 'Australia/Lord_Howe', '2026-10-03T00:00:00Z', 2),
    ['2026-10-03T15:30:00Z', '2026-10-04T15:00:00Z'],
    'a gap of half an hour',
  );
  t.same(
    fires('0 0 * * *', 'America/Santiago', '2026-09-05T00:00:00Z', 3),
    ['2026-09-05T04:00:00Z', '2026-09-06T04:00:00Z', '2026-09-07T03:00:00Z'],
    'if midnight is skipped, the day still has its fire',
  );
  t.same(
    fires('0 12 * * *', 'Pacific/Apia', '2011-12-29T00:00:00Z', 3),
    ['2011-12-29T22:00:00Z', '2011-12-30T10:00:00Z', '2011-12-30T22:00:00Z'],
    'if a day is skipped, its noon fires at the end of the gap',
  );
  t.end();
});

t.test('fires follow leap years, month lengths and other calendar rules', (t) => {
  t.same(fires('0 0 29 2 ?', 'UTC', '2096-03-01T00:00:00Z', 1), ['2104-02-29T00:00:00Z'], '2100 is no leap year');
  t.same(fires('0 0 ? 2 MON#5', 'UTC', '2026-01-01T00:00:00Z', 2), ['2044-02-29T00:00:00Z', '2072-02-29T00:00:00Z']);
  t.same(fires('0 0 29 2 ?', 'Europe/Berlin', '2026-06-01T00:00:00Z', 1), ['2028-02-28T23:00:00Z']);
  t.same(fires('15 10 L * ?', 'UTC', '2026-01-31T11:00:00Z', 3), [
    '2026-02-28T10:15:00Z',
    '2026-03-31T10:15:00Z',
    '2026-04-30T10:15:00Z',
  ]);
  t.same(fires('0 0 * * 5L', 'UTC', '2026-02-01T00:00:00Z', 2), ['2026-02-27T00:00:00Z', '2026-03-27T00:00:00Z']);
  t.same(fires('0 0 13 * 5', 'UTC', '2026-02-01T00:00:00Z', 3), [
    '2026-02-06T00:00:00Z',
    '2026-02-13T00:00:00Z',
    '2026-02-20T00:00:00Z',
  ]);
  t.same(fires('0 0 31 2 1', 'UTC', '2026-01-01T00:00:00Z', 1), ['2026-02-02T00:00:00Z'], 'either day matches');
  t.same(fires('59 59 23 31 12 ?', 'UTC', '2026-12-31T23:59:59Z', 1), ['2027-12-31T23:59:59Z']);
  t.same(fires('*/47 * * * * *', 'UTC', '2026-01-01T00:00:00Z', 3), [
    '2026-01-01T00:00:47Z',
    '2026-01-01T00:01:00Z',
    '2026-01-01T00:01:47Z',
  ]);
  t.same(fires('@weekly', '', '2026-01-01T00:00:00Z', 1), ['2026-01-04T00:00:00Z'], 'an empty zone is UTC');
  t.same(
    fires('* * * * *', 'Asia/Kolkata', '1969-12-31T23:59:30.500Z', 1),
    ['1970-01-01T00:00:00Z'],
    'before the epoch',
  );
  t.equal(planCron('* * * * *', 'UTC', 'cron').next(Date.parse('9999-12-31T23:59:00Z')), undefined);
  t.equal(planCron('0 0 * * *', 'UTC', 'cron'), planCron('0 0 * * *', 'UTC', 'cron'), 'equal plans are shared');
  t.end();
});

t.test('random text is accepted or refused with INVALID, in every dialect', async () => {
  const text = fc.oneof(
    fc.string({ maxLength: 40 }),
    fc.string({ unit: 'binary', maxLength: 20 }),
    fc.array(fc.constantFrom(...'0123456789*/-,?L#W MONJAN'.split('')), { maxLength: 30 }).map((c) => c.join('')),
    fc
      .array(fc.constantFrom('*', '0', '?', '1-5', 'L', '15W', '6#3', 'FRIL', '22-2', '*/9', '2030'), { maxLength: 8 })
      .map((fields) => fields.join(' ')),
  );
  const isPlanOrInvalid = (expression: string, zone: string, dialect: CronDialect): boolean => {
    try {
      const next = planCron(expression, zone, dialect).next(0);
      return next === undefined || next > 0;
    } catch (error) {
      return isTaskdError(error, ErrorCode.INVALID);
    }
  };
  await fc.assert(
    fc.property(text, fc.constantFrom<CronDialect>('cron', 'quartz', 'format-1'), (expression, dialect) =>
      isPlanOrInvalid(expression, 'UTC', dialect),
    ),
    { numRuns: 4_000 },
  );
  await fc.assert(
    fc.property(text, (zone) => isPlanOrInvalid('0 0 * * *', zone, 'cron')),
    { numRuns: 500 },
  );
});
