/** Builds a job's schedule from its cron expression or interval, its start and end, and its calendars. */

import { lastDateMs } from '../../../../model/policy-rules.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { civilFromDays } from '../../../../timer/civil-date.js';
import { readZone } from '../../../../timer/zone-names.js';
import type { Zone } from '../../../../timer/zone-offsets.js';

/** A series of fire times. `next` returns the first one after `afterMs`, or undefined if there is none. */
export interface Schedule {
  next(afterMs: number): number | undefined;
}

const daySec = 86_400;
/** Stop searching for the next fire once calendars have excluded this many scheduled days in a row. */
const excludedDaysMax = 4_000;

export const noJobPolicy: taskd.JobPolicy = new taskd.JobPolicy();

export function jobPolicyOf(put: taskd.JobPut): taskd.JobPolicy {
  return (put.jobPolicy as taskd.JobPolicy | null) ?? noJobPolicy;
}

/** True if both versions of a job fire at the same times. */
export function isSameSchedule(a: taskd.JobPut, b: taskd.JobPut): boolean {
  const textOf = (put: taskd.JobPut): string => {
    const { everyMs, afterEndMs, startMs, endMs, calendars } = jobPolicyOf(put);
    return JSON.stringify([put.cron, put.zone, everyMs, afterEndMs, startMs, endMs, calendars]);
  };
  return textOf(a) === textOf(b);
}

/**
 * Returns the schedule of a job, or undefined if it has none. `cron` is the schedule of the job's cron expression.
 *
 * A job with `afterEndMs` fires that long after its last run has ended, so it has no fixed times. Its schedule contains
 * every millisecond that the job's start, end and calendars allow. The caller computes when the delay ends, and uses
 * the schedule to find the first allowed time from then on.
 */
export function scheduleOf(
  put: taskd.JobPut,
  cron: Schedule | undefined,
  calendars: ReadonlyMap<string, ReadonlySet<number>>,
): Schedule | undefined {
  const policy = jobPolicyOf(put);
  const { everyMs, afterEndMs, startMs } = policy;
  const periodMs = afterEndMs > 0 ? 1 : everyMs;
  const every = { next: (afterMs: number) => startMs + (Math.floor((afterMs - startMs) / periodMs) + 1) * periodMs };
  const base = periodMs > 0 ? every : cron;
  if (base === undefined) return undefined;
  const excluded = policy.calendars.flatMap((name) => calendars.get(name) ?? []);
  const zone = excluded.length === 0 ? undefined : readZone(put.zone).zone;
  const endMs = policy.endMs || lastDateMs;
  return {
    next(afterMs) {
      let nextMs = base.next(Math.max(afterMs, startMs - 1));
      for (let days = 0; nextMs !== undefined && nextMs <= endMs && days < excludedDaysMax; days++) {
        const allowedMs = zone === undefined ? nextMs : firstAllowed(nextMs, zone, excluded);
        if (allowedMs === nextMs) return nextMs;
        nextMs = base.next(allowedMs - 1);
      }
      return undefined;
    },
  };
}

/** Memoizes the last call of `schedule.next`, because jobs that fire together pass the same argument. */
export function remembering(schedule: Schedule): Schedule {
  let askedMs = Number.NaN;
  let nextMs: number | undefined;
  return {
    next(afterMs) {
      if (afterMs !== askedMs) nextMs = schedule.next(afterMs);
      askedMs = afterMs;
      return nextMs;
    },
  };
}

/**
 * Returns `atMs` if no calendar excludes its local day. Otherwise returns the next time to check: the next local
 * midnight or the next change of the zone's UTC offset, whichever comes first. That time may be excluded too.
 */
function firstAllowed(atMs: number, zone: Zone, excluded: readonly ReadonlySet<number>[]): number {
  const sec = Math.floor(atMs / 1_000);
  const { offsetSec, endSec } = zone.segmentAt(sec);
  const days = Math.floor((sec + offsetSec) / daySec);
  const { year, month, day } = civilFromDays(days);
  const yearly = month * 100 + day;
  if (!excluded.some((each) => each.has(yearly) || each.has(year * 10_000 + yearly))) return atMs;
  return Math.min(endSec, (days + 1) * daySec - offsetSec) * 1_000;
}
