/**
 * `npm run bench -- budgets [--waiting N] [--runs N]`: what runs that wait for a budget cost other runs. Each case has a new
 * server, and one process that is its client and worker.
 *
 * - `others.*`: the rate of `--runs` runs without a budget, with no waiting run and with `--waiting` runs behind an
 *   exhausted budget. All have the same app and processor. Goal: a ratio of at least 0.85.
 * - `start.*`: the server's CPU time for each start through a budget, while a tenth of `--waiting` runs or all of them wait
 *   for that budget. They belong to 100 keys. Goal: a ratio of about 1.
 *
 * Defaults: 100,000 waiting runs, and 200,000 others.
 */
import { TaskdClient } from '../../src/client/client.js';
import { manyRunsMax } from '../../src/client/jobs/submit-many.js';
import { Worker } from '../../src/worker/worker.js';
import { startTaskd } from '../programs.js';
import type { BenchArguments, BenchResult } from './bench.js';
import { treeCpuUs } from './cpu-time.js';
import { inFolder } from './load-program.js';

const app = 'bench';
const keys = 100;
/** The runs without a budget that are unfinished at one time, and the budget's concurrency. */
const inFlight = 500;

interface Rig {
  readonly client: TaskdClient;
  readonly serverPid: number;
  /** Starts a worker that calls `work` for each run. */
  startWorker(work: () => void): Promise<void>;
}

function withRig<T>(use: (rig: Rig) => Promise<T>): Promise<T> {
  return inFolder(async (folder) => {
    const { listen, program } = await startTaskd(['standalone', '--data', folder, '--port', '0', '--admin-port', '0']);
    const client = new TaskdClient({ servers: listen });
    let worker: Worker | undefined;
    const startWorker = (work: () => void): Promise<void> =>
      (worker = new Worker({ servers: listen, app, slots: inFlight, processors: { work } })).start();
    try {
      return await use({ client, serverPid: program.pid, startWorker });
    } finally {
      await worker?.stop();
      await client.close();
      await program.stop('SIGKILL');
    }
  });
}

const limited = (n: number) => ({ processor: 'work', key: `tenant-${n % keys}`, uses: { api: 1 + (n % 3) } });

async function submitLimited(client: TaskdClient, runs: number): Promise<void> {
  for (let from = 0; from < runs; from += manyRunsMax) {
    const part = Array.from({ length: Math.min(manyRunsMax, runs - from) }, (_, i) => limited(from + i));
    for (const outcome of await client.runs.submitMany(app, part))
      if (outcome.status === 'rejected') throw outcome.reason;
  }
}

function othersPerSec(waiting: number, runs: number): Promise<number> {
  return withRig(async ({ client, startWorker }) => {
    await client.budgets.put(app, 'api', { rate: { count: 3, perMs: 3_600_000 } });
    await startWorker(() => {});
    await client.runs.result((await client.runs.submit(app, { processor: 'work', uses: { api: 3 } })).id);
    await submitLimited(client, waiting);
    const execute = async (count: number): Promise<void> => {
      let left = count;
      const loop = async (): Promise<void> => {
        while (left-- > 0) await client.runs.result((await client.runs.submit(app, { processor: 'work' })).id);
      };
      await Promise.all(Array.from({ length: inFlight }, loop));
    };
    // The warm-up is long, because the case with waiting runs has already warmed up the submissions.
    await execute(runs / 2);
    const beganMs = performance.now();
    await execute(runs);
    const perSec = (1_000 * runs) / (performance.now() - beganMs);
    const budget = await client.budgets.get(app, 'api');
    if (budget.waiting !== waiting) throw new Error(`${budget.waiting} runs wait instead of ${waiting}`);
    return perSec;
  });
}

/** Each start submits a new run, so that the backlog keeps its size. The first `starts` are the warm-up. */
function cpuUsPerStart(waiting: number, starts: number): Promise<number> {
  return withRig(async ({ client, serverPid, startWorker }) => {
    await client.budgets.put(app, 'api', { concurrency: inFlight });
    await submitLimited(client, waiting);
    return new Promise((resolve, reject) => {
      let started = 0;
      let beganUs = 0;
      startWorker(() => {
        if (++started === starts) beganUs = treeCpuUs(serverPid);
        if (started === 2 * starts) resolve((treeCpuUs(serverPid) - beganUs) / starts);
        if (started < 2 * starts) client.runs.submit(app, limited(started)).catch(reject);
      }).catch(reject);
    });
  });
}

export async function run(args: BenchArguments): Promise<BenchResult> {
  const [waiting, runs] = [Number(args['waiting'] ?? 100_000), Number(args['runs'] ?? 200_000)];
  if (![waiting, runs].every((count) => count > 0 && count % 10 === 0))
    throw new Error('--waiting and --runs must be multiples of 10 above 0');
  const [alone, beside] = [await othersPerSec(0, runs), await othersPerSec(waiting, runs)];
  const [few, many] = [await cpuUsPerStart(waiting / 10, runs / 2), await cpuUsPerStart(waiting, runs / 2)];
  const metrics = {
    'others.alonePerSec': alone,
    'others.besideWaitingPerSec': beside,
    'others.ratio': beside / alone,
    'start.tenthWaitingCpuUs': few,
    'start.allWaitingCpuUs': many,
    'start.ratio': many / few,
  };
  return { name: 'budgets', metrics, config: { waiting, runs } };
}
