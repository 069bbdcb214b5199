import { readFileSync } from 'node:fs';
import { dirname, join, sep } from 'node:path';
import { root } from '../../scripts/support/programs.js';
import t from '../support/tap.js';

/** The built files that an entry point imports, directly or not. */
function loadedBy(entry: string): string[] {
  const found = new Set([join(root, entry)]);
  for (const path of found) {
    for (const [, name] of readFileSync(path, 'utf8').matchAll(
      /(?:\bfrom |^import |\bimport\()['"](\.[^'"]+\.js)['"]/gm,
    ))
      found.add(join(dirname(path), name!));
  }
  return [...found];
}

t.test("only taskd/testing loads the scheduler's code", async (t) => {
  const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
  const loadsScheduler = (name: string): boolean =>
    loadedBy(exports[name].import.default).some((path) => path.includes(`${sep}roles${sep}scheduler${sep}`));
  const entries = Object.keys(exports).filter((name) => exports[name].import !== undefined);
  t.strictSame(entries.filter(loadsScheduler), ['./testing']);
});
