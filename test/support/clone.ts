import { spawnSync } from 'node:child_process';
import { cpSync, mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { root } from '../../scripts/support/programs.js';
import type { Test } from './tap.js';

/** A copy of some files of the repository, in a folder with a space in its name. It shares node_modules. */
export class Clone {
  readonly folder: string = mkdtempSync(join(tmpdir(), 'taskd clone '));

  constructor(t: Test, paths: readonly string[]) {
    t.teardown(() => rmSync(this.folder, { recursive: true, force: true }));
    const filter = (path: string): boolean => !/[\\/](generated|node_modules|jars)$/.test(path);
    for (const path of paths) cpSync(join(root, path), join(this.folder, path), { recursive: true, filter });
    symlinkSync(join(root, 'node_modules'), join(this.folder, 'node_modules'), 'junction');
  }

  write(path: string, text: string): void {
    mkdirSync(dirname(join(this.folder, path)), { recursive: true });
    writeFileSync(join(this.folder, path), text);
  }

  /** Runs Node.js with an empty environment. Without PATH, a script that starts another program by its name fails. */
  node(...argv: string[]): { code: number | null; out: string; err: string } {
    const options = { cwd: this.folder, env: { PATH: '' }, encoding: 'utf8' } as const;
    const { status, stdout, stderr } = spawnSync(process.execPath, argv, options);
    return { code: status, out: stdout, err: stderr };
  }
}
