import { z } from 'zod';
import { ErrorCode } from '../../../src/client/client.js';
import { task } from '../../../src/worker/worker.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const app = 'a';
const cron = '0 9 * * *';
const nothing = { created: [], changed: [], unchanged: [], removed: [] };
const daily = (name: string, options: object = {}) => task({ app, name, cron, ...options });

t.test('a second sync changes nothing, whatever the settings', (t) =>
  onStage(async ({ client: { jobs, budgets } }) => {
    for (const name of ['x', 'y']) await budgets.put(app, name, { concurrency: 5 });
    const tasks = [
      daily('plain'),
      daily('large', { arguments: 'x'.repeat(100_000) }),
      daily('quartz', { cron: '0 0 9 ? * MON', dialect: 'quartz', zone: 'Europe/Berlin', endMs: new Date(4e12) }),
      task({
        app,
        name: 'after',
        after: ['plain', { app, job: 'large' }],
        overlap: 'queue-all',
        retry: { delaysMs: [5] },
      }),
      task({
        ...{
          app,
          name: 'all',
          everyMs: 60_000,
          description: 'Sums',
          concurrency: 2,
          idempotencyKey: 'k',
          tags: ['b', 'a'],
        },
        schema: z.object({ team: z.string().default('web') }),
        arguments: {},
        labels: ({ team }) => ({ team, area: 'shop' }),
        uses: { y: 1, x: 2 },
      }),
    ];
    const names = tasks.map(({ name }) => name);
    t.strictSame(await jobs.sync(app, [...tasks, task({ app, name: 'unscheduled' })]), { ...nothing, created: names });
    t.match(await jobs.get(app, 'all'), { processor: 'all', key: 'all', concurrency: 2, labels: { team: 'web' } });
    t.strictSame(await jobs.sync(app, tasks), { ...nothing, unchanged: names });
  }),
);

t.test("a change reaches the job, but leaves an operator's pause", (t) =>
  onStage(async ({ client: { jobs } }) => {
    await jobs.sync(app, [daily('j', { timeoutMs: 5 })]);
    await jobs.pause(app, 'j');
    t.match(await jobs.sync(app, [daily('j', { timeoutMs: 5 })]), { unchanged: ['j'] });
    t.match(await jobs.sync(app, [daily('j', { cron: '0 8 * * *' })]), { changed: ['j'] });
    t.match(await jobs.get(app, 'j'), { cron: '0 8 * * *', timeoutMs: 0, paused: true });
    await jobs.resume(app, 'j');
    t.match(await jobs.sync(app, [daily('j')]), { changed: ['j'] });
    t.match(await jobs.get(app, 'j'), { paused: false });
  }),
);

t.test('prune removes only the jobs of its set, also one whose task has lost its schedule', (t) =>
  onStage(async ({ client: { jobs } }) => {
    const web = { set: 'web', prune: true };
    t.strictSame(await jobs.sync(app, [], web), nothing);
    for (const name of ['by hand', 'adopted']) await jobs.put(app, name, { processor: name, cron });
    await jobs.sync(app, [daily('billing')], { set: 'billing' });
    t.match(
      await jobs.sync(
        app,
        ['adopted', 'gone', 'plain'].map((name) => daily(name)),
        web,
      ),
      { changed: ['adopted'] },
    );
    await jobs.update(app, 'gone', { description: 'An update keeps the set.' });
    t.match(await jobs.sync(app, [daily('adopted')], { set: 'web' }), { removed: { length: 0 } });
    t.match(await jobs.sync(app, [daily('adopted'), task({ app, name: 'plain' })], web), {
      removed: ['gone', 'plain'],
    });
    t.same(
      (await jobs.list(app)).map(({ name }) => name),
      ['adopted', 'billing', 'by hand'],
    );
  }),
);

t.test('many processes store each change once', (t) =>
  onStage(async ({ client, newClient }) => {
    const syncAll = async (...tasks: ReturnType<typeof daily>[]) => {
      const all = await Promise.all(
        range(20).map(() => newClient().jobs.sync(app, tasks, { set: 'web', prune: true })),
      );
      return [all.flatMap(({ created }) => created).sort(), all.flatMap(({ changed }) => changed)];
    };
    t.same(await syncAll(daily('x'), daily('y')), [['x', 'y'], []]);
    t.same(await syncAll(daily('x', { priority: 1 })), [[], ['x']]);
    t.match(await client.jobs.list(app), [{ name: 'x', priority: 1, refusal: '' }]);
  }),
);

t.test('a wrong sync stores and removes nothing', (t) =>
  onStage(async ({ client: { jobs } }) => {
    await jobs.sync(app, [daily('old')], { set: 'web' });
    await jobs.sync(app, [daily('taken')], { set: 'billing' });
    const web = { set: 'web', prune: true };
    const refuses = (second: unknown, message: RegExp, code: number = ErrorCode.INVALID, options: object = web) =>
      t.rejects(jobs.sync(app, [daily('new'), second as never], options), { code, message });
    await refuses(daily('new'), /two tasks with the name "new"/);
    await refuses(daily('other', { app: 'b' }), /"other" belongs to the app "b"/);
    await refuses(
      daily('typed', { schema: z.object({ to: z.string() }), arguments: {} }),
      /"typed".*to: .*its schedule/,
    );
    await refuses(daily('taken'), /taken belongs to the set "billing"/, ErrorCode.CONFLICT);
    await refuses(daily('x'), /give its name too/, ErrorCode.INVALID, { prune: true });
    await refuses(daily('x'), /did you mean prune/, ErrorCode.INVALID, { set: 'web', prun: true });
    await refuses(daily('typo', { cron: '0 25 * * *' }), /^job typo: /);
    await refuses(daily('closed', { calendars: ['holidays'] }), /^job closed: .*no calendar/);
    t.same(
      (await jobs.list(app)).map(({ name }) => name),
      ['old', 'taken'],
    );
  }),
);

t.test('a sync names a job that keeps firing although its task has lost its schedule', (t) =>
  onStage(async ({ client: { jobs }, logged }) => {
    await jobs.sync(app, [daily('j')], { set: 'web' });
    await jobs.put(app, 'manual', { processor: 'manual' });
    const tasks = ['j', 'manual', 'none'].map((name) => task({ app, name }));
    t.strictSame(await jobs.sync(app, tasks, { set: 'web' }), { ...nothing, unscheduled: ['j'] });
    t.match(logged().join('\n'), /these tasks have no schedule, but their jobs keep firing/);
    t.strictSame(await jobs.sync(app, tasks, { set: 'web', prune: true }), { ...nothing, removed: ['j'] });
  }),
);

t.test('a sync goes job by job if one record is too small', async (t) => {
  const web = { set: 'web', prune: true };
  await onStage(async ({ client: { jobs } }) => {
    await jobs.sync(app, [daily('old')], web);
    const tasks = range(80).map((i) => daily(`j${i}`, { arguments: 'x'.repeat(60_000) }));
    t.strictSame(await jobs.sync(app, tasks, web), {
      ...nothing,
      created: tasks.map(({ name }) => name),
      removed: ['old'],
    });
  });
});
