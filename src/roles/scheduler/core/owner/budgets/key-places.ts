/**
 * Gives a run the place of its key and its tenant's budget together. Only the owner has this state.
 *
 * While the run waits for the budget, it yields its permit (see tenant-lines.ts). If the key is full when the budget
 * has room, the run has *missed*: it returns to its gate, and leaves the budget to other runs.
 *
 * If both are always busy, it could miss for ever. So from its second miss on, it *reserves* a permit. Its value line
 * is held meanwhile, and so keeps its turn at the budget (see turn-line.ts). A reservation delays only the run's own
 * tenant, and for no longer than the time since the first miss.
 */

import { taskd } from '../../../../../net/wire/generated/messages.js';
import { labelsOf, type ValueLine } from '../../tables/apps/value-lines.js';
import type { TenantLine } from '../../tables/gates/tenant-lines.js';
import { Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { NamedTimers } from '../timers/timer-sets.js';
import type { Timers } from '../timers/timers.js';

type State = Tables<'runs' | 'queues' | 'gates' | 'logClock'>;

export class KeyPlaces {
  readonly #state: State;
  readonly #decisions: Decisions;
  /** By row: when the run first missed. */
  readonly #missedMs = new Map<number, number>();
  /** The row whose reservation holds each value line. */
  readonly #reservations = new Map<ValueLine, number>();
  readonly #reservationEnds: NamedTimers<number, number>;
  /** The ids of the runs for `blocked`. */
  readonly #blocked = new Set<number>();

  constructor(state: State, timers: Timers, decisions: Decisions) {
    this.#state = state;
    this.#decisions = decisions;
    this.#reservationEnds = timers.named();
  }

  /** Call this if a budget holds a queued run that has no value line: a suspect, or a run that is set aside. */
  blocked(row: number): void {
    const { runs, queues } = this.#state;
    if (labelsOf(queues.of(row)).length > 0) this.#blocked.add(runs.id.get(row));
  }

  /** Call this when the run's budgets allow its lease. If it returns false, another run is next in its queue. */
  mayLease(row: number): boolean {
    const { gates, queues, logClock } = this.#state;
    const line = gates.tenants.of(row);
    if (line === undefined) return gates.mayLease(row);
    if (gates.retake(row)) return true;
    const missedMs = this.#missedMs.get(row);
    if (missedMs === undefined) this.#missedMs.set(row, logClock.elapsedMs);
    if (missedMs === undefined || line.reservation !== undefined || queues.values.of(row) === undefined)
      gates.returnYielded(row);
    else this.#reserve(line, row, logClock.elapsedMs - missedMs);
    return false;
  }

  /** The run whose reservation holds this run's value line. */
  reserver(row: number): number | undefined {
    const value = this.#state.queues.values.of(row);
    return value && this.#reservations.get(value);
  }

  /** Call this when the run is leased or has ended. */
  forget(row: number): void {
    if (this.#missedMs.size > 0) this.#missedMs.delete(row);
  }

  /** Call this before the leases of a round. */
  endOldReservations(): void {
    for (let row: number | undefined; (row = this.#reservationEnds.takeDue());) {
      this.#endReservation(row);
      if (this.#isQueued(row)) this.#state.gates.returnYielded(row);
      if (!this.#decisions.countSkip()) return;
    }
  }

  /** Call this after the leases of a round. */
  yieldPermits(): void {
    const { runs, queues } = this.#state;
    if (this.#blocked.size + queues.values.toYield.size === 0) return;
    for (const run of this.#blocked) {
      const row = runs.find(run);
      if (row !== 0 && this.#isQueued(row)) this.#yield(row);
    }
    this.#blocked.clear();
    for (const value of queues.values.toYield) {
      for (const row of value.permitted!) {
        if (value.holds === 0) break;
        if (!this.#decisions.countSkip()) return;
        value.permitted!.delete(row);
        this.#yield(row);
      }
      queues.values.toYield.delete(value);
    }
  }

  giveBack(): void {
    for (const row of this.#reservations.values()) this.#endReservation(row);
  }

  #yield(row: number): void {
    if (this.#state.gates.yieldPermit(row)) this.#decisions.leaveWork();
  }

  #isQueued(row: number): boolean {
    const { runs } = this.#state;
    return runs.state.get(row) === taskd.RunState.READY && !runs.hasPlace(row, Place.TAKEN | Place.AT_GATE);
  }

  #reserve(line: TenantLine, row: number, forMs: number): void {
    const { runs, queues, gates, logClock } = this.#state;
    const [queue, value] = [queues.of(row), queues.values.of(row)!];
    queue.holdValue(runs, value);
    this.#reservations.set(value, row);
    this.#reservationEnds.set(row, row, logClock.elapsedMs + forMs);
    const end = (): void => {
      this.#reservationEnds.cancel(row);
      this.#reservations.delete(value);
      queue.releaseValue(runs, value);
    };
    gates.tenants.setReservation(line, { row, end });
    gates.wake(line.gate.name);
  }

  #endReservation(row: number): void {
    const { tenants } = this.#state.gates;
    tenants.setReservation(tenants.of(row)!, undefined);
  }
}
