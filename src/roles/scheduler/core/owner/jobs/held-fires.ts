import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Job } from '../../tables/jobs/job-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';

/** Fires that are due this soon after a hold queue behind the held ones, so they count as held too. */
const catchUpMs = 10_000;

/** When this process last saw a low disk, by the wall clock. The disk may have been too full even for an Acquire. */
export interface LowDisk {
  seenMs: number;
}

type State = Tables<'ownership' | 'firesHeldUntilMs'>;

/**
 * Holds back fires while disk space or memory is low, because they create runs. A held fire is late, not missed: afterwards
 * it gets a run of its own, whatever the job's policy for missed fires is. FiresHeld records mark a hold in the log, so
 * that a later owner treats these fires the same way.
 */
export class HeldFires {
  readonly #state: State;
  readonly #decisions: Decisions;
  readonly #lowDisk: LowDisk;
  /** The value of `firesHeldUntilMs` that a pending record will set. */
  #pendingMs: number | undefined;

  constructor(state: State, decisions: Decisions, lowDisk: LowDisk) {
    this.#lowDisk = lowDisk;
    this.#state = state;
    this.#decisions = decisions;
  }

  /** Writes the beginning or the end of a hold, if one is due. No job may fire until this returns true. */
  record(isLow: boolean, hasDueJobs: boolean, wallMs: number): boolean {
    const { firesHeldUntilMs, ownership } = this.#state;
    if (this.#pendingMs !== undefined && this.#pendingMs !== firesHeldUntilMs) return false;
    const isOpen = firesHeldUntilMs === Number.POSITIVE_INFINITY;
    let untilMs: number | undefined;
    if (isLow) untilMs = hasDueJobs && !isOpen ? Number.POSITIVE_INFINITY : undefined;
    else if (isOpen) untilMs = Math.ceil(wallMs);
    else if (hasDueJobs && this.#lowDisk.seenMs > firesHeldUntilMs) untilMs = this.#lowDisk.seenMs;
    this.#pendingMs = untilMs;
    if (untilMs === undefined) return true;
    if (!isLow) this.#lowDisk.seenMs = 0;
    const message = { epoch: ownership.epoch, untilMs: isLow ? null : untilMs };
    this.#decisions.add(taskd.RecordType.FIRES_HELD, taskd.FiresHeld.encode(message).finish());
    return false;
  }

  /** True if the job's planned fire was held back. */
  wasHeld(job: Job): boolean {
    const { firesHeldUntilMs } = this.#state;
    return firesHeldUntilMs > 0 && job.nextDueMs <= firesHeldUntilMs + catchUpMs;
  }
}
