import { cpSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort, type Program, root, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

function install(folder: string): void {
  for (const path of ['bin', 'package.json', 'build/bundle', 'build/console']) {
    cpSync(join(root, path), join(folder, path), { recursive: true });
  }
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'));
}

async function start(folder: string): Promise<{ program: Program; url: string }> {
  const port = await freePort();
  const argv = ['standalone', '--data', join(folder, 'data'), '--port', '0', '--admin-port', String(port)];
  // A user's tests may start the server under coverage. An installed package has no modules to run instead of the bundle.
  const environment = { NODE_V8_COVERAGE: join(folder, 'coverage') };
  const { program } = await startTaskd(argv, environment, join(folder, 'bin', 'taskd.cjs'));
  return { program, url: `http://127.0.0.1:${port}` };
}

t.test('a running server needs none of the files that an install replaces', async (t) => {
  const folder = temporaryFolder(t);
  install(folder);
  const { program, url } = await start(folder);
  t.teardown(() => program.stop('SIGKILL'));
  for (const path of ['build/bundle', 'build/console']) rmSync(join(folder, path), { recursive: true });
  for (const path of ['/api/v1/topics', '/metrics', '/']) t.equal((await fetch(url + path)).status, 200, path);
  t.equal((await program.stop()).code, 0);
});

t.test('a server loads no package and none of its own code after it is ready', async (t) => {
  const folder = temporaryFolder(t);
  const [spy, data, alarms] = [join(folder, 'spy.cjs'), join(folder, 'data'), join(folder, 'alarms.yaml')];
  writeFileSync(
    spy,
    `if (require('node:worker_threads').isMainThread) {
      const session = new (require('node:inspector').Session)();
      session.connect();
      session.on('Debugger.scriptParsed', ({ params: { url } }) => {
        if (/^file:|undici/.test(url)) require('node:fs').appendFileSync(__filename + '.txt', url + '\\n');
      });
      session.post('Debugger.enable');
    }`,
  );
  const loaded = (): string[] => readFileSync(`${spy}.txt`, 'utf8').trim().split('\n');
  const [port, closed] = [await freePort(), await freePort()];
  writeFileSync(
    alarms,
    `receivers:\n  ops: { type: mail, server: 127.0.0.1:${closed}, from: a@example.org, to: b@example.org }\n`,
  );
  const argv = [
    'standalone',
    '--data',
    data,
    '--port',
    '0',
    '--admin-port',
    String(port),
    '--security',
    'on',
    '--alarms',
    alarms,
  ];
  // The second start finds its certificate in the folder.
  await (await startTaskd(argv)).program.stop();
  const { program } = await startTaskd(argv, { NODE_OPTIONS: `--require ${JSON.stringify(spy)}` });
  t.teardown(() => program.stop('SIGKILL'));
  const before = loaded();
  t.ok(
    before.some((url) => url.includes('x509')),
    'it can admit another server',
  );
  for (const path of ['/api/v1/topics', '/api/v1/openapi.json', '/metrics', '/'])
    await (await fetch(`http://127.0.0.1:${port}${path}`)).text();
  const { out, err } = await runProgram('taskctl', ['alarms', 'test', 'ops'], { environment: { TASKD_DATA: data } });
  t.match(out + err, /ECONNREFUSED/);
  t.same(loaded().slice(before.length), []);
});
