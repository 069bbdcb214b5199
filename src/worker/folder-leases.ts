import type { LogMark } from '../client/log-mark.js';

/** Copy `byToken` after at least this many deletions. */
const deletionsPerCopy = 1_024;

/**
 * The leases that a worker received while the broker was using one particular data folder. Run ids and lease tokens are
 * log offsets, so they are meaningless in any other folder.
 */
export class FolderLeases<L> {
  byToken: Map<number, L> = new Map<number, L>();
  /** Leases in the order in which their reports were created. Some reports may be acknowledged already. */
  finished: L[] = [];
  unreportedCount = 0;
  acknowledgedOffset: number | undefined;
  epochMax = -1;
  /** The latest position in the shard's log that a scheduler has reported to this worker. */
  mark: LogMark | undefined;
  /**
   * True if the broker's folder was restored from a backup that doesn't contain these leases. The worker never sends
   * their reports and log lines.
   */
  isReplaced = false;
  #deletions = 0;

  /**
   * Removes a lease, and now and then replaces the map with a copy. Once a Map is in V8's old generation, V8 allocates
   * all of the Map's future hash tables there too. Discarded tables then keep removed leases alive until the next full
   * garbage collection, which makes each minor collection several times slower. A copy starts in the young generation.
   */
  delete(token: number): void {
    this.byToken.delete(token);
    if (++this.#deletions < deletionsPerCopy + 4 * this.byToken.size) return;
    this.#deletions = 0;
    this.byToken = new Map(this.byToken);
  }
}
