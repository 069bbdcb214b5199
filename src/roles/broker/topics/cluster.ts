import { ErrorCode, Retry, TaskdError } from '../../../base/errors.js';
import { moverProducerIdMin } from '../../../base/limits.js';
import { countMax, type MemoryLimited, orRaiseLimit } from '../../../base/pool-sizes.js';
import { type TopicConfig, type TopicSetting, topicConfigProblem } from '../../../base/topic-config.js';
import type { Random } from '../../../runtime/random.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import { ClusterLog, type ClusterLogOptions } from './cluster-log.js';
import {
  ClusterShard,
  clusterPartitionsMax,
  type FirstVoters,
  producerIdBlock,
  producerIdsTaken,
  reservedPartitions,
  reservedTopics,
  type TopicInfo,
  topicAltered,
  topicCreated,
  topicDeleted,
  topicIdMax,
  topicPartitionsMax,
  topicsMax,
} from './cluster-shard.js';
import type { IdSpace } from './id-ranges.js';
import { checkTopicName, hasReserve, isBrokersName, isInternalName } from './topic-name.js';

export interface NewTopic {
  readonly name: string;
  readonly partitions: number;
  readonly replicas: number;
  /** If the topic already exists with the same number of partitions, return it instead of failing. */
  readonly ifAbsent: boolean;
  /** If omitted, all settings have their defaults. */
  readonly config?: TopicConfig;
}

export interface TopicChange {
  readonly name: string;
  /** Settings to change. All other settings keep their values. */
  readonly config: TopicConfig;
  /** Settings to reset to their defaults. */
  readonly unset: readonly TopicSetting[];
  /** The new number of partitions, or undefined to keep the current number. */
  readonly partitions: number | undefined;
}

const topicIdSpace: IdSpace = { firstMin: 2 ** 16, firstMax: 2 ** 31, skipMax: 2 ** 18, idMax: topicIdMax };
const producerIdSpace: IdSpace = {
  firstMin: 2 ** 16,
  firstMax: 2 ** 42,
  skipMax: 2 ** 32,
  idMax: moverProducerIdMin - 1,
};

/**
 * Runs the commands that change the cluster's metadata, one at a time. A command ends when its record is committed and
 * replayed, so the next command is checked against the new state.
 */
export class Cluster {
  readonly shard: ClusterShard = new ClusterShard();
  readonly #log: ClusterLog;
  readonly #random: Random;
  readonly #partitionsMax: number;
  /** The lowest ids that this process may issue. Chosen at random at each start: see `IdRanges`. */
  #firstIds = { topic: 0, producer: 0 };
  #last: Promise<unknown> = Promise.resolve();
  /** Producer ids that this process has reserved but not issued yet. */
  #freeIds = { next: 0, end: 0 };

  constructor(log: ClusterLogOptions, random: Random, server: MemoryLimited = {}) {
    this.#partitionsMax = countMax(server, 'partitions', clusterPartitionsMax);
    this.#random = random;
    this.#log = new ClusterLog(this.shard, log);
  }

  /** Replays the log to its end. */
  async start(): Promise<void> {
    await this.#log.start();
    this.#last = this.#log.tidy();
    this.#firstIds = {
      topic: this.shard.topicIds.draw(this.#random, topicIdSpace),
      producer: this.shard.producerIds.draw(this.#random, producerIdSpace),
    };
  }

  close(): void {
    this.#log.close();
  }

  /** Resolves with the topic once its record is committed. Rejects with INVALID, ALREADY_EXISTS or QUOTA. */
  createTopic(wanted: NewTopic, firstVoters?: FirstVoters): Promise<TopicInfo> {
    return this.#serialize(async () => {
      check(wanted);
      const existing = this.shard.topicNamed(wanted.name);
      if (existing !== undefined) return accepted(existing, wanted);
      const topic: TopicInfo = {
        topicId: Math.max(this.#firstIds.topic, this.shard.topicIds.next),
        name: wanted.name,
        partitions: wanted.partitions,
        replicas: 1,
        internal: isInternalName(wanted.name),
        config: wanted.config ?? {},
        ...(firstVoters !== undefined && { firstVoters }),
      };
      if (topic.topicId > topicIdMax) throw new TaskdError(ErrorCode.QUOTA, 'this cluster has used up all topic ids');
      this.#checkTopics(topic.name);
      this.#checkPartitions(topic.name, topic.partitions);
      await this.#write(topicCreated(topic));
      return topic;
    });
  }

