/**
 * Keeps the log of a coordinator short. When the log has grown enough, a snapshot of all groups is appended to it,
 * split into records called *pieces*. Once the pieces are on disk and read back, the log before them is deleted.
 *
 * A snapshot must include all earlier writes, so it is taken only when no write is in flight. While a snapshot is
 * waiting to be taken, new writes are held back. They are appended directly after the pieces. If another record is
 * nevertheless appended after the snapshot was taken, but before its last piece, replay rejects the snapshot. In that
 * case, nothing is deleted, and a new snapshot is written later.
 *
 * Replay restores the groups from the pieces only if the log begins with them. Otherwise replay skips the pieces,
 * because the earlier records have already produced the same state.
 */

import { loggedText } from '../../../base/logged-error.js';
import type { Logger } from '../../../base/logger.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import { ShardRuntime } from '../../../storage/state-machine/shard-runtime.js';
import type { TrimmableLog } from '../../../storage/state-machine/task-log.js';
import type { BatchCheck } from '../../../storage/state-machine/unknown-records.js';
import { interrupted } from '../partitions/partition-errors.js';
import type { GroupShard, GroupVerdict } from './core/group-shard.js';

export interface GroupLogOptions {
  /** Minimum growth of the log, in bytes, between two snapshots. Default 16 MiB. */
  readonly rewriteBytes?: number;
}

interface HeldWrite {
  readonly records: readonly NewRecord[];
  readonly resolve: (verdicts: Promise<readonly GroupVerdict[]>) => void;
  readonly reject: (error: unknown) => void;
}

const rewriteBytes = 16 * 1024 * 1024;
/** Minimum growth of the log between snapshots, as a multiple of the last snapshot's size. */
const snapshotGrowthFactor = 4;

export class GroupLog {
  readonly #shard: GroupShard;
  readonly #partition: TrimmableLog;
  readonly #logger: Logger;
  readonly #runtime: ShardRuntime<GroupVerdict>;
  readonly #rewriteBytes: number;
  /** Number of writes in flight. */
  #writesInFlight = 0;
  #isRewriting = false;
  /** True while new writes wait, because the pieces must be written first. */
  #isHolding = false;
  #held: HeldWrite[] = [];

  constructor(
    shard: GroupShard,
    partition: TrimmableLog,
    logger: Logger,
    options: GroupLogOptions = {},
    check?: BatchCheck,
  ) {
    this.#shard = shard;
    this.#partition = partition;
    this.#logger = logger;
    this.#runtime = new ShardRuntime(partition.tasks, shard, interrupted, check);
    this.#rewriteBytes = options.rewriteBytes ?? rewriteBytes;
  }

  start(): void {
    this.#runtime.start(this.#partition.logStart);
  }

  /** See `ShardRuntime.write`. */
  write(records: readonly NewRecord[]): Promise<readonly GroupVerdict[]> {
    if (!this.#isHolding) return this.#write(records);
    return new Promise((resolve, reject) => this.#held.push({ records, resolve, reject }));
  }

  /** Writes a snapshot if the log has grown enough. An active coordinator must call this regularly. */
  tidy(): void {
    const { bytes, pieceBytes } = this.#shard;
    if (this.#isRewriting || bytes < Math.max(this.#rewriteBytes, snapshotGrowthFactor * pieceBytes)) return;
    this.#isRewriting = true;
    this.#isHolding = true;
    if (this.#writesInFlight === 0) this.#rewrite();
  }

  /** Stops writing and reading. Writes that are waiting reject with `reason`. */
  close(reason: unknown): void {
    for (const { reject } of this.#held) reject(reason);
    this.#held = [];
    this.#isRewriting = true;
    this.#isHolding = false;
    this.#runtime.close();
  }

  #write(records: readonly NewRecord[]): Promise<readonly GroupVerdict[]> {
    this.#writesInFlight++;
    const written = this.#runtime.write(records, BatchClass.OWNER);
    const over = (): void => {
      this.#writesInFlight--;
      if (this.#writesInFlight === 0 && this.#isHolding) this.#rewrite();
    };
    written.then(over, over);
    return written;
  }

  #rewrite(): void {
    const written = this.#runtime.write(this.#shard.pieces(), BatchClass.OWNER);
    this.#isHolding = false;
    for (const { records, resolve } of this.#held.splice(0)) resolve(this.#write(records));
    void this.#trim(written);
  }

  async #trim(written: Promise<readonly GroupVerdict[]>): Promise<void> {
    try {
      const verdicts = await written;
      const { base } = this.#shard;
      const isWhole = verdicts.every(({ refusal }) => refusal === undefined);
      if (isWhole && base !== undefined) await this.#partition.trimBefore(base);
    } catch (error) {
      this.#logger.warn({ error: loggedText(error) }, 'a consumer group log could not be trimmed; trying again');
    }
    this.#isRewriting = false;
  }
}
