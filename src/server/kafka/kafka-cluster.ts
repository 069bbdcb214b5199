/**
 * The topics of one taskd cluster in Kafka. Their names begin with the cluster's prefix, written PREFIX below. The
 * topic `PREFIX.cluster` is the *cluster's log*: it records which topics belong to the cluster (see cluster-record.ts).
 *
 * Opening a topic creates it if necessary, checks its settings, and registers it in the cluster's log. Several servers
 * may open a topic at the same time.
 */

import { createTopicsV7, describeConfigsV4, type metadataV12 } from '@platformatic/kafka/apis';
import { ErrorCode, isTaskdError, TaskdError } from '../../base/errors.js';
import { loggedText } from '../../base/logged-error.js';
import type { HealthProblem } from '../../model/health-problem.js';
import { newerData, ownRelease, type Release, releaseFor } from '../../model/releases.js';
import { logPartitions, logRetentionBytes, logRetentionMs } from '../../model/run-log-limits.js';
import {
  alarmsTopicName,
  appsTopicName,
  historyTopicName,
  jobsTopicName,
  runLogsTopicName,
} from '../../model/system-topics.js';
import { alarmsRetentionMs } from '../../roles/scheduler/alarms/alarms.js';
import type { Timer } from '../../runtime/clock.js';
import { type Address, formatAddress } from '../../runtime/net.js';
import type { Runtime } from '../../runtime/runtime.js';
import { BatchClass } from '../../storage/batch/header.js';
import { ShardRuntime } from '../../storage/state-machine/shard-runtime.js';
import { stopAtNewerData } from '../../storage/state-machine/unknown-records.js';
import { versionProblem } from './api-versions.js';
import type { TopicLimits } from './brokers.js';
import { type ClusterChange, ClusterRecords, jsonRecord, type OwnTopic } from './cluster-record.js';
import { ClusterSnapshots } from './cluster-snapshots.js';
import { type KafkaAccess, refusal, unavailable } from './connection.js';
import { KafkaClient } from './kafka-client.js';
import { KafkaTaskLog } from './kafka-task-log.js';
import { messageBytesMin } from './message-limit.js';
import { TopicCreator } from './topic-creator.js';
import { explainUnsafe, settingsFor, type TopicRule, unsafeSettings } from './topic-rules.js';

export interface KafkaSettings extends KafkaAccess {
  readonly servers: readonly Address[];
  /** The names of the cluster's topics begin with this and a dot. */
  readonly prefix: string;
  /** The replication factor of new topics, and the minimum for existing ones. */
  readonly replicas: number;
}

export interface KafkaTopic {
  readonly name: string;
  readonly uuid: string;
  readonly topicId: number;
  readonly logs: readonly KafkaTaskLog[];
}

export const beatsTopicName = 'taskd.schedulers';
const clusterTopicName = 'taskd.cluster';
const adminMs = 10_000;
/**
 * A server acknowledges a batch only if it has recently checked that the cluster is not being moved out of Kafka. This
 * is the maximum age of that check.
 */
export const freshMs = 2_000;
const recheckMs = 60_000;

/**
 * Returns the topics that a scheduler needs, keyed by their taskd names. `shards` and `historyMs` are used only when a
 * topic is created, and don't change an existing topic.
 */
export function schedulerTopics(shards: number, historyMs: number): ReadonlyMap<string, TopicRule> {
  return new Map<string, TopicRule>([
    [appsTopicName, { partitions: 1 }],
    [jobsTopicName, { partitions: shards }],
    [historyTopicName, { partitions: 1, retention: { ms: historyMs } }],
    [runLogsTopicName, { partitions: logPartitions, retention: { ms: logRetentionMs, bytes: logRetentionBytes } }],
    [alarmsTopicName, { partitions: 1, retention: { ms: alarmsRetentionMs } }],
    [beatsTopicName, { partitions: 1, retention: { ms: 3_600_000 } }],
  ]);
}

interface Found {
  readonly metadata: metadataV12.MetadataResponseTopic;
  readonly limits: TopicLimits;
}

