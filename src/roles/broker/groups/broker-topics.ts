import type { Partition } from '../partitions/partition.js';
import type { Partitions } from '../partitions/partitions.js';
import type { ClusterShard, TopicInfo } from '../topics/cluster-shard.js';

export interface PartitionEnds {
  readonly start: number;
  /** One past the last deleted record that was not a control record. */
  readonly deletedEnd: number;
  /** The high watermark: one past the last committed record. */
  readonly end: number;
  /** One past the last committed record that is not a control record (the broker's own bookkeeping). */
  readonly recordsEnd: number;
  /** One past the last written record, committed or not. No reader can have a position beyond it. */
  readonly logEnd: number;
}

/** What the group coordinators need to know about topics. */
export interface GroupTopics {
  /** See `ClusterShard.timelineStart`. */
  readonly timelineStart: number;
  named(name: string): TopicInfo | undefined;
  byId(topicId: number): TopicInfo | undefined;
  has(topicId: number): boolean;
  /** Returns a partition's start and end offsets, or undefined if this broker isn't serving the partition now. */
  ends(topicId: number, partition: number): PartitionEnds | undefined;
  /** The first offset whose append time is at or after `timeMs`. Rejects with NOT_FOUND or STORAGE_FAILED. */
  offsetForTime(topicId: number, partition: number, timeMs: number): Promise<number>;
}

export class BrokerTopics implements GroupTopics {
  readonly #shard: ClusterShard;
  readonly #partitions: Partitions;

  constructor(shard: ClusterShard, partitions: Partitions) {
    this.#shard = shard;
    this.#partitions = partitions;
  }

  get timelineStart(): number {
    return this.#shard.timelineStart;
  }

  named(name: string): TopicInfo | undefined {
    return this.#shard.topicNamed(name);
  }

  byId(topicId: number): TopicInfo | undefined {
    return this.#shard.topic(topicId);
  }

  has(topicId: number): boolean {
    return this.#shard.topic(topicId) !== undefined;
  }

  ends(topicId: number, partition: number): PartitionEnds | undefined {
    const found = this.#serving(topicId, partition);
    if (found === undefined) return undefined;
    const { logStart: start, deletedEnd, highWatermark: end, recordsEnd, logEnd } = found;
    return { start, deletedEnd, end, recordsEnd, logEnd };
  }

  /** See `DeadPartitions`. */
  *deadPartitions(): Iterable<readonly [Partition, string]> {
    for (const { topicId, name, partitions } of this.#shard.topics()) {
      for (let number = 0; number < partitions && name.startsWith('dlq.'); number++) {
        const partition = this.#partitions.find(topicId, number);
        if (partition !== undefined) yield [partition, name];
      }
    }
  }

  offsetForTime(topicId: number, partition: number, timeMs: number): Promise<number> {
    return this.#partitions.get(topicId, partition).log.offsetForTime(timeMs);
  }

  #serving(topicId: number, partition: number): Partition | undefined {
    const found = this.#partitions.find(topicId, partition);
    return found?.isActive === true ? found : undefined;
  }
}
