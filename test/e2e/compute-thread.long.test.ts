import { availableParallelism } from 'node:os';
import { startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { Worker } from '../../src/worker/worker.js';
import { temporaryFolder } from '../support/broker-node.js';
import { poll } from '../support/poll.js';
import t from '../support/tap.js';

const skip = availableParallelism() < 2 && 'the thread needs a second core';

t.test('a busy taskd scans its history on a thread; after kill -9, searches find those runs', { skip }, async (t) => {
  const flags = [
    'standalone',
    '--data',
    temporaryFolder(t),
    '--port',
    '0',
    '--admin-port',
    '0',
    '--log-level',
    'debug',
  ];
  let server = await startTaskd(flags);
  t.teardown(() => server.program.stop('SIGKILL'));
  let client = new TaskdClient({ servers: server.listen });
  const processors = { echo: async (text: unknown) => text };
  const worker = new Worker({ servers: server.listen, app: 'shop', slots: 200, processors });
  await worker.start();
  let line: string | undefined;
  const logged = server.program.waitFor('the thread', (text) => /the compute thread [\w ]+/.exec(text)?.[0]);
  void logged.then((text) => (line = text));
  let count = 0;
  const execute = async (): Promise<unknown> => {
    const text = `<order ${count++}>`.padEnd(8_000, '.');
    return client.runs.result((await client.runs.submit('shop', { processor: 'echo', arguments: text })).id);
  };
  const round = (): Promise<unknown> => Promise.all(Array.from({ length: 200 }, execute));
  while (line === undefined && count < 20_000) await round();
  // These fill blocks whose signatures come from the thread.
  for (let i = 0; i < 5; i++) await round();
  t.equal(line, 'the compute thread is working');
  await Promise.all([worker.stop(), client.close()]);
  await server.program.stop('SIGKILL');

  server = await startTaskd(flags);
  client = new TaskdClient({ servers: server.listen });
  const found = async (n: number): Promise<number> => {
    let runs = 0;
    for await (const _ of client.runs.history({ text: `<order ${n}>` })) runs++;
    return runs;
  };
  await poll(async () => (await found(count - 1)) > 0);
  for (let n = count - 1_000; n < count - 200; n += 61) t.equal(await found(n), 1);
  await client.close();
});
