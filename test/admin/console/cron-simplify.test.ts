import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { buildSync } from 'esbuild';
import { type CronDialect, planCron } from '../../../src/timer/cron-plan.js';
import t from '../../support/tap.js';

const { outputFiles } = buildSync({
  entryPoints: [join(import.meta.dirname, '../../../../src/admin/console/cron-simplify.ts')],
  bundle: true,
  write: false,
  globalName: 'bundle',
});
const simplifiedCron: (cron: string, dialect: CronDialect) => string = runInNewContext(
  `${outputFiles[0]!.text}; bundle.simplifiedCron`,
);

t.test('what words would get wrong is rewritten or refused', async (t) => {
  t.equal(simplifiedCron('0 0 9 ? * 2-6', 'quartz'), '0 0 9 * * MON-FRI *');
  t.equal(simplifiedCron('0 0 9 * * 2-6', 'cron'), '0 0 9 * * TUE-SAT *');
  t.equal(simplifiedCron('*/45 22-1 * */6 *', 'cron'), '0 0,45 0,1,22,23 * 1,7 * *');
  t.equal(simplifiedCron('０/５ * * * *', 'cron'), '0 */5 * * * * *');
  for (const cron of ['0 0 1 * MON', '0 0 */2 * *', '0 0 * * FRI#1,MON', 'soon'])
    t.throws(() => simplifiedCron(cron, 'cron'), cron);
});

t.test('the simple form has the same fires, in each dialect', async (t) => {
  const weekdays = [
    '0',
    '1',
    '7',
    'L',
    '6L',
    'fri#2',
    '2#3',
    '5-1',
    '0-7',
    '6-7',
    'FRI-SUN',
    '*/2',
    '2/2',
    '2-7/2',
    '7-2/2',
  ];
  const days = ['L', 'LW', 'L-3', '15W', '*/10', '5/10', '28-2', '1-31', '1,15'];
  const crons = [
    ...weekdays.map((weekday) => `0 0 3 ? * ${weekday}`),
    ...days.map((day) => `0 0 3 ${day} * ?`),
    ...['0 5/20 */5 * * ?', '50-10/5 0 0 1 nov-feb ?', '0 0 0 1 2/3 ? 2031-2033', '@weekends', '@hourly'],
  ];
  const fires = (cron: string, dialect: CronDialect): (number | undefined)[] => {
    const plan = planCron(cron, 'UTC', dialect);
    let at: number | undefined = Date.UTC(2030, 0);
    return Array.from({ length: 30 }, () => (at &&= plan.next(at)));
  };
  let compared = 0;
  for (const dialect of ['cron', 'quartz', 'format-1'] as const) {
    for (const given of crons) {
      const cron = dialect === 'quartz' ? given : given.replace('?', '*');
      let expected: unknown;
      let simple: string;
      try {
        expected = fires(cron, dialect);
        simple = simplifiedCron(cron, dialect);
      } catch {
        continue;
      }
      t.same(fires(simple, 'cron'), expected, `${dialect}: ${cron}`);
      compared++;
    }
  }
  t.ok(compared > 60, `${compared} expressions`);
});
