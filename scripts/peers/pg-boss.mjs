/** pg-boss in `bench bulk`: two workers that take 5,000 jobs at a time, and don't pause after a full batch. */
import { PgBoss } from 'pg-boss';
import { measureBulk } from '../../build/scripts/bench/bulk-figures.js';
import { batch as runs } from './peer.mjs';
import { peerOnPostgres } from './postgres.mjs';

const batchSize = 5_000;
const queue = 'bench';

await peerOnPostgres(async (connectionString) => {
  const boss = new PgBoss({ connectionString }).on('error', console.error);
  await boss.start();
  try {
    await boss.createQueue(queue);
    return await measureBulk(runs, {
      async submit(items) {
        for (let from = 0; from < runs; from += batchSize) {
          const jobs = items.slice(from, from + batchSize).map((data) => ({ data }));
          await boss.insert(queue, jobs);
        }
      },
      start(work) {
        const settings = { batchSize, localConcurrency: 2, pollingIntervalSeconds: 0.5, burstWhenBatchFull: true };
        return boss.work(queue, settings, async (jobs) => {
          for (const { data } of jobs) work(data);
        });
      },
      async isDrained() {
        const { rows } = await boss.getDb().executeSql("select from pgboss.job where state <> 'completed' limit 1");
        return rows.length === 0;
      },
    });
  } finally {
    await boss.stop();
  }
});
