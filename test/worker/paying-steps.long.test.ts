import type { TaskdClient } from '../../src/client/client.js';
import { type TaskContext, Throttled } from '../../src/worker/worker.js';
import { onStage, Peak, range, type Stage } from '../roles/scheduler/policy-world.js';
import { onSplitStage, shardOf } from '../roles/scheduler/split/split-stage.js';
import t from '../support/tap.js';

const minuteMs = 60_000;
const uses = { ai: 1 };
const succeeded = { state: 'SUCCEEDED', attempt: 1, lost: 0 };

async function submit({ runs }: TaskdClient, processor: string, settings: object = {}): Promise<string> {
  return (await runs.submit('a', { processor, ...settings })).id;
}

const result = ({ runs }: TaskdClient, id: string) => runs.result(id, 5 * minuteMs);

async function logOf({ runs }: TaskdClient, id: string): Promise<string[]> {
  const texts: string[] = [];
  for await (const { text } of runs.logs(id)) texts.push(text);
  return texts;
}

/** The most times that fall into one period. */
function peakIn(times: readonly number[], periodMs: number): number {
  return Math.max(...times.map((from) => times.filter((ms) => ms >= from && ms < from + periodMs).length));
}

/** Starts a run whose step holds the only share of the budget `ai`. Returns the function that ends that step. */
async function occupy({ client, worker, elapse }: Stage): Promise<() => void> {
  let release = (): void => {};
  const held = new Promise<void>((resolve) => (release = resolve));
  await client.budgets.put('a', 'ai', { concurrency: 1 });
  await worker({ hold: (_, { step }) => step('hold', () => held, { uses }) }, { workerId: 'holder' });
  await submit(client, 'hold');
  await elapse(200);
  return release;
}

t.test('the retries of steps keep to a rate', (t) =>
  onStage(async ({ client, worker, now }) => {
    const times: number[] = [];
    const ask = (): void => {
      if (times.push(now()) <= 40) throw new Error('503');
    };
    await client.budgets.put('a', 'ai', { rate: { count: 5, perMs: 1_000 } });
    await worker({ flow: (_, { step }) => step('ask', ask, { uses, retry: { attemptsMax: 50, delaysMs: [1] } }) });
    for (const id of await Promise.all(range(20).map(() => submit(client, 'flow'))))
      t.match(await result(client, id), succeeded);
    t.same([times.length, peakIn(times, 950)], [60, 5]);
  }),
);

t.test('a long wait frees the slot, and adds no attempt, entry, log line or value', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    let executions = 0;
    const flow = async (_: unknown, { step, log, emit }: TaskContext): Promise<void> => {
      executions++;
      log('begins');
      await emit('begins');
      await step('ask', () => 1, { uses });
    };
    await client.budgets.put('a', 'ai', { rate: { count: 1, perMs: minuteMs } });
    await worker({ flow, other: () => {} }, { slots: 1 });
    await result(client, await submit(client, 'flow'));
    const id = await submit(client, 'flow', { timeoutMs: 5_000 });
    await elapse(100);
    t.match(await result(client, await submit(client, 'other')), succeeded);
    t.match([await client.runs.get(id), await client.runs.steps(id)], [{ state: 'READY' }, { length: 0 }]);
    t.match(await result(client, id), succeeded);
    t.equal(executions, 3);
    t.match(await client.runs.steps(id), { length: 1 });
    t.same(await logOf(client, id), ['begins']);
    const values: unknown[] = [];
    for await (const event of client.runs.watch(id)) if ('value' in event && event.value) values.push(event.value);
    t.same(values, ['begins']);
  }),
);

t.test('parallel steps share a concurrency, and short waits stay in the worker', (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const peak = new Peak();
    let executions = 0;
    const flow = (ms: number, { step }: TaskContext): Promise<unknown> => {
      executions++;
      return Promise.all(range(6).map((i) => step(`ask ${i}`, () => peak.during(elapse(ms)), { uses })));
    };
    await client.budgets.put('a', 'ai', { concurrency: 2 });
    await worker({ flow });
    t.match(await result(client, await submit(client, 'flow', { arguments: 100 })), succeeded);
    t.equal(executions, 1);
    for (const id of await Promise.all(range(4).map(() => submit(client, 'flow', { arguments: 3_000 }))))
      t.match(await result(client, id), succeeded);
    t.equal(peak.most, 2);
    t.match(await client.budgets.get('a', 'ai'), { inUse: 0 });
  }),
);

