/** Runs the examples of docs/move/bullmq.md against a server. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { Program, root, startTaskd, type Taskd } from '../../scripts/support/programs.js';
import t from '../support/tap.js';
import { makeProject } from '../support/typescript-project.js';

const { folder, remove } = makeProject();
let server: Taskd | undefined;
t.teardown(async () => {
  await server?.program.stop('SIGKILL');
  remove();
});

const page = readFileSync(join(root, 'docs', 'move', 'bullmq.md'), 'utf8');

t.test('each example prints the documented output, and ends', async (t) => {
  server = await startTaskd(['standalone', '--data', join(folder, 'data'), '--port', '0', '--admin-port', '0']);
  const blocks = [...page.matchAll(/^```js\n(.*?)^```/gms)].map(([, text]) => text!);
  const examples = blocks.filter((block) => block.includes("'taskd/client'"));
  t.equal(examples.length, 2);
  for (const example of examples) {
    writeFileSync(join(folder, 'page.mjs'), example);
    const program = new Program('page.mjs', join(folder, 'page.mjs'), [], { TASKD_SERVER: server.listen });
    t.same(await program.exited, { code: 0, signal: null }, program.lastLines.join('\n'));
    t.same(program.lastLines, [/\/\/ prints: (.*)/.exec(example)![1]]);
  }
});
