import type { Holding } from '../../link/group/member-core.js';
import type { ConsumerRecord } from './consumer-record.js';
import type { PartitionReader } from './partition-reader.js';
import type { PartitionWork } from './work-queue.js';

/** A partition of a topic. */
export interface TopicPartition {
  /** The name of the topic that has the partition. */
  readonly topic: string;
  /** The partition's number within its topic, from 0. */
  readonly partition: number;
}

/** The consumer's state for one partition. @internal */
export class OpenPartition implements TopicPartition {
  /** Name of the topic that is read. For a partition of a retry topic, this is `retry.GROUP.TOPIC`. */
  readonly topic: string;
  readonly topicId: number;
  readonly partition: number;
  /** The group's assignment of this partition; undefined without a group. */
  readonly holding: Holding<OpenPartition> | undefined;
  /** The partition's records in the work queue. Undefined until the start offset is known. */
  work: PartitionWork<ConsumerRecord> | undefined;
  reader: PartitionReader | undefined;
  /** The group's committed offset (the next record to consume); -1 if there is none. */
  committedEnd = -1;
  /** The offset of the last commit that was sent, which may not be stored yet; -1 if there is none. */
  requestedEnd = -1;
  /** Crash-detection marker stored with the committed offset (see `crash-guard.ts`). */
  note = '';
  /** Why reading this partition has stopped; undefined while it is read. */
  problem: Error | undefined;
  /**
   * A failed record that is retried in place can stall the whole partition. This is the offset of the last record for
   * which such a stall was reported, or -1. It prevents repeated reports about the same record.
   */
  stallReportedAt = -1;
  isPaused = false;
  /** True if `onAssigned` was called for this partition. */
  wasAnnounced = false;
  /** True if this consumer no longer consumes the partition. */
  isOver = false;
  /** Called when the partition's running handlers have all ended, or when the consumer stops waiting for them. */
  idle: (() => void) | undefined;

  constructor(topic: string, topicId: number, partition: number, holding?: Holding<OpenPartition>) {
    this.topic = topic;
    this.topicId = topicId;
    this.partition = partition;
    this.holding = holding;
  }

  get name(): string {
    return `${this.topic}/${this.partition}`;
  }
}

/** The offset after the last record that this consumer has delivered or skipped. @internal */
export function deliveredEnd({ work }: OpenPartition): number {
  return work === undefined ? 0 : Math.max(work.startedMax + 1, work.doneEnd);
}
