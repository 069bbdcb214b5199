import { spawn } from 'node:child_process';
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import {
  chmodSync,
  cpSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  freePort,
  isListening,
  Program,
  root,
  runProgram,
  startTaskd,
  type Taskd,
} from '../../scripts/support/programs.js';
import { TestAuthority } from '../support/certificates.js';
import t from '../support/tap.js';

const folder = mkdtempSync(join(tmpdir(), 'taskd-e2e-'));
const running = new Set<Taskd>();
t.teardown(async () => {
  for (const { program } of running) await program.stop('SIGKILL');
  rmSync(folder, { recursive: true, force: true });
});

async function standalone(name: string, ...more: string[]): Promise<Taskd> {
  const argv = ['standalone', '--data', join(folder, name), '--port', '0', '--admin-port', '0', ...more];
  const taskd = await startTaskd(argv);
  running.add(taskd);
  return taskd;
}

/** The digest of every file below a folder. */
function contents(path: string, below = ''): Record<string, string> {
  const all: Record<string, string> = {};
  for (const entry of readdirSync(join(path, below), { withFileTypes: true })) {
    const name = join(below, entry.name);
    if (entry.isDirectory()) Object.assign(all, { [`${name}/`]: '' }, contents(path, name));
    else
      all[name] = createHash('sha256')
        .update(readFileSync(join(path, name)))
        .digest('hex');
  }
  return all;
}

t.test('taskd reads its certificate again on SIGHUP', async (t) => {
  const authority = await TestAuthority.create();
  const [certificate, key] = [join(folder, 'cert.pem'), join(folder, 'key.pem')];
  const write = async (): Promise<void> => {
    const issued = await authority.issue();
    writeFileSync(certificate, issued.chain);
    writeFileSync(key, issued.key);
  };
  await write();
  const { program } = await standalone('own', '--security', 'on', '--tls-cert', certificate, '--tls-key', key);
  await write();
  const renewed = program.waitFor(
    'a new certificate',
    (line) => line.includes('a new certificate is in use') || undefined,
  );
  program.process.kill('SIGHUP');
  await renewed;
  t.strictSame(await program.stop('SIGTERM'), { code: 0, signal: null });
});

