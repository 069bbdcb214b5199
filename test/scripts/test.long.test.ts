/** Tests scripts/test.cjs, on which every other result depends. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { Clone } from '../support/clone.js';
import { needsLinux } from '../support/systems.js';
import t, { type Test } from '../support/tap.js';

/** A clone with these tests, already built. */
function cloneWith(t: Test, tests: Record<string, string>): Clone {
  const runner = ['test', 'test-jobs', 'test-process'].map((name) => `scripts/${name}.cjs`);
  const clone = new Clone(t, ['package.json', ...runner, 'build/test/support']);
  clone.write('test/times.json', '{}');
  for (const [name, body] of Object.entries(tests)) {
    clone.write(`test/${name}.test.ts`, '');
    clone.write(`build/test/${name}.test.js`, `import t from '../support/tap.js'; ${body}`);
  }
  return clone;
}

const passing = "t.test('good', async (t) => t.pass());";

t.test(
  'a failed assertion, a crash, an early end, a late test and a file without tests all fail the run',
  async (t) => {
    const clone = cloneWith(t, {
      'good/a': passing,
      'unequal/a': "t.test('bad', async (t) => t.equal(1, 2));",
      'crash/a': `${passing} throw new Error('while loading');`,
      'exit/a': `await ${passing} process.exit(0);`,
      'exit/b': passing,
      'stuck/a': `await ${passing} await new Promise(() => {});`,
      'late/a': `${passing} process.once('beforeExit', () => { ${passing} });`,
      'empty/a': '',
    });
    const { code, out } = clone.node('scripts/test.cjs');
    t.equal(code, 1);
    t.strictSame(out.match(/(?<=^FAIL test\/)\w+/gm)?.sort(), ['crash', 'empty', 'exit', 'late', 'stuck', 'unequal']);
    t.match(out, /not ok: bad > should be equal/);
    t.match(out, /while loading/);
    t.match(out, /\n\d+ passed, 6 failed\n$/);
  },
);

t.test('paths and --long select the files, and a built file without a source does not run', async (t) => {
  const clone = cloneWith(t, {
    'a/one': `t.teardown(() => {}); await ${passing}`,
    // tap is idle while this file loads.
    'a/two': `import { execFile } from 'node:child_process';
      await new Promise((ended) => execFile(process.execPath, ['-e', ''], ended)); ${passing}`,
    'a/slow.long': `${passing} t.test('refused', { skip: 'needs root' }, async () => {});`,
  });
  clone.write('build/test/a/deleted.test.js', 'process.exit(1);');
  const run = (...argv: string[]) => clone.node('scripts/test.cjs', ...argv);
  t.match(run(), {
    code: 0,
    out: /^ok +test\/a .*\n\nThe slowest files:\n( +[\d.]+ s {2}test\/a\/(one|two).*\n){2}\n2 passed, 0 failed\n$/,
  });
  t.match(run('test/a/one.test.ts'), { code: 0, out: /\n1 passed, 0 failed\n$/ });
  t.match(run('--long'), {
    code: 0,
    out: /skipped: refused: needs root\n\nSkipped files: 0 wholly and 1 partly, of 1\n\n1 passed, 0 failed, 1 skipped\n$/,
  });
  t.match(run('test/b'), { code: 2, err: /test\/b does not exist: name a folder/ });
});

t.test(
  'a test that needs Linux runs there, and is counted as skipped with --as-macos',
  needsLinux('imitates macOS'),
  async (t) => {
    const needing = (system: string): string => `import { needs${system} } from '../support/systems.js';
    t.test('special', needs${system}('a reason'), async (t) => t.pass());`;
    const clone = cloneWith(t, {
      'a/part': needing('Linux') + passing,
      'a/posix': needing('Posix'),
      'a/whole': needing('Linux'),
    });
    const run = (...argv: string[]) => clone.node('scripts/test.cjs', ...argv);
    t.match(run(), { code: 0, out: /\n4 passed, 0 failed\n$/ });
    t.match(run('--as-macos'), {
      code: 0,
      out: /special: needs Linux: a reason\n.*1 wholly and 1 partly, of 3\n\n2 passed, 0 failed, 2 skipped\n$/s,
    });
    t.equal(run('--as-macos', 'test/a/whole.test.ts').code, 0);
  },
);

t.test('only the quick suite draws fewer cases', async (t) => {
  const drawing = `import { cases } from '../support/cases.js'; import fc from '../support/seeded-check.js';
    for (let seed = 0; seed < cases(20); seed++) t.pass();
    await fc.assert(fc.property(fc.nat(), () => t.pass()), { numRuns: 300 });`;
  const clone = cloneWith(t, { 'a/one': drawing, 'a/two.long': drawing });
  t.match(clone.node('scripts/test.cjs').out, /\n32 passed/);
  t.match(clone.node('scripts/test.cjs', '--all').out, /\n640 passed/);
});

t.test('the slowest files start first, and --save-times renews their times', async (t) => {
  const clone = cloneWith(t, {
    'a/one': `t.test('slow', async (t) => { await 0; performance.now = () => 1e9; t.pass(); });`,
    'b/one': passing,
    'b/other.long': passing,
  });
  const before = { 'test/b/one.test.ts': 5, 'test/b/other.long.test.ts': 7, 'test/deleted.test.ts': 9 };
  clone.write('test/times.json', JSON.stringify(before));
  const { out } = clone.node('scripts/test.cjs', '--jobs', '1', '--save-times');
  t.match(out, /^ok +test\/b.*\nok +test\/a.*\n\nThe slowest files:\n.*test\/a/);
  const saved = JSON.parse(readFileSync(join(clone.folder, 'test/times.json'), 'utf8'));
  t.ok(saved['test/a/one.test.ts'] > 900_000, "the time includes the file's tests");
  t.same([saved['test/b/other.long.test.ts'], saved['test/deleted.test.ts']], [7, undefined]);
});
