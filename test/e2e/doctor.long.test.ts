/**
 * Runs `taskd doctor` against the real kernel. Each test that changes a setting or opens connections does so in a
 * network namespace of its own, so the settings of the machine stay as they are.
 */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Program, root, runProgram, startTaskd } from '../../scripts/support/programs.js';
import type { Finding } from '../../src/programs/taskd/doctor/report.js';
import { acceptBacklog } from '../../src/runtime/node/node-net.js';
import { needs } from '../support/needs.js';
import { ownNetwork } from '../support/own-network.js';
import t, { type Test } from '../support/tap.js';

const taskd = join(root, 'bin', 'taskd.cjs');
const folder = mkdtempSync(join(tmpdir(), 'taskd-doctor-'));
t.teardown(() => rmSync(folder, { recursive: true, force: true }));
// For users other than root, Debian leaves these folders out of PATH.
process.env['PATH'] += ':/usr/sbin:/sbin';
const port = 23_400;
// The tests are independent, and spend much of their time waiting for processes.
t.jobs = 2;

interface Diagnosis {
  readonly load: Readonly<Record<string, unknown>>;
  readonly scope: readonly string[];
  readonly checks: Readonly<Record<string, Finding>>;
}

/** Runs the doctor, and checks that its exit code agrees with its findings. */
async function doctor(launcher: readonly string[], argv: readonly string[] = [], environment = {}): Promise<Diagnosis> {
  const [command, ...rest] = [...launcher, process.execPath, taskd, 'doctor', '--json', '--sample', '0', ...argv];
  const env = { PATH: process.env['PATH'], TASKD_DATA: folder, TASKD_PORT: String(port), ...environment };
  const child = spawn(command!, rest, { env, stdio: ['ignore', 'pipe', 'inherit'] });
  const [chunks, [code]] = await Promise.all([child.stdout.setEncoding('utf8').toArray(), once(child, 'close')]);
  const { ok, load, scope, checks } = JSON.parse(chunks.join(''));
  const isHealthy = checks.every(({ status }: Finding) => status !== 'fix');
  if (ok !== isHealthy || code !== (isHealthy ? 0 : 1)) throw new Error(`exit code ${code} for ${chunks.join('')}`);
  return { load, scope, checks: Object.fromEntries(checks.map((check: Finding) => [check.id, check])) };
}

/** A network namespace with only a loopback interface. It lasts until its test ends. */
class Namespace {
  /** The command that runs a program in the namespace. */
  readonly launcher: readonly string[];
  readonly #t: Test;

  private constructor(t: Test, launcher: readonly string[]) {
    this.#t = t;
    this.launcher = launcher;
  }

  static async create(t: Test): Promise<Namespace> {
    const namespace = new Namespace(t, await ownNetwork(t));
    // A new namespace may inherit values from the machine, so begin with known ones.
    namespace.set('core.somaxconn=4096', 'ipv4.tcp_syncookies=1', 'ipv4.tcp_max_tw_buckets=16384');
    return namespace;
  }

  shell(command: string): string {
    return execFileSync(this.launcher[0]!, [...this.launcher.slice(1), 'sh', '-c', command], { encoding: 'utf8' });
  }

  set(...settings: string[]): void {
    this.shell(`sysctl -w ${settings.map((setting) => `net.${setting}`).join(' ')}`);
  }

  /** Runs the commands that the doctor printed. Refuses any that could reach beyond the namespace. */
  apply({ id, commands = [] }: Finding): void {
    this.#t.not(commands.length, 0, `${id} has a command`);
    for (const command of commands) {
      if (!/^sysctl -w(?: net\.[\w.]+=(?:[\d,-]+|'[\d ]+'))+$/.test(command)) throw new Error(`refused: ${command}`);
      this.shell(command);
    }
  }

  /** Runs a script until the test ends. Resolves when the script has printed `ready`. */
  async start(script: string): Promise<Program> {
    const program = new Program('script', '-e', [`const net = require('net'); ${script}`], {}, this.launcher);
    this.#t.teardown(() => program.stop('SIGKILL'));
    await program.waitFor('it was ready', (line) => line === 'ready' || undefined);
    return program;
  }
}

