/**
 * Measures runs of three durable steps, from the submission to the result. Client and worker share one process, and
 * everything is synced to disk.
 *   --concurrency N       runs in flight; default 256
 *   --seconds S           length of the saturated phase; default 5
 *   --peer restate,dbos   also measures these; DBOS needs PostgreSQL's initdb and postgres
 *   --scale [N]           instead measures one long run, and N runs that sleep for a month; default 100,000
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { TaskdClient } from '../../src/client/client.js';
import { type ProcessorContext, Worker } from '../../src/worker/worker.js';
import { startTaskd, type Taskd } from '../support/programs.js';
import type { BenchArguments, BenchResult } from './bench.js';
import { sleep } from './closed-loop.js';
import { measurePeer, metricsOf, peersOf } from './sides.js';
import { increment, measureSteps, type StepsFigures } from './steps-figures.js';
import { usedBytes } from './used-bytes.js';

const app = 'bench';
const monthMs = 30 * 24 * 3_600_000;

const start = (folder: string, port: string): Promise<Taskd> =>
  startTaskd(['standalone', '--data', folder, '--port', port, '--admin-port', '0']);

async function withTaskd<T>(
  slots: number,
  work: (client: TaskdClient, restart: () => Promise<void>) => Promise<T>,
): Promise<T> {
  const folder = await mkdtemp(join(tmpdir(), 'taskd-bench-'));
  let server = await start(folder, '0');
  const servers = server.listen;
  const client = new TaskdClient({ servers });
  const worker = new Worker({ servers, app, slots, processors: { three, many, month } });
  try {
    await worker.start();
    return await work(client, async () => {
      await server.program.stop('SIGKILL');
      server = await start(folder, servers.split(':').at(-1)!);
    });
  } finally {
    await Promise.all([worker.stop(), client.close()]);
    await server.program.stop();
    await rm(folder, { recursive: true, force: true });
  }
}

async function three(n: number, { step }: ProcessorContext): Promise<number> {
  const a = await step('a', () => increment(n));
  const b = await step('b', () => increment(a));
  return step('c', () => increment(b));
}

async function many(count: number, { step }: ProcessorContext): Promise<void> {
  for (let i = 0; i < count; i++) await step(`item ${i}`, () => i);
}

async function month(n: number, { step, sleep }: ProcessorContext): Promise<void> {
  await step('before', () => n);
  await sleep('month', monthMs);
}

async function execute(client: TaskdClient, processor: string, given: number): Promise<unknown> {
  const { id } = await client.runs.submit(app, { processor, arguments: given });
  const run = await client.runs.result(id);
  if (run.state !== 'SUCCEEDED') throw new Error(`the run ${id} is ${run.state}: ${run.error}`);
  return run.value;
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await work();
  return (performance.now() - beganMs) / 1_000;
}

function scale(sleepers: number): Promise<BenchResult> {
  return withTaskd(256, async (client, restart) => {
    await execute(client, 'many', 1_000);
    const short = await secondsOf(() => execute(client, 'many', 1_000));
    const long = await secondsOf(() => execute(client, 'many', 10_000));
    const before = await usedBytes();
    const allAsleep = async (): Promise<void> => {
      while ((await client.apps.stats(app).catch(() => undefined))?.scheduled !== sleepers) await sleep(100);
    };
    for (let from = 0; from < sleepers; from += 1_000) {
      const length = Math.min(1_000, sleepers - from);
      await Promise.all(
        Array.from({ length }, (_, n) => client.runs.submit(app, { processor: 'month', arguments: n })),
      );
    }
    await allAsleep();
    const workerBytesPerSleeper = ((await usedBytes()) - before) / sleepers;
    const startSeconds = await secondsOf(() => restart().then(allAsleep));
    const steps = { 'seconds.1000steps': short, 'seconds.10000steps': long, 'ratios.steps': long / short };
    return { name: 'steps', metrics: { ...steps, workerBytesPerSleeper, startSeconds }, config: { sleepers } };
  });
}

export async function run(args: BenchArguments): Promise<BenchResult> {
  if (args['scale'] !== undefined) return scale(args['scale'] === true ? 100_000 : Number(args['scale']));
  const concurrency = Number(args['concurrency'] ?? 256);
  const seconds = Number(args['seconds'] ?? 5);
  const peers = peersOf(args, ['restate', 'dbos']);
  const mine = await withTaskd(concurrency, (client) =>
    measureSteps(concurrency, seconds, (n) => execute(client, 'three', n)),
  );
  const metrics: Record<string, number> = { ...mine };
  const theirs: StepsFigures[] = [];
  for (const name of peers) {
    const figures = await measurePeer<StepsFigures>(name, [0, 0, concurrency, seconds]);
    theirs.push(figures);
    Object.assign(metrics, metricsOf(name, figures));
  }
  if (peers.length > 0) {
    metrics['ratio'] = mine.runsPerSec / Math.max(...theirs.map((each) => each.runsPerSec));
    metrics['ratios.aloneP50ms'] = mine.aloneP50ms / Math.min(...theirs.map((each) => each.aloneP50ms));
  }
  return { name: 'steps', metrics, config: { concurrency, seconds, peer: peers.join() || 'none' } };
}