t.test("a dead worker's share comes back", (t) =>
  onStage(async ({ client, worker, program, elapse }) => {
    await client.budgets.put('a', 'ai', { concurrency: 1 });
    const hang = (_: unknown, { step }: TaskContext) => step('hang', () => new Promise(() => {}), { uses });
    const kill = program((_, runtime) => worker({ hang }, { runtime, workerId: 'dying' }));
    await submit(client, 'hang');
    await elapse(1_000);
    await worker({ flow: (_, { step }) => step('ask', () => 1, { uses }) });
    const id = await submit(client, 'flow');
    await elapse(5_000);
    t.match(await client.runs.get(id), { state: 'READY' });
    kill();
    t.match(await result(client, id), succeeded);
  }),
);

t.test('a restart of the server loses neither a payment nor a request', (t) =>
  onStage(async (stage) => {
    const { client, worker, elapse, outage } = stage;
    const release = await occupy(stage);
    let calls = 0;
    // The other step keeps the run in its worker.
    const flow = (_: unknown, { step }: TaskContext) =>
      Promise.all([step('ask', () => ++calls, { uses }), step('slow', () => elapse(minuteMs))]);
    await worker({ flow });
    const id = await submit(client, 'flow');
    await elapse(500);
    await outage(500);
    await elapse(8_000);
    t.equal(calls, 0);
    const restarted = outage(500);
    release();
    await restarted;
    await elapse(8_000);
    t.equal(calls, 1);
    t.match(await result(client, id), succeeded);
    t.match(await client.budgets.get('a', 'ai'), { inUse: 0 });
  }),
);

for (const way of ['cancel', 'pause', 'drain', 'throttle'] as const) {
  t.test(`a ${way} keeps a waiting step from beginning`, (t) =>
    onStage(async (stage) => {
      const { client, worker, elapse } = stage;
      const release = await occupy(stage);
      let calls = 0;
      let throttles = 0;
      const flow = (isThrottled: boolean, { step }: TaskContext): Promise<unknown> => {
        if (isThrottled) return throttles++ === 0 ? Promise.reject(new Throttled(30_000)) : Promise.resolve();
        return Promise.all([step('ask', () => ++calls, { uses }), step('slow', () => elapse(5_000))]);
      };
      const first = await worker({ flow });
      const id = await submit(client, 'flow');
      await elapse(500);
      if (way === 'cancel') await client.runs.cancel(id);
      else if (way === 'pause') await client.apps.pause('a', { processor: 'flow' });
      else if (way === 'drain') void first.drain();
      else await submit(client, 'flow', { arguments: true });
      await elapse(500);
      release();
      await elapse(500);
      t.match(await client.budgets.get('a', 'ai'), { inUse: 0 });
      await elapse(20_000);
      t.equal(calls, 0);
      if (way === 'pause') await client.apps.resume('a', { processor: 'flow' });
      else if (way === 'drain') await worker({ flow }, { workerId: 'next' });
      t.match(await result(client, id), way === 'cancel' ? { state: 'CANCELLED' } : succeeded);
      t.equal(calls, way === 'cancel' ? 0 : 1);
    }),
  );
}

t.test('the steps and batches of a split app pay in its home shard', (t) =>
  onSplitStage(async (stage) => {
    const peak = new Peak();
    const both = { ai: 1, tokens: 100 };
    const work = async ({ used }: Pick<TaskContext, 'used'>): Promise<void> => {
      await used({ tokens: 1 });
      await peak.during(stage.elapse(700));
    };
    let calls = 0;
    await stage.client.budgets.put('a', 'ai', { concurrency: 2 });
    await stage.client.budgets.put('a', 'tokens', { rate: { count: 1_000, perMs: 60 * minuteMs } });
    await stage.worker({
      noop: () => {},
      flow: (_, { step }) => step('ask', work, { uses: both }),
      many: {
        batch: { size: 3, waitMs: 50, uses: both },
        run: (items: unknown[], [first]: Pick<TaskContext, 'used'>[]) => work(first!).then(() => items.fill(++calls)),
      },
    });
    await stage.split(3);
    const ids = [
      ...(await stage.submit(12, { processor: 'flow' })),
      ...(await stage.submit(12, { processor: 'many' })),
    ];
    t.equal(new Set(ids.map(shardOf)).size, 3);
    for (const id of ids) t.match(await result(stage.client, id), succeeded);
    await stage.elapse(100);
    t.equal(peak.most, 2);
    t.match(await stage.client.budgets.get('a', 'tokens'), { spent: 12 + calls });
  }),
);