t.test('the reader of the help may end early', async (t) => {
  const help = spawn(process.execPath, [join(root, 'bin', 'taskd.cjs'), '--help'], {
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  help.stdout.destroy();
  let errors = '';
  help.stderr.on('data', (text) => {
    errors += text;
  });
  const [code] = await once(help, 'close');
  t.strictSame([code, errors], [0, '']);
});

t.test('without a certificate to read again, SIGHUP has no effect', async (t) => {
  const { program, listen } = await standalone('hangup');
  const ignored = program.waitFor('a log line', (line) => line.includes('SIGHUP has no effect') || undefined);
  program.process.kill('SIGHUP');
  await ignored;
  t.ok(await isListening(Number(listen.split(':')[1])));
  t.strictSame(await program.stop('SIGTERM'), { code: 0, signal: null });
});

t.test('SIGHUP ends no role at any moment of its start', async (t) => {
  const hook = join(folder, 'hangups.cjs');
  writeFileSync(hook, "setInterval(() => process.kill(process.pid, 'SIGHUP'), 10).unref();");
  const start = async (...argv: string[]): Promise<Taskd> => {
    const taskd = await startTaskd([...argv, '--admin-port', '0'], { NODE_OPTIONS: `--require "${hook}"` });
    t.teardown(() => taskd.program.stop('SIGKILL'));
    t.pass(argv[0]!);
    return taskd;
  };
  const { listen } = await start('standalone', '--port', '0', '--data', join(folder, 'early-hangup'));
  const flags = ['--server', listen, '--allow-host', '127.0.0.1'];
  await start('--role=worker', ...flags, '--app', 'a');
  await start('--role=xxl-gateway', ...flags, '--listen', `127.0.0.1:${await freePort()}`);
});

t.test('taskd starts, prints its address, answers and stops with exit code 0', async (t) => {
  const adminPort = await freePort();
  const taskd = await standalone('start', '--admin-port', String(adminPort));
  t.match(taskd.ready, {
    listen: /^127\.0\.0\.1:\d+$/,
    dataFolder: join(folder, 'start'),
    roles: ['nameserver', 'broker', 'scheduler'],
    pid: taskd.program.pid,
    admin: `http://127.0.0.1:${adminPort}`,
  });
  // taskd reports that it listens before it owns all shards.
  let health = await fetch(`http://127.0.0.1:${adminPort}/healthz`);
  while (health.status !== 200) health = await fetch(`http://127.0.0.1:${adminPort}/healthz`);
  t.match(await health.json(), {
    status: 'ready',
    roles: { nameserver: 'ready', broker: 'ready', scheduler: 'ready' },
  });
  const metrics = await (await fetch(`http://127.0.0.1:${adminPort}/metrics`)).text();
  for (const name of [
    'taskd_broker_records_appended_total',
    'taskd_rpc_connections',
    'process_resident_memory_bytes',
  ]) {
    t.match(metrics, new RegExp(`^${name}`, 'm'));
  }
  const port = Number(taskd.listen.split(':')[1]);
  t.strictSame(await taskd.program.stop('SIGTERM'), { code: 0, signal: null });
  t.notOk(await isListening(port));
  t.notOk(await isListening(adminPort));
  const again = await standalone('start', '--port', String(port));
  t.equal(again.listen, taskd.listen, 'the same port can be used immediately');
  t.match(await again.program.stop('SIGINT'), { code: 0 });
});

t.test('a start that waits for other processes says so and can be stopped', async (t) => {
  const [nobody, port, adminPort] = await Promise.all([freePort(), freePort(), freePort()]);
  const argv = [
    '--role=scheduler',
    '--port',
    `${port}`,
    '--name-servers',
    `127.0.0.1:${nobody}`,
    '--admin-port',
    `${adminPort}`,
  ];
  const program = new Program('taskd', join(root, 'bin', 'taskd.cjs'), argv);
  t.teardown(() => program.stop('SIGKILL'));
  await program.waitFor('it waited', (line) => line.includes('waiting for a name server') || undefined);
  const health = await fetch(`http://127.0.0.1:${adminPort}/healthz`);
  t.equal(health.status, 503);
  t.match(await health.json(), { status: 'starting', roles: { scheduler: 'starting' } });
  t.match(await runProgram('taskctl', ['nodes', '--server', `127.0.0.1:${port}`]), {
    code: 3,
    err: `taskctl: 127.0.0.1:${port} is a server, but not a name server: give the address of a name server\n`,
  });
  t.match(await program.stop('SIGTERM'), { code: 0 });
});

t.test('a second signal ends a drain immediately', async (t) => {
  const taskd = await standalone('drain');
  const worker = new Program('worker.mjs', join(root, 'examples', 'worker.mjs'), [], { TASKD_SERVER: taskd.listen });
  t.teardown(() => worker.stop('SIGKILL'));
  await worker.waitFor('it worked', (line) => line === 'working' || undefined);
  // A stopped worker keeps its connection open and doesn't react to the drain.
  worker.process.kill('SIGSTOP');
  const drains = taskd.program.waitFor('it drained', (line) => line.includes('taskd is draining') || undefined);
  taskd.program.process.kill('SIGTERM');
  await drains;
  t.match(await taskd.program.stop('SIGTERM'), { code: 143 });
});

t.test('an invalid flag or variable: exit code 2, and no files', async (t) => {
  const data = join(folder, 'never');
  const cases: [string[], Record<string, string>, RegExp][] = [
    [['standalone', '--data', data, '--listen', '7400'], {}, /must be host:port/],
    [['standalone', '--data', data, '--colour'], {}, /unknown option '--colour'/],
    [['standalone', '--data', data], { TASKD_PROT: '1' }, /TASKD_PROT is "1": there is no such setting/],
    [['--role=artifacts', '--log=kafka://127.0.0.1:1', '--data', data], {}, /--name-servers .* is missing/],
  ];
  const check = async ([argv, environment, line]: (typeof cases)[number]): Promise<void> => {
    const ended = await runProgram('taskd', argv, { environment, cwd: folder });
    t.equal(ended.code, 2, argv.join(' '));
    t.match(ended.err, /^taskd: [^\n]+\n$/);
    t.match(ended.err, line);
    t.equal(ended.out, '');
  };
  await Promise.all(cases.map(check));
  t.notOk(existsSync(data));
});

t.test('a port in use: exit code 9, and no files', async (t) => {
  const other = createServer().listen(0, '127.0.0.1');
  await new Promise((resolve) => other.once('listening', resolve));
  t.teardown(() => other.close());
  const { port } = other.address() as { port: number };
  const data = join(folder, 'port-in-use');
  const start = ['standalone', '--data', data];
  const [taken, admin] = await Promise.all([
    runProgram('taskd', [...start, '--port', `${port}`, '--admin-port', '0']),
    runProgram('taskd', [...start, '--port', '0', '--admin-port', `${port}`]),
  ]);
  t.match(taken, { code: 9, err: new RegExp(`^taskd: 127\\.0\\.0\\.1:${port} is in use[^\n]*--port\n$`) });
  t.match(admin, { code: 9, err: new RegExp(`^taskd: the admin port [^\n]*:${port}: it is in use[^\n]*\n$`) });
  t.notOk(existsSync(data));
});

t.test('an unusable data folder: exit code 8, one line, and no changes in it', async (t) => {
  const refused = async (name: string, line: RegExp): Promise<void> => {
    const data = join(folder, name);
    const before = name === 'used' ? {} : contents(data);
    const ended = await runProgram('taskd', ['standalone', '--data', data, '--port', '0', '--admin-port', '0']);
    t.equal(ended.code, 8, `${name}: ${ended.err}`);
    t.match(ended.err, /^taskd: [^\n]+\n$/);
    t.match(ended.err, line);
    t.ok(ended.err.includes(data), 'it names the folder');
    if (name !== 'used') t.strictSame(contents(data), before);
  };

  const used = await standalone('used');
  await refused('used', /in use|another process/);
  t.match(await used.program.stop(), { code: 0 }, 'the server that uses the folder is not affected');

  mkdirSync(join(folder, 'foreign'));
  writeFileSync(join(folder, 'foreign', 'thesis.txt'), 'mine');
  await refused('foreign', /foreign|empty|not .*taskd/);

  cpSync(join(folder, 'used'), join(folder, 'newer'), { recursive: true });
  await t.test('a data folder of a newer version is refused', async (t) => {
    const meta = join(folder, 'newer', 'meta');
    t.ok(existsSync(meta));
    writeFileSync(meta, readFileSync(meta, 'latin1').replace('format 2\n', 'format 999\n'));
    await refused('newer', /newer|version/);
  });

  if (process.getuid?.() !== 0) {
    mkdirSync(join(folder, 'unwritable'));
    chmodSync(join(folder, 'unwritable'), 0o500);
    await refused('unwritable', /EACCES|written/);
  }
  writeFileSync(join(folder, 'file'), 'not a folder');
  const nowhere = [join(folder, 'file', 'x'), '/proc/taskd-e2e'];
  const start = ['standalone', '--port', '0', '--admin-port', '0', '--data'];
  for (const ended of await Promise.all(nowhere.map((path) => runProgram('taskd', [...start, path])))) {
    t.match(ended, { code: 8, err: /^taskd: [^\n]+\n$/ });
  }
});

t.test('not built: the launcher says what to do', async (t) => {
  mkdirSync(join(folder, 'clone', 'bin'), { recursive: true });
  for (const name of ['taskd', 'taskctl'] as const) {
    const launcher = join(folder, 'clone', 'bin', `${name}.cjs`);
    cpSync(join(root, 'bin', `${name}.cjs`), launcher);
    const program = new Program(name, launcher, []);
    t.match(await program.exited, { code: 1 });
    t.match(program.lastLines.join('\n'), /not built yet.*npm run build/);
  }
});
