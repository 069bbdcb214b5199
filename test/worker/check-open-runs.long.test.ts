/** `checkOpenRuns` tries new code on the unfinished runs of a real server. */
import { setTimeout } from 'node:timers/promises';
import { TaskdClient } from '../../src/client/client.js';
import { checkOpenRuns, startTestServer } from '../../src/worker/testing.js';
import { type TaskContext, task, Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const order = (run: (context: TaskContext) => Promise<unknown>) =>
  task({ app: 'shop', name: 'order', run: (_: number, context) => run(context) });

t.test('new code is tried on copies of the runs', async (t) => {
  const server = await startTestServer();
  const client = new TaskdClient({ servers: server.servers });
  t.teardown(() => client.close().then(() => server.close()));
  let calls = 0;
  const never = (): void => void calls++;
  const old = order(async ({ step, waitFor }) => {
    await step('charge', () => new Date(0));
    await step('pack', () => 'x'.repeat(100_000));
    await waitFor('paid');
  });
  t.strictSame(await checkOpenRuns(client, [old]), { open: 0, checked: 0, unfit: [] }, 'before the first deploy');
  const worker = new Worker({ servers: server.servers, tasks: [old] });
  await worker.start();
  const ids = await Promise.all(Array.from({ length: 22 }, async (_, i) => (await client.submit(old, i)).id));
  await server.advance(60_000);
  await worker.drain();
  await client.submit(old, 22);
  const timelines = () => Promise.all(ids.map((id) => client.runs.timeline(id)));
  const before = await timelines();

  const fitting: Record<string, Parameters<typeof order>[0]> = {
    'the values have their types': async ({ step }) => {
      if (!((await step<unknown>('charge', never)) instanceof Date)) await step('misread', never);
      await step('pack', never);
    },
    'a patch, a status and an appended step': async ({ step, patched, setStatus }) => {
      await step((await patched('v2')) ? 'charge v2' : 'charge', never);
      await setStatus('charged');
      await step('pack', never);
      await step('appended', never, { uses: { missing: 1 }, undo: never, timeoutMs: 60_000 });
    },
    'new waits and calls': async ({ step, sleep, waitFor, call, emit }) => {
      await step('charge', never);
      await step('pack', never);
      await emit('packed');
      await Promise.all([sleep('a', 60_000), waitFor(['b', 'c']), call('d', { processor: 'child' })]);
    },
    'slow work outside steps': async ({ step }) => {
      // Real time: it stands for work outside steps.
      const slow = setTimeout(50).then(() => step('pack', never));
      await step('charge', never);
      await Promise.all([step('label', never), slow]);
    },
  };
  for (const [name, run] of Object.entries(fitting))
    t.strictSame(await checkOpenRuns(client, [order(run)]), { open: 23, checked: 20, unfit: [] }, name);

  const unfit: typeof fitting = {
    'a renamed step': ({ step }) => step('charge', never).then(() => step('pack v2', never)),
    'a renamed step beside one that may begin': async ({ step }) => {
      await step('charge', never);
      await Promise.all([step('audit', never, { catchUp: true }), step('pack v2', never)]);
    },
  };
  for (const [name, run] of Object.entries(unfit)) {
    const report = await checkOpenRuns(client, [order(run)], { all: true });
    const expected = ids.toSorted().map((id) => ({ id, step: 'pack v2', missing: 'pack' }));
    t.strictSame(
      report.unfit.toSorted((a, b) => (a.id < b.id ? -1 : 1)),
      expected,
      name,
    );
  }
  t.equal(calls, 0);
  t.strictSame(await timelines(), before);
  await t.rejects(checkOpenRuns(client, old as never), { message: /give the list of tasks/ });
});
