/** Maps, jobs and calls that get a task instead of a name. */

import { z } from 'zod';
import { ErrorCode } from '../../src/client/client.js';
import { encodeSubmit } from '../../src/client/jobs/submitter.js';
import { submissionOf } from '../../src/model/declared-task.js';
import { runSubmit, type Submission } from '../../src/model/job-definition.js';
import { Bit, inheritable } from '../../src/model/setting-origins.js';
import { taskd } from '../../src/net/wire/generated/messages.js';
import { type DeclaredTask, task, Worker } from '../../src/worker/worker.js';
import { onStage, type Stage } from '../roles/scheduler/policy-world.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t from '../support/tap.js';

const app = 'a';
const invalid = (message: RegExp) => ({ code: ErrorCode.INVALID, message });
const namesIn = (bits: number) => inheritable.filter((name) => (bits & Bit[name]) !== 0);
const work = ({ worker }: Stage, tasks: DeclaredTask[]) => worker({}, { tasks } as never);

t.test('a record says which settings the caller has given', async (t) => {
  const send = task({ app, name: 'send', priority: 2, overlap: 'skip', labels: () => ({ a: '1' }), uses: { mail: 1 } });
  const originsOf = (submission: unknown) => {
    const bytes = encodeSubmit(runSubmit(0, submission as Submission), { appId: 1 });
    const { inherited, explicit, ownLabels, ownUses } = taskd.RunSubmit.decode(bytes).retry as taskd.RetryPolicy;
    return [namesIn(inherited).join(), namesIn(explicit).join(), ownLabels.join(), ownUses.join()];
  };
  const of = (options?: object) => originsOf(submissionOf(send, undefined, options));
  const all = 'priority,key,labels,uses,overlap';
  t.same(of(), [all, '', '', '']);
  t.same(of({ labels: { c: '1', a: '2', b: undefined } }), [all, '', 'a,c', '']);
  t.same(of({ labels: { b: '1' }, uses: { mail: 2 } }), [all, '', 'b', 'mail']);
  t.same(of({ priority: 0, key: 'k', overlap: null }), ['labels,uses', 'priority,overlap', '', '']);
  const byName = { processor: 'send', retry: { attemptsMax: 14 }, timeoutMs: 0, labels: { a: '1' } };
  t.same(originsOf(byName), ['', 'attemptsMax,timeoutMs', '', '']);
});

t.test('a map takes tasks, and stores nothing unless all arguments fit', (t) =>
  onStage(async (stage) => {
    const { runs } = stage.client;
    const schema = z.string().refine(async (text) => text !== '', 'empty');
    const count = task({ app, name: 'count', schema, idempotencyKey: 'one', run: (text) => text.length });
    const sum = task({ app, name: 'sum', schema: z.number(), run: (factor, { parts }) => factor * parts!.succeeded });
    await work(stage, [count, sum]);
    const map = { processor: count, items: ['a', 'bc'], summary: sum, arguments: 5, idempotencyKey: null };
    await t.rejects(runs.map(app, { ...map, items: ['a', ''] }), invalid(/^item 1: task "count": .*empty/));
    await t.rejects(runs.map(app, { ...map, arguments: '5' as never }), invalid(/^task "sum"/));
    await t.rejects(runs.map('b', map), invalid(/"sum" belongs to the app "a"/));
    await t.rejects(runs.map('b', { processor: count, items: [] }), invalid(/"count" belongs to the app "a"/));
    const split = task({ app, name: 'split', parts: 2 });
    await t.rejects(runs.map(app, { processor: split, items: [] }), invalid(/has parts.*submitMany/));
    t.same(await runs.list(app), []);
    const ids = [(await runs.map(app, map)).id, (await runs.map(app, { ...map, processor: 'count' })).id];
    for (const id of ids) t.equal((await runs.result(id)).value, 10);
    t.notOk((await runs.map(app, { ...map, idempotencyKey: 'of the map' })).isDuplicate);
    const refusal = invalid(/"count" has idempotencyKey, .*submitMany.*{ idempotencyKey: null }/);
    await t.rejects(runs.map(app, { processor: count, items: ['a'] }), refusal);
    await t.rejects(runs.submit(app, { processor: count as never }), invalid(/is a task.*client\.submit/));
  }),
);

