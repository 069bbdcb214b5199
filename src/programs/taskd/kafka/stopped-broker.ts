/**
 * Reads and replaces the topics in the data folder of a stopped broker. While `StoppedBroker` has the folder open, no
 * records expire and no clients are served.
 */

import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { batchRecordsMax, recordBatchBytesMax } from '../../../base/limits.js';
import type { TopicConfig } from '../../../base/topic-config.js';
import { floorRelease } from '../../../model/releases.js';
import { ControlRecord, controlRecordBatch } from '../../../roles/broker/partitions/partition-state.js';
import { PartitionTaskLog } from '../../../roles/broker/partitions/partition-task-log.js';
import { Partitions } from '../../../roles/broker/partitions/partitions.js';
import { beginTimeline, synced } from '../../../roles/broker/timeline/begin-timeline.js';
import { Cluster } from '../../../roles/broker/topics/cluster.js';
import { clusterTopic, type TopicInfo } from '../../../roles/broker/topics/cluster-shard.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { BatchBuilder } from '../../../storage/batch/builder.js';
import { Attribute, BatchClass } from '../../../storage/batch/header.js';
import { brokersName } from '../../../storage/log/data-folder.js';
import { LogStore } from '../../../storage/log/log-store.js';
import type { PartitionLog } from '../../../storage/log/partition-log.js';
import type { CommittedBatch, TaskLog } from '../../../storage/state-machine/task-log.js';
import type { LogSource } from './log-copy.js';

export class StoppedBroker {
  readonly #runtime: Runtime;
  readonly #store: LogStore;
  readonly #partitions: Partitions;
  readonly #cluster: Cluster;

  /**
   * Opens the data folder, and creates it if it is missing. Rejects with CONFLICT if it belongs to a replicated broker,
   * and with the errors of `LogStore.open`.
   */
  static async open(runtime: Runtime, folder: string): Promise<StoppedBroker> {
    if (await runtime.files.exists(`${folder}/${brokersName}`)) {
      const risk = 'it may lack acknowledged records, and the other brokers could go on without it';
      const remedy = 'restore the cluster to one broker, and empty the folders of the others';
      throw new TaskdError(
        ErrorCode.CONFLICT,
        `${folder} belongs to a replicated broker, so ${risk}: ${remedy}. See "Moving replicated brokers" in docs/reference/procedures/kafka-move.md`,
      );
    }
    const store = await LogStore.open(runtime, folder, { newNeeds: floorRelease });
    await beginTimeline(runtime, store, folder);
    const partitions = new Partitions(store, runtime.logger, 1);
    await partitions.openTopic(clusterTopic);
    const partition = partitions.get(clusterTopic.topicId, 0);
    partition.assertServing();
    const tasks = new PartitionTaskLog(runtime, partition);
    const cluster = new Cluster({ tasks, partition, logger: runtime.logger }, runtime.random);
    await cluster.start();
    partitions.timelineStart = cluster.shard.timelineStart;
    return new StoppedBroker(runtime, store, partitions, cluster);
  }

  private constructor(runtime: Runtime, store: LogStore, partitions: Partitions, cluster: Cluster) {
    this.#runtime = runtime;
    this.#store = store;
    this.#partitions = partitions;
    this.#cluster = cluster;
  }

  get clusterId(): string {
    return this.#store.clusterId;
  }

  /** The replay rules that the folder needs. */
  get rules(): number {
    return this.#store.needs.rules;
  }

  raiseRules(rules: number): Promise<void> {
    return this.#store.raiseRules(rules);
  }

  get topics(): readonly TopicInfo[] {
    return [...this.#cluster.shard.topics()];
  }

  /** Returns a topic's logs, one per partition, or [] if there is no such topic. Rejects if a log is damaged. */
  async logs(name: string): Promise<TaskLog[]> {
    const topic = this.#cluster.shard.topicNamed(name);
    if (topic === undefined) return [];
    await this.#partitions.openTopic(topic);
    return Array.from({ length: topic.partitions }, (_, index) => {
      const partition = this.#partitions.get(topic.topicId, index);
      partition.assertWritable();
      return new PartitionTaskLog(this.#runtime, partition);
    });
  }

  /** Returns the log of a topic with one partition. Creates the topic if necessary. */
  async ensureLog(name: string): Promise<TaskLog> {
    await this.#cluster.createTopic({ name, partitions: 1, replicas: 1, ifAbsent: true, config: {} });
    return (await this.logs(name))[0]!;
  }

  /**
   * Replaces the logs of a topic with copies of `sources`, one per partition. The records keep their offsets and append
   * times. The old logs are moved to the data folder's `trash/`.
   */
  async replace(name: string, config: TopicConfig, sources: readonly LogSource[]): Promise<void> {
    const wanted = { name, partitions: sources.length, replicas: 1, ifAbsent: true, config };
    const { topicId } = await this.#cluster.createTopic(wanted);
    await this.#store.remove(topicId);
    for (const [index, source] of sources.entries()) {
      const log = await this.#store.create(topicId, index, source.start);
      log.isInternal = true;
      await log.raiseTerm();
      for await (const batches of source.read(source.start)) {
        for (const batch of batches) append(log, batch);
        await synced(log);
      }
      skipIfFar(log, source.end ?? 0);
      await synced(log);
    }
  }

  async close(): Promise<void> {
    this.#cluster.close();
    await this.#partitions.stop();
    await this.#store.close();
  }
}

/** Makes the log end at `end`, if that is too far for a batch of control records. */
function skipIfFar(log: PartitionLog, end: number, timeMs?: number): void {
  if (end - log.logEnd <= batchRecordsMax) return;
  log.append(controlRecordBatch({ type: ControlRecord.NO_OP }, end - log.logEnd - 1), true, timeMs);
}

/** Appends a batch at its original offset. Fills any gap before it with control records, which readers skip. */
function append(log: PartitionLog, { baseOffset, records, batchClass, appendTimestampMs }: CommittedBatch): void {
  const builder = new BatchBuilder();
  const fields = { baseTimestamp: appendTimestampMs, batchClass };
  skipIfFar(log, baseOffset, appendTimestampMs);
  while (log.logEnd < baseOffset) {
    for (let left = Math.min(baseOffset - log.logEnd, batchRecordsMax); left > 0; left--)
      builder.append({ type: ControlRecord.NO_OP });
    log.append(
      builder.finish({ ...fields, batchClass: BatchClass.OWNER, attributes: Attribute.CONTROL }),
      true,
      appendTimestampMs,
    );
  }
  if (!records.every((record) => builder.append(record))) {
    const limit = `taskd's own log allows at most ${batchRecordsMax} records and ${recordBatchBytesMax} bytes in a batch`;
    const remedy =
      'Check whether another program has written to the Kafka topic. This command has not changed anything in Kafka';
    throw new TaskdError(
      ErrorCode.TOO_LARGE,
      `the batch at offset ${baseOffset} is too large, because ${limit}. ${remedy}`,
    );
  }
  log.append(builder.finish(fields), true, appendTimestampMs);
}
