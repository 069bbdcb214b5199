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
    'the values have their types': async ({ step, waitFor }) => {
      if (!((await step<unknown>('charge', never)) instanceof Date)) await step('misread', never);
      await step('pack', never);
      await waitFor('paid');
    },
    'a patch, a status and an appended step': async ({ step, patched, setStatus, waitFor }) => {
      await step((await patched('v2')) ? 'charge v2' : 'charge', never);
      await setStatus('charged');
      await step('pack', never);
      const appended = step('appended', never, { uses: { missing: 1 }, undo: never, timeoutMs: 60_000 });
      await Promise.all([appended, waitFor('paid')]);
    },
    'new waits and calls': async ({ step, sleep, waitFor, call, emit }) => {
      await step('charge', never);
      await step('pack', never);
      await emit('packed');
      await Promise.all([sleep('a', 60_000), waitFor(['paid', 'c']), call('d', { processor: 'child' })]);
    },
    'slow work outside steps': async ({ step, waitFor }) => {
      // Real time: it stands for work outside steps.
      const slow = setTimeout(50).then(() => step('pack', never));
      await step('charge', never);
      await Promise.all([step('label', never), slow, waitFor('paid')]);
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
  const run = (_: number, { step, waitFor }: TaskContext) =>
    step('charge', never)
      .then(() => waitFor('paid'))
      .then(never);
  const waiting = await checkOpenRuns(client, [task({ app: 'shop', name: 'order', run })]);
  t.match(waiting.unfit, { length: 20, 0: { missing: 'pack' } }, 'code that skips a step, and then only waits');
  const skipping = task({ app: 'shop', name: 'order', run: (_: number, { step }) => step('charge', never) });
  t.match((await checkOpenRuns(client, [skipping])).unfit[0], { missing: 'pack' });
  t.match(await checkOpenRuns(client, [task({ app: 'shop', name: 'order', removed: ['pack'], run })]), {
    checked: 20,
    unfit: { length: 0 },
  });
  t.equal(calls, 0);
  t.strictSame(await timelines(), before);
  await t.rejects(checkOpenRuns(client, old as never), { message: /give the list of tasks/ });
});

/** A server with runs that `old` has executed, and no worker. */
async function leftBy(old: ReturnType<typeof order>, count: number, teardown: (close: () => Promise<void>) => void) {
  const server = await startTestServer();
  const client = new TaskdClient({ servers: server.servers });
  teardown(() => client.close().then(() => server.close()));
  const worker = new Worker({ servers: server.servers, tasks: [old] }).on('failed', () => {});
  await worker.start();
  const retry = { attemptsMax: 2, delaysMs: [3_600_000] };
  const submit = async (_: unknown, i: number): Promise<string> => (await client.submit(old, i, { retry })).id;
  const ids = await Promise.all(Array.from({ length: count }, submit));
  await server.advance(60_000);
  await worker.drain();
  return { client, ids };
}

t.test('tries that wait for a missing step make room for others', async (t) => {
  const named = (verb: string, began = (): void => {}) =>
    order(async ({ step, waitFor, runId, defer }) => {
      began();
      defer(() => void events.push('end'));
      await step(`${verb} ${runId}`, () => {});
      await waitFor('paid');
    });
  const events: string[] = [];
  const { client } = await leftBy(named('load'), 40, (close) => t.teardown(close));
  events.length = 0;
  const { unfit } = await checkOpenRuns(client, [named('fetch', () => void events.push('begin'))]);
  t.equal(unfit.length, 40);
  t.ok(events.indexOf('end') > 32, 'more than 32 tries have begun before one ends');
});

t.test('code that throws where the old did not is listed', async (t) => {
  const fail = (text: string): never => {
    throw new TypeError(text);
  };
  const flow = (changes: { first?: () => void; rethrows?: true; late?: string }) =>
    task({
      app: 'shop',
      name: 'order',
      async run(number: number, { step, waitFor }: TaskContext): Promise<unknown> {
        changes.first?.();
        const error = await step('charge', () => fail('declined')).catch((error: unknown) => error);
        if (changes.rethrows) throw error;
        await step('note', () => {});
        if (number === 0) fail(changes.late ?? 'down');
        await waitFor('seen');
        throw error;
      },
    });
  const { client, ids } = await leftBy(flow({}), 3, (close) => t.teardown(close));
  await client.runs.signal(ids[2]!, 'seen');
  const errors = async (changes: Parameters<typeof flow>[0]): Promise<unknown[]> => {
    const { unfit } = await checkOpenRuns(client, [flow(changes)]);
    return ids.map((id) => unfit.find((each) => each.id === id)?.error);
  };
  t.strictSame(await errors({}), [undefined, undefined, undefined], 'a retry, a wait, and a failure that is passed on');
  t.strictSame(await errors({ late: 'other' }), ['TypeError: other', undefined, undefined]);
  t.strictSame(await errors({ first: () => fail('bug') }), Array(3).fill('TypeError: bug'));
  t.strictSame(await errors({ rethrows: true }), Array(3).fill('TypeError: declined'));
});
