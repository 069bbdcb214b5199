import type { Worker } from '../../src/worker/worker.js';
import { onStage, Peak, range, type Stage } from '../roles/scheduler/policy-world.js';
import t from '../support/tap.js';

const minuteMs = 60_000;
const uses = { db: 1 };
const succeeded = { state: 'SUCCEEDED', attempt: 1, lost: 0 };

/** A worker with one slot, whose batches wait until `release` is called, because a run holds their budget. */
async function blocked({ client, worker, elapse }: Stage) {
  const calls: unknown[][] = [];
  let release = (): void => {};
  const held = new Promise<void>((resolve) => (release = resolve));
  const submit = async (item: unknown, settings: object = {}): Promise<string> => {
    const { id } = await client.runs.submit('a', { processor: 'save', arguments: item, ...settings });
    await elapse(200);
    return id;
  };
  const start = (workerId: string): Promise<Worker> => {
    const run = (items: unknown[]): unknown[] => {
      calls.push(items);
      return items;
    };
    return worker({ save: { batch: { size: 3, waitMs: 50, uses }, run }, other: () => {} }, { workerId, slots: 1 });
  };
  await client.budgets.put('a', 'db', { concurrency: 1 });
  await worker({ hold: () => held }, { workerId: 'holder' });
  await submit(0, { processor: 'hold', uses });
  const result = (id: string) => client.runs.result(id, 10 * minuteMs);
  return { calls, release, submit, result, start, first: await start('first') };
}

t.test('each call pays once, and batches stay full', (t) =>
  onStage(async ({ client: { runs, budgets }, worker, elapse }) => {
    const peak = new Peak();
    const sizes: number[] = [];
    await budgets.put('a', 'db', { concurrency: 2 });
    for (const name of ['rows', 'own']) await budgets.put('a', name, { rate: { count: 1e6, perMs: 60 * minuteMs } });
    const submitted = await Promise.all(
      range(100).map(() => runs.submit('a', { processor: 'save', uses: { own: 5 } })),
    );
    await worker({
      save: {
        batch: { size: 10, waitMs: 1_000, uses: { db: 1, rows: 1_000 } },
        async run(items, contexts) {
          sizes.push(items.length);
          await Promise.all(contexts.map(({ used }) => used({ rows: 7, own: 2 })));
          await peak.during(elapse(200));
          return items;
        },
      },
    });
    for (const { id } of submitted) t.match(await runs.result(id), succeeded);
    t.same([sizes, peak.most], [Array(10).fill(10), 2]);
    t.match([await budgets.get('a', 'rows'), await budgets.get('a', 'own')], [{ spent: 70 }, { spent: 200 }]);
  }),
);

t.test('a waiting batch takes no slot, goes on filling, and outlives its first run', (t) =>
  onStage(async (stage) => {
    const { calls, release, submit, result } = await blocked(stage);
    const [cancelled, ...ids] = [await submit(1), await submit(2)];
    t.match(await result(await submit(0, { processor: 'other' })), succeeded);
    await stage.client.runs.cancel(cancelled!);
    await stage.elapse(20_000);
    ids.push(await submit(3));
    release();
    for (const id of ids) t.match(await result(id), succeeded);
    t.same(calls, [[2, 3]]);
    t.match(await stage.client.budgets.get('a', 'db'), { inUse: 0 });
  }),
);

t.test('the wait counts toward a deadline, but not toward a timeout', (t) =>
  onStage(async (stage) => {
    const { calls, release, submit, result } = await blocked(stage);
    const [late, patient] = [await submit(1, { startWithinMs: 3_000 }), await submit(2, { timeoutMs: 1_000 })];
    await stage.elapse(minuteMs);
    t.not((await stage.client.runs.get(late)).state, 'RUNNING');
    release();
    t.match(await result(patient), succeeded);
    t.same(calls, [[2]]);
  }),
);

for (const way of ['pause', 'drain', 'restart'] as const) {
  t.test(`a ${way} takes the runs of a waiting batch back unstarted`, (t) =>
    onStage(async (stage) => {
      const { calls, release, submit, result, start, first } = await blocked(stage);
      const ids = [await submit(1), await submit(2)];
      if (way === 'pause') await stage.client.apps.pause('a', { processor: 'save' });
      else if (way === 'drain') await first.drain();
      else await stage.outage(500);
      await stage.elapse(5_000);
      release();
      await stage.elapse(5_000);
      t.equal(calls.length, way === 'restart' ? 1 : 0);
      t.match(await stage.client.budgets.get('a', 'db'), { inUse: 0 });
      if (way === 'pause') await stage.client.apps.resume('a', { processor: 'save' });
      else if (way === 'drain') await start('next');
      for (const id of ids) t.match(await result(id), succeeded);
    }),
  );
}

t.test('the share is held until the last entry of the call has settled', (t) =>
  onStage(async ({ client: { runs, budgets }, worker, elapse }) => {
    await budgets.put('a', 'db', { concurrency: 1 });
    const run = (items: number[]) => items.map((ms) => elapse(ms));
    await worker({ hold: () => elapse(1_000), save: { batch: { size: 3, waitMs: 0, uses }, run } });
    for (const settings of [{ processor: 'hold', uses }, { arguments: 1 }, { arguments: 9_000 }]) {
      await runs.submit('a', { processor: 'save', ...settings });
      await elapse(200);
    }
    await elapse(3_000);
    t.match(await budgets.get('a', 'db'), { inUse: 1 });
  }),
);

t.test('runs that miss the call pay for their own', (t) =>
  onStage(async ({ client: { runs, budgets }, worker, elapse }) => {
    let calls = 0;
    await budgets.put('a', 'db', { rate: { count: 9, perMs: minuteMs } });
    await worker(
      { save: { batch: { size: 2, waitMs: 1_000, uses }, run: (items) => items.fill(++calls) } },
      { middleware: [(ms, _, next) => elapse(ms as number).then(next)] },
    );
    for (const { id } of await Promise.all(
      [1, 3_000].map((ms) => runs.submit('a', { processor: 'save', arguments: ms })),
    ))
      t.match(await runs.result(id), succeeded);
    t.match([calls, await budgets.get('a', 'db')], [2, { spent: 2 }]);
  }),
);

t.test('a refusal fails the attempts of the runs, which are retried', (t) =>
  onStage(async ({ client: { runs, budgets }, worker, elapse }) => {
    const batchOn = (name: string) => ({
      batch: { size: 2, waitMs: 10, uses: { [name]: 1 } },
      run: (items: unknown[]) => items,
    });
    await budgets.put('a', 'plan', { per: 'tenant', concurrency: 1 });
    await budgets.put('a', 'db', { concurrency: 1 });
    await worker({ plan: batchOn('plan'), db: batchOn('db'), later: batchOn('later') });
    const once = async (processor: string, settings: object = {}) =>
      runs.result((await runs.submit('a', { processor, retry: { attemptsMax: 1 }, ...settings })).id);
    t.match(await once('plan'), { state: 'DEAD', error: /a batch of "plan" can't pay: .*mixes values/ });
    t.match(await once('db', { uses }), { state: 'DEAD', error: /"db", which one of its own runs holds/ });
    const { id } = await runs.submit('a', { processor: 'later', retry: { delaysMs: [5_000] } });
    await elapse(1_000);
    await budgets.put('a', 'later', { concurrency: 1 });
    t.match(await runs.result(id), { state: 'SUCCEEDED', attempt: 2 });
  }),
);
