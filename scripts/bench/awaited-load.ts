/**
 * Load process of `npm run bench -- awaited`: one client and one worker, from the library of a built clone.
 *   awaited-load.js CLONE SERVER CONCURRENCY SECONDS keys|plain labels|none SERVER_PID…
 * Prints its `AwaitedFigures` as one line of JSON.
 */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { Submission } from '../../src/model/job-definition.js';
import { measureAwaited, type Order, receiptOf } from './awaited-figures.js';

const [clone, servers, concurrency, seconds, keys, labels, ...pids] = process.argv.slice(2);
const library = (path: string): Promise<unknown> => import(pathToFileURL(join(clone!, 'build', 'src', path)).href);
const { TaskdClient } = (await library('client/client.js')) as typeof import('../../src/client/client.js');
const { Worker } = (await library('worker/worker.js')) as typeof import('../../src/worker/worker.js');

const app = 'bench';
const processor = 'receipt';
const inFlight = Number(concurrency);
const client = new TaskdClient({ servers: [servers!] });
const worker = new Worker({
  servers: [servers!],
  app,
  slots: inFlight,
  processors: { receipt: async (order) => receiptOf(order as Order) },
});

async function execute(order: Order): Promise<unknown> {
  const submission: { -readonly [K in keyof Submission]: Submission[K] } =
    keys === 'keys'
      ? { processor, arguments: order, idempotencyKey: `order-${order.n}`, key: order.customer, concurrency: 1 }
      : { processor, arguments: order };
  if (labels === 'labels') submission.labels = { tenant: `tenant-${order.n % 100}`, document: `document-${order.n}` };
  const { id } = await client.runs.submit(app, submission);
  const run = await client.runs.result(id);
  if (run.state !== 'SUCCEEDED') throw new Error(`the run ${id} is ${run.state}: ${run.error}`);
  return run.value;
}

await worker.start();
// On Kafka, a new server needs seconds to create its topics and take its shards. That is no part of the warm-up.
await execute({ n: -1, customer: 'first', items: [] });
const figures = await measureAwaited({ inFlight, seconds: Number(seconds), serverPids: pids.map(Number) }, execute);
process.stdout.write(`${JSON.stringify(figures)}\n`);
await worker.drain();
await client.close();
process.exit(0);
