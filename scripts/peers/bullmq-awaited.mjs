/** BullMQ in `bench awaited`, on a Redis that syncs before each answer. Queue and worker share this process. */
import { Queue, QueueEvents, Worker } from 'bullmq';
import { Redis } from 'ioredis';
import { measureAwaited, receiptOf } from '../../build/scripts/bench/awaited-figures.js';
import { dial, freePort, inFlight, peer, seconds, size, start, words } from './peer.mjs';

const name = 'bench';
const hasIds = words.includes('options');

await peer(async (folder, keep) => {
  const port = await freePort();
  const settings = { appendonly: 'yes', appendfsync: 'always', save: '', bind: '127.0.0.1', port, dir: folder };
  const argv = Object.entries(settings).flatMap(([key, value]) => [`--${key}`, String(value)]);
  const redis = keep(await start('redis-server', argv, 'apt-get install redis-server'));
  (await dial(port, redis)).destroy();
  const connections = [0, 1, 2].map(() => new Redis({ host: '127.0.0.1', port, maxRetriesPerRequest: null }));
  // Each waiting job listens to both.
  const queue = new Queue(name, { connection: connections[0] }).setMaxListeners(0);
  const events = new QueueEvents(name, { connection: connections[1] }).setMaxListeners(0);
  const worker = new Worker(name, async (job) => receiptOf(job.data), {
    connection: connections[2],
    concurrency: inFlight,
  });
  try {
    await Promise.all([queue, events, worker].map((each) => each.waitUntilReady()));
    return await measureAwaited({ inFlight, seconds, kb: size, serverPids: [redis.pid] }, async (order) =>
      (await queue.add('receipt', order, hasIds ? { jobId: `order-${order.n}` } : {})).waitUntilFinished(events),
    );
  } finally {
    await Promise.all([queue, events, worker].map((each) => each.close()));
    for (const connection of connections) connection.disconnect();
  }
});
