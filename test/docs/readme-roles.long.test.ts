/**
 * Runs the commands of the README's section on the three roles, on free ports and with a shorter load. A command must
 * print the text that its comment quotes.
 */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePort, Program, root, whenReady } from '../../scripts/support/programs.js';
import t from '../support/tap.js';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');

t.test("the README's three processes serve a client, and its load generator works", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-readme-'));
  const started: Program[] = [];
  t.teardown(async () => {
    for (const program of started) await program.stop('SIGKILL');
    rmSync(folder, { recursive: true, force: true });
  });

  const section = /^## Three roles.*?^## /ms.exec(read('README.md'))![0];
  const ports = new Map<string, number>();
  for (const port of new Set(section.match(/\b74\d\d\b/g))) ports.set(port, await freePort());
  const environment = { TASKD_SERVER: `127.0.0.1:${ports.get('7400')}` };
  // Leave out the script's first command, which would rebuild the code that other tests are running.
  const bench = (JSON.parse(read('package.json')) as { scripts: { bench: string } }).scripts.bench
    .split(' && ')
    .at(-1)!;

  function start(line: string): Program {
    const [node, script, ...argv] = line
      .replace(/ +#.*/, '')
      .replace(/\b74\d\d\b/g, (port) => String(ports.get(port)))
      .replace('npm run bench --', bench)
      .replace(/--seconds \d+/, '--seconds 1')
      .split(/ +/);
    t.equal(node, 'node', line);
    const inFolder = ['sh', '-c', 'cd "$0" && exec "$@"', folder];
    const program = new Program(line, join(root, script!), argv, environment, inFolder);
    started.push(program);
    return program;
  }
  const printedBy = (line: string): string | undefined => /# prints "(.*?)"/.exec(line)?.[1];

  const [lasting, ending] = [...section.matchAll(/^```sh\n(.*?)\n```/gms)].map(([, text]) => text!.split('\n'));
  const running: Program[] = [];
  for (const line of lasting!) {
    const program = start(line);
    running.push(program);
    if (line.includes('--role=')) await whenReady(program);
    else await program.waitFor('it worked', (printed) => printed === printedBy(line) || undefined);
  }
  for (const line of ending!) {
    const program = start(line);
    const { code } = await program.exited;
    const output = program.lastLines.join('\n');
    t.equal(code, 0, line, { output });
    const expected = line.includes(' nodes ') ? ['nameserver', 'broker', 'scheduler'] : [printedBy(line)!];
    for (const text of expected) t.ok(output.includes(text), text, { output });
  }
  for (const program of running.reverse()) t.equal((await program.stop()).code, 0, program.name);
});
