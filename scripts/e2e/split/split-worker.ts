/** A worker process of `npm run e2e -- split`: `node split-worker.js SERVERS APP STARTS_FILE`. */
import { appendFileSync } from 'node:fs';
import { setTimeout } from 'node:timers/promises';
import { Worker } from '../../../src/worker/worker.js';

const [servers, app, startsFile] = process.argv.slice(2) as [string, string, string];

const worker = new Worker({
  servers,
  app,
  slots: 1_000,
  processors: {
    noop: () => {},
    noted(number: number, { runId: run, leaseToken }) {
      appendFileSync(startsFile, `${JSON.stringify({ run, number, leaseToken, wallMs: Date.now() })}\n`);
      return setTimeout(20, number);
    },
  },
});
await worker.start();
process.stdout.write('started\n');
