/**
 * Installs taskd in an empty project, like a user does, and runs the first job and each kind of server there.
 *   node build/scripts/try-install.js PACKAGE [options of npm install]
 * PACKAGE is an argument of `npm install`: the file created by `npm pack`, or the URL of a git repository.
 */
import { spawnSync } from 'node:child_process';
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { npmCommand } from './support/npm.js';
import { freePort, Program, startTaskd } from './support/programs.js';

const project = mkdtempSync(join(tmpdir(), 'taskd-install-'));
const programs: Program[] = [];

/** Installs the package, and starts a server, a worker and a client. Returns the output of the job's program. */
async function firstJob(): Promise<string> {
  writeFileSync(join(project, 'package.json'), '{ "private": true }\n');
  const [npm, ...first] = npmCommand();
  const { status } = spawnSync(npm, [...first, 'install', '--no-audit', '--no-fund', ...process.argv.slice(2)], {
    cwd: project,
    stdio: ['ignore', 'inherit', 'inherit'],
  });
  if (status !== 0) throw new Error(`npm install ended with ${status}`);

  const argv = ['standalone', '--data', join(project, 'data'), '--port', '0', '--admin-port', '0'];
  // On Windows, npm puts shell scripts into .bin instead of links.
  const command = process.platform === 'win32' ? 'taskd/bin/taskd.cjs' : '.bin/taskd';
  const server = await startTaskd(argv, {}, join(project, 'node_modules', command));
  programs.push(server.program);
  const example = (name: string): Program => {
    const script = join(project, name);
    copyFileSync(join(project, 'node_modules', 'taskd', 'examples', name), script);
    const program = new Program(name, script, [], { TASKD_SERVER: server.listen });
    programs.push(program);
    return program;
  };
  await example('worker.mjs').waitFor('it worked', (line) => (line === 'working' ? true : undefined));
  return example('job.mjs').waitFor('the run ended', (line) => line);
}

/** Runs a program in the project, and returns its first line. */
function firstLine(name: string, code: string): Promise<string> {
  writeFileSync(join(project, name), code);
  const program = new Program(name, join(project, name), [], {});
  programs.push(program);
  return program.waitFor('it printed a line', (line) => line);
}

/** The example of the README, with a folder in the project and free ports. */
async function oneProcess(): Promise<string> {
  const options = { data: join(project, 'embedded'), port: await freePort(), adminPort: await freePort() };
  const code = readFileSync(join(project, 'node_modules', 'taskd', 'examples', 'app.mjs'), 'utf8');
  return firstLine('app.mjs', code.replace(/(?<=startServer\().*(?=\))/, JSON.stringify(options)));
}

const byRequire = `
const { startServer } = require('taskd/server');
const { startTestServer } = require('taskd/testing');
(async () => {
  await (await startServer({ data: __dirname + '/required' })).close();
  const { advance, close } = await startTestServer();
  await advance(3_600_000);
  await close();
  console.log('SUCCEEDED by require');
})();
`;

try {
  for (const result of [await firstJob(), await oneProcess(), await firstLine('required.cjs', byRequire)]) {
    process.stdout.write(`${result}\n`);
    if (!/^(SUCCEEDED|welcome, Ada$)/.test(result)) process.exitCode = 1;
  }
} catch (error) {
  process.stderr.write(`${error instanceof Error ? error.message : String(error)}\n`);
  process.exitCode = 1;
} finally {
  await Promise.all(programs.map((program) => program.stop('SIGKILL')));
  rmSync(project, { recursive: true, force: true, maxRetries: 10 });
}
