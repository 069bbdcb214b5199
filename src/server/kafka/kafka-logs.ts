/**
 * Sets up a scheduler whose logs are in Kafka: its topics, its shard assignment, its run history and its gateway.
 *
 * The history (copies of ended runs) is stored in the topic `PREFIX.history`. Two schedulers keep an index of that
 * topic in their data folders, and the others ask them: see indexer-choice.ts.
 */

import type { MetricSet } from '../../base/counters.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { artifactsService, brokerService, kafkaKey, schedulerService } from '../../discovery/instance.js';
import type { Registry } from '../../discovery/registry.js';
import type { StateAdmission } from '../../model/state-growth.js';
import { appsTopicName, historyTopicName, jobsTopicName } from '../../model/system-topics.js';
import type { Connections } from '../../net/rpc/connections.js';
import type { ServiceRegistry } from '../../net/rpc/service.js';
import type { HistoryOptions } from '../../roles/broker/history/history-store.js';
import type { SchedulerDeps } from '../../roles/scheduler/scheduler-deps.js';
import { FileError } from '../../runtime/files.js';
import type { Address } from '../../runtime/net.js';
import { kafkaHistoryName } from '../../storage/log/data-folder.js';
import type { TaskLog } from '../../storage/state-machine/task-log.js';
import { BeatAssignment, runningSchedulers } from './beat-assignment.js';
import { Gateway } from './gateway.js';
import { beatsTopicName, type KafkaCluster, type KafkaTopic, schedulerTopics } from './kafka-cluster.js';
import { KafkaWipe } from './kafka-wipe.js';
import { indexerHelp, OwnIndex } from './own-index.js';
import { SharedHistory } from './shared-history.js';

/**
 * How long `checkOthers` waits for a scheduler that uses the same Kafka topics to register with the name servers. If
 * the scheduler is still unregistered after that, it is assumed to belong to another cluster.
 */
const registrationMs = 10_000;

export interface KafkaLogsOptions {
  readonly nodeId: string;
  readonly connections: Connections;
  readonly address: Address;
  readonly dataFolder: string;
  readonly shards: number;
  readonly history: HistoryOptions;
  readonly services: ServiceRegistry;
  readonly stateAdmission?: StateAdmission;
  readonly metrics: MetricSet;

  /** Resolves with the registry client, after this process has checked that no running scheduler has its node id. */
  readonly discovery: Promise<Registry>;
}

/**
 * Opens the topics, and returns the scheduler's dependencies that use them. Also registers the RPC handlers of the
 * gateway, which answers clients in place of a broker.
 */
export async function openKafkaLogs(
  cluster: KafkaCluster,
  options: KafkaLogsOptions,
): Promise<Omit<SchedulerDeps, 'pastRun'> & { readonly index: OwnIndex; close(): Promise<void> }> {
  const { client } = cluster;
  const { runtime } = client;
  const folder = `${options.dataFolder}/${kafkaHistoryName}`;
  await runtime.files.makeFolder(folder);
  const lock = await runtime.files.lock(folder).catch((error: unknown) => {
    if (!(error instanceof FileError) || error.code !== 'LOCKED') throw error;
    throw new TaskdError(
      ErrorCode.CONFLICT,
      `${options.dataFolder} is in use by another scheduler: choose another --data`,
    );
  });
  const rules = schedulerTopics(options.shards, options.history.retentionMs);
  const topics = await Promise.all(Array.from(rules, ([name, rule]) => cluster.open(name, rule)));
  const topic = (name: string): KafkaTopic => topics.find((each) => each.name === name)!;
  const jobs = topic(jobsTopicName);
  const beats = topic(beatsTopicName).logs[0]!;
  const { uuid, logs } = topic(historyTopicName);
  // The index follows the topic's retention. `--history-time` applies only when the topic is created.
  const kept: HistoryOptions = {
    ...options.history,
    get retentionMs() {
      return cluster.retentionMs(historyTopicName);
    },
  };
  const indexed = { ...options, folder, topicUuid: uuid, log: logs[0]!, history: kept };
  const index = await OwnIndex.open(runtime, indexed);
  const history = new SharedHistory(runtime, index, indexed);
  let assignment: BeatAssignment | undefined;
  let checked: Promise<void> | undefined;
  const { address } = options;
  const wipe = new KafkaWipe(cluster, index, history, options);
  const gateway = new Gateway({
    client,
    apps: topic(appsTopicName),
    jobs,
    wipe,
    address,
    assignment: () => assignment,
    stateAdmission: options.stateAdmission,
  });
  gateway.register(options.services);
  history.register(options.services);
  options.metrics.gauge('history_indexer', indexerHelp, () => Number(index.isIndexer));
  wipe.wipes.registerMetrics(options.metrics);
  return {
    index,
    async ensureTopic(name) {
      checked ??= checkOthers(cluster, beats, options);
      await checked;
      return { topicId: topic(name).topicId, partitions: topic(name).logs.length };
    },
    taskLog: (topicId, partition) => topics.find((each) => each.topicId === topicId)!.logs[partition]!,
    historyEnds: () => history.ends(),
    historyArtifacts: (app, digests) => history.artifactsOf(app, digests),
    erasedArtifacts: (app) => history.erasedArtifactsOf(app),
    indexHistory: () => index.history?.indexPending(),
    group: (scheduler) => ({
      member: () =>
        (assignment = new BeatAssignment(runtime.clock, beats, scheduler, jobs.logs, runtime.random.u32(), index)),
    }),
    produce: (request, call) => gateway.produce(request, call),
    checkMarks: (request) => gateway.checkMarks(request),
    async close() {
      wipe.wipes.stop();
      await index.stop();
      await lock.release();
    },
  };
}

/**
 * Checks that the Kafka topics and the name servers belong to the same taskd cluster. Rejects with CONFLICT if:
 * - another registered broker or artifact server doesn't use these topics, or
 * - a scheduler writes heartbeats to the log `beats`, but is unknown to the name servers.
 */
async function checkOthers(
  { id, name, client }: KafkaCluster,
  beats: TaskLog,
  options: KafkaLogsOptions,
): Promise<void> {
  const { clock } = client.runtime;
  const registry = await options.discovery;
  const servers = await Promise.all(
    [brokerService, artifactsService].map((service) => registry.known(service).catch(() => [])),
  );
  const other = servers
    .flat()
    .find(({ metadata, instanceId }) => metadata[kafkaKey] !== id && instanceId !== options.nodeId);
  if (other !== undefined) {
    const text = `${other.instanceId} is registered with these name servers, but does not use ${name}`;
    throw new TaskdError(ErrorCode.CONFLICT, `${text}: stop it, or give all servers of a cluster the same --log`);
  }
  for (const endMs = clock.monotonicMs() + registrationMs; registry.isConnected;) {
    const members = await client.brokers.persist(Number.POSITIVE_INFINITY, () => runningSchedulers(beats, clock));
    const known = await registry.known(schedulerService).catch(() => undefined);
    const stranger = known && members.find((member) => !known.some(({ instanceId }) => instanceId === member));
    if (stranger === undefined) return;
    if (clock.monotonicMs() < endMs) continue;
    const text = `another cluster uses ${name}, and its scheduler ${stranger} is unknown to this cluster's name servers`;
    const remedy = 'to join it, list its name servers in --name-servers. Otherwise choose another prefix in --log';
    throw new TaskdError(ErrorCode.CONFLICT, `${text}: ${remedy}`);
  }
}
