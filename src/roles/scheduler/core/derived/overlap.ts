/** The overlap rule: whether a job has room for another run. Replay uses it too, so it reads only replayed state. */

import { runArgumentsBytesMax } from '../../../../base/limits.js';
import { queueMaxDefault } from '../../../../model/policy-rules.js';
import { replayRulesJobChanges } from '../../../../model/replay-rules.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Job } from '../tables/jobs/job-table.js';
import { Flag } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';

const { Overlap } = taskd;

/** Maximum number of unfinished runs per job. */
export const liveRunsMax = 100_000;
/** Maximum number of runs that may wait beyond the job's `overlap` because they were held up, as by a backfill. */
export const delayedRunsMax = 1_000;

/**
 * Returns true if the job has too many runs to create another. There are two limits. `liveRunsMax` applies to all
 * unfinished runs. The job's `overlap` setting, raised by `extra`, limits only *active* runs: those that are leased or
 * waiting for their first attempt. Runs that wait for a retry, and backfills, are not active.
 */
export function overlaps(state: Tables<'runs' | 'journals' | 'relations' | 'rules'>, job: Job, extra = 0): boolean {
  const room = activeMax(job.policy) + extra - job.occupancy;
  if (room <= 0 || job.liveCount >= liveRunsMax) return true;
  // A job with a queue has one place more than the queue's length. Only a run that has started can use that place,
  // even if it has to start again, for example because its worker has stopped.
  if (room > 1 || !hasQueue(job.policy) || state.rules < replayRulesJobChanges) return false;
  const { runs } = state;
  const hasBegun = (id: number): boolean => {
    const row = runs.find(id);
    if (row === 0 || !runs.hasFlag(row, Flag.OCCUPIES)) return false;
    return hasStarted(state, row) || runs.stops.get(row) + runs.lost.get(row) + runs.attempts.get(row) > 0;
  };
  // `turn` is only a shortcut: it can differ between processes.
  return !hasBegun(job.turn) && !job.liveRuns().some(hasBegun);
}

/** True if the run is leased or suspended, or is a parent with a part that has been leased or has ended. */
export function hasStarted(
  { runs, relations, journals }: Tables<'runs' | 'journals' | 'relations'>,
  row: number,
): boolean {
  if (journals.isUnderway(row)) return true;
  const parts = relations.groups.get(row)?.parts ?? [];
  const wasLeased = (part: number): boolean => runs.lease.get(part) >= 0 || journals.isResumed(part);
  return parts.some((part) => part!.state !== 0 || (part!.run >= 0 && wasLeased(runs.find(part!.run))));
}

const hasQueue = ({ overlap }: taskd.JobPolicy): boolean =>
  overlap === Overlap.OVERLAP_QUEUE_ONE || overlap === Overlap.OVERLAP_QUEUE_ALL;

function activeMax({ overlap, queueMax }: taskd.JobPolicy): number {
  if (overlap === Overlap.OVERLAP_QUEUE_ONE) return 2;
  if (overlap === Overlap.OVERLAP_SKIP) return 1;
  if (overlap === Overlap.OVERLAP_CANCEL_PREVIOUS) return Number.POSITIVE_INFINITY;
  return (queueMax || queueMaxDefault) + (overlap === Overlap.OVERLAP_QUEUE_ALL ? 1 : 0);
}

/** Returns the reason for refusing the run that a JobRun requests, or an empty string if the run is allowed. */
export function jobRunProblem(message: taskd.JobRun, isOverlapping: boolean): string {
  const bytes = message.arguments?.length ?? 0;
  if (bytes > runArgumentsBytesMax)
    return `the arguments have ${bytes} bytes; at most ${runArgumentsBytesMax} are allowed`;
  if (!isOverlapping) return '';
  if (message.fireMs != null)
    return `the job has ${liveRunsMax} unfinished runs, which is the limit: backfill the rest later`;
  return 'the job has as many unfinished runs as its overlap setting allows (by default, one running and one waiting): try again later';
}
