/**
 * Kafka for `npm run bench -- produce --peer kafka`: one node (KRaft) per replica from its Maven jars, a topic with one partition
 * that is flushed after each append, and Kafka's Java client with acks=all. Downloads the jars once, to
 * scripts/peers/kafka/jars.
 */
import { readdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { fetchJars, kafkaProblem } from '../../build/scripts/e2e/kafka/local-kafka.js';
import { batch, dial, freePort, inFlight, output, peer, replicas, seconds, size, start, Unavailable } from './peer.mjs';

const here = join(dirname(fileURLToPath(import.meta.url)), 'kafka');
const jars = join(here, 'jars');
const remedy = 'apt-get install openjdk-17-jdk-headless maven';

await peer(async (folder, keep) => {
  await output('javac', ['-version'], remedy);
  const problem = kafkaProblem();
  if (problem !== undefined) throw new Unavailable(problem);
  await fetchJars().catch((error) => {
    throw new Unavailable(error.message);
  });
  const version = readdirSync(jars)
    .join(' ')
    .match(/kafka-clients-([\d.]+)\.jar/)?.[1];
  const nodes = [];
  for (let id = 1; id <= replicas; id++) nodes.push({ id, port: await freePort(), controllerPort: await freePort() });
  const java = ['-cp', `${jars}/*`];
  const quiet = ['-Dlog4j2.level=ERROR', '-Dlog4j2.StatusLogger.level=OFF'];
  const run = async ({ id, port, controllerPort }) => {
    const properties = {
      'process.roles': 'broker,controller',
      'node.id': id,
      'controller.quorum.voters': nodes.map((node) => `${node.id}@127.0.0.1:${node.controllerPort}`).join(','),
      listeners: `PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controllerPort}`,
      'controller.listener.names': 'CONTROLLER',
      'log.dirs': join(folder, `logs-${id}`),
      'log.flush.interval.messages': 1,
      'num.partitions': 1,
      'default.replication.factor': replicas,
      'min.insync.replicas': Math.ceil(replicas / 2),
      'message.max.bytes': 16 << 20,
      'socket.request.max.bytes': 64 << 20,
      'offsets.topic.replication.factor': 1,
    };
    const file = join(folder, `server-${id}.properties`);
    const lines = Object.entries(properties).map(([name, value]) => `${name}=${value}\n`);
    writeFileSync(file, lines.join(''));
    const format = ['kafka.tools.StorageTool', 'format', '-t', 'taskdBenchPeerKafka000', '-c', file];
    await output('java', [...java, ...quiet, ...format], remedy);
    const server = keep(await start('java', ['-Xms1g', '-Xmx1g', ...java, ...quiet, 'kafka.Kafka', file], remedy));
    (await dial(port, server)).destroy();
    return server;
  };
  const [kafka] = await Promise.all(nodes.map(run));
  const load = [nodes[0].port, kafka.pid, size, batch, inFlight, seconds].map(String);
  const heap = ['-Xms512m', '-Xmx512m'];
  const printed = await output('java', [...heap, ...java, ...quiet, join(here, 'KafkaLoad.java'), ...load], remedy);
  const figures = JSON.parse(printed.split('\n').find((line) => line.startsWith('{"callsPerSec"')));
  const durability = `replicas=${replicas}, acks=all, log.flush.interval.messages=1: flushed before the answer`;
  return { server: `Kafka ${version}`, durability, ...figures };
});
