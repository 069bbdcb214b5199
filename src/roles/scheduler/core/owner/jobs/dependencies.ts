/**
 * Decides when a job with `after` fires. That job is *downstream*, and the jobs listed in `after` are *upstream*. The
 * downstream job fires when every upstream job has succeeded since the last fire, and none of them is *behind*
 * (see `inputsBehind`) or has a result of an earlier period (see periods.ts). With `afterAny`, each upstream job counts
 * as if it were the only one.
 *
 * An upstream job may be in another shard. Every scheduler replays all shards, so the owner of the downstream job's
 * shard can look up the upstream job in a local copy. A fire *consumes* the upstream successes that trigger it, so that
 * they trigger no second fire. The fire's record lists these successes, so replay doesn't depend on other shards.
 *
 * Normally only the newest result of an upstream job counts (see `waitingSuccess`), and its other successes are counted
 * as merged. `firesForEach` describes the exception.
 */

import { inEnglish, type OwnReason } from '../../../../../base/reason-sentences.js';
import { referenceName } from '../../../../../model/policy-rules.js';
import { formatRunId } from '../../../../../model/run-id.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { jobPolicyOf } from '../../tables/jobs/job-schedule.js';
import type { Job } from '../../tables/jobs/job-table.js';
import type { Origin, Success } from '../../tables/jobs/success.js';
import { mixedFires, type TimedInput } from './mixed-fires.js';
import { type Cadence, isSameInterval, outdatedResults, setsOwnLimit } from './periods.js';

export type FoundSuccess = Origin & Pick<Success, 'run' | 'cause'>;

/** What the next record of a downstream job says. */
export interface Trigger {
  /** The upstream successes that it consumes. */
  readonly inputs: taskd.Input[];
  /** Number of further successes that get no fire. */
  readonly merged: number;
  /** Set if there is nothing to run for, and the record only counts successes. */
  readonly skip: taskd.SkipReason | undefined;
}

/** An upstream job, with its shard and the name of its app. */
export interface Upstream {
  readonly shard: number;
  readonly app: string;
  readonly job: Job;
  /** See these methods of `Views`. */
  readonly views: {
    firstSuccess(job: Job, cause: number, sinceMs: number): FoundSuccess | undefined;
    cadence(job: Job): Cadence | undefined;
  };
}

/** Finds the jobs of all apps. */
export interface JobDirectory {
  nameOf(appId: number): string;
  /** Returns 'unknown' while the job's shard is still being read, and undefined if there is no such job. */
  find(app: string, job: string): Upstream | 'unknown' | undefined;
}

type Changing = ReadonlyMap<string, taskd.JobPolicy>;

/** Maximum number of jobs that one job may depend on, directly or through others. */
const graphJobsMax = 1_000;
/** A job has a problem once this many rounds in a row have overlapped, so that it did not fire. */
const lostRoundsMax = 3;
const noJobs: ReadonlySet<Job> = new Set();

export class Dependencies {
  readonly #directory: JobDirectory;

  constructor(directory: JobDirectory) {
    this.#directory = directory;
  }

