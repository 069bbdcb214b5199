/**
 * Shows that the simulations detect missing safety rules. Each mutant removes one rule from a copy of build/; the
 * simulation of its subject must then fail.
 *   npm run mutants                     all mutants
 *   npm run mutants -- --only REGEXP    those whose name matches, for example '^delay:'; if repeated, all must match
 *   npm run mutants -- --seeds N        N seeds for each mutant; 0 only checks the code that the mutants replace
 * Prints the first seed that detects each mutant, and the failure. Exits with 1 if no seed detects a mutant that should
 * be detected, or if the code to replace does not occur exactly once in its file.
 */

import { type SpawnSyncReturns, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { performance } from 'node:perf_hooks';
import { parseArgs } from 'node:util';
import { transformSync } from 'esbuild';
import { adoptionMutants } from './adoption.js';
import { artifactMutants } from './artifacts.js';
import { badWorkersMutants } from './bad-workers.js';
import {
  batchMutants,
  budgetMutants,
  orderMutants,
  outputMutants,
  savedBudgetMutants,
  throttleMutants,
  turnMutants,
} from './budgets.js';
import { checkpointMutants, cleanerMutants } from './cleaner.js';
import { clockMutants, suspensionMutants } from './clocks.js';
import { consumeMutants, silenceMutants, slowReleaseMutants } from './consume.js';
import { deadlineMutants, rareDeadlineMutants } from './deadlines.js';
import { debounceMutants } from './debounce.js';
import { delayMutants } from './delay.js';
import { detachedMutants } from './detached.js';
import { erasureMutants } from './erasure.js';
import { foldersMutants } from './folders.js';
import { fullDiskMutants } from './full-disk.js';
import { fullMemoryMutants } from './full-memory.js';
import { groupsMutants } from './groups.js';
import { historyMutants } from './history.js';
import { indexerMutants } from './indexers.js';
import { jobsMutants } from './jobs.js';
import { keepMutants } from './keep.js';
import { lingeringMutants } from './lingering.js';
import { logMutants } from './log.js';
import type { Mutant, MutantList } from './mutant.js';
import { pauseMutants } from './pauses.js';
import { rarePaymentMutants } from './payments.js';
import { policiesMutants } from './policies.js';
import { producerMutants } from './producer.js';
import { raftMutants } from './raft.js';
import { registryMutants } from './registry.js';
import { repairMutants } from './repair.js';
import { growthMutants, leadersMutants, replicasMutants } from './replicas.js';
import { restoreMutants } from './restore.js';
import { schedulerCoreMutants } from './scheduler-core.js';
import { schedulerOutagesMutants } from './scheduler-outages.js';
import { simulations, togetherWorldMutants } from './simulations.js';
import { splitMutants } from './split.js';
import { standstillMutants } from './standstill.js';
import { stepsMutants } from './steps.js';
import { stopsMutants } from './stops.js';
import { takeoverMutants } from './takeover.js';
import { topicsMutants } from './topics.js';
import { sparedUndoingMutants, summaryMutants } from './whole-work.js';
import { wipeMutants } from './wipe.js';

const lists: readonly MutantList[] = [
  jobsMutants,
  groupsMutants,
  delayMutants,
  logMutants,
  restoreMutants,
  consumeMutants,
  silenceMutants,
  slowReleaseMutants,
  producerMutants,
  keepMutants,
  topicsMutants,
  foldersMutants,
  artifactMutants,
  wipeMutants,
  historyMutants,
  ...indexerMutants,
  erasureMutants,
  sparedUndoingMutants,
  summaryMutants,
  registryMutants,
  schedulerCoreMutants,
  schedulerOutagesMutants,
  detachedMutants,
  stopsMutants,
  takeoverMutants,
  splitMutants,
  lingeringMutants,
  pauseMutants,
  debounceMutants,
  deadlineMutants,
  rareDeadlineMutants,
  orderMutants,
  budgetMutants,
  savedBudgetMutants,
  turnMutants,
  throttleMutants,
  batchMutants,
  outputMutants,
  stepsMutants,
  ...togetherWorldMutants,
  rarePaymentMutants,
  policiesMutants,
  badWorkersMutants,
  adoptionMutants,
  checkpointMutants,
  cleanerMutants,
  ...standstillMutants,
  fullDiskMutants,
  fullMemoryMutants,
  repairMutants,
  clockMutants,
  suspensionMutants,
  raftMutants,
  replicasMutants,
  leadersMutants,
  growthMutants,
];

const root = resolve(import.meta.dirname, '../../..');

/** A mutant with the settings of its list. */
interface Listed extends Mutant {
  readonly simulation: string;
  readonly seeds: number;
}

function fail(message: string): never {
  process.stderr.write(`mutants: ${message}\n`);
  process.exit(2);
}

function chosenMutants(): readonly Listed[] {
  const { values } = parseArgs({
    options: { only: { type: 'string', multiple: true, default: [] }, seeds: { type: 'string' } },
  });
  if (values.seeds !== undefined && !/^\d+$/.test(values.seeds)) fail(`--seeds is "${values.seeds}": give a number`);
  const patterns = values.only.map((pattern) => new RegExp(pattern));
  const all = lists.flatMap(({ subject, simulation, seeds, mutants }) =>
    mutants.map((mutant) => ({
      ...mutant,
      name: `${subject}: ${mutant.name}`,
      simulation,
      seeds: Number(values.seeds ?? mutant.seeds ?? seeds),
    })),
  );
  const chosen = all.filter(({ name }) => patterns.every((pattern) => pattern.test(name)));
  for (const { name, simulation } of chosen)
    if (!simulations.has(simulation)) fail(`${name}: there is no simulation "${simulation}"`);
  if (chosen.length === 0) fail(`no name matches; they begin with ${lists.map((list) => list.subject).join(', ')}`);
  return chosen;
}

/** The changed files of a mutant, by path. Undefined if a text to replace isn't there exactly once, or breaks the syntax. */
function changedFiles(copy: string, { name, edits }: Listed): ReadonlyMap<string, string> | undefined {
  const files = new Map<string, string>();
  for (const [file, find, replace] of edits) {
    const path = join(copy, 'build/src', file);
    const text = files.get(path) ?? (existsSync(path) ? readFileSync(path, 'utf8') : '');
    const places = text.split(find).length - 1;
    if (places !== 1) {
      process.stdout.write(`${name}: OUTDATED: build/src/${file} has this ${places} times, not once:\n${find}\n`);
      return undefined;
    }
    files.set(
      path,
      text.replace(find, () => replace),
    );
  }
  try {
    for (const text of files.values()) transformSync(text);
  } catch (error) {
    process.stdout.write(`${name}: OUTDATED: the changed code is not valid: ${(error as Error).message}\n`);
    return undefined;
  }
  return files;
}

/** Runs the simulation of a mutant in the copy. */
function simulate(
  copy: string,
  { simulation, seeds }: Listed,
  files: ReadonlyMap<string, string>,
): SpawnSyncReturns<string> {
  const originals = new Map([...files.keys()].map((path) => [path, readFileSync(path)]));
  for (const [path, text] of files) writeFileSync(path, text);
  const script = join(copy, 'build/scripts/mutants/try-seeds.js');
  const result = spawnSync(process.execPath, [script, simulation, String(seeds)], {
    encoding: 'utf8',
    // A mutant can make the simulation run forever.
    timeout: (300 + seeds) * 1_000,
  });
  for (const [path, text] of originals) writeFileSync(path, text);
  return result;
}

/** Tries one mutant and prints the result. Returns false if a seed should have failed and none did. */
function isAsExpected(copy: string, mutant: Listed, files: ReadonlyMap<string, string>): boolean {
  const { name, seeds, coveredBy } = mutant;
  const startMs = performance.now();
  const { status, signal, stdout, stderr } = simulate(copy, mutant, files);
  const time = `in ${((performance.now() - startMs) / 1_000).toFixed(0)} s`;
  const isCovered = status === 0 && coveredBy !== undefined;
  let result = `SURVIVED ${seeds} seeds ${time}`;
  if (status === 3) result = `caught ${time} by seed ${stdout}`;
  else if (isCovered) result = `survived ${seeds} seeds ${time}, as expected: ${coveredBy}`;
  else if (signal !== null) result = `NOT CAUGHT: stopped by ${signal} ${time}`;
  else if (status !== 0) result = `NOT CAUGHT: the simulation broke: ${/^.*Error.*$/m.exec(stderr)?.[0] ?? stderr}`;
  process.stdout.write(`${name}: ${result}\n`);
  return status === 3 || isCovered;
}

const chosen = chosenMutants();
const copy = mkdtempSync(join(tmpdir(), 'taskd-mutants-'));
let outdated = 0;
let uncaught = 0;
try {
  cpSync(join(root, 'build'), join(copy, 'build'), { recursive: true });
  cpSync(join(root, 'package.json'), join(copy, 'package.json'));
  symlinkSync(join(root, 'node_modules'), join(copy, 'node_modules'));
  const changes = chosen.map((mutant) => ({ mutant, files: changedFiles(copy, mutant) }));
  for (const { mutant, files } of changes) {
    if (files === undefined) outdated++;
    else if (mutant.seeds > 0 && !isAsExpected(copy, mutant, files)) uncaught++;
  }
} finally {
  rmSync(copy, { recursive: true, force: true });
}
process.stdout.write(`${chosen.length} mutants, ${uncaught} not caught, ${outdated} outdated\n`);
if (uncaught + outdated > 0) process.exitCode = 1;
