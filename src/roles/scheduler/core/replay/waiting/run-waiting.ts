import { taskd } from '../../../../../net/wire/generated/messages.js';
import { requirementsOf } from '../../tables/apps/requirements.js';
import { Flag, Place } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import { JobTurns } from './job-turns.js';
import { type Keeping, keepDue } from './keepers.js';

const { RunState } = taskd;

/** Moves a run from its due time, past the runs that it must wait for (see keepers.ts), to its gate or its ready queue. */
export class RunWaiting {
  readonly turns: JobTurns;
  readonly #state: ShardState;

  constructor(state: ShardState) {
    this.#state = state;
    this.turns = new JobTurns(state);
  }

  /**
   * Call this when a run's timer expires. Makes the run READY, unless another run of its job has the turn (see
   * job-turns.ts). In that case, *parks* the run: queues it until it gets the turn. Only the owner calls this.
   */
  due(row: number): void {
    if (this.turns.request(row)) this.#makeReady(row);
  }

  /**
   * Ends a run's wait because a replayed record, such as RunLeased, shows that the owner let the run proceed. The run
   * takes the *turn*: the right to be the only executing run of its job. A process that only replays the log can have
   * given the turn to a different run than the owner did. That other run is parked again.
   */
  proceed(row: number): void {
    this.stopWaiting(row);
    const queued = this.turns.take(row);
    if (queued === 0) return;
    this.stopWaiting(queued);
    this.#state.gates.release(queued);
    this.setState(queued, RunState.SCHEDULED);
    this.turns.request(queued);
  }

  /** Takes a due run out of its queue, and parks it unless it gets its job's turn. */
  requestTurn(row: number): void {
    this.stopWaiting(row);
    this.#state.gates.release(row);
    this.turns.request(row);
    this.#makeReady(row);
  }

  /** Keeps a due parent run SCHEDULED until its parts have ended. */
  hold(row: number): void {
    this.#state.relations.undecided.add(row);
    this.#keep(row, 'held');
  }

  /** Call this when a run with a policy or a job has ended. The runs that have waited behind it in a line proceed. */
  leaveLines(row: number): void {
    this.#state.lines.leave(row, this.reconsider);
  }

  /** Takes a due run out of its queue and from its gate, until `reconsider`. A READY run still counts as READY. */
  holdInState(row: number): void {
    this.stopWaiting(row);
    this.#state.gates.release(row);
    this.#state.runs.setPlace(row, Place.HELD);
  }

  /** Takes a due run through the stages again, because what it must wait for has changed. */
  readonly reconsider = (row: number): void => {
    this.stopWaiting(row);
    this.due(row);
  };

  /** Makes a formerly parked run READY, now that it has its job's turn. `next` is the run's row, or 0 for no run. */
  scheduleNext(next: number): void {
    if (next !== 0) this.startSoon(next, this.#state.runs.due.get(next));
  }

  /**
   * Makes the run READY at once, and records `dueMs` as its due time. Sets no timer, even if a clock change has put
   * `dueMs` in the future. A parked run, or a parent that waits for its parts, becomes SCHEDULED instead.
   */
  startSoon(row: number, dueMs: number): void {
    this.#state.runs.due.set(row, dueMs);
    this.#makeReady(row);
  }

  /**
   * Makes the run wait until the owner's wall clock reaches `dueMs`. `appendMs` is the append time of the record being
   * replayed. If `dueMs <= appendMs`, the run is due at once.
   */
  waitUntil(row: number, dueMs: number, appendMs: number): void {
    const { runs, observer } = this.#state;
    runs.due.set(row, dueMs);
    if (dueMs <= appendMs) this.#makeReady(row);
    else observer?.runTimers.set(row);
  }

  /** Delays the run by `waitMs`, regardless of wall clock changes. */
  waitFor(row: number, state: taskd.RunState, waitMs: number, appendMs: number): void {
    const { runs, observer } = this.#state;
    runs.due.set(row, appendMs + waitMs);
    if (waitMs === 0) {
      this.#makeReady(row);
      return;
    }
    this.setState(row, state);
    runs.waitsSince.set(row, appendMs);
    observer?.runTimers.set(row);
  }

  /** Makes a SCHEDULED run wait for what is left of `waitMs`, which began at the append time `sinceMs`. */
  waitSince(row: number, sinceMs: number, waitMs: number, appendMs: number): void {
    const leftMs = waitMs - Math.max(0, appendMs - sinceMs);
    if (leftMs > 0) this.waitFor(row, RunState.SCHEDULED, leftMs, appendMs);
    else this.startSoon(row, appendMs + leftMs);
  }

  #makeReady(row: number): void {
    const { runs, queues, gates, tasks } = this.#state;
    const how = keepDue(this.#state, row);
    if (how !== undefined) {
      this.#keep(row, how);
      return;
    }
    this.setState(row, RunState.READY);
    queues.routeRequirements(row, requirementsOf(this.#state, row));
    if (runs.policy.get(row) === 0 && tasks.isEmpty && runs.places.get(row) === 0) queues.of(row).push(runs, row);
    else gates.enter(row);
  }

  #keep(row: number, how: Keeping): void {
    this.setState(row, RunState.SCHEDULED);
    if (how === 'held') this.#state.runs.setPlace(row, Place.HELD);
  }

  stopWaiting(row: number): void {
    const { runs, queues, journals, bad, observer } = this.#state;
    if (journals.isSuspended(row)) {
      const journal = journals.ensure(row);
      if (journal.mismatch !== undefined) observer?.mismatches.unparked(row);
      journal.isSuspended = false;
      journal.mismatch = undefined;
    }
    if (runs.hasFlag(row, Flag.INVALID)) bad.delete(runs.id.get(row));
    observer?.runTimers.cancel(row);
    runs.waitsSince.set(row, 0);
    if (runs.hasPlace(row, Place.HELD)) {
      runs.clearPlace(row, Place.HELD);
      this.#state.windDowns.stopHolding(row);
    } else if (runs.hasPlace(row, Place.AT_GATE)) this.#state.gates.leave(row);
    else if (runs.state.get(row) === RunState.READY) queues.of(row).remove(runs, row);
  }

  setState(row: number, state: taskd.RunState): void {
    const { runs, queues } = this.#state;
    const queue = queues.of(row);
    queue.count(runs.state.get(row), -1);
    queue.count(state, 1);
    runs.state.set(row, state);
    runs.watches.touch(row);
  }
}
