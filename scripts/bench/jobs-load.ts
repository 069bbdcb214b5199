/**
 * Load process of `npm run bench -- jobs` for taskd. It has one client and one worker, like the load processes of the
 * peers. A closed loop keeps `concurrency` runs outstanding, from submit to the end of the processor.
 *   jobs-load.js CLONE SERVER APP CONCURRENCY SECONDS LIGHT_SECONDS COMPUTE_MS [SERVER_PID]
 * With LIGHT_SECONDS 0, it measures starts whenever it gets a signal: see steady-starts.ts.
 * With COMPUTE_MS, each run computes for this long in a child process of the worker.
 * Prints one line of JSON: { runsPerSec, startP50ms, startP99ms, completed }. With SERVER_PID, also `cpuUsPerRun`.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { libraryOf } from '../support/library.js';
import { measuredPhase } from './closed-loop.js';
import { treeCpuUs } from './cpu-time.js';
import { endWithParent } from './load-child.js';
import { PacedStarts } from './paced-starts.js';

endWithParent();
const [clone, server, app, ...numbers] = process.argv.slice(2) as [string, string, string, ...string[]];
const [concurrency, seconds, lightSeconds, computeMs] = numbers.map(Number) as [number, number, number, number];
const pids = numbers[4] === undefined ? [] : [Number(numbers[4]), process.pid];
const { TaskdClient, Worker } = libraryOf(clone);

let onEnd: (args: { at?: number }) => void = () => {};
const client = new TaskdClient({ servers: [server] });
const worker = new Worker({
  servers: [server],
  app,
  slots: concurrency,
  processors: {
    noop: async (args) => onEnd(args as { at?: number }),
    compute: { file: new URL('./compute-processor.js', import.meta.url), runIn: 'process' },
  },
});
if (computeMs > 0) worker.on('completed', () => onEnd({}));
const work =
  computeMs > 0 ? { processor: 'compute', arguments: { computeMs } } : { processor: 'noop', arguments: { n: 1 } };
await worker.start();
// On Kafka, a new server needs seconds to create its topics and take its shards. Don't measure that time.
await new Promise((resolve, reject) => {
  onEnd = resolve;
  client.runs.submit(app, work).catch(reject);
});

const usedUs = (): number => pids.reduce((sum, pid) => sum + treeCpuUs(pid), 0);

/** Completed runs per second while `concurrency` runs are always outstanding. The first second is a warm-up. */
async function saturated(): Promise<{ runsPerSec: number; cpuUsPerRun?: number; completed: number }> {
  let outstanding = 0;
  let completed = 0;
  let isOver = false;
  let over: () => void = () => {};
  const drained = new Promise<void>((resolve) => {
    over = resolve;
  });
  const submit = (): void => {
    outstanding++;
    // A rejection ends the process.
    void client.runs.submit(app, work);
  };
  onEnd = () => {
    completed++;
    outstanding--;
    if (!isOver) submit();
    else if (outstanding === 0) over();
  };
  for (let i = 0; i < concurrency; i++) submit();
  await sleep(1_000);
  const beforeUs = usedUs();
  const from = performance.now();
  const before = completed;
  await measuredPhase(seconds, () => completed > before);
  const runsPerSec = ((completed - before) * 1_000) / (performance.now() - from);
  const cpu = pids.length > 0 && { cpuUsPerRun: (usedUs() - beforeUs) / (completed - before) };
  isOver = true;
  await drained;
  return { runsPerSec, ...cpu, completed };
}

const { completed, ...figures } = await saturated();
const starts = new PacedStarts((at) => void client.runs.submit(app, { processor: 'noop', arguments: { at } }));
onEnd = (args) => starts.started(args.at!);
if (lightSeconds === 0) await starts.measureOnSignal();
const latencies = computeMs > 0 ? {} : await starts.figures(lightSeconds);
process.stdout.write(`${JSON.stringify({ ...figures, ...latencies, completed })}\n`);
await worker.drain();
await client.close();
process.exit(0);
