import { spawnSync } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root } from '../../scripts/support/programs.js';

/**
 * Creates a project in which this package, zod and Node's types are installed. Call `remove` when it is no longer needed.
 */
export function makeProject(): { readonly folder: string; remove(): void } {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-project-'));
  const modules = join(folder, 'node_modules');
  mkdirSync(join(modules, '@types'), { recursive: true });
  symlinkSync(root, join(modules, 'taskd'), 'junction');
  for (const name of ['@types/node', 'undici-types', 'zod'])
    symlinkSync(join(root, 'node_modules', name), join(modules, name), 'junction');
  return { folder, remove: () => rmSync(folder, { recursive: true, force: true }) };
}

/** Type-checks files of a project. Returns the compiler's messages, or an empty text if there is no error. */
export function typeCheck(folder: string, files: readonly string[], options: object = {}): string {
  const compilerOptions = {
    ...{ target: 'ES2025', module: 'NodeNext', strict: true, skipLibCheck: false, types: ['node'] },
    ...{ noEmit: true, preserveSymlinks: true, ...options },
  };
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify({ compilerOptions, files }));
  const compiler = join(root, 'node_modules', 'typescript', 'bin', 'tsc');
  const { status, stdout, stderr } = spawnSync(process.execPath, [compiler, '-p', folder], { encoding: 'utf8' });
  return status === 0 ? '' : `${stdout}${stderr}` || `the compiler ended with ${status}`;
}
