/** Compares the dialect `spring` with Spring's own `CronExpression`, and names each deliberate difference. */

import { execFileSync } from 'node:child_process';
import { join } from 'node:path';
import type { Arbitrary } from 'fast-check';
import { mavenJars } from '../../scripts/cache/maven.js';
import { root } from '../../scripts/support/programs.js';
import { isTaskdError } from '../../src/base/errors.js';
import { planCron } from '../../src/timer/cron-plan.js';
import { needs } from '../support/needs.js';
import fc from '../support/seeded-check.js';
import t from '../support/tap.js';

needs('a JDK 25 or later', 'openjdk-25-jdk-headless', ['javac', '--version'], /^javac (2[5-9]|[3-9]\d)/);
const folder = join(root, 'test', 'timer', 'spring');
const jars = await mavenJars(folder);

type Question = readonly [expression: string, zone: string, afterMs: number, count: number];

const shown = (ms: number): string => new Date(ms).toISOString().slice(0, 19).replace(/:00$/, '');

/** An expression that never fires counts as refused, because taskd refuses it. */
function theirs(questions: readonly Question[]): string[] {
  const input = questions.map((question) => `${question.join('|')}\n`).join('');
  const argv = ['-XX:TieredStopAtLevel=1', '-cp', join(jars, '*'), join(folder, 'Fires.java')];
  const lines = execFileSync('java', argv, { input, encoding: 'utf8', maxBuffer: 1 << 24 }).split('\n');
  return lines
    .slice(0, -1)
    .map((line) => (/^\d/.test(line) ? line.split(' ').map(Number).map(shown).join(' ') : 'refused'));
}

function ours([expression, zone, afterMs, count]: Question): string {
  try {
    const plan = planCron(expression, zone, 'spring');
    const fires = [afterMs];
    while (fires.length <= count) fires.push(plan.next(fires.at(-1)!)!);
    return fires.slice(1).map(shown).join(' ');
  } catch (error) {
    if (isTaskdError(error)) return 'refused';
    throw error;
  }
}

/** A number, or its name. `names` begins at `min`. */
function word(value: number, min: number, names: readonly string[]): Arbitrary<string> {
  const name = names[value - min];
  return name === undefined ? fc.constant(`${value}`) : fc.constantFrom(`${value}`, name, name.toLowerCase());
}

function items(min: number, max: number, names: readonly string[] = []): Arbitrary<string> {
  const number = fc.integer({ min, max });
  const value = number.chain((each) => word(each, min, names));
  // One range in twenty may run backwards.
  const range = fc.tuple(number, number, fc.nat(19)).chain(([a, b, chance]) => {
    const ends = chance === 0 ? [a, b] : [Math.min(a, b), Math.max(a, b)];
    return fc.tuple(...ends.map((end) => word(end, min, names))).map((words) => words.join('-'));
  });
  const stepped = fc.tuple(fc.oneof(fc.constant('*'), value, range), fc.integer({ min: 1, max }));
  return fc.oneof(
    value,
    range,
    stepped.map((parts) => parts.join('/')),
  );
}

function field(item: Arbitrary<string>, ...wildcards: string[]): Arbitrary<string> {
  const list = fc.array(item, { minLength: 1, maxLength: 3 }).map((each) => each.join());
  return fc.oneof(fc.constantFrom('*', ...wildcards), item, list);
}

const weekdayNames = 'SUN MON TUE WED THU FRI SAT SUN'.split(' ');
const monthNames = 'JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC'.split(' ');
const specialDay = fc.oneof(
  fc.constantFrom('L', 'LW'),
  fc.integer({ min: 1, max: 27 }).chain((day) => fc.constantFrom(`L-${day}`, `${day}W`)),
);
const specialWeekday = fc
  .tuple(
    fc.nat(7).chain((day) => word(day, 0, weekdayNames)),
    fc.constantFrom('L', '#1', '#2', '#3', '#4', '#5'),
  )
  .map((parts) => parts.join(''));
const sometimes = (usual: Arbitrary<string>, rare: Arbitrary<string>): Arbitrary<string> =>
  fc.oneof({ arbitrary: usual, weight: 3 }, rare);
