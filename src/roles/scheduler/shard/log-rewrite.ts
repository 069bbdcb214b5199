/** Writes the records with which an owner shortens its shard's log. cleaner.ts explains them. */

import { ByteQueue } from '../../../base/byte-queue.js';
import { recordBytesMax } from '../../../base/limits.js';
import { lastAtMost, NumberList } from '../../../base/number-list.js';
import type { Sliced } from '../../../base/sliced.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Clock } from '../../../runtime/clock.js';
import { inSlices } from '../../../runtime/slices.js';
import { elapse } from '../../../runtime/waiting.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { NewRecord, StoredRecord } from '../../../storage/batch/record.js';
import type { Checkpoints } from '../core/checkpoints/checkpoints.js';
import type { FrozenState, Reading } from '../core/checkpoints/frozen-state.js';
import type { CopyRoom } from '../core/containers/freeze.js';
import { noBytes } from '../core/formats/hot-records.js';
import { carryOf } from '../core/tables/log/log-space.js';
import type { ShardDriver } from './shard-driver.js';

const { RecordType } = taskd;
const MIB = 1024 * 1024;

/** Number of pieces or Carry records in one append. Scheduling decisions may have to wait behind such an append. */
const appendPieces = 16;
/**
 * Maximum size of a record that fits into a Carry. A larger record is copied without its value. Such a record can only
 * belong to a refused run or a refused job.
 */
export const copyBytesMax: number = recordBytesMax - MIB;

const replayWaitMs = 10;

/** A shard's state, ready to be written. */
export interface TakenCheckpoint {
  /** The offsets of the pieces that are written already, and the bytes of the others. */
  readonly pieces: number[];
  readonly unwritten: ByteQueue;
  readonly about: Pick<taskd.Checkpoint, 'asOf' | 'bytes' | 'weight' | 'logBytes'>;
}

export interface RewriteHost {
  /** Undefined if the shard must stand still instead of copying. */
  copyRoom(): CopyRoom | undefined;
  /** Adds the offsets of the shard's results that any shard uses as inputs. */
  addInputs(offsets: NumberList): Sliced;
}

/** Valid for one epoch of the shard. Each write rejects once that epoch has ended. */
export class LogRewrite {
  readonly epoch: number;
  /** The offset after the last record that was written. */
  writtenTo = 0;
  /** How long the shard has stood still when its state was last read. */
  pauseMs = 0;
  /** Called before each append. It may throw to end the work. */
  beforeAppend: () => void = () => {};
  readonly #clock: Clock;
  readonly #driver: ShardDriver;
  readonly #pieceBytes: number;
  readonly #host: RewriteHost;

  constructor(clock: Clock, driver: ShardDriver, pieceBytes: number, host: RewriteHost) {
    this.#clock = clock;
    this.epoch = driver.core.epoch;
    this.#driver = driver;
    this.#pieceBytes = pieceBytes;
    this.#host = host;
  }

  get isOwner(): boolean {
    const { state, core, standstill } = this.#driver;
    return state === 'active' && core.epoch === this.epoch && !standstill.isAcquireAhead;
  }

  /** Does sliced work, and rejects as soon as another scheduler has taken the shard. */
  async inSlices<T>(work: Sliced<T>): Promise<T> {
    const check = (): void => {
      if (!this.isOwner) throw this.#driver.notOwner();
    };
    check();
    return inSlices(this.#clock, work, check);
  }

  /**
   * Encodes the state. Pieces are written meanwhile, unless `bufferBytes` is infinite. To keep a standstill short, they
   * are written in it only when they take `bufferBytes` of memory. `needed` is filled for the same state.
   */
  async takeCheckpoint(bufferBytes: number, needed?: NumberList): Promise<TakenCheckpoint> {
    const about = { asOf: 0, bytes: 0, weight: 0, logBytes: 0 };
    const taken: TakenCheckpoint = { pieces: [], unwritten: new ByteQueue(), about };
    const { standstill } = this.#driver;
    const add = (part: Uint8Array): void => {
      taken.unwritten.add(part);
      about.bytes += part.length;
    };
    const mayWrite = Number.isFinite(bufferBytes);
    const appendBytes = Math.min(bufferBytes, appendPieces * this.#pieceBytes);
    const isFull = (): boolean => mayWrite && taken.unwritten.bytes >= (standstill.isOn ? bufferBytes : appendBytes);
    const onFreeze = ({ asOf, weight, space }: Checkpoints): void =>
      void Object.assign(about, { asOf, weight, logBytes: space.bytes });
    await this.#read({ add, needed }, onFreeze, async (work) => {
      while (!(await this.inSlices(until(isFull, work)))) await this.writePieces(taken);
    });
    return taken;
  }

