import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import inline from '../support/lossy-processor.js';
import { startStandalone } from '../support/standalone.js';
import t from '../support/tap.js';

const file = new URL('../support/lossy-processor.js', import.meta.url);

for (const runIn of [undefined, 'thread', 'process'] as const) {
  t.test(`in a ${runIn ?? 'worker'}, errors keep their fields, and the logger hears once of each loss`, async (t) => {
    const listen = { host: '127.0.0.1', port: 0 };
    const server = await startStandalone(nodeRuntime(silentLogger), {
      dataFolder: temporaryFolder(t),
      listen,
      shards: 1,
    });
    const servers = [`127.0.0.1:${server.address.port}`];
    const lines: string[] = [];
    const logger = { debug() {}, info() {}, error() {}, warn: (line: string) => lines.push(line) };
    const client = new TaskdClient({ servers, logger });
    const worker = new Worker({
      servers,
      logger,
      app: 'a',
      processors: { lossy: runIn ? { file, runIn, slots: 2 } : inline },
    });
    t.teardown(async () => {
      await worker.stop();
      await client.close();
      await server.stop();
    });
    await worker.start();
    for (let i = 0; i < 2; i++) {
      const { id } = await client.runs.submit('a', { processor: 'lossy', arguments: { tags: new Set([i]) } });
      await client.runs.signal(id, 'go', [Number.NaN]);
      t.strictSame((await client.runs.result(id)).value, { name: 'Refused', reasons: [{ rule: 4 }], mean: null });
    }
    t.strictSame(lines.flatMap((line) => /^taskd: (.*)\. JSON/.exec(line)?.[1] ?? []).sort(), [
      'the arguments of "lossy" contain a Set at seen',
      'the arguments of "lossy" contain a Set at tags',
      'the contents of signal "go" contain NaN at [0]',
      'the results of "lossy" contain NaN at mean',
      'the results of step "load" contain a Map at byId',
    ]);
  });
}
