/** Tests what a watch with children shows to tokens, with a real standalone server. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { MetricSet } from '../../../src/base/counters.js';
import { ErrorCode } from '../../../src/base/errors.js';
import { TaskdClient } from '../../../src/client/client.js';
import { cursorText } from '../../../src/client/jobs/output-cursor.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { roleNames } from '../../../src/server/role-names.js';
import { startRoles } from '../../../src/server/roles.js';
import { ClusterKeeper } from '../../../src/server/security/keeper.js';
import { Protection } from '../../../src/server/security/protection.js';
import { type ProcessorContext, Worker } from '../../../src/worker/worker.js';
import { MemoryLogger } from '../../support/rpc-pair.js';
import t from '../../support/tap.js';

const log = new MemoryLogger();
const runtime = nodeRuntime(log);
const dataFolder = mkdtempSync(join(tmpdir(), 'taskd-rights-'));
const keeper = await ClusterKeeper.open(dataFolder, () => Date.now());
const server = await startRoles(
  runtime,
  {
    roles: roleNames,
    listen: { host: '127.0.0.1', port: 0 },
    protection: new Protection(runtime, keeper),
    dataFolder,
    nameServers: [],
    shards: 2,
    nodeId: undefined,
    autoCreateTopics: true,
  },
  new MetricSet(),
);
const closing: (() => unknown)[] = [];
t.teardown(async () => {
  await Promise.all(closing.map((close) => close()));
  await server.stop();
  rmSync(dataFolder, { recursive: true, force: true });
});

async function clientWith(...rights: string[]): Promise<TaskdClient> {
  const client = new TaskdClient({
    servers: await keeper.invite(server.address, rights.join(' '), rights),
    logger: log,
  });
  closing.push(() => client.close());
  return client;
}

t.test(
  'a watch leaves out the children that its token may not see, also with the cursor of another token',
  async (t) => {
    const servers = await keeper.invite(server.address, 'workers', ['admin']);
    const processors = {
      say: (word: unknown, { emit }: ProcessorContext) => emit(word),
      async chat(_: unknown, { call }: ProcessorContext) {
        await call('secret', { app: 'b', processor: 'say', arguments: 'secret' });
        await call('open', { processor: 'say', arguments: 'open' });
      },
    };
    for (const app of ['a', 'b']) {
      const worker = new Worker({ servers, app, processors, logger: log });
      closing.push(() => worker.drain());
      await worker.start();
    }
    const [admin, narrow] = [await clientWith('admin'), await clientWith('submit:a')];
    const { id } = await admin.runs.submit('a', { processor: 'chat' });
    const shown = async (client: TaskdClient, after?: string): Promise<unknown[]> => {
      const values: unknown[] = [];
      for await (const event of client.runs.watch(id, { children: true, after }))
        if (event.type === 'output' || event.type === 'expired') values.push('value' in event ? event.value : event);
      return values;
    };
    t.same(await Promise.all([shown(admin), shown(narrow)]), [['secret', 'open'], ['open']]);

    const run = await admin.runs.get(id);
    const before = (child: number): string =>
      cursorText(
        run,
        [
          [0, 0, 1, 0, 0, 0],
          [1, child, 0, 0, 0, 0],
        ],
        true,
      );
    t.same(await shown(admin, before(0)), ['secret', 'open']);
    t.same(await shown(narrow, before(0)), ['open']);
    await t.rejects(shown(admin, before(2)), { code: ErrorCode.INVALID, message: /doesn't have/ });
    await t.rejects(shown(await clientWith('submit:b')), { code: ErrorCode.FORBIDDEN });
  },
);
