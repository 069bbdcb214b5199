/**
 * Writes the log of `__cluster` and keeps it short. When the log has grown enough, a snapshot of the metadata is
 * appended to it. Once the snapshot is on disk and read back, the log is trimmed: the records before the snapshot are
 * deleted.
 *
 * The snapshot is one record, so a crash leaves either all of it or nothing. The snapshot contains the offset of the
 * last record that it covers, and must directly follow that record. If another record was appended in between, the
 * snapshot lacks that change. Replay then refuses the snapshot, and nothing is deleted.
 */

import { loggedText } from '../../../base/logged-error.js';
import type { Logger } from '../../../base/logger.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import { ShardRuntime } from '../../../storage/state-machine/shard-runtime.js';
import type { TaskLog } from '../../../storage/state-machine/task-log.js';
import type { BatchCheck } from '../../../storage/state-machine/unknown-records.js';
import type { Partition } from '../partitions/partition.js';
import { interrupted } from '../partitions/partition-errors.js';
import type { ClusterShard, ClusterVerdict } from './cluster-shard.js';

export interface ClusterLogOptions {
  readonly tasks: TaskLog;
  readonly partition: Pick<Partition, 'logStart' | 'trimBefore' | 'rollSegment'>;
  readonly logger: Logger;
  readonly check?: BatchCheck;
  /** Minimum growth of the log, in bytes, between two snapshots. Default 256 KiB. */
  readonly rewriteBytes?: number;
}

const rewriteBytesDefault = 256 * 1024;
/** Minimum growth of the log between snapshots, as a multiple of the last snapshot's size. */
const snapshotGrowthFactor = 4;

export class ClusterLog {
  readonly #shard: ClusterShard;
  readonly #options: ClusterLogOptions;
  readonly #runtime: ShardRuntime<ClusterVerdict>;
  /**
   * Value of `ClusterShard.bytes` when writing the last snapshot failed, or 0 if it succeeded. After a failure, the
   * log's growth is measured from this value, which delays the next attempt.
   */
  #failedAtBytes = 0;
  #isTrimming = false;
  #isClosed = false;

  constructor(shard: ClusterShard, options: ClusterLogOptions) {
    this.#shard = shard;
    this.#options = options;
    this.#runtime = new ShardRuntime(options.tasks, shard, interrupted, options.check);
  }

  /** Replays the log to its end. Rejects with DATA_LOSS if it can't be read. */
  start(): Promise<void> {
    const { logStart } = this.#options.partition;
    const caughtUp = this.#shard.untilCaughtUp(logStart);
    this.#runtime.start(logStart);
    return caughtUp;
  }

  /** Resolves once the record is committed and replayed. */
  async write(record: NewRecord): Promise<ClusterVerdict> {
    return (await this.#runtime.write([record], BatchClass.OWNER))[0];
  }

  /**
   * Writes a snapshot if the log has grown enough. Then starts deleting any records before the latest snapshot. Call
   * this only while no `write` is in progress. Never rejects.
   */
  async tidy(): Promise<void> {
    const { bytes, snapshotBytes } = this.#shard;
    const { partition, rewriteBytes = rewriteBytesDefault } = this.#options;
    if (bytes - this.#failedAtBytes >= Math.max(rewriteBytes, snapshotGrowthFactor * snapshotBytes)) {
      try {
        // Start a new segment, because a trim deletes only whole segments.
        partition.rollSegment();
        await this.write(this.#shard.snapshot());
        this.#failedAtBytes = 0;
      } catch (error) {
        this.#failedAtBytes = bytes;
        this.#warn(error);
      }
    }
    // Don't await the trim, which can stall on a full disk. The next command of `Cluster` waits for this method, and
    // that command could be a topic deletion that frees space.
    if (this.#shard.base > partition.logStart && !this.#isTrimming) void this.#trim();
  }

  close(): void {
    this.#isClosed = true;
    this.#runtime.close();
  }

  async #trim(): Promise<void> {
    this.#isTrimming = true;
    try {
      for (let base = 0; base < this.#shard.base;) {
        base = this.#shard.base;
        await this.#options.partition.trimBefore(base);
      }
    } catch (error) {
      this.#warn(error);
    }
    this.#isTrimming = false;
  }

  #warn(error: unknown): void {
    if (this.#isClosed) return;
    this.#options.logger.warn(
      { error: loggedText(error) },
      'the log of __cluster could not be trimmed; trying again later',
    );
  }
}