  /**
   * Validates the dependencies of a new job version. Returns one of:
   * - The upstream successes to mark as consumed. They happened before this version was accepted, so they must not
   *   trigger a fire. A success that the previous version could have consumed is not marked: it still counts, unless
   *   it happened while the job was paused.
   * - `{ problem }` with an error message, if the version must be refused.
   * - 'unknown', if the app list or an upstream shard is still being read.
   *
   * `changing` has the new policies of the app's jobs that change together with this one.
   */
  judge(job: Job, put: taskd.JobPut, changing?: Changing): taskd.Input[] | { problem: string } | 'unknown' {
    const references = jobPolicyOf(put).after as taskd.JobReference[];
    if (references.length === 0) return [];
    const app = this.#directory.nameOf(job.appId);
    if (app === '') return 'unknown';
    const known = new Set(job.isInForce ? jobPolicyOf(job.put!).after.map(referenceName) : []);
    // The new version must not fire for old successes that the previous version ignored. So if it begins to fire for
    // each success, or gets another age limit, mark all but the latest one as consumed.
    const policy = jobPolicyOf(put);
    const dropsOlder =
      firesForEach(policy) && (!firesForEach(job.policy) || job.policy.afterWithinMs !== policy.afterWithinMs);
    const inputs: taskd.Input[] = [];
    for (const reference of references) {
      const upstream = this.#directory.find(reference.app || app, reference.job);
      if (upstream === 'unknown') return upstream;
      if (upstream !== undefined && !isShared(upstream, app)) return { problem: inEnglish(notShared(reference, app)) };
      const used = usedBy(job, reference);
      const current = upstream && currentSuccess(policy, upstream.job);
      const isFromPause = job.paused && (current?.endedMs ?? 0) > job.pausedMs;
      const stillCounts = known.has(referenceName(reference)) && !isFromPause;
      let latest = current && inputOf(reference, upstream, current, upstream.job.success!.count);
      if (stillCounts && !dropsOlder) latest = undefined;
      else if (stillCounts && upstream !== undefined && waitingSuccess(job, reference, upstream.job) !== undefined)
        latest = previousInputOf(reference, upstream);
      // `used` is the success that was consumed last. Keep it unless `latest` is newer. `latest` can be older if
      // another scheduler decided the job's last fire, and had read more of the upstream shard than we have.
      const input = latest !== undefined && latest.cause > (used?.cause ?? -1) ? latest : used;
      if (input !== undefined) inputs.push(input);
    }
    const problem = this.#circle(app, job.name, references, changing);
    if (problem !== '') return { problem };
    return policy.afterAny ? inTurn(job, inputs) : inputs;
  }

  /**
   * Returns the job's next record, if one is due. Returns undefined if the job must wait for another success, and
   * 'unknown' while an upstream shard is being read. `logMs` is the broker's current time, as `LogClock` estimates it.
   */
  trigger(job: Job, logMs: number): Trigger | 'unknown' | undefined {
    const upstreams = this.#upstreams(job);
    if (upstreams === 'unknown') return upstreams;
    // Do the cheap check first. `#behind` walks the dependency graph.
    const found = this.#look(job, logMs, noJobs);
    const ready = found.filter((each) => each instanceof taskd.Input);
    if (ready.length < (job.policy.afterAny ? 1 : found.length)) return this.#lateSuccesses(job, upstreams);
    const behind = this.#behind(job);
    if (behind === 'unknown') return behind;
    if (behind.size > 0) return undefined;
    const inputs = job.policy.afterAny ? inTurn(job, ready).slice(0, 1) : ready;
    let merged = 0;
    for (const input of inputs) {
      const settled = settledCount(job, input.of as taskd.JobReference, upstreams[found.indexOf(input)]!.job);
      merged += Math.max(0, input.count - settled - 1);
    }
    return { inputs, merged, skip: undefined };
  }

