import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { silentLogger } from '../../src/base/logger.js';
import { type RunLogLine, TaskdClient } from '../../src/client/client.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { Worker } from '../../src/worker/worker.js';
import { startStandalone } from '../support/standalone.js';
import t from '../support/tap.js';

async function all(lines: AsyncIterable<RunLogLine>): Promise<RunLogLine[]> {
  const found: RunLogLine[] = [];
  for await (const line of lines) found.push(line);
  return found;
}

t.test('the log lines of a run can be read while it runs, and after a restart', async (t) => {
  const dataFolder = mkdtempSync(join(tmpdir(), 'taskd-run-logs-'));
  t.teardown(() => rmSync(dataFolder, { recursive: true, force: true }));
  const runtime = nodeRuntime(silentLogger);
  const first = await startStandalone(runtime, { dataFolder, listen: { host: '127.0.0.1', port: 0 }, shards: 2 });
  const servers = [`127.0.0.1:${first.address.port}`];
  const client = new TaskdClient({ servers });
  let finish = (): void => {};
  const worker = new Worker({
    servers,
    app: 'shop',
    processors: {
      pack: async (order: number, { log, progress, attempt }) => {
        log(`order ${order}\nhas two lines`);
        progress(0.5, 'half');
        if (attempt === 1) throw new Error('again');
        await new Promise<void>((resolve) => {
          finish = resolve;
        });
        log('done');
      },
      burst: (_: unknown, { log }) => {
        for (let i = 0; i < 900; i++) log(`${i} ${'x'.repeat(1_000)}`);
      },
      quiet: () => {},
    },
  });
  await worker.start();
  const submit = async (order: number): Promise<string> =>
    (await client.runs.submit('shop', { processor: 'pack', arguments: order, retry: { delaysMs: [1] } })).id;

  const id = await submit(1);
  const followed: RunLogLine[] = [];
  for await (const line of client.runs.logs(id, { follow: true })) {
    followed.push(line);
    if (followed.length === 7) finish();
  }
  const attempt = (number: number): object[] => [
    { attempt: number, source: 'log', text: 'order 1' },
    { attempt: number, source: 'log', text: 'has two lines' },
    { attempt: number, source: 'progress', text: 'half', progress: 0.5 },
  ];
  t.match(followed, [
    ...attempt(1),
    { source: 'stderr', text: /^attempt 1 failed on .*: Error: again$/ },
    ...attempt(2),
    { attempt: 2, text: 'done' },
  ]);
  t.equal(followed.length, 8);

  const quiet = await client.runs.submit('shop', { processor: 'quiet' });
  await client.runs.result(quiet.id);
  t.same(await all(client.runs.logs(quiet.id, { follow: true })), []);
  const burst = await client.runs.submit('shop', { processor: 'burst' });
  await client.runs.result(burst.id);
  t.equal((await all(client.runs.logs(burst.id, { follow: true }))).length, 900, 'lines that arrive after the run');
  await client.runs.submit('shop', { processor: 'burst' });
  const last = await client.runs.submit('shop', { processor: 'burst' });
  await client.runs.result(last.id);
  await worker.drain();
  t.equal((await all(client.runs.logs(last.id))).length, 900, 'drain sends all lines');
  await first.stop();

  const second = await startStandalone(runtime, { dataFolder, listen: first.address, shards: 2 });
  t.strictSame(await all(client.runs.logs(id)), followed);
  const beyond = await client.runs.logPage(id, { after: '9007199254740991' });
  t.strictSame([beyond.lines, beyond.isComplete], [[], true]);
  await client.close();
  await second.stop();
});
