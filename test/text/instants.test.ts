import { parseInstant } from '../../src/text/instants.js';
import { distance, pastDistance, shownInstant, wallTime } from '../../src/text/shown-instants.js';
import fc from '../support/seeded-check.js';
import { needsPosix } from '../support/systems.js';
import t from '../support/tap.js';

const seed = 20_261_218;

/** Runs `action` with `zone` as the local time zone. */
function inZone<T>(zone: string, action: () => T): T {
  const before = process.env['TZ'];
  process.env['TZ'] = zone;
  try {
    return action();
  } finally {
    if (before === undefined) delete process.env['TZ'];
    else process.env['TZ'] = before;
  }
}

t.test('instants are accepted in many notations', async (t) => {
  const cases: [string, string, string][] = [
    ['UTC', '2030-01-31T08:00:00Z', '2030-01-31T08:00:00.000Z'],
    ['Asia/Tokyo', '2030-01-31T08:00:00+01:00', '2030-01-31T07:00:00.000Z'],
    ['Asia/Tokyo', '2030-01-31 08:00:00.25 -0330', '2030-01-31T11:30:00.250Z'],
    ['Europe/Berlin', '2030-01-31 08:00', '2030-01-31T07:00:00.000Z'],
    ['Europe/Berlin', '2030-07-31T08:00', '2030-07-31T06:00:00.000Z'],
    ['America/New_York', '2028-12-24', '2028-12-24T05:00:00.000Z'],
    ['Asia/Shanghai', '2030/1/31 8:00', '2030-01-31T00:00:00.000Z'],
    ['UTC', '20281224', '2028-12-24T00:00:00.000Z'],
    ['UTC', '20281224 8:30', '2028-12-24T08:30:00.000Z'],
    ['UTC', '2030.1.5 0:00:00.000', '2030-01-05T00:00:00.000Z'],
    ['Asia/Shanghai', '2030年1月31日', '2030-01-30T16:00:00.000Z'],
    ['Asia/Shanghai', '2030 年 1 月 31 日8：00', '2030-01-31T00:00:00.000Z'],
    ['UTC', '20300131T080000Z', '2030-01-31T08:00:00.000Z'],
    ['UTC', 'Thu, 31 Jan 2030 08:00:00 +0100', '2030-01-31T07:00:00.000Z'],
    ['UTC', '2026-12-18T19:44:36,123456789+00:00', '2026-12-18T19:44:36.123Z'],
    ['UTC', 'Thu Jan 31 08:00:00 UTC 2030', '2030-01-31T08:00:00.000Z'],
    ['UTC', 'Thu 31 Jan 2030 08:00:00 AM UTC', '2030-01-31T08:00:00.000Z'],
    ['UTC', 'Thu Jan 31 2030 08:00:00 GMT+0100 (Central European Standard Time)', '2030-01-31T07:00:00.000Z'],
    ['Asia/Shanghai', 'January 31, 2030', '2030-01-30T16:00:00.000Z'],
    ['UTC', '31 January 2030, 8:15 p.m.', '2030-01-31T20:15:00.000Z'],
    ['UTC', '2030-01-31 12:05 AM', '2030-01-31T00:05:00.000Z'],
    ['UTC', '2030-01-31 12:05 PM', '2030-01-31T12:05:00.000Z'],
    ['UTC', '@1764120000', '2025-11-26T01:20:00.000Z'],
    ['UTC', '1764120000000', '2025-11-26T01:20:00.000Z'],
    ['UTC', '２０３０－０１－３１\u3000０８：００', '2030-01-31T08:00:00.000Z'],
    // In Havana, the first of these days has no midnight, and the second has two.
    ['America/Havana', '2026-03-08', '2026-03-08T05:00:00.000Z'],
    ['America/Havana', '2026-11-01', '2026-11-01T04:00:00.000Z'],
  ];
  for (const [zone, text, iso] of cases) {
    t.equal(new Date(inZone(zone, () => parseInstant(text))).toISOString(), iso, `${text} in ${zone}`);
  }
  const relative = {
    now: 0,
    '10m ago': -600_000,
    '1h30m ago': -5_400_000,
    'in 2 hours': 7_200_000,
    '+5m': 300_000,
    '-5m': -300_000,
  };
  for (const [text, ms] of Object.entries(relative)) {
    t.ok(Math.abs(parseInstant(text) - Date.now() - ms) < 5_000, text);
  }
});

