/** A worker process of `npm run e2e -- undo`: `node trip-worker.js SERVERS`. */
import { Worker } from '../../../src/worker/worker.js';
import { flight, trip } from './trips.js';

await Promise.all(
  [trip, flight].map((each) => new Worker({ servers: process.argv[2]!, tasks: [each], slots: 20 }).start()),
);
process.stdout.write('working\n');
