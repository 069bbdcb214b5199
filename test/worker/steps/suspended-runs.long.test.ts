import { collectGarbage } from '../../../src/runtime/node/collector.js';
import type { ProcessorContext, Worker } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const stops: Record<string, (worker: Worker) => Promise<void>> = {
  drain: (worker) => worker.drain(),
  stop: (worker) => worker.stop(),
};

for (const [how, stop] of Object.entries(stops)) {
  for (const afterMs of [500, 3_000, 90_000]) {
    t.test(`a ${how} after ${afterMs} ms wakes the run with a branch at work, and no run that only waits`, (t) =>
      onStage(async ({ client, worker, elapse, runtime }) => {
        const executions: string[] = [];
        const processors = (workMs: number) => ({
          async p(kind: string, { step, sleep, waitFor }: ProcessorContext) {
            executions.push(kind);
            if (kind === 'sleeps') await sleep('a week', 7 * 86_400_000);
            else if (kind === 'waits') await waitFor('approved');
            else await Promise.race([waitFor('withdrawn'), elapse(workMs).then(() => step('ask', () => 1))]);
          },
        });
        const old = await worker(processors(2 * 3_600_000), { runtime: { ...runtime, collectGarbage } });
        const submit = (kind: string) => client.runs.submit('a', { processor: 'p', arguments: kind });
        const { id } = await submit('works');
        await submit('sleeps');
        // A stop hands back a run that still lingers.
        if (afterMs > 1_000 || how === 'drain') await submit('waits');
        await elapse(afterMs);
        await stop(old);
        executions.length = 0;
        await worker(processors(100));
        t.match(await client.runs.result(id, 5_000), { state: 'SUCCEEDED', attempt: 1 });
        t.same(executions, ['works']);
      }),
    );
  }
}

t.test('each of several deploys wakes the run, which shows no error', (t) =>
  onStage(async ({ client, worker, elapse, runtime }) => {
    let executions = 0;
    const p = (_: unknown, { waitFor }: ProcessorContext) => {
      executions++;
      return Promise.all([waitFor('approved'), elapse(3_600_000)]);
    };
    const { id } = await client.runs.submit('a', { processor: 'p' });
    for (let deploy = 1; deploy <= 4; deploy++) {
      const present = await worker({ p }, { runtime: { ...runtime, collectGarbage } });
      await elapse(10_000);
      t.equal(executions, deploy);
      await present.drain();
    }
    t.equal((await client.runs.get(id)).error, '');
  }),
);