export class KafkaCluster {
  readonly client: KafkaClient;
  readonly records: ClusterRecords = new ClusterRecords();
  /** Kafka's id of the topic `PREFIX.cluster`. */
  id = '';
  /** The release that this process acts as. Set it before `connect`. */
  release: Release = ownRelease;
  readonly #settings: KafkaSettings;
  readonly #waitMs: number;
  readonly #creator: TopicCreator;
  readonly #opened: [rule: TopicRule, logs: readonly KafkaTaskLog[]][] = [];
  /** The `retention.ms` of each topic at its last lookup, by its name in Kafka. */
  readonly #retentionsMs = new Map<string, number>();
  /** What is wrong with the settings of open topics, by their names in Kafka. */
  readonly #unsafe = new Map<string, string>();
  #log: ShardRuntime<void> | undefined;
  #ownLog: KafkaTaskLog | undefined;
  #snapshots: ClusterSnapshots | undefined;
  /** True in a server, except while it compacts the cluster's log. */
  #mayCompact = false;
  /**
   * Pending calls of `refresh`. Each waits for a *check* that begins at `sinceMs` or later. A check reads the cluster's
   * log up to its current end.
   */
  readonly #refreshing = new Set<{ readonly sinceMs: number; readonly resolve: () => void }>();
  /** When the last complete check of the cluster's log began. */
  #checkedMs = Number.NEGATIVE_INFINITY;
  #onRecord: () => void = () => {};
  #timer: Timer | undefined;

  /** `waitMs` is how long each step of `connect` and `open` is retried while Kafka is unavailable. */
  constructor(runtime: Runtime, settings: KafkaSettings, waitMs: number) {
    this.#settings = settings;
    this.#waitMs = waitMs;
    this.#creator = new TopicCreator(runtime.logger, settings.replicas);
    this.client = new KafkaClient(runtime, settings.servers, settings);
    this.client.queues.lookUpLimit = ({ topic }) => this.#recheck(topic, true);
  }

  /** The cluster's Kafka URL, for error messages. */
  get name(): string {
    return `kafka://${this.#settings.servers.map(formatAddress).join(',')}/${this.#settings.prefix}`;
  }

