/**
 * `npm run e2e -- windows [PART...] [test/PATH...] [--keep FOLDER]` runs the README's commands with Node.js for Windows,
 * in Wine and in a copy of the working tree. Without arguments it runs all parts. Paths select files of the quick suite.
 * With --keep, Wine and the copy stay in FOLDER, so that the next run builds only what has changed.
 */
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { root } from '../../support/programs.js';
import { copyClone } from './clone.js';
import { runQuickSuite } from './quick-suite.js';
import { nodeVersion, Wine } from './wine.js';

const parts = new Map<string, (wine: Wine, tests: readonly string[]) => Promise<boolean>>([
  // The dependencies are only unpacked. `npm rebuild` writes their commands and runs their install scripts.
  ['build', async (wine) => (await wine.run('npm rebuild')) && wine.run('npm install')],
  ['example', runExample],
  ['demo', (wine) => wine.run('npm run demo')],
  ['bench', (wine) => wine.run('npm run bench -- jobs --seconds 5')],
  ['test', runQuickSuite],
]);

async function runExample(wine: Wine): Promise<boolean> {
  rmSync(join(wine.clone, 'taskd-data-app'), { recursive: true, force: true });
  // Unlike the npm scripts, the example doesn't build what has changed.
  return (await wine.run('npm run prepare')) && wine.run('node examples/app.mjs', { until: 'welcome, Ada' });
}

function readArguments(): { names: string[]; tests: string[]; keep: string | undefined } {
  const { values, positionals } = parseArgs({ allowPositionals: true, options: { keep: { type: 'string' } } });
  const tests = positionals.filter((word) => !parts.has(word));
  const wrong = tests.find((path) => !/^(\.\/)?test\/[\w./-]*$/.test(path) || !existsSync(join(root, path)));
  if (wrong !== undefined)
    throw new Error(`"${wrong}" is no part and no test: give ${[...parts.keys()].join(', ')}, or a path in test/`);
  const isChosen = (name: string): boolean =>
    positionals.length === 0 || positionals.includes(name) || (name === 'test' && tests.length > 0);
  const keep = values.keep === undefined ? undefined : resolve(process.env['INIT_CWD'] ?? '.', values.keep);
  if (`${keep}/`.startsWith(`${root}/`))
    throw new Error(`${keep} is in the working tree, which is copied there: give --keep a folder outside it`);
  return { names: [...parts.keys()].filter(isChosen), tests, keep };
}

async function main(signal: AbortSignal): Promise<boolean> {
  const { names, tests, keep } = readArguments();
  const folder = keep ?? mkdtempSync(join(tmpdir(), 'taskd-windows-'));
  try {
    process.stdout.write(`Preparing Wine with Node.js ${nodeVersion} for Windows in ${folder}\n`);
    const wine = new Wine(folder, signal);
    await wine.install();
    await copyClone(wine.clone);
    let summary = '';
    let hasPassed = true;
    for (const name of names) {
      process.stdout.write(`\n== ${name}\n`);
      const beganMs = performance.now();
      const isOk = await parts.get(name)!(wine, tests);
      hasPassed &&= isOk;
      summary += `${isOk ? 'ok  ' : 'FAIL'} ${name} (${Math.round((performance.now() - beganMs) / 1_000)} s)\n`;
    }
    process.stdout.write(`\n${summary}`);
    return hasPassed;
  } finally {
    if (keep === undefined) rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

const interruption = new AbortController();
for (const name of ['SIGINT', 'SIGTERM']) process.on(name, () => interruption.abort(new Error(`stopped by ${name}`)));
try {
  process.exitCode = (await main(interruption.signal)) ? 0 : 1;
} catch (error) {
  process.stderr.write(`e2e: ${(error as Error).message}\n`);
  process.exitCode = interruption.signal.aborted ? 1 : 2;
}
