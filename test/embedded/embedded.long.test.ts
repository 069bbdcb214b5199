import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { cpSync, mkdtempSync, readdirSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { freePort, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import { type ServerOptions, startServer } from '../../src/embedded/embedded.js';
import { runReadmeExample } from '../support/readme-example.js';
import t from '../support/tap.js';
import { makeProject } from '../support/typescript-project.js';

const { folder, remove } = makeProject();
t.teardown(remove);

t.test('bad options are refused by name', async (t) => {
  const data = join(folder, 'unused');
  const cases: [unknown, RegExp][] = [
    [undefined, /give an object/],
    [{}, /^data is undefined/],
    [{ data: '' }, /^data is ""/],
    [{ data, prot: 1 }, /no option prot/],
    [{ data, port: '80' }, /^port is "80"/],
    [{ data, port: 5, adminPort: 5 }, /both 5/],
    [{ data, minFree: 0.05 }, /^minFree is 0.05: give a whole number of bytes/],
    [{ data, historyTime: 'long' }, /^startServer's historyTime is "long"/],
    [{ data, alarms: join(folder, 'none.yaml') }, /^startServer's alarms: /],
  ];
  for (const [options, message] of cases) await t.rejects(startServer(options as ServerOptions), { message });
});

t.test('a refusal names the option of startServer', async (t) => {
  const server = await startServer({ data: join(folder, 'full'), minFree: '900TiB', logLevel: 'silent' });
  const client = new TaskdClient({ servers: server.servers });
  await t.rejects(client.runs.submit('a', { processor: 'p' }), {
    codeName: 'STORAGE_FULL',
    message: /startServer's minFree is/,
  });
  await client.close();
  await server.close();
});

t.test('a server names the settings that its folder contradicts', async (t) => {
  const [data, names] = [join(folder, 'older'), join(folder, 'names')];
  await (await startServer({ data, shards: 2 })).close();
  const written = t.capture(process.stderr, 'write', () => true);
  await (await startServer({ data, shards: 4 })).close();
  t.match(written.args().join(), /startServer's shards is ignored, .* fixed the number at 2/);
  cpSync(join(data, 'nameserver'), join(names, 'nameserver'), { recursive: true });
  await t.rejects(startServer({ data: names }), {
    codeName: 'CONFLICT',
    message: `set startServer's data to ${data}.`,
  });
});

t.test('a server leaves its host alone, and says why it cannot start or continue', async (t) => {
  const listeners = (): unknown =>
    ['SIGINT', 'SIGTERM', 'exit', 'uncaughtException'].map((name) => process.listenerCount(name));
  const before = listeners();
  const [data, other, port] = [join(folder, 'first'), join(folder, 'other'), await freePort()];
  const server = await startServer({ data, port });
  t.same(server.servers, [`127.0.0.1:${port}`]);
  t.same(listeners(), before);
  await t.rejects(startServer({ data }), { codeName: 'CONFLICT', message: /first is in use by a server that this/ });
  await t.rejects(startServer({ data: other, port }), { codeName: 'CONFLICT', message: `port ${port} is in use` });
  await t.rejects(startServer({ data: other, adminPort: port }), { message: `adminPort ${port} is in use` });
  writeFileSync(other, '');
  await t.rejects(startServer({ data: other }), { message: /other.* (is not a folder|cannot be used)/ });

  await new Promise<void>((resolve) => {
    t.capture(process.stderr, 'write', (line: unknown) => {
      if (String(line).includes('the taskd server has stopped')) resolve();
      return true;
    });
    renameSync(data, join(folder, 'moved'));
  });
  await t.rejects(server.close(), { message: /has stopped.*was moved or deleted/ });
});

/** Runs a module whose standard error has no reader. Returns its exit code and its output. */
async function runHost(code: string, env: NodeJS.ProcessEnv = {}): Promise<[number, string]> {
  const host = spawn(process.execPath, ['--input-type=module', '-e', code], { cwd: folder, env });
  host.stderr.destroy();
  const [[exitCode], output] = await Promise.all([once(host, 'exit'), text(host.stdout)]);
  return [exitCode, output];
}

t.test('a host survives the log of its server when standard error has no reader', async (t) => {
  const code = `
    import { startTestServer } from 'taskd/testing';
    import { TaskdClient } from 'taskd/client';
    const { servers, advance, close } = await startTestServer();
    const client = new TaskdClient({ servers });
    for (const app of ['a', 'b', 'c']) {
      await client.runs.submit(app, { processor: 'absent' });
      await advance(1000); // warns that the run has no worker
    }
    await client.close();
    await close();
    console.log('alive');`;
  t.same(await runHost(code), [0, 'alive\n']);
});

t.test("the host's preloads run once, and its exit removes a test server's folder", async (t) => {
  const preload = join(folder, 'preload.cjs');
  writeFileSync(preload, "require('node:fs').writeSync(1, 'preloaded\\n');");
  const env = { NODE_OPTIONS: `--require "${preload}"`, TMPDIR: mkdtempSync(join(folder, 'tmp-')) };
  const code = "import { startTestServer } from 'taskd/testing'; await startTestServer(); process.exit();";
  t.same(await runHost(code, env), [0, 'preloaded\n']);
  t.same(readdirSync(env.TMPDIR), []);
});

t.test("the README's example keeps its data through a kill, and standalone opens its folder", async (t) => {
  const [port, adminPort, data] = [await freePort(), await freePort(), join(folder, 'example')];
  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    const app = await runReadmeExample(t, folder, { data, port, adminPort });
    if (signal === 'SIGKILL') {
      const environment = { TASKD_SERVER: `127.0.0.1:${port}` };
      t.match((await runProgram('taskctl', ['jobs', 'ls', 'hello'], { environment })).out, 'nightly');
      t.match(await (await fetch(`http://127.0.0.1:${adminPort}/api/v1/apps`)).text(), '"hello"');
    }
    t.has(await app.stop(signal), { signal });
  }
  const { program, listen } = await startTaskd(['standalone', '--data', data, '--port', '0', '--admin-port', '0']);
  const client = new TaskdClient({ servers: [listen] });
  t.teardown(async () => {
    await client.close();
    await program.stop('SIGKILL');
  });
  const greetings = (await client.runs.list('hello')).filter(({ job, state }) => job === '' && state === 'SUCCEEDED');
  t.equal(greetings.length, 2);
});
