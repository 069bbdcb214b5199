/**
 * Bookkeeping records of the last delay level: delivery decisions (Fire), completed deliveries (FireDone) and
 * cancellations (Cancel). They share a log with the delayed records. See "Levels" in docs/internals/delay.md.
 */

import { taskd } from '../../../net/wire/generated/messages.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import { placeOf } from './delayed-record.js';

/** Types of the bookkeeping records. Delayed records have type 0. Type numbers are stored on disk: never reuse one. */
export const FireRecord = { FIRE: 2, FIRE_DONE: 3, CANCEL: 4 } as const;

/**
 * The decision to write due records to the partition that `topicId` and `partition` name. Normally that is the records'
 * target partition. It can also be a partition of the dead-letter topic, or of a delay level in which the records are
 * parked (see parked-record.ts).
 */
export interface Fire {
  readonly topicId: number;
  readonly partition: number;
  /** Offsets of the delayed records, in ascending order. */
  readonly offsets: readonly number[];
  /**
   * If set, the offset of an earlier Fire whose target topic was deleted. This Fire redirects the earlier Fire's
   * records to the dead-letter topic, and its own `offsets` is empty.
   */
  readonly insteadOf: number | undefined;
}

export function fireRecord({ topicId, partition, offsets, insteadOf }: Fire): NewRecord {
  let before = 0;
  const distances = offsets.map((offset) => {
    const distance = offset - before;
    before = offset;
    return distance;
  });
  const fields = { targetTopicId: topicId, targetPartition: partition, offsets: distances };
  const message = insteadOf === undefined ? fields : { ...fields, insteadOf };
  return { type: FireRecord.FIRE, value: taskd.DelayFire.encode(message).finish() };
}

export function readFire(value: Uint8Array): Fire {
  const message = taskd.DelayFire.decode(value);
  const { targetTopicId, targetPartition, offsets: distances } = message;
  let offset = 0;
  const offsets = distances.map((distance) => {
    offset += distance;
    return offset;
  });
  const insteadOf = Object.hasOwn(message, 'insteadOf') ? (message.insteadOf ?? 0) : undefined;
  return { topicId: targetTopicId, partition: targetPartition, offsets, insteadOf };
}

/** Marks the Fires for one target partition as completed, up to and including the Fire at offset `upTo`. */
export interface FireDone {
  readonly topicId: number;
  readonly partition: number;
  readonly upTo: number;
}

export function fireDoneRecord({ topicId, partition, upTo }: FireDone): NewRecord {
  const message = { targetTopicId: topicId, targetPartition: partition, upTo };
  return { type: FireRecord.FIRE_DONE, value: taskd.DelayFireDone.encode(message).finish() };
}

export function readFireDone(value: Uint8Array): FireDone {
  const { targetTopicId, targetPartition, upTo } = taskd.DelayFireDone.decode(value);
  return { topicId: targetTopicId, partition: targetPartition, upTo };
}

export interface Cancel {
  /** Identifies the delayed record by the level and offset at which it was first stored. See `originOf`. */
  readonly origin: number;
  /** When the record is due. For a parked record: when it leaves its level. */
  readonly dueMs: number;
  /**
   * True for a copy of an earlier Cancel. Cancels that are still needed are copied to the end of the log, so that the
   * start of the log can be deleted.
   */
  readonly carried: boolean;
  /** If nonzero, the Cancel applies only if the delayed record is addressed to this topic. */
  readonly topicId?: number;
}

/** True if a Cancel with this `topicId` applies to a record for the topic `targetTopicId`. */
export function isFor(topicId: number, targetTopicId: number): boolean {
  return topicId === 0 || topicId === targetTopicId;
}

export function cancelRecord(cancel: Cancel): NewRecord {
  const { origin, dueMs: deliverAtMs, carried, topicId: targetTopicId = 0 } = cancel;
  const message = { ...placeOf(origin), deliverAtMs, carried, targetTopicId };
  return { type: FireRecord.CANCEL, value: taskd.DelayCancel.encode(message).finish() };
}

export function readCancel(value: Uint8Array): Cancel {
  const { offset, level, deliverAtMs: dueMs, carried, targetTopicId: topicId } = taskd.DelayCancel.decode(value);
  return { origin: offset * 16 + level + 1, dueMs, carried, topicId };
}
