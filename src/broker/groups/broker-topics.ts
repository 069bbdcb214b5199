import type { ClusterShard, TopicInfo } from '../cluster-shard.js';
import type { Partition } from '../partition.js';
import type { Partitions } from '../partitions.js';

export interface PartitionEnds {
  readonly start: number;
  readonly end: number;
  /** The high watermark, like `end`, but without trailing control records (the broker's own bookkeeping). */
  readonly recordsEnd: number;
  /** One past the last written record, committed or not. No reader can have a position beyond it. */
  readonly logEnd: number;
}

/** What the group coordinators need to know about topics. */
export interface GroupTopics {
  named(name: string): TopicInfo | undefined;
  byId(topicId: number): TopicInfo | undefined;
  has(topicId: number): boolean;
  /** Undefined while the partition is not active. */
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
    const { logStart: start, highWatermark: end, recordsEnd, logEnd } = found;
    return { start, end, recordsEnd, logEnd };
  }

  offsetForTime(topicId: number, partition: number, timeMs: number): Promise<number> {
    return this.#partitions.get(topicId, partition).log.offsetForTime(timeMs);
  }

  #serving(topicId: number, partition: number): Partition | undefined {
    const found = this.#partitions.find(topicId, partition);
    return found?.isActive === true ? found : undefined;
  }
}
