/** Writes the records with which an owner shortens its shard's log. cleaner.ts explains them. */

import { recordBytesMax } from '../../../base/limits.js';
import { replayRulesAdmission } from '../../../model/replay-rules.js';
import { readBytesMax } from '../../../net/wire/fields.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { elapse } from '../../../runtime/waiting.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { NewRecord, StoredRecord } from '../../../storage/batch/record.js';
import { carryOf, lastAtMost } from '../core/checkpoints/log-space.js';
import { noBytes } from '../core/hot-records.js';
import type { ShardDriver } from './shard-driver.js';

const { RecordType } = taskd;
const MIB = 1024 * 1024;

/** Number of pieces or Carry records in one append. Scheduling decisions may have to wait behind such an append. */
const appendPieces = 16;
/** A checkpoint is loaded into one array, and Node.js 20 has no larger ones. */
const checkpointBytesMax = 4_096 * MIB - 1;
/**
 * Maximum size of a record that fits into a Carry. A larger record is copied without its value. Such a record can only
 * belong to a refused run or a refused job.
 */
export const copyBytesMax: number = recordBytesMax - MIB;

const replayWaitMs = 10;

/** A shard's state, ready to be written. */
export interface TakenCheckpoint {
  /** The encoded state. Joining the parts would double its memory. `writeCheckpoint` empties this list. */
  readonly parts: Uint8Array[];
  readonly about: Pick<taskd.Checkpoint, 'asOf' | 'bytes' | 'weight' | 'logBytes'>;
}

/** Valid for one epoch of the shard. Each write rejects once that epoch has ended. */
export class LogRewrite {
  readonly epoch: number;
  /** The offset after the last record that was written. */
  writtenTo = 0;
  /** Called before each append. It may throw to end the work. */
  beforeAppend: () => void = () => {};
  readonly #driver: ShardDriver;
  readonly #pieceBytes: number;

  constructor(driver: ShardDriver, pieceBytes: number) {
    this.epoch = driver.core.epoch;
    this.#driver = driver;
    this.#pieceBytes = pieceBytes;
  }

  get isOwner(): boolean {
    return this.#driver.state === 'active' && this.#driver.core.epoch === this.epoch;
  }

  takeCheckpoint(): TakenCheckpoint {
    const { checkpoints, rules } = this.#driver.core;
    const { asOf, weight, space } = checkpoints;
    const parts = checkpoints.save();
    return { parts, about: { asOf, bytes: checkedBytes(parts, rules), weight, logBytes: space.bytes } };
  }

  async writeCheckpoint({ parts, about }: TakenCheckpoint): Promise<void> {
    const pieces: number[] = [];
    while (parts.length > 0) {
      const records: NewRecord[] = [];
      while (parts.length > 0 && records.length < appendPieces) {
        records.push({ type: RecordType.CHECKPOINT_PIECE, value: takeBytes(parts, this.#pieceBytes) });
      }
      pieces.push(...(await this.append(records)));
    }
    const value = taskd.Checkpoint.encode({ epoch: this.epoch, ...about, pieces }).finish();
    await this.append([{ type: RecordType.CHECKPOINT, value }]);
  }

  /**
   * Copies the records at the sorted `offsets`, and then makes `base` the log's start. The new copies replace all earlier
   * ones, unless `keepsCarries` is set: see `ShardHead.keeps_carries`. One append has about `batchBytes` at most.
   */
  async moveBase(
    base: number,
    offsets: Float64Array,
    keepsCarries: boolean,
    batchBytes: number = Number.POSITIVE_INFINITY,
  ): Promise<void> {
    const kept = keepsCarries ? this.#driver.core.checkpoints.space.firstsFrom(base) : [];
    const carries = await this.#carry(offsets, kept, batchBytes);
    const value = taskd.ShardHead.encode({ epoch: this.epoch, base, carries, keepsCarries }).finish();
    await this.append([{ type: RecordType.SHARD_HEAD, value }]);
  }

  async append(records: readonly NewRecord[]): Promise<readonly number[]> {
    if (!this.isOwner) throw this.#driver.notOwner();
    this.beforeAppend();
    const offsets = await this.#driver.log.append(records, BatchClass.OWNER);
    this.writtenTo = offsets.at(-1)! + 1;
    return offsets;
  }

  /** Resolves when the shard's state includes all records that were written. */
  async replayed(clock: Clock): Promise<void> {
    while (this.#driver.core.nextOffset < this.writtenTo) {
      if (!this.isOwner) throw this.#driver.notOwner();
      await elapse(clock, replayWaitMs);
    }
  }

  /**
   * Resolves with the number of Carry records. A copy is found by the first offset of its Carry, so no new Carry may span
   * one of `keptFirsts`.
   */
  async #carry(offsets: Float64Array, keptFirsts: readonly number[], batchBytes: number): Promise<number> {
    const pieceBytes = this.#pieceBytes;
    const readBytes = Math.max(pieceBytes, Math.min(batchBytes, appendPieces * pieceBytes));
    let count = 0;
    let copies: StoredRecord[] = [];
    let bytes = 0;
    let carries: NewRecord[] = [];
    const close = (): void => {
      if (copies.length > 0) carries.push({ type: RecordType.CARRY, value: carryOf(this.epoch, count++, copies) });
      copies = [];
      bytes = 0;
    };
    for (let next = 0; next < offsets.length; ) {
      const read = await this.#driver.records.copies(offsets.subarray(next), readBytes);
      next += read.length;
      for (const record of read) {
        if (record === undefined) continue;
        const { value = noBytes, offset } = record;
        if (lastAtMost(keptFirsts, offset) !== lastAtMost(keptFirsts, copies[0]?.offset ?? offset)) close();
        // A large record gets a Carry of its own, which is then hardly larger. So it fits Kafka's message limit too.
        if (value.length > 2 * pieceBytes) close();
        copies.push({ ...record, value: value.length > copyBytesMax ? noBytes : value });
        bytes += value.length + 1;
        if (bytes >= pieceBytes) close();
      }
      if (next === offsets.length) close();
      if (carries.length > 0) await this.append(carries);
      carries = [];
    }
    return count;
  }
}

/** Removes the first `count` bytes from `parts`, or all if there are fewer, and returns them. */
function takeBytes(parts: Uint8Array[], count: number): Uint8Array {
  const taken: Uint8Array[] = [];
  for (let left = count; left > 0 && parts.length > 0; ) {
    const part = parts[0]!;
    taken.push(part.subarray(0, left));
    if (part.length > left) parts[0] = part.subarray(left);
    else parts.shift();
    left -= part.length;
  }
  return taken.length === 1 ? taken[0]! : Buffer.concat(taken);
}

function checkedBytes(parts: readonly Uint8Array[], rules: number): number {
  const bytes = parts.reduce((sum, { length }) => sum + length, 0);
  // Schedulers with earlier rules read a checkpoint as one message, and later ones read each part by itself.
  const isInParts = rules >= replayRulesAdmission && parts.every(({ length }) => length <= readBytesMax);
  const bytesMax = isInParts ? checkpointBytesMax : readBytesMax;
  if (bytes <= bytesMax) return bytes;
  throw new RangeError(
    `the shard's state has ${bytes} bytes, but a checkpoint holds at most ${Math.ceil(bytesMax / MIB)} MiB: move jobs to other apps, or lower idempotencyMs`,
  );
}