t.test('a job takes a task, and keeps only its own settings when it gets another', (t) =>
  onStage(async ({ client }) => {
    const { jobs } = client;
    const schema = z.object({ tenant: z.string() });
    const key = ({ tenant }: z.infer<typeof schema>): string => tenant;
    const first = task({
      ...{ app, name: 'first', schema, key, concurrency: 2, timeoutMs: 9_000, priority: 4 },
      ...{ labels: { of: 'first' }, everyMs: 60_000, arguments: { tenant: 'own' } },
    });
    const second = task({ app, name: 'second', schema, retry: { attemptsMax: 2 }, priority: 5, labels: (all) => all });
    const own = { cron: '@daily', arguments: { tenant: 'acme' }, priority: 0, labels: { team: 'x' } };
    await t.rejects(jobs.put(app, 'j', { processor: first, arguments: {} as never }), invalid(/^task "first"/));
    await t.rejects(jobs.put('b', 'j', { ...own, processor: first }), invalid(/belongs to the app "a"/));
    const job = await jobs.put(app, 'j', { ...own, processor: first });
    t.has(job, { processor: 'first', key: 'acme', concurrency: 2, timeoutMs: 9_000, priority: 0, cron: '@daily' });
    t.same([job.labels, job.everyMs], [{ of: 'first', team: 'x' }, undefined]);

    await jobs.update(app, 'j', { zone: 'Europe/Berlin' });
    await t.rejects(jobs.update(app, 'j', { processor: second, arguments: null }), invalid(/^task "second"/));
    const changed = await jobs.update(app, 'j', { processor: second });
    t.has(changed, { processor: 'second', attemptsMax: 2, timeoutMs: 0, priority: 0, zone: 'Europe/Berlin' });
    t.same([changed.labels, changed.key, changed.concurrency], [{ team: 'x', tenant: 'acme' }, undefined, undefined]);
    const moved = await jobs.update(app, 'j', { processor: second, arguments: { tenant: 'globex' } });
    t.same(moved.labels, { team: 'x', tenant: 'globex' });
  }),
);

t.test('after and summary take tasks', (t) =>
  onStage(async ({ client }) => {
    const load = task({ app, name: 'load', cron: '@daily' });
    const far = task({ app: 'b', name: 'far', cron: '@daily' });
    const sum = task({ app, name: 'sum' });
    const report = task({ app, name: 'report', after: [load, far, 'other'], parts: 2, summary: sum });
    await client.jobs.sync(app, [report]);
    const after = ['load', { app: 'b', job: 'far' }, 'other'];
    t.has(await client.jobs.get(app, 'report'), { after, summary: 'sum' });
    t.same((await client.jobs.put(app, 'j', { processor: 'p', after: [load] })).after, ['load']);
    t.same((await client.jobs.update(app, 'j', { after: [report] })).after, ['report']);
    const { id } = await client.submit(load, undefined, { parts: 2, summary: sum });
    t.equal((await client.runs.get(id)).settings?.summary, 'sum');
    t.throws(() => task({ app, name: 'x', after: [sum] }), invalid(/^task "x": .*"sum", which has no schedule/));
    t.throws(() => task({ app, name: 'x', parts: 2, summary: far }), invalid(/"far" belongs to the app "b"/));
  }),
);

for (const [option, settings] of Object.entries({
  idempotencyKey: { idempotencyKey: 'k', idempotencyMs: 60_000 },
  debounce: { debounce: { key: 'k', delayMs: 60_000 } },
  overlap: { overlap: 'skip' as const },
})) {
  t.test(`a call and a submit can switch off ${option}`, (t) =>
    onStage(async (stage) => {
      const child = task({ app, name: 'child', ...settings, run: () => 'done' });
      const flow = task({
        ...{ app, name: 'flow', retry: { attemptsMax: 1 } },
        run: (options: object, { call }) => call('c', child, undefined, options).catch(String),
      });
      const off = { [option]: null };
      const twice = [await stage.client.submit(child), await stage.client.submit(child, undefined, off)];
      t.not(twice[0]!.id, twice[1]!.id);
      await work(stage, [child, flow]);
      t.match(await stage.client.run(flow, {}), `give the call the options { ${option}: null }`);
      t.equal(await stage.client.run(flow, off), 'done');
    }),
  );
}

