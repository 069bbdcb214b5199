/** Tests processors and handlers that block the event loop of their process. Only the blocking run may fail. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Program, root, startTaskd, type Taskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import t from '../support/tap.js';

const folder = mkdtempSync(join(tmpdir(), 'taskd-computing-'));
const programs: Program[] = [];
let server: Taskd;
let client: TaskdClient;

function start(...argv: string[]): Program {
  const script = join(root, 'build', 'test', 'support', 'computing-program.js');
  const program = new Program(argv.join(' '), script, [server.listen, ...argv]);
  programs.push(program);
  return program;
}

const said = (program: Program, text: string): Promise<true> =>
  program.waitFor(text, (line) => (line === text ? true : undefined));

t.before(async () => {
  server = await startTaskd(['standalone', '--data', join(folder, 'data'), '--port', '0', '--admin-port', '0']);
  client = new TaskdClient({ servers: server.listen });
});
t.teardown(async () => {
  await client.close();
  await Promise.all([...programs, server.program].map((program) => program.stop('SIGKILL')));
  rmSync(folder, { recursive: true, force: true });
});

t.test(
  'runs queued behind a long computation move to other workers, and only the computing run times out',
  async (t) => {
    const first = start('worker', 'first');
    await said(first, 'working');
    const submit = (processor: string, ms = 0, timeoutMs = 0): Promise<{ id: string }> =>
      client.runs.submit('sums', {
        ...{ processor, arguments: { ms }, retry: { attemptsMax: 1 } },
        ...(timeoutMs > 0 ? { timeoutMs } : {}),
      });
    const long = await submit('compute', 1e9, 2_000);
    await said(first, 'computing');
    const quick = await Promise.all(Array.from({ length: 6 }, () => submit('quick')));
    const second = start('worker', 'second');
    await said(second, 'working');
    for (const { id } of quick) {
      t.match(await client.runs.result(id), { state: 'SUCCEEDED', value: 'second', attempt: 1, lost: 0 });
    }
    t.match(await client.runs.result(long.id), { state: 'TIMED_OUT', attempt: 1 });
    await Promise.all([first, second].map((worker) => worker.stop('SIGKILL')));
  },
);

t.test('a consumer that computes longer than its session timeout keeps its partition', async (t) => {
  await client.topics.create('sums', { partitions: 1 });
  const producer = client.producer();
  for (const text of ['first', 'second', 'last']) await producer.send('sums', { value: Buffer.from(text) });
  const consumer = start('consumer');
  t.same(await consumer.exited, { code: 0, signal: null }, consumer.lastLines.join('\n'));
  t.same(
    consumer.lastLines,
    ['first', 'second', 'last'].flatMap((text) => ['computing', `handled ${text}`]),
  );
  t.match(await client.groups.describe('sums'), { partitions: [{ lag: 0 }] });
});

t.test('a consumer that computes during a graceful restart of the broker keeps its partition', async (t) => {
  await client.producer().send('sums', { value: 'last' });
  const consumer = start('consumer', '5000');
  await said(consumer, 'computing');
  await server.program.stop('SIGTERM');
  server = await startTaskd([
    'standalone',
    '--data',
    join(folder, 'data'),
    '--listen',
    server.listen,
    '--admin-port',
    '0',
  ]);
  await consumer.exited;
  t.match(await client.groups.describe('sums'), { partitions: [{ lag: 0 }] });
});
