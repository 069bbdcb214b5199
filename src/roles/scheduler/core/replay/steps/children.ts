import type { ChildEnd } from '../../../../../model/marks.js';
import { replayRulesUndo } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { isLate } from '../../derived/run-stop.js';
import { stopOf } from '../../derived/stored-stop.js';
import type { ReadonlyJournal } from '../../tables/journals/journal.js';
import { awaitsEndOfChildren } from '../../tables/journals/kept-rules.js';
import type { Call } from '../../tables/relations/calls.js';
import type { Holder, WindDown } from '../../tables/relations/wind-downs.js';
import { Place, Trait } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { RunWaiting } from '../waiting/run-waiting.js';
import { noteChildEnd } from './child-work.js';
import type { StepMachine } from './step-machine.js';
import { storeStop } from './stop-writer.js';
import type { WindDownMachine } from './wind-down-machine.js';

/** Cancels the run with this id, as `StopMachine.cancelled` does. */
type CancelRun = (run: number, offset: number, appendMs: number) => void;

type State = Tables<
  | 'runs'
  | 'journals'
  | 'recencies'
  | 'calls'
  | 'windDowns'
  | 'stopFacts'
  | 'compensations'
  | 'hasResumptions'
  | 'rules'
  | 'appendMs'
>;

/**
 * Passes a child's end on to its caller, and a caller's end on to its children.
 *
 * A cancelled caller is the *waiter* of its calls' wind-downs (see wind-downs.ts). It undoes only after its children have
 * undone their own steps, because those began later than its own, and because it answers for what they leave.
 *
 * If `awaitsEndOfChildren` is false, the caller waits only while its children are *at work*. A child is at work until the
 * lease that it had at the cancel has ended, and none of its own children or parts is at work.
 */
export class Children {
  readonly #state: State;
  readonly #steps: StepMachine;
  readonly #windDowns: WindDownMachine;
  readonly #waiting: RunWaiting;
  readonly #cancelRun: CancelRun;

  constructor(state: State, steps: StepMachine, windDowns: WindDownMachine, waiting: RunWaiting, cancelRun: CancelRun) {
    this.#waiting = waiting;
    this.#state = state;
    this.#steps = steps;
    this.#windDowns = windDowns;
    this.#cancelRun = cancelRun;
  }

