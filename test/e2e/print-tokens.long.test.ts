import { mkdtempSync, readFileSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort, Program, root, runProgram, startTaskd } from '../../scripts/support/programs.js';
import t from '../support/tap.js';

const folder = mkdtempSync(join(tmpdir(), 'taskd-print-tokens-'));
t.teardown(() => rmSync(folder, { recursive: true, force: true }));
const quiet = { TASKD_PRINT_TOKENS: 'off', TASKD_SECURITY: 'on', TASKD_ADMIN_PORT: '0', TASKD_SHARDS: '1' };

t.test('with --print-tokens off, a new server issues no token, and says how to get one', async (t) => {
  const environment = { TASKD_DATA: join(folder, 'single') };
  const { program } = await startTaskd(['standalone', '--port', '0'], { ...quiet, ...environment });
  t.teardown(() => program.stop('SIGKILL'));
  const { out, err } = await runProgram('taskctl', ['tokens', 'ls'], { environment });
  t.match(out + err, /no tokens/);
  t.match(program.lastLines.join('\n'), /taskctl tokens add/);
  t.notMatch(program.lastLines.join('\n'), /eyJ/);
});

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
