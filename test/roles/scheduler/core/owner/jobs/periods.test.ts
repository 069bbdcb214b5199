import {
  beforeOriginMs,
  cadenceOf,
  outdatedResults,
} from '../../../../../../src/roles/scheduler/core/owner/jobs/periods.js';
import { planCron } from '../../../../../../src/timer/cron-plan.js';
import t from '../../../../../support/tap.js';

/** An expression, with its zone after `@`. */
function cadence(schedule: string) {
  const [cron = '', zone = 'Europe/Berlin'] = schedule.split(' @');
  return cadenceOf(planCron(cron, zone, 'cron'), planCron('@yearly', zone, 'cron').next(beforeOriginMs)!)!;
}

const resultOf = (schedule: string, atMs: number, isByHand = false) => ({
  cadences: [cadence(schedule)],
  atMs,
  isByHand,
});

/** The schedules are in the order in which they fire in a period, and begin with a whole period. */
for (const schedules of [
  ['0 1 * * *', '30 2 * * *'],
  ['0 2 * * *', '0 2 * * *'],
  ['0 0 * * *', '0 12 * * *'],
  ['0 6 * * *', '0 20 * * *'],
  ['0 23 * * *', '0 1 * * *'],
  ['0 22 * * *', '0 6 * * *'],
  ['0 0 * * *', '0 8 * * *', '0 16 * * *'],
  ['0 1 * * MON-FRI', '0 2 * * MON-FRI'],
  ['0 23 * * MON-FRI', '0 1 * * TUE-SAT'],
  ['0 9 * * MON', '0 9 * * FRI'],
  ['0 9 * * SUN', '0 9 * * MON'],
  ['0 1 1 * *', '0 1 16 * *'],
  ['0 23 L * *', '0 1 1 * *'],
  ['0 1 1 */3 *', '0 1 5 */3 *'],
  ['0 8,12,18 * * *', '0 10,14,20 * * *'],
  ['0 1 * * * @UTC', '30 2 * * * @Europe/Berlin'],
  ['5 * * * *', '35 * * * *'],
]) {
  t.test(`${schedules.join(' and ')}: only the fires of one period belong together`, async (t) => {
    let fromMs = Date.UTC(2031, 0, 1);
    let results = schedules.map((each) => resultOf(each, (fromMs = cadence(each).next(fromMs - 1)!)));
    const wrong: string[] = [];
    for (let period = 0; period < 400; period++) {
      const later = results.map((each) => ({ ...each, atMs: each.cadences[0]!.next(each.atMs)! }));
      const isRight = (given: typeof results, expected: typeof results): boolean =>
        [given, given.toReversed()].every((order) => {
          const found = outdatedResults(order, 0);
          return found.length === expected.length && found.every((each) => expected.includes(each));
        });
      if (!isRight(results, []) || !results.every((old, i) => isRight(later.with(i, old), [old])))
        wrong.push(new Date(results[0]!.atMs).toISOString());
      results = later;
    }
    t.same(wrong, []);
  });
}

const at = (day: number, hour: number): number => Date.UTC(2031, 0, day, hour - 1);
const [sales, stock] = ['0 1 * * *', '0 2 * * *'];

t.test('a run by hand belongs to the period in which it was asked for', async (t) => {
  const planned = resultOf(stock, at(2, 2));
  t.same(outdatedResults([resultOf(sales, at(2, 23), true), planned], 0), []);
  t.same(outdatedResults([resultOf(sales, at(3, 1), true), planned], 0), [planned]);
  t.same(outdatedResults([resultOf(sales, at(2, 9), true), resultOf(stock, at(5, 9), true)], 0), []);
});

t.test('only results with the same interval are compared', async (t) => {
  const results = [resultOf(stock, at(8, 2)), resultOf('0 0 * * MON', at(6, 0)), resultOf(sales, at(9, 1))];
  t.same(outdatedResults(results.slice(1), 0), []);
  t.same(outdatedResults(results, 0), [results[0]]);
});

t.test('a short afterWithinMs replaces the periods, but lets no result be a whole interval older', async (t) => {
  const [hourMs, old] = [3_600_000, resultOf('0 14 * * *', at(2, 14))];
  t.same(outdatedResults([old, resultOf(sales, at(3, 1))], 12 * hourMs), []);
  t.same(outdatedResults([old, resultOf(sales, at(4, 1))], 12 * hourMs), [old]);
  t.same(outdatedResults([old, resultOf(sales, at(3, 1))], 48 * hourMs), [old]);
});
