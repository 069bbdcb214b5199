/** Packs this repository and runs npm in other projects, as a user would. */
import { readdirSync } from 'node:fs';
import { run } from '../../scripts/package/tools.js';
import { root } from '../../scripts/support/programs.js';

export function npm(cwd: string, ...args: string[]): Promise<string> {
  return run(cwd, 'npm', ...args);
}

/** Returns the name of the packed file in `folder`. The test command has built the package. */
export async function pack(folder: string): Promise<string> {
  await npm(root, 'pack', '--ignore-scripts', '--loglevel=error', '--pack-destination', folder);
  return readdirSync(folder).find((name) => name.endsWith('.tgz'))!;
}
