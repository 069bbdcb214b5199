/** A worker whose event loop is blocked keeps its run when the scheduler is paused and another one takes over. */
import { spawn } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { startTaskd } from '../../scripts/support/programs.js';
import { silentLogger } from '../../src/base/logger.js';
import { TaskdClient } from '../../src/client/client.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

const workerModule = fileURLToPath(new URL('../../src/worker/worker.js', import.meta.url));
const common = ['--admin-port', '0', '--log-format', 'json', '--listen', '127.0.0.1:0'];

t.test('a computing run with a single attempt survives a pause of its scheduler', async (t) => {
  const folder = temporaryFolder(t);
  const server = await startTaskd(['--role=nameserver,broker', '--data', join(folder, 'data'), ...common]);
  t.teardown(() => server.program.stop('SIGKILL'));
  const scheduler = ['--role=scheduler', '--name-servers', server.listen, ...common];
  const first = await startTaskd(scheduler);
  t.teardown(() => first.program.stop('SIGKILL'));
  const script = join(folder, 'worker.mjs');
  const block = 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 16_000)';
  writeFileSync(
    script,
    `import { Worker } from ${JSON.stringify(workerModule)};
     const compute = () => { process.stdout.write('started'); ${block}; return 'done'; };
     await new Worker({ servers: [${JSON.stringify(server.listen)}], app: 'a', processors: { compute } }).start();`,
  );
  const worker = spawn(process.execPath, [script], { stdio: ['ignore', 'pipe', 'ignore'] });
  t.teardown(() => worker.kill('SIGKILL'));
  const client = new TaskdClient({ servers: server.listen, logger: silentLogger });
  t.teardown(() => client.close());
  const { id } = await client.runs.submit('a', { processor: 'compute', retry: { attemptsMax: 1 } });
  await new Promise((resolve) => worker.stdout.once('data', resolve));
  const second = await startTaskd(scheduler);
  t.teardown(() => second.program.stop('SIGKILL'));
  first.program.process.kill('SIGSTOP');
  t.match(await client.runs.result(id, 60_000), { state: 'SUCCEEDED', value: 'done', lost: 0 });
});
