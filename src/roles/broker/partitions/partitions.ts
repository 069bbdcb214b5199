import { ErrorCode, isTaskdError, Retry, TaskdError } from '../../../base/errors.js';
import { inParallel } from '../../../base/in-parallel.js';
import type { Logger } from '../../../base/logger.js';
import { partitionKey } from '../../../base/partition-key.js';
import { thrownMessage } from '../../../base/thrown.js';
import { fullTopicConfig } from '../../../base/topic-config.js';
import type { StateAdmission } from '../../../model/state-growth.js';
import { runLogsTopicName } from '../../../model/system-topics.js';
import type { LogStore } from '../../../storage/log/log-store.js';
import { offsetMinOf } from '../timeline/timeline.js';

import type { FirstVoters, TopicInfo } from '../topics/cluster-shard.js';
import { admissionOf } from './admission.js';
import { type LeaderLog, SoleReplica } from './leader-log.js';
import { Partition } from './partition.js';

/**
 * Maximum number of partitions that are opened, created or saved concurrently. Each of these operations needs a few
 * disk syncs. A replicated broker has no such limit.
 */
const openingMax = 16;

/**
 * At startup, each partition replays its unsaved bytes: the part of its log after the last snapshot. This is the
 * approximate limit on the unsaved bytes of all partitions together.
 */
const unsavedBytesMax = 512 * 1024 * 1024;
/**
 * On a clean shutdown, snapshot a partition only if it has more unsaved bytes than this. Smaller amounts are quick to
 * read at startup.
 */
const worthSavingBytes = 64 * 1024;
const snapshotBytesMin = 1024 * 1024;
const snapshotBytesMax = 64 * 1024 * 1024;
/**
 * Replicated brokers save snapshots this many times as often. A new leader must replay the unsaved bytes while clients
 * wait, so frequent snapshots make a leader change faster.
 */
const sharedSavingFactor = 8;

/** Gives access to the logs of a replicated broker while that broker is the leader. See `ReplicaSet`. */
export interface SharedLogs {
  /** The number of brokers. Each has a replica of every partition. */
  readonly count: number;
  /** What to store with a topic that is created now. */
  readonly firstVoters: FirstVoters | undefined;
  /** Time since any broker last accepted a heartbeat from the previous leader. */
  readonly formerSilentMs: number;
  /**
   * Creates the partition if necessary. Resolves when this broker leads the partition and all records in its log are
   * committed. `first` is the topic's `firstVoters`.
   */
  lead(topicId: number, partition: number, first: FirstVoters | undefined, isInternal: boolean): Promise<LeaderLog>;
  /** Removes the replicas of a deleted topic, on all brokers. Resolves when this broker has removed its own. */
  remove(topicId: number): Promise<void>;
}

/** The partitions of this broker by topic id and number. */
export class Partitions {
  /** Called when the high watermark or the state of any partition has changed. */
  onCommitted: (partition: Partition) => void = () => {};
  /** A number by which clients detect that the broker has restarted. Chosen at random at each start. Never 0. */
  readonly startId: number;
  /** See `ClusterShard.timelineStart`. Set it before opening any topic other than `__cluster`. */
  timelineStart = 0;
  /** Set it before opening the topic of the shards. */
  stateAdmission: StateAdmission | undefined;
  readonly #store: LogStore;
  readonly #shared: SharedLogs | undefined;
  readonly #host: { logger: Logger; snapshotBytes: number };
  readonly #counters: { readonly read: (partition: Partition) => number; removed: number }[] = [];
  readonly #byKey = new Map<number, Partition>();
  #isStopped = false;
  readonly #opening = new Map<number, Promise<void>>();
  /** The topics of which a partition could not be opened, by topic id. */
  readonly #unopenedTopics = new Map<number, { readonly partitions: number; readonly cause: string }>();

  constructor(store: LogStore, logger: Logger, startId: number, shared?: SharedLogs) {
    this.#shared = shared;
    this.startId = startId;
    this.#store = store;
    this.#host = { logger, snapshotBytes: snapshotBytesMax };
  }

  get replicas(): number {
    return this.#shared?.count ?? 1;
  }

  get firstVoters(): FirstVoters | undefined {
    return this.#shared?.firstVoters;
  }

