/**
 * Load process for BullMQ in `npm run bench -- jobs --peer bullmq`. It has one queue and one worker, like taskd's load
 * process has one client and one worker. A closed loop keeps `concurrency` jobs outstanding.
 *   node bullmq.mjs REDIS_PORT CONCURRENCY SECONDS LIGHT_SECONDS COMPUTE_MS
 * With LIGHT_SECONDS 0, it measures starts whenever it gets a signal: see ../bench/steady-starts.ts.
 * With COMPUTE_MS, each job computes for this long in a sandboxed processor, and one job runs per core.
 * Prints one line of JSON: { runsPerSec, startP50ms, startP99ms }.
 */
import { availableParallelism } from 'node:os';
import { fileURLToPath } from 'node:url';
import { Queue, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { PacedStarts } from '../../build/scripts/bench/paced-starts.js';

const [port, concurrency, seconds, lightSeconds, computeMs] = process.argv.slice(2).map(Number);
const connect = () => new Redis({ host: '127.0.0.1', port, maxRetriesPerRequest: null });
const name = 'bench';
const options = { removeOnComplete: true, removeOnFail: true };

let onDone = () => {};
let onStart = () => {};
const queue = new Queue(name, { connection: connect() });
const compute = fileURLToPath(new URL('../../build/scripts/bench/compute-processor.js', import.meta.url));
const worker = new Worker(name, computeMs > 0 ? compute : async (job) => onStart(job), {
  connection: connect(),
  concurrency: computeMs > 0 ? availableParallelism() : concurrency,
});
worker.on('completed', () => onDone());
await worker.waitUntilReady();
await queue.waitUntilReady();

/** Completed jobs per second while `concurrency` jobs are always outstanding. The first second is a warm-up. */
async function saturated() {
  let outstanding = 0;
  let completed = 0;
  let failure;
  let isOver = false;
  let over;
  const drained = new Promise((resolve) => {
    over = resolve;
  });
  const submit = () => {
    outstanding++;
    queue.add('noop', { computeMs }, options).catch((error) => {
      failure = error;
    });
  };
  onDone = () => {
    completed++;
    outstanding--;
    if (isOver) {
      if (outstanding === 0) over();
    } else submit();
  };
  for (let i = 0; i < concurrency; i++) submit();
  await new Promise((resolve) => setTimeout(resolve, 1_000));
  const from = performance.now();
  const before = completed;
  await new Promise((resolve) => setTimeout(resolve, seconds * 1_000));
  const rate = ((completed - before) * 1_000) / (performance.now() - from);
  isOver = true;
  await drained;
  if (failure) throw failure;
  return rate;
}

const runsPerSec = await saturated();
const starts = new PacedStarts((at) => void queue.add('noop', { at }, options));
onDone = () => {};
onStart = (job) => starts.started(job.data.at);
if (lightSeconds === 0) await starts.measureOnSignal();
const latencies = computeMs > 0 ? {} : await starts.figures(lightSeconds);
process.stdout.write(`${JSON.stringify({ runsPerSec, ...latencies })}\n`);
await worker.close();
await queue.close();
process.exit(0);
