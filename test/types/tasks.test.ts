/** Tests the types of tasks. The compiler must refuse the code after each `@ts-expect-error`. */
import { z } from 'zod';
import type { TaskdClient } from '../../src/client/client.js';
import type { Database, Outbox } from '../../src/client/outbox/outbox.js';
import { runProcessor } from '../../src/worker/testing.js';
import { type BatchSettings, type TaskContext, task, Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

const Mail = z.object({ tenant: z.string().default('own'), to: z.string() });
const send = task({
  app: 'mail',
  name: 'send',
  schema: Mail,
  labels: ({ tenant }) => ({ tenant }),
  run: async ({ to }) => ({ sentTo: to, at: new Date() }),
});
const digest = task({
  app: 'mail',
  name: 'digest',
  cron: '@daily',
  run: (_, { call }) => call('ops', send, { to: 'ops' }),
});
const resize = task({ app: 'mail', name: 'resize', run: (width: number, { attemptsMax }) => width * attemptsMax });
const remote = task<{ id: number }, string>({ app: 'mail', name: 'remote', key: ({ id }) => String(id) });
const declared = task({ app: 'mail', name: 'declared', schema: Mail }).returns<number>();
const save = task({
  app: 'mail',
  name: 'save',
  schema: Mail,
  batch: { size: 9, waitMs: 0 },
  run: async (mails) => mails.map(({ to }) => (to === '' ? new Error('empty') : to.length)),
});

export async function inferred(client: TaskdClient, outbox: Outbox, database: Database): Promise<unknown> {
  new Worker({ tasks: [send, digest, resize, save, remote.withRun(({ id }) => id.toFixed())] });
  new Worker({ tasks: [send], processors: { old: (_, { step }) => step('a', () => 1) } });
  await client.jobs.sync('mail', [send, digest]);
  const { sentTo, at }: { sentTo: string; at: Date } = await client.run(send, { to: 'ada' });
  const called: string = (await client.run(digest)).sentTo;
  const sizes: number[] = [await client.run(resize, 5), await client.run(save, { to: 'ada' })];
  declared.withRun(({ tenant }) => tenant.length);
  const later = await client.runs.result((await client.submit(declared, { to: 'ada' })).id);
  if (later.state === 'SUCCEEDED') sizes.push(later.value);
  await outbox.submit(database, send, { to: 'ada' }, { delayMs: 5 });
  // @ts-expect-error a field is missing
  await client.submit(send, { tenant: 'own' });
  // @ts-expect-error the options would be taken for arguments
  await client.submit(digest, { delayMs: 5 });
  // @ts-expect-error the arguments are missing
  await client.submit(send);
  // @ts-expect-error the type comes from run
  await client.submit(resize, '5');
  // @ts-expect-error a field is misspelled
  await client.submitMany(send, [{ to: 'ada', tennant: 'own' }]);
  // @ts-expect-error a field has the wrong type
  await outbox.submit(database, remote, { id: '5' });
  // @ts-expect-error the result has no such field
  void (await client.run(send, { to: 'ada' })).receipt;
  // @ts-expect-error the result was declared as a string
  remote.withRun(({ id }) => id);
  // @ts-expect-error the arguments of a child are checked
  task({ app: 'mail', name: 'x', run: (_, { call }) => call('ops', send, { to: 5 }) });
  // @ts-expect-error so are those of a schedule
  task({ app: 'mail', name: 'x', schema: Mail, cron: '@daily', arguments: { to: 5 } });
  // @ts-expect-error a setting is misspelled
  task({ app: 'mail', name: 'x', retries: 3 });
  return [sentTo, at, called, sizes];
}

export async function asProcessors(
  client: TaskdClient,
  typed: TaskdClient<{ old: { args: number; result: number } }>,
): Promise<unknown> {
  const { runs, jobs } = client;
  const map = await runs.map('mail', { processor: send, items: [{ to: 'ada' }], summary: resize, arguments: 5 });
  const summed = await runs.result(map.id);
  const sum: number | undefined = summed.state === 'SUCCEEDED' ? summed.value : undefined;
  await runs.map('mail', { processor: 'old', items: [1], summary: digest });
  await typed.runs.map('mail', { processor: resize, items: [1], summary: 'old' });
  await typed.jobs.put('mail', 'a', { processor: send, arguments: { to: 'ada' }, after: [digest, 'other'] });
  await typed.jobs.put('mail', 'a', { processor: 'old', arguments: 1, after: [digest] });
  await jobs.put('mail', 'a', { processor: digest, cron: '@daily', parts: 2, summary: digest });
  await jobs.update('mail', 'a', { processor: resize, arguments: 5, after: null });
  await jobs.update('mail', 'a', { after: [digest] });
  await client.submit(resize, 5, { idempotencyKey: null, debounce: null, overlap: null, parts: 2, summary: digest });
  task({
    app: 'mail',
    name: 'x',
    after: [digest],
    run: (_, { call }) => call('a', resize, 5, { idempotencyKey: null }),
  });
  // @ts-expect-error the items are checked
  await runs.map('mail', { processor: resize, items: ['5'] });
  // @ts-expect-error so are the arguments of the summary
  await runs.map('mail', { processor: resize, items: [5], summary: resize, arguments: '5' });
  // @ts-expect-error a job's arguments are checked
  await jobs.put('mail', 'a', { processor: resize, arguments: '5' });
  // @ts-expect-error they are missing
  await jobs.put('mail', 'a', { processor: resize });
  // @ts-expect-error they are also checked in a change
  await jobs.update('mail', 'a', { processor: resize, arguments: '5' });
  // @ts-expect-error a child can have no key
  task({ app: 'mail', name: 'x', run: (_, { call }) => call('a', resize, 5, { idempotencyKey: 'k' }) });
  return sum;
}

export async function withSharedKey(client: TaskdClient): Promise<void> {
  const [app, name, key] = ['mail', 'x', (args: { tenant: string }) => args.tenant];
  const needsMore = task({ app, name, key, run: (args: { tenant: string; to: string }, { log }) => log(args.to) });
  const needsLess = task({ app, name, key, run: (_: unknown, { attempt }: TaskContext) => attempt });
  await client.run(needsMore, { tenant: 'own', to: 'ops' });
  // @ts-expect-error the key needs a tenant
  await client.run(needsLess, {});
}

export async function withLists(client: TaskdClient): Promise<unknown> {
  const [app, name, batch] = ['mail', 'x', { size: 9, waitMs: 0 }];
  const ofList = task({ app, name, key: (ids) => ids.join(), run: (ids: number[]) => ids.map(String) });
  const ofItems = task({ app, name, batch, key: (id) => id.toFixed(), run: (ids: number[]) => ids.map(String) });
  const later = task<number, string, BatchSettings>({ app, name, batch }).withRun((ids) =>
    ids.map((id) => id.toFixed()),
  );
  const outside = task({ app, name, batch, run: (ids: number[], _: TaskContext[]) => ids });
  const texts: string[] = await client.run(ofList, [1]);
  texts.push(await client.run(ofItems, 1), await client.run(later, 1));
  // @ts-expect-error a batch task takes single items
  await client.submit(outside, [1]);
  // @ts-expect-error a batch returns a list
  task({ app, name, batch, run: (ids: number[]) => ids.length });
  // @ts-expect-error a batch has no steps
  task({ app, name, batch, run: (ids: number[], contexts) => ids.map((_, i) => contexts[i]!.sleep('a', 1)) });
  // @ts-expect-error a batch has no signals
  task({ app, name, batch, signals: { stop: z.null() } });
  // @ts-expect-error this is an option of the task
  task({ app, name, batch: { size: 9, waitMs: 0, concurrency: 2 } });
  return texts;
}

t.test("runProcessor has the type of a task's result", async (t) => {
  const outcome = await runProcessor(resize, 5);
  t.equal(outcome.outcome === 'succeeded' && outcome.value.toFixed(), '70');
});
