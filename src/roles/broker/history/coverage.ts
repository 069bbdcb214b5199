/**
 * Finds out how far back the history is complete, so that a chart can tell "no runs" from "no longer known". Nothing
 * records whose runs retention has removed, so this is inferred from the heads of the remaining files.
 */
import { type BlockHead, removedRuns } from './block-file.js';

/**
 * Returns the end time of the oldest run from which on the files have all runs of the wanted apps, or infinity if there
 * is none. `heads` are sorted oldest first, and should reach up to the offset `end`. `bytesMax` is the limit per app.
 */
export function completeSinceMs(
  heads: readonly BlockHead[],
  end: number,
  bytesMax: number,
  isWanted: (app: string) => boolean,
): number {
  const appBytes = new Map<string, number>();
  let sinceMs = Number.POSITIVE_INFINITY;
  // Once another app has reached its limit, missing runs are taken to be that app's.
  let isOtherFull = false;
  let newerBase = end;
  for (const head of heads.toReversed()) {
    if (head.end < newerBase && !isOtherFull) break;
    newerBase = head.base;
    // A few removed runs may be no loss: see `removedRuns`.
    const removed = removedRuns(head);
    const hasExpired = removed > 0 && head.count <= head.dead + head.replays.length;
    if (!hasExpired && head.count > 0) sinceMs = Math.min(sinceMs, head.fromMs);
    if ((hasExpired || head.count < removed) && !isOtherFull) break;
    for (const [app, bytes] of head.apps) {
      const total = (appBytes.get(app) ?? 0) + bytes;
      appBytes.set(app, total);
      if (total < bytesMax) continue;
      if (isWanted(app)) return sinceMs;
      isOtherFull = true;
    }
  }
  return sinceMs;
}
