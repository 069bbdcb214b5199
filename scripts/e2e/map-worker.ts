/** A worker process of `npm run e2e -- map`: `node map-worker.js SERVERS ITEM_MS`. */
import { setTimeout } from 'node:timers/promises';
import { TaskdClient } from '../../src/client/client.js';
import { Worker } from '../../src/worker/worker.js';

const [servers, itemMs] = process.argv.slice(2) as [string, string];
const client = new TaskdClient({ servers });

const worker = new Worker({
  servers,
  app: 'map',
  slots: 50,
  processors: {
    item: (item: number) => setTimeout(Number(itemMs), item),
    /** The summary. Returns the number of items that it has counted never, once, and more often. */
    async count(items: number, context) {
      const counts = new Uint32Array(items);
      for await (const { value } of client.runs.parts(context.runId)) {
        if (typeof value === 'number') counts[value]!++;
      }
      const never = counts.filter((count) => count === 0).length;
      const once = counts.filter((count) => count === 1).length;
      return { never, once, more: items - never - once };
    },
  },
});
await worker.start();