  /**
   * Reads `PREFIX.cluster`, and keeps reading new records. Rejects with NOT_FOUND if that topic is missing and
   * `mayCreate` is false, and with UNSUPPORTED_VERSION if the cluster needs a newer release.
   */
  async connect(mayCreate: boolean): Promise<void> {
    await this.#persist(() => this.#checkVersion());
    const { sasl } = this.#settings;
    // The first token can take longer than a request may.
    if (sasl?.mechanism === 'OAUTHBEARER') await this.#persist(() => sasl.tokens.get());
    const rule = { partitions: 1 };
    const found = await this.#persist(() => this.#find(this.kafkaName(clusterTopicName), rule, mayCreate));
    const [log] = this.#follow(found, rule, { bases: [0] });
    this.id = found.metadata.topicId;
    const { offsets } = this.client;
    const [start, end] = await this.#persist(() =>
      Promise.all([offsets.start(log!.partition), offsets.end(log!.partition)]),
    );
    this.#ownLog = log;
    this.#snapshots = new ClusterSnapshots(this.records, start);
    this.#log = new ShardRuntime(log!, {
      replay: (record) => {
        this.#snapshots!.replay(record);
        this.#onRecord();
      },
      caughtUp: (_next, beganMs) => {
        this.#checkedMs = beganMs;
        for (const each of this.#refreshing)
          if (each.sinceMs <= beganMs && this.#refreshing.delete(each)) each.resolve();
      },
      lost: (logStart) => {
        const text =
          logStart > this.#log!.nextOffset
            ? "records about this cluster's topics or tokens were trimmed before this process read them: start it again"
            : "Kafka has lost records about this cluster's topics or tokens; exiting";
        this.client.runtime.logger.error({}, text);
        this.client.runtime.process.halt('failed');
      },
    });
    this.#log.start(start);
    await this.refresh();
    if (end > 0 && this.records.phase === 'new') throw this.#foreign(log!.partition.topic);
    const newer = this.#newerData();
    if (newer !== undefined) throw newer;
    this.#planRecheck();
  }

  /**
   * Checks that servers may use this cluster, and marks a new cluster as open. Rejects with CONFLICT during an import
   * or export, and after an export.
   */
  async assertOpen(): Promise<void> {
    if (this.records.phase === 'new') await this.write({ kind: 'created' });
    const { phase } = this.records;
    if (phase === 'open') return;
    const text =
      phase === 'exported'
        ? `the cluster has moved from ${this.name} to a data folder: start taskd without --log`
        : `the move ${phase === 'importing' ? 'to' : 'from'} ${this.name} is not complete: wait for it, or run "taskd move" again`;
    throw new TaskdError(ErrorCode.CONFLICT, text);
  }

  /**
   * Call this if the process is a server. From then on, the process exits if the cluster is moved out of Kafka, if it
   * needs a newer release, or if its certificate authority is replaced.
   */
  serve(): void {
    const { runtime, queues } = this.client;
    const { authority } = this.records;
    this.#mayCompact = true;
    this.#onRecord = () => {
      const newer = this.#newerData();
      if (newer !== undefined) return stopAtNewerData(runtime, newer);
      const isMoved = this.records.phase !== 'open';
      if (!isMoved && (authority === undefined || authority === this.records.authority)) return;
      const text = isMoved ? 'the cluster is being moved out of Kafka' : 'the keys of the cluster were replaced';
      runtime.logger.error({ kafka: this.name }, `${text}, so this server exits`);
      runtime.process.halt('failed');
    };
    // Before acknowledging batches, reread the cluster's log if the last check is too old. The cluster may have been
    // moved out of Kafka while this process was paused.
    queues.beforeAnswers = () => (runtime.clock.monotonicMs() - this.#checkedMs < freshMs ? undefined : this.refresh());
  }

  /** Resolves when `records` includes everything that was written before this call. */
  refresh(): Promise<void> {
    const { clock } = this.client.runtime;
    return new Promise((resolve, reject) => {
      const giveUp = (): void => reject(unavailable(`${this.name} does not answer`));
      const timer = Number.isFinite(this.#waitMs) ? clock.timer(Math.max(this.#waitMs, adminMs), giveUp) : undefined;
      const done = (): void => {
        timer?.cancel();
        resolve();
      };
      this.#refreshing.add({ sinceMs: clock.monotonicMs(), resolve: done });
      this.#log!.poke();
    });
  }

  /** Resolves when the change is stored, and `records` includes it. */
  async write(change: ClusterChange): Promise<void> {
    await this.#log!.write([jsonRecord(change)], BatchClass.OWNER);
  }

  /** Marks the cluster as needing these replay rules, unless it needs them already. */
  async raiseRules(rules: number): Promise<void> {
    if (rules <= this.records.needs.rules) return;
    const release = releaseFor(rules);
    await this.write({ kind: 'needs', release });
    this.client.runtime.logger.info({ rules }, `from now on, the data needs taskd ${release.name} or later`);
  }

  /**
   * Appends a snapshot to the cluster's log, then deletes the records before the *previous* snapshot. So a server that
   * lags still finds its next record. If this stops halfway, the next call makes up for it.
   */
  async compact(): Promise<void> {
    const previousAt = this.#snapshots!.latestAt;
    const parts = this.#snapshots!.take(this.#log!.nextOffset, this.client.runtime.random.below(2 ** 30));
    await this.#log!.write(parts, BatchClass.OWNER);
    await this.#ownLog!.trimBefore(previousAt);
  }

  /**
   * Opens a topic. Pass `copied` if another log will be copied into the topic. It holds that log's topic id and the
   * offset at which each partition starts, so that the copy keeps the same id and offsets.
   */
  async open(
    name: string,
    rule: TopicRule,
    copied?: Pick<OwnTopic, 'topicId' | 'bases' | 'unused'>,
  ): Promise<KafkaTopic> {
    const kafkaName = this.kafkaName(name);
    const before = this.records.topics.get(name);
    const mustExist = before !== undefined && rule.retention === undefined;
    const found = await this.#persist(() => this.#find(kafkaName, rule, !mustExist, mustExist));
    const { topicId: uuid, partitions } = found.metadata;
    if (before?.uuid !== uuid) {
      if (mustExist) throw deleted(kafkaName);
      const bases = copied?.bases ?? partitions.map(() => 0);
      if (bases.length > partitions.length) {
        const text = `the Kafka topic ${kafkaName} has ${partitions.length} partitions, but needs ${bases.length}: add some`;
        throw new TaskdError(ErrorCode.INVALID, text);
      }
      const { brokers, offsets, runtime } = this.client;
      const all = brokers.follow(
        found.metadata,
        partitions.map(() => 0),
        found.limits,
      );
      const ends = await this.#persist(() => Promise.all(all.map((each) => offsets.end(each))));
      const topicId = copied?.topicId ?? 2 ** 16 + runtime.random.below(2 ** 30);
      // Register the topic only if it is empty. If it has records, there are two cases. Either another server of this
      // cluster wrote them: servers register a topic before writing to it, so `refresh` finds the registration. Or the
      // topic belongs to another cluster or program, and the check below throws.
      if (ends.some((end) => end > 0)) await this.refresh();
      else
        await this.write({
          kind: 'topic',
          topic: { name, uuid, topicId, bases, unused: copied?.unused },
          replaces: before?.uuid,
        });
    }
    const own = this.records.topics.get(name);
    if (own?.uuid !== uuid) throw this.#foreign(kafkaName);
    return { name, uuid, topicId: own.topicId, logs: this.#follow(found, rule, own) };
  }

  /** How long Kafka keeps the records of an open topic. A change in Kafka shows here within `recheckMs`. */
  retentionMs(name: string): number {
    const ms = this.#retentionsMs.get(this.kafkaName(name))!;
    return ms >= 0 ? ms : Number.POSITIVE_INFINITY;
  }

  /** The open topics whose settings were unsafe at their last check. */
  problems(): HealthProblem[] {
    return Array.from(this.#unsafe, ([topic, text]) => ({ key: `kafka-topic:${topic}`, text, isShared: true }));
  }

  close(): void {
    this.#timer?.cancel();
    this.#log?.close();
    this.client.close();
  }

  #newerData(): TaskdError | undefined {
    const { needs } = this.records;
    return needs.rules > this.release.rules ? newerData(`the cluster at ${this.name}`, needs, this.release) : undefined;
  }

  #persist<T>(request: () => Promise<T>): Promise<T> {
    return this.client.brokers.persist(this.#waitMs, request);
  }

  /** The name that a topic of taskd has in Kafka. */
  kafkaName(name: string): string {
    return name.replace(/^taskd/, this.#settings.prefix);
  }

  #follow(
    { metadata, limits }: Found,
    rule: TopicRule,
    { bases, unused }: Pick<OwnTopic, 'bases' | 'unused'>,
  ): readonly KafkaTaskLog[] {
    const logs = this.client.brokers
      .follow(metadata, bases, limits, unused)
      .map((each) => new KafkaTaskLog(this.client, each));
    this.#opened.push([rule, logs]);
    return logs;
  }

  async #checkVersion(): Promise<void> {
    const { apiKeys } = await this.client.brokers.versions(adminMs);
    const problem = versionProblem(apiKeys, this.#settings.sasl !== undefined);
    if (problem !== undefined) throw new TaskdError(ErrorCode.UNSUPPORTED_VERSION, `${this.name} ${problem}`);
  }

  /**
   * Looks a topic up in Kafka and checks its settings. Rejects with INVALID if the settings are unsafe. Creates a missing
   * topic if `mayCreate` is true, and rejects with NOT_FOUND if it is false. If `hasExisted` is true, that error is
   * NOT_READY instead, which makes the caller retry.
   */
  async #find(topic: string, rule: TopicRule, mayCreate: boolean, hasExisted = false): Promise<Found> {
    const { brokers, topics } = await this.client.brokers.describe([topic]);
    const metadata = topics[0]!;
    if (metadata.errorCode !== 0) {
      const error = refusal(metadata.errorCode, `the topic ${topic}`);
      if (error.hint !== 'UNKNOWN_TOPIC_OR_PARTITION') throw lasting(error);
      if (mayCreate) return this.#create(topic, rule, brokers.length);
      if (!hasExisted)
        throw new TaskdError(ErrorCode.NOT_FOUND, `there is no taskd cluster at ${this.name}: check the prefix`);
      throw unavailable(deleted(topic).message);
    }
    const replicas = Math.min(...metadata.partitions.map(({ replicaNodes }) => replicaNodes.length));
    if (replicas < this.#settings.replicas) {
      const remedy = `add replicas with kafka-reassign-partitions.sh, or accept fewer with replicas=${replicas} in --log`;
      const text = `the Kafka topic ${topic} has the replication factor ${replicas}, not ${this.#settings.replicas}`;
      throw new TaskdError(ErrorCode.INVALID, `${text}: ${remedy}`);
    }
    const resources = [
      {
        resourceType: 2 as const,
        resourceName: topic,
        configurationKeys: Object.keys(settingsFor(rule, 1, messageBytesMin)),
      },
    ];
    const [withSynonyms, withDocumentation] = [false, false];
    const { results } = await this.client.brokers.any(adminMs, (to) =>
      describeConfigsV4.api.async(to, resources, withSynonyms, withDocumentation),
    );
    const { errorCode, errorMessage, configs } = results[0]!;
    if (errorCode !== 0) throw lasting(refusal(errorCode, `the settings of the topic ${topic}`, errorMessage));
    const values = new Map(configs.map(({ name, value }) => [name, value ?? '']));
    this.#retentionsMs.set(topic, Number(values.get('retention.ms') || -1));
    const limits = {
      inSyncMin: Number(values.get('min.insync.replicas')),
      messageBytesMax: Number(values.get('max.message.bytes')),
    };
    for (const [, logs] of this.#opened)
      for (const { partition } of logs) if (partition.topic === topic) Object.assign(partition, limits);
    const unsafe = unsafeSettings(rule, replicas, values);
    if (unsafe.length === 0) return { metadata, limits };
    throw new TaskdError(ErrorCode.INVALID, explainUnsafe(topic, formatAddress(this.#settings.servers[0]!), unsafe));
  }

  /** Asks Kafka to create a topic. Rejects even on success, so that the caller retries and looks the topic up again. */
  async #create(topic: string, rule: TopicRule, running: number): Promise<never> {
    const { replicas } = this.#settings;
    if (running < replicas) {
      const remedy = 'start the others. For a Kafka with fewer brokers, add ?replicas=N to --log';
      throw unavailable(`taskd's topics need ${replicas} Kafka brokers, but Kafka lists only ${running}: ${remedy}`);
    }
    const { errorCode, errorMessage } = await this.#creator.create(topic, rule, async (settings, isTrial) => {
      const configs = Object.entries(settings).map(([name, value]) => ({ name, value }));
      const wanted = {
        name: topic,
        numPartitions: rule.partitions,
        replicationFactor: replicas,
        assignments: [],
        configs,
      };
      const { topics } = await this.client.brokers.any(2 * adminMs, (to) =>
        createTopicsV7.api.async(to, [wanted], adminMs, isTrial),
      );
      return topics[0]!;
    });
    const error = refusal(errorCode, `creating the topic ${topic}`, errorMessage);
    if (errorCode === 0 || error.hint === 'TOPIC_ALREADY_EXISTS')
      throw unavailable(`the topic ${topic} is being created`, 'CREATING');
    if (error.hint !== 'REQUEST_TIMED_OUT') throw lasting(error);
    throw unavailable(`Kafka timed out while creating the topic ${topic}: start a majority of its controllers`);
  }

  #foreign(topic: string): TaskdError {
    const text = `the Kafka topic ${topic} has records of another cluster or program`;
    return new TaskdError(
      ErrorCode.CONFLICT,
      `${text}: give this cluster its own prefix, as in --log kafka://HOST:9092/PREFIX`,
    );
  }

  #planRecheck(): void {
    this.#timer = this.client.runtime.clock.timer(recheckMs, () => {
      this.#planRecheck();
      for (const [, [log]] of this.#opened) void this.#recheck(log!.partition.topic, false);
      if (this.#mayCompact && this.#snapshots!.isDue(this.#log!.nextOffset)) void this.#compactOrWarn();
    });
  }

  async #compactOrWarn(): Promise<void> {
    this.#mayCompact = false;
    await this.compact().catch((error: Error) => {
      const fields = { topic: this.#ownLog!.partition.topic, reason: loggedText(error) };
      this.client.runtime.logger.warn(fields, 'old records of a Kafka topic could not be trimmed');
    });
    this.#mayCompact = true;
  }

  /**
   * Looks up the settings of an open topic, and logs an error if they are unsafe. With `isAfterRefusal`, it logs only
   * news, so that a series of refused batches doesn't flood the log.
   */
  async #recheck(topic: string, isAfterRefusal: boolean): Promise<void> {
    const [rule] = this.#opened.find(([, [log]]) => log!.partition.topic === topic)!;
    try {
      await this.#find(topic, rule, false);
      this.#unsafe.delete(topic);
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.INVALID)) return;
      if (isAfterRefusal && this.#unsafe.get(topic) === error.message) return;
      this.#unsafe.set(topic, error.message);
      this.client.runtime.logger.error({ reason: loggedText(error) }, 'a Kafka topic is no longer safe');
    }
  }
}

/** Converts an error that only an operator can fix to INVALID, which is not retried. */
function lasting(error: TaskdError): TaskdError {
  const needsOperator = /AUTHORIZATION|POLICY|INVALID_(?:CONFIG|REQUEST|TOPIC|PARTITIONS)/.test(error.hint);
  return needsOperator ? new TaskdError(ErrorCode.INVALID, error.message) : error;
}

function deleted(topic: string): TaskdError {
  const text = `the Kafka topic ${topic} was deleted, along with the cluster's jobs and runs`;
  return new TaskdError(
    ErrorCode.DATA_LOSS,
    `${text}: restore Kafka's data, or begin a new cluster, with another prefix and new data folders`,
  );
}
