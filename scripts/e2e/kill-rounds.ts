/**
 * Kills a standalone server with `kill -9` repeatedly while clients submit runs. Then checks that every acknowledged
 * run ended, and that none was started again after it had succeeded.
 */
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { TaskdClient } from '../../src/client/client.js';
import { readStarts } from '../demo/starts.js';
import { Program, root, startTaskd } from '../support/programs.js';

const submitsInFlight = 64;
/** Acknowledged submits between a start of the server and its next kill: `submitsMin` plus a random number. */
const submitsMin = 200;
const submitsSpread = 400;

export interface KillAccount {
  readonly kills: number;
  readonly acknowledged: number;
  /** Submits that were refused or have an unknown outcome. taskd guarantees nothing about them. */
  readonly notAcknowledged: number;
  /** Acknowledged runs that the server reports as SUCCEEDED. */
  readonly succeeded: number;
  readonly starts: number;
  /** Acknowledged runs that did not succeed, or that no worker has started. */
  readonly lost: readonly string[];
  /** Runs that were started after the server had recorded their success. */
  readonly startedAfterSuccess: readonly string[];
  /** Acknowledged runs that are missing from the history or appear in it more than once. */
  readonly notOnceInHistory: readonly string[];
  /** The steps of the chart whose number of successes differs from the history's. */
  readonly wrongInChart: readonly string[];
}

/** `seed` determines the length of each round. `told` is called after each kill. */
export async function killRounds(rounds: number, seed: number, told: (text: string) => void): Promise<KillAccount> {
  const folder = mkdtempSync(join(tmpdir(), 'taskd-kill-'));
  const argv = ['standalone', '--data', join(folder, 'data'), '--admin-port', '0', '--log-format', 'json'];
  let server = await startTaskd([...argv, '--listen', '127.0.0.1:0']);
  const { listen } = server;
  const startsFolder = join(folder, 'starts');
  mkdirSync(startsFolder);
  const script = join(root, 'build', 'scripts', 'demo', 'worker.js');
  const workers = ['w1', 'w2'].map(
    (name) => new Program(name, script, [name, listen, folder, join(startsFolder, name)]),
  );
  const client = new TaskdClient({ servers: [listen] });
  let isOver = false;
  try {
    await Promise.all(workers.map((worker) => worker.waitFor('it worked', (line) => line === 'working' || undefined)));
    const acknowledged: string[] = [];
    let notAcknowledged = 0;
    const whenMore: (() => void)[] = [];
    const load = async (): Promise<void> => {
      while (!isOver) {
        try {
          acknowledged.push(
            (await client.runs.submit('demo', { processor: 'echo', arguments: acknowledged.length })).id,
          );
        } catch {
          notAcknowledged++;
        }
        for (const wake of whenMore.splice(0)) wake();
      }
    };
    const lanes = Array.from({ length: submitsInFlight }, load);
    const reach = async (count: number): Promise<void> => {
      while (acknowledged.length < count) await new Promise<void>((resolve) => whenMore.push(resolve));
    };
    for (let round = 0; round < rounds; round++) {
      seed = (Math.imul(seed, 1_664_525) + 1_013_904_223) >>> 0;
      await reach(acknowledged.length + submitsMin + (seed % submitsSpread));
      // Wait a random time, so that the kill happens before, during or after the writes of the submits in flight.
      await new Promise((resolve) => setTimeout(resolve, (seed >>> 16) % 12));
      await server.program.stop('SIGKILL');
      told(`kill ${round + 1} of ${rounds} after ${acknowledged.length} acknowledged submits`);
      server = await startTaskd([...argv, '--listen', listen]);
    }
    await reach(acknowledged.length + submitsMin);
    isOver = true;
    await Promise.all(lanes);

    const lost: string[] = [];
    const startedAfterSuccess: string[] = [];
    const ends = new Map<string, number>();
    let next = 0;
    const ask = async (): Promise<void> => {
      for (let id = acknowledged[next++]; id !== undefined; id = acknowledged[next++]) {
        const run = await client.runs.result(id, 60_000);
        if (run.state === 'SUCCEEDED') ends.set(id, run.endedMs);
        else lost.push(id);
      }
    };
    await Promise.all(Array.from({ length: submitsInFlight }, ask));
    const starts = readStarts(startsFolder);
    let total = 0;
    for (const [id, endedMs] of ends) {
      const own = starts.get(id) ?? [];
      total += own.length;
      if (own.length === 0) lost.push(id);
      if (own.some((start) => start.wallMs > endedMs)) startedAfterSuccess.push(id);
    }
    const notOnceInHistory = await checkHistory(client, acknowledged);
    await Promise.all(workers.map((worker) => worker.stop()));
    const wrongInChart = await checkChart(client);
    await server.program.stop();
    return {
      kills: rounds,
      acknowledged: acknowledged.length,
      notAcknowledged,
      succeeded: ends.size,
      starts: total,
      lost,
      startedAfterSuccess,
      notOnceInHistory,
      wrongInChart,
    };
  } finally {
    isOver = true;
    await client.close();
    for (const program of [server.program, ...workers]) if (program.isRunning) program.process.kill('SIGKILL');
    rmSync(folder, { recursive: true, force: true });
  }
}

/** Compares the chart with a search. Starts again if the history has grown in the meantime. */
async function checkChart(client: TaskdClient): Promise<string[]> {
  const newest = async (): Promise<string | undefined> => (await client.runs.historyPage({ limit: 1 })).runs[0]?.id;
  const before = await newest();
  const { points, stepMs } = await client.runs.chart({ periodMs: 3_600_000 });
  const counts = points.map(() => 0);
  for await (const { endedMs } of client.runs.history({ states: ['SUCCEEDED'], sinceMs: points[0]!.atMs })) {
    counts[Math.floor((endedMs - points[0]!.atMs) / stepMs)]!++;
  }
  if ((await newest()) !== before) return checkChart(client);
  return points.flatMap(({ atMs, succeeded }, i) =>
    (succeeded ?? 0) === counts[i] ? [] : [`${new Date(atMs).toISOString()}: ${succeeded}, not ${counts[i]}`],
  );
}

/** Returns the runs that are not exactly once in the history. Runs that have just ended get some time to arrive there. */
async function checkHistory(client: TaskdClient, ids: readonly string[]): Promise<string[]> {
  let wrong: string[] = [];
  for (let tries = 0; tries < 100; tries++) {
    const counts = new Map<string, number>();
    for await (const { id } of client.runs.history()) counts.set(id, (counts.get(id) ?? 0) + 1);
    wrong = ids.filter((id) => counts.get(id) !== 1);
    if (wrong.length === 0) break;
    await new Promise((resolve) => setTimeout(resolve, 100));
  }
  return wrong;
}
