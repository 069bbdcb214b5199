/** A worker process of `npm run e2e -- budgets`: `node budgets-worker.js SERVERS NOTES_FILE NAME`. */
import { silentLogger } from '../../../src/base/logger.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { createWorkers } from '../../../test/sim/budgets/processors.js';
import { fileWitness } from './file-witness.js';

const [servers, file, name] = process.argv.slice(2) as [string, string, string];

const workers = createWorkers(servers, nodeRuntime(silentLogger), fileWitness(file, `${name}#${process.pid}`), name);
await Promise.all(workers.map((worker) => worker.start()));
process.stdout.write('started\n');
