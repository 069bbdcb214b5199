/** Runs the example of docs/move/bullmq.md against a server, and checks the tests that docs/move/moving.md names. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Program, root, startTaskd, type Taskd } from '../../scripts/programs.js';
import t from '../support/tap.js';
import { makeProject } from '../support/typescript-project.js';

const { folder, remove } = makeProject();
let server: Taskd | undefined;
t.teardown(async () => {
  await server?.program.stop('SIGKILL');
  remove();
});

const read = (name: string): string => readFileSync(join(root, 'docs', 'move', name), 'utf8');
const page = read('moving.md');

t.test('the example prints the documented output, and ends', async (t) => {
  server = await startTaskd(['standalone', '--data', join(folder, 'data'), '--port', '0', '--admin-port', '0']);
  const blocks = [...read('bullmq.md').matchAll(/^```js\n(.*?)^```/gms)].map(([, text]) => text!);
  const example = blocks.find((block) => block.includes("'taskd/client'"))!;
  writeFileSync(join(folder, 'page.mjs'), example);
  const program = new Program('page.mjs', join(folder, 'page.mjs'), [], { TASKD_SERVER: server.listen });
  t.same(await program.exited, { code: 0, signal: null }, program.lastLines.join('\n'));
  t.same(program.lastLines, [/\/\/ prints: (.*)/.exec(example)![1]]);
});

t.test('each feature that taskd has names a test file, and each of these files exists', async (t) => {
  const testsIn = (text: string): string[] => text.match(/test\/[\w/.-]+\.test\.ts/g) ?? [];
  const claims = page.split('\n').filter((line) => /\| \*\*(?:yes|partly)\*\*/.test(line));
  t.ok(claims.length > 30);
  t.same(
    claims.filter((line) => testsIn(line).length === 0),
    [],
  );
  t.same(
    testsIn(page).filter((path) => !existsSync(join(root, path))),
    [],
  );
});