needs('ip and ss', 'iproute2', ['ss', '-V']);
needs('sysctl', 'procps', ['sysctl', '-V']);
needs('unshare, nsenter and prlimit', 'util-linux', ['nsenter', '-V']);

/** Defines a test that needs a permission of the kernel, which `probe` tries. A container may lack it. */
function testIf(probe: string, name: string, test: (t: Test) => Promise<void>): void {
  void t.test(name, { skip: spawnSync('sh', ['-c', probe]).status !== 0 && `"${probe}" is refused here` }, test);
}
const namespaces = "unshare --map-root-user --net sh -c 'ip link set lo up && sysctl net.core.somaxconn'";

t.test('invalid flags and variables exit with 2, and --help with 0', async (t) => {
  const cases: [argv: string[], message: string, environment?: Record<string, string>][] = [
    [['--connections', '0'], 'from 1 to 18000'],
    [['--sample', '5'], 'has no unit'],
    [['--pid', '2147483647'], 'there is no such process'],
    [['--data', '--json'], '--data has no value'],
    [['--conections', '5'], 'Did you mean --connections?'],
    [['now'], 'too many arguments'],
    [[], 'TASKD_PORT is "http"', { TASKD_PORT: 'http' }],
  ];
  await Promise.all(
    cases.map(async ([argv, message, environment = {}]) => {
      const { code, out, err } = await runProgram('taskd', ['doctor', ...argv], { environment });
      t.same([code, out], [2, ''], message);
      t.match(err, /^taskd doctor: .*\n$/);
      t.match(err, message);
    }),
  );
  t.match(await runProgram('taskd', ['doctor', '--help']), { code: 0, out: /^Usage: taskd doctor/ });
});

t.test("reads the server's variables, prefers flags, and leaves the data folder alone", async (t) => {
  const data = join(folder, 'not', 'yet');
  const [fromVariables, fromFlags, text] = await Promise.all([
    // Kubernetes sets TASKD_PORT like this for a Service named taskd.
    doctor([], [], { TASKD_PORT: 'tcp://192.0.2.1:7400', TASKD_LISTEN: '[::]:23001', TASKD_MIN_FREE: '1%' }),
    doctor([], ['--port', '23002', '--data', data, '--connections', '16'], { TASKD_LISTEN: '[::]:23001' }),
    runProgram('taskd', ['doctor', '--sample', '0', '--min-free', '100%'], { cwd: folder }),
  ]);
  t.has(fromVariables.load, { port: 23_001, dataFolder: folder, connections: 1_000, minFree: { share: 0.01 } });
  t.has(fromFlags.load, { port: 23_002, dataFolder: data, memoryBytes: 257 * 2 ** 20 });
  t.match(text, { code: 1, out: /\nFIX +disk-space /, err: /^$/ });
  t.same(readdirSync(folder), []);
});

