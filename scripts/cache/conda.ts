/** Installs programs from conda-forge into the cache, with micromamba. */
import { randomUUID } from 'node:crypto';
import { readFileSync, renameSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../package/tools.js';
import { cached } from './cached.js';

const dayMs = 86_400_000;

function create(folder: string, ...argv: string[]): Promise<string> {
  const channel = ['--override-channels', '-c', 'conda-forge'];
  return run(folder, 'micromamba', 'create', '-y', '--no-pyc', '-p', join(folder, 'env'), ...channel, ...argv);
}

async function askVersion(folder: string, name: string): Promise<void> {
  const plan = JSON.parse(await create(folder, '--dry-run', '--json', name));
  const packages: { name: string; version: string }[] = plan.actions.LINK;
  const own = join(folder, randomUUID());
  writeFileSync(own, packages.find((each) => each.name === name)!.version);
  renameSync(own, join(folder, 'version'));
}

/** The newest version of a package. Asks conda-forge once a day, if it can be reached. */
async function newestVersion(name: string): Promise<string> {
  const folder = await cached(`${name}-version`, [], (folder) => askVersion(folder, name));
  const file = join(folder, 'version');
  if (Date.now() - statSync(file).mtimeMs > dayMs) {
    await askVersion(folder, name).catch((error: Error) =>
      process.stderr.write(`taskd: using the last known version of ${name}: ${error.message}\n`),
    );
  }
  return readFileSync(file, 'utf8');
}

/** Installs the newest version of a package, and returns the path of one of its programs. */
export async function condaProgram(program: string, name: string): Promise<string> {
  const version = await newestVersion(name);
  const folder = await cached(name, [version], (folder) => create(folder, '-q', `${name}==${version}`));
  return join(folder, 'env', 'bin', program);
}