  /**
   * Resolves with the changed topic once the record is committed. Rejects with NOT_FOUND, INVALID, FORBIDDEN or QUOTA.
   */
  alterTopic(change: TopicChange): Promise<TopicInfo> {
    return this.#serialize(async () => {
      const before = this.#ownedByUsers(change.name, 'changed');
      const config: { -readonly [S in TopicSetting]?: TopicConfig[S] } = { ...before.config };
      for (const setting of change.unset) delete config[setting];
      const partitions = change.partitions ?? before.partitions;
      const topic: TopicInfo = { ...before, partitions, config: { ...config, ...change.config } };
      check(topic);
      if (partitions < before.partitions) {
        const text = `topic "${topic.name}" has ${before.partitions} partitions and can't shrink to ${partitions}`;
        throw new TaskdError(ErrorCode.INVALID, `${text}: create a new topic and copy the records`);
      }
      this.#checkPartitions(topic.name, partitions - before.partitions);
      await this.#write(topicAltered(topic));
      return topic;
    });
  }

  /** Resolves with the deleted topic once the record is committed. Rejects with NOT_FOUND or FORBIDDEN. */
  deleteTopic(name: string): Promise<TopicInfo> {
    return this.#serialize(async () => {
      const topic = this.#ownedByUsers(name, 'deleted');
      await this.#write(topicDeleted(topic.topicId));
      return topic;
    });
  }

  /** Returns a producer id that has never been used. */
  async newProducerId(): Promise<number> {
    if (this.#freeIds.next === this.#freeIds.end) await this.#serialize(() => this.#takeIds());
    // Ids are reserved in blocks. Other calls that were waiting for the new block may have used it up already.
    if (this.#freeIds.next === this.#freeIds.end) return this.newProducerId();
    return this.#freeIds.next++;
  }

  #ownedByUsers(name: string, what: string): TopicInfo {
    checkTopicName(name);
    if (isInternalName(name)) {
      throw new TaskdError(ErrorCode.FORBIDDEN, `topic "${name}" is internal and can't be ${what}`);
    }
    const topic = this.shard.topicNamed(name);
    if (topic === undefined) throw new TaskdError(ErrorCode.NOT_FOUND, `there is no topic "${name}"`);
    return topic;
  }

  #checkTopics(name: string): void {
    const most = topicsMax + (hasReserve(name) ? reservedTopics : 0);
    if (isBrokersName(name) || this.shard.topicCount < most) return;
    throw new TaskdError(ErrorCode.QUOTA, `the cluster already has ${most} topics: delete some first`);
  }

  #checkPartitions(name: string, more: number): void {
    const have = this.shard.partitionCount;
    const most = hasReserve(name) ? clusterPartitionsMax + reservedPartitions : this.#partitionsMax;
    if (more <= 0 || isBrokersName(name) || have + more <= most) return;
    const text = `topic "${name}" needs ${more} more partitions, but the cluster has ${have} already (limit: ${most})`;
    throw new TaskdError(
      ErrorCode.QUOTA,
      `${text}: use fewer partitions, or store several kinds of records in one topic${orRaiseLimit(most, clusterPartitionsMax)}`,
    );
  }

  async #write(record: NewRecord): Promise<void> {
    const verdict = await this.#log.write(record);
    if (verdict !== undefined) throw new TaskdError(ErrorCode.CONFLICT, verdict, { retry: Retry.SAME });
  }

  async #takeIds(): Promise<void> {
    if (this.#freeIds.next < this.#freeIds.end) return;
    const first = Math.max(this.#firstIds.producer, this.shard.producerIds.next);
    await this.#write(producerIdsTaken(first, producerIdBlock));
    this.#freeIds = { next: first, end: first + producerIdBlock };
  }

  #serialize<T>(command: () => Promise<T>): Promise<T> {
    const result = this.#last.then(command);
    this.#last = result.then(
      () => this.#log.tidy(),
      () => {},
    );
    return result;
  }
}

function check({ name, partitions, config }: Omit<NewTopic, 'ifAbsent'>): void {
  checkTopicName(name);
  if (partitions < 1 || partitions > topicPartitionsMax) {
    const message = `a topic must have 1 to ${topicPartitionsMax} partitions, but "${name}" asks for ${partitions}`;
    throw new TaskdError(ErrorCode.INVALID, message);
  }

  const problem = topicConfigProblem(config ?? {});
  if (problem !== undefined) throw new TaskdError(ErrorCode.INVALID, `topic "${name}": ${problem}`);
}

function accepted(existing: TopicInfo, wanted: NewTopic): TopicInfo {
  if (wanted.ifAbsent && existing.partitions === wanted.partitions) return existing;
  const remedy = existing.partitions < wanted.partitions ? ': add more with topics.alter or taskctl topics alter' : '';
  const message = `topic "${existing.name}" exists, with ${existing.partitions} partitions${remedy}`;
  throw new TaskdError(ErrorCode.ALREADY_EXISTS, message);
}
