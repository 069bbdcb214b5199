import { createProject, tryToolchain } from '../../scripts/e2e/toolchains/toolchains.js';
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