  /** The sorted offsets of the records that the shard's state, and other shards, refer to. */
  async needed(): Promise<Float64Array> {
    const needed = new NumberList();
    await this.#read({ needed }, undefined, (work) => this.inSlices(work));
    return this.inSlices(needed.takeSortedSet());
  }

  /** Freezes the state, and lets `run` do the two steps of frozen-state.ts. Rejects with `thawed` if memory runs short. */
  async #read(
    reading: Reading,
    onFreeze: ((checkpoints: Checkpoints) => void) | undefined,
    run: (work: Sliced) => Promise<void>,
  ): Promise<void> {
    const { core, standstill } = this.#driver;
    const room = this.#host.copyRoom();
    let frozen: FrozenState | undefined;
    try {
      await standstill.during(room === undefined ? 'lowMemory' : 'checkpoint', async () => {
        const beganMs = this.#clock.monotonicMs();
        onFreeze?.(core.checkpoints);
        frozen = core.checkpoints.freeze(reading, room);
        await run(frozen.whileStill());
        if (reading.needed !== undefined) await this.inSlices(this.#host.addInputs(reading.needed));
        this.pauseMs = Math.round(this.#clock.monotonicMs() - beganMs);
      });
      await run(frozen!.afterwards());
    } finally {
      frozen?.end();
    }
  }

  async writeCheckpoint(taken: TakenCheckpoint, wantedBase: number | null = null): Promise<void> {
    await this.writePieces(taken);
    const { about, pieces } = taken;
    const value = taskd.Checkpoint.encode({ epoch: this.epoch, ...about, pieces, wantedBase }).finish();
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
    this.writtenTo = Math.max(this.writtenTo, offsets.at(-1)! + 1);
    return offsets;
  }

  /** Resolves when the shard's state includes all records that were written. */
  async replayed(): Promise<void> {
    while (this.#driver.core.nextOffset < this.writtenTo) {
      if (!this.isOwner) throw this.#driver.notOwner();
      await elapse(this.#clock, replayWaitMs);
    }
  }

  async writePieces({ pieces, unwritten }: TakenCheckpoint): Promise<void> {
    while (unwritten.bytes > 0) {
      const records: NewRecord[] = [];
      while (unwritten.bytes > 0 && records.length < appendPieces) {
        records.push({ type: RecordType.CHECKPOINT_PIECE, value: unwritten.take(this.#pieceBytes) });
      }
      pieces.push(...(await this.append(records)));
    }
    // The shard may have been lost during the last append, and the encoding must not go on then.
    if (!this.isOwner) throw this.#driver.notOwner();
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
    for (let next = 0; next < offsets.length;) {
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
      // A reader gets whole batches, so one batch for all would make each later read of a copy as large.
      await Promise.all(carries.map((carry) => this.append([carry])));
      carries = [];
    }
    return count;
  }
}

/** Goes on with `work` until `isEnough`. Returns true if the work is done. */
function* until(isEnough: () => boolean, work: Sliced): Sliced<boolean> {
  while (!work.next().done) {
    if (isEnough()) return false;
    yield;
  }
  return true;
}