t.test('used corrects the try for its budgets, and the run for the others', (t) =>
  onStage(async ({ client, worker }) => {
    const rate = { count: 1_000, perMs: 60 * minuteMs };
    for (const name of ['ofRun', 'ofStep']) await client.budgets.put('a', name, { rate });
    const spent = (): Promise<unknown> =>
      Promise.all(['ofRun', 'ofStep'].map(async (name) => (await client.budgets.get('a', name))!.spent));
    const options = { uses: { ofStep: 100 } };
    await worker({
      async flow(_, { step, sleep, used }) {
        await step('down', (info) => info.used({ ofStep: 10, ofRun: 1 }), options);
        await used({ ofRun: 30 });
        await sleep('pause', minuteMs);
        await step('up', () => void used({ ofStep: 200 }), options);
      },
      hasty: (_, { used }) => void used({ ofRun: 0 }),
      wrong(_, { used }) {
        void used({ ofRun: -1 });
        void used({ ofStep: 1 });
      },
    });
    const run = async (processor: string) => result(client, await submit(client, processor, { uses: { ofRun: 100 } }));
    t.match(await run('flow'), succeeded);
    t.same(await spent(), [30, 210]);
    await run('hasty');
    t.same(await spent(), [30, 210], 'the report waits for a call that is not awaited');
    const wrong = await run('wrong');
    t.match(wrong, succeeded);
    t.match(await logOf(client, wrong.id), [/"ofRun" is -1/, /"ofStep", which was not paid/]);
  }),
);

t.test('a refusal names the budget, uses no try, and can be replayed', (t) =>
  onStage(async ({ client, worker }) => {
    let calls = 0;
    await client.budgets.put('a', 'one', { concurrency: 1 });
    await client.budgets.put('a', 'plan', { per: 'tenant', concurrency: 1 });
    await worker({
      flow: (uses, { step }) => step('ask', () => ++calls, { uses, retry: { delaysMs: [1] } }),
    });
    const refused = async (uses: object, error: RegExp, settings: object = {}): Promise<string> => {
      const id = await submit(client, 'flow', { arguments: uses, ...settings });
      t.match(
        [await result(client, id), await client.runs.steps(id)],
        [{ state: 'DEAD', attempt: 1, error }, { length: 0 }],
      );
      return id;
    };
    await refused({ plan: 1 }, /step "ask" can't pay: .*"tenant"/);
    await refused({ one: 2 }, /the cost 2 for the budget "one" is above/);
    await refused({ one: 1 }, /"one", which its own run holds/, { uses: { one: 1 } });
    await refused({ one: -1 }, /"one" is -1/);
    const id = await refused({ later: 1 }, /no budget "later"/);
    t.equal(calls, 0);
    await client.budgets.put('a', 'later', { concurrency: 1 });
    t.match(await result(client, (await client.dead.replay(id)).id), { state: 'SUCCEEDED', value: 1 });
  }),
);

t.test("a throttle of a budget with per holds only the thrower's tenant in its worker", (t) =>
  onStage(async ({ client, worker, elapse }) => {
    const executions: string[] = [];
    let throttle = (): void => {};
    const thrown = new Promise<void>((resolve) => (throttle = resolve));
    await client.budgets.put('a', 'plan', { per: 'tenant', concurrency: 9 });
    await worker({
      async flow(throws, { step, labels }) {
        executions.push(labels['tenant']!);
        await step('first', () =>
          throws ? thrown.then(() => Promise.reject(new Throttled(minuteMs, 'plan'))) : thrown,
        );
        await step('second', () => executions.push(`${labels['tenant']} goes on`));
      },
    });
    for (const [tenant, throws] of [
      ['acme', true],
      ['acme', false],
      ['other', false],
    ] as const)
      await submit(client, 'flow', { arguments: throws, labels: { tenant }, uses: { plan: 1 } });
    await elapse(500);
    throttle();
    await elapse(5_000);
    t.same(executions, ['acme', 'acme', 'other', 'other goes on']);
  }),
);

t.test('a step that has lost a race holds its concurrency until it ends, for at most 10 s', (t) =>
  onStage(async ({ client: { runs, budgets }, worker, elapse, now }) => {
    const peak = new Peak();
    await budgets.put('a', 'ai', { concurrency: 1 });
    await worker({
      flow: (ms: number, { step, sleep }) =>
        Promise.race([step('slow', () => peak.during(elapse(ms)), { uses }), sleep('deadline', 500)]),
    });
    const run = async (ms: number) => runs.result((await runs.submit('a', { processor: 'flow', arguments: ms })).id);
    for (const ms of [6_000, 6_000]) t.match(await run(ms), succeeded);
    t.equal(peak.most, 1);
    const beganMs = now();
    await run(minuteMs);
    t.ok(now() - beganMs < 15_000);
  }),
);
