/** Tests of Kafka's message limit, on a real Kafka. kafka.long.test.ts runs them. */
import { execFileSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describeConfigsV4, incrementalAlterConfigsV1 } from '@platformatic/kafka/apis';
import { kafkaClassPath, type LocalKafka } from '../../scripts/e2e/kafka/local-kafka.js';
import { ErrorCode } from '../../src/base/errors.js';
import { parseServers } from '../../src/discovery/name-servers.js';
import { dial } from '../../src/net/rpc/connection.js';
import { describeTopics, initProducer, produce } from '../../src/net/wire/methods.js';
import { parseKafkaUrl } from '../../src/programs/hosting/kafka-url.js';
import { sourceOf } from '../../src/programs/taskd/kafka/log-copy.js';
import { moveFromKafka, moveToKafka } from '../../src/programs/taskd/kafka/move.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import type { KafkaCluster } from '../../src/server/kafka/kafka-cluster.js';
import { kafkaCluster } from '../../src/server/kafka/open-kafka.js';
import { BatchClass } from '../../src/storage/batch/header.js';
import type { NewRecord, StoredRecord } from '../../src/storage/batch/record.js';
import type { TaskLog } from '../../src/storage/state-machine/task-log.js';
import { Worker } from '../../src/worker/worker.js';
import { batchOf } from '../support/produce-payload.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import type { Test } from '../support/tap.js';
import { connected } from './kafka-logs.js';
import { move, serve } from './kafka-move.js';

const logger = new MemoryLogger();
const runtime = nodeRuntime(logger);

/**
 * Compiles the topic policy `Cap` into `folder`. Like a managed Kafka, it refuses to create a topic with a high message
 * limit. The cap is the number after `cap` at the start of the topic's name. If the name contains `fixed`, it also
 * refuses the settings that providers commonly fix, and if it contains `brief`, an unlimited retention.
 */
export function compileCapPolicy(folder: string): void {
  const source = `
    public class Cap implements org.apache.kafka.server.policy.CreateTopicPolicy {
      public void validate(RequestMetadata topic) {
        var cap = java.util.regex.Pattern.compile("^cap([0-9]+)").matcher(topic.topic());
        if (cap.find() && Long.parseLong(topic.configs().getOrDefault("max.message.bytes", "0")) > Long.parseLong(cap.group(1)))
          throw new org.apache.kafka.common.errors.PolicyViolationException("max.message.bytes is too high");
        for (var name : java.util.List.of("segment.bytes", "min.insync.replicas", "unclean.leader.election.enable", "compression.type"))
          if (topic.topic().contains("fixed") && topic.configs().containsKey(name))
            throw new org.apache.kafka.common.errors.PolicyViolationException("not allowed");
        if (topic.topic().contains("brief") && "-1".equals(topic.configs().get("retention.ms")))
          throw new org.apache.kafka.common.errors.PolicyViolationException("not allowed");
      }
      public void configure(java.util.Map<String, ?> settings) {}
      public void close() {}
    }`;
  writeFileSync(join(folder, 'Cap.java'), source);
  execFileSync('javac', ['-J-XX:TieredStopAtLevel=1', '-proc:none', '-cp', kafkaClassPath, join(folder, 'Cap.java')]);
}

async function setLimit({ client: { brokers } }: KafkaCluster, topic: string, bytes: number): Promise<void> {
  const resource = { resourceType: 2 as const, resourceName: topic };
  const value = String(bytes);
  // The broker shows a setting before its logs use it. It handles changes in order, so wait for a second, harmless one.
  for (const name of ['max.message.bytes', 'delete.retention.ms']) {
    const changes = [{ ...resource, configs: [{ name, value, configOperation: 0 as const }] }];
    await brokers.any(20_000, (to) => incrementalAlterConfigsV1.api.async(to, changes, false));
    const asked = [{ ...resource, configurationKeys: [name] }];
    const describe = () => brokers.any(20_000, (to) => describeConfigsV4.api.async(to, asked, false, false));
    while ((await describe()).results[0]!.configs[0]!.value !== value) await brokers.pause();
  }
}

/** Records that replay ignores. Their values can't be compressed, unless `encoding` makes text of them. */
const filling = (count: number, bytes: number, encoding?: 'hex'): NewRecord[] =>
  Array.from({ length: count }, () => ({
    type: 127,
    value: encoding === undefined ? randomBytes(bytes) : Buffer.from(randomBytes(bytes / 2).toString(encoding)),
  }));

async function stored(log: TaskLog): Promise<StoredRecord[]> {
  const found: StoredRecord[] = [];
  for await (const batches of (await sourceOf(runtime, log)).read(0))
    for (const { records } of batches) for (const record of records) if (record.type === 127) found.push(record);
  return found;
}

/** These tests read whole logs, so the cleaner must not trim them. */
const serveUncleaned: typeof serve = (folder, kafka, use) => serve(folder, kafka, use, false);

const joined = (records: readonly NewRecord[]): Buffer => Buffer.concat(records.map(({ value }) => value!));

/** Returns a function that sends one batch to shard 0, without the library's limit on its size. */
async function rawProducer(t: Test, servers: string) {
  const connection = await dial(runtime, parseServers(servers).servers[0]!, { clientId: 'test', kind: 'client' });
  t.teardown(() => connection.close());
  const { topicId } = (await connection.call(describeTopics, { names: ['taskd.jobs'] })).message.topics[0]!;
  return async (records: readonly NewRecord[], batchClass: BatchClass = BatchClass.CLIENT) => {
    const { producerId } = (await connection.call(initProducer, {})).message;
    const payload = [batchOf(records, { producerId, batchClass })];
    const send = async () =>
      (await connection.call(produce, { topicId: topicId!, partition: 0, batchClass }, { payload })).message
        .baseOffset!;
    return { offset: await send(), again: send };
  };
}

