/**
 * Reads delayed records from the delay levels, and builds the batches in which movers forward them. A delay level is an
 * internal topic in which records wait; see delay-levels.ts.
 */
import { delayMsMax } from '../../../model/delay-level.js';
import { BatchBuilder } from '../../../storage/batch/builder.js';
import { Attribute, BatchClass, headerBytes, readHeader } from '../../../storage/batch/header.js';
import { type NewRecord, RecordError, readRecords, type StoredRecord } from '../../../storage/batch/record.js';
import type { Partition } from '../partitions/partition.js';
import type { ProducedBatch } from '../produce/produced-batches.js';
import type { ReadBatch } from './batch-cursor.js';

/** A delayed record that was read from a level. Its bytes are views of the batch that contains it. */
export interface Delayed {
  readonly offset: number;
  readonly record: StoredRecord;
  /** When the producer created the record. */
  readonly timestampMs: number;
  /** Approximate size in memory and in a batch. */
  readonly bytes: number;
}

/** The records that wait in one partition of a level at one moment. They lie between the offsets `from` and `to`. */
export interface Waiting {
  readonly from: number;
  readonly to: number;
  /** False for a record in that range that has left the level. `appendMs` is the append time of its batch. */
  holds(delayed: Delayed, appendMs: number): boolean;
}

/** What a reader needs to list the waiting records of one partition of a level. */
export interface Backlog extends Waiting {
  readonly level: number;
  readonly partition: Partition;
  /** A cancelled record stays in the levels until it reaches the last one. */
  isCancelled(origin: number, targetTopicId: number): boolean;
}

/** Allowed difference between a client's clock and this broker's clock. */
export const clockSlackMs = 60_000;
/** Longest delay that the broker accepts, measured from when the record is stored. Allows for clock differences. */
export const aheadMsMax: number = delayMsMax + clockSlackMs;

/** Approximate size of a record without its key, value and headers. */
const overheadBytes = 64;

/**
 * Calls `each` for the delayed records of a batch, starting at offset `from`. Skips batches without delayed records.
 */
export function eachDelayed({ header, bytes }: ReadBatch, from: number, each: (delayed: Delayed) => void): void {
  if (!(header.attributes & Attribute.DELAYED)) return;
  const { baseOffset, baseTimestamp, recordCount } = header;
  try {
    readRecords(bytes.subarray(headerBytes), baseOffset, recordCount, (record) => {
      if (record.offset < from) return;
      const { key, value, headers, timestampDelta } = record;
      let size = overheadBytes + (key?.length ?? 0) + (value?.length ?? 0);
      for (const { name, value: text } of headers) size += name.length + text.length + 8;
      each({ offset: record.offset, record, timestampMs: baseTimestamp + timestampDelta, bytes: size });
    });
  } catch (error) {
    // Ignore a `RecordError`. It should not occur, because the batch was validated on arrival and its CRC matched.
    if (!(error instanceof RecordError)) throw error;
  }
}

/**
 * Returns the *origin* of a delayed record: a number that stays the same when the record moves to another level.
 * Cancellations identify the record by this number. The number combines the level and the offset at which the record
 * was first stored, and is never 0.
 */
export function originOf(level: number, offset: number): number {
  return offset * 16 + level + 1;
}

/** The inverse of `originOf`. */
export function placeOf(origin: number): { readonly level: number; readonly offset: number } {
  return { level: (origin % 16) - 1, offset: Math.floor(origin / 16) };
}

/**
 * The header fields by which the receiving partition detects that a mover has sent a batch twice (see
 * ../mover-table.ts).
 */
export interface MoverFields {
  readonly producerId: number;
  readonly baseSequence: number;
  readonly lastSequence: number;
}

/** A record as written by a mover. All fields are always set, because a single object shape keeps the encoder fast. */
export interface ForwardedRecord extends Required<NewRecord> {}

/** Builds a mover's batch from `records`, each converted by `rewrite`. The records keep their timestamps. */
export function moverBatch<T extends Delayed>(
  records: readonly T[],
  fields: MoverFields,
  rewrite: (delayed: T, timestampDelta: number) => ForwardedRecord,
): ProducedBatch {
  let baseTimestamp = Number.POSITIVE_INFINITY;
  for (const { timestampMs } of records) baseTimestamp = Math.min(baseTimestamp, timestampMs);
  const builder = new BatchBuilder();
  for (const delayed of records) {
    const isIn = builder.append(rewrite(delayed, delayed.timestampMs - baseTimestamp));
    if (!isIn) throw new Error('taskd bug: the records of a mover do not fit in a batch');
  }
  const attributes = Attribute.MOVER;
  const bytes = builder.finish({ baseTimestamp, batchClass: BatchClass.CLIENT, attributes, ...fields });
  const header = readHeader(bytes, 0);
  if (typeof header === 'string') throw new Error(`taskd bug: a mover's batch has no header (${header})`);
  return { header, bytes };
}

const readBytes = 256 * 1024;

/**
 * Rereads the delayed records at `offsets`, which must be ascending. Returns them by offset. Records that the log has
 * lost are left out.
 */
export async function readBack(partition: Partition, offsets: readonly number[]): Promise<Map<number, Delayed>> {
  const wanted = new Set(offsets);
  const found = new Map<number, Delayed>();
  let end = 0;
  for (const offset of offsets) {
    if (offset < end) continue;
    for (const chunk of await partition.log.read(offset, readBytes)) {
      for (let at = 0; at < chunk.length;) {
        const header = readHeader(chunk, at);
        if (typeof header === 'string') return found;
        const bytes = chunk.subarray(at, at + header.length);
        eachDelayed({ header, bytes }, 0, (delayed) => {
          if (wanted.has(delayed.offset)) found.set(delayed.offset, delayed);
        });
        end = header.baseOffset + header.recordCount;
        at += header.length;
      }
    }
  }
  return found;
}
