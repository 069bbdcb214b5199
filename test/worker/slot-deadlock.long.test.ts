import type { TaskdClient } from '../../src/client/client.js';
import { onStage, range, type Stage } from '../roles/scheduler/policy-world.js';
import t from '../support/tap.js';
import { registerTracer } from '../support/tracer.js';

type Waiting = (client: TaskdClient, id: string, stage: Stage) => Promise<unknown>;

const ways: Record<string, Waiting> = {
  callback: (client, id) => new Promise<void>((done) => client.runs.result(id).then(() => done())),
  result: (client, id) => client.runs.result(id),
  'result in Promise.all': (client, id) => Promise.all([client.runs.result(id), client.runs.result(id)]),
  'result with a short timeout': async (client, id) => {
    while ((await client.runs.result(id, 300).catch(() => undefined)) === undefined);
  },
  'polling with get': async (client, id, { elapse }) => {
    while ((await client.runs.get(id)).state !== 'SUCCEEDED') await elapse(400);
  },
};

/** Starts a worker with two slots and `count` parents. Each submits a child, and waits for it. */
async function family(stage: Stage, wait: Waiting, count: number, child: object = {}) {
  const { client, elapse } = stage;
  const children: string[] = [];
  const errors: string[] = [];
  const parent = async (): Promise<void> => {
    await elapse(100);
    const { id } = await client.runs.submit('a', { processor: 'child', ...child });
    children.push(id);
    await wait(client, id, stage);
  };
  const worker = await stage.worker(
    { parent, child: () => 1, busy: () => elapse(20_000) },
    { slots: 2, workerId: 'w' },
  );
  worker.on('error', ({ message }) => errors.push(message));
  const parents = await Promise.all(range(count).map(() => client.runs.submit('a', { processor: 'parent' })));
  return { worker, parents, children, errors };
}

for (const [way, wait] of Object.entries(ways)) {
  t.test(`parents that hold all slots and wait for their children are told to use call: ${way}`, (t) =>
    onStage(async (stage) => {
      const { client, elapse, logged } = stage;
      const { parents, children, errors } = await family(stage, wait, 2);
      await elapse(6_000);
      const text = /each slot of this worker \(slots: 2\) is held .* context\.call/;
      t.match(errors, [text]);
      t.match(logged().join('\n'), text);
      for (const { id } of parents) t.match((await client.runs.logPage(id)).lines, [{ text }]);
      t.match((await client.runs.get(children[0]!)).waitReason, { deadlock: { worker: 'w' } });

      await stage.worker({ child: () => 1 });
      for (const { id } of parents) t.match(await client.runs.result(id), { state: 'SUCCEEDED', attempt: 1 });
    }),
  );
}

t.test('a drain that waits for a child is explained too', (t) =>
  onStage(async (stage) => {
    const { worker, errors } = await family(stage, ways['result']!, 1, { delayMs: 1_000 });
    await stage.elapse(500);
    await worker.drain({ timeoutMs: 5_000 });
    t.match(errors, [/this worker is draining, so the awaited run .* context\.call/]);
  }),
);

t.test('there is no warning while a slot does real work, or if the awaited runs need no slot here', async (t) => {
  for (const [count, child] of [
    [0, {}],
    [1, {}],
    [2, { delayMs: 60_000 }],
    [2, { processor: 'elsewhere' }],
  ] as const) {
    await onStage(async (stage) => {
      const { client, elapse } = stage;
      const { errors } = await family(stage, ways['result']!, count, child);
      for (const _ of range(2 - count)) await client.runs.submit('a', { processor: 'busy' });
      const { id } = await client.runs.submit('a', { processor: 'child', delayMs: 500 });
      await Promise.all([client.runs.result(id, 10_000).catch(() => {}), elapse(10_000)]);
      t.same(errors, []);
      t.match((await client.runs.get(id)).waitReason, { code: /slot/i, deadlock: undefined });
    });
  }
});

for (const [what, settings] of Object.entries({
  'an ordered key': { key: 'k', ordered: true },
  'a debounce key': { debounce: { key: 'k', delayMs: 0 } },
})) {
  t.test(`a processor can't await a run that waits for it, with ${what}`, (t) =>
    onStage(async (stage) => {
      const { client, elapse } = stage;
      let later = '';
      const work = async (isFirst: unknown): Promise<unknown> => {
        if (!isFirst) return 'done';
        later = (await client.runs.submit('a', { processor: 'work', arguments: false, ...settings })).id;
        return (await client.runs.result(later)).value;
      };
      (await stage.worker({ work })).on('failed', () => {});
      const { id } = await client.runs.submit('a', { processor: 'work', arguments: true, ...settings });
      await elapse(5_000);
      const error = new RegExp(`run ${later} can't start until this processor's run ${id} has ended`);
      t.match(await client.runs.get(id), { state: 'DEAD', error });
      t.match(await client.runs.get(later), { state: 'SUCCEEDED', value: 'done' });
    }),
  );
}

t.test('a wait for such a run is not refused if it has a timeout, or if the processor ends at once', async (t) => {
  const waits: Waiting[] = [
    (client, id) => client.runs.result(id, 2_500).catch(({ codeName }) => t.equal(codeName, 'DEADLINE')),
    async (client, id) => void client.runs.result(id).then(({ state }) => t.equal(state, 'SUCCEEDED')),
  ];
  t.plan(2);
  for (const wait of waits) {
    await onStage(async (stage) => {
      const submit = (isFirst: boolean) =>
        stage.client.runs.submit('a', { processor: 'work', arguments: isFirst, key: 'k', ordered: true });
      await stage.worker({ work: async (isFirst) => isFirst && wait(stage.client, (await submit(false)).id, stage) });
      await submit(true);
      await stage.elapse(5_000);
    });
  }
});

t.test('a processor can await a run that waits for its turn behind another run', (t) =>
  onStage(async (stage) => {
    const { client, elapse } = stage;
    const inOrder = { processor: 'slow', key: 'k', ordered: true };
    const waiter = async (): Promise<unknown> => {
      await client.runs.submit('a', inOrder);
      return (await client.runs.result((await client.runs.submit('a', inOrder)).id)).state;
    };
    await stage.worker({ waiter, slow: () => elapse(5_000) });
    const { id } = await client.runs.submit('a', { processor: 'waiter' });
    t.match(await client.runs.result(id), { value: 'SUCCEEDED', attempt: 1 });
  }),
);

await t.test('the deadlock is found while processors run in spans', (t) =>
  onStage(async (stage) => {
    registerTracer();
    const { errors } = await family(stage, ways['result']!, 2);
    await stage.elapse(6_000);
    t.match(errors, [/context\.call/]);
  }),
);
