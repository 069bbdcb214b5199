/**
 * Parked records: records that are due, but whose target accepts no records, for example because its disk has failed.
 * If the last level runs short of memory, it sends such records back to a higher level. They wait there again, then
 * return.
 */
import { delaySpanMs } from '../../base/delay-level.js';
import type { ForwardedRecord } from './delayed-record.js';
import type { Pending } from './fire-target.js';

/**
 * Type of a parked record in a level. The record waits for the level's full time although it is already due. Part of
 * the format: type 0 is a delayed record, 1 to 4 are defined in moved-record.ts and fire-records.ts.
 */
export const parkedType = 5;

const levelMin = 1;
/** 4^5 s, or 17 minutes. Once a target accepts records again, its parked records return within this time. */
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

/** The record as it is stored in a level. It keeps its due time, which determines its order when it returns. */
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