  /** Says why the job can't fire until a job is changed. Returns 'unknown' while an upstream shard is being read. */
  problem(job: Job): OwnReason | 'unknown' | undefined {
    const after = job.policy.after as taskd.JobReference[];
    if (after.length === 0 || job.paused) return undefined;
    const app = this.#directory.nameOf(job.appId);
    const upstreams = this.#upstreams(job);
    if (app === '' || upstreams === 'unknown') return 'unknown';
    let lostRounds = Number.POSITIVE_INFINITY;
    for (const [i, reference] of after.entries()) {
      const upstream = upstreams[i];
      if (upstream === undefined) return { code: 'afterMissing', job: referenceName(reference) };
      if (!isShared(upstream, app)) return notShared(reference, app);
      if (upstream.job.preempted >= lostRoundsMax && upstream.job.occupancy > 0)
        return { code: 'roundsCancelled', job: referenceName(reference) };
      const unsettled = (upstream.job.success?.count ?? 0) - settledCount(job, reference, upstream.job);
      lostRounds = Math.min(lostRounds, unsettled);
    }
    // Successes also pile up while the job's own runs keep it from firing.
    if (!joins(job.policy) || job.occupancy > 0 || lostRounds < lostRoundsMax) return undefined;
    const behind = this.#behind(job);
    if (behind === 'unknown') return behind;
    if (behind.size === 0 && this.#results(job, upstreams, 0).outdated.length > 0)
      return { code: 'roundsApart', rounds: lostRoundsMax };
    return { code: job.policy.afterWithinMs > 0 ? 'roundsTooLong' : 'roundsOverlap', rounds: lostRoundsMax };
  }

  /** Says whether the job's latest fire has combined results of different periods: see mixed-fires.ts. */
  mixedFires(job: Job): OwnReason | 'unknown' | undefined {
    const { afterWithinMs } = job.policy;
    if (!joins(job.policy) || job.fires === 0 || afterWithinMs === 0) return undefined;
    const app = this.#directory.nameOf(job.appId);
    if (app === '') return 'unknown';
    const inputs: TimedInput[] = [];
    for (const of of job.policy.after as taskd.JobReference[]) {
      const { fireMs, isBackfill } = usedBy(job, of) ?? {};
      if (fireMs == null || isBackfill) continue;
      const cadences = this.#cadences(app, of);
      if (cadences === 'unknown') return cadences;
      const cadence = cadences?.[0];
      if (cadence && setsOwnLimit(afterWithinMs, cadence.intervalMs)) inputs.push({ of, fireMs, cadence });
    }
    return mixedFires(inputs);
  }

  /** An upstream job's schedule, or the schedules that it runs after. Undefined unless they have one interval. */
  #cadences(reader: string, first: taskd.JobReference): Cadence[] | 'unknown' | undefined {
    const open = [{ app: first.app || reader, job: first.job }];
    const seen = new Set<Job>();
    const cadences: Cadence[] = [];
    for (const next of open) {
      const upstream = this.#directory.find(next.app, next.job);
      if (typeof upstream !== 'object') return upstream;
      if (!isShared(upstream, reader)) return undefined;
      if (seen.has(upstream.job)) continue;
      seen.add(upstream.job);
      const { after } = upstream.job.policy;
      for (const { app, job } of after) open.push({ app: app || next.app, job: job! });
      if (after.length > 0) continue;
      const cadence = upstream.views.cadence(upstream.job);
      if (cadence === undefined || !isSameInterval(cadence, cadences[0] ?? cadence)) return undefined;
      cadences.push(cadence);
    }
    return cadences.length === 0 ? undefined : cadences;
  }

