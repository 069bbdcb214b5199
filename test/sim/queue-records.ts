/**
 * Checkers of the world `queue`:
 * - No acknowledged record is lost.
 * - No record is stored twice.
 * - Refused records are not stored.
 * - The records of one producer keep their order.
 * - A record that was read stays unchanged at its offset.
 */

/** Offsets whose bytes were damaged on purpose. Only these records may be missing. */
export interface Damaged {
  has(partition: number, offset: number): boolean;
}

const filler = '.';

/** Returns the value of a record. It contains its own length, which reveals torn records. */
export function recordValue(producer: string, partition: number, number: number, length: number): Buffer {
  return Buffer.from(`${producer}/${partition}/${number}/${length}/`.padEnd(length, filler));
}

interface Parsed {
  readonly key: string;
  readonly producer: string;
  readonly number: number;
}

function parse(value: Uint8Array): Parsed | undefined {
  const text = Buffer.from(value).toString('latin1');
  const [producer, partition, number, length, rest] = text.split('/');
  if (rest === undefined || text.length !== Math.max(Number(length), text.length - rest.length)) return undefined;
  if (rest !== filler.repeat(rest.length)) return undefined;
  return { key: `${producer}/${partition}/${number}`, producer: producer!, number: Number(number) };
}

export class QueueRecords {
  readonly #fail: (error: Error) => void;
  readonly #damaged: Damaged;
  /** The records that were read, by partition and offset. */
  readonly #seen: Map<number, Parsed>[];
  readonly #places = new Map<string, number>();
  readonly #acknowledged = new Map<string, { readonly partition: number; readonly offset: number }>();
  readonly #refused = new Set<string>();
  #unknown = 0;

  constructor(partitions: number, damaged: Damaged, fail: (error: Error) => void) {
    this.#fail = fail;
    this.#damaged = damaged;
    this.#seen = Array.from({ length: partitions }, () => new Map());
  }

  get acknowledgedCount(): number {
    return this.#acknowledged.size;
  }

  get unknownCount(): number {
    return this.#unknown;
  }

  /** The offset after the last record of `partition` that was acknowledged or read. */
  knownEnd(partition: number): number {
    let end = 0;
    for (const offset of this.#seen[partition]!.keys()) end = Math.max(end, offset + 1);
    for (const place of this.#acknowledged.values()) {
      if (place.partition === partition) end = Math.max(end, place.offset + 1);
    }
    return end;
  }

  acknowledged(value: Uint8Array, partition: number, offset: number): void {
    const { key } = parse(value)!;
    this.#acknowledged.set(key, { partition, offset });
    const place = this.#places.get(key);
    if (place !== undefined && place !== offset) {
      this.#fail(new Error(`record ${key} was acknowledged at ${offset}, but read at ${place}`));
    }
  }

  /** The producer got an error which means that this record was not stored. */
  refused(value: Uint8Array): void {
    const { key } = parse(value)!;
    this.#refused.add(key);
    if (this.#places.has(key)) this.#fail(new Error(`record ${key} was refused, but read`));
  }

  /** The outcome is unknown: the record may have been stored. */
  unknown(): void {
    this.#unknown++;
  }

  /** A consumer has received this record. */
  saw(partition: number, offset: number, value: Uint8Array): void {
    const record = parse(value);
    if (record === undefined) {
      this.#fail(new Error(`partition ${partition}: the record at offset ${offset} is torn`));
      return;
    }
    const { key } = record;
    const before = this.#seen[partition]!.get(offset);
    if (before !== undefined && before.key !== key) {
      this.#fail(new Error(`partition ${partition}: offset ${offset} had ${before.key}, and now has ${key}`));
    }
    const place = this.#places.get(key);
    if (place !== undefined && place !== offset) {
      this.#fail(new Error(`record ${key} is stored twice, at ${place} and ${offset}`));
    }
    const promised = this.#acknowledged.get(key);
    if (promised !== undefined && promised.offset !== offset) {
      this.#fail(new Error(`record ${key} was acknowledged at ${promised.offset}, but is at ${offset}`));
    }
    if (this.#refused.has(key)) this.#fail(new Error(`record ${key} was refused, but is stored at ${offset}`));
    this.#seen[partition]!.set(offset, record);
    this.#places.set(key, offset);
  }

  /**
   * Call this when each partition was read to its end. `found` are the offsets that were read, and `ends` the end
   * offsets. Later records are ignored, because sends with an unknown outcome may still be stored.
   */
  audit(found: readonly ReadonlySet<number>[], ends: readonly number[]): void {
    for (const [key, { partition, offset }] of this.#acknowledged) {
      if (found[partition]!.has(offset) || this.#damaged.has(partition, offset)) continue;
      this.#fail(new Error(`record ${key}, acknowledged at offset ${offset} of partition ${partition}, is lost`));
    }
    for (const [partition, seen] of this.#seen.entries()) {
      const last = new Map<string, number>();
      for (const [offset, { key, producer, number }] of [...seen].sort(([a], [b]) => a - b)) {
        if (offset < ends[partition]! && !found[partition]!.has(offset) && !this.#damaged.has(partition, offset)) {
          this.#fail(new Error(`record ${key}, read at offset ${offset} of partition ${partition} before, is gone`));
        }
        if (number < (last.get(producer) ?? 0)) this.#fail(new Error(`record ${key} comes after a later one`));
        last.set(producer, number);
      }
    }
  }
}
