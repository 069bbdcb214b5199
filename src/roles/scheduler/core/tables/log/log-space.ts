/**
 * Tracks a shard's log for cleaning: its size, its latest checkpoint, and the Carry records, which hold copies of
 * trimmed records that are still needed. shard/cleaner.ts explains the cleaning steps.
 */

import { lastAtMost } from '../../../../../base/number-list.js';
import { FieldReader, range } from '../../../../../net/wire/fields.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import type { CommittedBatch } from '../../../../../storage/state-machine/task-log.js';
import { tryDecode } from '../../formats/hot-records.js';
import { packNumbers, unpackNumbers } from '../../formats/packed-numbers.js';

/** Approximate storage overhead of each record and each batch. */
const recordOverheadBytes = 6;
const batchOverheadBytes = 64;
/** Minimum distance between two sample points (see `#pointOffsets`), as a fraction of the log's size. */
const pointShare = 1 / 256;

/** The Carry records that are written for one trim. A ShardHead record follows them, and sets the log's new start. */
class Carries {
  offsets: number[] = [];
  /** For each Carry, the original offset of the first record copied into it. */
  firsts: number[] = [];
  records = 0;
  bytes = 0;

  /** Adds those of the `earlier` Carry records that are at or above `base`. Their size is estimated. */
  keep(earlier: Carries, base: number): void {
    const pairs = (of: Carries): [number, number][] => of.offsets.map((offset, i) => [of.firsts[i]!, offset]);
    const kept = pairs(earlier).filter(([, offset]) => offset >= base);
    const all = [...kept, ...pairs(this)].sort(([a], [b]) => a - b);
    this.firsts = all.map(([first]) => first);
    this.offsets = all.map(([, offset]) => offset);
    const share = kept.length / Math.max(1, earlier.offsets.length);
    this.records += Math.round(earlier.records * share);
    this.bytes += Math.round(earlier.bytes * share);
  }
}

/**
 * A possible trim. `base` would be the log's new start. `gain` is the number of bytes that the trim would free, minus a
 * penalty for the bytes that it would copy into Carry records. Each copied byte costs `freedPerCopied` bytes (see
 * `bestCut`).
 */
export interface Cut {
  readonly base: number;
  readonly gain: number;
}

export class LogSpace {
  /** Approximate size of all records since the log was created. */
  bytes = 0;
  /** Records below this offset are trimmed, or will be. Those that were still needed have copies in Carry records. */
  base = 0;
  checkpoint: taskd.Checkpoint | undefined;
  /**
   * The offsets of the sample *points*. A point is a batch at which the log's size was noted. The points cover the log
   * from `base` on.
   */
  #pointOffsets: number[] = [0];
  /** For each point, the value of `bytes` before its batch. */
  #pointBytes: number[] = [0];
  #carries: Carries = new Carries();
  /** The latest series of Carry records, which takes effect only when its ShardHead is replayed. */
  #next: Carries = new Carries();

  /** Approximate size of the records from `base` on. */
  get keptBytes(): number {
    return this.bytes - this.#pointBytes[0]!;
  }

  /** Call this before a batch is replayed. */
  count({ baseOffset, records }: CommittedBatch): void {
    if (this.bytes - this.#pointBytes.at(-1)! > this.keptBytes * pointShare) {
      this.#pointOffsets.push(baseOffset);
      this.#pointBytes.push(this.bytes);
    }
    let bytes = batchOverheadBytes + records.length * recordOverheadBytes;
    for (const { value } of records) bytes += value?.length ?? 0;
    this.bytes += bytes;
  }

  /** Applies a Carry record. Returns false unless it starts a new series or continues the current one. */
  carried(carry: CarryOutline, { offset, value }: StoredRecord): boolean {
    const offsets = tryDecode({ decode: unpackNumbers }, carry.offsets);
    if (offsets === undefined) return false;
    if (carry.index === 0) this.#next = new Carries();
    const next = this.#next;
    if (offsets.length === 0 || carry.index !== next.offsets.length) return false;
    next.offsets.push(offset);
    next.firsts.push(offsets[0]!);
    next.records += carry.count;
    next.bytes += value!.length;
    return true;
  }