  /** The waiting success of each upstream job, and the positions of those that are of an earlier period than another. */
  #results(
    job: Job,
    upstreams: readonly (Upstream | 'unknown' | undefined)[],
    sinceMs: number,
  ): { successes: (Success | undefined)[]; outdated: number[] } {
    const after = job.policy.after as taskd.JobReference[];
    const successes = upstreams.map((each, i) =>
      typeof each === 'object' ? waitingSuccess(job, after[i]!, each.job, sinceMs) : undefined,
    );
    if (!joins(job.policy)) return { successes, outdated: [] };
    // A backfill of an earlier period must not hide the result that belongs with the others.
    for (const i of this.#outdated(job, successes)) {
      const { newer } = successes[i]!;
      if (newer !== null && newer.cause > (usedBy(job, after[i]!)?.cause ?? -1)) successes[i] = newer;
    }
    return { successes, outdated: this.#outdated(job, successes) };
  }

  /** Leaves out a job while the shard of its schedule is being read. `#behind` then holds the fire back. */
  #outdated(job: Job, successes: readonly (Success | undefined)[]): number[] {
    if (successes.filter(Boolean).length < 2) return [];
    const app = this.#directory.nameOf(job.appId);
    const results = successes.flatMap((success, i) => {
      const cadences = success && this.#cadences(app, job.policy.after[i] as taskd.JobReference);
      if (typeof cadences !== 'object') return [];
      return { i, cadences, atMs: success!.fireMs ?? success!.askedMs, isByHand: success!.fireMs === null };
    });
    return outdatedResults(results, job.policy.afterWithinMs).map(({ i }) => i);
  }

  /** Says what the job's next fire waits for. */
  waitReason(job: Job, logMs: number): OwnReason | undefined {
    const behind = this.#behind(job);
    const found = this.#look(job, logMs, behind === 'unknown' ? noJobs : behind);
    const waits = found.filter((each): each is OwnReason => !(each instanceof taskd.Input));
    if (waits.length === 0) return undefined;
    if (!job.policy.afterAny) return { code: 'allUpstreams', waits };
    return waits.length < found.length ? undefined : { code: 'anyUpstream', waits };
  }

  /** Looks up the jobs in `after`. An entry is undefined if the job doesn't exist. */
  #upstreams(job: Job): (Upstream | undefined)[] | 'unknown' {
    const app = this.#directory.nameOf(job.appId);
    const found = job.policy.after.map((each) => this.#directory.find(each.app || app, each.job!));
    return found.includes('unknown') ? 'unknown' : (found as (Upstream | undefined)[]);
  }

  /**
   * Counts the successes of older fires that ended after the job had consumed a newer result. The job keeps that result
   * as its input. A job that joins several upstream jobs counts such successes with its next fire.
   */
  #lateSuccesses(job: Job, upstreams: readonly (Upstream | undefined)[]): Trigger | undefined {
    if (joins(job.policy)) return undefined;
    for (const [i, upstream] of upstreams.entries()) {
      const trigger = this.#lateSuccessesOf(job, job.policy.after[i] as taskd.JobReference, upstream);
      if (trigger !== undefined) return trigger;
    }
    return undefined;
  }

  #lateSuccessesOf(job: Job, reference: taskd.JobReference, upstream: Upstream | undefined): Trigger | undefined {
    if (upstream?.job.success?.newer == null) return undefined;
    const { count } = upstream.job.success;
    const late = count - settledCount(job, reference, upstream.job);
    if (late <= 0 || waitingSuccess(job, reference, upstream.job) !== undefined) return undefined;
    if (!isShared(upstream, this.#directory.nameOf(job.appId))) return undefined;
    const inputs = [new taskd.Input({ ...usedBy(job, reference), count })];
    return { inputs, merged: late - 1, skip: taskd.SkipReason.SKIP_MERGED };
  }

  /** Returns one entry per upstream job: the success that the next fire can consume, or else what it waits for. */
  #look(job: Job, logMs: number, behind: ReadonlySet<Job>): (taskd.Input | OwnReason)[] {
    const { after, afterWithinMs } = job.policy;
    const sinceMs = afterWithinMs > 0 ? logMs - afterWithinMs : 0;
    const app = this.#directory.nameOf(job.appId);
    const upstreams = after.map((each) => this.#directory.find(each.app || app, each.job!));
    const { successes, outdated } = this.#results(job, upstreams, sinceMs);
    return (after as taskd.JobReference[]).map((reference, i) => {
      const name = referenceName(reference);
      const upstream = upstreams[i];
      if (upstream === 'unknown') return { code: 'upstreamUnread', job: name };
      if (upstream === undefined) return { code: 'upstreamMissing', job: name };
      if (!isShared(upstream, app)) return notShared(reference, app);
      const { newestRun } = upstream.job;
      const success = successes[i];
      const isUsed = success === undefined;
      // If there are several upstream jobs, an upstream job's success no longer counts once that job has created a new
      // run. Without this rule, the downstream job could combine yesterday's result of one job with today's result of
      // another.
      const isStale = !isUsed && joins(job.policy) && hasRunAfter(upstream.job, success.cause);
      const isOld = !isUsed && success.endedMs < sinceMs;
      const isBehind = !isUsed && (behind.has(upstream.job) || outdated.includes(i));
      if (!isUsed && !isStale && !isOld && !isBehind) return nextInput(job, reference, upstream, success, sinceMs);
      const hasFailed = upstream.job.liveCount === 0 && newestRun > (upstream.job.success?.cause ?? -1);
      if (isBehind && !hasFailed) return { code: 'upstreamRound', job: name };
      const failedRun = hasFailed ? formatRunId(upstream.shard, newestRun) : undefined;
      return { code: 'upstreamSuccess', job: name, failedRun };
    });
  }

  /** Returns the upstream jobs that are behind, or 'unknown' while an ancestor's shard is being read. */
  #behind(job: Job): ReadonlySet<Job> | 'unknown' {
    if (!joins(job.policy)) return noJobs;
    const reader = this.#directory.nameOf(job.appId);
    let isUnknown = false;
    const edgesOf: EdgesOf = (of) =>
      (of.policy.after as taskd.JobReference[]).map((reference) => {
        const upstream = this.#directory.find(reference.app || this.#directory.nameOf(of.appId), reference.job);
        isUnknown ||= upstream === 'unknown';
        if (typeof upstream !== 'object' || !isShared(upstream, reader)) return undefined;
        return { job: upstream.job, isUnused: waitingSuccess(of, reference, upstream.job) !== undefined };
      });
    const behind = inputsBehind(
      edgesOf(job).flatMap((edge) => edge?.job ?? []),
      edgesOf,
    );
    return isUnknown ? 'unknown' : behind;
  }

  /** Returns an error message if the dependencies form a cycle or exceed `graphJobsMax`, otherwise an empty string. */
  #circle(app: string, name: string, references: readonly taskd.JobReference[], changing?: Changing): string {
    const seen = new Set<string>();
    const open = references.map((reference) => ({ app: reference.app || app, job: reference.job, path: name }));
    for (const next of open) {
      const path = `${next.path} after ${next.app === app ? '' : `${next.app}/`}${next.job}`;
      if (next.app === app && next.job === name) return `the jobs would form a dependency cycle: ${path}`;
      const upstream = this.#directory.find(next.app, next.job);
      const stored = typeof upstream === 'object' && isShared(upstream, app) ? upstream.job.policy : undefined;
      const policy = (next.app === app ? changing?.get(next.job) : undefined) ?? stored;
      const key = `${next.app}\n${next.job}`;
      if (policy === undefined || seen.has(key)) continue;
      if (seen.add(key).size > graphJobsMax) return `a job can depend on at most ${graphJobsMax} other jobs`;
      for (const each of policy.after) open.push({ app: each.app || next.app, job: each.job!, path });
    }
    return '';
  }
}

