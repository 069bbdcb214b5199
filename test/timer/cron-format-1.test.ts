import { ErrorCode } from '../../src/base/errors.js';
import { formatOneWarning, planCron } from '../../src/timer/cron-plan.js';
import t from '../support/tap.js';

/** The next four fires after 2026-03-27T12:00Z, computed by the code of the first release. Never change a row. */
const fires: readonly [expression: string, zone: string, fires: string][] = [
  ['0 0 1-7 * */7', 'UTC', '2026-03-29T00:00 2026-04-01T00:00 2026-04-02T00:00 2026-04-03T00:00'],
  ['0 0 1-7 * *', 'UTC', '2026-04-01T00:00 2026-04-02T00:00 2026-04-03T00:00 2026-04-04T00:00'],
  ['0 0 13 * 5', 'UTC', '2026-04-03T00:00 2026-04-10T00:00 2026-04-13T00:00 2026-04-17T00:00'],
  ['0 0 */2 * 1', 'UTC', '2026-03-29T00:00 2026-03-30T00:00 2026-03-31T00:00 2026-04-01T00:00'],
  ['0 0 ? * 6L', 'UTC', '2026-03-28T00:00 2026-04-25T00:00 2026-05-30T00:00 2026-06-27T00:00'],
  ['0 0 ? * 2#1', 'UTC', '2026-04-07T00:00 2026-05-05T00:00 2026-06-02T00:00 2026-07-07T00:00'],
  ['0 0 * * 1/2', 'UTC', '2026-03-29T00:00 2026-03-30T00:00 2026-04-01T00:00 2026-04-03T00:00'],
  ['0 0 * * 5-7', 'UTC', '2026-03-28T00:00 2026-03-29T00:00 2026-04-03T00:00 2026-04-04T00:00'],
  ['0 0 * * ?/3', 'UTC', '2026-03-28T00:00 2026-03-29T00:00 2026-04-01T00:00 2026-04-04T00:00'],
  ['0 0 L * 1L,3L', 'UTC', '2026-03-30T00:00 2026-03-31T00:00 2026-04-27T00:00 2026-04-29T00:00'],
  ['0 0 15,L * ?', 'UTC', '2026-03-31T00:00 2026-04-15T00:00 2026-04-30T00:00 2026-05-15T00:00'],
  ['*/90 * * * *', 'UTC', '2026-03-27T13:00 2026-03-27T14:00 2026-03-27T15:00 2026-03-27T16:00'],
  ['0 */24 * * *', 'UTC', '2026-03-28T00:00 2026-03-29T00:00 2026-03-30T00:00 2026-03-31T00:00'],
  ['7 3/7 * * *', 'UTC', '2026-03-27T17:07 2026-03-28T03:07 2026-03-28T10:07 2026-03-28T17:07'],
  ['0 0 0 ? 2 MON#5', 'UTC', '2044-02-29T00:00 2072-02-29T00:00 2112-02-29T00:00 2140-02-29T00:00'],
  [' 0\n0 * * SUN ', 'UTC', '2026-03-29T00:00 2026-04-05T00:00 2026-04-12T00:00 2026-04-19T00:00'],
  ['*/47 * * * * *', 'UTC', '2026-03-27T12:00:47 2026-03-27T12:01 2026-03-27T12:01:47 2026-03-27T12:02'],
  ['0 9 * * *', 'CST', '2026-03-27T14:00 2026-03-28T14:00 2026-03-29T14:00 2026-03-30T14:00'],
  ['0 9 * * *', 'EST', '2026-03-27T14:00 2026-03-28T14:00 2026-03-29T14:00 2026-03-30T14:00'],
  ['0 9 * * *', 'IST', '2026-03-28T03:30 2026-03-29T03:30 2026-03-30T03:30 2026-03-31T03:30'],
  ['0 9 * * *', '', '2026-03-28T09:00 2026-03-29T09:00 2026-03-30T09:00 2026-03-31T09:00'],
  ['@weekends', 'America/New_York', '2026-03-28T04:00 2026-03-29T04:00 2026-04-04T04:00 2026-04-05T04:00'],
  ['@Yearly', 'UTC', '2027-01-01T00:00 2028-01-01T00:00 2029-01-01T00:00 2030-01-01T00:00'],
  ['30 2 * * *', 'Europe/Berlin', '2026-03-28T01:30 2026-03-29T01:00 2026-03-30T00:30 2026-03-31T00:30'],
  ['0 0 29 2 *', 'UTC', '2028-02-29T00:00 2032-02-29T00:00 2036-02-29T00:00 2040-02-29T00:00'],
];

const refused = [
  '5-1 * * * *',
  '0 0 * * FRI-MON',
  '0 0 * * FRI-SUN',
  '0 0 15W * *',
  '0 0 L-3 * *',
  '0 0 * * 0,7',
  '1,1 * * * *',
  '0 0 0 1 1 ? 2030',
  '/5 * * * *',
  '@reboot',
  '',
  '0 0 * * L',
  '0 0 31 2 *',
  '0 0 * * 1#1,3',
];

t.test('jobs fire at the same times as in the first release', (t) => {
  for (const [expression, zone, expected] of fires) {
    const plan = planCron(expression, zone, 'format-1');
    const actual = [];
    let after = Date.parse('2026-03-27T12:00:00Z');
    for (let i = 0; i < 4; i++) {
      after = plan.next(after)!;
      actual.push(new Date(after).toISOString().slice(0, 19).replace(/:00$/, ''));
    }
    t.equal(actual.join(' '), expected, `${expression} ${zone}`);
  }
  t.end();
});

t.test('expressions that the first release refused are still refused', (t) => {
  for (const expression of refused) {
    t.throws(() => planCron(expression, 'UTC', 'format-1'), { code: ErrorCode.INVALID }, expression);
  }
  t.throws(() => planCron('0 0 * * *', 'Mars/Olympus', 'format-1'), { code: ErrorCode.INVALID });
  t.end();
});

t.test('there is a warning if the current rules would read a stored job differently', (t) => {
  const cases: readonly [expression: string, zone: string, warning: RegExp | ''][] = [
    ['0 9 * * MON-FRI', 'Europe/Berlin', ''],
    ['0 0 13 * 5', '', ''],
    ['@weekly', 'UTC', ''],
    ['0 0 1-7 * */7', 'UTC', /^cron "0 0 1-7 \* \*\/7".*begins with "\*".*match both.*until it is changed.*either/],
    ['*/90 * * * *', 'UTC', /minute "\*\/90".*until it is changed, it fires as in the first release/],
    ['0 0 0 ? * 6L', 'UTC', /SATL or FRIL.*until it is changed/],
    ['0 9 * * *', 'CST', /^zone "CST".*Asia\/Shanghai.*until it is changed, it is America\/Chicago/],
    ['*/90 * * * *', 'CST', /minute.*; zone "CST"/],
    ['0 9 * * *', 'Mars/Olympus', /^zone "Mars\/Olympus" is not known here; write [^;]*$/],
  ];
  for (const [expression, zone, warning] of cases) {
    if (warning === '') t.equal(formatOneWarning(expression, zone), '', expression);
    else t.match(formatOneWarning(expression, zone), warning);
  }
  t.end();
});
