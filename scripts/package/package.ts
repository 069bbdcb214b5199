/**
 * Builds the files of a release, and checks each. It publishes nothing.
 *   npm run package [-- NAME…]
 * A file that has passed is in build/packages/NAME/. Each has its own folder, because npm and helm choose the same name.
 */
import { chmodSync, copyFileSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join, relative } from 'node:path';
import { thrownMessage } from '../../src/base/thrown.js';
import { version } from '../../src/base/version.js';
import { root } from '../support/programs.js';
import { chart, client, make, server, taskd, wheel } from './products.js';

const products = new Map(Object.entries({ taskd, client, wheel, server, chart }));
const names = process.argv.length > 2 ? process.argv.slice(2) : [...products.keys()];
const unknown = names.find((name) => !products.has(name));
if (unknown !== undefined) {
  process.stderr.write(
    `there is no package "${unknown}": give some of ${[...products.keys()].join(', ')}, or none for all\n`,
  );
  process.exit(2);
}

for (const name of names) {
  const out = join(root, 'build', 'packages', name);
  rmSync(out, { recursive: true, force: true });
  const folder = mkdtempSync(join(tmpdir(), 'taskd-package-'));
  try {
    const { file, seen } = await make(products.get(name)!, folder);
    // Python spells the suffix of a prerelease differently, so compare only the three numbers.
    const [built, wanted] = [basename(file), version].map((text) => /\d+\.\d+\.\d+/.exec(text)?.[0]);
    if (built !== wanted) throw new Error(`its version is ${built}, but package.json has ${wanted}: make them equal`);
    const target = join(out, basename(file));
    mkdirSync(out, { recursive: true });
    copyFileSync(file, target);
    // pip makes the wheel readable only for its owner.
    chmodSync(target, 0o644);
    process.stdout.write(`${relative(root, target)}: ${seen}\n`);
  } catch (error) {
    process.stderr.write(`${name} failed: ${thrownMessage(error)}\n`);
    process.exitCode = 1;
  } finally {
    rmSync(folder, { recursive: true, force: true, maxRetries: 10 });
  }
}