/** True if one fire needs a success of several upstream jobs. */
function joins({ after, afterAny }: taskd.JobPolicy): boolean {
  return after.length > 1 && !afterAny;
}

/** Sorts `inputs` so that the upstream job that has not fired `job` for the longest time comes first. */
function inTurn(job: Job, inputs: readonly taskd.Input[]): taskd.Input[] {
  const placeOf = ({ of }: taskd.Input): number => job.inputs.indexOf(usedBy(job, of as taskd.JobReference)!);
  return inputs.toSorted((a, b) => placeOf(a) - placeOf(b));
}

/**
 * True if the job fires once for each success of its upstream job, oldest first. Several successes can be waiting, for
 * example after this job's scheduler was paused. In a join, it would be unclear which successes belong together.
 */
function firesForEach(policy: taskd.JobPolicy): boolean {
  const { after, overlap } = policy;
  const hasQueue = overlap === taskd.Overlap.OVERLAP_QUEUE_ALL || overlap === taskd.Overlap.OVERLAP_ALLOW;
  return hasQueue && after.length > 0 && !joins(policy);
}

/**
 * The last success of a job, unless that was a late run of an older fire: Monday's report would then replace Tuesday's.
 * A backfill was asked for, so it counts.
 */
function resultOf({ success }: Job): Success | undefined {
  return success?.isBackfill ? success : (success?.newer ?? success);
}

