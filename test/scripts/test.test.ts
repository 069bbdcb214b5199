/** Tests scripts/test.cjs, on which every other result depends. */
import { Clone } from '../support/clone.js';
import t, { type Test } from '../support/tap.js';

/** A clone with these tests, already built. */
function cloneWith(t: Test, tests: Record<string, string>): Clone {
  const clone = new Clone(t, ['package.json', 'scripts/test.cjs', 'scripts/test-process.cjs', 'build/test/support']);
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
  t.match(run(), { code: 0, out: /^ok +test\/a .*\n\n2 passed, 0 failed\n$/ });
  t.match(run('test/a/one.test.ts'), { code: 0, out: /\n1 passed, 0 failed\n$/ });
  t.match(run('--long'), { code: 0, out: /skipped: refused: needs root\n\n1 passed, 0 failed, 1 skipped\n$/ });
  t.match(run('test/b'), { code: 2, err: /test\/b does not exist: name a folder/ });
});
