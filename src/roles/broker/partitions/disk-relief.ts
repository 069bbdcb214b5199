/**
 * Frees the space that the broker holds for ended runs, while its disk is short of space. The schedulers do the same for
 * the logs of their shards: see roles/scheduler/shard/reclaimer.ts.
 *
 * - On a short disk, it trims taskd.history to the runs that aren't in a file yet. That loses nothing.
 * - On a low disk, it also deletes the oldest run logs and the oldest history. Otherwise these could keep new runs out
 *   until they expire. Each keeps `DiskPressure.sparedBytes`, so a disk that was filled by something else
 *   doesn't cost a small history.
 */
import { equalCap } from '../../../base/equal-cap.js';
import type { Logger } from '../../../base/logger.js';
import type { DiskSpace } from '../../../storage/log/disk-space.js';
import type { HistoryStore } from '../history/history-store.js';
import type { Partition } from './partition.js';

/** A block of the history is closed at the size of a segment, but its last run and its index come on top. */
const blockSegmentsMax = 2;

/** `history.store` is undefined until the history is open, which may itself need room. */
export async function relieveDisk(
  logger: Logger,
  space: Pick<DiskSpace, 'pressure' | 'measure' | 'fitsBesideReserve' | 'segmentBytes'>,
  runLogs: readonly Partition[],
  history: { readonly store: HistoryStore | undefined; readonly topic: Partition } | undefined,
): Promise<void> {
  if (history?.store !== undefined) {
    await history.topic.shrinkTo(0, history.store.writtenEnd);
    await space.measure();
  }
  /** Returns how many of `bytes` must go. */
  const excessOf = (bytes: number): number => {
    const { pressure } = space;
    return pressure?.isLow ? Math.min(pressure.missingBytes, bytes - pressure.sparedBytes) : 0;
  };
  const deleted = async (what: string, bytes: number): Promise<void> => {
    if (bytes <= 0) return;
    logger.warn({ bytes }, `the disk is nearly full: deleted the oldest ${what}`);
    await space.measure();
  };

  const logBytes = (): number => runLogs.reduce((sum, { bytes }) => sum + bytes, 0);
  const before = logBytes();
  const excess = excessOf(before);
  if (excess > 0) {
    // The largest partitions give way first, which spares the copies of quiet apps' records.
    const sizes = runLogs.map(({ bytes }) => bytes);
    const cap = equalCap(sizes, before - excess);
    for (const partition of runLogs) await partition.shrinkTo(cap);
    await deleted('run logs', before - logBytes());
  }
  if (history === undefined) return;
  const { store, topic } = history;
  if (store !== undefined) await deleted('runs of the history', await store.dropOldest(excessOf(store.bytes)));
  // Without room for a block, the topic's runs never reach the files, so they must be deleted where they are.
  const topicBytes = topic.bytes;
  if (excessOf(topicBytes) > 0 && !space.fitsBesideReserve(blockSegmentsMax * space.segmentBytes)) {
    await topic.shrinkTo(topicBytes - excessOf(topicBytes));
    await deleted('runs of the history', topicBytes - topic.bytes);
  }
}