/** The last success of `upstream` that can trigger a job with this policy. */
function currentSuccess(policy: taskd.JobPolicy, upstream: Job): Success | undefined {
  return firesForEach(policy) ? upstream.success : resultOf(upstream);
}

/** The success of `upstream` that counts for `job`, unless a fire has consumed it. */
function waitingSuccess(job: Job, reference: taskd.JobReference, upstream: Job, sinceMs = 0): Success | undefined {
  const usedCause = usedBy(job, reference)?.cause ?? -1;
  const success = currentSuccess(job.policy, upstream);
  if (success === undefined || success.cause <= usedCause) return undefined;
  // A backfill waits behind a newer result. With several upstream jobs, the backfill's run has made that result stale.
  const { newer } = success;
  if (newer === null || joins(job.policy) || firesForEach(job.policy)) return success;
  return newer.cause > usedCause && newer.endedMs >= sinceMs ? newer : success;
}

/** True if the job has created a run after `offset`. Ignores the run that succeeded last: it may be of an older fire. */
function hasRunAfter({ newestRun, success }: Job, offset: number): boolean {
  return newestRun > offset && newestRun !== success?.run;
}

/** The input of the job's next fire, given the `waitingSuccess`. Ignores successes that ended before `sinceMs`. */
function nextInput(
  job: Job,
  of: taskd.JobReference,
  upstream: Upstream,
  waiting: Success,
  sinceMs: number,
): taskd.Input {
  const last = upstream.job.success!;
  // The fire also settles the late successes behind its input, but not a backfill that still gets its own fire.
  const latest = inputOf(of, upstream, waiting, last.isBackfill ? waiting.count : last.count);
  const usedCause = usedBy(job, of)?.cause ?? 0;
  if (!firesForEach(job.policy) || (last.previousCause > 0 && last.previousCause <= usedCause)) return latest;
  const first = upstream.views.firstSuccess(upstream.job, usedCause, sinceMs);
  if (first === undefined || first.cause === last.cause) return latest;
  // Successes that were forgotten or too old are counted when the job reaches the last one.
  return inputOf(of, upstream, first, Math.min(settledCount(job, of, upstream.job) + 1, Math.max(0, last.count - 1)));
}

/** True if jobs of the app `reader` may depend on this upstream job. */
const isShared = ({ app, job }: Upstream, reader: string): boolean =>
  app === reader || job.policy.sharedWith.includes(reader);

function notShared(reference: taskd.JobReference, app: string): OwnReason {
  return { code: 'notShared', job: referenceName(reference), app };
}

function usedBy(job: Job, reference: taskd.JobReference): taskd.Input | undefined {
  return job.inputs.find(({ of }) => (of?.app ?? '') === reference.app && of?.job === reference.job);
}

/** Number of the successes of `upstream` that `job` has consumed, ignored or counted as merged. */
function settledCount(job: Job, reference: taskd.JobReference, upstream: Job): number {
  const used = usedBy(job, reference);
  // A job that was removed and created again counts from 0.
  return used === undefined || used.cause < upstream.generation ? 0 : used.count;
}

function inputOf(of: taskd.JobReference, { shard }: Upstream, success: FoundSuccess, count: number): taskd.Input {
  const { run, cause, fireMs, isBackfill } = success;
  return new taskd.Input({ of, shard, run, cause, fireMs, isBackfill, count });
}

