/**
 * Producer process of the produce benchmark. Arguments: TARGET SIZE BATCH INFLIGHT PARTITIONS SECONDS [SERVER_PID], with
 * a `TopicTarget` as JSON.
 */
import { Producer } from '../../src/link/producer/producer.js';
import { BatchClass } from '../../src/storage/batch/header.js';
import { endWithParent } from './load-child.js';
import { produceLoad } from './produce-load.js';
import { linkTo } from './topic-link.js';

endWithParent();
const numbers = process.argv.slice(3).map(Number) as [number, number, number, number, number, ...number[]];
const [size, batch, inFlight, partitions, seconds, ...serverPids] = numbers;
const { runtime, callers, topics, topicId } = await linkTo(JSON.parse(process.argv[2]!), partitions);
const producer = new Producer(runtime, callers, topics, { deliveryTimeoutMs: 30_000 });
const records = Array.from({ length: batch }, (_, i) => ({ value: Buffer.alloc(size, i) }));
let next = 0;
const figures = await produceLoad(inFlight, seconds, serverPids, () =>
  producer.sendAll(topicId, next++ % partitions, records, BatchClass.CLIENT),
);
process.send!(figures);
