import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Success } from '../tables/jobs/success.js';
import type { Tables } from '../tables/shard-state.js';

const { RunState } = taskd;

export interface ExpiryQuery {
  /** Returns undefined for an app without a retention. */
  retentionOf(appId: number): Pick<taskd.Retention, 'succeededMs' | 'failedMs'> | undefined;
  /** The broker's time. */
  readonly nowMs: number;
  /** Only runs that a record below this offset has ended may expire. */
  readonly endedBefore: number;
  /** True if the result in the record at `cause`, of a run of `job`, is or may become the input of another job. */
  isInput(job: string, cause: number, how: { readonly isLatest: boolean }): boolean;
}

/**
 * Returns the ids of the runs whose retention is over, by app. A result stays while another run needs it: that of a part
 * until its parent is done, and that of a job while it is an input of a job with `after`.
 */
export function expiredRuns(
  state: Tables<'runs' | 'queues' | 'jobs' | 'ended' | 'deadLetters' | 'relations' | 'mayRun'>,
  query: ExpiryQuery,
): Map<number, number[]> {
  const { runs, queues, jobs, relations, ended, deadLetters } = state;
  const found = new Map<number, number[]>();
  const add = (appId: number, run: number): unknown => found.get(appId)?.push(run) ?? found.set(appId, [run]);
  const isOver = (appId: number, how: taskd.RunState, endedMs: number): boolean => {
    const isSuccess = how === RunState.SUCCEEDED || how === RunState.CANCELLED;
    const keptMs = query.retentionOf(appId)?.[isSuccess ? 'succeededMs' : 'failedMs'] ?? 0;
    return keptMs > 0 && endedMs + keptMs <= query.nowMs;
  };
  const isNeeded = (row: number): boolean => {
    const part = relations.parts.get(row);
    if (part !== undefined) return state.mayRun(runs.find(part.group.parent));
    if (runs.job.get(row) === 0 || runs.isErased(row)) return false;
    const { name, success } = jobs.at(runs.job.get(row));
    const isLatest = latestOf(success).some(({ run }) => run === runs.id.get(row));
    return query.isInput(name, runs.cause.get(row), { isLatest });
  };
  const visit = (row: number): boolean => {
    const { id: appId } = queues.of(row).app;
    const isDue = runs.cause.get(row) < query.endedBefore && isOver(appId, runs.state.get(row), runs.endedMs.get(row));
    if (isDue && !relations.mayRepeat(runs, row) && !isNeeded(row)) add(appId, runs.id.get(row));
    return true;
  };
  ended.walkBack(visit);
  deadLetters.walkBack(visit);
  // A job keeps its latest result even after the shard has forgotten the run.
  for (const { appId, name, isInForce, success } of jobs.all()) {
    if (!isInForce || query.retentionOf(appId) === undefined) continue;
    for (const { run, cause, endedMs, isErased } of latestOf(success)) {
      if (isErased || runs.find(run) !== 0 || !isOver(appId, RunState.SUCCEEDED, endedMs)) continue;
      if (!query.isInput(name, cause, { isLatest: true })) add(appId, run);
    }
  }
  return found;
}

/**
 * Returns the forgotten runs of an app that may have expired, and whose audit entries still have values. The shard no
 * longer knows when and how they ended, so the shorter retention counts, from the time of the entry.
 */
export function auditedRuns({ runs, audit }: Tables<'runs' | 'audit'>, appId: number, query: ExpiryQuery): number[] {
  const { succeededMs, failedMs } = query.retentionOf(appId)!;
  const beforeMs = query.nowMs - Math.min(succeededMs || failedMs, failedMs || succeededMs);
  const found = new Set<number>();
  for (const series of audit.series()) {
    if (series.appId !== appId || series.isBare) continue;
    for (const { run, timeMs, action } of series.entries) {
      if (run >= 0 && timeMs <= beforeMs && action !== 'run.erase' && runs.find(run) === 0) found.add(run);
    }
  }
  return [...found];
}

function latestOf(success: Success | undefined): Success[] {
  return success === undefined ? [] : success.newer === null ? [success] : [success, success.newer];
}
