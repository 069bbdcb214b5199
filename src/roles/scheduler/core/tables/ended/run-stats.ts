import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Loading } from '../../formats/section.js';
import type { App, ReadyQueues } from '../apps/ready-queue.js';
import type { Job, JobTable } from '../jobs/job-table.js';
import type { RunTable } from '../runs/run-table.js';

const { RunState } = taskd;
/**
 * Maximum number of jobs with their own statistics. The runs of all other jobs are counted in their app's statistics,
 * together with the runs that belong to no job.
 */
const jobsMax = 100;
/** Upper bounds of the histogram buckets. One extra bucket holds all larger values. */
export const bucketsMs: readonly number[] = [10, 100, 1_000, 10_000, 60_000, 600_000, 3_600_000];

/** A histogram of durations. */
export class Times {
  readonly counts: Float64Array = new Float64Array(bucketsMs.length + 1);
  sumMs = 0;

  add(ms: number): void {
    let bucket = 0;
    while (bucket < bucketsMs.length && ms > bucketsMs[bucket]!) bucket++;
    this.counts[bucket]!++;
    this.sumMs += ms;
  }

  saved(): number[] {
    return [...this.counts, this.sumMs];
  }

  restore(saved: readonly number[]): void {
    this.counts.set(saved.slice(0, -1));
    this.sumMs = saved.at(-1)!;
  }
}

/**
 * Statistics of the runs of one job. If `job` is undefined, they cover the app's other runs: those without a job, and
 * those whose job has no statistics of its own (see `jobsMax`).
 */
export class JobStats {
  readonly app: App;
  readonly job: Job | undefined;
  /** Number of ended runs by state. */
  readonly ended: Float64Array = new Float64Array(RunState.REFUSED + 1);
  /** Duration of the last attempt of each run that ended as SUCCEEDED, DEAD or TIMED_OUT. */
  readonly durations: Times = new Times();
  /** For each run in `durations`, the time from when its last attempt was due until it got its lease. */
  readonly delays: Times = new Times();
  /** Number of attempts that were lost because their worker disappeared or was stopped. */
  lost = 0;
  /** Number of runs that ended because of their `startWithinMs`. `ended` has them too, as TIMED_OUT. */
  expired = 0;

  constructor(app: App, job?: Job) {
    this.app = app;
    this.job = job;
  }
}

/**
 * Statistics of a shard's runs, for metrics. They are computed from the log, so they aren't reset when another
 * scheduler takes over the shard.
 */
export class RunStats {
  readonly #runs: RunTable;
  readonly #queues: ReadyQueues;
  readonly #jobs: JobTable;
  readonly #byApp: Map<App, JobStats> = new Map<App, JobStats>();
  readonly #byJob: Map<Job, JobStats> = new Map<Job, JobStats>();

  constructor(runs: RunTable, queues: ReadyQueues, jobs: JobTable) {
    this.#runs = runs;
    this.#queues = queues;
    this.#jobs = jobs;
  }

  *all(): IterableIterator<JobStats> {
    yield* this.#byApp.values();
    // Skip deleted jobs. A new job may reuse the name, which would produce duplicate metrics.
    for (const [job, stats] of this.#byJob) if (!job.isDeleted) yield stats;
  }

  *saved(): Generator<taskd.SavedStats.$Properties> {
    for (const { app, job, lost, expired, ended, durations, delays } of this.all()) {
      const times = { durations: durations.saved(), delays: delays.saved() };
      yield { appId: app.id, job: job?.index ?? 0, lost, expired, ended: [...ended], ...times };
    }
  }

  restore(saved: taskd.SavedStats, { indexes }: Loading): void {
    const job = saved.job === 0 ? undefined : this.#jobs.at(indexes.job[saved.job]!);
    const stats = new JobStats(this.#queues.app(saved.appId), job);
    stats.lost = saved.lost;
    stats.expired = saved.expired;
    stats.ended.set(saved.ended);
    stats.durations.restore(saved.durations);
    stats.delays.restore(saved.delays);
    if (job === undefined) this.#byApp.set(stats.app, stats);
    else this.#byJob.set(job, stats);
  }

  /** Counts an ended run. Its row in the run table must still hold the times of its last attempt. */
  ended(row: number, isExpired: boolean): void {
    const runs = this.#runs;
    const state = runs.state.get(row);
    const stats = this.#of(row);
    stats.ended[state]!++;
    if (state === RunState.CANCELLED) stats.app.cancelledTotal++;
    if (isExpired) {
      stats.expired++;
      stats.app.expiredTotal++;
      return;
    }
    if (state !== RunState.SUCCEEDED && state !== RunState.DEAD && state !== RunState.TIMED_OUT) return;
    const startedMs = runs.started.get(row);
    // A part of a broadcast can die without ever starting.
    if (startedMs === 0) return;
    // Clamp to 0 in case the clock was set back.
    stats.durations.add(Math.max(0, runs.endedMs.get(row) - startedMs));
    stats.delays.add(Math.max(0, startedMs - runs.due.get(row)));
  }

  /** Counts an attempt that was lost because its worker disappeared or gave it up. */
  lost(row: number): void {
    const stats = this.#of(row);
    stats.lost++;
    stats.app.lostTotal++;
  }

  #of(row: number): JobStats {
    const index = this.#runs.job.get(row);
    if (index !== 0) {
      const job = this.#jobs.at(index);
      const known = this.#byJob.get(job);
      if (known !== undefined) return known;
      if (this.#byJob.size >= jobsMax) this.#forgetDeleted();
      if (this.#byJob.size < jobsMax) {
        const stats = new JobStats(this.#queues.of(row).app, job);
        this.#byJob.set(job, stats);
        return stats;
      }
    }
    const { app } = this.#queues.of(row);
    let stats = this.#byApp.get(app);
    if (stats === undefined) this.#byApp.set(app, (stats = new JobStats(app)));
    return stats;
  }

  #forgetDeleted(): void {
    for (const job of this.#byJob.keys()) if (job.isDeleted) this.#byJob.delete(job);
  }
}
