/** Tests a scheduler's logs against a fake Kafka that answers only requests for topics and their settings. */

import { MetricSet } from '../../../src/base/counters.js';
import { ErrorCode, Retry } from '../../../src/base/errors.js';
import { silentLogger } from '../../../src/base/logger.js';
import type { StateAdmission } from '../../../src/model/state-growth.js';
import { historyTopicName, jobsTopicName } from '../../../src/model/system-topics.js';
import { taskd } from '../../../src/net/wire/generated/messages.js';
import { historyDefaults } from '../../../src/roles/broker/history/history-store.js';
import type { ProduceCall } from '../../../src/roles/scheduler/scheduler-deps.js';
import { nodeRuntime } from '../../../src/runtime/node/node-runtime.js';
import { unavailable } from '../../../src/server/kafka/connection.js';
import { KafkaCluster, type KafkaSettings, schedulerTopics } from '../../../src/server/kafka/kafka-cluster.js';
import { type KafkaLogsOptions, openKafkaLogs } from '../../../src/server/kafka/kafka-logs.js';
import { OwnIndex, type OwnIndexOptions } from '../../../src/server/kafka/own-index.js';
import { settingsFor } from '../../../src/server/kafka/topic-rules.js';
import { BatchBuilder } from '../../../src/storage/batch/builder.js';
import { BatchClass } from '../../../src/storage/batch/header.js';
import t, { type Test } from '../../support/tap.js';

const dayMs = 86_400_000;

/** Opens the logs. `kafka.historyMs` is the `retention.ms` of the history topic. No partition has a known leader. */
async function open(t: Test, kafka: { historyMs: number }, stateAdmission?: StateAdmission) {
  const settings = { servers: [], prefix: 'taskd', replicas: 1 } as unknown as KafkaSettings;
  const cluster = new KafkaCluster(nodeRuntime(silentLogger), settings, 0);
  const rules = schedulerTopics(1, 0);
  for (const [i, name] of [...rules.keys()].entries())
    cluster.records.topics.set(name, { name, uuid: name, topicId: 100 + i, bases: [0] });
  const describeConfigs = {
    send(_key: number, _version: number, create: () => { buffer: Buffer }, ...rest: unknown[]) {
      const isHistory = create().buffer.includes(historyTopicName);
      const values = settingsFor(
        isHistory ? { partitions: 1, retention: { ms: kafka.historyMs } } : { partitions: 1 },
        1,
        1_000_000,
      );
      const configs = Object.entries(values).map(([name, value]) => ({ name, value }));
      (rest.at(-1) as (error: null, answer: object) => void)(null, { results: [{ errorCode: 0, configs }] });
    },
  };
  const partitions = [{ partitionIndex: 0, leaderId: -1, leaderEpoch: 0, replicaNodes: [0] }];
  Object.assign(cluster.client.brokers, {
    describe: async ([name]: string[]) => ({ topics: [{ name, topicId: name, errorCode: 0, partitions }] }),
    any: (_ms: number, send: (to: object) => unknown) => send(describeConfigs),
    persist: (_ms: number, request: () => unknown) => request(),
    failed: () => {},
  });
  const opened = t.capture(OwnIndex, 'open', async () => ({ listeners: [], stop: async () => {} }));
  const services = { onCall: () => {}, onStream: () => {} };
  const options = { dataFolder: t.testdir(), shards: 1, history: historyDefaults, services, stateAdmission };
  const logs = await openKafkaLogs(cluster, { ...options, metrics: new MetricSet() } as unknown as KafkaLogsOptions);
  t.teardown(async () => {
    await logs.close();
    cluster.close();
  });
  const recheck = () => cluster.open(historyTopicName, rules.get(historyTopicName)!);
  return { cluster, logs, recheck, history: (opened()[0]!.args[1] as OwnIndexOptions).history };
}

t.test("the history's index keeps runs as long as the topic does, whatever --history-time says", async (t) => {
  const kafka = { historyMs: 90 * dayMs };
  const { history, recheck } = await open(t, kafka);
  t.same({ ...history }, { ...historyDefaults, retentionMs: 90 * dayMs });
  kafka.historyMs = -1;
  await recheck();
  t.equal(history.retentionMs, Number.POSITIVE_INFINITY);
});

t.test("a scheduler that can't reach Kafka tells producers to try another one", async (t) => {
  const { cluster, logs } = await open(t, { historyMs: dayMs });
  const { topicId } = cluster.records.topics.get(jobsTopicName)!;
  const builder = new BatchBuilder();
  builder.append({ type: 1 });
  const batchClass = BatchClass.CLIENT;
  const payload = builder.finish({ baseTimestamp: 0, batchClass });
  const produce = () =>
    new Promise((reply, fail) =>
      logs.produce({ topicId, partition: 0, batchClass, startId: 0 }, {
        payload,
        reply,
        fail,
      } as unknown as ProduceCall),
    );
  const elsewhere = { code: ErrorCode.NOT_READY, retry: Retry.OTHER, retryAfterMs: 100 };
  await t.rejects(produce(), elsewhere);
  cluster.client.isReplaced = () => Promise.reject(unavailable('no answer'));
  const marks = [{ topicId, partition: 0, offset: 0, appendMs: 0 }];
  await t.rejects(logs.checkMarks({ marks } as never, topicId), elsewhere);
  cluster.client.queues.send = () => Promise.reject(unavailable('too few replicas', 'NOT_ENOUGH_REPLICAS'));
  await t.rejects(produce(), { ...elsewhere, retry: Retry.AFTER }, 'Kafka would give every scheduler this answer');
});

t.test('new runs need memory before they go to Kafka', async (t) => {
  const admit = (shard: number, records: readonly unknown[]): never => {
    throw new Error(`no room for ${records.length} in shard ${shard}`);
  };
  const { cluster, logs } = await open(t, { historyMs: dayMs }, { admit });
  const { topicId } = cluster.records.topics.get(jobsTopicName)!;
  const builder = new BatchBuilder();
  const { RUN_SUBMIT, RUN_CANCEL, JOB_RUN } = taskd.RecordType;
  for (const type of [RUN_SUBMIT, RUN_CANCEL, JOB_RUN]) builder.append({ type });
  const batchClass = BatchClass.CLIENT;
  const call = { payload: builder.finish({ baseTimestamp: 0, batchClass }) } as unknown as ProduceCall;
  t.throws(() => logs.produce({ topicId, partition: 0, batchClass, startId: 0 }, call), /no room for 3 in shard 0/);
});
