/**
 * Follows docs/tutorial.md: writes each block that begins with a file name, runs each command of the `console` blocks,
 * and compares its output with the page. The package is linked, not installed, and the server listens on loopback.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { delimiter, dirname, join } from 'node:path';
import { freePort, Program, root } from '../../scripts/support/programs.js';
import t from '../support/tap.js';
import { makeProject } from '../support/typescript-project.js';

const page = readFileSync(join(root, 'docs', 'tutorial.md'), 'utf8');

/** Matches the output that the page shows, in which `…` stands for any text. */
function patternOf(shown: string): RegExp {
  const parts = shown.trim().split('…');
  return new RegExp(`^${parts.map((part) => part.replace(/[$()*+.?[\\\]^{|}]/g, '\\$&')).join('.*')}$`, 's');
}

t.test('the tutorial works as written', async (t) => {
  const { folder, remove } = makeProject();
  const running: Program[] = [];
  const stopAll = async (): Promise<void> => {
    for (const program of running.splice(0).reverse()) t.equal((await program.stop()).code, 0, program.name);
  };
  t.teardown(async () => {
    for (const program of running) await program.stop('SIGKILL');
    remove();
  });
  const programs = join(folder, 'node_modules');
  symlinkSync(join(root, 'bin', 'taskctl.cjs'), join(programs, 'taskctl'));
  symlinkSync(join(root, 'node_modules', 'typescript', 'bin', 'tsc'), join(programs, 'tsc'));
  const PATH = [programs, dirname(process.execPath), process.env['PATH']].join(delimiter);
  const inFolder = ['sh', '-c', 'cd "$0" && exec "$@"', folder];
  const address = `127.0.0.1:${await freePort()}`;
  let operator: Record<string, string> = { TASKD_SERVER: address };
  let worker = operator;
  let output = '';

  /** Starts a program that keeps running, and waits for the line that the page shows. */
  async function start(script: string, argv: string[], environment: typeof operator, shown: string): Promise<void> {
    const program = new Program(script, script, argv, environment, inFolder);
    running.push(program);
    await program.waitFor(shown, (line) => patternOf(shown).test(line) || undefined);
  }

  async function follow(command: string, shown: string): Promise<void> {
    if (command.startsWith('taskd ')) {
      await stopAll();
      const isDeployed = command.includes('--listen');
      const argv = command.replace('0.0.0.0:7400', `${address} --security on`).split(' ').slice(1);
      // Without TASKD_SERVER, taskctl takes its address and token from the data folder.
      if (isDeployed) operator = { TASKD_DATA: 'deployed' };
      const settings = isDeployed ? operator : { TASKD_LISTEN: address };
      await start(join(root, 'bin', 'taskd.cjs'), argv, { ...settings, TASKD_ADMIN_PORT: '0' }, shown);
    } else if (command === "export TASKD_SERVER='taskd://…'") worker = { TASKD_SERVER: output };
    else if (command === 'node worker.mjs') await start('worker.mjs', [], worker, shown);
    else {
      const env = { PATH, ...(command.startsWith('taskctl ') ? operator : worker) };
      const ended = spawnSync('sh', ['-c', command], { cwd: folder, env, encoding: 'utf8' });
      output = ended.stdout.trim();
      t.match(output, patternOf(shown), command, { stderr: ended.stderr });
      t.equal(ended.status, shown.includes('state      DEAD') ? 7 : 0);
    }
  }

  for (const [, language, text] of page.matchAll(/^```(\w+)\n(.*?)^```/gms)) {
    if (language === 'console') {
      for (const [, command, shown] of text!.matchAll(/^\$ (.*)\n((?:[^$].*\n)*)/gm)) await follow(command!, shown!);
    } else if (language !== 'sh') writeFileSync(join(folder, /^(?:\/\/|#) (\S+)\n/.exec(text!)![1]!), text!);
  }
  await stopAll();
});