testIf(namespaces, 'finds each bad network setting, and its command fixes it', async (t) => {
  const namespace = await Namespace.create(t);
  const rounds: [settings: string[], expected: Record<string, string>][] = [
    [
      [
        'core.somaxconn=128',
        'ipv4.tcp_syncookies=0',
        'ipv4.tcp_max_syn_backlog=128',
        'ipv4.tcp_synack_retries=9',
        'ipv4.tcp_abort_on_overflow=1',
        'ipv4.tcp_keepalive_time=30000',
        // The wider range will include taskd's port.
        "ipv4.ip_local_port_range='23000 23099'",
      ],
      {
        somaxconn: 'fix',
        'syn-backlog': 'fix',
        'syn-cookies': 'fix',
        'syn-ack-retries': 'fix',
        'abort-on-overflow': 'fix',
        'port-range': 'fix',
        keepalive: 'note',
      },
    ],
    [
      [
        'ipv4.tcp_syncookies=2',
        'ipv4.tcp_synack_retries=0',
        'ipv4.tcp_keepalive_intvl=1',
        'ipv4.ip_local_reserved_ports=23001,23010-23020',
      ],
      { 'syn-cookies': 'fix', 'syn-ack-retries': 'fix', 'listen-port': 'fix', keepalive: 'note' },
    ],
  ];
  const problems = async (): Promise<Finding[]> => {
    const checks = Object.values((await doctor(namespace.launcher)).checks);
    const network = checks.slice(
      0,
      checks.findIndex(({ id }) => id === 'data-folder'),
    );
    return network.filter(({ status }) => status !== 'ok');
  };
  for (const [settings, expected] of rounds) {
    namespace.set(...settings);
    const before = namespace.shell('sysctl -a -r "^net.(core|ipv4.(tcp_|ip_local))"');
    const found = await problems();
    t.same(Object.fromEntries(found.map(({ id, status }) => [id, status])), expected);
    t.equal(namespace.shell('sysctl -a -r "^net.(core|ipv4.(tcp_|ip_local))"'), before, 'the doctor changed nothing');
    for (const finding of found) namespace.apply(finding);
    t.same(await problems(), []);
  }
  t.equal(namespace.shell('sysctl -n net.ipv4.ip_local_reserved_ports'), `23001,23010-23020,${port}\n`);

  // The SYN backlog must also be enough while cookies stay off.
  namespace.set('ipv4.tcp_syncookies=0');
  t.equal((await doctor(namespace.launcher, ['--connections', '15000'])).checks['syn-backlog']?.status, 'ok');
});

