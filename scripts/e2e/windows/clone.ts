/** Copies the working tree, with the dependencies that npm chooses for Windows. */
import { cpSync, existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { cached } from '../../cache/cached.js';
import { installOptions, run } from '../../package/tools.js';
import { root } from '../../support/programs.js';

/** Linux's npm downloads them, because the programs in Wine have no network. */
function dependencies(): Promise<string> {
  return cached('windows-dependencies', [readFileSync(join(root, 'package-lock.json'), 'utf8')], (folder) => {
    for (const name of ['package.json', 'package-lock.json', '.npmrc']) cpSync(join(root, name), join(folder, name));
    return run(folder, 'npm', 'ci', '--os=win32', '--cpu=x64', '--include=dev', '--no-bin-links', ...installOptions);
  });
}

/** If `clone` has an earlier copy, this keeps its build, and its dependencies unless they have changed. */
export async function copyClone(clone: string): Promise<void> {
  const note = `${clone}.json`;
  const earlier = existsSync(note) ? JSON.parse(readFileSync(note, 'utf8')) : { files: [] };
  for (const file of earlier.files) rmSync(join(clone, file), { force: true });
  const listed = await run(root, 'git', 'ls-files', '-z', '--cached', '--others', '--exclude-standard');
  const files = listed.split('\0').filter((file) => file !== '' && existsSync(join(root, file)));
  for (const file of files) cpSync(join(root, file), join(clone, file));

  const installed = await dependencies();
  if (installed !== earlier.installed) {
    rmSync(join(clone, 'node_modules'), { recursive: true, force: true });
    await run(clone, 'cp', '-a', join(installed, 'node_modules'), '.');
  }
  // The build would install again if this file were older than package-lock.json.
  await run(clone, 'touch', 'node_modules/.package-lock.json');
  writeFileSync(note, JSON.stringify({ files, installed }));
}
