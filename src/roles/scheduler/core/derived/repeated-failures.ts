/** Decides whether a job or an undo keeps failing. The rules read only state that checkpoints have, so they outlast a restart. */
import type { Job } from '../tables/jobs/job-table.js';
import { Flag, Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';
import { errorOffsetOf, type RunError } from './run-error.js';

/** One failure is what retries are for. */
const failuresMin = 2;
/** How many of a job's unfinished runs are examined, and how many parts and descendants of each. The oldest have had most attempts. */
const runsMax = 50;
const partsMax = 200;

interface Failures extends RunError {
  readonly count: number;
}

/** The failures of an unfinished run since it last made progress: of its attempts, or of the tries of its steps. */
function failuresOf(state: Tables<'runs' | 'journals'>, row: number): Failures | undefined {
  const { runs, journals } = state;
  if (row === 0 || !runs.isLive(row) || runs.isErased(row)) return undefined;
  if (journals.isSuspended(row) && errorOffsetOf(state, row) < 0) return undefined;
  const run = runs.id.get(row);
  const { failedTries, late, undoing, isResumed } = journals.of(row) ?? {};
  if (failedTries !== undefined) return { run, ...failedTries };
  if (late?.errorAt !== undefined) return { run, count: late.count, at: late.errorAt };
  const count = isResumed ? 0 : (undoing?.failures ?? runs.attempts.get(row)) + runs.lost.get(row);
  return count === 0 ? undefined : { run, count, at: runs.cause.get(row) };
}

type State = Tables<'runs' | 'journals' | 'relations' | 'calls'>;

/** The unfinished parts and children of a run that are in this shard. */
function* runsBelow({ runs, relations, journals, calls }: State, row: number): Generator<number> {
  const parts = runs.hasTrait(row, Trait.PARENT) ? relations.groups.get(row)?.parts : undefined;
  for (const part of parts?.slice(0, partsMax) ?? []) if (part?.state === 0 && part.run >= 0) yield part.run;
  if (calls.open.size === 0) return;
  for (const { id } of journals.of(row)?.waits?.values() ?? []) {
    const call = calls.open.get(id);
    if (call !== undefined && call.shard < 0 && call.child >= 0) yield call.child;
  }
}

/** Adds the failures of the job's runs with these ids, and of the runs below them, to those of the runs that they replaced. */
export function failuresOfJob(state: State, job: Job, ids: Iterable<number>): Failures | undefined {
  const { runs } = state;
  let sum = job.replacedFailures;
  for (const id of ids) {
    const rows = [runs.find(id)];
    // The loop also visits the rows that it adds.
    for (const row of rows) {
      if (row === 0 || runs.compensates(row)) continue;
      for (const below of runsBelow(state, row)) {
        if (rows.length > partsMax) break;
        rows.push(runs.find(below));
      }
      const failures = failuresOf(state, row);
      if (failures === undefined || failures.at < (job.success?.cause ?? 0)) continue;
      // Many parts or children may fail once each.
      if ((row !== rows[0] || runs.hasTrait(row, Trait.PART)) && failures.count < failuresMin) continue;
      sum = { ...(sum && sum.at > failures.at ? sum : failures), count: (sum?.count ?? 0) + failures.count };
    }
  }
  return sum;
}

/** The latest failure of the job's unfinished runs, if they keep failing and the job has not succeeded since. */
export function repeatedFailureOf(state: State, job: Job): RunError | undefined {
  const sum = job.liveCount === 0 ? undefined : failuresOfJob(state, job, job.oldestRuns(runsMax));
  return sum && sum.count >= failuresMin ? { run: sum.run, at: sum.at } : undefined;
}

/** True while the job's newest ended run is a dead letter, or its replay is under way. */
export function isLastRunDead({ runs }: Tables<'runs'>, { recent, liveCount }: Job): boolean {
  const row = recent?.isFailing ? runs.find(recent.lastRun) : 0;
  return row !== 0 && (runs.isDeadLetter(row) || (runs.hasFlag(row, Flag.REPLAYED) && liveCount > 0));
}

export const isJobFailing = (state: State, job: Job): boolean =>
  isLastRunDead(state, job) || repeatedFailureOf(state, job) !== undefined;

/** The latest failure of a run that undoes its work, if that keeps failing. The failures that stopped the run don't count. */
export function undoFailureOf(state: Tables<'runs' | 'journals' | 'pastAttempts'>, row: number): RunError | undefined {
  const failures = failuresOf(state, row);
  if (failures === undefined) return undefined;
  const { undoing, failedTries, compensatesSinceMs = 0 } = state.journals.of(row) ?? {};
  if (compensatesSinceMs === 0 || failures.at <= (undoing?.since ?? -1)) return undefined;
  const count =
    (undoing ?? failedTries) === undefined
      ? state.pastAttempts.of(row).filter(({ endedMs, throttles }) => endedMs >= compensatesSinceMs && !throttles)
          .length
      : failures.count;
  return count >= failuresMin ? { run: failures.run, at: failures.at } : undefined;
}