  find(topicId: number, partition: number): Partition | undefined {
    return this.#byKey.get(partitionKey(topicId, partition));
  }

  /** Returns the partition. If it is missing, throws the error that `absence()` returns. */
  get(topicId: number, partition: number): Partition {
    const found = this.find(topicId, partition);
    if (found !== undefined) return found;
    throw this.absence(topicId, partition);
  }

  /**
   * Like `find`, but throws NOT_READY while the partition waits for its replicas. Use this if an answer would treat a
   * missing partition as one without records.
   */
  findExisting(topicId: number, partition: number): Partition | undefined {
    const found = this.find(topicId, partition);
    if (found === undefined && this.#isWaiting(topicId, partition)) throw this.absence(topicId, partition);
    return found;
  }

  /** The error for a partition that `find` doesn't return: NOT_READY if it exists but isn't open, else NOT_FOUND. */
  absence(topicId: number, partition: number): TaskdError {
    const name = `partition ${partition} of the topic with id ${topicId}`;
    const failure = this.openFailure(topicId, partition);
    if (failure !== undefined)
      return new TaskdError(ErrorCode.NOT_READY, `${name} ${failure}`, { retry: Retry.AFTER, retryAfterMs: 1_000 });
    if (!this.#isWaiting(topicId, partition)) {
      const remedy = 'the topic may have been deleted; if it was created again, repeat the call';
      return new TaskdError(ErrorCode.NOT_FOUND, `this broker has no ${name}: ${remedy}`);
    }
    const message = `${name} is waiting for its replicas: see "taskctl cluster health"`;
    return new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.AFTER, retryAfterMs: 100 });
  }

  /** For a partition that `find` doesn't return: the cause and the remedy, if it could not be opened. */
  openFailure(topicId: number, partition: number): string | undefined {
    const topic = this.#unopenedTopics.get(topicId);
    if (topic === undefined || partition >= topic.partitions || this.#isWaiting(topicId, partition)) return undefined;
    return `could not be opened (${topic.cause}): remove the cause, and the broker opens it by itself`;
  }

  /** Ids of the topics that could not be opened, and that `openTopic` should try again. */
  topicsToReopen(): number[] {
    return [...this.#unopenedTopics.keys()];
  }

  #isWaiting(topicId: number, partition: number): boolean {
    return this.#shared !== undefined && this.#opening.has(partitionKey(topicId, partition));
  }

  all(): Iterable<Partition> {
    return this.#byKey.values();
  }

  /** Number of partitions that accept no records, because they have a problem or could not be opened. */
  get refusingCount(): number {
    return this.failedCount + this.unopenedCount;
  }

  /** Number of open partitions that have a problem. */
  get failedCount(): number {
    let count = 0;
    for (const { problem } of this.all()) if (problem !== undefined) count++;
    return count;
  }

  /** Number of partitions that could not be opened. */
  get unopenedCount(): number {
    let count = 0;
    for (const [topicId, { partitions }] of this.#unopenedTopics) {
      for (let i = 0; i < partitions; i++) if (this.find(topicId, i) === undefined) count++;
    }
    return count;
  }

  /**
   * Stops all partitions. Unless the broker is replicated, also saves a snapshot of each partition that has more than
   * `worthSavingBytes` unsaved. Batches that were already appended are still acknowledged once they are on disk.
   */
  async stop(): Promise<void> {
    this.#isStopped = true;
    for (const partition of this.#byKey.values()) partition.stop();
    if (this.#shared === undefined) await this.saveStates();
  }

  /** Saves snapshots, so that little of each log has to be read when its partition is next opened. */
  async saveStates(): Promise<void> {
    await inParallel([...this.all()], openingMax, async ({ state }) => {
      if (state.unsavedBytes > worthSavingBytes) await state.save();
    });
  }

  /**
   * Opens the partitions of a topic, and creates partitions that are not on disk yet. Applies the topic's
   * configuration. Logs an error and rejects if a log can't be opened or created. If a log opens but its partition then
   * fails, `find` still returns the partition, with the cause in its `problem` field.
   */
  async openTopic(topic: TopicInfo): Promise<void> {
    const { topicId, partitions, internal } = topic;
    const config = fullTopicConfig(topic.config, internal);
    let next = 0;
    const worker = async (): Promise<void> => {
      while (next < partitions) {
        const partition = next++;
        await this.#open(topic, partition);
        this.find(topicId, partition)?.configure(config);
      }
    };
    // On a replicated broker, open all partitions at once, so that a partition that waits for its replicas doesn't
    // delay the others.
    const length = this.#shared === undefined ? Math.min(openingMax, partitions) : partitions;
    try {
      await Promise.all(Array.from({ length }, worker));
    } catch (error) {
      if (isTaskdError(error, ErrorCode.NOT_LEADER, ErrorCode.DRAINING)) throw error;
      if (!this.#unopenedTopics.has(topicId))
        this.#host.logger.error(
          { error, topic: topic.name },
          'a topic could not be opened: remove the cause, and the broker opens it by itself',
        );
      this.#unopenedTopics.set(topicId, { partitions, cause: thrownMessage(error) });
      throw error;
    }
    if (this.#unopenedTopics.delete(topicId))
      this.#host.logger.info({ topic: topic.name }, 'a topic that could not be opened is open now');
  }

  /** Stops serving the partitions of the topic and moves its files to the trash. Durable when it resolves. */
  async removeTopic(topicId: number): Promise<void> {
    this.#unopenedTopics.delete(topicId);
    const gone = [...this.#byKey.values()].filter((partition) => partition.topicId === topicId);
    for (const partition of gone) {
      for (const counter of this.#counters) counter.removed += counter.read(partition);
      this.#byKey.delete(partition.key);
      this.#opening.delete(partition.key);
      partition.abandon();
    }
    await (this.#shared ?? this.#store).remove(topicId);
  }

  /**
   * Returns a function that sums `read` over all partitions. The sum includes the last values of deleted partitions.
   * Otherwise it would drop when a topic is deleted, and Prometheus would take that for a counter reset.
   */
  counter(read: (partition: Partition) => number): () => number {
    const counter = { read, removed: 0 };
    this.#counters.push(counter);
    return () => [...this.all()].reduce((sum, partition) => sum + read(partition), counter.removed);
  }

  /** Ids of the topics that have files in the data folder. */
  storedTopics(): ReadonlySet<number> {
    return new Set(this.#store.replicas().map(({ topicId }) => topicId));
  }

  /** Opens a partition only once, even if there are several calls at the same time. */
  #open(topic: TopicInfo, partition: number): Promise<void> {
    const key = partitionKey(topic.topicId, partition);
    let opening = this.#opening.get(key);
    if (opening === undefined) {
      opening = this.#openOnce(topic, partition);
      this.#opening.set(key, opening);
      opening.catch(() => this.#opening.delete(key));
    }
    return opening;
  }

  async #openOnce({ topicId, name, internal, firstVoters }: TopicInfo, partition: number): Promise<void> {
    // A late request of a stopped broker must not take the partition away from the next broker in this process.
    if (this.#isStopped) throw new TaskdError(ErrorCode.DRAINING, 'this broker is stopping: ask another one');
    const leader = await (this.#shared?.lead(topicId, partition, firstVoters, internal) ??
      this.#store.openOrCreate(topicId, partition).then((log) => new SoleReplica(log)));
    // taskd replays its own topics, except the logs of runs. With replicas, a damaged log is copied from the others.
    leader.log.needsAllRecords = internal && name !== runLogsTopicName && !leader.hasFollowers;
    const opened = new Partition(leader.log, internal, this.#host, leader);
    opened.admit = admissionOf(name, opened.partition, this.stateAdmission);
    opened.allProducers = () => [...this.all()].reduce((sum, each) => sum + each.producers, 0);
    opened.onCommitted = (each) => this.onCommitted(each);
    this.#byKey.set(opened.key, opened);
    const share = Math.floor(unsavedBytesMax / this.#byKey.size);
    this.#host.snapshotBytes = Math.max(
      snapshotBytesMin,
      Math.min(snapshotBytesMax, share) / (leader.hasFollowers ? sharedSavingFactor : 1),
    );
    await opened.activate(offsetMinOf(name, this.timelineStart));
  }
}
