/** Tasks, from their declaration to their result. */

import { z } from 'zod';
import { z as z3 } from 'zod/v3';
import { ErrorCode, RunFailed } from '../../src/client/client.js';
import { outcomesOf } from '../../src/client/jobs/submit-outcomes.js';
import { runProcessor } from '../../src/worker/testing.js';
import { type DeclaredTask, type TaskContext, task, Worker } from '../../src/worker/worker.js';
import { onStage, Peak, range, type Stage } from '../roles/scheduler/policy-world.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t from '../support/tap.js';

const app = 'a';
const Mail = z.object({ tenant: z.string().default('own'), to: z.string() });
const fail = (): never => {
  throw new Error('no answer');
};
const invalid = (message: RegExp) => ({ code: ErrorCode.INVALID, message });
const work = ({ worker }: Stage, tasks: DeclaredTask[], options: object = {}) =>
  worker({}, { tasks, ...options } as never);

t.test('a submit has the settings of the task, computed from what the schema returns', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    await client.budgets.put(app, 'letters', { concurrency: 100 });
    const send = task({
      ...{ app, name: 'send', retry: { attemptsMax: 3, delaysMs: [5] }, priority: 2, delayMs: 60_000 },
      schema: Mail,
      key: ({ to }) => to,
      labels: ({ tenant }) => ({ tenant }),
      uses: ({ to }) => ({ letters: to.length }),
      idempotencyKey: ({ to }) => `mail to ${to}`,
      run: ({ to, tenant }) => ({ to, tenant, at: new Date(0) }),
    });
    const { id } = await client.submit(send, { to: 'ada' }, { labels: { from: 'web' }, retry: { attemptsMax: 2 } });
    t.match(await client.runs.get(id), {
      ...{ state: 'SCHEDULED', key: 'ada', priority: 2, attemptsMax: 2, delaysMs: [5] },
      ...{ labels: { tenant: 'own', from: 'web' }, uses: { letters: 3 } },
    });
    t.strictSame(await client.submit(send, { to: 'ada' }), { id, isDuplicate: true });
    await work(stage, [send]);
    const result = await client.run(send, { to: 'bob' }, { runAtMs: stage.now() });
    t.strictSame(result, { to: 'bob', tenant: 'own', at: new Date(0) });
  }),
);

t.test('two tasks never share a declared idempotency key, and none gets the result of the other', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    const declare = (name: string) => task<number, string>({ app, name, idempotencyKey: String, run: () => name });
    const [charge, receipt] = [declare('charge'), declare('receipt')];
    await work(stage, [charge, receipt]);
    t.same([await client.run(charge, 7), await client.run(receipt, 7)], ['charge', 'receipt']);
    t.match(await client.runs.withKey(app, 'receipt:7'), { processor: 'receipt' });
    await client.run(charge, 8, { idempotencyKey: 'shared' });
    const conflict = { code: ErrorCode.CONFLICT, message: /"receipt" was not run, because a run of "charge"/ };
    await t.rejects(client.run(receipt, 8, { idempotencyKey: 'shared' }), conflict);
  }),
);

t.test("a replay gets its task's present settings, and the items of a map never those of its summary", (t) =>
  onStage(async (stage) => {
    const { runs, dead } = stage.client;
    let calls = 0;
    const item = task({ app, name: 'item', retry: { attemptsMax: 1 }, run: () => ++calls && fail() });
    const sum = (timeoutMs: number) =>
      task({
        app,
        name: 'sum',
        retry: { attemptsMax: 3, delaysMs: [1] },
        timeoutMs,
        run: (_, { signal }) => stage.elapse(500).then(() => signal.throwIfAborted()),
      });
    const first = await work(stage, [item, sum(100)]);
    const { id } = await runs.map(app, { processor: 'item', items: [1], summary: 'sum', allowFailures: true });
    t.match(await runs.result(id), { state: 'TIMED_OUT', attempt: 3 });
    await first.drain();
    await work(stage, [item, sum(9_000)]);
    t.match(await runs.result((await dead.replay(id)).id), { state: 'SUCCEEDED', timeoutMs: 9_000 });
    t.equal(calls, 2);
  }),
);

