import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { runInNewContext } from 'node:vm';
import { root } from '../../scripts/support/programs.js';
import t from '../support/tap.js';

interface Entry {
  import: { default: string };
  require?: { default: string };
}
const manifest = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { exports: Record<string, Entry> };
const require = createRequire(join(root, 'package.json'));

t.test('each entry has the same exports for require, for import, and for an import of the CommonJS file', async (t) => {
  let compared = 0;
  for (const [name, entry] of Object.entries(manifest.exports)) {
    if (entry.require === undefined) continue;
    compared++;
    const modules = await import(pathToFileURL(join(root, entry.import.default)).href);
    const names = Object.keys(modules);
    t.ok(names.length > 0, name);
    const required = require(join(root, entry.require.default));
    const imported = await import(pathToFileURL(join(root, entry.require.default)).href);
    for (const key of names) {
      t.equal(required[key], modules[key], `require of ${name}: ${key}`);
      t.equal(imported[key], modules[key], `import of the CommonJS file of ${name}: ${key}`);
    }
  }
  t.ok(compared >= 4);
});

t.test("an entry loads in a sandbox like Jest's, whose require knows no ES modules", async (t) => {
  const __filename = join(root, manifest.exports['./testing']!.require!.default);
  const module = { exports: {} as typeof import('../../src/worker/testing/run-processor.js') };
  const builtInsOnly = (name: string): unknown => (name.startsWith('node:') ? require(name) : t.fail(`needs ${name}`));
  const globals = { module, require: builtInsOnly, __filename, jest: {} };
  runInNewContext(readFileSync(__filename, 'utf8'), globals);
  const processor = runInNewContext('async (bytes) => new Uint8Array([bytes.length, 255])') as () => unknown;
  const outcome = await module.exports.runProcessor(
    { bytes: true, run: processor },
    runInNewContext('new Uint8Array(3)'),
  );
  t.same(outcome, { outcome: 'succeeded', value: new Uint8Array([3, 255]) }, 'bytes from the sandbox stay bytes');
});
