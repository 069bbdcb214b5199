import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { partsOf } from '../../src/model/declared-task.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import { Order } from '../support/carried-values.js';
import { echo } from '../support/echo-task.js';
import { startStandalone } from '../support/standalone.js';
import t from '../support/tap.js';

const file = new URL('../support/echo-task.js', import.meta.url);

for (const runIn of ['inline', 'thread', 'process'] as const) {
  t.test(`with runIn ${runIn}, values keep their types, and errors their fields`, async (t) => {
    const listen = { host: '127.0.0.1', port: 0 };
    const server = await startStandalone(nodeRuntime(silentLogger), {
      dataFolder: temporaryFolder(t),
      listen,
      shards: 1,
    });
    const servers = [`127.0.0.1:${server.address.port}`];
    const client = new TaskdClient({ servers, logger: silentLogger });
    const results: unknown[] = [];
    const worker = new Worker({
      servers,
      logger: silentLogger,
      tasks: [echo.withRun(partsOf(echo).processor['run'] as never, { file, runIn, slots: 2 })],
      middleware: [async (_args, _context, next) => void results.push(await next())],
    });
    t.teardown(async () => {
      await worker.stop();
      await client.close();
      await server.stop();
    });
    await worker.start();
    for (const value of [{ tags: new Set([1n]), order: new Order([2]) }, Buffer.from('{}'), new Date(0)]) {
      const { id } = await client.submit(echo, value);
      await client.signal(echo, value, 'go', value);
      const expected = [value, value, value, { name: 'Refused', reasons: [{ rule: 4 }] }];
      t.strictSame([(await client.runs.result(id)).value, results.pop()], [expected, expected]);
    }
  });
}
