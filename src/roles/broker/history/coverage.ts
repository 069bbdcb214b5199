/**
 * Finds out how far back the history is complete, so that a chart can tell "no runs" from "no longer known". Nothing
 * records what retention has removed, so this is inferred from the heads of the remaining files.
 */
import type { BlockHead } from './block-file.js';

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
    // A whole block can also have fewer runs than offsets, because duplicates are skipped.
    const offsets = head.end - head.base;
    const hasExpired = head.count < offsets && head.count <= head.dead + head.replays.length;
    if (!hasExpired) sinceMs = Math.min(sinceMs, head.fromMs);
    if ((hasExpired || 2 * head.count < offsets) && !isOtherFull) break;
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
