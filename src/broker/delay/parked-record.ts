/**
 * Parks delayed records that are due but can't be delivered, for example because their target's disk has failed.
 *
 * Such records pile up in the last delay level, which delivers records to their targets (see `base/delay-level.ts`). If
 * the last level runs short of memory, it *parks* them: it writes them back to a level with a fixed wait. After that
 * wait, they return to the last level.
 */
import { delaySpanMs } from '../../base/delay-level.js';
import type { ForwardedRecord } from './delayed-record.js';
import type { Pending } from './fire-target.js';

/**
 * Type of a parked record in a level. The record waits for the level's full time although it is already due. The type
 * numbers are part of the format on disk. Type 0 is a delayed record, and types 1 to 4 are defined in moved-record.ts
 * and fire-records.ts.
 */
export const parkedType = 5;

const levelMin = 1;
/** Level 5 waits 4^5 s, or 17 minutes. So after a target recovers, its parked records return within 17 minutes. */
const levelMax = 5;

/**
 * Returns the level for records that are `lateMs` late. This is exponential backoff: the more overdue a record is, the
 * longer it is parked. Its lateness at most doubles each time.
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
