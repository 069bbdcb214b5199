/** Runs `npm test` in Wine, and tells taskd's failures from those that Wine causes. */
import { existsSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { judge } from './verdict.js';
import type { Wine } from './wine.js';
import { type WineFault, wineFaults } from './wine-faults.js';

const suiteMsMax = 2 * 3_600_000;

async function provenFaults(wine: Wine): Promise<WineFault[]> {
  const proven: WineFault[] = [];
  for (const fault of wineFaults) {
    const imports = "import fs from 'node:fs'; import net from 'node:net'; import { once } from 'node:events';";
    const program = `${imports} process.chdir(fs.mkdtempSync('C:/proof-'));
      process.exit((await (async () => { ${fault.proof} })()) ? 0 : 1);`;
    writeFileSync(join(wine.drive, 'proof.mjs'), program);
    if (await wine.run('node C:/proof.mjs')) proven.push(fault);
  }
  return proven;
}

export async function runQuickSuite(wine: Wine, tests: readonly string[]): Promise<boolean> {
  const results = join(wine.drive, 'results.json');
  rmSync(results, { force: true });
  await wine.run(['npm test -- --save-results C:/results.json', ...tests].join(' '), {
    environment: { NODE_OPTIONS: '--import=file:///C:/workarounds.mjs' },
    timeoutMs: suiteMsMax,
  });
  if (!existsSync(results)) return false;
  const { isOk, text } = judge(JSON.parse(readFileSync(results, 'utf8')), await provenFaults(wine));
  process.stdout.write(`\n${text}\n`);
  return isOk;
}
