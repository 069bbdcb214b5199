import { spawn } from 'node:child_process';
import { existsSync, mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import {
  cleanEnvironment,
  freePort,
  Program,
  root,
  runProgram,
  startTaskd,
  WatchedProcess,
} from '../../scripts/support/programs.js';
import t from '../support/tap.js';

const folder = mkdtempSync(join(tmpdir(), 'taskd-print-tokens-'));
t.teardown(() => rmSync(folder, { recursive: true, force: true }));
const quiet = { TASKD_SECURITY: 'on', TASKD_ADMIN_PORT: '0', TASKD_SHARDS: '1' };

t.test('a new server whose output is no terminal issues no token, and says how to get one', async (t) => {
  const environment = { TASKD_DATA: join(folder, 'single') };
  const { program } = await startTaskd(['standalone', '--port', '0'], { ...quiet, ...environment });
  t.teardown(() => program.stop('SIGKILL'));
  const { out, err } = await runProgram('taskctl', ['tokens', 'ls'], { environment });
  t.match(out + err, /no tokens/);
  const advice = /set TASKD_DATA to (\S+), and run: taskctl (tokens add NAME [^"]+)"/.exec(
    program.lastLines.join('\n'),
  )!;
  const argv = advice[2]!.replaceAll("'", '').split(' ');
  t.match((await runProgram('taskctl', argv, { environment: { TASKD_DATA: advice[1]! } })).out, /taskd:\/\/eyJ/);
  t.notMatch(program.lastLines.join('\n'), /eyJ/);
});

const script = '/usr/bin/script';
const inTerminal = { skip: (process.platform !== 'linux' || !existsSync(script)) && "needs util-linux's script" };
for (const [name, tail, isPrinted] of [
  ['a terminal gets the first tokens', '', true],
  ['--print-tokens off holds for a terminal too', '--print-tokens off', false],
  ['a pipe from a terminal gets no tokens', '| cat', false],
  ['--print-tokens on prints them into a pipe', '--print-tokens on | cat', true],
] as const) {
  t.test(name, inTerminal, async (t) => {
    const command = `'${process.execPath}' bin/taskd.cjs standalone --port 0 --log-format json ${tail}`;
    const env = { ...cleanEnvironment(), ...quiet, TASKD_DATA: mkdtempSync(join(folder, 'terminal-')) };
    const terminal = new WatchedProcess('script', spawn(script, ['-qc', command, '/dev/null'], { cwd: root, env }));
    const pid = await terminal.waitFor('it was ready', (line) => /"pid":(\d+).*taskd is ready/.exec(line)?.[1]);
    process.kill(Number(pid), 'SIGKILL');
    await terminal.exited;
    t.equal(/TASKD_SERVER='taskd:\/\/eyJ/.test(terminal.lastLines.join('\n')), isPrinted);
  });
}

t.test('brokers join with the string in a private file', async (t) => {
  const addresses = [await freePort(), await freePort(), await freePort()].map((port) => `127.0.0.1:${port}`);
  const start = (index: number, more = {}): Program => {
    const argv = ['--role=nameserver,broker', '--listen', addresses[index]!, '--brokers', addresses.join()];
    const environment = { ...quiet, ...more, TASKD_DATA: join(folder, String(index)) };
    const program = new Program('taskd', join(root, 'bin', 'taskd.cjs'), argv, environment);
    t.teardown(() => program.stop('SIGKILL'));
    return program;
  };
  const logged = (program: Program, text: string) => program.waitFor(text, (line) => line.includes(text) || undefined);
  const first = start(0);
  await logged(first, 'security/join');
  const file = join(folder, '0', 'security', 'join');
  t.equal(statSync(file).mode & 0o777, 0o600);
  const others = [1, 2].map((index) => start(index, { TASKD_JOIN: readFileSync(file, 'utf8') }));
  await Promise.all(others.map((each) => logged(each, "received the cluster's keys")));
  for (const { lastLines } of [first, ...others]) t.notMatch(lastLines.join('\n'), /eyJ/);
});