t.test('a cancel during the check of a call starts no child', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    const schema = z.unknown().refine(() => stage.elapse(3_000).then(() => true));
    const child = task({ app, name: 'child', schema, run: () => {} });
    const flow = task({
      app,
      name: 'flow',
      run: (_, { step, call }) => step('a', () => 1).then(() => call('b', child)),
    });
    await work(stage, [flow, child]);
    const { id } = await client.submit(flow);
    await stage.elapse(1_000);
    await client.runs.cancel(id);
    t.match([await client.runs.result(id), await client.runs.list(app)], [{ state: 'CANCELLED' }, { length: 1 }]);
  }),
);

t.test('arguments are checked as they will arrive, and nothing is stored', (t) =>
  onStage(async ({ client }) => {
    const remind = task({ app, name: 'remind', schema: z.object({ at: z.date() }) });
    await t.rejects(client.submit(remind, { at: new Date('soon') }), invalid(/^task "remind": .*schema: at: /));
    await t.rejects(client.run(remind, {} as never), invalid(/schema: at: /));
    const free = task<number>({ app, name: 'free' });
    await t.rejects(client.submit(free, 1, { delay: 5 } as never), invalid(/did you mean delayMs/));
    await t.rejects(client.submit('a' as never, {}), invalid(/use client.runs.submit/));
    t.same(await client.apps.list(), []);
  }),
);

t.test('client.run rejects with the run, and its signal ends only the wait', (t) =>
  onStage(async (stage) => {
    const { client } = stage;
    const charge = task({ app, name: 'charge', retry: { attemptsMax: 1 }, run: fail });
    const stop = new AbortController();
    const waiting = client.run(charge, undefined, { signal: stop.signal }).catch((error) => error);
    await stage.elapse(1_000);
    stop.abort(new Error('enough'));
    t.match(await waiting, { message: 'enough' });
    await work(stage, [charge]);
    const error = await client.run(charge).catch((thrown) => thrown);
    t.ok(error instanceof RunFailed);
    t.match(error, { message: /"charge" has ended as DEAD: Error: no answer/, run: { state: 'DEAD', attempt: 1 } });
    t.equal((await client.dead.list(app)).length, 2);
  }),
);

t.test('submitMany stores the right entries and rejects for the wrong ones, with any kind of schema', (t) =>
  onStage(async ({ client }) => {
    for (const schema of [z.number(), z3.number()]) {
      const count = task({ app, name: 'count', schema, key: (n) => `k${n}` });
      const submitting = client.submitMany(count, [1, 'two' as never, 3], { priority: 4 });
      await t.rejects(submitting, { name: 'SubmitManyFailed', message: /^2 of 3 .* index 1 .*schema/s });
      const outcomes = await outcomesOf(submitting);
      t.match(outcomes, [{ status: 'fulfilled' }, { reason: invalid(/schema/) }, { status: 'fulfilled' }]);
      const { id } = (outcomes[2] as PromiseFulfilledResult<{ id: string }>).value;
      t.match(await client.runs.get(id), { key: 'k3', priority: 4 });
    }
  }),
);

t.test('a slow schema neither reorders the runs of a key nor loses one at close', (t) =>
  onStage(async (stage) => {
    const client = stage.newClient();
    const seen: number[] = [];
    const schema = z.number().refine((ms) => stage.elapse(ms).then(() => ms !== 200));
    const append = task({ app, name: 'append', schema, ordered: true, run: (ms) => void seen.push(ms) });
    const plain = task({ app, name: 'plain', key: 'append', ordered: true, run: () => void seen.push(0) });
    await work(stage, [append, plain]);
    const calls = [...[300, 200, 100].map((ms) => client.submit(append, ms)), client.submit(plain)];
    const outcomes = Promise.allSettled(calls);
    await client.close();
    t.same(
      (await outcomes).map(({ status }) => status === 'fulfilled'),
      [true, false, true, true],
    );
    await stage.elapse(2_000);
    t.same(seen, [300, 100, 0]);
  }),
);

