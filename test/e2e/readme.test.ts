import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { freePort, Program, root, runProgram, startTaskd } from '../../scripts/programs.js';
import { TaskdClient } from '../../src/client/client.js';
import t from '../support/tap.js';
import { makeProject } from '../support/typescript-project.js';

const read = (path: string): string => readFileSync(join(root, path), 'utf8');

t.test('the code in README.md matches examples/ and is short', async (t) => {
  const code = read('examples/app.mjs');
  t.ok(read('README.md').includes(`\`\`\`js\n${code}\`\`\``));
  const lines = code.trim().split('\n').length;
  t.ok(lines <= 23, `${lines} lines`);
});

t.test("the README's example keeps its data through a kill, and standalone opens its folder", async (t) => {
  const { folder, remove } = makeProject();
  t.teardown(remove);
  const [port, adminPort, data] = [await freePort(), await freePort(), join(folder, 'example')];
  const script = join(folder, 'app.mjs');
  const code = read('examples/app.mjs');
  const options = JSON.stringify({ data, port, adminPort });
  writeFileSync(script, code.replace(/(?<=startServer\().*(?=\))/, options));
  for (const signal of ['SIGKILL', 'SIGTERM'] as const) {
    const app = new Program('app.mjs', script, [], {});
    t.teardown(() => app.stop('SIGKILL'));
    t.equal(await app.waitFor('the run ended', (line) => line), 'SUCCEEDED welcome, Ada');
    if (signal === 'SIGKILL') {
      const environment = { TASKD_SERVER: `127.0.0.1:${port}` };
      t.match((await runProgram('taskctl', ['jobs', 'ls', 'hello'], { environment })).out, 'nightly');
      t.match(await (await fetch(`http://127.0.0.1:${adminPort}/api/v1/apps`)).text(), '"hello"');
    }
    t.has(await app.stop(signal), { signal });
  }
  const { program, listen } = await startTaskd(['standalone', '--data', data, '--port', '0', '--admin-port', '0']);
  const client = new TaskdClient({ servers: [listen] });
  t.teardown(async () => {
    await client.close();
    await program.stop('SIGKILL');
  });
  const greetings = (await client.runs.list('hello')).filter(({ job, state }) => job === '' && state === 'SUCCEEDED');
  t.equal(greetings.length, 2);
});

t.test('the code in docs/guide/consuming.md matches examples/', async (t) => {
  t.ok(read('docs/guide/consuming.md').includes(`\`\`\`js\n${read('examples/consumer.mjs')}\`\`\``));
});

t.test('the code in docs/guide/extending.md matches examples/', async (t) => {
  for (const name of readdirSync(join(root, 'examples', 'extending')).filter((each) => each !== 'check.mjs')) {
    t.ok(read('docs/guide/extending.md').includes(`\`\`\`js\n${read(`examples/extending/${name}`)}\`\`\``), name);
  }
});
