/** A job's own limits count its runs, and its task's limits count all runs of the task, however the job was stored. */
import { type DeclaredTask, task } from '../../src/worker/worker.js';
import { onStage, range, type Stage } from '../roles/scheduler/policy-world.js';
import t from '../support/tap.js';

const app = 'a';
const slow = { count: 1, perMs: 40_000 };

/** Starts a worker whose task takes a second. `most` has the peak of each job, and that of the task under ''. */
async function start({ elapse, worker }: Stage, settings: object) {
  const most: Record<string, number> = {};
  const active: Record<string, number> = {};
  const starts: string[] = [];
  async function run(job: string): Promise<void> {
    starts.push(job);
    for (const name of ['', job]) most[name] = Math.max(most[name] ?? 0, (active[name] = (active[name] ?? 0) + 1));
    await elapse(1_000);
    for (const name of ['', job]) active[name]!--;
  }
  const sync: DeclaredTask = task({ app, name: 'sync', ...settings, run });
  await worker({}, { slots: 16, tasks: [sync] } as object);
  return { sync, most, starts };
}

async function fire({ client }: Stage, jobs: string[]): Promise<string[]> {
  const ids: string[] = [];
  for (const job of jobs) ids.push((await client.jobs.run(app, job)).id);
  return ids;
}

const ends = ({ client }: Stage, ids: string[]) => Promise.all(ids.map((id) => client.runs.result(id)));

for (const way of ['name', 'task']) {
  const put = ({ client }: Stage, sync: DeclaredTask, name: string, own: object) =>
    client.jobs.put(app, name, {
      ...{ processor: way === 'name' ? sync.name : sync, arguments: name, overlap: 'allow' },
      ...own,
    } as never);

  for (const [what, key] of Object.entries({ 'no key': {}, 'a key function': { key: () => 'db' } })) {
    t.test(`jobs with a rate keep the concurrency of a task with ${what}, by ${way}`, (t) =>
      onStage(async (stage) => {
        const { sync, most } = await start(stage, { concurrency: 1, ...key });
        const names = ['acme', 'globex', 'initech'];
        for (const name of names) await put(stage, sync, name, { rate: slow });
        const [first, second] = await fire(stage, ['acme', 'acme']);
        // The run that waits for its job's rate keeps no place of the task.
        await ends(stage, [first!, ...(await fire(stage, names.slice(1)))]);
        t.equal(most[''], 1);
        t.match((await stage.client.runs.get(second!)).waitsFor, /its job/);
        await stage.outage(1_000);
        const [late] = await ends(stage, [second!]);
        t.ok(late!.startedMs! - late!.createdMs > 39_000);
      }),
    );
  }

  t.test(`the concurrency of a job and that of its task both hold, by ${way}`, (t) =>
    onStage(async (stage) => {
      const { sync, most } = await start(stage, { concurrency: 3 });
      await put(stage, sync, 'small', { concurrency: 1 });
      await put(stage, sync, 'large', { concurrency: 9 });
      await ends(stage, await fire(stage, [...range(3).map(() => 'small'), ...range(8).map(() => 'large')]));
      t.same([most[''], most['small']], [3, 1]);
    }),
  );

  t.test(`a job's rate doesn't replace its task's, by ${way}`, (t) =>
    onStage(async (stage) => {
      const { sync, starts } = await start(stage, { rate: { count: 2, perMs: 10_000 } });
      for (const name of ['x', 'y', 'z']) await put(stage, sync, name, { rate: { count: 9, perMs: 1_000 } });
      const ids = await fire(stage, ['x', 'y', 'z']);
      await stage.elapse(5_000);
      t.same(starts, ['x', 'y']);
      await ends(stage, ids);
    }),
  );

  t.test(`a cancel and a change of the job move the runs that wait for it, by ${way}`, (t) =>
    onStage(async (stage) => {
      const { sync, starts, most } = await start(stage, { concurrency: 2 });
      await put(stage, sync, 'acme', { rate: slow });
      const [first, second, ...rest] = await fire(
        stage,
        range(5).map(() => 'acme'),
      );
      await ends(stage, [first!]);
      await stage.client.runs.cancel(second!);
      await stage.elapse(5_000);
      t.equal(starts.length, 1);
      await stage.client.jobs.update(app, 'acme', { rate: null });
      await stage.elapse(5_000);
      t.same([starts.length, most['']], [1 + rest.length, 2]);
    }),
  );

  t.test(`the parts of a job keep its concurrency under a key without limits, by ${way}`, (t) =>
    onStage(async (stage) => {
      const { sync, most } = await start(stage, { key: 'db' });
      for (const name of ['x', 'y']) await put(stage, sync, name, { concurrency: 2, parts: 6 });
      await ends(stage, await fire(stage, ['x', 'y']));
      t.same(most, { '': 4, x: 2, y: 2 });
    }),
  );

  t.test(`a suspended run keeps its place in its job through a restart, by ${way}`, (t) =>
    onStage(async (stage) => {
      const events: string[] = [];
      const flow = task({
        ...{ app, name: 'sync', concurrency: 5 },
        async run(_: string, { step, sleep }) {
          await step('begin', () => events.push('begin'));
          await sleep('pause', 20_000);
          await step('end', () => events.push('end'));
        },
      });
      await stage.worker({}, { tasks: [flow] } as object);
      await put(stage, flow as DeclaredTask, 'acme', { concurrency: 1 });
      const ids = await fire(stage, ['acme', 'acme']);
      await stage.elapse(5_000);
      await stage.outage(1_000);
      await ends(stage, ids);
      t.same(events, ['begin', 'end', 'begin', 'end']);
    }),
  );
}
