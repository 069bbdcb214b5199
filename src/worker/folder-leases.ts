import type { LogMark } from '../client/log-mark.js';

/**
 * The leases that a worker received while the broker was using one particular data folder. Run ids and lease tokens are
 * log offsets, so they are meaningless in any other folder.
 */
export class FolderLeases<L> {
  readonly byToken: Map<number, L> = new Map<number, L>();
  /** Leases in the order in which their reports were created. Some reports may be acknowledged already. */
  finished: L[] = [];
  finishedHead = 0;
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
}
