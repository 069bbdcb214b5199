/**
 * Ensures that runs of the same job never execute at the same time, unless the job allows overlaps. One run of the job
 * has the *turn*, and only this run may be leased. Other runs that are due are parked: they wait in the list
 * `Job.parked` and have the flag PARKED.
 *
 * A run that must wait for its next try releases the turn, so that it doesn't block the job. It requests the turn again
 * when that try is due. In logs written under the oldest replay rules (`replayRulesFirst`), the run keeps the turn
 * while it waits.
 *
 * A run that is suspended between two steps keeps the turn. An ordered run requests it only when it is the first of its
 * line (see run-lines.ts). Otherwise it could hold the turn that the run before it needs for a retry.
 *
 * Two kinds of run don't need the turn: runs of a job that allows overlaps, and parts (see part-group.ts). A part's
 * parent holds the turn for it. If a job stops allowing overlaps, several of its runs may be executing. Those without the
 * turn are *stragglers*. The turn passes through them before a parked run gets it.
 *
 * The log doesn't say when a run became due, because the owner's clock decides this. So a process that only replays the
 * log may give the turn to a different run than the owner did. `take` corrects this when a RunLeased shows which run
 * had the turn.
 */

import { replayRulesFirst, replayRulesJobChanges, replayRulesResumptions } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Job } from '../../tables/jobs/job-table.js';
import { RunList } from '../../tables/runs/run-list.js';
import { Flag, Trait } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';

type State = Tables<
  'runs' | 'jobs' | 'journals' | 'lines' | 'scheduledRivals' | 'gates' | 'relations' | 'rules' | 'appendMs'
>;

export class JobTurns {
  readonly #state: State;

  constructor(state: State) {
    this.#state = state;
  }

  /** Lets the run execute without the turn if its job allows overlaps, and otherwise not. */
  followOverlap(row: number, job: Job): void {
    this.#state.runs.setTrait(row, Trait.CONCURRENT, job.policy.overlap === taskd.Overlap.OVERLAP_ALLOW);
  }

  inheritOverlap(replay: number, dead: number): void {
    const { runs } = this.#state;
    runs.setTrait(replay, Trait.CONCURRENT, runs.hasTrait(dead, Trait.CONCURRENT));
  }

  /** Adds a new run to its job, and requests the turn for it. */
  join(row: number, job: Job): void {
    const { runs } = this.#state;
    job.newestRun = runs.id.get(row);
    job.addLive(job.newestRun);
    if (!runs.hasTrait(row, Trait.BACKFILL)) job.regularRuns = undefined;
    this.#setOccupying(row, !runs.hasTrait(row, Trait.BACKFILL));
    this.#state.lines.join(row);
    this.#state.scheduledRivals.joined(row);
    this.request(row);
  }

