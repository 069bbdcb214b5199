/** A worker process of `npm run e2e -- mailbox`: `node cart-worker.js SERVERS`. */
import { Worker } from '../../../src/worker/worker.js';
import { cart } from './cart.js';

await new Worker({ servers: process.argv[2]!, tasks: [cart], slots: 20 }).start();
process.stdout.write('working\n');
