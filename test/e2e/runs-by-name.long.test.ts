/** Runs that begin by name get their task's settings, with a real server and real workers. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { z } from 'zod';
import { freePort, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import type { DeclaredTask } from '../../src/model/declared-task.js';
import { parseJobFile } from '../../src/programs/taskctl/job-file.js';
import { jobJson } from '../../src/text/job-views.js';
import { NonRetryable, type ProcessorContext, task, Worker } from '../../src/worker/worker.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import t, { type Test } from '../support/tap.js';

const data = mkdtempSync(join(tmpdir(), 'taskd-by-name-'));
const [port, adminPort] = [String(await freePort()), String(await freePort())];
const server = await startTaskd(['standalone', '--data', data, '--port', port, '--admin-port', adminPort]);
const common = { servers: `127.0.0.1:${port}`, logger: new MemoryLogger() };
const client = new TaskdClient(common);
const { runs, jobs } = client;
t.teardown(async () => {
  await client.close();
  await server.program.stop('SIGKILL');
  rmSync(data, { recursive: true, force: true });
});

async function work(t: Test, ...tasks: DeclaredTask[]): Promise<Worker> {
  const worker = new Worker({ ...common, tasks: tasks as never[] });
  t.teardown(() => worker.stop());
  await worker.start();
  return worker;
}

const sending = (app: string) =>
  task({
    app,
    name: 'send',
    schema: z.object({ tenant: z.string(), padding: z.string().optional() }),
    key: ({ tenant }) => tenant,
    labels: ({ tenant }) => ({ tenant }),
    run: ({ tenant }) => tenant,
  });

t.test('an erasure by label finds the runs that began by name, and says when it may miss some', async (t) => {
  const app = 'erasing';
  const submit = (tenant: string, padding = '') =>
    runs.submit(app, { processor: 'send', arguments: { tenant, padding } });
  const early = await submit('acme');
  const worker = await work(t, sending(app));
  await jobs.put(app, 'job', { processor: 'send', arguments: { tenant: 'own' } });
  const ofJob = await jobs.run(app, 'job', { arguments: { tenant: 'acme' } });
  const [large, other] = [await submit('acme', 'x'.repeat(300_000)), await submit('beta')];
  for (const [name, { id }] of Object.entries({ early, ofJob, large }))
    t.match(await runs.result(id), { state: 'SUCCEEDED', labels: { tenant: 'acme' } }, name);
  await runs.result(other.id);
  await worker.drain();
  const late = await submit('acme');
  const erase = async () => (await client.bulk.runs(app, 'erase', { labels: { tenant: 'acme' } })).apply();
  t.match(await runs.searchPage({ app, key: 'acme' }), { unpreparedTasks: ['send'] });
  const { err } = await runProgram('taskctl', ['--server', common.servers, 'runs', 'search', '--label', 'tenant=acme']);
  t.match(err, /may be missed, .* runs of send:/);
  const progress = { total: 3, done: 3, skipped: 0, unpreparedTasks: ['send'] };
  await t.rejects(erase(), { progress, message: /some runs of send yet: start the workers.*Done: 3 of 3/ });
  const flags = ['--server', common.servers, 'runs', 'cancel', '--app', app, '--label', 'tenant=acme', '--yes'];
  t.match(await runProgram('taskctl', flags), { code: 5, err: /is not complete, because no worker has computed/ });
  await work(t, sending(app));
  await runs.result(late.id);
  t.same(await erase(), { total: 1, done: 1, skipped: 0 });
  t.match(await runs.get(other.id), { key: 'beta', labels: { tenant: 'beta' }, value: 'beta' });
});

t.test('a search, a count and an erasure name the tasks of runs that have ended without their labels', async (t) => {
  const app = 'ending';
  const worker = await work(t, sending(app));
  const refused = await runs.submit(app, { processor: 'send', arguments: { tenant: 'acme', padding: 1 } });
  await runs.result(refused.id);
  await worker.drain();
  const cancelled = await runs.submit(app, { processor: 'send', arguments: { tenant: 'acme' } });
  const labels = { tenant: 'acme' };
  const named = { unpreparedTasks: ['send'] };
  t.match(await runs.count({ app, labels, states: ['READY'] }), named, 'while it waits');
  await runs.cancel(cancelled.id);
  await client.dead.purge(refused.id);
  const erase = async (labels: Record<string, string>) => (await client.bulk.runs(app, 'erase', { labels })).apply();
  t.same(await erase(labels), { total: 0, done: 0, skipped: 0, ...named });
  t.match(await runs.searchPage({ app, key: 'acme' }), named);
  t.match(await runs.count({ app, labels }), named);
  t.match(await runs.count({ app }, { by: { label: 'tenant' } }), named);
  t.equal((await runs.count({ app })).unpreparedTasks, undefined);
  for await (const run of runs.search({ app, labels })) t.fail(run.id);
  t.equal(common.logger.lines.filter(({ message }) => /may be missed, .* runs of send:/.test(message)).length, 1);
  const { err } = await runProgram('taskctl', ['--server', common.servers, 'runs', 'count', '--label', 'tenant=acme']);
  t.match(err, /may be missed, .* runs of send:/);
  t.same(await erase({ 'taskd.no-labels': 'true' }), { total: 2, done: 2, skipped: 0 });
  t.same(await erase(labels), { total: 0, done: 0, skipped: 0 });
});

t.test("a run dies if a function of its task fails, and its error and the worker's log say why", async (t) => {
  const app = 'failing';
  const total = task({
    app,
    name: 'total',
    key: (args: { tenant: string; team: string }) => args.tenant.toLowerCase(),
    labels: (args: { team: string }) => ({ team: args.team }),
    run: () => 'done',
  });
  await work(t, total as never, task({ app, name: 'part', run: () => 1 }));
  const finished = async (args: unknown, more = {}) =>
    runs.result((await runs.submit(app, { processor: 'total', arguments: args, ...more })).id);
  t.match(await finished({ team: 'a' }, { key: 'own' }), { value: 'done', key: 'own', labels: { team: 'a' } });
  const error = /no worker could compute the key of task "total".*TypeError/s;
  t.match(await finished({ team: 'a' }), { state: 'DEAD', attempt: 0, error, labels: { team: 'a' } });
  t.ok(common.logger.lines.some(({ message }) => /the key of task "total".*TypeError/s.test(message)));
  t.match(await finished({ tenant: 'Acme' }), { state: 'DEAD', error: /the labels of task "total".*give a string/s });
  const { id } = await runs.map(app, { processor: 'part', items: [1, 2], summary: 'total' });
  t.match(await runs.result(id), { state: 'DEAD', error });
});

t.test('over HTTP, a duplicate gives the outcome of the first run, unless the key is switched off', async (t) => {
  const app = 'twice';
  let charges = 0;
  await work(t, task({ app, name: 'charge', idempotencyKey: (order: string) => order, run: () => ++charges }));
  const api = `http://127.0.0.1:${adminPort}/api/v1`;
  const json = async (answer: Promise<Response>) => (await (await answer).json()) as { id: string; result: number };
  const awaited = async (more = {}) => {
    const body = JSON.stringify({ processor: 'charge', arguments: 'A-7', ...more });
    const headers = { 'content-type': 'application/json' };
    const { id } = await json(fetch(`${api}/apps/${app}/runs`, { method: 'POST', headers, body }));
    return (await json(fetch(`${api}/runs/${id}?waitMs=30000`))).result;
  };
  t.same([await awaited(), await awaited()], [1, 1]);
  t.same([await awaited({ switchedOff: ['idempotencyKey'] }), await awaited({ fromTask: [] })], [2, 3]);
});

t.test("refused arguments make a dead letter with the schema's error, and its replay is computed again", async (t) => {
  const app = 'refusing';
  await work(t, sending(app));
  const { id } = await runs.submit(app, { processor: 'send', arguments: { tenant: 1 }, labels: { by: 'ada' } });
  t.match(await runs.result(id), { state: 'DEAD', attempt: 0, error: /tenant/ });
  const replay = await client.dead.replay(id, { arguments: { tenant: 'acme' } });
  await runs.result(replay.id);
  t.same((await runs.get(replay.id))!.labels, { by: 'ada', tenant: 'acme' });
});

t.test('a replay whose arguments are refused keeps the labels of its dead letter', async (t) => {
  const app = 'correcting';
  const schema = z.object({ tenant: z.string(), padding: z.string().optional() });
  const run = (): Promise<never> => Promise.reject(new NonRetryable('no'));
  await work(t, task({ app, name: 'send', schema, labels: ({ tenant }) => ({ tenant }), run }));
  const { id } = await runs.submit(app, { processor: 'send', arguments: { tenant: 'acme' } });
  t.match(await runs.result(id), { state: 'DEAD', labels: { tenant: 'acme' } });
  const replay = await client.dead.replay(id, { arguments: { tenant: 'acme', padding: 1 } });
  t.match(await runs.result(replay.id), { state: 'DEAD', error: /padding/, labels: { tenant: 'acme' } });
  t.same((await client.bulk.runs(app, 'erase', { labels: { tenant: 'acme' } })).ids, [id, replay.id]);
});

t.test("a child by name gets its task's labels, and can go without its order", async (t) => {
  const app = 'calling';
  const tree = task({
    app,
    name: 'tree',
    ordered: true,
    labels: (depth: number) => ({ depth: String(depth) }),
    run: (depth: number, { call, runId }: ProcessorContext): unknown =>
      depth === 1 ? runId : call('child', { processor: 'tree', arguments: 1, ordered: false }),
  });
  await work(t, tree);
  const { id } = await runs.submit(app, { processor: 'tree', arguments: 0, labels: { by: 'ada' } });
  const child = (await runs.result(id)).value as string;
  t.same((await runs.get(child))!.labels, { by: 'ada', depth: '1' });
});

t.test("a child by name is refused like a task's, if its caller is ordered by the same key", async (t) => {
  const keys = { constant: 'k', computed: (tenant: string) => tenant };
  for (const [app, key] of Object.entries(keys)) {
    const child = task({
      app,
      name: 'child',
      ordered: true,
      key,
      labels: (tenant: string) => ({ tenant }),
      run: () => 'ran',
    });
    const caller = task({
      app,
      name: 'caller',
      ordered: true,
      run: (_: string, { call }: ProcessorContext) =>
        Promise.all(
          [call('typed', child, 'k'), call('named', { processor: 'child', arguments: 'k' })].map((each) =>
            each.catch(({ name, message }) => `${name}: ${message.replace(/"(typed|named)"|\d+:\d+/g, '')}`),
          ),
        ),
    });
    await work(t, child, caller);
    const outcomes = async (key: string) =>
      (await runs.result((await runs.submit(app, { processor: 'caller', arguments: '', key })).id)).value as string[];
    const [typed, named] = await outcomes('k');
    t.match(typed, /wait for ever behind its caller/, app);
    t.equal(named, typed, app);
    const refused = await runs.searchPage({ app, labels: { tenant: 'k' } });
    t.match(refused.runs, [{ state: 'REFUSED' }, { state: 'REFUSED' }], 'an erasure would find both');
    t.same(await outcomes('other'), ['ran', 'ran'], app);
  }
});

t.test('a job and a waiting run show what will apply, and no change makes that their own', async (t) => {
  const app = 'showing';
  const release = (n: number) =>
    task({
      app,
      name: 'p',
      concurrency: n,
      priority: n,
      retry: { attemptsMax: n },
      labels: { release: `${n}` },
      run() {},
    });
  await work(t, release(2));
  await jobs.put(app, 'job', { processor: 'p', timeoutMs: 500, labels: { team: 'a' } });
  const { id } = await runs.submit(app, { processor: 'p', delayMs: 3_600_000 });
  await jobs.update(app, 'job', { description: 'changed' });
  await work(t, release(3));
  const job = (await jobs.get(app, 'job'))!;
  const taskSettings = { attemptsMax: 3, priority: 3, key: 'p', concurrency: 3, labels: { release: '3' } };
  t.match(job, { ...taskSettings, timeoutMs: 500, labels: { release: '3', team: 'a' } });
  t.same(job.taskSettings, taskSettings);
  const [entry] = parseJobFile(JSON.stringify([jobJson(job)]), 'jobs.json');
  t.match(entry!.job, {
    timeoutMs: 500,
    priority: undefined,
    key: undefined,
    concurrency: undefined,
    retry: undefined,
  });
  t.same(entry!.job.labels, { team: 'a' });
  t.match(await runs.get(id), { attemptsMax: 3, priority: 2, settings: { concurrency: 3 } });
});
