/**
 * Runs the commands of the README's section on the three roles, after its example, in a network namespace and with a
 * shorter load. A command must print the text that its comment quotes.
 */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Program, root, whenReady } from '../../scripts/support/programs.js';
import { ownNetwork } from '../support/own-network.js';
import t from '../support/tap.js';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');
const skip = spawnSync('unshare', ['--map-root-user', '--net', 'true']).status !== 0 && 'namespaces are refused here';

t.test("the README's three processes serve a client, and its load generator works", { skip }, async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-readme-'));
  const started: Program[] = [];
  t.teardown(async () => {
    for (const program of started) await program.stop('SIGKILL');
    rmSync(folder, { recursive: true, force: true });
  });

  const section = /^## Three roles.*?^## /ms.exec(read('README.md'))![0];
  const launcher = [...(await ownNetwork(t)), 'sh', '-c', 'cd "$0" && exec "$@"', folder];
  // Leave out the script's first command, which would rebuild the code that other tests are running.
  const bench = (JSON.parse(read('package.json')) as { scripts: { bench: string } }).scripts.bench
    .split(' && ')
    .at(-1)!;

  function start(line: string): Program {
    const [node, script, ...argv] = line
      .replace(/ +#.*/, '')
      .replace('npm run bench --', bench)
      .replace(/--seconds \d+/, '--seconds 1')
      .split(/ +/);
    t.equal(node, 'node', line);
    const program = new Program(line, join(root, script!), argv, {}, launcher);
    started.push(program);
    return program;
  }
  const printedBy = (line: string): string | undefined => /# prints "(.*?)"/.exec(line)?.[1];

  const [lasting, ending] = [...section.matchAll(/^```sh\n(.*?)\n```/gms)].map(([, text]) => text!.split('\n'));
  const example = start('node examples/app.mjs');
  await example.waitFor('it greeted', (printed) => printed === 'welcome, Ada' || undefined);
  await example.stop();
  const running = lasting!.map(start);
  await Promise.all(
    running.map((program) =>
      program.name.includes('--role=')
        ? whenReady(program)
        : program.waitFor('it worked', (printed) => printed === printedBy(program.name) || undefined),
    ),
  );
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
