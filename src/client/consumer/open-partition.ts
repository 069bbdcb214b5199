import type { Holding } from '../../link/group/member-core.js';
import { type Hold, noNote, type OffsetNote } from '../../model/offset-note.js';
import type { ConsumerRecord } from './consumer-record.js';
import type { PartitionReader } from './partition-reader.js';
import type { RetryLedger } from './retry-ledger.js';
import type { PartitionWork, Task } from './work-queue.js';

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
  /** The highest offset that the program has committed and that a failed record has held back; -1 if there is none. */
  deferredEnd = -1;
  /** Where this consumer began to read. */
  startOffset = -1;
  /** True if the group had no offset in the partition when this consumer took it. */
  isNew = false;
  /** What is stored with the committed offset. */
  note: OffsetNote = noNote;
  /** The note of `CrashGuard` in the last commit that was sent. */
  crashes = '';
  /** Undefined if no record is retried in place. */
  ledger: RetryLedger | undefined;
  /** True if the partition's consumers have crashed repeatedly (see `crash-guard.ts`). */
  isSuspect = false;
  /** Why reading this partition has stopped; undefined while it is read. */
  problem: Error | undefined;
  /** True if unread records have expired. The consumer fails with `problem` once it has handled those it has. */
  hasExpired = false;
  /** A failed record that is retried in place can stall the whole partition. This is the last one that did. */
  stalledBy: Task<ConsumerRecord> | undefined;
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

  /** The note to commit now, with this note of `CrashGuard`. */
  noteWith(crashes: string): OffsetNote {
    if (this.work === undefined) return { ...noNote, crashes, retries: this.note.retries };
    return { crashes, hold: this.#hold(this.work), retries: this.ledger?.text() ?? '' };
  }

  #hold(work: PartitionWork<ConsumerRecord>): Hold {
    if (work.isStopped) return '';
    if (this.reader?.isFull && this.stalledBy !== undefined && work.blocking.has(this.stalledBy)) return 'full';
    return work.tasks.first?.isDelayed ? 'retry' : '';
  }

  get name(): string {
    return `${this.topic}/${this.partition}`;
  }
}

/** The offset after the last record that this consumer has delivered or skipped. @internal */
export function deliveredEnd({ work }: OpenPartition): number {
  return work === undefined ? 0 : Math.max(work.startedMax + 1, work.doneEnd);
}
