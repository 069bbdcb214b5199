/**
 * Decides which results of jobs with separate schedules belong together. Schedules with the same interval share
 * *periods*, in each of which each of them fires once. One schedule *leads*: each of its fires begins a period. So
 * weekends, months and changes of the clocks need no rule of their own.
 */

import { dayMs } from '../../../../../base/typed-numbers.js';
import type { Schedule } from '../../tables/jobs/job-schedule.js';

/** The times of a job's cron expression or interval, whatever its start, end and calendars say. */
export interface Cadence extends Schedule {
  /** The usual time between two fires. */
  readonly intervalMs: number;
  /** The shortest time between two fires. */
  readonly shortestMs: number;
  /** A moment at which a day, a week, a month and a year begin in the job's zone. */
  readonly originMs: number;
}

export interface TimedResult {
  /** The schedules that its job follows. They have the same interval. */
  readonly cadences: readonly Cadence[];
  /** The planned time of its fire. For a run by hand, when that was asked for. */
  readonly atMs: number;
  readonly isByHand: boolean;
}

/** 1 December 2023. The next year begins on a Monday, so its start is a `Cadence.originMs`. */
export const beforeOriginMs = 1_701_388_800_000;
/** An interval is the median of this many gaps between fires, so that weekends don't count. */
const gapsMax = 8;
/** Months, quarters and years vary in length by less than this share. */
const tolerance = 0.12;
/** A pause of this share of the interval separates two periods, as between 1:00 and 23:00. */
const pauseShare = 2 / 3;

export function isSameInterval({ intervalMs: a }: Cadence, { intervalMs: b }: Cadence): boolean {
  return a === b || (Math.min(a, b) >= 28 * dayMs && Math.abs(a - b) <= tolerance * Math.max(a, b));
}

/** True if the job's `afterWithinMs` is so short that it decides which results belong together, instead of the periods. */
export const setsOwnLimit = (withinMs: number, intervalMs: number): boolean => withinMs > 0 && withinMs < intervalMs;

/** Undefined if the schedule has fewer than two fires from `originMs` on. */
export function cadenceOf(schedule: Schedule, originMs: number): Cadence | undefined {
  const gaps: number[] = [];
  for (let atMs = schedule.next(originMs - 1); atMs !== undefined && gaps.length < gapsMax;) {
    const nextMs = schedule.next(atMs);
    if (nextMs !== undefined) gaps.push(nextMs - atMs);
    atMs = nextMs;
  }
  if (gaps.length === 0) return undefined;
  gaps.sort((a, b) => a - b);
  const intervalMs = gaps[(gaps.length - 1) >> 1]!;
  return { intervalMs, shortestMs: gaps[0]!, originMs, next: (afterMs) => schedule.next(afterMs) };
}

/** Returns the results that are of an earlier period than another one with the same interval. */
export function outdatedResults<T extends TimedResult>(results: readonly T[], withinMs: number): T[] {
  const groups = Map.groupBy(results, ({ cadences }) =>
    results.find((other) => isSameInterval(other.cadences[0]!, cadences[0]!)),
  );
  return [...groups.values()].flatMap((group) => {
    if (group.length === 1 || group.every(({ isByHand }) => isByHand)) return [];
    const cadences = group.flatMap((each) => each.cadences);
    const intervalMs = Math.max(...cadences.map((each) => each.intervalMs));
    if (setsOwnLimit(withinMs, intervalMs)) {
      const newestMs = Math.max(...group.map(({ atMs }) => atMs));
      return group.filter(({ atMs }) => newestMs - atMs >= intervalMs);
    }
    const { leader, pauseMs } = leaderOf(cadences, intervalMs);
    // A fire shortly before the leader's belongs with it: in another zone, it may come first for half of the year.
    const earlyMs = Math.max(0, Math.floor((pauseMs - intervalMs + leader.shortestMs) / 2));
    const ends = group.map(
      ({ atMs, isByHand }) => leader.next(isByHand ? atMs : atMs + earlyMs) ?? Number.POSITIVE_INFINITY,
    );
    const latest = Math.max(...ends);
    return group.filter((_, i) => ends[i]! < latest);
  });
}

/**
 * The schedule that fires first in the day, or whatever the interval is, unless another one follows a long pause.
 * `pauseMs` is the time before its fire in which none fires. The choice doesn't depend on the date, so it never flips.
 */
function leaderOf(cadences: readonly Cadence[], intervalMs: number): { leader: Cadence; pauseMs: number } {
  const { originMs } = cadences[0]!;
  const phases = cadences
    .map((leader) => ({ leader, phaseMs: (leader.next(originMs - 1)! - originMs) % intervalMs }))
    .sort((a, b) => a.phaseMs - b.phaseMs);
  const choices = phases.map(({ leader, phaseMs }, i) => ({
    leader,
    pauseMs: phaseMs - phases.at(i - 1)!.phaseMs + (i === 0 ? intervalMs : 0),
  }));
  return choices.find(({ pauseMs }) => pauseMs >= pauseShare * intervalMs) ?? choices[0]!;
}
