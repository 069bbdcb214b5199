/** Programs of another account use a server that has no tokens. Only root can start them. */

import { execFile, spawn, spawnSync } from 'node:child_process';
import { join } from 'node:path';
import { freePort, root, runProgram, startTaskd } from '../../scripts/support/programs.js';
import { startServer } from '../../src/embedded/embedded.js';
import { temporaryFolder } from '../support/broker-node.js';
import { poll } from '../support/poll.js';
import { installPackage } from '../support/python.js';
import t, { type Test } from '../support/tap.js';

const other = { uid: 65_534, gid: 65_534, cwd: '/', env: { PATH: process.env['PATH'] } };
const taskctl = join(root, 'bin', 'taskctl.cjs');
const isAble =
  process.platform === 'linux' &&
  process.getuid!() === 0 &&
  spawnSync(process.execPath, [taskctl, '--version'], other).status === 0;
const needs = { skip: !isAble && 'needs root on Linux, and a clone that other accounts can read' };
const refusal = /belongs to uid 65534: .*--local-users/;

/** Resolves with all that the program has printed. A program that retries without end prints `killed`. */
function asOther(argv: string[]): Promise<string> {
  return new Promise((resolve) => {
    execFile(process.execPath, argv, { ...other, timeout: 40_000 }, (error, out, err) =>
      resolve(error?.killed ? 'killed' : out + err),
    );
  });
}

const fetchAsOther = async (urls: string[], init = {}): Promise<string[]> =>
  JSON.parse(
    await asOther([
      '-e',
      `Promise.all(${JSON.stringify(urls)}.map((url) => fetch(url, ${JSON.stringify(init)}).then(async (a) => a.status + ' ' + await a.text()))).then((all) => console.log(JSON.stringify(all)))`,
    ]),
  );

async function serve(t: Test, flags: string[] = [], host = '127.0.0.1') {
  const admin = `${host}:${await freePort()}`;
  const places = ['--listen', `${host}:0`, '--admin-listen', admin, '--data', temporaryFolder(t), '--shards', '1'];
  const server = await startTaskd(['standalone', ...places, ...flags]);
  t.teardown(() => server.program.stop('SIGKILL'));
  return { ...server, web: `http://${admin}` };
}

