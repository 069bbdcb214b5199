/** Orders jobs by their `after` settings. */
import type { JobReference } from '../../model/policy.js';

export interface JobAddress {
  readonly app: string;
  readonly name: string;
}

/** Returns a job's key for use in a `Map`. A line break is a safe separator, because names can't contain one. */
export function jobKey({ app, name }: JobAddress): string {
  return `${app}\n${name}`;
}

/** Returns the jobs named in the `after` setting of a job in `app`. A plain name refers to a job of the same app. */
export function upstreamOf(app: string, after: readonly JobReference[] = []): JobAddress[] {
  return after.map((each) => (typeof each === 'string' ? { app, name: each } : { app: each.app, name: each.job }));
}

/**
 * Sorts the jobs so that each comes after its upstream jobs, and otherwise keeps their order. A cycle is not an error:
 * its jobs are in the result too.
 */
export function upstreamFirst<T extends JobAddress & { readonly upstream: readonly JobAddress[] }>(
  jobs: readonly T[],
): T[] {
  const unseen = new Map(jobs.map((job) => [jobKey(job), job]));
  const ordered: T[] = [];
  for (const job of jobs) {
    const path = unseen.delete(jobKey(job)) ? [job] : [];
    while (path.length > 0) {
      const { upstream } = path.at(-1)!;
      const key = upstream.map(jobKey).find((each) => unseen.has(each));
      if (key === undefined) {
        ordered.push(path.pop()!);
      } else {
        path.push(unseen.get(key)!);
        unseen.delete(key);
      }
    }
  }
  return ordered;
}

/**
 * Groups the result of `upstreamFirst` into batches of one app each. A job without upstream jobs joins the latest batch of
 * its app. Any other job keeps its place after all jobs before it, which may be upstream of it through jobs that aren't listed.
 */
export function inBatches<T extends JobAddress & { readonly upstream: readonly JobAddress[] }>(
  ordered: readonly T[],
): T[][] {
  const batches: T[][] = [];
  const latest = new Map<string, T[]>();
  for (const job of ordered) {
    const batch = latest.get(job.app);
    if (batch !== undefined && (job.upstream.length === 0 || batch === batches.at(-1))) batch.push(job);
    else {
      batches.push([job]);
      latest.set(job.app, batches.at(-1)!);
    }
  }
  return batches;
}
