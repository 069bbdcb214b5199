import { cpSync, readdirSync, rmSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { freePort, type Program, root, startTaskd } from '../../scripts/support/programs.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

function install(folder: string): void {
  for (const path of ['bin', 'package.json', 'build/taskd', 'build/console']) {
    cpSync(join(root, path), join(folder, path), { recursive: true });
  }
  for (const path of ['node_modules', 'build/src']) symlinkSync(join(root, path), join(folder, path));
}

async function start(folder: string): Promise<{ program: Program; url: string }> {
  const port = await freePort();
  const argv = ['standalone', '--data', join(folder, 'data'), '--port', '0', '--admin-port', String(port)];
  // Under coverage, the launcher would not run the bundle.
  const environment = { TASKD_LOG_LEVEL: 'debug', NODE_V8_COVERAGE: '' };
  const { program } = await startTaskd(argv, environment, join(folder, 'bin', 'taskd.cjs'));
  return { program, url: `http://127.0.0.1:${port}` };
}

t.test('a running server needs none of the files that an install replaces', async (t) => {
  const folder = temporaryFolder(t);
  install(folder);
  const { program, url } = await start(folder);
  t.teardown(() => program.stop('SIGKILL'));
  const isLoaded = (line: string): true | undefined => line.includes('finished loading the code') || undefined;
  if (!program.lastLines.some(isLoaded)) await program.waitFor('it had loaded its code', isLoaded);
  for (const path of ['build/taskd', 'build/console']) rmSync(join(folder, path), { recursive: true });
  for (const path of ['/api/v1/topics', '/metrics', '/']) t.equal((await fetch(url + path)).status, 200, path);
  t.equal((await program.stop()).code, 0);
});

t.test('a server that cannot load its code says what to do, and stops in order', async (t) => {
  const folder = temporaryFolder(t);
  install(folder);
  const bundle = join(folder, 'build', 'taskd');
  for (const name of readdirSync(bundle)) if (/^(cluster-api|metrics-page)-/.test(name)) rmSync(join(bundle, name));
  const { program, url } = await start(folder);
  t.teardown(() => program.stop('SIGKILL'));
  for (const path of ['/api/v1/topics', '/metrics']) {
    const response = await fetch(url + path);
    t.equal(response.status, 500);
    t.match(await response.text(), /can't be loaded: .* restart the server/);
  }
  t.equal((await program.stop()).code, 0);
  t.match(program.lastLines.join('\n'), /the HTTP API can't be loaded: .* restart the server[\s\S]*taskd has stopped/);
});
