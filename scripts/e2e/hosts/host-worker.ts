/** The worker of `npm run e2e -- hosts`. Its cluster is in TASKD_SERVER. */
import { Worker } from '../../../src/worker/worker.js';

const worker = new Worker({ app: 'mail', processors: { double: async (text) => `${String(text)}${String(text)}` } });
await worker.start();
process.stdout.write('working\n');
process.once('SIGTERM', () => void worker.drain().then(() => process.exit(0)));
