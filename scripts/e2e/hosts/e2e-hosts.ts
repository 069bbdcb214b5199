/**
 * `npm run e2e -- hosts`: tests taskd on several hosts, which are network namespaces. First a standalone server runs, then
 * each role on its own host. Each time, a worker and a client use taskd, and a stranger without a valid token must be
 * refused. In the first case, the traffic passes a router that looks for secrets. Each host is configured with one line
 * that the server has printed.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { type Program, root } from '../../support/programs.js';
import { Hosts } from './hosts.js';

const taskd = join(root, 'bin', 'taskd.cjs');
const taskctl = join(root, 'bin', 'taskctl.cjs');
const script = (name: string): string => join(root, 'build', 'scripts', 'e2e', 'hosts', `${name}.js`);
const runs = 1_000;
const secret = 'four-and-twenty-blackbirds';

const hosts = new Hosts();
const folder = mkdtempSync(join(tmpdir(), 'taskd-hosts-'));
const programs: Program[] = [];
let wrong = 0;

function check(what: string, isRight: boolean, seen: unknown): void {
  if (!isRight) wrong++;
  process.stdout.write(`${isRight ? 'right' : 'WRONG'}: ${what}: ${String(seen)}\n`);
}

function start(...options: Parameters<Hosts['start']>): Program {
  const program = hosts.start(...options);
  programs.push(program);
  return program;
}

/** Starts a server and returns the values of the variables that it prints for other hosts. */
async function serve(host: string, argv: readonly string[], environment = {}): Promise<Record<string, string>> {
  const admin = argv.includes('--admin-listen') ? [] : ['--admin-port', '0'];
  const server = start(host, taskd, [...argv, ...admin, '--log-level', 'info', '--print-tokens', 'on'], environment);
  const lines: Record<string, string> = {};
  await server.waitFor('it was ready', (line) => {
    const [, name, value] = /export (\w+)='(.*)'/.exec(line) ?? [];
    if (name !== undefined) lines[name] = value!;
    // The server prints the variables before it is ready.
    return line.includes('taskd is ready') ? true : undefined;
  });
  return lines;
}

async function work(name: string, environment: Record<string, string>): Promise<void> {
  const worker = start('worker', script('host-worker'), [], environment);
  await worker.waitFor('it worked', (line) => (line === 'working' ? true : undefined));
  const client = start('client', script('host-client'), [String(runs), secret], environment);
  const right = await client.waitFor('it had all results', (line) => /^right: (\d+)$/.exec(line)?.[1]);
  check(`${name}: results of ${runs} runs`, Number(right) === runs, right);
  await worker.stop();
}

async function strange(name: string, server: string, taskdServer: string): Promise<void> {
  const without = taskdServer.replace(/\/\/[^@]+@/, '//x.y.z@');
  for (const [what, value] of [
    ['no TLS', server],
    ['a wrong token', without],
  ] as const) {
    const stranger = start('stranger', taskctl, ['apps', 'ls'], { TASKD_SERVER: value });
    const { code } = await stranger.exited;
    check(`${name}: a stranger with ${what}`, code === 5, stranger.lastLines.at(-1));
  }
}

/** Without TLS, the HTTP API must not answer other hosts, not even with a valid token. */
async function askApi(address: string, environment: Record<string, string>): Promise<void> {
  for (const [path, expected] of [
    ['/api/v1/apps', '403'],
    ['/readyz', '200'],
  ] as const) {
    const asking = start('client', script('host-fetch'), [`http://${address}${path}`], environment);
    const status = await asking.waitFor('it had an answer', (line) => /^status: (\d+)$/.exec(line)?.[1]);
    check(`${path} of the admin port, from another host`, status === expected, status);
  }
}

async function stopAll(): Promise<void> {
  for (const program of programs.splice(0).reverse()) await program.stop();
}

try {
  const [one, two, three] = [hosts.add('one'), hosts.add('two'), hosts.add('three')];
  const router = hosts.add('router');
  for (const name of ['worker', 'client', 'stranger']) hosts.add(name);

  const recorder = start('router', script('recorder'), [`${one}:7400`, secret, 'eyJhbGciOi']);
  await recorder.waitFor('it listened', (line) => (line === 'passing on' ? true : undefined));
  const standalone = [
    'standalone',
    '--admin-listen',
    '0.0.0.0:7401',
    '--listen',
    '0.0.0.0:7400',
    '--advertise',
    `${router}:7400`,
  ];
  const { TASKD_SERVER = '' } = await serve('one', [...standalone, '--data', join(folder, 'standalone')]);
  await work('standalone', { TASKD_SERVER });
  await strange('standalone', `${one}:7400`, TASKD_SERVER);
  await askApi(`${one}:7401`, { TASKD_SERVER });
  const report = recorder.waitFor('it reported', (line) => (line.startsWith('{') ? line : undefined));
  recorder.process.kill('SIGTERM');
  const { bytes, seen } = JSON.parse(await report) as { bytes: number; seen: number };
  check(
    'arguments, results and tokens in clear text on the way',
    bytes > 100_000 && seen === 0,
    `${seen} in ${bytes} bytes`,
  );
  await stopAll();

  const nameServer = ['--role=nameserver', '--listen', `${one}:7400`, '--data', join(folder, 'one')];
  const { TASKD_JOIN = '', ...variables } = await serve('one', nameServer);
  const broker = ['--role=broker', '--listen', `${two}:7400`, '--data', join(folder, 'two')];
  const scheduler = ['--role=scheduler', '--listen', `${three}:7400`];
  await Promise.all([serve('two', broker, { TASKD_JOIN }), serve('three', scheduler, { TASKD_JOIN })]);
  await work('three roles', variables);
  await strange('three roles', `${three}:7400`, variables['TASKD_SERVER'] ?? '');
} finally {
  await stopAll();
  rmSync(folder, { recursive: true, force: true });
}
process.stdout.write(wrong === 0 ? 'everything is right\n' : `${wrong} WRONG\n`);
process.exitCode = wrong === 0 ? 0 : 1;
