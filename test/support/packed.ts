/** Packs this repository and runs npm in other projects, as a user would. */
import { execFile } from 'node:child_process';
import { readdirSync } from 'node:fs';
import { root } from '../../scripts/programs.js';

/** The variables of the npm that runs this test would point another npm at this repository. */
const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !/^npm_config_.*prefix$/.test(name)));

export function npm(cwd: string, ...args: string[]): Promise<string> {
  return new Promise((resolve, reject) =>
    execFile('npm', args, { cwd, env: { ...env, NO_COLOR: '1' } }, (error, stdout, stderr) =>
      error === null ? resolve(stdout) : reject(new Error(`npm ${args.join(' ')} failed:\n${stdout}${stderr}`)),
    ),
  );
}

/** Returns the name of the packed file in `folder`. The test command has built the package. */
export async function pack(folder: string): Promise<string> {
  await npm(root, 'pack', '--ignore-scripts', '--loglevel=error', '--pack-destination', folder);
  return readdirSync(folder).find((name) => name.endsWith('.tgz'))!;
}
