/** The entry points of the package, which are a bundle. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { dirname, join } from 'node:path';
import { root } from '../../scripts/support/programs.js';
import t from '../support/tap.js';

const { exports } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8'));
const entries = Object.keys(exports).filter((name) => exports[name].import !== undefined);
const fileOf = (entry: string): string => exports[entry].import.default;

/** The texts of these files and of those that they import, directly or not. */
function loadedBy(...files: string[]): string[] {
  const found = new Set(files.map((file) => join(root, file)));
  const texts: string[] = [];
  for (const path of found) {
    texts.push(readFileSync(path, 'utf8'));
    for (const [, name] of texts.at(-1)!.matchAll(/(?:\bfrom |^import |\bimport\()"(\.[^"]+\.js)"/gm))
      found.add(join(dirname(path), name!));
  }
  return texts;
}

const modulesIn = (text: string): string[] => [...new Set(text.match(/(?<=^\/\/ build\/src\/).*/gm))];

t.test("only taskd/testing loads the scheduler's code", async (t) => {
  const loadsScheduler = (entry: string): boolean =>
    loadedBy(fileOf(entry))
      .flatMap(modulesIn)
      .some((path) => path.startsWith('roles/scheduler/'));
  t.strictSame(entries.filter(loadsScheduler), ['./testing']);
});

t.test("the entry points and a processor's host have one copy of each module", async (t) => {
  const host = 'build/bundle/worker/processors/processor-host.js';
  const modules = loadedBy(host, ...entries.map(fileOf)).flatMap(modulesIn);
  t.ok(modules.includes('base/errors.js'));
  t.strictSame(
    modules.filter((path, i) => modules.indexOf(path) !== i),
    [],
  );
});

t.test('a client and a worker load few files, and no package', async (t) => {
  const texts = loadedBy(fileOf('./client'), fileOf('./worker'));
  t.ok(texts.length <= 30, `${texts.length} files`);
  t.equal(texts.join('\n').match(/^(?:import|\}) (?:.*from )?"(?!\.|node:).*/gm), null);
});

t.test('import and require give the same classes and functions, under their own names', async (t) => {
  for (const entry of entries) {
    const name = `taskd${entry.slice(1)}`;
    const required = createRequire(import.meta.url)(name);
    for (const [key, value] of Object.entries(await import(name))) {
      t.equal(required[key], value, key);
      if (typeof value === 'function') t.equal(value.name, key);
    }
  }
});

t.test('a stack trace names the function, and with source maps its file', async (t) => {
  const code = "import { Worker } from 'taskd/worker'; try { new Worker({}); } catch (e) { console.log(e.stack); }";
  const stack = (...flags: string[]): string =>
    execFileSync(process.execPath, [...flags, '--input-type=module', '-e', code], { cwd: root, encoding: 'utf8' });
  t.match(stack(), /^ +at new Worker \(/m);
  t.match(stack('--enable-source-maps'), /^ +at .*Worker \(.*src.worker.worker\.ts:\d+/m);
});
