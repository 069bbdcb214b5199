import type { taskd } from '../../net/wire/generated/messages.js';
import type { RecordHeaders } from '../consumer/consumer-record.js';

/** The beginning of a record. A consumer gets all of it. */
export interface RecordPreview {
  /** The partition that has the record, or will get it. */
  readonly partition: number;
  /** Up to 1 KiB of the key. Undefined if the record has none. */
  readonly key: Buffer | undefined;
  /** Up to 4 KiB of the value. Undefined if the record has none. Text is cut between two characters. */
  readonly value: Buffer | undefined;
  /** The headers by name, up to 2 KiB in all. */
  readonly headers: RecordHeaders;
  /** The size of the whole value. */
  readonly valueBytes: number;
  /** True if the key, the value or the headers are incomplete. */
  readonly isCut: boolean;
}

/** A record that is stored in its topic. */
export interface LatestRecord extends RecordPreview {
  /** The record's offset in its partition. */
  readonly offset: number;
  /** When the record was stored in its topic, in milliseconds since 1970. */
  readonly timestampMs: number;
}

/** A record that waits for its delivery. */
export interface DelayedRecord extends RecordPreview {
  /** Pass it to `cancelDelayed` to cancel the delivery. */
  readonly delayedId: string;
  /** When the record is due, in milliseconds since 1970. */
  readonly deliverAtMs: number;
}

/** The options of `topics.latestRecords`. */
export interface LatestRecordsOptions {
  /** Maximum number of records, from 1 to 100. Default 20. */
  readonly limit?: number;
}

/** The options of `topics.delayedRecords`. */
export interface DelayedRecordsOptions extends LatestRecordsOptions {
  /** The `next` of the previous page. */
  readonly after?: string;
}

/** What `topics.latestRecords` returns. */
export interface LatestRecords {
  /** The newest record comes first. */
  readonly records: readonly LatestRecord[];
  /** True if records may be missing: the broker can't read some of them, or has stopped after reading 64 MiB. */
  readonly isPartial: boolean;
}

/** What `topics.delayedRecords` returns. */
export interface DelayedRecords {
  /** The record that is due first comes first. */
  readonly records: readonly DelayedRecord[];
  /** The number of the topic's delayed records, on all pages. */
  readonly total: number;
  /** The value of `after` for the next page. Undefined on the last page. */
  readonly next: string | undefined;
  /**
   * True if records may be missing, also from `total`: the broker can't read some of them, or has stopped after reading
   * 64 MiB. The delayed records of other topics count towards that.
   */
  readonly isPartial: boolean;
}

function previewOf(record: taskd.PeekedRecord): RecordPreview {
  const { partition, valueBytes, isCut } = record;
  const part = (name: 'key' | 'value'): Buffer | undefined =>
    Object.hasOwn(record, name) ? Buffer.from(record[name]!) : undefined;
  const headers: Record<string, Buffer> = Object.create(null);
  for (const { name, value } of record.headers as taskd.PeekedHeader[]) headers[name] = Buffer.from(value);
  return { partition, key: part('key'), value: part('value'), headers, valueBytes, isCut };
}

/** @internal */
export function latestRecordsOf({ records, isPartial }: taskd.PeekResponse): LatestRecords {
  const recordOf = (each: taskd.PeekedRecord) => ({
    ...previewOf(each),
    offset: each.offset,
    timestampMs: each.timeMs,
  });
  return { records: (records as taskd.PeekedRecord[]).map(recordOf), isPartial };
}

/** @internal */
export function delayedRecordsOf({ records, total, more, isPartial }: taskd.PeekResponse): DelayedRecords {
  const page = (records as taskd.PeekedRecord[]).map((each) => ({
    ...previewOf(each),
    ...{ delayedId: each.delayedId, deliverAtMs: each.timeMs },
  }));
  return { records: page, total, next: more ? page.at(-1)?.delayedId : undefined, isPartial };
}
