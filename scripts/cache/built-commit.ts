import { execFileSync, execSync, spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { root } from '../support/programs.js';
import { cached } from './cached.js';

/** Returns the folder of a built clone. `base` is such a folder, or a commit of this repository, which is built once. */
export async function builtClone(base: string): Promise<string> {
  if (base !== '' && existsSync(join(base, 'build', 'src', 'client', 'client.js'))) return resolve(base);
  const argv = ['rev-parse', '--verify', '--quiet', '--end-of-options', `${base}^{commit}`];
  const commit = spawnSync('git', argv, { cwd: root, encoding: 'utf8' }).stdout?.trim();
  if (!commit) {
    throw new Error(
      `--base is ${JSON.stringify(base)}: give a commit of this repository, or the folder of a built clone`,
    );
  }
  return cached('build', [commit], async (cwd) => {
    process.stderr.write(`building ${commit.slice(0, 8)} in ${cwd}\n`);
    execFileSync('git', ['clone', '--quiet', '--shared', '--no-checkout', root, cwd]);
    execFileSync('git', ['checkout', '--quiet', commit], { cwd });
    // Its script "prepare" builds the package.
    execSync('npm ci --include=dev --loglevel=error', { cwd, stdio: ['ignore', 2, 2] });
  });
}
