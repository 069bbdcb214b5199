/** A run that began by name keeps the order and the budgets of its task, even if its caller holds them and awaits it. */
import type { Submission } from '../../../../src/model/job-definition.js';
import { task, Worker } from '../../../../src/worker/worker.js';
import t from '../../../support/tap.js';
import { address, onSplitStage, type SplitStage } from '../split/split-stage.js';

const hourMs = 3_600_000;
/** A run, how it waits, and the run that it starts. */
interface Plan {
  readonly task: string;
  readonly own?: object;
  readonly how?: 'timeout' | 'map' | 'withTask';
  readonly next?: Plan;
}
const declared: Record<string, object> = {
  ordered: { key: 'k', ordered: true },
  computed: { key: () => 'k', ordered: true, uses: () => ({ one: 1 }) },
  pays: { uses: { one: 1 } },
  paysBoth: { uses: { one: 1, two: 1 } },
  paysHalf: { uses: { two: 1 } },
  plain: {},
};

/** Starts a worker. `most` is the highest number of the last runs of plans that have executed at once. */
async function setUp(stage: SplitStage) {
  const { runs, budgets } = stage.client;
  const seen = { now: 0, most: 0, awaited: '' };
  const submission = (plan: Plan): Submission => ({ processor: plan.task, arguments: plan, ...plan.own });
  const run = async ({ how, next }: Plan): Promise<unknown> => {
    if (next === undefined) {
      seen.most = Math.max(seen.most, ++seen.now);
      await stage.elapse(3_000);
      return seen.now--;
    }
    await stage.elapse(500);
    const { id } = await (how === 'map'
      ? runs.map('a', { processor: next.task, items: [next, next, next] })
      : how === 'withTask'
        ? stage.client.submit(tasks[next.task]!, next)
        : runs.submit('a', submission(next)));
    seen.awaited = id;
    const { state, error } = await runs.result(id, how === 'timeout' ? { timeoutMs: hourMs } : {});
    if (state !== 'SUCCEEDED') throw new Error(error);
    return id;
  };
  const tasks = Object.fromEntries(
    Object.entries(declared).map(([name, settings]) => [
      name,
      task({ app: 'a', name, retry: { attemptsMax: 1 }, ...settings, run }),
    ]),
  );
  await budgets.put('a', 'one', { concurrency: 1 });
  await budgets.put('a', 'two', { concurrency: 2 });
  const options = { servers: [address], runtime: stage.runtime, tasks: Object.values(tasks), slots: 16 };
  await new Worker(options).on('failed', () => {}).start();
  const start = async (plan: Plan): Promise<string> =>
    (await stage.client.submit(tasks[plan.task]!, plan, plan.own)).id;
  return { start, seen };
}

const awaits = (name: string, next: Plan | string, more: Partial<Plan> = {}): Plan => ({
  task: name,
  next: typeof next === 'string' ? { task: next } : next,
  ...more,
});

t.test('a caller that waits with a timeout keeps its budget and its key to itself', async (t) => {
  for (const name of ['ordered', 'pays', 'computed']) {
    await onSplitStage(async (stage) => {
      const { start, seen } = await setUp(stage);
      await start(awaits(name, name, { how: 'timeout' }));
      await stage.elapse(30_000);
      t.equal(seen.most, 0, name);
    });
  }
});

const limitedToOne: Record<string, Plan[]> = {
  'a budget that the caller leaves room in': [awaits('paysHalf', 'paysHalf', { how: 'map' })],
  'an order that no caller holds': [awaits('plain', 'ordered', { how: 'map' })],
  'a budget whose holder awaits something else': [awaits('pays', 'plain'), awaits('plain', 'pays')],
};
for (const [name, plans] of Object.entries(limitedToOne)) {
  t.test(`still holds: ${name}`, (t) =>
    onSplitStage(async (stage) => {
      const { start, seen } = await setUp(stage);
      const ids = [await start(plans[0]!)];
      for (const plan of plans.slice(1))
        ids.push((await stage.client.runs.submit('a', { processor: plan.task, arguments: plan })).id);
      t.same(new Set(await stage.states(ids)), new Set(['SUCCEEDED']));
      t.equal(seen.most, 1);
    }),
  );
}

const refused = { state: 'DEAD', error: /would wait for ever/ };
const stuck = { state: 'RUNNING' };
const deadlocks: Record<string, [Plan, object]> = {
  'an order that the server has given': [awaits('ordered', 'ordered'), refused],
  'an order whose key a worker has computed': [awaits('computed', 'computed'), refused],
  'a budget that the server has given': [awaits('pays', 'pays'), stuck],
  'an order that the caller has set': [awaits('ordered', { task: 'ordered', own: declared['ordered']! }), refused],
  'an order that came with the task': [awaits('ordered', 'ordered', { how: 'withTask' }), refused],
  'a budget that the caller has set': [awaits('pays', { task: 'paysBoth', own: declared['pays']! }), stuck],
  'a budget that came with the task': [awaits('pays', 'pays', { how: 'withTask' }), stuck],
};
for (const [name, [plan, expected]] of Object.entries(deadlocks)) {
  t.test(`stays a deadlock: ${name}`, (t) =>
    onSplitStage(async (stage) => {
      const { start, seen } = await setUp(stage);
      const id = await start(plan);
      await stage.elapse(30_000);
      if (expected === stuck) t.equal((await stage.client.runs.get(seen.awaited)).waitReason?.code, 'runDeadlock');
      t.match(await stage.client.runs.get(id), expected);
    }),
  );
}
