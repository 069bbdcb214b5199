/** The defaults that a worker's schema generates are stored before the task executes, with a real server. */
import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { NonRetryable, type TaskWorkerOptions, task, Worker, type WorkerOptions } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import { startStandalone } from '../support/standalone.js';
import t, { type Test } from '../support/tap.js';

const runtime = nodeRuntime(silentLogger);
const listen = { host: '127.0.0.1', port: 0 };
const server = await startStandalone(runtime, { dataFolder: temporaryFolder(t), listen, shards: 1 });
const servers = [`127.0.0.1:${server.address.port}`];
const client = new TaskdClient({ servers, runtime });
t.teardown(() => client.close().then(() => server.stop()));

async function startWorker(t: Test, options: WorkerOptions | TaskWorkerOptions): Promise<Worker> {
  const worker = new Worker({ servers, runtime, ...options } as WorkerOptions);
  t.teardown(() => worker.stop());
  await worker.start();
  return worker;
}

const id = z.string().default(() => randomUUID());
const schema = z.object({ id, lines: z.array(z.object({ id })) });
type Order = z.output<typeof schema>;
/** The defaults of 2,000 lines are an artifact, and the arguments of 30,000 too. */
const orderOf = (lines: number): object => ({ lines: Array.from({ length: lines }, () => ({})) });
const textOf = (order: Order): string => `${order.id} ${order.lines.at(-1)!.id}`;

for (const lines of [1, 2_000, 30_000]) {
  t.test(`${lines} lines: a processor without steps gets the same ids after its worker has left`, async (t) => {
    const app = `left-${lines}`;
    const begun = Promise.withResolvers<string>();
    const hang = (order: Order): Promise<never> => new Promise(() => begun.resolve(textOf(order)));
    const first = await startWorker(t, { app, processors: { pay: { schema, run: hang } } });
    const run = await client.runs.submit(app, { processor: 'pay', arguments: orderOf(lines) });
    const text = await begun.promise;
    await first.stop();
    await startWorker(t, { app, processors: { pay: { schema, run: textOf } } });
    t.match(await client.runs.result(run.id), { value: text });
    t.same(await client.runs.steps(run.id), []);
  });
}

for (const lines of [1, 2_000]) {
  t.test(`${lines} lines: keys and labels have the ids of the attempts, however the run began`, async (t) => {
    const app = `keyed-${lines}`;
    const common = { app, schema, key: textOf, labels: (order: Order) => ({ text: textOf(order) }) };
    const seen: boolean[] = [];
    const note = (order: Order, { key, labels }: { key?: string | undefined; labels: Record<string, string> }): void =>
      void seen.push(key === textOf(order) && labels['text'] === textOf(order));
    const pay = task({ ...common, name: 'pay', idempotencyKey: textOf, run: note });
    const split = task({ ...common, name: 'split', parts: 2, run: note });
    const batch = task({
      ...common,
      name: 'batch',
      batch: { size: 2, waitMs: 1 },
      run: (orders, contexts) => orders.map((order, i) => note(order, contexts[i]!)),
    });
    await startWorker(t, { tasks: [pay, split, batch] });
    const given = { processor: 'pay', arguments: orderOf(lines) };
    await client.jobs.put(app, 'job', given);
    const runs = [
      await client.runs.submit(app, given),
      await client.runs.submit(app, { ...given, processor: 'split' }),
      await client.runs.submit(app, { ...given, processor: 'batch' }),
      await client.jobs.run(app, 'job'),
      await client.runs.map(app, { processor: 'pay', items: [given.arguments], idempotencyKey: null }),
    ];
    const [first] = await Promise.all(runs.map((run) => client.runs.result(run.id)));
    t.same(seen, Array(6).fill(true));
    t.match(await client.runs.withKey(app, `pay:${first!.labels?.['text']}`), { id: first!.id });
  });
}

t.test('a deploy adds a default to those that a run has', async (t) => {
  const app = 'deploy';
  const fail = (order: Order & { more?: string }): never => {
    throw new NonRetryable(`<${textOf(order)} ${order.more}>`);
  };
  const endOf = async (run: { id: string }): Promise<string[]> =>
    (await client.runs.result(run.id)).error.match(/<(.*?)>/)![1]!.split(' ');
  const old = await startWorker(t, { app, processors: { pay: { schema, run: fail } } });
  const run = await client.runs.submit(app, { processor: 'pay', arguments: orderOf(2_000) });
  const before = await endOf(run);
  await old.stop();
  await startWorker(t, { app, processors: { pay: { schema: schema.extend({ more: id }), run: fail } } });
  const replay = await client.dead.replay(run.id);
  const after = await endOf(replay);
  t.same(after.slice(0, 2), before.slice(0, 2));
  t.same(await endOf(await client.dead.replay(replay.id)), after);
});
