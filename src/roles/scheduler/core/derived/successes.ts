/** What replay remembers of a job's successes, for the jobs that run after it. See dependencies.ts. */

import { replayRulesSuccesses } from '../../../../model/replay-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { Job } from '../tables/jobs/job-table.js';
import type { Origin, Success } from '../tables/jobs/success.js';
import { Flag, Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';

const noInputs: readonly taskd.Input[] = [];

/** The inputs of the job's latest fire, which a new run gets. */
export function latestInputs({ policy, inputs }: Job): readonly taskd.Input[] {
  return policy.afterAny ? inputs.slice(-1) : inputs;
}

export function originOf({ runs, relations }: Tables<'runs' | 'relations'>, row: number): Origin {
  const inputs = relations.inputs.get(row);
  if (inputs === undefined)
    return { fireMs: relations.fireMs.get(row) ?? null, isBackfill: runs.hasTrait(row, Trait.BACKFILL) };
  const firesMs = inputs.flatMap(({ fireMs }) => fireMs ?? []);
  return {
    fireMs: firesMs.length === 0 ? null : Math.max(...firesMs),
    isBackfill: inputs.some(({ isBackfill }) => isBackfill),
  };
}

/** Returns the new `Job.success` for the run in `row`, which has just succeeded. */
export function successOf(state: Tables<'runs' | 'jobs' | 'relations' | 'rules'>, row: number): Success {
  const { runs, jobs, relations } = state;
  const job = jobs.at(runs.job.get(row));
  const { success: previous, version } = job;
  const isReplay = runs.hasFlag(row, Flag.IS_REPLAY);
  const { fireMs, isBackfill } = originOf(state, row);
  const success: Success = {
    run: runs.id.get(row),
    cause: runs.cause.get(row),
    endedMs: runs.endedMs.get(row),
    isReplay,
    isErased: false,
    isOutdated: isReplay && !hasAll(relations.inputs.get(row) ?? noInputs, latestInputs(job)),
    previousCause: previous?.cause ?? 0,
    fireMs,
    isBackfill,
    askedMs: relations.fireMs.get(row) ?? runs.created.get(row),
    count: state.rules >= replayRulesSuccesses ? (previous?.count ?? 0) + 1 : 0,
    newer: null,
  };
  if (previous === undefined || previous.count === 0) return success;
  const newest = previous.newer ?? previous;
  return isOlder(success, newest, version) ? { ...success, newer: newest } : success;
}

/** The inverse of encoding a `Success` as a SavedSuccess. */
export function restoredSuccess(saved: taskd.SavedSuccess): Success {
  const { run, cause, endedMs, isReplay, isOutdated, previousCause, fireMs = null, isBackfill, askedMs, count } = saved;
  const newer = saved.newer == null ? null : restoredSuccess(saved.newer as taskd.SavedSuccess);
  const { isErased } = saved;
  return {
    run,
    cause,
    endedMs,
    isReplay,
    isErased,
    isOutdated,
    previousCause,
    fireMs,
    isBackfill,
    askedMs,
    count,
    newer,
  };
}

/**
 * True if `success` has an older result than `newest`, although it ended later: it is a retry, a replay, a slow run or
 * a backfill of an earlier fire, or follows such a run. `version` is that of their job.
 *
 * Times alone must not decide. A fire from when the clock was ahead would then outrank all that come after it.
 */
function isOlder(success: Success, newest: Success, version: number): boolean {
  const { run, fireMs, askedMs, isBackfill, isReplay } = success;
  if (fireMs !== null && newest.fireMs !== null && fireMs !== newest.fireMs) {
    if (fireMs > newest.fireMs) return false;
    // The run follows an older fire than `newest` did. If the job has changed since, they may follow different jobs.
    if (isBackfill || (newest.fireMs <= askedMs && newest.run > version)) return true;
  }
  if (!isReplay && run > newest.run) return false;
  // Ids give the order of fires and runs by hand. A replay or a backfill gets its id later.
  return !(isReplay || newest.isReplay || newest.isBackfill) || askedMs <= newest.askedMs;
}

function hasAll(inputs: readonly taskd.Input[], wanted: readonly taskd.Input[]): boolean {
  return wanted.every(({ shard, cause }) => inputs.some((input) => input.shard === shard && input.cause === cause));
}
