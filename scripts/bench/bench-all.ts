/**
 * Runs the benchmarks that compare taskd with other systems, and writes docs/internals/benchmarks.md. It takes about an
 * hour, and needs a machine that does nothing else. The page is written after each section. A section that fails
 * keeps its earlier figures.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism, cpus, totalmem } from 'node:os';
import { join } from 'node:path';
import { root } from '../support/programs.js';
import { renewedPage } from './benchmarks-page.js';
import { roundsOf, type Section, sections } from './benchmarks-sections.js';
import type { BenchArguments, BenchResult } from './contract.js';
import { inOwnProcess, medianOfRounds } from './rounds.js';

const commandMsMax = 300_000;

async function measureRound({ title, commands }: Section): Promise<BenchResult> {
  const round = { name: title, metrics: {}, config: {} };
  for (const [prefix, command] of Object.entries(commands)) {
    process.stdout.write(`npm run bench -- ${command}\n`);
    const result = await inOwnProcess(command.split(' '), commandMsMax);
    for (const part of ['metrics', 'config'] as const) {
      for (const [name, value] of Object.entries(result[part])) Object.assign(round[part], { [prefix + name]: value });
    }
  }
  return round;
}

function machine(): string {
  const cores = `${availableParallelism()} cores (${cpus()[0]?.model.trim() ?? process.arch})`;
  return `${cores}, ${Math.round(totalmem() / 2 ** 30)} GiB of memory, Node ${process.versions.node}`;
}

export async function run(args: BenchArguments): Promise<BenchResult> {
  const out = String(args['out'] ?? join(root, 'docs', 'internals', 'benchmarks.md'));
  const only = new RegExp(String(args['only'] ?? ''), 'i');
  const chosen = sections.filter(({ title }) => only.test(title));
  if (chosen.length === 0) throw new Error(`--only matches none of: ${sections.map(({ title }) => title).join('; ')}`);
  const beganMs = performance.now();
  const failed: string[] = [];
  for (const section of chosen) {
    try {
      const result = await medianOfRounds(roundsOf(section), () => measureRound(section));
      process.stdout.write(`${JSON.stringify(result)}\n`);
      const page = existsSync(out) ? readFileSync(out, 'utf8') : '';
      const day = new Date().toISOString().slice(0, 10);
      writeFileSync(out, renewedPage(page, section, result, { machine: machine(), day }));
    } catch (error) {
      process.stderr.write(`bench: the section "${section.title}" failed: ${(error as Error).message}\n`);
      failed.push(section.title);
    }
  }
  if (failed.length > 0) throw new Error(`some sections failed: repeat them with --only '^(${failed.join('|')})$'`);
  return { name: 'all', metrics: { minutes: (performance.now() - beganMs) / 60_000 }, config: { out } };
}
