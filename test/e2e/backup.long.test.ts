/** Backs up real servers under load, and compares what was acknowledged with what the restored servers have. */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../../scripts/support/programs.js';
import { NameServerClient } from '../../src/admin/operations/name-servers.js';
import { MetricSet } from '../../src/base/counters.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { roleNames } from '../../src/server/role-names.js';
import { type RunningRoles, startRoles } from '../../src/server/roles.js';
import { Worker } from '../../src/worker/worker.js';
import t from '../support/tap.js';

await t.test('a backup of a standalone server is restored with all kinds of data', async (t) => {
  const root = mkdtempSync(join(tmpdir(), 'taskd-backup-'));
  let running: RunningRoles | undefined;
  const stop = async (): Promise<void> => {
    await running?.stop();
    running = undefined;
  };
  t.teardown(() => stop().then(() => rmSync(root, { recursive: true, force: true })));
  const start = async (folder: string) => {
    const listen = { host: '127.0.0.1', port: await freePort() };
    const settings = { nameServers: [], roles: roleNames, shards: 2, nodeId: undefined, space: { reserveBytesMax: 0 } };
    const dataFolder = join(root, folder);
    running = await startRoles(nodeRuntime(silentLogger), { ...settings, listen, dataFolder }, new MetricSet());
    const options = { servers: [`${listen.host}:${listen.port}`], logger: silentLogger };
    const backup = async (folder: string): Promise<void> => {
      const names = new NameServerClient({ servers: [listen], credentials: undefined });
      await names.backup(join(root, folder), new AbortController().signal).finally(() => names.close());
    };
    return { options, backup, client: new TaskdClient(options) };
  };

  const first = await start('single');
  const { client } = first;
  const processors = { double: async (value: unknown) => 2 * Number(value) };
  const worker = new Worker({ ...first.options, app: 'shop', processors });
  await worker.start();
  await client.jobs.put('shop', 'yearly', { processor: 'double', arguments: 1, cron: '0 0 29 2 *' });
  const { digest } = await client.artifacts.putBytes('shop', Buffer.alloc(1_500_000, 'artifact'));
  await client.topics.create('orders', { partitions: 1 });
  const producer = client.producer();
  await producer.send('orders', { value: 'consumed' });
  const { delayedId } = await producer.send('orders', { value: 'later', delayMs: 3_600_000 });
  const consumer = client.consumer({ group: 'billing', topics: ['orders'] });
  await consumer.run(async () => void consumer.close());
  const partitions = (await client.groups.describe('billing')).partitions.map(({ committed }) => ({ committed }));
  const waiting = await client.runs.submit('shop', { processor: 'double', arguments: 0, delayMs: 3_600_000 });

  const ended: string[] = [];
  const step = async (): Promise<void> => {
    await producer.send('orders', { value: String(ended.length) });
    const { id } = await client.runs.submit('shop', { processor: 'double', arguments: ended.length });
    await client.runs.result(id);
    ended.push(id);
  };
  while (ended.length < 3) await step();
  const before = [...ended];
  let isDone = false;
  const done = first.backup('backup').finally(() => (isDone = true));
  while (!isDone) await step();
  await done;
  await Promise.all([worker.drain(), client.close()]);
  await stop();
  t.same(readdirSync(join(root, 'backup')), [
    'artifacts',
    'backup-contents',
    'data',
    'meta',
    'new-timeline',
    'state.0',
    'state.1',
  ]);

  const { client: restored } = await start('backup');
  const { jobs, runs, artifacts, groups } = restored;
  t.match(await jobs.list('shop'), [{ name: 'yearly' }]);
  t.same(
    await Promise.all(before.map(async (id) => (await runs.result(id)).value)),
    before.map((_, i) => 2 * i),
  );
  t.equal((await runs.get(waiting.id)).state, 'SCHEDULED');
  t.ok(Buffer.alloc(1_500_000, 'artifact').equals(await artifacts.read('shop', digest)));
  t.match(await groups.describe('billing'), { partitions });
  // Runs reach the history a moment after their end, or after the start of the server.
  const found = new Set<string>();
  for (const endMs = Date.now() + 30_000; !found.has(before[0]!) && Date.now() < endMs;) {
    for await (const { id } of runs.history({ app: 'shop' })) found.add(id);
  }
  t.ok(found.has(before[0]!), 'the history');
  t.equal(await restored.cancelDelayed(delayedId!), true);
  await restored.close();
});