  /** Requests the turn. If another run has it, parks this run and returns false. */
  request(row: number): boolean {
    const { runs, jobs } = this.#state;
    if (runs.job.get(row) === 0 || runs.hasTrait(row, Trait.PART | Trait.CONCURRENT)) return true;
    if (this.#state.lines.predecessor(row) !== 0) return true;
    const job = jobs.at(runs.job.get(row));
    const id = runs.id.get(row);
    if (job.turn === -1) job.turn = id;
    if (job.turn === id) return true;
    this.park(row);
    return false;
  }

  /** Queues the run behind the other parked runs of its job. */
  park(row: number): void {
    const { runs, jobs } = this.#state;
    const job = jobs.at(runs.job.get(row));
    job.stragglers?.delete(runs.id.get(row));
    runs.setFlag(row, Flag.PARKED);
    this.#parked(row, job).push(runs, row);
  }

  /** Makes the job's other runs wait for a run that began without needing the turn. */
  executing(row: number, job: Job): void {
    const id = this.#state.runs.id.get(row);
    if (job.turn === -1) job.turn = id;
    else (job.stragglers ??= new Set()).add(id);
  }

  /**
   * Undoes `executing` for the runs whose leases were decided, but never stored. Returns the rows of the ready runs that
   * must request the turn again.
   */
  dropUnleased(job: Job): number[] {
    const { runs, journals } = this.#state;
    const isUnleased = (row: number): boolean =>
      runs.state.get(row) === taskd.RunState.READY && !runs.hasTrait(row, Trait.CONCURRENT) && !journals.isResumed(row);
    const rows = job
      .liveRuns()
      .reverse()
      .map((id) => runs.find(id))
      .filter(isUnleased);
    for (const row of rows) job.stragglers?.delete(runs.id.get(row));
    if (job.stragglers?.size) for (const row of rows) this.#pass(row, job);
    return rows.filter((row) => runs.id.get(row) !== job.turn);
  }

  /** Call this when these runs no longer need the turn. Returns the rows of the parked runs that may proceed. */
  exempt(job: Job, rows: readonly number[]): number[] {
    const { runs } = this.#state;
    const parked = rows.filter((row) => runs.hasFlag(row, Flag.PARKED));
    for (const row of parked) this.#unpark(row, job);
    for (const row of rows) job.stragglers?.delete(runs.id.get(row));
    const holder = runs.find(job.turn);
    const next = rows.includes(holder) ? this.#pass(holder, job) : 0;
    return next === 0 ? parked : [...parked, next];
  }

  /**
   * Gives the turn to `row` when its RunLeased is replayed. If another run had the turn and is waiting, returns that
   * run's row; otherwise 0. The returned run must request the turn again.
   */
  take(row: number): number {
    const { runs, jobs, rules } = this.#state;
    if (runs.job.get(row) === 0) return 0;
    const job = jobs.at(runs.job.get(row));
    jobs.freed(job);
    if (runs.hasTrait(row, Trait.PART)) return 0;
    this.#setOccupying(row, !runs.hasTrait(row, Trait.BACKFILL) || rules < replayRulesJobChanges);
    if (runs.hasTrait(row, Trait.CONCURRENT)) return 0;
    this.#unpark(row, job);
    const previous = job.turn === runs.id.get(row) ? 0 : runs.find(job.turn);
    job.turn = runs.id.get(row);
    const isUnderway = previous !== 0 && this.#state.journals.isUnderway(previous);
    if (isUnderway) this.executing(previous, job);
    return previous !== 0 && !isUnderway && runs.isWaiting(previous) ? previous : 0;
  }

  /**
   * Call this when a worker has returned a lease without starting the run. Updates `Job.occupancy`, which counts the
   * job's leased runs and those that wait for their first attempt. So the run stays counted only if it has no earlier
   * attempt and no lost lease. A waiting backfill is never counted.
   */
  returned(row: number): void {
    const { runs } = this.#state;
    if (runs.hasTrait(row, Trait.PART) || this.#state.journals.isResumed(row)) return;
    const isFirst = runs.attempts.get(row) + runs.lost.get(row) === 0;
    this.#setOccupying(row, isFirst && !runs.hasTrait(row, Trait.BACKFILL));
    if (this.#state.rules >= replayRulesResumptions) this.#parkBehindStragglers(row);
  }

  /** Parks a returned run if it was leased together with others, before its job stopped allowing overlaps. */
  #parkBehindStragglers(row: number): void {
    const { runs, jobs, gates } = this.#state;
    const job = jobs.at(runs.job.get(row));
    if (!job.stragglers?.size || runs.hasTrait(row, Trait.CONCURRENT) || runs.isCancelledByCaller(row)) return;
    job.stragglers.delete(runs.id.get(row));
    if (job.stragglers.size > 0) this.#pass(row, job);
    if (!this.request(row)) gates.release(row);
  }

  /** Releases the turn while the run waits for a retry. Returns the row of the run that gets the turn now, or 0. */
  yield(row: number): number {
    const { runs, jobs, rules } = this.#state;
    if (runs.job.get(row) === 0 || runs.hasTrait(row, Trait.PART) || rules === replayRulesFirst) return 0;
    this.#setOccupying(row, false);
    return this.#pass(row, jobs.at(runs.job.get(row)));
  }

  /** The run must wait in a line first, so it neither has nor awaits the turn. Returns the row that gets the turn now, or 0. */
  withdraw(row: number): number {
    const { runs, jobs } = this.#state;
    if (runs.job.get(row) === 0) return 0;
    const job = jobs.at(runs.job.get(row));
    this.#unpark(row, job);
    return this.#pass(row, job);
  }

  /** Removes an ended run from its job. Returns the row of the run that gets the turn next, or 0. */
  leave(row: number): number {
    const { runs, jobs } = this.#state;
    if (runs.job.get(row) === 0) return 0;
    const job = jobs.at(runs.job.get(row));
    job.replayedParts?.delete(runs.id.get(row));
    if (!job.removeLive(runs.id.get(row))) return 0;
    jobs.freed(job);
    if (runs.hasTrait(row, Trait.BACKFILL)) {
      const fireMs = this.#state.relations.fireMs.get(row)!;
      if (job.backfills!.get(fireMs) === runs.id.get(row)) job.backfills!.delete(fireMs);
    } else job.regularRuns = undefined;
    this.#setOccupying(row, false);
    this.#unpark(row, job);
    return this.#pass(row, job);
  }

  #pass(row: number, job: Job): number {
    const { runs } = this.#state;
    job.stragglers?.delete(runs.id.get(row));
    if (job.turn !== runs.id.get(row)) return 0;
    job.turn = job.stragglers?.values().next().value ?? -1;
    if (job.turn !== -1) return 0;
    const next = job.parked?.head || job.parkedBackfills?.head || 0;
    if (next === 0) return 0;
    this.#unpark(next, job);
    job.turn = runs.id.get(next);
    return next;
  }

  #unpark(row: number, job: Job): void {
    const { runs } = this.#state;
    if (!runs.hasFlag(row, Flag.PARKED)) return;
    runs.clearFlag(row, Flag.PARKED);
    this.#parked(row, job).remove(runs, row);
  }

  #parked(row: number, job: Job): RunList {
    return this.#state.runs.hasTrait(row, Trait.BACKFILL)
      ? (job.parkedBackfills ??= new RunList())
      : (job.parked ??= new RunList());
  }

  #setOccupying(row: number, isOccupying: boolean): void {
    const { runs, jobs } = this.#state;
    if (runs.hasFlag(row, Flag.OCCUPIES) === isOccupying) return;
    if (isOccupying) runs.setFlag(row, Flag.OCCUPIES);
    else runs.clearFlag(row, Flag.OCCUPIES);
    const job = jobs.at(runs.job.get(row));
    job.occupancy += isOccupying ? 1 : -1;
    if (!isOccupying) jobs.freed(job);
    if (job.occupancy > 0) return;
    job.idleSinceMs = this.#state.appendMs;
    if (job.policy.afterEndMs > 0) jobs.replan(job);
  }
}