testIf(namespaces, 'finds real listen drops, and tells them from past ones', async (t) => {
  const namespace = await Namespace.create(t);
  /** Connects every 10 ms to a server that accepts nothing, while the doctor samples the counters. */
  const underLoad = async (): Promise<Finding> => {
    const server = await namespace.start(
      `net.createServer().listen({ host: '127.0.0.1', port: ${port}, backlog: 4096 }, () => console.log('ready'));`,
    );
    server.process.kill('SIGSTOP');
    const clients = await namespace.start(`
      let made = 0;
      const timer = setInterval(() => {
        net.connect(${port}, '127.0.0.1').on('error', () => {});
        if (++made === 10) console.log('ready');
        if (made === 3000) clearInterval(timer);
      }, 10);`);
    const { checks } = await doctor(namespace.launcher, ['--sample', '500ms']);
    await Promise.all([clients.stop('SIGKILL'), server.stop('SIGKILL')]);
    return checks['listen-drops']!;
  };
  namespace.set('core.somaxconn=4');
  const dropping = await underLoad();
  t.match(dropping, { status: 'fix', found: /overflows? of an accept queue.* at taskd's port 23400.*at most 4$/ });
  namespace.apply(dropping);
  t.match(await underLoad(), { status: 'note', found: /^none .* before this check: \d+ drops since boot/ });
});

/** A script that opens and closes 80 connections, one after the other. `closer` sends the first FIN. */
function churn(closer: 'server' | 'client'): string {
  return `
    const closed = (socket, side) => {
      if (side === '${closer}') socket.end();
      return new Promise((resolve) => socket.resume().on('close', resolve));
    };
    const server = net.createServer().listen(${port}, '127.0.0.1', async () => {
      for (let made = 0; made < 80; made++) {
        const accepted = new Promise((resolve) => server.once('connection', (each) => resolve(closed(each, 'server'))));
        await Promise.all([accepted, closed(net.connect(${port}, '127.0.0.1'), 'client')]);
      }
      console.log('ready');
    });`;
}

testIf(namespaces, "finds real TIME_WAIT on the server's port", async (t) => {
  const namespace = await Namespace.create(t);
  namespace.set('ipv4.tcp_max_tw_buckets=90');
  await namespace.start(churn('server'));
  const full = (await doctor(namespace.launcher)).checks['time-wait']!;
  // A new connection replaces a socket in TIME_WAIT if it happens to get the same port.
  const found = /^(7\d|80) sockets: \1 on taskd's port 23400, 0 on other servers' ports, 0 outgoing/;
  t.match(full, { status: 'fix', found, advice: /closed by the server first/ });
  t.match(namespace.shell(full.inspect!), `127.0.0.1:${port}`);
  namespace.apply(full);
  t.match((await doctor(namespace.launcher)).checks['time-wait'], { status: 'ok', found });
});

testIf(namespaces, 'finds real TIME_WAIT of outgoing connections', async (t) => {
  const namespace = await Namespace.create(t);
  namespace.set("ipv4.ip_local_port_range='23500 23599'", 'ipv4.tcp_tw_reuse=0');
  await namespace.start(churn('client'));
  const { checks } = await doctor(namespace.launcher);
  t.match(checks['time-wait'], {
    status: 'ok',
    found: /: 0 on taskd's port 23400, 0 on other servers' ports, 80 outgoing/,
  });
  const found = /^80 of 100 local ports are in TIME_WAIT towards 127\.0\.0\.1:23400\b/;
  t.match(checks['time-wait-reuse'], { status: 'fix', found });
  namespace.apply(checks['time-wait-reuse']!);
  t.match((await doctor(namespace.launcher)).checks['time-wait-reuse'], { status: 'ok', found });
});

testIf(`${namespaces} && prlimit --nofile=6000 true`, 'checks a running taskd with --pid', async (t) => {
  const namespace = await Namespace.create(t);
  namespace.set('core.somaxconn=65535');
  const data = mkdtempSync(join(tmpdir(), 'taskd-doctor-'));
  const argv = ['standalone', '--port', String(port), '--admin-port', '0', '--data', data];
  const { program } = await startTaskd(argv, {}, taskd, [...namespace.launcher, 'prlimit', '--nofile=6000']);
  t.teardown(async () => {
    await program.stop('SIGKILL');
    rmSync(data, { recursive: true, force: true });
  });
  t.match(namespace.shell('ss -Hltn'), new RegExp(`^LISTEN +0 +${acceptBacklog} `), "the doctor knows taskd's backlog");

  namespace.shell(`prlimit --pid ${program.pid} --nofile=1000:`);
  const flags = ['--pid', String(program.pid), '--data', data];
  const [inside, outside] = await Promise.all([doctor(namespace.launcher, flags), doctor([], flags)]);
  const raise = `prlimit --pid ${program.pid} --nofile=6000:6000`;
  t.match(inside.checks['open-files'], {
    status: 'fix',
    found: /^the limit is 1,000, \d+ in use/,
    commands: [raise],
  });
  namespace.shell(raise);
  t.equal((await doctor([], flags)).checks['open-files']?.status, 'ok');
  t.match(inside.checks['somaxconn'], { status: 'ok', found: /is 65,535;/ });
  t.equal(inside.scope.length, 1);
  t.equal(outside.checks['somaxconn']?.status, 'unavailable', "our own setting is not reported as the server's");
  t.match(outside.scope[1], `nsenter --net --target ${program.pid}`);
  t.notMatch(readdirSync(data).join(), 'doctor');
  t.same(await program.stop(), { code: 0, signal: null });
});

const withTmpfs = (options: string): string[] => [
  ...['unshare', '--map-root-user', '--mount', 'sh', '-c'],
  ...[`mount -t tmpfs -o ${options} tmpfs "$0" && exec "$@"`, folder],
];
testIf('unshare --map-root-user --mount mount -t tmpfs tmpfs /tmp', 'finds a real tmpfs with few inodes', async (t) => {
  const { checks } = await doctor(withTmpfs('size=4m,nr_inodes=100'), ['--min-free', '8MiB']);
  t.match(checks, {
    'data-folder': { status: 'fix', found: /is on tmpfs/ },
    'disk-sync': { status: 'unavailable' },
    'disk-space': { status: 'fix', found: /^4\.0 MiB of 4\.0 MiB free/ },
    inodes: { status: 'fix', found: /^99 of 100 free/ },
  });
});
