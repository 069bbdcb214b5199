/**
 * `npm run e2e -- budgets [brokers | kafka] [--rounds N]`: runs the load and the checkers of the simulated world `budgets`
 * with real processes, on three brokers and on three Kafka nodes. Each round kills a Node.js worker, the Python worker, the
 * owner of a shard and the leader of its log with SIGKILL, while the apps are split and merged. Default: 3 rounds on each.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { silentLogger } from '../../../src/base/logger.js';
import { TaskdClient } from '../../../src/client/client.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { failAfter } from '../../../src/runtime/waiting.js';
import { brokenRules, countsOf } from '../../../test/sim/budgets/check.js';
import { Load, LoadState, loadParts } from '../../../test/sim/budgets/load.js';
import { Notes } from '../../../test/sim/budgets/notes.js';
import { python, withPackage } from '../../cache/python.js';
import { Program } from '../../support/programs.js';
import { kafkaProblem } from '../kafka/local-kafka.js';
import { say } from '../kafka/part.js';
import { type Cluster, startBrokers, startOnKafka } from './clusters.js';
import { fileWitness, readNotes } from './file-witness.js';
import { PythonWorker } from './python-worker.js';

/** The time before the first kill, and between two kills. */
const calmMs = 8_000;
const restMs = 2_500;
const settleMs = 600_000;
/** See test/sim/budgets/throttle-rules.ts. All processes share the machine's cores. */
const recallMs = 500;
const shownMax = 10;

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: { rounds: { type: 'string', default: '3' } },
});
const rounds = Number(values.rounds);
const starters = new Map([
  ['brokers', startBrokers],
  ['kafka', startOnKafka],
]);
const chosen = positionals.length > 0 ? positionals : [...starters.keys()];

function findProblem(): string | undefined {
  if (!chosen.every((name) => starters.has(name))) return 'give brokers, kafka, or no name for both';
  if (!Number.isInteger(rounds) || rounds < 1) return '--rounds must be a whole number above 0';
  return chosen.includes('kafka') ? kafkaProblem() : undefined;
}

/** Runs the load under kills, until all its runs have ended. */
async function runLoad(cluster: Cluster, file: string): Promise<void> {
  const { servers } = cluster;
  const runtime = nodeRuntime(silentLogger);
  const client = new TaskdClient({ servers, runtime });
  const witness = fileWitness(file, 'client');
  const state = new LoadState(loadParts, ['pay', 'python']);
  const pythonWorker = new PythonWorker(await withPackage(python), cluster.http, file);
  const workers: Program[] = [];
  const startWorker = async (i: number): Promise<void> => {
    await workers[i]?.stop('SIGKILL');
    workers[i] = new Program('worker', join(import.meta.dirname, 'budgets-worker.js'), [servers, file, `worker-${i}`]);
    await workers[i].waitFor('it had its sessions', (line) => line === 'started' || undefined);
  };
  const kill = async (): Promise<void> => {
    await sleep(calmMs);
    witness.note({ type: 'faults', areOn: true });
    for (let round = 1; round <= rounds; round++) {
      const app = round % 3 === 0 ? 'turns' : 'calls';
      for (const strike of [
        () => startWorker(round % 2),
        () => pythonWorker.restart(),
        () => cluster.killOwner(app),
        () => cluster.killLeader(app),
      ]) {
        await strike();
        await sleep(restMs);
      }
      say(`round ${round}: killed two workers, the owner of ${app} and its leader; ${state.tasks} submissions so far`);
    }
    state.isClosing = true;
  };
  try {
    await Promise.all([startWorker(0), startWorker(1), pythonWorker.restart()]);
    const load = new Load(client, runtime, witness, state).run();
    const late = (): Error => new Error(`no end within ${settleMs} ms after the last kill: waits for ${state.awaited}`);
    await Promise.all([load, kill().then(() => failAfter(runtime.clock, settleMs, load, late))]);
  } finally {
    await Promise.all([...workers.map((worker) => worker.stop('SIGKILL')), pythonWorker.kill()]);
    await client.close();
  }
}

/** Keeps the folder with the notes if a rule is broken. */
async function isRight(name: string): Promise<boolean> {
  say(`\n${name}`);
  const folder = mkdtempSync(join(tmpdir(), 'taskd-e2e-budgets-'));
  const file = join(folder, 'notes.jsonl');
  const cluster = await starters.get(name)!(folder);
  await runLoad(cluster, file).finally(() => cluster.stop());
  const notes = new Notes(readNotes(file));
  const counts = Object.entries(countsOf(notes));
  const broken = [...brokenRules(notes, { areClocksRight: true, recallMs })];
  say(counts.map(([what, count]) => `${count} ${what}`).join(', '));
  for (const rule of broken.slice(0, shownMax)) say(`WRONG ${rule}`);
  say(broken.length === 0 ? 'No rule is broken.' : `${broken.length} broken rules; the notes are in ${file}`);
  if (broken.length === 0) rmSync(folder, { recursive: true, force: true });
  return broken.length === 0;
}

const problem = findProblem();
if (problem !== undefined) {
  process.stderr.write(`e2e budgets: ${problem}\n`);
  process.exit(2);
}
let hasFailed = false;
for (const name of chosen) hasFailed = !(await isRight(name)) || hasFailed;
process.exit(hasFailed ? 1 : 0);