  /** Applies a ShardHead record: advances `base`, and switches to the latest series of Carry records. */
  headed({ base, carries, keepsCarries }: taskd.ShardHead): boolean {
    const next = carries === 0 ? new Carries() : this.#next;
    if (next.offsets.length !== carries || base <= this.base || base > (this.checkpoint?.asOf ?? 0)) return false;
    this.base = base;
    if (keepsCarries) next.keep(this.#carries, base);
    this.#carries = next;
    this.#next = new Carries();
    const gone = Math.max(0, lastAtMost(this.#pointOffsets, base));
    this.#pointOffsets.splice(0, gone);
    this.#pointBytes.splice(0, gone);
    return true;
  }

  /**
   * Returns where to read the record that was originally written at `offset`. From `base` on, that is `offset` itself.
   * Below `base`, it is the offset of the last Carry whose first copy came from `offset` or below, or -1 if there is no
   * such Carry. If the record was copied at all, the copy is in that Carry.
   */
  placeOf(offset: number): number {
    if (offset >= this.base) return offset;
    return this.#carries.offsets[lastAtMost(this.#carries.firsts, offset)] ?? -1;
  }

  /** For each Carry at or above `base`, the original offset of its first copy. Sorted. */
  firstsFrom(base: number): number[] {
    const { firsts, offsets } = this.#carries;
    return firsts.filter((_, i) => offsets[i]! >= base);
  }

  /** The offsets to which `base` can move, in order. The last one is `limit`, which must be the start of a batch. */
  basesUpTo(limit: number): number[] {
    return [...this.#pointOffsets.filter((offset) => offset > this.base && offset < limit), limit];
  }

  /**
   * Returns the trim with the highest estimated gain whose new start is at or below `limit`. `needed` holds the sorted
   * offsets of the records that the shard's state refers to. A trim must copy those that are below its new start. The
   * estimate assumes that the records between two points have equal sizes.
   */
  bestCut(needed: Float64Array, limit: number, freedPerCopied: number): Cut {
    const offsets = this.#pointOffsets;
    const { records, bytes } = this.#carries;
    let passed = lastAtMost(needed, this.base - 1) + 1;
    let gain = records === 0 ? 0 : -freedPerCopied * bytes * Math.min(1, passed / records);
    let best: Cut = { base: this.base, gain: 0 };
    for (let i = 1; i < offsets.length && offsets[i]! <= limit; i++) {
      const base = offsets[i]!;
      const below = lastAtMost(needed, base - 1) + 1;
      const neededShare = (below - passed) / (base - offsets[i - 1]!);
      passed = below;
      gain += (this.#pointBytes[i]! - this.#pointBytes[i - 1]!) * (1 - freedPerCopied * neededShare);
      if (gain > best.gain) best = { base, gain };
    }
    return best;
  }

  /**
   * Returns the state for a checkpoint. Omits `#next`, because an owner takes no checkpoint between a series of Carry
   * records and its ShardHead.
   */
  saved(): taskd.SavedLog.$Properties {
    const { offsets, firsts, records, bytes } = this.#carries;
    return {
      bytes: this.bytes,
      base: this.base,
      pointOffsets: packNumbers(this.#pointOffsets),
      pointBytes: packNumbers(this.#pointBytes),
      carryOffsets: packNumbers(offsets),
      carryFirsts: packNumbers(firsts),
      carriedRecords: records,
      carriedBytes: bytes,
      checkpoint: this.checkpoint ?? null,
    };
  }

  restore(saved: taskd.SavedLog): void {
    this.bytes = saved.bytes;
    this.base = saved.base;
    this.checkpoint = (saved.checkpoint as taskd.Checkpoint | null) ?? undefined;
    this.#pointOffsets = [...unpackNumbers(saved.pointOffsets)];
    this.#pointBytes = [...unpackNumbers(saved.pointBytes)];
    this.#carries.offsets = [...unpackNumbers(saved.carryOffsets)];
    this.#carries.firsts = [...unpackNumbers(saved.carryFirsts)];
    this.#carries.records = saved.carriedRecords;
    this.#carries.bytes = saved.carriedBytes;
  }
}

/** Returns the value of a Carry record. `records` must be sorted by offset. */
export function carryOf(epoch: number, index: number, records: readonly StoredRecord[]): Uint8Array {
  const offsets = packNumbers(records.map(({ offset }) => offset));
  const types = packNumbers(records.map(({ type }) => type));
  return taskd.Carry.encode({ epoch, index, offsets, types, values: records.map(({ value }) => value!) }).finish();
}

export interface CarryOutline extends Pick<taskd.Carry, 'epoch' | 'index' | 'offsets'> {
  /** The number of copies. */
  count: number;
}

const CarryTag = { EPOCH: 1 * 8, INDEX: 2 * 8, OFFSETS: 3 * 8 + 2, VALUES: 5 * 8 + 2 } as const;

/** Decodes a Carry without its copies, of which it can have thousands. */
export const carryOutline = {
  decode(value: Uint8Array): CarryOutline {
    const outline = { epoch: 0, index: 0, count: 0 };
    const [reader, offsets] = [new FieldReader(), range()];
    for (reader.begin(value, 0, value.length); reader.hasMore;) {
      const tag = reader.number();
      if (tag === CarryTag.EPOCH) outline.epoch = reader.number();
      else if (tag === CarryTag.INDEX) outline.index = reader.number();
      else if (tag === CarryTag.OFFSETS) reader.range(offsets);
      else reader.skip(tag);
      if (tag === CarryTag.VALUES) outline.count++;
    }
    if (!reader.isWhole) throw new RangeError('a Carry is cut off');
    return { ...outline, offsets: value.subarray(offsets.start, offsets.end) };
  },
};

/** Returns a function that finds the copies in a Carry record. */
export function copiesIn(carry: StoredRecord): (offset: number) => StoredRecord | undefined {
  const { values, ...packed } = taskd.Carry.decode(carry.value!);
  const offsets = unpackNumbers(packed.offsets);
  const types = unpackNumbers(packed.types);
  return (offset) => {
    const i = lastAtMost(offsets, offset);
    return offsets[i] === offset ? { ...carry, offset, type: types[i]!, value: values[i] } : undefined;
  };
}
