/** A report runs after `sales` and `stock`, which have their own schedules. Here a day has a minute. */
import { NonRetryable } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, type Stage } from './policy-world.js';

const dayMs = 60_000;

/** `sales` fails on day 1. Each report is noted as the days of its two results. */
async function openShop({ client, worker, elapse, now }: Stage, after = ['sales', 'stock']) {
  const firstMs = (Math.floor(now() / dayMs) + 2) * dayMs;
  const reports: string[] = [];
  let hasFailed = false;
  await worker({
    load(_, { job, fireMs = now() }) {
      const day = Math.floor((fireMs - firstMs) / dayMs);
      if (job !== 'sales' || day !== 1 || hasFailed) return day;
      hasFailed = true;
      throw new NonRetryable('no file');
    },
    clean: (_, { after }) => after!['stock']!.value,
    report: (_, context) => void reports.push(after.map((name) => context.after![name]!.value).join('')),
  });
  await client.jobs.put('a', 'sales', { processor: 'load', cron: '5 * * * * *', startMs: firstMs });
  await client.jobs.put('a', 'stock', { processor: 'load', everyMs: dayMs, startMs: firstMs + 15_000 });
  await client.jobs.put('a', 'clean', { processor: 'clean', after: ['stock'] });
  await client.jobs.put('a', 'report', { processor: 'report', after });
  const timeOf = (day: number, second: number): number => firstMs + day * dayMs + second * 1_000;
  return { reports, timeOf, until: (day: number, second: number) => elapse(timeOf(day, second) - now()) };
}

for (const second of ['stock', 'clean']) {
  t.test(`after a failure, a report on sales and ${second} waits for results of one day`, (t) =>
    onStage(async (stage) => {
      const { reports, until } = await openShop(stage, ['sales', second]);
      await until(1, 30);
      await stage.outage(100);
      await until(2, 10);
      t.match(await stage.client.jobs.get('a', 'report'), { waitsFor: `${second} to succeed in the latest round` });
      await until(3, 30);
      t.same(reports, ['00', '22', '33']);
    }),
  );
}

for (const way of ['replay', 'backfill', 'run by hand'] as const) {
  const repair = async ({ client }: Stage, fireMs: number): Promise<unknown> => {
    if (way === 'replay') return client.dead.replay((await client.dead.list('a'))[0]!.id);
    return way === 'backfill'
      ? client.jobs.backfill('a', 'sales', { fromMs: fireMs, toMs: fireMs })
      : client.jobs.run('a', 'sales');
  };
  t.test(`a ${way} on the day of the failure gets that day its report`, (t) =>
    onStage(async (stage) => {
      const { reports, timeOf, until } = await openShop(stage);
      await until(1, 55);
      await repair(stage, timeOf(1, 5));
      await until(2, 30);
      t.same(reports, ['00', '11', '22']);
    }),
  );
  t.test(`a late ${way} between the fires of a day doesn't spoil that day's report`, (t) =>
    onStage(async (stage) => {
      const { reports, timeOf, until } = await openShop(stage);
      await until(2, 8);
      await repair(stage, timeOf(0, 5));
      await until(3, 30);
      t.same(reports, ['00', '22', '33']);
    }),
  );
}

t.test('a job whose upstream results are never of one day says so, and the remedy works', (t) =>
  onStage(async ({ client: { jobs }, worker, elapse, now }) => {
    await worker({ p: (_, { job }) => elapse(job === 'slow' ? 40_000 : 0) });
    await elapse(dayMs - (now() % dayMs) + 1_000);
    await jobs.put('a', 'fast', { processor: 'p', cron: '5 * * * * *' });
    await jobs.put('a', 'slow', { processor: 'p', cron: '35 * * * * *' });
    await jobs.put('a', 'report', { processor: 'p', after: ['fast', 'slow'] });
    await elapse(4 * dayMs + 20_000);
    t.has(await jobs.get('a', 'report'), { fires: 0, problemReason: { code: 'roundsApart' } });
    await jobs.update('a', 'report', { afterWithinMs: 30_000 });
    await elapse(dayMs);
    t.has(await jobs.get('a', 'report'), { fires: 2, problem: '' });
  }),
);
