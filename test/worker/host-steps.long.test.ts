import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import { pooled } from '../support/pooled-task.js';
import { startStandalone } from '../support/standalone.js';
import t from '../support/tap.js';

const file = new URL('../support/stepping-processor.js', import.meta.url);

for (const runIn of ['thread', 'process'] as const) {
  t.test(`steps in a pool with one ${runIn}`, async (t) => {
    const runtime = nodeRuntime(silentLogger);
    const listen = { host: '127.0.0.1', port: 0 };
    const server = await startStandalone(runtime, { dataFolder: temporaryFolder(t), listen, shards: 1 });
    const servers = [`127.0.0.1:${server.address.port}`];
    const client = new TaskdClient({ servers, runtime });
    const stableIds = new Map<string, string | undefined>();
    const worker = new Worker({
      servers,
      runtime,
      app: 'shop',
      middleware: [
        (_, { runId, stableId }, next) => {
          stableIds.set(runId, stableId);
          return next().catch((error: Error) => (error.message.includes('undone') ? 'ignored' : undefined));
        },
      ],
      stepRetry: { delaysMs: [1] },
      processors: { stepping: { file, runIn, slots: 1 } },
    });
    t.teardown(async () => {
      await worker.stop();
      await client.close();
      await server.stop();
    });
    await worker.start();
    const { runs } = client;
    const submit = async (way: string): Promise<string> =>
      (await runs.submit('shop', { processor: 'stepping', arguments: { way, servers } })).id;

    const [signalled, cancelled] = [await submit('flow'), await submit('flow')];
    for (const id of [signalled, cancelled]) while ((await runs.steps(id)).length < 4);
    await runs.signal(signalled, 'go', 7);
    const value = { hosts: 1, length: 100_000, go: { value: 7 } };
    t.match(await runs.result(signalled), { state: 'SUCCEEDED', attempt: 1, value }, 'parent and child share the host');

    await runs.cancel(cancelled);
    t.match(await runs.result(cancelled), { state: 'CANCELLED' });
    t.match((await runs.steps(cancelled)).slice(3), [{ state: 'cancelled' }, { value: 'undone' }]);

    await client.budgets.put('shop', 'undone', { concurrency: 1 });
    const marked = await submit('undo');
    while ((await runs.steps(marked)).length < 3);
    await runs.cancel(marked);
    t.match(await runs.result(marked), { state: 'CANCELLED' });
    const lines: string[] = [];
    for await (const { text } of runs.logs(marked)) lines.push(text);
    t.strictSame(lines, [`undo 100000 ${stableIds.get(marked)}`], 'the undo gets a result that is an artifact');

    t.match(await runs.result(await submit('flaky')), { attempt: 1, value: 3 });
    const throttled = await submit('throttled');
    t.match(await runs.result(throttled), { attempt: 1, value: 3 });
    t.match(await runs.timeline(throttled), { throttles: { count: 2 } });
    await client.budgets.put('shop', 'model', { concurrency: 1 });
    const hanging = await submit('throttled for long');
    while ((await client.apps.stats('shop')).throttles?.[0]?.name !== 'model');
    t.match(await runs.get(hanging), { state: 'RUNNING' }, 'the throttle does not wait for the other step');
    await runs.cancel(hanging);
    t.match(await runs.result(await submit('busy')), { attempt: 1, value: 1 });

    await client.budgets.put('shop', 'turns', { rate: { count: 1, perMs: 3_600_000 } });
    await client.budgets.put('shop', 'tokens', { rate: { count: 1_000, perMs: 3_600_000 } });
    const paying = await submit('pays');
    while ((await runs.steps(paying)).length < 1 || (await runs.get(paying)).state !== 'READY');
    await client.budgets.put('shop', 'turns', { rate: { count: 2, perMs: 3_600_000 } });
    t.match([await runs.result(paying), await client.budgets.get('shop', 'tokens')], [{ attempt: 1 }, { spent: 14 }]);

    const beside = await submit('works until its host ends');
    while ((await runs.get(beside)).state !== 'SCHEDULED');
    await runs.submit('shop', { processor: 'stepping', arguments: { way: 'exit' }, retry: { attemptsMax: 1 } });
    t.match(await runs.result(beside), { attempt: 1, value: 'worked' }, 'the end of its host wakes a suspended run');

    const failure = new Promise((resolve) => worker.on('failed', (_, error) => resolve(error)));
    t.match(await runs.result(await submit('fail')), { state: 'DEAD', attempt: 1, error: /no money/ });
    t.match(await failure, { name: 'StepFailed', step: 'pay' });

    const warning = new Promise<Error>((resolve) => worker.on('error', resolve));
    await submit('block');
    t.match((await warning).message, /each slot of the processor "stepping" \(slots: 1\) .* context\.call/);
  });
}

t.test('a task runs in a thread, with its schema and its attempts', async (t) => {
  const runtime = nodeRuntime(silentLogger);
  const listen = { host: '127.0.0.1', port: 0 };
  const server = await startStandalone(runtime, { dataFolder: temporaryFolder(t), listen, shards: 1 });
  const options = { servers: [`127.0.0.1:${server.address.port}`], runtime };
  const [client, worker] = [new TaskdClient(options), new Worker({ ...options, tasks: [pooled] })];
  t.teardown(() => Promise.all([worker.stop(), client.close()]).then(() => server.stop()));
  await worker.start();
  t.same(await client.run(pooled, {}), { width: 64, attemptsMax: 1, isLastAttempt: true, isMainThread: false });
  const { id } = await client.runs.submit('shop', { processor: pooled.name, arguments: { width: 'wide' } });
  t.match(await client.runs.result(id), { state: 'DEAD', error: /schema: width/ });
});

t.test('a thread or process is replaced if the function of a step is given up in it', async (t) => {
  const runtime = nodeRuntime(silentLogger);
  const listen = { host: '127.0.0.1', port: 0 };
  const server = await startStandalone(runtime, { dataFolder: temporaryFolder(t), listen, shards: 1 });
  const servers = [`127.0.0.1:${server.address.port}`];
  const client = new TaskdClient({ servers, runtime });
  const workers: Worker[] = [];
  t.teardown(async () => {
    for (const worker of workers) await worker.stop();
    await client.close();
    await server.stop();
  });
  const check = async (runIn: 'thread' | 'process'): Promise<void> => {
    const worker = new Worker({ servers, runtime, app: runIn, processors: { stepping: { file, runIn, slots: 1 } } });
    workers.push(worker);
    await worker.start();
    const hosts: unknown[] = [];
    for (const way of ['obeys', 'hangs', 'host']) {
      const { id } = await client.runs.submit(runIn, { processor: 'stepping', arguments: { way } });
      hosts.push((await client.runs.result(id)).value);
    }
    t.same([hosts[1] === hosts[0], hosts[2] === hosts[1]], [true, false], runIn);
  };
  await Promise.all([check('thread'), check('process')]);
});
