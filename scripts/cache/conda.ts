/** Installs programs from conda-forge into the cache, with micromamba. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { run } from '../package/tools.js';
import { cached } from './cached.js';

function create(folder: string, ...argv: string[]): Promise<string> {
  const channel = ['--override-channels', '-c', 'conda-forge'];
  return run(folder, 'micromamba', 'create', '-y', '--no-pyc', '-p', join(folder, 'env'), ...channel, ...argv);
}

/** The newest version of a package within a range such as `=3.10`. Asks conda-forge at most once a day. */
export async function newestVersion(name: string, range = ''): Promise<string> {
  const today = new Date().toISOString().slice(0, 10);
  const folder = await cached(`${name}-version`, [range, today], async (folder) => {
    const plan = JSON.parse(await create(folder, '--dry-run', '--json', name + range));
    const packages: { name: string; version: string }[] = plan.actions.LINK;
    writeFileSync(join(folder, 'version'), packages.find((each) => each.name === name)!.version);
  });
  return readFileSync(join(folder, 'version'), 'utf8');
}

/** Installs the newest version of a package within `range`, and returns the path of one of its programs. */
export async function condaProgram(program: string, name: string, range = ''): Promise<string> {
  const version = await newestVersion(name, range);
  const folder = await cached(name, [version], (folder) => create(folder, '-q', `${name}==${version}`));
  return join(folder, 'env', 'bin', program);
}