t.test('an ambiguous instant is refused, with a notation to use instead', async (t) => {
  const cases: [string, RegExp][] = [
    ['05.01.2027', /which number is the day and which the month: write 2030-01-31T08:00:00Z/],
    ['01/02/2030', /which the month/],
    ['8', /a bare number is ambiguous/],
    ['order-7', /write 2030-01-31T08:00:00Z/],
    ['2028-02-30', /2028-02-30 is not a valid date or time/],
    ['2030-01-31 25:00', /is not a valid date or time/],
    ['202812240800', /a bare number is ambiguous/],
    ['12-31', /the year is missing/],
    ['20281324', /a bare number is ambiguous/],
    ['1764120000', /write @1764120000 for seconds/],
    ['2030-01-31 08:00 CET', /zones are written as offsets/],
    ['2030-01-31 08:00 Europe/Berlin', /zones are written as offsets/],
    ['Mon, 31 Jan 2030 08:00 GMT', /is a Thursday, not "Mon"/],
    ['31 Janvier 2030', /write 2030/],
    ['2030-01-31 13:00 PM', /write 2030/],
    ['2030-01-31 08:00 UTC+8', /disagree on the sign of such an offset: write \+08:00 or -08:00/],
    ['02:30', /the day or the time is ambiguous/],
    ['@189345600000', /write seconds since 1970 \(at most 10 digits\)/],
    ['1h', /write "1h ago" or "in 1h"/],
    ['10 ago', /10 has no unit/],
    ['1969-12-31T00:00:00Z', /before 1970/],
    ['tomorrow', /the day or the time is ambiguous: write 2030/],
  ];
  for (const [text, message] of cases) t.throws(() => parseInstant(text), message, text);
  inZone('Europe/Berlin', () => {
    t.throws(() => parseInstant('2030-03-31 02:30'), /2030-03-31 02:30 does not exist in Europe/);
    t.throws(
      () => parseInstant('2030-10-27 02:30'),
      /twice.*write 2030-10-27T00:30:00.000Z or 2030-10-27T01:30:00.000Z/,
    );
  });
});

t.test(
  'with an invalid TZ, local times are refused, because Node.js would read them as UTC',
  needsPosix("sets TZ in the C library's forms"),
  (t) => {
    for (const zone of ['Europe/Berln', 'CST', 'UTC+8', 'CET-1CEST']) {
      inZone(zone, () => {
        t.throws(() => parseInstant('2030-07-31 08:00'), /local time zone is unknown/, zone);
        t.throws(() => parseInstant('2030-07-31'), /local time zone is unknown/, zone);
        t.equal(parseInstant('2030-07-31T08:00+02:00'), Date.UTC(2030, 6, 31, 6), 'it has an offset');
      });
    }
    for (const zone of ['', 'UTC', 'UTC0', ':Europe/Berlin', 'Etc/GMT-8', 'EST5EDT']) {
      inZone(zone, () => t.equal(parseInstant('2030-07-31'), new Date(2030, 6, 31).getTime(), zone));
    }
    t.end();
  },
);

t.test('a formatted instant is parsed back in any zone, and other text is parsed or refused', async () => {
  const zones = fc.constantFrom('UTC', 'Europe/Berlin', 'America/New_York', 'Asia/Kathmandu', 'Australia/Lord_Howe');
  await fc.assert(
    fc.property(zones, fc.integer({ min: 0, max: 4_000_000_000 }), (zone, seconds) =>
      inZone(zone, () => {
        const ms = seconds * 1_000;
        if (parseInstant(new Date(ms).toISOString()) !== ms) return false;
        const [, date, time] = /^\w+ (\S+) (\S+)$/.exec(wallTime(ms, zone))!;
        try {
          return parseInstant(`${date} ${time}`) === ms;
        } catch (error) {
          return /twice/.test((error as Error).message);
        }
      }),
    ),
    { seed, numRuns: 500 },
  );
  const pieces = fc.constantFrom('2030', '-', '/', '.', '01', '31', 'T', ' ', '08', ':', 'Z', '+', '@', 'Jan', '5');
  await fc.assert(
    fc.property(fc.array(pieces, { maxLength: 12 }), (each) => {
      try {
        return Number.isSafeInteger(parseInstant(each.join('')));
      } catch (error) {
        return (error as Error).name === 'InputError';
      }
    }),
    { seed, numRuns: 3_000 },
  );
});

t.test('an instant is shown with its distance from now', async (t) => {
  const nowMs = Date.UTC(2026, 11, 18);
  t.equal(shownInstant(Date.UTC(2028, 11, 24, 5), nowMs), '2028-12-24T05:00:00Z (in 2y)');
  t.equal(distance(nowMs - 3_000, nowMs), '3s ago');
  t.equal(pastDistance(nowMs + 3_000, nowMs), 'just now');
  t.equal(wallTime(Date.UTC(2030, 0, 31, 23), 'Asia/Shanghai'), 'Fri 2030-02-01 07:00:00');
});
