import { NonRetryable } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

for (const [where, options] of Object.entries({ shard: { writesHistory: false }, history: { endedRunsMax: 1 } })) {
  t.test(`the erasure of a map reaches the parts that its replay has taken over, in the ${where}`, (t) =>
    onStage(async ({ client, worker, elapse, outage }) => {
      const { runs, dead, apps } = client;
      const seen = new Set<string>();
      await worker({
        p(item: string) {
          if (item.startsWith('bad') && seen.size < seen.add(item).size) throw new NonRetryable('not yet');
        },
      });
      const ids: string[] = [];
      for (const bad of ['bad 1', 'bad 2']) {
        const { id } = await runs.result((await runs.map('a', { processor: 'p', items: ['good', bad] })).id);
        // When this has succeeded, the scheduler replays the parent.
        await dead.replay((await dead.list('a')).find(({ part }) => part)!.id);
        await elapse(3_000);
        ids.push(id);
      }
      const kept = async () => (await runs.searchPage({ app: 'a' })).runs.filter((run) => !run.isErased).length;
      t.equal(await kept(), 10);
      await runs.erase(ids[0]!);
      t.equal(await kept(), 5);
      await apps.wipe('a');
      await outage(100);
      await runs.erase(ids[1]!);
      t.equal(await kept(), 0, 'after a start from a checkpoint');
    }, options),
  );
}
