/** A run that is submitted by name gets its task's idempotency key and its deadline to start. */
import { ErrorCode } from '../../../src/client/client.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { NonRetryable, type TaskContext, task } from '../../../src/worker/worker.js';
import { onStage, type Stage } from '../../roles/scheduler/policy-world.js';
import t from '../../support/tap.js';

const app = 'a';

function shop({ client, worker }: Stage, settings: object = {}) {
  const charged: string[] = [];
  const run = (order: string) => charged.push(order);
  const charge = task({ app, name: 'charge', idempotencyKey: (order: string) => order, run, ...settings });
  const submit = async (order: unknown, more = {}) =>
    (await client.runs.submit(app, { processor: 'charge', arguments: order, ...more })).id;
  const start = (...others: unknown[]) => worker({}, { tasks: [charge, ...others] } as never);
  const awaited = async (order: unknown, more = {}) => client.runs.result(await submit(order, more));
  return { charged, charge, submit, start, awaited };
}

t.test("a duplicate doesn't execute, isn't a dead letter, and gives the first run's outcome", (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    const { charged, charge, submit, start } = shop(stage, { labels: (order: string) => ({ order }) });
    await start();
    const ids = await Promise.all(['a', 'b', 'a', 'a', 'b'].map((order) => submit(order)));
    const results = await Promise.all(ids.map((id) => client.runs.result(id)));
    t.same(
      results.map(({ id }) => id),
      [ids[0], ids[1], ids[0], ids[0], ids[1]],
    );
    t.same(charged, ['a', 'b']);
    const { state, duplicateOf, labels, arguments: kept } = await client.runs.get(ids[2]!);
    t.same([state, duplicateOf, labels, kept.length], ['CANCELLED', ids[0], undefined, 0]);
    t.same(await client.dead.list(app), []);
    await stage.outage(1_000);
    t.same(await client.submit(charge, 'a'), { id: ids[0], isDuplicate: true });
    t.match(await client.runs.result(ids[4]!), { value: 2 });
  }),
);

t.test('the id of a duplicate stands for the first run, also in a signal that comes before it is known as one', (t) =>
  onStage(async (stage) => {
    const { runs } = stage.client;
    const run = async (_: string, { waitFor, emit }: TaskContext) => {
      for (;;) await emit((await waitFor('go'))!.value);
    };
    const { submit, start } = shop(stage, { run });
    const [first, second] = [await submit('a'), await submit('a')];
    await runs.signal(second, 'go', 1, { idempotencyKey: 'once' });
    await runs.signal(first, 'go', 2);
    const seen: unknown[] = [];
    const watching = (async () => {
      for await (const event of runs.watch(second)) if (event.type === 'output') seen.push(event.value);
    })();
    await start();
    await stage.elapse(5_000);
    await stage.outage(1_000);
    await runs.signal(second, 'go', 1, { idempotencyKey: 'once' });
    await runs.signal(second, 'go', 3);
    await stage.elapse(5_000);
    t.equal((await runs.cancel(second)).id, first);
    await watching;
    t.same(seen, [1, 2, 3]);
    await runs.erase(second);
    t.match(await runs.get(first), { isErased: true });
  }),
);

t.test('the key holds for a backlog from before the first worker, also if its period has passed since', (t) =>
  onStage(async (stage) => {
    const { charged, submit, start, awaited } = shop(stage, { idempotencyMs: 60_000 });
    await Promise.all([submit('a'), submit('a')]);
    await stage.outage(120_000);
    await start();
    await awaited('a');
    t.same(charged, ['a']);
    await stage.elapse(61_000);
    await awaited('a');
    t.same(charged, ['a', 'a']);
  }),
);

t.test('a constant key holds too, also for the rows of an outbox', (t) =>
  onStage(async (stage) => {
    const { outboxLink } = stage.client;
    const { charged, start, awaited } = shop(stage, { idempotencyKey: 'once' });
    await start();
    await awaited('a');
    await awaited('b');
    const submission = taskd.RunSubmit.encode({ processor: 'charge', followsTask: 1 }).finish();
    await outboxLink.submit(await outboxLink.position(app), [{ key: 'row', submission, ageMs: 0 }]);
    await stage.elapse(1_000);
    t.same(charged, ['a']);
  }),
);

