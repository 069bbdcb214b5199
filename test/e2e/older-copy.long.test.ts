/** An operator puts an older copy of the broker's data folder back, while schedulers and workers continue. */

import { cpSync, renameSync } from 'node:fs';
import { basename, join } from 'node:path';
import { startTaskd } from '../../scripts/support/programs.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import { poll } from '../support/poll.js';
import t from '../support/tap.js';

const common = ['--admin-port', '0', '--log-format', 'json'];

t.test('after an older copy was put back, the same scheduler and worker handle new runs', async (t) => {
  const folder = temporaryFolder(t);
  const names = await startTaskd([
    '--role=nameserver',
    '--data',
    join(folder, 'n'),
    '--listen',
    '127.0.0.1:0',
    ...common,
  ]);
  t.teardown(() => names.program.stop('SIGKILL'));
  const others = ['--name-servers', names.listen, ...common];
  const data = join(folder, 'data');
  const broker = (listen: string) => startTaskd(['--role=broker', '--data', data, '--listen', listen, ...others]);
  const first = await broker('127.0.0.1:0');
  const scheduler = await startTaskd(['--role=scheduler', '--listen', '127.0.0.1:0', ...others]);
  t.teardown(() => scheduler.program.stop('SIGKILL'));
  const options = { servers: names.listen, logger: silentLogger };
  const worker = new Worker({ ...options, app: 'a', processors: { work: () => 'done', lost: () => {} } });
  await worker.start();
  t.teardown(() => worker.stop());
  const client = new TaskdClient(options);
  t.teardown(() => client.close());
  const run = async (processor = 'work'): Promise<string> => {
    const { id } = await client.runs.submit('a', { processor });
    return (await client.runs.result(id, 60_000)).state;
  };
  const history = async (): Promise<string[]> => {
    const processors: string[] = [];
    for await (const { processor } of client.runs.history({ app: 'a' })) processors.push(processor);
    return processors;
  };
  t.equal(await run(), 'SUCCEEDED');
  await poll(async () => (await history()).length >= 1);
  await first.program.stop('SIGTERM');
  const isLock = (path: string): boolean => basename(path).startsWith('lock.');
  cpSync(data, join(folder, 'older'), { recursive: true, filter: (path) => !isLock(path) });
  const second = await broker(first.listen);
  for (let i = 0; i < 5; i++) t.equal(await run('lost'), 'SUCCEEDED');
  const cancelled = await client.runs.submit('a', { processor: 'unknown' });
  await client.runs.cancel(cancelled.id);
  // The last of these runs are usually still on their way to the history.
  await second.program.stop('SIGKILL');
  t.match(await client.apps.stats('a'), { cancelledTotal: 1 }, 'statistics need no broker');
  t.same(await client.jobs.list('a'), [], 'nor do jobs');
  renameSync(data, join(folder, 'newer'));
  renameSync(join(folder, 'older'), data);
  const third = await broker(first.listen);
  t.teardown(() => third.program.stop('SIGKILL'));
  const newcomer = new TaskdClient(options);
  t.teardown(() => newcomer.close());
  const { id } = await newcomer.runs.submit('a', { processor: 'unknown' });
  t.match(await newcomer.runs.get(id), { processor: 'unknown', state: 'READY' }, 'not the lost run with this id');
  t.equal(await run(), 'SUCCEEDED');
  await poll(async () => (await history()).length >= 2);
  t.same(await history(), ['work', 'work'], 'the history has the runs of the copy and the new ones');
});