/** Half of the times are single, so that 20 fires reach across many months. */
const time = (max: number): Arbitrary<string> => fc.oneof(fc.nat(max).map(String), field(items(0, max)));
const expressions = fc
  .tuple(
    sometimes(fc.constant('0'), time(59)),
    sometimes(fc.nat(59).map(String), time(59)),
    time(23),
    field(sometimes(items(1, 31), specialDay), '?'),
    field(items(1, 12, monthNames)),
    field(sometimes(items(0, 7, weekdayNames), specialWeekday), '?').filter((days) => !/(SUN|7)-(SUN|7)/i.test(days)),
  )
  .map((fields) => fields.join(' '));

t.test('random expressions have the next 20 fires of Spring, or both refuse them', async (t) => {
  const zones = fc.constantFrom('UTC', 'Asia/Shanghai', 'Asia/Kathmandu', '-03:30');
  const starts = fc.integer({ min: Date.UTC(2026, 0), max: Date.UTC(2040, 0) });
  const questions = await fc.sample<Question>(fc.tuple(expressions, zones, starts, fc.constant(20)), {
    seed: 1,
    numRuns: 2_500,
    plugins: [fc.unbiased()],
  });
  const answers = theirs(questions);
  const different = questions.flatMap((question, i) =>
    ours(question) === answers[i] ? [] : { question, ours: ours(question), spring: answers[i] },
  );
  t.strictSame(different, []);
  t.ok(answers.filter((answer) => answer !== 'refused').length >= 2_000, 'at least 2,000 have fires');
});

/** Each row has an expression, its zone, a start, and two fires of taskd and of Spring. All times are in UTC. */
// biome-ignore format: a row in each line
const rows: readonly (readonly [string, string, string, ours: string, theirs?: string])[] = [
  ['0 0 9 1-7 * MON', 'UTC', '2030-01-01', '2030-01-07T09:00 2030-02-04T09:00'],
  ['0 0 0 13 * FRI', 'UTC', '2030-01-01', '2030-09-13T00:00 2030-12-13T00:00'],
  ['@weekly', 'UTC', '2030-01-01', '2030-01-06T00:00 2030-01-13T00:00'],
  ...['0 9 * * *', '0 0 9 * * ? 2030', '0 /5 * * * *', '0 0 22-2 * * *', '0 0 0 L-0 * *', '0 0 0 L-2W * *', '0 0 0 * * L'].map(
    (expression) => [expression, 'UTC', '2030-01-01', 'refused'] as const,
  ),
  ['0 30 * * * *', 'Europe/Berlin', '2030-03-31T00:00Z', '2030-03-31T00:30 2030-03-31T01:30'],
  ['0 30 * * * *', 'Europe/Berlin', '2030-10-27T00:00Z', '2030-10-27T00:30 2030-10-27T01:30'],

  // The differences, which docs/reference/rules/cron-syntax.md lists.
  ['0 30 2 * * *', 'Europe/Berlin', '2030-03-30T12:00Z', '2030-03-31T01:00 2030-04-01T00:30', '2030-04-01T00:30 2030-04-02T00:30'],
  ['0 30 2 * * *', 'Europe/Berlin', '2030-10-26T12:00Z', '2030-10-27T00:30 2030-10-28T01:30', '2030-10-27T00:30 2030-10-27T01:30'],
  ['0 0 0 * * SUN-SUN', 'UTC', '2030-01-01', '2030-01-02T00:00 2030-01-03T00:00', '2030-01-06T00:00 2030-01-13T00:00'],
  ['0 */90 * * * *', 'UTC', '2030-01-01', 'refused', '2030-01-01T01:00 2030-01-01T02:00'],
  ['0 0 9 31W * *', 'UTC', '2030-03-01', '2030-03-29T09:00 2030-05-31T09:00', '2030-05-31T09:00 2030-07-31T09:00'],
  ['0 0 9 1W * *', 'UTC', '2034-07-02', '2034-07-03T09:00 2034-08-01T09:00', '2034-08-01T09:00 2034-09-01T09:00'],
  ['0 0 9 L-30 * *', 'UTC', '2030-02-01', '2030-03-01T09:00 2030-05-01T09:00', '2030-03-01T09:00 2030-03-31T09:00'],
];

t.test('known expressions, and the deliberate differences', async (t) => {
  const questions = rows.map(([expression, zone, after]): Question => [expression, zone, Date.parse(after), 2]);
  const answers = theirs(questions);
  for (const [i, [expression, , , expected, ofSpring = expected]] of rows.entries()) {
    t.same([ours(questions[i]!), answers[i]], [expected, ofSpring], expression);
  }
});
