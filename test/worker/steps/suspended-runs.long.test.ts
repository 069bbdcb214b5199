import type { ProcessorContext, Worker } from '../../../src/worker/worker.js';
import { onStage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const stops: Record<string, (worker: Worker) => Promise<void>> = {
  drain: (worker) => worker.drain(),
  stop: (worker) => worker.stop(),
};

for (const [how, stop] of Object.entries(stops)) {
  for (const afterMs of [500, 3_000, 90_000]) {
    t.test(
      `a ${how} after ${afterMs} ms wakes the runs of the last 10 minutes, so that a branch at work goes on`,
      (t) =>
        onStage(async ({ client, worker, elapse }) => {
          const executions: string[] = [];
          const processors = (workMs: number) => ({
            async p(kind: string, { step, sleep, waitFor }: ProcessorContext) {
              executions.push(kind);
              if (kind === 'sleeps') await sleep('a week', 7 * 86_400_000);
              else if (kind === 'waits') await waitFor('approved');
              else await Promise.race([waitFor('withdrawn'), elapse(workMs).then(() => step('ask', () => 1))]);
            },
          });
          const old = await worker(processors(2 * 3_600_000));
          const submit = (kind: string) => client.runs.submit('a', { processor: 'p', arguments: kind });
          await submit('sleeps');
          await elapse(11 * 60_000);
          const { id } = await submit('works');
          await submit('waits');
          await elapse(afterMs);
          await stop(old);
          executions.length = 0;
          await worker(processors(100));
          t.match(await client.runs.result(id, 5_000), { state: 'SUCCEEDED', attempt: 1 });
          t.same(executions.sort(), ['waits', 'works']);
        }),
    );
  }
}

t.test('each of several deploys wakes the run, which shows no error', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let executions = 0;
    const p = (_: unknown, { waitFor }: ProcessorContext) => {
      executions++;
      return Promise.all([waitFor('approved'), elapse(3_600_000)]);
    };
    const { id } = await client.runs.submit('a', { processor: 'p' });
    for (let deploy = 1; deploy <= 4; deploy++) {
      const present = await worker({ p });
      await elapse(10_000);
      t.equal(executions, deploy);
      await present.drain();
    }
    t.equal((await client.runs.get(id)).error, '');
  }),
);

t.test('a flow that only waits is woken for at most 10 minutes, so that workers can scale to zero', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let executions = 0;
    const p = (_: unknown, { waitFor }: ProcessorContext) => ++executions && waitFor('approved');
    const { id } = await client.runs.submit('a', { processor: 'p' });
    for (let start = 0; start < 5; start++) {
      const present = await worker({ p });
      await elapse(6 * 60_000);
      await present.drain();
    }
    t.equal(executions, 2);
    t.match(await client.runs.get(id), { state: 'SCHEDULED' });
  }),
);
