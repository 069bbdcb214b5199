/**
 * Parks delayed records that are due but can't be delivered, for example because their target's disk has failed.
 *
 * Such records pile up in the last delay level, which delivers records to their targets (see `model/delay-level.ts`). If
 * the last level runs short of memory, it *parks* them: it writes them back to a level with a fixed wait. After that
 * wait, they return to the last level.
 */
import { delaySpanMs } from '../../../model/delay-level.js';
import type { Clock } from '../../../runtime/clock.js';
import type { Partition } from '../partitions/partition.js';
import { PeekReader } from '../peek/peek-reader.js';
import { eachDelayed, type ForwardedRecord } from './delayed-record.js';
import { type Cancel, isFor } from './fire-records.js';
import type { Pending } from './fire-target.js';

/**
 * The record type of a parked record. Such a record waits for its level's full time, although it is already due. Type
 * numbers are stored on disk. Type 0 is a delayed record, and types 1 to 4 are defined in level-mover.ts and
 * fire-records.ts.
 */
export const parkedType = 5;

const levelMin = 1;
/**
 * The parking level with the longest wait: 4^5 s, or 17 minutes. This limits how long records stay parked after their
 * target has recovered.
 */
const levelMax = 5;
export const parkingLevels: readonly number[] = Array.from({ length: levelMax - levelMin + 1 }, (_, i) => levelMin + i);

const readBytes = 256 * 1024;

/**
 * Returns the level in which to park records that are `lateMs` overdue. Among the levels from `levelMin` to `levelMax`,
 * chooses the one with the longest wait that doesn't exceed `lateMs`. If all waits exceed `lateMs`, chooses `levelMin`.
 *
 * This is exponential backoff: a record that is 20 s late is parked for 16 s, and one that is 70 s late for 64 s.
 * Except in `levelMin`, parking at most doubles a record's lateness.
 */
export function parkingLevel(lateMs: number): number {
  let level = levelMin;
  while (level < levelMax && delaySpanMs(level + 1) <= lateMs) level++;
  return level;
}

/** Returns the parked form of a record. The due time is kept, because the last level orders records by due time. */
export function parked({ record, origin, dueMs }: Pending, timestampDelta: number): ForwardedRecord {
  const { key, value, headers, targetTopicId, targetPartition } = record!;
  return {
    key,
    value,
    headers,
    timestampDelta,
    type: parkedType,
    deliverAtMs: dueMs,
    targetTopicId,
    targetPartition,
    origin,
  };
}

/** Searches these offsets of the levels. Returns when the record's latest parking ends, or undefined if it isn't there. */
export async function parkedUntilMs(
  clock: Clock,
  stretches: readonly { level: number; partition: Partition; from: number; to: number }[],
  { origin, topicId = 0 }: Pick<Cancel, 'origin' | 'topicId'>,
): Promise<number | undefined> {
  const reader = new PeekReader(clock, Number.POSITIVE_INFINITY, () => false);
  let untilMs: number | undefined;
  for (const { level, partition, from, to } of stretches) {
    for (let next = from; next < to;) {
      const stretch = (await reader.read(partition, next, readBytes))!;
      for (const batch of stretch.batches) {
        eachDelayed(batch, from, ({ record }) => {
          if (record.type === parkedType && record.origin === origin && isFor(topicId, record.targetTopicId))
            untilMs = Math.max(untilMs ?? 0, batch.header.appendTimestamp + delaySpanMs(level));
        });
      }
      next = stretch.to;
    }
  }
  return untilMs;
}
