/**
 * Keeps a job with several inputs from combining results of different rounds. A *source* is a job from which more than
 * one of its inputs descend, and a *round* is one success of a source. An input is *behind* if the latest round is still
 * on its way to it, or has failed on that way. Its last success is then from an earlier round.
 */
import type { Job } from './job-table.js';

/** A job that another job lists in its `after`. */
export interface Edge {
  readonly job: Job;
  /** True if `job` has a success with which the other job has not fired yet. */
  readonly isUnused: boolean;
}

/** Returns the edges of a job. An entry is undefined if that job doesn't exist or may not be seen. */
export type EdgesOf = (job: Job) => readonly (Edge | undefined)[];

/** Returns the inputs that are behind. */
export function inputsBehind(inputs: readonly Job[], edgesOf: EdgesOf): Set<Job> {
  const lineages = inputs.map((input) => lineageOf(input, edgesOf));
  const seen = new Set<Job>();
  const sources = new Set<Job>();
  for (const lineage of lineages) for (const job of lineage) (seen.has(job) ? sources : seen).add(job);
  const known = new Map<Job, boolean>();
  const isBehind = (job: Job): boolean => {
    if (sources.has(job)) return false;
    if (known.has(job)) return known.get(job)!;
    // Two clients may have closed a circle at the same time.
    known.set(job, false);
    const edges = edgesOf(job);
    // A job that also waits for a job with another schedule may not fire in this round.
    const willFire = edges.length > 0 && edges.every((edge) => edge && (edge.isUnused || isBehind(edge.job)));
    known.set(job, willFire || job.newestRun > (job.success?.run ?? -1));
    return known.get(job)!;
  };
  return new Set(inputs.filter((input, i) => [...lineages[i]!].some((job) => sources.has(job)) && isBehind(input)));
}

/** The job, and all jobs that it runs after, directly or through others. */
function lineageOf(first: Job, edgesOf: EdgesOf): Set<Job> {
  const lineage = new Set([first]);
  for (const job of lineage) for (const edge of edgesOf(job)) if (edge !== undefined) lineage.add(edge.job);
  return lineage;
}
