/** A job can't escape the limits of its task. */
import { task } from '../../src/worker/worker.js';
import { onStage, range } from '../roles/scheduler/policy-world.js';
import t from '../support/tap.js';

t.test('jobs that name a task by a string share its limit, also if they add one', (t) =>
  onStage(async ({ client, runtime, worker }) => {
    for (const key of [undefined, (mailbox: string) => mailbox]) {
      const name = key ? 'keyed' : 'plain';
      let [active, most] = [0, 0];
      async function run(_: string): Promise<void> {
        most = Math.max(most, ++active);
        await new Promise<void>((resolve) => runtime.clock.timer(1_000, resolve));
        active--;
      }
      await worker({}, {
        slots: 8,
        tasks: [task({ app: 'a', name, concurrency: 1, ...(key && { key }), run })],
      } as object);
      const job = { processor: name, cron: '0 3 1 6 *', arguments: 'ann', rate: { count: 10, perMs: 60_000 } };
      const names = range(3).map((i) => `${name}-${i}`);
      for (const each of names) await client.jobs.put('a', each, job);
      const runs = await Promise.all(names.map((each) => client.jobs.run('a', each)));
      for (const { id } of runs) t.equal((await client.runs.result(id)).state, 'SUCCEEDED');
      t.equal(most, 1, name);
    }
  }),
);
