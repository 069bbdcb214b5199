import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { type Middleware, Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import { inThread, summing } from '../support/restarting-task.js';
import { startStandalone } from '../support/standalone.js';
import t, { type Test } from '../support/tap.js';

async function start(t: Test, options: object, settings = {}) {
  const runtime = nodeRuntime(silentLogger);
  const listen = { host: '127.0.0.1', port: 0 };
  const server = await startStandalone(runtime, { dataFolder: temporaryFolder(t), listen, shards: 1, ...settings });
  const servers = [`127.0.0.1:${server.address.port}`];
  const client = new TaskdClient({ servers, runtime });
  const worker = new Worker({ servers, runtime, app: 'shop', processors: {}, ...options });
  t.teardown(async () => {
    await worker.stop();
    await client.close();
    await server.stop();
  });
  return { client, worker };
}

for (const [where, sum] of Object.entries({ inline: summing(), 'in a thread': inThread })) {
  t.test(`a task restarts ${where}, with large arguments and middleware`, async (t) => {
    const seen: unknown[] = [];
    const wrapping: Middleware = (_args, _context, next) =>
      next().then(
        (total) => ({ total }),
        (error: Error) => (error.name === 'Suspended' ? seen.push(error.name) : Promise.reject(error)),
      );
    const { client, worker } = await start(t, { tasks: [sum], middleware: [wrapping] });
    const completed: unknown[] = [];
    worker.on('completed', (_, result) => completed.push(result));
    const { id } = await client.submit(sum, { sum: 0, padding: 'x'.repeat(100_000) });
    for (const value of [1, 2, null, 4]) await client.runs.signal(id, value === null ? 'stop' : 'add', value);
    await worker.start();
    t.match(await client.runs.result(id), {
      value: { total: 3 },
      status: 3,
      restarts: 2,
      unreadSignals: 1,
      attempt: 1,
    });
    t.strictSame([completed, new Set(seen)], [[{ total: 3 }], new Set(['Suspended'])]);

    const { id: wrong } = await client.submit(sum, { sum: 0 });
    await client.runs.signal(wrong, 'add', 'one');
    await client.runs.signal(wrong, 'add', 5);
    await client.runs.signal(wrong, 'stop', null);
    t.match(await client.runs.result(wrong), { value: { total: 5 }, refusedSignals: 1 });
  });
}
