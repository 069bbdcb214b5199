/**
 * Pauses the leader of a partition, lets its successor acknowledge a record, and wakes it. Clients that still have the
 * old leader and epoch must never be told that the log ends before that record. See src/server/kafka/offsets.ts.
 *
 * The questions are sent before the leader wakes, on open connections. So it reads them before it learns of its successor.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { listOffsetsV7 } from '@platformatic/kafka/apis';
import type { KafkaPartition } from '../../../src/server/kafka/brokers.js';
import { refusal } from '../../../src/server/kafka/connection.js';
import { KafkaClient } from '../../../src/server/kafka/kafka-client.js';
import { KafkaCluster } from '../../../src/server/kafka/kafka-cluster.js';
import { KafkaTaskLog } from '../../../src/server/kafka/kafka-task-log.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import { until } from '../../support/until.js';
import { addressOf, plainAccess, runtime } from './kafka-view.js';
import { type Part, say } from './part.js';

/** How long the clients keep asking after the leader has woken. */
const askMs = 2_000;

export async function checkPausedLeader(part: Part, pauses: number): Promise<void> {
  const { nodes } = part.kafka;
  const settings = { ...plainAccess, servers: nodes.map(addressOf), prefix: 'paused-leader', replicas: nodes.length };
  const cluster = new KafkaCluster(runtime, settings, 60_000);
  await cluster.connect(true);
  await cluster.assertOpen();
  const { logs } = await cluster.open('taskd.log', { partitions: 1 });
  let oldEnds = 0;
  for (let pause = 1; pause <= pauses; pause++) {
    say(`pause ${pause} of the leader`);
    if (await pauseOnce(part, logs[0]!)) oldEnds++;
    await part.view.inSync();
  }
  say(`a plain ListOffsets got an old end in ${oldEnds} of ${pauses} pauses`);
  cluster.close();
}

/** Resolves with true if the woken leader has answered a plain ListOffsets with an old end. */
async function pauseOnce(part: Part, log: KafkaTaskLog): Promise<boolean> {
  const append = async (): Promise<number> => (await log.append([{ value: Buffer.from('x') }], BatchClass.OWNER))[0]!;
  const first = await append();
  const leader = await part.view.leader(log.partition.topic, 0);
  await until('the client knows the leader', () => log.partition.leader === leader.id);
  // No client updates this copy, so it keeps the old leader and epoch.
  const stale = { ...log.partition };
  // The reader has its own client. Otherwise its unanswered check would hold back the other questions.
  const [asker, follower] = [await connect(part), await connect(part)];
  const checks: { readonly end: number; readonly beganMs: number }[] = [];
  new KafkaTaskLog(follower, stale).read(first, {
    batch: () => {},
    caughtUp: (end, beganMs) => checks.push({ end, beganMs }),
    lost: (_start, error) => part.check(false, `the reader gave up: ${error.message}`),
  });
  await until('all questions are answered before the pause', async () => {
    const ends = await Promise.all([asker.offsets.end(stale), plainEnd(asker, stale)]);
    return ends.every((end) => end === first + 1) && checks.length > 0;
  });

  leader.signal('SIGSTOP');
  await until('the partition has another leader', () => ![leader.id, -1].includes(log.partition.leader));
  const offset = await append();
  const acknowledgedMs = runtime.clock.monotonicMs();
  const plain = plainEnd(asker, stale).catch((error: Error) => error.message);
  const ends: number[] = [];
  let questions = 0;
  const asked = (async (): Promise<void> => {
    for (; runtime.clock.monotonicMs() < acknowledgedMs + askMs; await sleep(5)) {
      questions++;
      await asker.offsets.end(stale).then(
        (end) => ends.push(end),
        () => {},
      );
    }
  })();
  await sleep(50);
  leader.signal('SIGCONT');
  const [plainAnswer] = await Promise.all([plain, asked]);
  asker.close();
  follower.close();

  say(`      node ${log.partition.leader} acknowledged offset ${offset} while node ${leader.id} was paused`);
  const isOld = typeof plainAnswer === 'number' && plainAnswer <= offset;
  say(`      plain ListOffsets to the woken leader: ${plainAnswer}${isOld ? ', an old end' : ''}`);
  const wrongEnds = ends.filter((end) => end <= offset).length;
  const refused = questions - ends.length;
  part.check(wrongEnds === 0, `offsets.end: ${wrongEnds} old ends; ${refused} of ${questions} calls were rejected`);
  const wrongChecks = checks.filter(({ end, beganMs }) => beganMs >= acknowledgedMs && end <= offset).length;
  part.check(wrongChecks === 0, `caughtUp: ${wrongChecks} old ends`);
  return isOld;
}

/** Returns a client that knows the addresses of the brokers, but follows no partition. */
async function connect({ kafka }: Part): Promise<KafkaClient> {
  const client = new KafkaClient(runtime, kafka.nodes.map(addressOf), plainAccess);
  await until('Kafka lists all brokers', async () => {
    const { brokers } = await client.brokers.describe([]);
    return brokers.length === kafka.nodes.length;
  });
  return client;
}

/** Asks only the leader for the end, as Kafka's own consumers do. */
async function plainEnd({ brokers }: KafkaClient, { topic, index, leader, epoch }: KafkaPartition): Promise<number> {
  const topics = [{ name: topic, partitions: [{ partitionIndex: index, currentLeaderEpoch: epoch, timestamp: -1n }] }];
  const answer = await brokers.to(leader, 'plain').call(10_000, (to) => listOffsetsV7.api.async(to, -1, 0, topics));
  const { errorCode, offset } = answer.topics[0]!.partitions[0]!;
  if (errorCode !== 0) throw refusal(errorCode, `the topic ${topic}`);
  return Number(offset);
}