  /**
   * Call this when any run has ended. If it is a child, its call is closed for good: only a new call can adopt the
   * child's replay. A dead letter's children go on, because its replay may still use their outcomes.
   */
  runEnded(row: number, cause: number, appendMs: number, end: ChildEnd): void {
    const { runs, calls, journals, windDowns } = this.#state;
    const journal = journals.edit(row);
    if (journal !== undefined) {
      const id = runs.id.get(row);
      const caller = journal.heldCaller ?? windDowns.byId.get(id)?.waiter;
      if (caller !== undefined) this.#passLateEnd(row, caller, cause, appendMs, end);
      if (calls.guests.size > 0) calls.endedLate(id, runs.state.get(row), cause, end);
      journal.stoppingChildren = 0;
      this.stopped(row, appendMs);
    }
    this.#windDowns.runEnded(row);
    if (calls.open.size + calls.liveGuests.size === 0) return;
    const id = runs.id.get(row);
    const state = runs.state.get(row);
    const guest = calls.liveGuests.get(id);
    if (guest !== undefined) calls.endGuest(guest, state, cause, end);
    const call = calls.removeCall(id);
    if (call !== undefined) {
      if (!this.#state.windDowns.isOver(id)) this.#windDowns.leftBehind(call);
      // The record that cancels a child may be a report of success, or concern another run. So the entry points to the CALL.
      const cancelAt = state === taskd.RunState.SUCCEEDED ? undefined : call.cancelAt;
      const at = cancelAt ?? (state === taskd.RunState.CANCELLED ? id : cause);
      const hasFailed =
        cancelAt === undefined && state !== taskd.RunState.CANCELLED && state !== taskd.RunState.SUCCEEDED;
      this.#steps.closeCall(call.run, { at, closes: id, appendMs }, hasFailed, end);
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
    const caller = runs.find(call.run);
    const windDown = this.#awaitedWindDown(call, caller);
    if (windDown !== undefined) {
      windDown.waiter = call.run;
      // Count one extra child until the cancel below returns. Otherwise a child that ends at once would wake the caller
      // before its other children are cancelled.
      journals.ensure(caller).stoppingChildren += 2;
    }
    if (call.shard < 0) this.#passLateness(caller, runs.find(call.child));
    // A remote child is cancelled by the owner of its shard, which sees that the call is gone.
    if (call.shard < 0) this.#cancelRun(call.child, offset, appendMs);
    if (windDown !== undefined) journals.ensure(caller).stoppingChildren--;
    if (windDown !== undefined || call.shard >= 0) return;
    const child = runs.find(call.child);
    if (!hasResumptions || !this.#isAtWork(child) || !runs.isLive(caller) || !runs.isCancelled(caller)) return;
    journals.ensure(child).heldCaller = call.run;
    journals.ensure(caller).stoppingChildren++;
  }

  #passLateness(caller: number, child: number): void {
    const state = this.#state;
    if (child !== 0 && isLate(stopOf(state, caller)))
      storeStop(state, child, { ...stopOf(state, child), isHurried: true });
  }

  /** Returns the wind-down of a call that is being cancelled, if its caller must wait for that. */
  #awaitedWindDown({ id, shard }: Call, caller: number): WindDown | undefined {
    const { runs, windDowns, rules } = this.#state;
    if (rules < replayRulesUndo || !runs.isLive(caller) || !runs.isCancelled(caller)) return undefined;
    return shard >= 0 || awaitsEndOfChildren(this.#state, caller) ? windDowns.byId.get(id) : undefined;
  }

  /** Call this for each part that the cancel of a child has reached. The child is at work as long as one of them is. */
  partCancelled(parent: number, partId: number): void {
    const { runs, journals, rules } = this.#state;
    const part = runs.find(partId);
    if (rules < replayRulesUndo || part === 0 || !runs.isLive(part) || !this.#isAtWork(part)) return;
    journals.ensure(part).heldCaller = runs.id.get(parent);
    journals.ensure(parent).stoppingChildren++;
  }

  /** Lets the wind-down's waiter go on, if it has one. */
  release(windDown: WindDown, end?: ChildEnd): void {
    const { runs, appendMs } = this.#state;
    if (windDown.waiter === undefined) return;
    const caller = runs.find(windDown.waiter);
    windDown.waiter = undefined;
    if (caller === 0 || !runs.isLive(caller)) return;
    if (end !== undefined) noteChildEnd(this.#state, caller, windDown.id, end);
    this.#childStopped(caller, appendMs);
  }

  /** Call this when a cancelled run may have stopped working. If it was the last child to do so, its caller compensates. */
  stopped(row: number, appendMs: number): void {
    const { runs, journals, calls } = this.#state;
    const journal = journals.edit(row);
    if (journal === undefined || this.#isAtWork(row)) return;
    if (calls.guests.size > 0) calls.mayHaveStopped(runs.id.get(row));
    if (journal.heldCaller === null) return;
    const caller = runs.find(journal.heldCaller);
    journal.heldCaller = null;
    if (caller !== 0 && runs.isLive(caller)) this.#childStopped(caller, appendMs);
  }

  #childStopped(caller: number, appendMs: number): void {
    const { runs, journals, rules } = this.#state;
    const isLast = --journals.ensure(caller).stoppingChildren === 0;
    this.#steps.wake(caller, appendMs);
    const isHeld = runs.hasPlace(caller, Place.HELD) && !runs.hasTrait(caller, Trait.PARENT);
    if (isLast && isHeld && rules >= replayRulesUndo) this.#waiting.reconsider(caller);
    this.stopped(caller, appendMs);
  }

  /** A child that has succeeded in spite of the cancel undoes nothing, so its caller must get the result, and undo it. */
  #passLateEnd(row: number, callerId: number, cause: number, appendMs: number, end: ChildEnd): void {
    const { runs, journals } = this.#state;
    const [id, caller] = [runs.id.get(row), runs.find(callerId)];
    if (caller === 0 || !runs.isLive(caller) || journals.of(caller)?.waits?.get(id) === undefined) return;
    if (end.outcome === 'succeeded') this.#steps.closeCall(callerId, { at: cause, closes: id, appendMs }, false, end);
    else noteChildEnd(this.#state, caller, id, end);
  }

  #isAtWork(row: number): boolean {
    const { runs, journals } = this.#state;
    return runs.isCancelledByCaller(row) || (journals.of(row)?.stoppingChildren ?? 0) > 0;
  }
}
