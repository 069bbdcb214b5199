/** Tests of SASL logins that expire, on a real Kafka. kafka.long.test.ts runs them. */
import type { Connection } from '@platformatic/kafka';
import { alterUserScramCredentialsV0 } from '@platformatic/kafka/apis';
import { parseKafkaUrl } from '../../src/programs/hosting/kafka-url.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import { kafkaCluster } from '../../src/server/kafka/open-kafka.js';
import { BatchClass } from '../../src/storage/batch/header.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import type { Test } from '../support/tap.js';

const mechanisms = ['plain', 'scram-sha-256', 'scram-sha-512'];
const modules = 'org.apache.kafka.common.security';

/** The settings of the listener EXPIRING, whose logins are valid for two seconds. */
export const expiringListener: Readonly<Record<string, string>> = {
  'listener.name.expiring.sasl.enabled.mechanisms': mechanisms.join().toUpperCase(),
  ...Object.fromEntries(
    mechanisms.flatMap((mechanism) => [
      [`listener.name.expiring.${mechanism}.connections.max.reauth.ms`, '2000'],
      [
        `listener.name.expiring.${mechanism}.sasl.jaas.config`,
        mechanism === 'plain'
          ? `${modules}.plain.PlainLoginModule required user_taskd="right";`
          : `${modules}.scram.ScramLoginModule required;`,
      ],
    ]),
  ),
};

export async function testLogins(t: Test, port: number): Promise<void> {
  const work = async (mechanism: string) => {
    const logger = new MemoryLogger();
    const url = parseKafkaUrl(`kafka://localhost:${port}/${mechanism}?replicas=1&sasl=${mechanism}&user=taskd`);
    const cluster = await kafkaCluster(nodeRuntime(logger), url, 60_000, { TASKD_KAFKA_PASSWORD: 'right' });
    t.teardown(() => cluster.close());
    await cluster.connect(true);
    const log = (await cluster.open('taskd.jobs', { partitions: 1 })).logs[0]!;
    const { brokers } = cluster.client;
    const sockets = new Set<Connection>();
    const offsets: number[] = [];
    while (sockets.size < 5) {
      offsets.push(...(await log.append([{ type: 1 }], BatchClass.OWNER)));
      sockets.add(await brokers.to(log.partition.leader, log.partition.topic).call(20_000, async (to) => to));
    }
    t.strictSame(offsets, [...offsets.keys()], mechanism);
    t.strictSame(logger.lines, []);
    t.strictSame(
      [...sockets].map(({ socket }) => socket.destroyed),
      [true, true, true, true, false],
    );
    return { logger, brokers };
  };
  const { logger, brokers } = (await Promise.all(mechanisms.map(work)))[1]!;
  await brokers.any(20_000, (to) => alterUserScramCredentialsV0.api.async(to, [{ name: 'taskd', mechanism: 1 }], []));
  const error = () => logger.lines.find(({ level }) => level === 'error');
  while (error() === undefined) await brokers.pause();
  t.match(error()!.fields['reason'], /refuses the user "taskd"/, 'a password that is no longer valid');
}
