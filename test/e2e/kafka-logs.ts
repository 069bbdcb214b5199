/** Tests of the logs on a real Kafka. kafka.long.test.ts runs them. */

import { cpSync, renameSync } from 'node:fs';
import { setImmediate } from 'node:timers/promises';
import type { LocalKafka } from '../../scripts/e2e/kafka/local-kafka.js';
import { ErrorCode, type TaskdError } from '../../src/base/errors.js';
import { recordBytesMax } from '../../src/base/limits.js';
import { floorRelease, ownRelease } from '../../src/model/releases.js';
import { parseKafkaUrl } from '../../src/programs/hosting/kafka-url.js';
import { sourceOf } from '../../src/programs/taskd/kafka/log-copy.js';
import { nodeRuntime } from '../../src/runtime/node/node-runtime.js';
import type { KafkaCluster } from '../../src/server/kafka/kafka-cluster.js';
import { kafkaCluster } from '../../src/server/kafka/open-kafka.js';
import { BatchClass } from '../../src/storage/batch/header.js';
import type { TaskLog } from '../../src/storage/state-machine/task-log.js';
import { taskLogConformance } from '../conformance/task-log.js';
import { MemoryLogger } from '../support/rpc-pair.js';
import type { Test } from '../support/tap.js';

const runtime = nodeRuntime(new MemoryLogger());

export async function connected(t: Test, url: string): Promise<KafkaCluster> {
  const cluster = await kafkaCluster(runtime, parseKafkaUrl(url), 60_000, process.env);
  t.teardown(() => cluster.close());
  await cluster.connect(true);
  await cluster.assertOpen();
  return cluster;
}

async function types(log: TaskLog): Promise<number[]> {
  const found: number[] = [];
  for await (const batches of (await sourceOf(runtime, log)).read(0))
    found.push(...batches.flatMap(({ records }) => records.map(({ type }) => type)));
  return found;
}

export async function testLogs(t: Test, kafka: LocalKafka): Promise<void> {
  const cluster = await connected(t, kafka.url('logs'));
  let topics = 0;
  const newLog = async () => (await cluster.open(`taskd.${topics++}`, { partitions: 1 })).logs[0]!;
  taskLogConformance(t, 'Kafka', async () => ({
    log: await newLog(),
    monotonicMs: () => runtime.clock.monotonicMs(),
    close: async () => {},
  }));

  await t.test('appends are stored once and in order, although their connection keeps breaking', async (t) => {
    const log = await newLog();
    const connection = cluster.client.brokers.to(log.partition.leader, log.partition.topic);
    const offsets: number[] = [];
    for (let type = 0; type < 12; type++) {
      const append = log.append([{ type }], BatchClass.OWNER);
      // From the second append on, the connection is open. So the request is sent, and only its answer is lost.
      while (!connection.isBusy) await setImmediate();
      await setImmediate();
      connection.dropIfSilent(0);
      offsets.push(...(await append));
    }
    t.strictSame(offsets, [...offsets.keys()]);
    t.strictSame(await types(log), offsets);
  });

  await t.test('raised rules keep an older server out, also after a trim', async (t) => {
    const url = kafka.url('rules');
    const newer = await connected(t, url);
    await newer.raiseRules(ownRelease.rules);
    for (let i = 0; i < 2; i++) await newer.compact();
    const older = await kafkaCluster(runtime, parseKafkaUrl(url), 60_000, process.env);
    t.teardown(() => older.close());
    older.release = floorRelease;
    await t.rejects(older.connect(false), /needs taskd 0.7.0 or later .*remove --compatible-with/);
    await newer.write({ kind: 'needs', release: { name: '7.1.0', rules: 99 } });
    await t.rejects(connected(t, url), /needs taskd 7.1.0 or later/);
  });

  await t.test("the cluster's log is trimmed, and a new server still learns all of it", async (t) => {
    const first = await connected(t, kafka.url('logs'));
    await first.write({ kind: 'authority', hash: 'h', replaces: undefined });
    for (const id of ['a', 'b']) {
      await cluster.refresh();
      await first.compact();
      await first.write({ kind: 'tokens', authority: 'h', put: [{ id, revokedMs: 1 }], drop: [] });
    }
    const second = await connected(t, kafka.url('logs'));
    const { brokers, offsets } = second.client;
    const { topics } = await brokers.describe(['logs.cluster']);
    const [partition] = brokers.follow(topics[0]!, [0], { inSyncMin: 1, messageBytesMax: recordBytesMax });
    t.ok((await offsets.start(partition!)) > 0);
    await cluster.refresh();
    t.equal(second.records.toText(), cluster.records.toText());
    t.strictSame([...second.records.tokens.keys()], ['a', 'b']);
  });

  await t.test('the largest records fit', async (t) => {
    const log = await newLog();
    const value = new Uint8Array(recordBytesMax - 16);
    await log.append(
      [1, 2, 3].map((type) => ({ type, value })),
      BatchClass.OWNER,
    );
    t.strictSame(await types(log), [1, 2, 3]);
  });
}

/** Restarts Kafka with an older copy of its data, which is what a power loss of all replicas can leave. */
export async function testLostRecords(t: Test, kafka: LocalKafka): Promise<void> {
  const node = kafka.nodes[0]!;
  const [log] = (await (await connected(t, kafka.url('lost'))).open('taskd.jobs', { partitions: 1 })).logs;
  await log!.append([{ type: 1 }], BatchClass.OWNER);
  node.signal('SIGSTOP');
  cpSync(node.dataFolder, `${node.dataFolder}.copy`, { recursive: true });
  node.signal('SIGCONT');
  await log!.append([{ type: 2 }], BatchClass.OWNER);
  let onLost = (_error: TaskdError): void => {};
  let onTrouble = (): void => {};
  const lost = new Promise<TaskdError>((resolve) => (onLost = resolve));
  const trouble = new Promise<void>((resolve) => (onTrouble = resolve));
  await new Promise((caughtUp) =>
    log!.read(0, { batch() {}, caughtUp, trouble: onTrouble, lost: (_, error) => onLost(error) }),
  );
  await node.stop();
  await trouble;
  const decision = log!.append([{ type: 3 }], BatchClass.OWNER).catch((error: TaskdError) => error.code);
  renameSync(node.dataFolder, `${node.dataFolder}.old`);
  renameSync(`${node.dataFolder}.copy`, node.dataFolder);
  await node.start();
  t.equal((await lost).code, ErrorCode.OFFSET_OUT_OF_RANGE, 'the reader is told');
  t.equal(await decision, ErrorCode.DATA_REPLACED, 'a record that was derived from the lost one is refused');
  t.strictSame(await types(log!), [1]);
}
