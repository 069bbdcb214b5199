import { taskd } from '../../../../../net/wire/generated/messages.js';
import { delayedRunsMax, hasStarted, overlaps } from '../../derived/overlap.js';
import type { Job } from '../../tables/jobs/job-table.js';
import { leaseMs } from '../../tables/runs/lease-times.js';
import { Trait } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';

const { Overlap, SkipReason } = taskd;

/** A fire that is overdue by more than this was held up by an outage. */
export const overdueMs = 1_000;
const caughtUp = -1;

type State = Tables<'runs' | 'journals' | 'relations' | 'rules'>;

/**
 * Decides whether a scheduled fire has room for a run. The job's `overlap` is about the job's own pace, so it isn't
 * blamed for runs that piled up for another reason:
 * - Behind a backfill, a fire creates its run anyway.
 * - After an outage, a fire without room is skipped as missed.
 */
export class FireRoom {
  readonly #state: State;
  /** When the job last had an overdue fire, by the wall clock. */
  readonly #overdueAtMs = new WeakMap<Job, number>();
  /** For a job that is behind because of a backfill, the run that had the turn at its last fire. Otherwise `caughtUp`. */
  readonly #lastTurns = new WeakMap<Job, number>();

  constructor(state: State) {
    this.#state = state;
  }

  /** Call this once for each due fire. Returns the reason to skip the fire, or undefined if it has room. */
  skipReason(job: Job, wallMs: number): taskd.SkipReason | undefined {
    const dueMs = job.nextDueMs;
    if (dueMs < wallMs - overdueMs) this.#overdueAtMs.set(job, wallMs);
    const overdueAtMs = this.#overdueAtMs.get(job);
    if (!overlaps(this.#state, job, this.#isBehindBackfill(job) ? delayedRunsMax : 0)) {
      if (overdueAtMs !== undefined && dueMs > overdueAtMs) this.#overdueAtMs.delete(job);
      return undefined;
    }
    // The outage lasts until the workers have reconnected and reported, which may take as long as a lease.
    const isOutage = overdueAtMs !== undefined && Math.abs(wallMs - overdueAtMs) < leaseMs;
    return isOutage ? SkipReason.SKIP_MISSED : SkipReason.SKIP_OVERLAP;
  }

  /**
   * A job falls behind when a backfill has the turn at one of its fires. It stays behind until it has no active run, or
   * until one regular run keeps the turn from one fire to the next: such a run would overlap without any backfill.
   */
  #isBehindBackfill(job: Job): boolean {
    if (job.backfills === undefined || job.policy.overlap === Overlap.OVERLAP_ALLOW) return false;
    const { runs } = this.#state;
    const last = this.#lastTurns.get(job);
    const row = runs.find(job.turn);
    if (row !== 0 && runs.hasTrait(row, Trait.BACKFILL)) {
      this.#lastTurns.set(job, job.turn);
      // A backfill that finds no worker delays nothing: the regular runs would wait too.
      return last !== job.turn || hasStarted(this.#state, row);
    }
    // A new owner hasn't seen the job's last fire.
    const wasBehind = last === undefined ? job.backfills.size > 0 : last !== caughtUp;
    const isBehind = wasBehind && job.occupancy > 0 && last !== job.turn;
    this.#lastTurns.set(job, isBehind ? job.turn : caughtUp);
    return isBehind;
  }
}
