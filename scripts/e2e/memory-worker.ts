/** A worker process of `npm run e2e -- memory`: `node memory-worker.js SERVERS`. */
import { type ProcessorContext, Worker } from '../../src/worker/worker.js';

/** About 1 MB of JSON. */
const page = (number: number) => Array.from({ length: 10_000 }, (_, id) => ({ id, number, text: 'x'.repeat(70) }));

async function dump(pages: number, { step, waitFor }: ProcessorContext): Promise<number> {
  let rows = 0;
  for (let number = 0; number < pages; number++) rows += (await step(`page ${number}`, () => page(number))).length;
  console.log('has all pages');
  await waitFor('go');
  return rows;
}

await new Worker({ servers: process.argv[2]!, app: 'reports', processors: { dump } }).start();
