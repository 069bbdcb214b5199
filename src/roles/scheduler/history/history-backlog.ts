import type { Sliced } from '../../../base/sliced.js';
import type { Clock } from '../../../runtime/clock.js';
import { inSlices } from '../../../runtime/slices.js';
import type { CommittedBatch } from '../../../storage/state-machine/task-log.js';
import { planJob } from '../core/owner/jobs/job-planner.js';
import { ShardCore } from '../core/shard-core.js';
import type { EndPosition } from '../core/tables/ended/ended-runs.js';
import type { ShardDriver } from '../shard/shard-driver.js';
import { loadCheckpoint, readLog } from '../shard/shard-loader.js';

/** Number of records to replay before checking for ended runs again. */
const stepRecords = 12_000;
/** A step ends early at this size, because its records are in memory together. */
const stepBytes = 4 * 1024 * 1024;

/**
 * Finds ended runs that a shard evicted from memory before they were written to the history. Such runs exist after an
 * upgrade from a version without a history, or after the history was unavailable. To find them, this class replays the
 * shard's log into a second `ShardCore`. It replays in steps: the history writer calls `next` whenever it needs more
 * runs.
 */
export class HistoryBacklog {
  readonly core: ShardCore;
  /** Grows while `next` is at work, which takes long on a large shard. */
  progress = 0;
  readonly #driver: ShardDriver;
  readonly #clock: Clock;

  constructor(driver: ShardDriver, clock: Clock) {
    this.#driver = driver;
    this.#clock = clock;
    this.core = new ShardCore(clock.wallMs(), { planner: planJob, endedRunsMax: 1 });
    this.core.unwritten.keepAll();
  }

  /**
   * Resolves with the ids of up to `idsMax` runs that ended after `written`, in the order in which they ended. If the
   * core has none, it first replays about `stepRecords` more records. Resolves with undefined if there are no such runs
   * and the replay has reached the end of the log. `check` may throw to end the work.
   */
  async next(written: EndPosition, idsMax: number, check: () => void): Promise<number[] | undefined> {
    const { core } = this;
    const { log } = this.#driver;
    const advance = (): void => void this.progress++;
    core.unwritten.keepAfter(written.cause, written.run);
    if (core.nextOffset === 0)
      await loadCheckpoint(log, core, this.#clock, { onBatch: advance, onPart: advance, check });
    const from = core.nextOffset;
    const batches: CommittedBatch[] = [];
    let bytes = 0;
    const hasMore =
      core.unwritten.after(written, 0).count > 0 ||
      (await readLog(
        log,
        from,
        from + stepRecords,
        (batch) => {
          batches.push(batch);
          for (const { value } of batch.records) bytes += value?.length ?? 0;
        },
        () => bytes >= stepBytes,
      ));
    await inSlices(this.#clock, this.#replaying(batches), () => {
      check();
      advance();
    });
    const { ids } = core.unwritten.after(written, idsMax);
    return hasMore || ids.length > 0 ? ids : undefined;
  }

  *#replaying(batches: readonly CommittedBatch[]): Sliced {
    const { core } = this;
    while (core.evictDropped()) yield;
    for (const batch of batches) {
      yield* core.replaying(batch, this.#clock.monotonicMs());
      yield;
    }
    yield* core.unwritten.sorting();
  }
}
