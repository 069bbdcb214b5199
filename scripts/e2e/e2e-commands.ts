/**
 * Runs commands with random ends, and kills their worker meanwhile.
 *   npm run e2e -- commands [--runs 1000] [--seed 1]
 * Checks the end of each run, that no two attempts of a run overlap, and that no process is left. Exits with 1 if not.
 */
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as delay } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { SeededRandom } from '../../src/runtime/seeded-random.js';
import { processesWith, startCommandWorker } from '../support/command-worker.js';
import { withServer } from '../support/temporary-server.js';

const { values } = parseArgs({
  options: { runs: { type: 'string', default: '1000' }, seed: { type: 'string', default: '1' } },
});
const random = new SeededRandom(Number(values.seed));
const app = `commands-${process.pid}`;
const mark = `RUN_APP=${app}`;
const runsPerKill = 80;
/** SIGKILL follows SIGTERM after 5 s. A lost run may start elsewhere after 9 s. */
const survivalMsMax = 8_000;

/** All processes of an attempt inherit its lock, so a second attempt notices any process of the first. */
const script = `#!/bin/sh
exec 9>"$RUN_ID.lock"
flock -n 9 || echo "$RUN_ID" >>overlaps
echo "$RUN_ID" >>starts
echo "this is $RUN_ID"
case $1 in
  exit) sleep "$3" & sleep "$3"; wait; exit "$2" ;;
  crash) sleep "$3"; kill -KILL $$ ;;
  hang) (sleep 600 & sleep 600) & timeout 600 sleep 600 ;;
  deaf) trap '' TERM; sleep 600 & sleep 600 ;;
  leave) sleep 600 & ;;
esac
`;

interface Plan {
  readonly kind: string;
  readonly code: number;
  readonly attemptsMax: number;
  readonly state: string;
  readonly error: RegExp | undefined;
}

function randomPlan(): Plan {
  const pick = random.unit();
  const common = { code: 0, attemptsMax: 1 + random.below(2) };
  if (pick < 0.4) return { ...common, kind: 'exit', state: 'SUCCEEDED', error: undefined };
  const code = 1 + random.below(255);
  if (pick < 0.7) return { ...common, kind: 'exit', code, state: 'DEAD', error: new RegExp(`exited with ${code}\n`) };
  if (pick < 0.78) return { ...common, kind: 'crash', state: 'DEAD', error: /was killed by SIGKILL/ };
  if (pick < 0.9) return { ...common, kind: 'hang', state: 'TIMED_OUT', error: /time is over/ };
  if (pick < 0.95) return { ...common, kind: 'deaf', state: 'TIMED_OUT', error: /time is over.*got SIGKILL/ };
  return { ...common, kind: 'leave', state: 'DEAD', error: /exited with 0, but sleep \(\d+\) still ran/ };
}

const folder = mkdtempSync(join(tmpdir(), 'taskd-commands-'));
const linesOf = (name: string): string[] => readFileSync(join(folder, name), 'utf8').split('\n').slice(0, -1);
writeFileSync(join(folder, 'job.sh'), script, { mode: 0o755 });
for (const name of ['starts', 'overlaps']) writeFileSync(join(folder, name), '');
const problems: string[] = [];

await withServer(async ({ servers, client }) => {
  const startWorker = () => startCommandWorker(servers, app, ['--allow-exec', folder, '--slots', '48']);
  let worker = await startWorker();
  const plans = Array.from({ length: Number(values.runs) }, randomPlan);
  const runs = await Promise.all(
    plans.map(({ kind, code, attemptsMax, state }) =>
      client.runs.submit(app, {
        processor: 'exec',
        arguments: { command: 'job.sh', args: [kind, code, random.unit().toFixed(2)], cwd: folder },
        retry: { attemptsMax, delaysMs: [100] },
        timeoutMs: state === 'TIMED_OUT' ? 2_000 : 60_000,
      }),
    ),
  );
  const checks: Promise<void>[] = [];
  let interrupted = 0;
  for (let kills = 1; kills * runsPerKill < plans.length; kills++) {
    while (new Set(linesOf('starts')).size < kills * runsPerKill) await delay(20 + random.below(400));
    worker.process.kill('SIGKILL');
    const before = processesWith(mark);
    interrupted += before.length;
    checks.push(
      delay(survivalMsMax).then(() => {
        const left = processesWith(mark).filter((pid) => before.includes(pid));
        if (left.length > 0) problems.push(`the processes ${left.join(', ')} outlived kill ${kills}`);
      }),
    );
    await once(worker.process, 'exit');
    worker = await startWorker();
  }
  const counts = new Map<string, number>();
  for (const [index, { id }] of runs.entries()) {
    const { state, error, value, lost } = await client.runs.result(id);
    const plan = plans[index]!;
    const starts = linesOf('starts').filter((each) => each === id).length;
    const isLost = state === 'DEAD' && lost === (plan.attemptsMax === 1 ? 1 : 6) && /lease was lost/.test(error);
    const isPlanned =
      plan.error?.test(error) ?? (value as { stdout?: string } | undefined)?.stdout === `this is ${id}\n`;
    if (!isLost && (state !== plan.state || !isPlanned)) problems.push(`${id} (${plan.kind}) is ${state}: ${error}`);
    if (starts > (plan.attemptsMax === 1 ? 1 : plan.attemptsMax + lost)) problems.push(`${id} started ${starts} times`);
    const end = isLost ? 'lost with their worker' : state;
    counts.set(end, (counts.get(end) ?? 0) + 1);
  }
  await Promise.all(checks);
  for (const pid of processesWith(mark)) problems.push(`the process ${pid} is left`);
  for (const id of linesOf('overlaps')) problems.push(`two attempts of ${id} overlapped`);
  await worker.stop();
  const ends = [...counts].map(([end, count]) => `${count} ${end}`).join(', ');
  process.stdout.write(`${runs.length} runs, ${linesOf('starts').length} starts: ${ends}\n`);
  process.stdout.write(`${checks.length} times kill -9 of the worker, with ${interrupted} processes running\n`);
}).finally(() => {
  for (const pid of processesWith(mark)) process.kill(pid, 'SIGKILL');
  rmSync(folder, { recursive: true, force: true });
});
process.stdout.write(
  problems.length === 0 ? 'each end is right, and no process is left\n' : `${problems.join('\n')}\n`,
);
process.exitCode = problems.length === 0 ? 0 : 1;
