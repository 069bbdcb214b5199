import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { build } from 'esbuild';
import { root, startTaskd } from '../../scripts/support/programs.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

const program = `
const { TaskdClient } = require('taskd/client');
const { Worker } = require('taskd/worker');
const servers = process.argv[2];
(async () => {
  const spans = require('./build/test/support/tracer.js').registerTracer();
  const worker = new Worker({ servers, app: 'a', processors: { p: () => 'done' } });
  await worker.start();
  const client = new TaskdClient({ servers });
  console.log((await client.runs.result((await client.runs.submit('a', { processor: 'p' })).id)).value, spans[0].name);
  try {
    new Worker({ servers, app: 'a', processors: { p: { file: __filename, runIn: 'process' } } });
  } catch (error) {
    console.log(error.message);
  }
  await Promise.all([worker.drain(), client.close()]);
})();`;

t.test('a worker that is bundled as CommonJS works, and says what it lacks', async (t) => {
  const folder = temporaryFolder(t);
  const outfile = join(folder, 'bundle.cjs');
  const stdin = { contents: program, resolveDir: root };
  await build({ stdin, outfile, bundle: true, platform: 'node', external: ['koffi'], logLevel: 'silent' });
  const server = await startTaskd(['standalone', '--data', join(folder, 'data'), '--port', '0', '--admin-port', '0']);
  t.teardown(() => server.program.stop());
  const { stdout, stderr } = await promisify(execFile)(process.execPath, [outfile, server.listen], { timeout: 60_000 });
  t.match(stdout, /^done process p\nrunIn needs .* mark taskd or taskd-client as external .*\n$/);
  t.notMatch(stderr, /the watchdog thread is not running/);
});

t.test(
  "each entry point loads as the first, although taskd's bundle has changed the order of the modules",
  async (t) => {
    for (const entry of ['client', 'discovery', 'outbox', 'server', 'testing', 'worker']) {
      const argv = ['--print', `Object.values(require('taskd/${entry}')).includes(undefined)`];
      t.match(await promisify(execFile)(process.execPath, argv, { cwd: root }), { stdout: /^false\n$/ }, entry);
    }
  },
);
