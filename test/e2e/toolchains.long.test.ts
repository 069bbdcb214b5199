import { cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { createProject, nativeProgram, tryToolchain } from '../../scripts/e2e/toolchains/toolchains.js';
import { run } from '../../scripts/package/tools.js';
import { root } from '../../scripts/support/programs.js';
import { temporaryFolder } from '../support/broker-node.js';
import t from '../support/tap.js';

t.jobs = 2;

for (const name of ['bun', 'bun-compiled', 'deno', 'esbuild-esm', 'esbuild-cjs']) {
  t.test(`${name}: TLS, a flow, the watchdog and a drain work, and the program ends`, async (t) => {
    const folder = temporaryFolder(t);
    await createProject(folder);
    const { seen, expected } = await tryToolchain(name, folder);
    t.strictSame(seen, expected);
  });
}

t.test("deno: a server's thread gets the message that arrives while its code loads", async (t) => {
  const folder = temporaryFolder(t);
  const main = 'programs/server-thread/main.js';
  cpSync(join(root, 'build/src', main), join(folder, main));
  mkdirSync(join(folder, 'base'));
  const files = {
    'package.json': '{ "type": "module" }',
    'base/setting-names.js': 'export function nameSettingsAsOptions() {}',
    // Real time: the loading must outlast a turn of the event loop.
    'programs/server-thread/thread-server.js': `await new Promise((resolve) => setTimeout(resolve, 5));
      export class ThreadServer { constructor(_, send) { this.received = send; } }`,
    'parent.js': `import { Worker } from 'node:worker_threads';
      const thread = new Worker(new URL('${main}', import.meta.url));
      thread.on('message', (echo) => (console.log(echo), process.exit())).postMessage('start');`,
  };
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text);
  const place = { cwd: folder, variables: { DENO_NO_UPDATE_CHECK: '1' } };
  t.equal(await run(place, await nativeProgram('deno'), 'run', '-A', 'parent.js'), 'start\n');
});
