/**
 * Load process of `npm run bench -- steps`: one client and one worker, from the library of a built clone.
 *   steps-load.js CLONE SERVER APP CONCURRENCY SECONDS [SERVER_PID]
 * Prints its `StepsFigures` as one line of JSON. Without SERVER_PID, it leaves out the CPU time.
 */
import type { ProcessorContext } from '../../src/worker/worker.js';
import { libraryOf } from '../support/library.js';
import { treeCpuUs } from './cpu-time.js';
import { endWithParent } from './load-child.js';
import { increment, measureSteps, valueOfRun } from './steps-figures.js';

endWithParent();
const [clone, servers, app, ...numbers] = process.argv.slice(2) as [string, string, string, ...string[]];
const [slots, seconds, pid] = numbers.map(Number) as [number, number, number?];
const { TaskdClient, Worker } = libraryOf(clone);

async function three(n: number, { step }: ProcessorContext): Promise<number> {
  const a = await step('a', () => increment(n));
  const b = await step('b', () => increment(a));
  return step('c', () => increment(b));
}

const client = new TaskdClient({ servers });
const worker = new Worker({ servers, app, slots, processors: { three } });
await worker.start();
const serversUs = (): number => (pid === undefined ? 0 : treeCpuUs(pid));
const figures = await measureSteps(slots, seconds, (n) => valueOfRun(client, app, 'three', n), serversUs);
process.stdout.write(`${JSON.stringify(pid === undefined ? { ...figures, cpuUsPerRun: undefined } : figures)}\n`);
await Promise.all([worker.stop(), client.close()]);
process.exit(0);
