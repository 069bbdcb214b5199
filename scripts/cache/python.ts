/** Makes virtual environments for clients/python in the cache. */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { run } from '../package/tools.js';
import { root } from '../support/programs.js';
import { cached } from './cached.js';

export const packageFolder: string = join(root, 'clients', 'python');
/** The machine's own interpreter. */
export const python: string = process.env['TASKD_TEST_PYTHON'] ?? 'python3';

const pythonIn = (folder: string): string => join(folder, 'bin', 'python');
const read = (path: string): string => readFileSync(join(packageFolder, path), 'utf8');

function pip(folder: string, ...argv: string[]): Promise<string> {
  return run(packageFolder, pythonIn(folder), '-m', 'pip', '--disable-pip-version-check', ...argv);
}

async function printed(interpreter: string, expression: string): Promise<string> {
  return (await run(root, interpreter, '-c', `import sys, sysconfig; print(${expression})`)).trim();
}

/** Identifies an interpreter in the key of an environment. */
export function identityOf(interpreter: string): Promise<string> {
  return printed(interpreter, 'sys.base_prefix, sys.version');
}

/** The text of a requirements file, and of the files that it includes. */
function requirementsIn(path: string): string {
  return read(path).replace(/^-r (.*)/gm, (_, included) => requirementsIn(join(dirname(path), included)));
}

/**
 * Returns the interpreter of an environment that has the package's dependencies and `requirements`, which are files
 * relative to clients/python. It lacks the package, so a change to that doesn't outdate it.
 */
export async function withDependencies(interpreter: string, requirements: readonly string[]): Promise<string> {
  const inputs = [await identityOf(interpreter), read('pyproject.toml'), ...requirements.map(requirementsIn)];
  const folder = await cached('python-dependencies', inputs, async (folder) => {
    await run(root, interpreter, '-m', 'venv', folder);
    await pip(folder, 'install', '--no-compile', '.', ...requirements.flatMap((path) => ['-r', path]));
    await pip(folder, 'uninstall', '--yes', 'taskd');
  });
  return pythonIn(folder);
}

/** Like `withDependencies`, in a second environment in which pip has installed the package's current code. */
export async function withPackage(interpreter: string, requirements: readonly string[] = []): Promise<string> {
  const dependencies = await withDependencies(interpreter, requirements);
  const sources = readdirSync(join(packageFolder, 'src'), { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile() && !entry.name.endsWith('.pyc'))
    .map((entry) => join(entry.parentPath, entry.name).slice(packageFolder.length))
    .sort();
  const folder = await cached('python-package', [dependencies, ...sources, ...sources.map(read)], async (folder) => {
    await run(root, interpreter, '-m', 'venv', '--without-pip', folder);
    const packagesOf = (each: string): Promise<string> => printed(each, 'sysconfig.get_path("purelib")');
    writeFileSync(join(await packagesOf(pythonIn(folder)), 'dependencies.pth'), await packagesOf(dependencies));
    await pip(folder, 'install', '--no-deps', '.');
  });
  return pythonIn(folder);
}
