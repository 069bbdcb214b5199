/**
 * `npm run e2e -- kafka [--only PART]`: checks taskd on three real Kafka nodes, with replication factor 3. Exits with 1
 * if anything is wrong. The parts are `kills`, `pause`, `minority` and `move`; each is described in its own file.
 *   --kills N    kills of the owner, and of the leader; default 10 each
 *   --pauses N   pauses at each of the two levels; default 3
 *   --size S     share of 100,000 jobs and 1,000,000 pending runs to move; default 1
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { loadavg, tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { KafkaView } from './kafka-view.js';
import { checkKills } from './kills.js';
import { kafkaProblem, LocalKafka } from './local-kafka.js';
import { checkMinority } from './minority.js';
import { checkMove } from './move.js';
import { Part, say } from './part.js';
import { checkPausedLeader } from './paused-leader.js';
import { checkPausedOwner } from './paused-owner.js';

const { values } = parseArgs({
  options: {
    only: { type: 'string' },
    kills: { type: 'string', default: '10' },
    pauses: { type: 'string', default: '3' },
    size: { type: 'string', default: '1' },
  },
});
const [kills, pauses, size] = [Number(values.kills), Number(values.pauses), Number(values.size)];

const checks: Readonly<Record<string, (part: Part) => Promise<void>>> = {
  kills: (part) => checkKills(part, kills),
  pause: async (part) => {
    await checkPausedLeader(part, pauses);
    await checkPausedOwner(part, pauses);
  },
  minority: checkMinority,
  move: (part) => checkMove(part, size),
};
const names = Object.keys(checks);
const chosen = names.filter((name) => name === (values.only ?? name));

function findProblem(): string | undefined {
  if (chosen.length === 0) return `--only must be one of ${names.join(', ')}`;
  if (![kills, pauses].every((count) => Number.isInteger(count) && count > 0)) {
    return '--kills and --pauses must be whole numbers above 0';
  }
  return size >= 0.02 && size <= 10 ? kafkaProblem() : '--size must be between 0.02 and 10';
}

const problem = findProblem();
if (problem !== undefined) {
  process.stderr.write(`e2e kafka: ${problem}\n`);
  process.exit(2);
}

const folder = mkdtempSync(join(tmpdir(), 'taskd-e2e-kafka-'));
let part: Part | undefined;
process.once('exit', () => {
  void part?.stop();
  rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130));

const kafka = await LocalKafka.start({ nodes: 3, isBrief: true });
const view = new KafkaView(kafka);
const wrong: string[] = [];
for (const name of chosen) {
  say(`\n${name}`);
  part = new Part(name, kafka, view, folder);
  const beganMs = performance.now();
  try {
    await view.inSync();
    await checks[name]!(part);
  } catch (error) {
    // Kafka may have stopped or paused nodes now, so the other parts can't run.
    say(`WRONG ${error instanceof Error ? error.stack : error}\n${part.lastOutput}`);
    process.exit(1);
  }
  await part.stop();
  if (!part.isRight) wrong.push(name);
  say(`${name} took ${Math.round((performance.now() - beganMs) / 1_000)} s; load average ${loadavg()[0]!.toFixed(1)}`);
}
say(wrong.length === 0 ? '\nEverything is right.' : `\nSomething is WRONG in: ${wrong.join(', ')}.`);
await kafka.stop();
process.exit(wrong.length === 0 ? 0 : 1);
