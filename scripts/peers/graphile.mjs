/**
 * graphile-worker in `bench bulk`, with its batching: a local queue, and completions in batches. By its documentation,
 * a crash then leaves jobs locked for hours.
 */
import { Logger, makeWorkerUtils, run } from 'graphile-worker';
import { measureBulk } from '../../build/scripts/bench/bulk-figures.js';
import { batch as runs } from './peer.mjs';
import { peerOnPostgres } from './postgres.mjs';

const insertJobs = 5_000;
const logger = new Logger(() => (level, message) => level === 'error' && console.error(message));

await peerOnPostgres(async (connectionString) => {
  const utils = await makeWorkerUtils({ connectionString, logger });
  await utils.migrate();
  const query = (text, values) => utils.withPgClient((client) => client.query(text, values));
  let runner;
  try {
    return await measureBulk(runs, {
      async submit(items) {
        // `addJobs` would also send all the new rows back.
        const text = `select count(*) from graphile_worker.add_jobs(
          array(select json_populate_recordset(null::graphile_worker.job_spec, $1::json)))`;
        for (let from = 0; from < runs; from += insertJobs) {
          const jobs = items.slice(from, from + insertJobs).map((payload) => ({ identifier: 'work', payload }));
          await query(text, [JSON.stringify(jobs)]);
        }
      },
      async start(work) {
        const worker = { localQueue: { size: 2_000 }, completeJobBatchDelay: 0, failJobBatchDelay: 0 };
        const settings = { concurrency: 24, maxPoolSize: 25, noHandleSignals: true, preset: { worker } };
        runner = await run({ connectionString, logger, ...settings, taskList: { work: async (item) => work(item) } });
      },
      isDrained: async () => (await query('select from graphile_worker._private_jobs limit 1')).rowCount === 0,
    });
  } finally {
    await runner?.stop();
    await utils.release();
  }
});
