import type { TaskdClient } from '../../../src/client/client.js';
import t from '../../support/tap.js';
import { onStage, Peak, range } from './policy-world.js';
import { onSplitStage } from './split/split-stage.js';

const rate = { count: 1, perMs: 200 };
const limiters: Record<string, (client: TaskdClient) => Promise<unknown>> = {
  "an app's concurrency": ({ apps }) => apps.setLimits('a', { concurrency: 1 }),
  "an app's rate": ({ apps }) => apps.setLimits('a', { rate }),
  "a job's concurrency": ({ jobs }) => jobs.update('a', 'j', { concurrency: 1 }),
  "a job's rate": ({ jobs }) => jobs.update('a', 'j', { rate }),
  "a job's overlap": ({ jobs }) => jobs.update('a', 'j', { overlap: 'queue-all' }),
};

for (const [name, limit] of Object.entries(limiters)) {
  t.test(`${name} holds for prefetched runs`, (t) =>
    onStage(async ({ client, worker, elapse }) => {
      let peak = new Peak();
      await worker({ work: (ms: number) => peak.during(elapse(ms)) }, { slots: 4 });
      await client.jobs.put('a', 'j', { processor: 'work', overlap: 'allow' });
      const run = (count: number, ms: number) =>
        Promise.all(range(count).map(() => client.jobs.run('a', 'j', { arguments: ms })));
      for (const { id } of await run(100, 1)) await client.runs.result(id);
      const runs = await run(20, 150);
      await elapse(20);
      t.ok((await client.apps.stats('a')).workers[0]!.leases > 8, 'the worker has prefetched');
      await limit(client);
      peak = new Peak();
      for (const { id } of runs) t.match(await client.runs.result(id), { state: 'SUCCEEDED', attempt: 1, lost: 0 });
      t.equal(peak.most, 1);
    }),
  );
}

t.test('a limit holds for the runs that were prefetched from extra shards', (t) =>
  onSplitStage(async (stage) => {
    let peak = new Peak();
    await stage.worker({ noop: () => {}, work: () => peak.during(stage.elapse(200)) }, { slots: 4 });
    await stage.split(3);
    await stage.states(await stage.submit(200, { processor: 'noop' }));
    const ids = await stage.submit(30, { processor: 'work' });
    await stage.client.apps.setLimits('a', { concurrency: 1 });
    peak = new Peak();
    t.same(new Set(await stage.states(ids)), new Set(['SUCCEEDED']));
    t.equal(peak.most, 1);
  }),
);
