import type { Sliced } from '../../../../../base/sliced.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { OptionalColumn } from '../../containers/columns.js';
import { Flag } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import { DeadlineTimers } from '../timers/deadline-timers.js';
import type { Timers } from '../timers/timers.js';
import type { PendingReports } from './pending-reports.js';

const { RecordType, RunState } = taskd;

type State = Tables<'runs' | 'deadlines' | 'logClock' | 'ownership' | 'appendMs'>;

/** Keeps attempts from starting after their deadlines. start-deadlines.ts has the rules. */
export class LateStarts {
  readonly #state: State;
  readonly #decisions: Decisions;
  readonly #reports: PendingReports;
  readonly #timers: DeadlineTimers;
  /** The token of a lease whose LeaseBegun was read back too late, so that its worker was never told. */
  readonly #withheld = new OptionalColumn();
  #isActive = false;

  constructor(state: State, timers: Timers, decisions: Decisions, reports: PendingReports) {
    this.#state = state;
    this.#decisions = decisions;
    this.#reports = reports;
    this.#timers = new DeadlineTimers(timers, state, (row) => state.deadlines.of(row)!);
  }

  *activate(): Sliced {
    const { runs, deadlines } = this.#state;
    this.#isActive = true;
    if (deadlines.size > 0) yield* runs.eachRow((row) => deadlines.of(row) && this.#timers.takeOver(row));
  }

  added(row: number): void {
    if (this.#isActive) this.#timers.add(row);
  }

  removed(row: number): void {
    this.#timers.remove(row);
    this.#withheld.delete(row);
  }

  leaseEnded(row: number): void {
    if (this.#timers.hasFired(row)) this.#timers.overdue.add(row);
  }

  /** `StartDeadlines.binds`, if this process enforces deadlines. */
  applies(row: number): boolean {
    return this.#isActive && this.#state.deadlines.binds(row);
  }

  /** The run's deadline on the monotonic clock. Null if none applies, or its timer isn't set yet. */
  startByMs(row: number): number | null {
    const dueMs = this.applies(row) ? this.#timers.dueMs(row) : undefined;
    return dueMs === undefined ? null : dueMs - this.#state.logClock.suspendedMs;
  }

  /** Call this when a LeaseBegun has been read back. If it is too late, notes that and returns true. */
  withholds(row: number): boolean {
    const { runs, logClock } = this.#state;
    this.#timers.correct(row);
    if (logClock.monoMs < (this.startByMs(row) ?? Number.POSITIVE_INFINITY)) return false;
    this.#withheld.set(row, runs.lease.get(row));
    return true;
  }

  /** True if the worker must not learn that the start of the run's lease is on disk. */
  isWithheld(row: number): boolean {
    return this.#withheld.get(row) === this.#state.runs.lease.get(row);
  }

  /** Ends the runs that are too late to start. Must come before the decisions that grant leases and confirm starts. */
  decide(): void {
    if (this.#isActive && this.#state.deadlines.size > 0) this.#timers.advance(() => this.#expireOverdue());
  }

  /** Call this just before a lease. The timer of the run's deadline may still wait behind many others. */
  expireIfLate(row: number): void {
    if (this.applies(row) && this.#timers.hasPassed(row) && !this.#decisions.isPending(row)) this.#expire(row, null);
  }

  #expireOverdue(): void {
    const { runs } = this.#state;
    const { overdue } = this.#timers;
    for (const row of overdue) {
      if (this.#decisions.room === 0) return;
      if (this.#decisions.isPending(row) || this.#reports.has(row)) continue;
      const isUnbegun =
        runs.state.get(row) === RunState.RUNNING && (runs.hasFlag(row, Flag.UNBEGUN) || this.isWithheld(row));
      // The end of its lease brings the run back.
      if (!this.applies(row) || !(runs.isWaiting(row) || isUnbegun)) overdue.delete(row);
      else this.#expire(row, isUnbegun ? runs.lease.get(row) : null);
    }
  }

  #expire(row: number, token: number | null): void {
    const { runs, deadlines, ownership } = this.#state;
    const message = { epoch: ownership.epoch, run: runs.id.get(row), token, ...deadlines.reason(row) };
    this.#decisions.addOnRun(row, RecordType.RUN_EXPIRED, taskd.RunExpired.encode(message).finish());
  }
}