/** The upstream job's success before its last one, if the shard still remembers it. */
function previousInputOf(of: taskd.JobReference, upstream: Upstream): taskd.Input | undefined {
  const { previousCause, count } = upstream.job.success!;
  const found = previousCause === 0 ? undefined : upstream.views.firstSuccess(upstream.job, previousCause - 1, 0);
  return found?.cause === previousCause ? inputOf(of, upstream, found, Math.max(0, count - 1)) : undefined;
}

/** A dependency: `job` is an upstream job, listed in a downstream job's `after`. */
interface Edge {
  readonly job: Job;
  /** True if `job` has a success that the downstream job hasn't consumed yet. */
  readonly isUnused: boolean;
}

/**
 * Returns a job's dependencies. An entry is undefined if the upstream job doesn't exist, or isn't shared with the app
 * of the job whose inputs are being checked.
 */
type EdgesOf = (job: Job) => readonly (Edge | undefined)[];

/**
 * Returns the inputs that are behind.
 *
 * A job with several upstream jobs (its *inputs*) must not combine results of different rounds. For example, B and C
 * run after A, and D runs after B and C. D must not combine B's result from today's run of A with C's result from
 * yesterday's. Here B and C are the inputs, and A is a source.
 * - A *source* is a job on which two or more inputs depend, directly or indirectly. An input counts as depending on
 *   itself.
 * - A *round* is one success of a source, with the downstream runs that it triggers.
 * - An input is *behind* if it has not succeeded in the latest round: its run is still to come or unfinished, or a run
 *   on the path from the source has failed, or its newest result is from a replay of an earlier round. That result
 *   then belongs to an earlier round.
 */
function inputsBehind(inputs: readonly Job[], edgesOf: EdgesOf): Set<Job> {
  const lineages = inputs.map((input) => lineageOf([input], edgesOf));
  const seen = new Set<Job>();
  const sources = new Set<Job>();
  for (const lineage of lineages) for (const job of lineage) (seen.has(job) ? sources : seen).add(job);
  /** True if an input reaches one of the upstream jobs of `source` by a path that avoids `source`. */
  const isBypassed = (source: Job): boolean => {
    const reached = lineageOf(inputs, (job) => (job === source ? [] : edgesOf(job)));
    return [...lineageOf([source], edgesOf)].some((job) => job !== source && reached.has(job));
  };
  const known = new Map<Job, boolean>();
  const isBehind = (job: Job): boolean => {
    if (known.has(job)) return known.get(job)!;
    // Guard against infinite recursion. Concurrent changes by two clients can create a dependency cycle.
    known.set(job, false);
    // Stop at a source that no input bypasses (see `isBypassed`). The inputs depend on its upstream jobs only through
    // this source, so its latest success defines the latest round. Such a source is never behind.
    if (sources.has(job) && !isBypassed(job)) return false;
    const edges = edgesOf(job);
    // The job is behind if it is expected to fire, or if its newest run hasn't succeeded. Expect a fire only if every
    // upstream job has an unconsumed success or is itself behind. An upstream job that meets neither condition could be
    // on an unrelated schedule, and might not run in this round. With `afterAny`, one unconsumed success is enough.
    const willFire =
      (job.policy.afterAny && edges.some((edge) => edge?.isUnused)) ||
      (edges.length > 0 && edges.every((edge) => edge && (edge.isUnused || isBehind(edge.job))));
    const result = resultOf(job);
    known.set(job, willFire || result?.isOutdated === true || hasRunAfter(job, result?.run ?? -1));
    return known.get(job)!;
  };
  return new Set(inputs.filter((input, i) => [...lineages[i]!].some((job) => sources.has(job)) && isBehind(input)));
}

/** Returns `jobs` and all their direct and indirect upstream jobs. */
function lineageOf(jobs: readonly Job[], edgesOf: EdgesOf): Set<Job> {
  const lineage = new Set(jobs);
  for (const job of lineage) for (const edge of edgesOf(job)) if (edge !== undefined) lineage.add(edge.job);
  return lineage;
}
