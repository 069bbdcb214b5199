import type { LogMark } from '../link/log-mark.js';
import { FolderLeases, type HeldLease, LeasePhase } from './lease-core.js';

/**
 * Removes the leases that the shard's log has lost because the broker was restored from an older copy. `folder` holds
 * the leases that the worker received from that broker's data folder. Lease tokens are log offsets, and the restored
 * log will reuse the lost offsets for new leases. So the worker must forget the old ones. Call this before each
 * session.
 *
 * Resolves with the removed leases, or with undefined if the log is intact. Only leases whose attempt has started are
 * removed here. The others are dropped anyway when the session opens.
 */
export async function removeReplaced<L extends HeldLease>(
  folder: FolderLeases<L>,
  isInLog: (mark: LogMark) => Promise<boolean>,
): Promise<L[] | undefined> {
  if (folder.mark === undefined || (await isInLog(folder.mark))) return undefined;
  // A restore loses the end of the log, and the leases are in arrival order. So the lost leases come last, and a binary
  // search finds the first of them.
  const leases = [...folder.byToken.values()];
  let kept = 0;
  for (let end = leases.length; kept < end;) {
    const middle = (kept + end) >>> 1;
    const { mark } = leases[middle]!;
    if (mark === undefined || (await isInLog(mark))) kept = middle + 1;
    else end = middle;
  }
  const removed = leases
    .slice(kept)
    .filter(({ phase }) => phase === LeasePhase.RUNNING || phase === LeasePhase.UNREPORTED);
  const replaced = new FolderLeases<L>();
  replaced.isReplaced = true;
  for (const lease of removed) {
    folder.delete(lease.token);
    replaced.byToken.set(lease.token, lease);
    lease.folder = replaced;
    if (lease.phase === LeasePhase.RUNNING) continue;
    lease.phase = LeasePhase.FORGOTTEN;
    folder.unreportedCount--;
  }
  folder.mark = leases[kept - 1]?.mark;
  folder.acknowledgedOffset = undefined;
  folder.epochMax = -1;
  return removed;
}
