/**
 * Keeps the topic `PREFIX.cluster` short, although every sign-in adds to it. Pure.
 *
 * A *snapshot* is the state that the records before the offset `at` lead to. It is appended to the topic in parts, so
 * other records can lie between `at` and its last part. Once it is complete, the records before `at` may be deleted.
 * A server that has already read those records skips the snapshot.
 */
import type { NewRecord, StoredRecord } from '../../storage/batch/record.js';
import { type ClusterRecords, jsonOf, jsonRecord } from './cluster-record.js';

/** The number of records after which the next snapshot is due. */
const recordsBetween = 5_000;
/** A character takes at most 6 bytes in JSON, so a part fits in `messageBytesMin`. */
const partLength = 150_000;

interface Part {
  readonly kind: 'snapshot';
  /** Tells apart the snapshots that several servers write at the same time. */
  readonly id: number;
  readonly at: number;
  readonly count: number;
  readonly text: string;
}

export class ClusterSnapshots {
  /** The highest `at` of a complete snapshot. 0 if there is none. */
  latestAt = 0;
  readonly #records: ClusterRecords;
  readonly #start: number;
  /** The parts of incomplete snapshots, by id. */
  readonly #parts = new Map<number, Part[]>();
  /** The records that wait for a snapshot. Undefined once `#records` has the state. */
  #waiting: StoredRecord[] | undefined;

  /** `start` is the offset at which reading begins. */
  constructor(records: ClusterRecords, start: number) {
    this.#records = records;
    this.#start = start;
    this.#waiting = start > 0 ? [] : undefined;
  }

  isDue(nextOffset: number): boolean {
    return nextOffset - this.latestAt >= recordsBetween;
  }

  /** The records of a snapshot of the present state. Append them in this order. */
  take(nextOffset: number, id: number): NewRecord[] {
    const whole = this.#records.toText();
    const count = Math.ceil(whole.length / partLength);
    return Array.from({ length: count }, (_, i) => {
      const text = whole.slice(i * partLength, (i + 1) * partLength);
      return jsonRecord({ kind: 'snapshot', id, at: nextOffset, count, text } satisfies Part);
    });
  }

  /** Takes every record of the topic, and passes the changes on to the state. */
  replay(record: StoredRecord): void {
    const part = jsonOf(record) as Part | undefined;
    if (part?.kind === 'snapshot') this.#collect(part);
    else if (this.#waiting === undefined) this.#records.replay(record);
    else this.#waiting.push(record);
  }

  #collect(part: Part): void {
    const { id, at, count } = part;
    // A snapshot from before the start is useless: some of the records that follow it are deleted.
    if (at < this.#start || at <= this.latestAt) return;
    const parts = [...(this.#parts.get(id) ?? []), part];
    this.#parts.set(id, parts);
    if (parts.length < count) return;
    this.latestAt = at;
    for (const [other, [first]] of this.#parts) if (first!.at <= at) this.#parts.delete(other);
    if (this.#waiting === undefined) return;
    this.#records.restore(parts.map(({ text }) => text).join(''));
    for (const record of this.#waiting) if (record.offset >= at) this.#records.replay(record);
    this.#waiting = undefined;
  }
}