const hasIpv6 = spawnSync('grep', ['-q', '^0\\{31\\}1 ', '/proc/net/if_inet6']).status === 0;
for (const host of ['127.0.0.1', ...(hasIpv6 ? ['[::1]'] : [])]) {
  for (const zeroCopy of ['auto', 'off']) {
    t.test(`another account gets only the probes: ${host}, --zero-copy ${zeroCopy}`, needs, async (t) => {
      const { listen, web, program } = await serve(t, ['--zero-copy', zeroCopy], host);
      t.match(await asOther([taskctl, '--server', listen, 'apps', 'ls']), refusal);
      const paths = ['/api/v1/apps', '/', '/metrics', '/livez', '/readyz', '/healthz'];
      const [api, page, metrics, ...probes] = await fetchAsOther(paths.map((path) => web + path));
      t.match(api, /^403 {"error":{"code":"FORBIDDEN"/);
      for (const answer of [api, page, metrics]) t.match(answer, new RegExp(`^403 .*${refusal.source}`));
      for (const answer of probes) t.match(answer, /^200 /);
      t.match(await runProgram('taskctl', ['--server', listen, 'apps', 'ls']), { code: 0 });
      t.equal((await fetch(`${web}/metrics`)).status, 200);
      t.equal(program.lastLines.filter((line) => line.includes('a local connection was refused')).length, 1);
    });
  }
}

for (const zeroCopy of ['auto', 'off']) {
  t.test(`a request whose sender doesn't wait has no effect: --zero-copy ${zeroCopy}`, needs, async (t) => {
    const { web, program } = await serve(t, ['--zero-copy', zeroCopy]);
    const { host, port } = new URL(web);
    const body = '{"processor":"pay"}';
    const request = `POST /api/v1/apps/shop/runs HTTP/1.1\r\nhost: ${host}\r\ncontent-type: application/json\r\ncontent-length: ${body.length}\r\n\r\n${body}`;
    const send = (then: string) =>
      `const socket = net.connect(${port}, '127.0.0.1', () => socket.write(${JSON.stringify(request)}, () => ${then}))`;
    // The server sees these connections only after their sender has gone.
    program.process.kill('SIGSTOP');
    await asOther(['-e', send('socket.destroy()')]);
    await asOther(['-e', send('socket.resetAndDestroy()')]);
    const refused = program.waitFor('it refused', (line) => line.includes('no process on its machine') || undefined);
    program.process.kill('SIGCONT');
    await refused;
    t.notMatch(await (await fetch(`${web}/api/v1/apps`)).text(), 'shop');
    const own = spawnSync(process.execPath, [
      '-e',
      send("socket.once('data', (text) => socket.destroy() && console.log(String(text)))"),
    ]);
    t.match(String(own.stdout), /^HTTP\/1.1 20/, 'the request itself is valid');
  });
}

t.test('the libraries give up at once, and say why', needs, async (t) => {
  const { listen } = await serve(t);
  const prelude = `const load = require('module').createRequire('${root}/package.json'); const servers = '${listen}';`;
  for (const call of [
    "new (load('taskd/client').TaskdClient)({ servers }).runs.submit('shop', { processor: 'pay' })",
    "new (load('taskd/client').TaskdClient)({ servers }).producer().send('news', { value: 'a' })",
    "new (load('taskd/worker').Worker)({ servers, app: 'shop', processors: { pay() {} } }).start()",
  ]) {
    const script = `${prelude} ${call}.catch((error) => { console.log('rejected:', error.message); process.exit() })`;
    t.match(await asOther(['-e', script]), new RegExp(`rejected: .*${refusal.source}`), call);
  }
});

t.test('Python raises NotAllowed', needs, async (t) => {
  const [python, { web }] = [await installPackage(), await serve(t)];
  // Only root may be able to read the package. A socket belongs to the account that opens it.
  const script = `import os, taskd
taskd.Client().submit('shop', 'pay')
os.seteuid(65534)
try: taskd.Client().submit('shop', 'pay', 'x' * 500_000)
except taskd.NotAllowed as error: print(error)`;
  const env = { TASKD_HTTP: web };
  const { stdout, stderr } = spawnSync(python, ['-c', script], { env, encoding: 'utf8', timeout: 40_000 });
  t.match(stdout, refusal, { stderr });
});

for (const flags of [
  '--local-users nobody',
  '--local-users 7 --local-users 65534',
  '--local-users all',
  '--security off',
]) {
  t.test(`${flags} admits it`, needs, async (t) => {
    const { listen, web } = await serve(t, flags.split(' '));
    t.match(await asOther([taskctl, '--server', listen, 'nodes']), /scheduler/);
    t.match(await fetchAsOther([`${web}/api/v1/apps`, `${web}/metrics`]), [/^200 /, /^200 /]);
  });
}

t.test('an embedded server names its option', needs, async (t) => {
  for (const localUsers of [undefined, [], ['nobody', 7]]) {
    const adminPort = await freePort();
    const server = await startServer({
      data: temporaryFolder(t),
      adminPort,
      localUsers,
      logLevel: 'silent',
      shards: 1,
    });
    const answers = [
      await asOther([taskctl, '--server', server.servers[0]!, 'nodes']),
      ...(await fetchAsOther([`http://127.0.0.1:${adminPort}/api/v1/apps`])),
    ];
    await server.close();
    const refused = /uid 65534: .*startServer's localUsers/;
    t.match(answers, localUsers?.length ? [/scheduler/, /^200 /] : [refused, refused]);
  }
});

t.test('a gateway without a secret token checks the account of an executor', needs, async (t) => {
  const server = await serve(t);
  for (const [flags, TASKD_XXL_TOKEN, isRefused] of [
    [[], '', true],
    [[], 'default_token', true],
    [['--local-users', 'nobody'], '', false],
    [[], 'secret', false],
  ] as const) {
    const adminPort = await freePort();
    const own = [
      '--listen',
      `127.0.0.1:${await freePort()}`,
      '--allow-host',
      '127.0.0.1',
      '--admin-port',
      `${adminPort}`,
    ];
    const argv = ['--role=xxl-gateway', '--server', server.listen, ...own, ...flags];
    const { listen, program } = await startTaskd(argv, { TASKD_XXL_TOKEN });
    const headers = { 'XXL-JOB-ACCESS-TOKEN': TASKD_XXL_TOKEN };
    const [call] = await fetchAsOther([`http://${listen}/api/callback`], { method: 'POST', body: '[]', headers });
    const [metrics] = await fetchAsOther([`http://127.0.0.1:${adminPort}/metrics`]);
    await program.stop('SIGKILL');
    t.match([call, metrics], isRefused ? [refusal, refusal] : [/"code":200/, /^200 /], `${flags} ${TASKD_XXL_TOKEN}`);
  }
});

const hasNamespaces = spawnSync('unshare', ['--map-root-user', 'true']).status === 0;

t.test(
  'an account that a user namespace does not map is refused, even if its uid is listed',
  { skip: needs.skip || (!hasNamespaces && 'needs user namespaces') },
  async (t) => {
    const [listen, admin] = [`127.0.0.1:${await freePort()}`, `127.0.0.1:${await freePort()}`];
    const places = ['--listen', listen, '--admin-listen', admin, '--data', temporaryFolder(t), '--shards', '1'];
    const program = [
      process.execPath,
      join(root, 'bin', 'taskd.cjs'),
      'standalone',
      ...places,
      '--local-users',
      '65534',
    ];
    const unmapped = spawnSync('unshare', ['--user', ...program], { encoding: 'utf8', timeout: 60_000 });
    t.match(unmapped.stdout + unmapped.stderr, /can't tell its own account from others.*--security on/);
    t.ok(unmapped.status);
    const server = spawn('unshare', ['--map-root-user', ...program], { stdio: 'ignore' });
    t.teardown(() => void server.kill('SIGKILL'));
    const url = `http://${admin}/api/v1/apps`;
    await poll(() =>
      fetch(url).then(
        ({ ok }) => ok,
        () => false,
      ),
    );
    t.match(await fetchAsOther([url]), [/^403 .*uid 65534, which the server's user namespace gives to every account/]);
  },
);
