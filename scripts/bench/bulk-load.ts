/** taskd's side of `bench bulk`: starts a server, and is its client and worker. Argument: RUNS. Sends `BulkFigures`. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { TaskdClient } from '../../src/client/client.js';
import { manyRunsMax } from '../../src/client/jobs/submit-many.js';
import { Worker } from '../../src/worker/worker.js';
import { startTaskd } from '../support/programs.js';
import { type Item, measureBulk } from './bulk-figures.js';

const runs = Number(process.argv[2]);
const app = 'bench';
/** As many runs as graphile-worker takes into its local queue. */
const slots = 2_000;

const folder = await mkdtemp(join(tmpdir(), 'taskd-bench-'));
const server = await startTaskd(['standalone', '--data', folder, '--port', '0', '--admin-port', '0']);
const servers = server.listen;
const client = new TaskdClient({ servers });
let worker: Worker | undefined;
try {
  // The peers also connect before the measurement.
  await client.apps.list();
  const figures = await measureBulk(runs, {
    async submit(items) {
      for (let from = 0; from < runs; from += manyRunsMax) {
        const part = items.slice(from, from + manyRunsMax).map((item) => ({ processor: 'work', arguments: item }));
        await client.runs.submitMany(app, part);
      }
    },
    start(work) {
      worker = new Worker({ servers, app, slots, processors: { work: async (item: Item) => work(item) } });
      return worker.start();
    },
    isDrained: async () => (await client.apps.stats(app)).succeededTotal === runs,
  });
  await new Promise((resolve) => process.send!(figures, resolve));
} finally {
  await Promise.all([worker?.stop(), client.close()]);
  await server.program.stop();
  await rm(folder, { recursive: true, force: true });
}
process.exit(0);
