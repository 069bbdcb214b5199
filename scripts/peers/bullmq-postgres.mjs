/**
 * BullMQ on PostgreSQL in `bench awaited`, with pools of 24 connections. Queue and worker share this process.
 *
 * The results come from the worker's event `completed`, because a loop of `waitUntilFinished` can hang on this backend.
 * That favours BullMQ: no result travels back from the database.
 */
import { createPostgresBackend, withBackend } from 'bullmq';
import { measureAwaited, receiptOf } from '../../build/scripts/bench/awaited-figures.js';
import { inFlight, seconds, size } from './peer.mjs';
import { peerOnPostgres } from './postgres.mjs';

const name = 'bench';
const { Queue, Worker } = withBackend(createPostgresBackend);

await peerOnPostgres(async (connectionString) => {
  const connection = { connectionString, max: 24, migrate: true };
  const queue = new Queue(name, { connection });
  await queue.waitUntilReady();
  const worker = new Worker(name, async (job) => receiptOf(job.data), { connection, concurrency: inFlight });
  /** What resolves the call of each order, by the order's number. */
  const waiting = new Map();
  worker.on('completed', ({ data: { n } }, receipt) => {
    waiting.get(n)(receipt);
    waiting.delete(n);
  });
  const execute = (order) =>
    new Promise((resolve, reject) => {
      waiting.set(order.n, resolve);
      queue.add('receipt', order).catch(reject);
    });
  try {
    await worker.waitUntilReady();
    return await measureAwaited({ inFlight, seconds, kb: size }, execute);
  } finally {
    await Promise.all([queue, worker].map((each) => each.close()));
  }
});
