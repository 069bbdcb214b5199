import { NonRetryable, type TaskContext } from '../../../src/worker/worker.js';
import t from '../../support/tap.js';
import { onStage, range } from './policy-world.js';

const years = [2001, 2002, 2003].map((year) => Date.UTC(year, 0, 1));
const period = { fromMs: years[0]!, toMs: years[2]! };

/** The processor `note` collects, by job, the fire that each run follows. */
function noting(): { fires: Record<string, unknown[]>; note: (args: unknown, context: TaskContext) => void } {
  const fires: Record<string, unknown[]> = {};
  return { fires, note: (_, { job, after }) => void (fires[job] ??= []).push(Object.values(after!)[0]!.fireMs) };
}

t.test('the fire of a backfill passes along a chain, into another app, also if the successes pile up', (t) =>
  onStage(async ({ client, worker, elapse, outage }) => {
    const { fires, note } = noting();
    const each = { processor: 'note', overlap: 'queue-all', queueMax: 1 } as const;
    await client.jobs.put('a', 'root', { processor: 'p', cron: '0 0 1 1 *' });
    await client.jobs.put('a', 'middle', { ...each, after: ['root'], overlap: 'allow', sharedWith: ['b'] });
    await client.jobs.put('b', 'end', { ...each, after: [{ app: 'a', job: 'middle' }] });
    await worker({ p: () => {} });
    await client.jobs.backfill('a', 'root', period).then(() => elapse(2_000));
    await client.jobs.run('a', 'root').then(() => elapse(2_000));
    await outage(100);
    for (const app of ['a', 'b']) await worker({ note }, { app });
    await elapse(10_000);
    t.same(fires, { middle: [...years, undefined], end: [...years, undefined] });
    t.equal((await client.jobs.get('b', 'end')).skipped, 0);
  }),
);

for (const way of ['retry', 'replay', 'slow run'] as const) {
  t.test(`the late ${way} of an older fire reaches only the jobs that run for each success`, (t) =>
    onStage(async ({ client, worker, elapse, now, outage }) => {
      const { fires, note } = noting();
      const startMs = Math.ceil(now()) + 5_000;
      const [older, newer] = [startMs, startMs + 1_000];
      let isFirst = true;
      await worker({
        note,
        async p() {
          if (!isFirst) return;
          isFirst = false;
          if (way === 'slow run') return elapse(4_000);
          throw way === 'retry' ? new Error('down') : new NonRetryable('down');
        },
      });
      const schedule = { everyMs: 1_000, startMs, endMs: newer, overlap: 'allow' } as const;
      await client.jobs.put('a', 'root', { processor: 'p', ...schedule, retry: { delaysMs: [4_000] } });
      await client.jobs.put('a', 'latest', { processor: 'note', after: ['root'] });
      await client.jobs.put('a', 'each', { processor: 'note', after: ['root'], overlap: 'queue-all' });
      await client.jobs.put('a', 'behind', { processor: 'note', after: ['each'] });
      await client.jobs.put('a', 'gate', { processor: 'p' });
      await client.jobs.put('a', 'join', { processor: 'note', after: ['root', 'gate'] });
      await elapse(12_000);
      await outage(100);
      for (const { id } of await client.dead.list('a')) await client.dead.replay(id);
      await elapse(10_000);
      await client.jobs.run('a', 'gate').then(() => elapse(1_000));
      await client.jobs.run('a', 'latest').then(() => elapse(1_000));
      t.same(fires, { latest: [newer, newer], each: [newer, older], behind: [newer], join: [newer] });
      for (const name of ['latest', 'behind', 'join'])
        t.match(await client.jobs.get('a', name), { fires: 1, skipped: 1, skippedBy: { merged: 1 } }, name);
    }),
  );
}

t.test('a backfill does not replace a newer result that waits', (t) =>
  onStage(async ({ client, worker, elapse, now }) => {
    const { fires, note } = noting();
    await worker({ p: () => {} });
    const fireMs = Math.ceil(now()) + 5_000;
    const dayMs = 24 * 3_600_000;
    await client.jobs.put('a', 'later', { processor: 'note', after: ['root'] });
    await client.jobs.put('a', 'root', { processor: 'p', everyMs: dayMs, startMs: fireMs - 2 * dayMs });
    for (const _ of range(2)) await client.jobs.run('a', 'root').then(() => elapse(500));
    await elapse(5_000);
    await client.jobs.backfill('a', 'root', { fromMs: 0, toMs: fireMs - 1 }).then(() => elapse(1_000));
    await worker({ note });
    await elapse(1_000);
    t.same(fires['later']!.slice(-2), [fireMs, fireMs - dayMs]);
    const job = await client.jobs.get('a', 'later');
    t.equal(job.fires + job.skipped, 5);
  }),
);

t.test('successes are counted from 0 when the upstream job is created again', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker({ p: () => {} });
    const succeed = async (name: string, times: number): Promise<void> => {
      for (const _ of range(times)) await client.jobs.run('a', name).then(() => elapse(500));
    };
    for (const name of ['x', 'y']) await client.jobs.put('a', name, { processor: 'p' });
    await succeed('x', 4);
    await client.jobs.put('a', 'join', { processor: 'p', after: ['x', 'y'] });
    await client.jobs.remove('a', 'x');
    await client.jobs.put('a', 'x', { processor: 'p' });
    await succeed('x', 3);
    await succeed('y', 1);
    t.match(await client.jobs.get('a', 'join'), { fires: 1, skipped: 2 });
  }),
);
