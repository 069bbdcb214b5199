import type { LogMark } from '../client/log-mark.js';

/**
 * A worker's leases from one data folder of the broker. Their numbers are offsets in the logs of this folder, so they mean
 * nothing in another folder.
 */
export class FolderLeases<L> {
  readonly byToken: Map<number, L> = new Map<number, L>();
  /** Leases in the order in which their reports were created. Some reports may be acknowledged already. */
  finished: L[] = [];
  finishedHead = 0;
  unreportedCount = 0;
  acknowledgedOffset: number | undefined;
  epochMax = -1;
  /** The newest record of the shard's log that a scheduler has named to this worker. */
  mark: LogMark | undefined;
  /** True if the log no longer has these leases. Their reports and log lines are never sent. */
  isReplaced = false;
}
