import type { ProcessorContext } from '../../../src/worker/worker.js';
import { onStage, range } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const processors = {
  child: () => 1,
  async serial(_: unknown, { call }: ProcessorContext) {
    for (const i of range(30)) await call(`c${i}`, { processor: 'child' });
  },
  parallel: (_: unknown, { call }: ProcessorContext) =>
    Promise.all(range(30).map((i) => call(`c${i}`, { processor: 'child' }))),
  waits: (_: unknown, { waitFor }: ProcessorContext) => waitFor('go'),
};

for (const processor of ['serial', 'parallel']) {
  for (const isSplit of [false, true]) {
    t.test(`a parent leaves its place to ${processor} children${isSplit ? ', in a split app' : ''}`, (t) =>
      onStage(async ({ client, worker, elapse }) => {
        await worker(processors);
        if (isSplit) await client.apps.split('a', 2);
        await client.apps.setLimits('a', { concurrency: 1 });
        const { id } = await client.runs.submit('a', { processor });
        await elapse(2_000);
        t.match(await client.runs.get(id), { state: 'SUCCEEDED', attempt: 1 });
      }),
    );
  }
}

t.test('a run lingers until another can use its place, and keeps its place in its key', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    await worker(processors);
    const key = { key: 'k', concurrency: 1 };
    const { id } = await client.runs.submit('a', { processor: 'waits', ...key });
    await elapse(100);
    await client.apps.setLimits('a', { concurrency: 1 });
    const sameKey = await client.runs.submit('a', { processor: 'child', ...key });
    await client.runs.submit('a', { processor: 'unserved' });
    await elapse(200);
    t.match(await client.runs.get(id), { state: 'RUNNING' });
    const other = await client.runs.submit('a', { processor: 'child' });
    await elapse(200);
    t.match(await client.runs.get(other.id), { state: 'SUCCEEDED' });
    t.match(await client.runs.get(sameKey.id), { state: 'READY' });
  }),
);
