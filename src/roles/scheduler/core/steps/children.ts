import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Tables } from '../shard-state.js';
import type { ReadonlyJournal } from './journal.js';
import type { StepMachine } from './step-machine.js';
import type { WindDownMachine } from './wind-down-machine.js';
import type { Holder } from './wind-downs.js';

/** Cancels the run with this id, as `RunMachine.cancelled` does. */
type CancelRun = (run: number, offset: number, appendMs: number) => void;

type State = Tables<'runs' | 'journals' | 'recencies' | 'calls' | 'windDowns' | 'hasResumptions'>;

/**
 * Passes a child's end on to its caller, and a caller's end on to its children.
 *
 * A cancelled caller must not undo while its children work. A local child is *at work* until the lease that the cancel
 * found has ended, and none of its own children is at work. Its compensation doesn't count, as it may never get a worker.
 * The runs behind the caller do wait for that: see wind-downs.ts.
 */
export class Children {
  readonly #state: State;
  readonly #steps: StepMachine;
  readonly #windDowns: WindDownMachine;
  readonly #cancelRun: CancelRun;

  constructor(state: State, steps: StepMachine, windDowns: WindDownMachine, cancelRun: CancelRun) {
    this.#state = state;
    this.#steps = steps;
    this.#windDowns = windDowns;
    this.#cancelRun = cancelRun;
  }

  /**
   * Call this when any run has ended. If it is a child, its call is closed for good: only a new call can adopt the
   * child's replay. A dead letter's children go on, because its replay may still use their outcomes.
   */
  runEnded(row: number, cause: number, appendMs: number): void {
    const { runs, calls, journals } = this.#state;
    const journal = journals.edit(row);
    if (journal !== undefined) {
      if (journal.heldCaller !== null) this.#passLateResult(row, journal.heldCaller, cause, appendMs);
      journal.stoppingChildren = 0;
      this.stopped(row, appendMs);
    }
    this.#windDowns.runEnded(row);
    if (calls.open.size + calls.liveGuests.size === 0) return;
    const id = runs.id.get(row);
    const state = runs.state.get(row);
    const guest = calls.liveGuests.get(id);
    if (guest !== undefined) calls.endGuest(guest, state, cause);
    const call = calls.removeCall(id);
    if (call !== undefined) {
      if (!this.#state.windDowns.isOver(id)) this.#windDowns.leftBehind(call);
      // The record that cancels a child may look like a success, or be about another run. So the entry names the CALL.
      const at = state === taskd.RunState.CANCELLED ? id : cause;
      const hasFailed = state !== taskd.RunState.CANCELLED && state !== taskd.RunState.SUCCEEDED;
      this.#steps.closeCall(call.run, { at, closes: id, appendMs }, hasFailed);
    }
    if (!runs.isDeadLetter(row)) this.cancelOpen(journal, cause, appendMs);
  }

  /**
   * Cancels the children of the journal's open calls. `offset` is the record that causes this. The calls' waits stay
   * open, and the children's ends won't close them: the worker does, with the failure of a cancel.
   */
  cancelOpen(journal: ReadonlyJournal | undefined, offset: number, appendMs: number): void {
    for (const { id } of this.#windDowns.beginOpen(journal)) this.cancel(id, offset, appendMs);
  }

  /**
   * Call this before a submitted run begins to wait. Cancels the work of the strays that it replaces (see recencies.ts),
   * and makes it wait for the end of that work.
   */
  cancelStrays(row: number, appendMs: number): void {
    const { runs, calls, recencies, journals, windDowns } = this.#state;
    const offset = runs.id.get(row);
    for (const [run, caller] of recencies.straysBefore(row)) {
      const earlier = { caller, places: windDowns.holderOf(row).places };
      const stray = runs.find(run);
      // A replay that a call has adopted is cancelled with that call.
      if (stray === 0 || calls.liveGuests.has(run)) continue;
      if (runs.isLive(stray)) {
        windDowns.beginLocal(run, earlier);
        this.#cancelRun(run, offset, appendMs);
      } else if (runs.isDeadLetter(stray)) {
        for (const id of journals.edit(stray)?.waits?.keys() ?? []) {
          if (!calls.open.has(id)) continue;
          this.cancel(id, offset, appendMs, earlier);
          // The dead letter can still be replayed if the newer run is cancelled, and must not wait for this child then.
          this.#steps.add(stray, { at: id, closes: id, appendMs });
        }
      }
    }
  }

  /** Like `cancelOpen`, for the wait with this id. Does nothing unless it is an open call. */
  cancel(id: number, offset: number, appendMs: number, earlier?: Holder): void {
    const { runs, calls, journals, hasResumptions } = this.#state;
    const call = calls.removeCall(id);
    if (call === undefined) return;
    this.#windDowns.begin([call], earlier);
    // The owner of a remote child's shard sees that the call is gone.
    if (call.shard >= 0) return;
    this.#cancelRun(call.child, offset, appendMs);
    const caller = runs.find(call.run);
    const child = runs.find(call.child);
    if (!hasResumptions || !this.#isAtWork(child) || !runs.isLive(caller) || !runs.isCancelled(caller)) return;
    journals.ensure(child).heldCaller = call.run;
    journals.ensure(caller).stoppingChildren++;
  }

  /** Call this when a cancelled run may have stopped working. If it was the last child to do so, its caller compensates. */
  stopped(row: number, appendMs: number): void {
    const { runs, journals } = this.#state;
    const journal = journals.edit(row);
    if (journal?.heldCaller == null || this.#isAtWork(row)) return;
    const caller = runs.find(journal.heldCaller);
    journal.heldCaller = null;
    if (caller === 0 || !runs.isLive(caller)) return;
    journals.ensure(caller).stoppingChildren--;
    this.#steps.wake(caller, appendMs);
    this.stopped(caller, appendMs);
  }

  /** A child that has succeeded in spite of the cancel undoes nothing, so its caller must get the result, and undo it. */
  #passLateResult(row: number, callerId: number, cause: number, appendMs: number): void {
    const { runs, journals } = this.#state;
    const [id, caller] = [runs.id.get(row), runs.find(callerId)];
    if (runs.state.get(row) !== taskd.RunState.SUCCEEDED || caller === 0 || !runs.isLive(caller)) return;
    if (journals.of(caller)?.waits?.get(id) !== undefined) this.#steps.add(caller, { at: cause, closes: id, appendMs });
  }

  #isAtWork(row: number): boolean {
    const { runs, journals } = this.#state;
    return runs.isCancelledByCaller(row) || (journals.of(row)?.stoppingChildren ?? 0) > 0;
  }
}
