/**
 * How taskd stays within a topic's `max.message.bytes`, the *message limit*. Kafka applies it to a whole Kafka batch,
 * after compression. Pure.
 *
 * - The servers' own appends and the copies of `taskd move` are split into batches of at most `messageBytesMin`.
 * - A client's batch can't be split: the client computes its ids from one base offset, and another writer could get
 *   between the parts. Clients keep their batches small enough (see link/producer/producer.ts). A batch that is still too
 *   large, for example after the limit was lowered, is compressed. If that isn't enough, it is refused, except for a
 *   worker's reports, whose offsets are no ids (see gateway.ts).
 * - A single record that doesn't fit is refused. The library writes no such record, because large arguments and results
 *   become artifacts.
 */
import { ErrorCode, TaskdError } from '../../base/errors.js';
import { batchRecordsMax } from '../../base/limits.js';
import { BatchClass } from '../../storage/batch/header.js';
import { type NewRecord, recordLength } from '../../storage/batch/record.js';

const MIB = 1024 * 1024;

/** The lowest message limit with which taskd works. */
export const messageBytesMin = 1_000_000;
/** With this limit, the library's batches always fit without compression. */
export const messageBytesAmple: number = 2 * MIB;
/**
 * The limits with which taskd tries to create a topic, in this order, because a managed Kafka refuses values above its
 * cap. 1,048,588 is Kafka's default. `undefined` leaves the choice to the broker.
 */
export const messageBytesChoices: readonly (number | undefined)[] = [
  ...[10 * MIB, 8 * MIB, messageBytesAmple, 1_048_588, messageBytesMin],
  undefined,
];

/** The header of a Kafka batch. */
export const kafkaHeaderBytes = 61;
/** The most that Kafka's framing adds to a taskd batch: one key. */
export const batchFramingBytes = 11;
/**
 * The most that Kafka's framing adds to a record: length (4), attributes (1), timestamp delta (1), offset delta (4), key
 * length (1), value length (4) and header count (1).
 */
export const recordFramingBytes = 16;
/** A client's record must leave this much room, because the cleaner may later wrap it in a Carry record. */
const carryRoomBytes = 1024;

export interface LimitedTopic {
  readonly topic: string;
  readonly messageBytesMax: number;
}

/**
 * Returns the index after the last of the records, starting at `from`, that fit into one Kafka batch of `bytesMax`. At
 * least one record is included, even if it is larger.
 */
export function endOfPart(records: readonly NewRecord[], from: number, bytesMax: number): number {
  let room = bytesMax - kafkaHeaderBytes - batchFramingBytes;
  const last = Math.min(records.length, from + batchRecordsMax);
  for (let to = from; to < last; to++) {
    room -= recordFramingBytes + recordLength(records[to]!);
    if (room < 0) return Math.max(to, from + 1);
  }
  return last;
}

/** The message limit that a record of `length` bytes needs. */
export function limitNeeded(length: number, batchClass: BatchClass): number {
  const framing = kafkaHeaderBytes + batchFramingBytes + recordFramingBytes;
  return length + framing + (batchClass === BatchClass.OWNER ? 0 : carryRoomBytes);
}

/** Throws TOO_LARGE if one of the records can't be stored in the topic. */
export function assertRecordsFit(topic: LimitedTopic, records: readonly NewRecord[], batchClass: BatchClass): void {
  for (const record of records) {
    const length = recordLength(record);
    const needed = limitNeeded(length, batchClass);
    if (needed > topic.messageBytesMax) throw tooLarge(topic, `a record of ${length} bytes`, needed);
  }
}

/** The error for `what`, which needs the message limit `needed`. */
export function tooLarge({ topic, messageBytesMax }: LimitedTopic, what: string, needed: number): TaskdError {
  const problem = `${what} does not fit into the Kafka topic ${topic}, which has max.message.bytes=${messageBytesMax}`;
  const remedy = `raise that setting to at least ${Math.max(needed, messageBytesMin)}`;
  return new TaskdError(ErrorCode.TOO_LARGE, `${problem}: ${remedy}`, { hint: 'MESSAGE_TOO_LARGE' });
}