t.test("a task's retry and timeout hold however a run begins, unless that sets its own", (t) =>
  onStage(async (stage) => {
    const { runs, jobs, dead } = stage.client;
    const seen: string[] = [];
    const run = (_: unknown, { attempt, attemptsMax, isLastAttempt }: TaskContext): never => {
      seen.push(`${attempt}/${attemptsMax}${isLastAttempt ? ' last' : ''}`);
      return fail();
    };
    const flow = task({ app, name: 'flow', run: (_, { call }) => call('child', { processor: 'pay' }).catch(() => {}) });
    await work(stage, [
      flow,
      task({ app, name: 'pay', retry: { attemptsMax: 2, delaysMs: [7] }, timeoutMs: 900, run }),
    ]);
    const ended = async (started: Promise<{ id: string }>) => runs.result((await started).id);
    const declared = { state: 'DEAD', attempt: 2, attemptsMax: 2, delaysMs: [7], timeoutMs: 900 };
    const first = await ended(runs.submit(app, { processor: 'pay' }));
    t.match([first, seen.splice(0)], [declared, ['1/2', '2/2 last']]);
    await ended(runs.submit(app, { processor: 'flow' }));
    t.same(seen.splice(0), ['1/2', '2/2 last']);
    t.match(await ended(dead.replay(first.id)), declared);
    await jobs.put(app, 'monthly', { processor: 'pay' });
    await jobs.update(app, 'monthly', { description: 'An update writes the default number of attempts back.' });
    t.match(await ended(jobs.run(app, 'monthly')), declared);
    const own = await ended(runs.submit(app, { processor: 'pay', retry: { attemptsMax: 3 }, timeoutMs: 50 }));
    t.match(own, { attempt: 3, delaysMs: [7], timeoutMs: 50 });
    await stage.outage(100);
    t.match(await runs.get(first.id), declared);
  }),
);

t.test('a task with one attempt is not repeated after its worker dies, and a timeout ends a hanging one', (t) =>
  onStage(async (stage) => {
    const { runs } = stage.client;
    let calls = 0;
    const hang = () => new Promise(() => calls++);
    const tasks = [task({ app, name: 'once', retry: { attemptsMax: 1 }, run: hang })];
    const kill = stage.program((_, runtime) => work(stage, tasks, { runtime }));
    const { id } = await runs.submit(app, { processor: 'once' });
    await stage.elapse(2_000);
    kill();
    await work(stage, [...tasks, task({ app, name: 'slow', retry: { attemptsMax: 1 }, timeoutMs: 100, run: hang })]);
    t.match([await runs.result(id), calls], [{ state: 'DEAD', lost: 1 }, 1]);
    t.match(await runs.result((await runs.submit(app, { processor: 'slow' })).id), { state: 'TIMED_OUT' });
  }),
);

t.test('a call of a task is checked once, may go to another app, and fails by name', (t) =>
  onStage(async (stage) => {
    let checks = 0;
    const schema = z.string().refine(async (to) => ++checks > 0 && to !== 'nobody', 'unknown address');
    const send = task({ app: 'b', name: 'send', schema, labels: (to) => ({ to }), run: (_, { labels }) => labels });
    const once = task({ app, name: 'once', idempotencyKey: 'k', run: () => {} });
    const flow = task({
      ...{ app, name: 'flow' },
      async run(to: string, { call, sleep }) {
        const sent = await call('mail', send, to, { labels: { by: 'flow' } });
        await sleep('pause', 60_000);
        return [sent, await call('again', once).catch(String)];
      },
    });
    await work(stage, [flow, once]);
    await work(stage, [send], { app: 'b' });
    t.match(await stage.client.run(flow, 'ada'), [{ to: 'ada', by: 'flow' }, /"again".*idempotencyKey/]);
    t.equal(checks, 2, 'by the caller and by the worker');
    const refused = { state: 'DEAD', attempt: 1, error: /task "send": .*unknown address/ };
    t.match(await stage.client.run(flow, 'nobody').catch((error) => error.run), refused);
  }),
);

