/** `npm run e2e -- toolchains [NAME...]` packs taskd, installs it, and tries these toolchains, or all. */
import { deepStrictEqual } from 'node:assert';
import { mkdtempSync, readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { taskd } from '../../package/products.js';
import { createProject, toolchains, tryToolchain } from './toolchains.js';

const known = Object.keys(toolchains);
const names = process.argv.length > 2 ? process.argv.slice(2) : known;
const unknown = names.find((name) => !known.includes(name));
if (unknown !== undefined) {
  process.stderr.write(`e2e: there is no toolchain "${unknown}": give some of ${known.join(', ')}\n`);
  process.exit(2);
}

const folder = mkdtempSync(join(tmpdir(), 'taskd-toolchains-'));
try {
  await taskd.build(folder, folder);
  await createProject(folder, join(folder, readdirSync(folder)[0]!));
  for (const name of names) {
    try {
      const { seen, expected } = await tryToolchain(name, folder);
      deepStrictEqual(seen, expected);
      process.stdout.write(`ok   ${name}\n`);
    } catch (error) {
      process.stdout.write(`FAIL ${name}: ${(error as Error).message}\n`);
      process.exitCode = 1;
    }
  }
} finally {
  rmSync(folder, { recursive: true, force: true });
}