t.test('a worker warns of a concurrency that keeps batches from filling', async (t) => {
  const warningsOf = (settings: object): string[] => {
    const lines: string[] = [];
    const logger = Object.assign(new MemoryLogger(), { warn: (_: object, text: string) => lines.push(text) });
    const store = task({ app, name: 'store', batch: { size: 10, waitMs: 5 }, ...settings, run: (items) => items });
    new Worker({ servers: ['127.0.0.1:1'], tasks: [store], logger });
    return lines;
  };
  t.match(warningsOf({ concurrency: 9 }), [/"store" has concurrency 9.*batch of 10: raise/]);
  t.same([warningsOf({ concurrency: 10 }), warningsOf({})], [[], []]);
});

t.test('a map takes a task whose budget counts for each value of a computed label', (t) =>
  onStage(async (stage) => {
    const { runs, budgets } = stage.client;
    await budgets.put(app, 'plan', { per: 'tenant', concurrency: 1 });
    const labels = (tenant: string) => ({ tenant });
    const page = task({ app, name: 'page', labels, uses: { plan: 1 }, run() {} });
    await work(stage, [page]);
    const { id } = await runs.map(app, { processor: page, items: ['acme', 'globex'] });
    t.equal((await runs.result(id)).state, 'SUCCEEDED');
    const seen: unknown[] = [];
    for await (const part of runs.parts(id)) {
      const { labels, uses } = await runs.get(part.id!);
      seen.push([labels, uses]);
    }
    t.same(
      seen,
      ['acme', 'globex'].map((tenant) => [{ tenant }, { plan: 1 }]),
    );
  }),
);

for (const [what, key] of Object.entries({
  name: {},
  'constant key': { key: 'db' },
  'computed key': { key: () => 'db' },
})) {
  t.test(`the own limits of jobs without a key don't count together under their task's ${what}`, (t) =>
    onStage(async (stage) => {
      const { runs, jobs } = stage.client;
      await work(stage, [task({ app, name: 'sync', ...key, concurrency: 5, run() {} })]);
      const shared = 'key' in key ? 'db' : 'sync';
      for (const name of ['acme', 'globex']) {
        await jobs.put(app, name, { processor: 'sync', rate: { count: 1, perMs: 3_600_000 } });
        const run = await runs.result((await jobs.run(app, name)).id, { timeoutMs: 10_000 });
        t.same([run.state, run.key], ['SUCCEEDED', shared]);
      }
      t.equal((await runs.get((await jobs.run(app, 'acme')).id)).settings?.rate?.count, 1);
    }),
  );
}

for (const way of ['submitted', 'called']) {
  t.test(`a replay with other arguments isn't refused for the old cost of a ${way} task`, (t) =>
    onStage(async (stage) => {
      const { client } = stage;
      await client.budgets.put(app, 'tokens', { concurrency: 10 });
      const retry = { attemptsMax: 1 };
      const ask = task({
        ...{ app, name: 'ask', retry, uses: (tokens: number) => ({ tokens }) },
        run(tokens: number) {
          if (tokens > 5) throw new Error('too long');
          return tokens;
        },
      });
      const flow = task({ app, name: 'flow', retry, run: (tokens: number, { call }) => call('ask', ask, tokens) });
      await work(stage, [ask, flow]);
      const { id } = await client.submit(way === 'called' ? flow : ask, 9);
      t.equal((await client.runs.result(id)).state, 'DEAD');
      await client.budgets.put(app, 'tokens', { concurrency: 5 });
      if (way === 'submitted') await t.rejects(client.dead.replay(id), invalid(/the cost 9/));
      const replay = await client.dead.replay(id, { arguments: 2 });
      t.equal((await client.runs.result(replay.id)).value, 2);
    }),
  );
}