t.test('slots limit a task in its worker, and concurrency limits all its runs', (t) =>
  onStage(async (stage) => {
    const peaks = { local: new Peak(), all: new Peak() };
    const local = task({ app, name: 'local', slots: 2 }).withRun((_, { step }) =>
      step('work', () => peaks.local.during(stage.elapse(100))),
    );
    const all = task({ app, name: 'all', concurrency: 3, run: () => peaks.all.during(stage.elapse(100)) });
    for (const _ of [1, 2]) await work(stage, [local, all]);
    await Promise.all(range(20).flatMap(() => [stage.client.run(local), stage.client.run(all)]));
    t.same([peaks.local.most, peaks.all.most], [4, 3]);
  }),
);

t.test('a task may take batches, and keep a resource', (t) =>
  onStage(async (stage) => {
    const events: unknown[] = [];
    const save = task({
      ...{ app, name: 'save', start: () => events.push('start'), close: () => events.push('close') },
      schema: z.number(),
      batch: { size: 3, waitMs: 1_000 },
      run: (items) => items.map((n) => n * events.push(n)),
    });
    const worker = await work(stage, [save]);
    t.same(await Promise.all([1, 2, 3].map((n) => stage.client.run(save, n))), [2, 6, 12]);
    await worker.drain();
    t.same(events, ['start', 1, 2, 3, 'close']);
  }),
);

t.test('setSlots changes the limit of a running worker, and costs no attempt', (t) =>
  onStage(async (stage) => {
    let peak = new Peak();
    const slow = task({ app, name: 'slow', retry: { attemptsMax: 1 }, run: () => peak.during(stage.elapse(500)) });
    const worker = await work(stage, [slow], { slots: 2 });
    const all = Promise.all(range(150).map(() => stage.client.run(slow)));
    const mostWith = async (slots: number): Promise<unknown> => {
      worker.setSlots(slots);
      await stage.elapse(777);
      peak = new Peak();
      await stage.elapse(2_000);
      return [peak.most, (await stage.client.apps.stats(app)).workers.map((each) => each.slots)];
    };
    for (const slots of [2, 9, 1, 5]) t.same(await mostWith(slots), [slots, [slots]]);
    for (let ms = 0; ms < 100; ms++) await stage.elapse(ms).then(() => worker.setSlots(3 + (ms % 2)));
    await all;
    t.match(await stage.client.apps.stats(app), { succeededTotal: 150, lostTotal: 0 });
    for (const slots of [0, 1.5, 5_000, undefined]) t.throws(() => worker.setSlots(slots!), invalid(/^slots is/));
  }),
);