export async function testLimits(t: Test, kafka: LocalKafka): Promise<void> {
  const folders = t.testdir();
  const jobsLog = async (cluster: KafkaCluster) => (await cluster.open('taskd.jobs', { partitions: 1 })).logs[0]!;

  await t.test('topics get the highest limit that Kafka allows', async (t) => {
    const limitUnder = async (cap: number) =>
      (await jobsLog(await connected(t, kafka.url(`cap${cap}`)))).partition.messageBytesMax;
    t.strictSame(
      await Promise.all([99_000_000, 8_388_608, 1_048_588, 1_000_000, 1].map(limitUnder)),
      [10_485_760, 8_388_608, 1_048_588, 1_000_000, 1_048_588],
      "the last one is the broker's default",
    );
  });

  await t.test('appends are split, also after the limit was lowered', async (t) => {
    const url = kafka.url('lowered');
    const cluster = await kafkaCluster(runtime, parseKafkaUrl(url), 60_000, process.env);
    t.teardown(() => cluster.close());
    await cluster.connect(true);
    await cluster.assertOpen();
    const log = await jobsLog(cluster);
    const errors = () => logger.lines.filter(({ level }) => level === 'error').map(({ fields }) => fields['reason']);
    const records = [...filling(40, 65_536), ...filling(70_000, 8)];
    await setLimit(cluster, 'lowered.jobs', 1_000_000);
    await log.append(records, BatchClass.OWNER);
    t.strictSame(errors(), []);
    await t.rejects(log.append(filling(1, 1_000_000), BatchClass.OWNER), {
      code: ErrorCode.TOO_LARGE,
      message: /lowered.jobs, which has max.message.bytes=1000000: raise that setting to at least 1000\d{3}$/,
    });
    await setLimit(cluster, 'lowered.jobs', 200_000);
    await log.append(records, BatchClass.OWNER);
    t.ok(joined(await stored(log)).equals(joined([...records, ...records])));
    const remedy = /max.message.bytes=200000 refuses large batches.*--add-config max.message.bytes=1000000$/;
    t.match(errors(), [remedy]);
    t.match(cluster.problems(), [{ text: remedy }]);
    await t.rejects(jobsLog(await connected(t, url)), remedy);
  });

  await t.test('a cluster works with a limit of 1,000,000 bytes', async (t) => {
    const url = kafka.url('cap1000000-cluster');
    await serveUncleaned(join(folders, 'small'), await connected(t, url), async (client, servers) => {
      const values = Array.from({ length: 60 }, () => randomBytes(61_000));
      const submits = values.map((value) => client.runs.submit('shop', { processor: 'echo', arguments: value }));
      const runs = await Promise.all(submits);
      const echo = { bytes: true, run: async (bytes: Uint8Array) => bytes } as const;
      const worker = new Worker({ servers, app: 'shop', processors: { echo }, logger });
      await worker.start();
      const results = await Promise.all(runs.map(({ id }) => client.runs.result(id)));
      await worker.drain();
      t.ok(results.every(({ result }, i) => values[i]!.equals(result!)));

      const log = await jobsLog(await connected(t, url));
      const send = await rawProducer(t, servers);
      const text = filling(17, 61_000, 'hex');
      const { offset, again } = await send(text);
      t.equal(await again(), offset, 'a compressed batch is stored once');
      await t.rejects(send(filling(17, 61_000)), {
        code: ErrorCode.TOO_LARGE,
        message: /a batch of \d+ bytes does not fit/,
      });
      await t.rejects(send(filling(1, 999_500, 'hex')), /a record of \d+ bytes does not fit .*=1000000: raise/);
      const reports = filling(17, 61_000);
      const last = (await send(reports, BatchClass.WORKER)).offset + 16;
      const found = await stored(log);
      t.ok(joined(found).equals(joined([...text, ...reports])));
      t.strictSame([found[0]!.offset, found[16]!.offset, found.at(-1)!.offset], [offset, offset + 16, last]);
    });
  });

  await t.test('a move splits large batches, and names a record that is too large before it copies', async (t) => {
    const [url, folder] = [kafka.url('cap1000000-move'), join(folders, 'moved')];
    const records = [...filling(80, 61_000), ...filling(1, 1_100_000)];
    const { offset } = await serveUncleaned(folder, undefined, async (client, servers) => {
      await client.runs.submit('shop', { processor: 'absent' });
      return (await rawProducer(t, servers))(records);
    });
    await t.rejects(move(moveToKafka, url, folder), new RegExp(`the record 0:${offset + 80} .* at least 110\\d{4}$`));
    const cluster = await kafkaCluster(runtime, parseKafkaUrl(url), 60_000, process.env);
    t.teardown(() => cluster.close());
    await cluster.connect(false);
    const log = await jobsLog(cluster);
    t.equal(await log.offsetAt(Number.MAX_SAFE_INTEGER), 0);
    await setLimit(cluster, 'cap1000000-move.jobs', 1_110_000);
    t.match(await move(moveToKafka, url, folder), /equal: 1 apps, 0 jobs, 1 pending/);
    t.ok(joined(await stored(log)).equals(joined(records)));
    t.match(await move(moveFromKafka, url, folder), /equal: 1 apps, 0 jobs, 1 pending/);
  });
}
