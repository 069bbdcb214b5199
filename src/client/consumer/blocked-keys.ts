/** Describes blocking records (see `BlockingRecord`) for `stats` and for error messages. */
import { shown } from '../../base/options.js';
import type { ConsumerRecord } from './consumer-record.js';
import { aheadMax, type PartitionWork, type Task } from './work-queue.js';

/**
 * A failed record that is retried in place (in the consumer, without a retry topic). Later records with the same key
 * wait until it is done.
 */
export interface BlockingRecord {
  /** The key that the failed record shares with the records that wait. */
  readonly key: Buffer | undefined;
  /** The failed record's position in its partition. */
  readonly offset: number;
  /** Number of failed attempts. */
  readonly attempts: number;
  /** What the handler threw in the latest attempt, as text. */
  readonly lastError: string;
  /** Number of fetched records that wait behind it. */
  readonly waiting: number;
}

/** The partition's blocking records, oldest first. A record is listed once its first retry is scheduled. */
export function blockingRecords(work: PartitionWork<ConsumerRecord>): BlockingRecord[] {
  const found: BlockingRecord[] = [];
  for (const { record, offset, line } of work.blocking) {
    const stored = record?.asStored();
    if (stored?.failure === undefined) continue;
    const { attempts, lastError } = stored.failure;
    found.push({ key: stored.key, offset, attempts, lastError, waiting: line?.waitingCount ?? 0 });
  }
  return found.sort((a, b) => a.offset - b.offset);
}

/**
 * Tells which limit keeps a partition's fetching paused: true for the limit on queued records (`aheadMax`), false for
 * the limit on queued bytes. Fetching resumes only once the queue has shrunk to half of both limits. So the record
 * limit keeps it paused while the queue has more than `aheadMax / 2` records.
 */
export function isFullByCount(work: PartitionWork<ConsumerRecord>): boolean {
  return work.tasks.length * 2 > aheadMax;
}

/**
 * Returns the blocking record to blame when a partition's fetching is paused because its queue is full. At the record
 * limit, this is the oldest blocking record. At the byte limit, it is the one with the most records waiting behind it.
 * The partition must have a blocking record.
 */
export function stallingRecord(work: PartitionWork<ConsumerRecord>): Task<ConsumerRecord> {
  const isByCount = isFullByCount(work);
  const weight = ({ offset, line }: Task<ConsumerRecord>): number => (isByCount ? -offset : (line?.waitingCount ?? 0));
  return [...work.blocking].reduce((worst, each) => (weight(each) > weight(worst) ? each : worst));
}

/** Describes a blocking record for an error message. The task must still have its `record`; a dropped task doesn't. */
export function describeBlocking({ record, offset }: Task<ConsumerRecord>): string {
  const { key, failure } = record!.asStored();
  const which = `the record at offset ${offset} ${key === undefined ? 'without a key' : `with key ${shown(key.toString())}`}`;
  if (failure === undefined) return which;
  return `${which} (failed attempts: ${failure.attempts}, last error: ${shown(failure.lastError)})`;
}
