/** Which fires of a job a backfill may create runs for. */

import { replayRulesJobChanges } from '../../../../model/replay-rules.js';
import type { Job } from '../tables/jobs/job-table.js';
import { Trait } from '../tables/runs/run-table.js';
import type { Tables } from '../tables/shard-state.js';

/**
 * Returns the latest time that can be backfilled at the log's time `nowMs`. Later fires belong to the schedule. So does
 * a fire that is due, but still waits for its jitter or for room.
 */
export function backfillEndMs({ nextFireMs }: Job, nowMs: number): number {
  return Math.min(Math.floor(nowMs), (nextFireMs ?? Number.POSITIVE_INFINITY) - 1);
}

/**
 * Returns the id of the unfinished run that makes a backfill of this fire a duplicate, if there is one. A run that is
 * being cancelled doesn't count.
 */
export function liveRunOfFire(
  state: Tables<'runs' | 'relations' | 'rules'>,
  job: Job,
  fireMs: number,
): number | undefined {
  const backfill = job.backfills?.get(fireMs);
  if (state.rules < replayRulesJobChanges) return backfill;
  return (
    unlessCancelled(state, backfill) ??
    unlessCancelled(state, (job.regularRuns ??= regularRunsOf(state, job)).get(fireMs))
  );
}

/** True if a backfill makes the replay of the ended run in `row` a duplicate, because another run has its fire. */
export function isFireTaken(state: Tables<'runs' | 'jobs' | 'relations' | 'rules'>, row: number): boolean {
  const { runs, jobs, relations } = state;
  const fireMs = relations.fireMs.get(row);
  if (fireMs === undefined || state.rules < replayRulesJobChanges) return false;
  const job = jobs.at(runs.job.get(row));
  const other = runs.hasTrait(row, Trait.BACKFILL)
    ? liveRunOfFire(state, job, fireMs)
    : unlessCancelled(state, job.backfills?.get(fireMs));
  return other !== undefined && other !== relations.parts.get(row)?.group.parent;
}

function unlessCancelled(
  { runs, relations }: Tables<'runs' | 'relations'>,
  id: number | undefined,
): number | undefined {
  if (id === undefined) return undefined;
  const row = runs.find(id);
  return runs.isCancelled(row) || relations.groups.get(row)?.isCancelled ? undefined : id;
}

function regularRunsOf({ runs, relations }: Tables<'runs' | 'relations'>, job: Job): Map<number, number> {
  const byFire = new Map<number, number>();
  for (const id of job.liveRuns().reverse()) {
    const row = runs.find(id);
    const fireMs = relations.fireMs.get(row);
    if (fireMs !== undefined && !runs.hasTrait(row, Trait.BACKFILL)) byFire.set(fireMs, id);
  }
  return byFire;
}