t.test("the caller's own key, or its null, wins", (t) =>
  onStage(async (stage) => {
    const { charged, charge, start, awaited } = shop(stage);
    await start();
    await awaited('a');
    await awaited('a', { idempotencyKey: 'own' });
    await stage.client.run(charge, 'a', { idempotencyKey: null });
    await awaited('a', { key: 'k', overlap: 'cancel-previous' });
    await awaited('a', { debounce: { key: 'k', delayMs: 1 } });
    t.equal(charged.length, 5);
  }),
);

t.test('fires, parts, summaries and children get no key', (t) =>
  onStage(async (stage) => {
    const { runs, jobs } = stage.client;
    const { charged, start, awaited } = shop(stage, { idempotencyKey: 'once' });
    const flow = task({ app, name: 'flow', run: (_, { call }) => call('child', { processor: 'charge' }) });
    await start(flow);
    await awaited('first');
    await jobs.put(app, 'job', { processor: 'charge', everyMs: 3_600_000 });
    await runs.result((await jobs.run(app, 'job')).id);
    await runs.result(
      (await runs.map(app, { processor: 'charge', items: [1, 2], summary: 'charge', idempotencyKey: null })).id,
    );
    await runs.result((await runs.submit(app, { processor: 'flow', parts: 1, summary: 'charge' })).id);
    t.equal(charged.length, 1 + 1 + 3 + 2);
  }),
);

t.test('a replay keeps the key, and one that could not be computed is computed then', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    const charged: string[] = [];
    let isBroken = true;
    const unlessBroken = (order: string, broken: string) => {
      if (isBroken && order === broken) throw new NonRetryable('broken');
      return order;
    };
    const { start, awaited } = shop(stage, {
      idempotencyKey: (order: string) => unlessBroken(order, 'key'),
      labels: (order: string) => ({ order: unlessBroken(order, 'labels') }),
      run: (order: string) => charged.push(unlessBroken(order, 'run')),
    });
    await start();
    for (const order of ['key', 'key', 'labels', 'labels', 'run', 'run']) t.equal((await awaited(order)).state, 'DEAD');
    const dead = await client.dead.list(app);
    t.match(dead.at(-1), { error: /no worker could compute the idempotencyKey of task "charge".*broken/s });
    t.equal(dead.length, 4);
    isBroken = false;
    for (const { id } of dead) await client.runs.result((await client.dead.replay(id)).id);
    t.same(charged.sort(), ['key', 'labels', 'run']);
  }),
);

t.test("a run dies if a run of another task has its task's key", (t) =>
  onStage(async (stage) => {
    const { start, awaited } = shop(stage);
    await start();
    await stage.client.runs.submit(app, { processor: 'ship', idempotencyKey: 'charge:a' });
    t.match(await awaited('a'), { state: 'DEAD', error: /a run of "ship" has its idempotency key/ });
  }),
);

t.test('startWithinMs holds for submits, items and children, also from before the first worker', (t) =>
  onStage(async (stage) => {
    const { runs } = stage.client;
    const code = task({ app, name: 'code', startWithinMs: 1_000, tags: ['absent'], run() {} });
    const flow = task({ app, name: 'flow', run: (_, { call }) => call('child', { processor: 'code' }) });
    const stateOf = async ({ id }: { id: string }) => (await runs.result(id, { timeoutMs: 9_000 })).state;
    const early = await runs.submit(app, { processor: 'code' });
    await stage.elapse(2_000);
    await stage.worker({}, { tasks: [code, flow] } as never);
    t.equal(await stateOf(early), 'TIMED_OUT');
    t.equal(await stateOf(await runs.submit(app, { processor: 'code' })), 'TIMED_OUT');
    t.equal(await stateOf(await runs.map(app, { processor: 'code', items: [1] })), 'DEAD');
    t.equal(await stateOf(await runs.submit(app, { processor: 'flow', retry: { attemptsMax: 1 } })), 'DEAD');
    await t.rejects(stateOf(await runs.submit(app, { processor: 'code', startWithinMs: 60_000 })), {
      code: ErrorCode.DEADLINE,
    });
  }),
);
