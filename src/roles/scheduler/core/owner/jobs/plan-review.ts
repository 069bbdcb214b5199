import type { Job, JobTable } from '../../tables/jobs/job-table.js';
import type { Decisions } from '../decisions/decisions.js';
import type { JobPlanner } from './job-planner.js';

/** The review skips jobs that are due within this time. */
const soonMs = 60_000;
/** Maximum number of jobs whose next fire is recomputed in one call of `corrections`. */
const jobsMax = 100;

interface Correction {
  readonly job: Job;
  readonly nextFireMs: number;
}

/**
 * Finds jobs whose next fire was planned with a wrong clock. Suppose that the clock briefly jumps two years ahead. The
 * jobs' next fires are then planned from that date. Without this review, no job would fire for two years after the
 * clock is corrected.
 *
 * All jobs are reviewed when this process acquires the shard, and when the wall clock was set back.
 */
export class PlanReview {
  readonly #jobs: JobTable;
  readonly #planner: JobPlanner;
  readonly #unchecked: Set<Job> = new Set<Job>();
  readonly #decisions: Decisions;
  #isNew = true;
  /** True if the last call of `corrections` stopped at `jobsMax`. The caller must then call it again soon. */
  hasMore = false;

  constructor(jobs: JobTable, planner: JobPlanner, decisions: Decisions) {
    this.#decisions = decisions;
    this.#jobs = jobs;
    this.#planner = planner;
  }

  /** Starts a review of all jobs at the first call, and if the clock was set back. Call it before `corrections`. */
  observe(isSetBack: boolean): void {
    if (this.#isNew || isSetBack) for (const job of this.#jobs.all()) this.#unchecked.add(job);
    this.#isNew = false;
  }

  /**
   * Continues the review, and returns the jobs that must fire earlier than planned. A job is left for a later call if
   * it has an undecided proposal, or if the owner's decision about it hasn't been read back from the log yet.
   */
  corrections(wallMs: number): Correction[] {
    const found: Correction[] = [];
    let checked = 0;
    this.hasMore = false;
    for (const job of this.#unchecked) {
      if (this.#decisions.isUnsettled(job)) continue;
      if (checked === jobsMax) {
        this.hasMore = true;
        break;
      }
      this.#unchecked.delete(job);
      // Also review jobs without a next fire. While the clock was ahead, their last fire may have seemed to be in the
      // past.
      const { nextFireMs: plannedMs = Number.POSITIVE_INFINITY } = job;
      if (!job.isInForce || job.paused || plannedMs <= wallMs + soonMs) continue;
      checked++;
      const nextFireMs = this.#planner.next(job, wallMs);
      if (nextFireMs !== undefined && nextFireMs < plannedMs) found.push({ job, nextFireMs });
    }
    return found;
  }
}
