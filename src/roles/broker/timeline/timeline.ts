/**
 * Keeps ids unique across a restore. Run ids, lease tokens, the ids of delayed records and the epochs of group members
 * are log offsets. A restored log lacks its last records, and would issue their offsets again. So a restore begins a new
 * *timeline*, in which these logs go on far above any offset that can have been issued. Pure.
 *
 * 1. begin-timeline.ts chooses the start of the timeline, and stores it in `__cluster`.
 * 2. Each time a partition is activated, it compares its end with `offsetMinOf`, and skips to there if it is lower. That
 *    covers logs that are created or repaired later, and makes a crash between the two steps harmless.
 *
 * The other logs go on at their end. App ids are never shown, and have 32 bits in a worker's ping; marks protect them
 * (see link/log-mark.ts).
 */
import { ErrorCode, TaskdError } from '../../../base/errors.js';
import { isDelayTopic } from '../../../model/delay-level.js';
import { groupsTopic } from '../../../model/group-partition.js';
import { restoreGapMin } from '../../../model/run-id.js';
import { jobsTopicName } from '../../../model/system-topics.js';

/** The time that corresponds to offset 0: the start of 2024. */
const originMs = 1_704_067_200_000;
/** More than any log can append, so the offset of the present time is above all earlier ones. Lasts until 2145. */
const offsetsPerMs = 2_048;
/** Leaves 2^50 offsets below 2^53. */
const startMax = 2 ** 53 - 2 ** 50;
/** The random part of a start. It amounts to an eighth of a second, so later restores get higher offsets. */
const jitter = 2 ** 18;
/** The random part if the clock is wrong. Only chance then keeps two restores of one backup apart. */
const blindJitter = 2 ** 44;
/** A delayed record is known by 16 times its offset (see `originOf`), which must stay below 2^53 too. */
const delayScale = 16;

/** What a restored folder knows of the past. */
export interface RestoredLogs {
  /** The highest end of any log. */
  readonly end: number;
  /** The latest append time in any log. */
  readonly lastAppendMs: number;
}

export interface Timeline {
  readonly start: number;
  /** True if the clock was not used, because it is behind the logs or absurdly far ahead. */
  readonly isClockWrong: boolean;
}

/** Chooses a new timeline. `unit` is a random number from 0 up to 1. Throws QUOTA if the offsets are used up. */
export function newTimeline({ end, lastAppendMs }: RestoredLogs, nowMs: number, unit: number): Timeline {
  const above = end + restoreGapMin;
  const byDate = Math.floor(nowMs - originMs) * offsetsPerMs;
  // This is higher than `byDate` if the backup was made soon after a restore, or after one with a wrong clock.
  const byAge = above + Math.max(0, Math.floor(nowMs - Math.max(lastAppendMs, originMs))) * offsetsPerMs;
  const byClock = Math.max(byDate, byAge);
  const isClockWrong = nowMs < Math.max(lastAppendMs, originMs) || byClock > startMax;
  const start = (byClock > startMax ? above : byClock) + Math.floor(unit * (isClockWrong ? blindJitter : jitter));
  if (start < 2 ** 53 - blindJitter) return { start, isClockWrong };
  const text = `this data can't be restored, because its logs have used up their offsets (one ends at ${end})`;
  throw new TaskdError(ErrorCode.QUOTA, `${text}: restore an earlier backup`);
}

/** The offset above which a topic's new records must lie. `timelineStart` is 0 if the cluster was never restored. */
export function offsetMinOf(topic: string, timelineStart: number): number {
  if (topic === jobsTopicName || topic === groupsTopic) return timelineStart;
  return isDelayTopic(topic) ? Math.floor(timelineStart / delayScale) : 0;
}
