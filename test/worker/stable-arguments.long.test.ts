/** A run has the same arguments from its submit to its end, with a real server. */
import { randomUUID } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { z } from 'zod';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { type DeclaredTask, task, Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import { startStandalone } from '../support/standalone.js';
import t, { type Test } from '../support/tap.js';

const runtime = nodeRuntime(silentLogger);
const listen = { host: '127.0.0.1', port: 0 };
const server = await startStandalone(runtime, { dataFolder: temporaryFolder(t), listen, shards: 1 });
const servers = [`127.0.0.1:${server.address.port}`];
const client = new TaskdClient({ servers, runtime });
t.teardown(() => client.close().then(() => server.stop()));

async function startWorker(t: Test, tasks: DeclaredTask[], logger = silentLogger): Promise<void> {
  const worker = new Worker({ servers, runtime: nodeRuntime(logger), tasks });
  t.teardown(() => worker.stop());
  await worker.start();
}

const schema = z.object({ id: z.string().default(() => randomUUID()) });
const storedOf = async (id: string): Promise<unknown> => client.decode((await client.runs.get(id))!.arguments!);

t.test('each way to a run stores the generated id, but a job does not', async (t) => {
  const app = 'ways';
  const echo = task({
    app,
    name: 'echo',
    schema,
    labels: ({ id }) => ({ id }),
    run: ({ id }, { labels }) => id === labels['id'],
  });
  const caller = task({ app, name: 'caller', run: (_: undefined, { call }) => call('child', echo, {}) });
  const again = task({
    app,
    name: 'again',
    schema,
    signals: { go: schema },
    idempotencyKey: 'one',
    async run({ id }, { restart, sleep, step, waitFor }): Promise<unknown> {
      if (id === 'first') return restart({});
      const { value } = await waitFor('go');
      const ids = [id, value.id];
      const first = await step('ids', () => ids);
      await sleep('suspend', 1_500);
      return String(first) === String(ids);
    },
  });
  await startWorker(t, [echo, caller, again]);
  t.equal(await client.run(echo, {}), true);
  t.equal(await client.run(caller), true);
  const map = await client.runs.map(app, { processor: echo, items: [{}, {}] });
  await client.runs.result(map.id);
  for await (const part of client.runs.parts(map.id)) t.match(part, { value: true });
  const { id } = await client.signal(again, { id: 'first' }, 'go', {});
  t.match(await client.runs.result(id), { value: true });
  t.match(await storedOf((await client.submit(echo, {}, { delayMs: 60_000 })).id), { id: /-/ });
  await client.jobs.put(app, 'job', { processor: echo, arguments: {} });
  t.strictSame(client.decode((await client.jobs.get(app, 'job'))!.arguments), {});
});

t.test('a worker names a generated value that no run can keep', async (t) => {
  let resolve!: (text: string) => void;
  const warned = new Promise<string>((given) => (resolve = given));
  const timed = z.object({ copies: z.number().default(1) }).transform((each) => ({ ...each, atMs: Date.now() }));
  const warn = (_: unknown, text = ''): void => void (text.includes('schema') && resolve(text));
  const tasks = [
    task({ app: 'name', name: 'kept', schema, run: () => {} }),
    task({ app: 'name', name: 'p', schema: timed, run: () => {} }),
  ];
  await startWorker(t, tasks, { ...silentLogger, warn });
  await client.runs.result((await client.runs.submit('name', { processor: 'kept', arguments: {} })).id);
  await client.runs.submit('name', { processor: 'p', arguments: {} });
  t.match(await warned, /the arguments of "p" gives another value for atMs each time/);
});

for (const runIn of ['inline', 'thread', 'process']) {
  t.test(`${runIn}: a run of a job or by name keeps its generated defaults`, async (t) => {
    const app = `kept-${runIn}`;
    const file = join(temporaryFolder(t), 'task.mjs');
    const source = `
      import { z } from '${import.meta.resolve('zod')}';
      import { task } from '${new URL('../../src/worker/worker.js', import.meta.url)}';
      const id = z.string().default(() => crypto.randomUUID());
      const schema = z.object({ id, at: z.date().default(() => new Date()), items: z.array(z.object({ id })) });
      const common = { app: '${app}', runIn: '${runIn}', file: import.meta.url, slots: 1, retry: { attemptsMax: 2, delaysMs: [1] } };
      const text = (args) => [args.id, args.at.getTime(), ...args.items.map((item) => item.id)].join(' ');
      export const flow = task({
        ...common, name: 'flow', schema: schema.refine(async () => true),
        async run(args, { step, attempt }) {
          const first = await step('first', () => text(args));
          if (attempt === 1) throw new Error('again');
          return [first, text(args)];
        },
      });
      export const plain = task({ ...common, name: 'plain', schema, run(args) { throw new Error(text(args)); } });`;
    writeFileSync(file, source);
    await startWorker(t, Object.values(await import(pathToFileURL(file).href)));
    const args = { items: [{}, { id: 'own' }] };
    await client.jobs.put(app, 'job', { processor: 'flow', arguments: args });
    const byName = () => client.runs.submit(app, { processor: 'flow', arguments: args });
    const ofJob = () => client.jobs.run(app, 'job');
    const seen = new Set<string>();
    for (const start of [byName, ofJob, ofJob]) {
      const { id } = await start();
      const [first, last] = (await client.runs.result(id)).value as [string, string];
      t.equal(last, first);
      seen.add(first);
    }
    t.equal(seen.size, 3, 'each run has its own');

    const textOf = async ({ id }: { id: string }) => (await client.runs.result(id)).error.match(/\S+ \d+ \S+ own/)![0];
    const dead = await client.runs.submit(app, { processor: 'plain', arguments: args });
    const text = await textOf(dead);
    t.match((await client.runs.timeline(dead.id)).attempts[0]!.error, text, 'in each attempt');
    const replay = await client.dead.replay(dead.id);
    t.equal(await textOf(replay), text, 'in a replay');
    t.not(await textOf(await client.dead.replay(replay.id, { arguments: args })), text, 'not with new arguments');
  });
}

for (const runIn of ['inline', 'thread']) {
  t.test(`${runIn}: a flow outlives its schemas, also in a replay, unless that has other arguments`, async (t) => {
    const folder = temporaryFolder(t);
    const [file, expired] = [join(folder, 'task.mjs'), join(folder, 'expired')];
    const source = `
      import { existsSync, writeFileSync } from 'node:fs';
      import { NonRetryable, task } from '${new URL('../../src/worker/worker.js', import.meta.url)}';
      const expired = ${JSON.stringify(expired)};
      const validate = (value) => (existsSync(expired) ? { issues: [{ message: 'too late' }] } : { value });
      const schema = { '~standard': { version: 1, vendor: 'test', validate } };
      export const flow = task({
        app: '${runIn}', name: 'flow', schema, signals: { go: schema }, runIn: '${runIn}', file: import.meta.url, slots: 1,
        async run(args, { waitFor }) {
          const { value } = await waitFor('go');
          writeFileSync(expired, '');
          throw new NonRetryable('got ' + args + ' and ' + value);
        },
      });`;
    writeFileSync(file, source);
    const { flow } = await import(pathToFileURL(file).href);
    await startWorker(t, [flow]);
    const { id } = await client.submit(flow, 1);
    await client.runs.signal(id, 'go', 2);
    t.match(await client.runs.result(id), { error: /got 1 and 2/ });
    t.match(await client.runs.steps(id), { length: 1 });
    const replay = await client.dead.replay(id);
    t.match(await client.runs.result(replay.id), { error: /got 1 and 2/ });
    const corrected = await client.dead.replay(replay.id, { arguments: 3 });
    t.match(await client.runs.result(corrected.id), { error: /too late/ });
  });
}
