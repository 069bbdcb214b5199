/** Builds a job's schedule from its cron expression or interval, its start and end, and the days that it allows. */

import { lastDateMs } from '../../../../../model/policy-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { onAllowedDays } from '../../../../../timer/allowed-days.js';
import type { Calendar } from '../../../../../timer/calendar.js';

/** A series of fire times. `next` returns the first one after `afterMs`, or undefined if there is none. */
export interface Schedule {
  next(afterMs: number): number | undefined;
}

export const noJobPolicy: taskd.JobPolicy = new taskd.JobPolicy();

export function jobPolicyOf(put: taskd.JobPut): taskd.JobPolicy {
  return (put.jobPolicy as taskd.JobPolicy | null) ?? noJobPolicy;
}

/** True if both versions of a job fire at the same times. */
export function isSameSchedule(a: taskd.JobPut, b: taskd.JobPut): boolean {
  const textOf = (put: taskd.JobPut): string => {
    const { everyMs, afterEndMs, startMs, endMs, calendars, onlyWorkdays } = jobPolicyOf(put);
    return JSON.stringify([put.cron, put.zone, everyMs, afterEndMs, startMs, endMs, calendars, onlyWorkdays]);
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
  calendars: ReadonlyMap<string, Calendar>,
): Schedule | undefined {
  const policy = jobPolicyOf(put);
  const { everyMs, afterEndMs, startMs, onlyWorkdays } = policy;
  const periodMs = afterEndMs > 0 ? 1 : everyMs;
  const base = periodMs > 0 ? every(periodMs, startMs) : cron;
  if (base === undefined) return undefined;
  const used = policy.calendars.flatMap((name) => calendars.get(name) ?? []);
  const allowed = onAllowedDays(base, { zone: put.zone, calendars: used, onlyWorkdays }, policy.endMs || lastDateMs);
  return { next: (afterMs) => allowed.next(Math.max(afterMs, startMs - 1)) };
}

/** The times that are a multiple of `intervalMs` before or after `startMs`. */
export function every(intervalMs: number, startMs: number): Schedule {
  return { next: (afterMs) => startMs + (Math.floor((afterMs - startMs) / intervalMs) + 1) * intervalMs };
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