t.test('wrong declarations and workers are refused by name', async (t) => {
  const cases: [object, RegExp][] = [
    [{ retries: 3 }, /^task "x": there is no option retries: write retry/],
    [{ timeotMs: 3 }, /did you mean timeoutMs/],
    [{ retry: { attempts: 3 } }, /^task "x": retry: .*attemptsMax/],
    [{ app: undefined }, /^task "x": the app is not specified/],
    [{ name: undefined }, /the name of a task/],
    [{ zone: 'UTC' }, /zone is only for a task with a schedule/],
    [{ overlap: 'allow' }, /overlap .allow. is only for a task with a schedule/],
    [{ cron: '@daily', everyMs: 1_000 }, /give only one of them/],
    [{ priority: () => 1 }, /priority is/],
    [{ schema: {} }, /not a Standard Schema/],
    [{ run: 'send' }, /run is/],
    [{ runIn: 'process' }, /runIn needs file/],
    [{ batch: { size: 2, waitMs: 0 }, slots: 1 }, /batch can't be combined with slots/],
  ];
  for (const [options, message] of cases) t.throws(() => task({ app, name: 'x', ...options }), invalid(message));
  const declared = task({ app, name: 'x' });
  const x = declared.withRun(() => {});
  t.throws(() => declared.withRun(undefined as never), invalid(/^task "x": run is/));
  const workers: [object, RegExp][] = [
    [{ tasks: [x, declared.withRun(fail)] }, /two tasks with the name "x"/],
    [{ tasks: [x, task({ app: 'b', name: 'y', run: fail })] }, /"y" belongs to the app "b", but the worker is for "a"/],
    [{ tasks: [x], app: 'b' }, /"x" belongs to the app "a"/],
    [{ tasks: [declared] }, /"x" has no run: pass task.withRun/],
    [{ tasks: [x], processors: { x: fail } }, /both a task and a processor/],
    [{ app, processors: { x } }, /"x" is a task: list it in the option tasks/],
    [{ tasks: [fail] }, /instead of a task/],
    [{ tasks: [] }, /tasks is empty/],
  ];
  for (const [options, message] of workers)
    t.throws(() => new Worker({ servers: '127.0.0.1:1', ...options } as never), invalid(message));
});

t.test(
  'a processor object names each option that it would ignore, and is refused unless these may be its own fields',
  async (t) => {
    const ignored = (x: object): unknown => {
      const logger = new MemoryLogger();
      const named = (text: string) => /ignores (.*?):/.exec(text)?.[1];
      try {
        new Worker({ servers: '127.0.0.1:1', app, logger, processors: { x: x as never } });
        return logger.lines.map(({ message }) => named(message));
      } catch (error) {
        return `refused: ${named(String(error))}`;
      }
    };
    const [schema, run] = [z.unknown(), fail];
    t.same(ignored({ schema, run, slots: 1, retry: {}, runIn: 'process' }), 'refused: slots, retry, runIn');
    t.same(ignored({ process: run, start: run, schema }), ['schema']);
    t.same(ignored({ batch: { size: 2, waitMs: 0 }, run, close: run }), 'refused: close');
    t.same(ignored({ schema, run, stepRetry: {}, pool: 'for its own use' }), []);
    t.same(
      ignored(
        new (class {
          timeoutMs = 5;
          process = run;
        })(),
      ),
      [],
    );
  },
);

t.test('runProcessor takes tasks, also as children', async (t) => {
  const send = task({
    ...{ app: 'mail', name: 'send', retry: { attemptsMax: 2 } },
    schema: Mail,
    labels: ({ tenant }) => ({ tenant }),
    run: (_, { app, labels, isLastAttempt }) => [app, labels['tenant'], isLastAttempt],
  });
  t.match(await runProcessor(send, { to: 'ada' }), { value: ['mail', 'own', false] });
  t.match(await runProcessor(send, { to: 'ada' }, { attempt: 2 }), { value: ['mail', 'own', true] });
  await t.rejects(runProcessor(send, {} as never), invalid(/schema: to/));
  const digest = task({ app: 'mail', name: 'digest', run: (_, { call }) => call('ops', send, { to: 'ops' }) });
  t.match(await runProcessor(digest, undefined, { children: { send } }), { value: ['mail', 'own', false] });
  const double = task({
    app,
    name: 'double',
    batch: { size: 9, waitMs: 0 },
    run: (all: number[]) => all.map((n) => 2 * n),
  });
  t.match(await runProcessor(double, [4, 5]), [{ value: 8 }, { value: 10 }]);
});
