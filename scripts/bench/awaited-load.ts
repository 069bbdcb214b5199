/**
 * Load process of `npm run bench -- awaited`: one client and one worker, from the library of a built clone.
 *   awaited-load.js CLONE SERVER CONCURRENCY SECONDS KB options|keys|plain labels|none task|name SERVER_PID…
 * Prints its `AwaitedFigures` as one line of JSON.
 */
import type { SubmitOptions } from '../../src/model/declared-task.js';
import type { Submission } from '../../src/model/job-definition.js';
import { libraryOf } from '../support/library.js';
import { measureAwaited, type Order, receiptOf } from './awaited-figures.js';

const [clone, servers, concurrency, seconds, kb, keys, labels, form, ...pids] = process.argv.slice(2);
const { TaskdClient, task, Worker } = libraryOf(clone!);

const app = 'bench';
const processor = 'receipt';
const inFlight = Number(concurrency);
const client = new TaskdClient({ servers: [servers!] });
const run = async (order: Order): Promise<unknown> => receiptOf(order);
// The library of a release has no tasks.
const receipt = form === 'task' ? task({ app, name: processor, run }) : undefined;
const options = { servers: [servers!], app, slots: inFlight };
const worker = receipt
  ? new Worker({ ...options, tasks: [receipt] })
  : new Worker({ ...options, processors: { receipt: run } });

const labelsOf = ({ n }: Order): Record<string, string> => ({ tenant: `tenant-${n % 100}`, document: `document-${n}` });

function settingsOf(order: Order): SubmitOptions | undefined {
  if (keys === 'options') {
    const idempotencyKey = `order-${order.n}`;
    return { idempotencyKey, key: order.customer, ordered: true, labels: labelsOf(order), uses: { calls: 1 } };
  }
  const keyed =
    keys === 'keys' ? { idempotencyKey: `order-${order.n}`, key: order.customer, concurrency: 1 } : undefined;
  if (labels !== 'labels') return keyed;
  return Object.assign(keyed ?? {}, { labels: labelsOf(order) });
}

async function execute(order: Order): Promise<unknown> {
  if (receipt !== undefined) return client.run(receipt, order, settingsOf(order));
  const submission: Submission = Object.assign({ processor, arguments: order }, settingsOf(order));
  const { id } = await client.runs.submit(app, submission);
  const ended = await client.runs.result(id);
  if (ended.state !== 'SUCCEEDED') throw new Error(`the run ${id} is ${ended.state}: ${ended.error}`);
  return ended.value;
}

await worker.start();
if (keys === 'options') await client.budgets.put(app, 'calls', { concurrency: 10 * inFlight });
// On Kafka, a new server needs seconds to create its topics and take its shards. That is no part of the warm-up.
await execute({ n: -1, customer: 'first', items: [] });
const load = { inFlight, seconds: Number(seconds), kb: Number(kb), serverPids: pids.map(Number) };
const figures = await measureAwaited(load, execute);
process.stdout.write(`${JSON.stringify(figures)}\n`);
await worker.drain();
await client.close();
process.exit(0);
