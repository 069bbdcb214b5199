import { replayRulesCancels, replayRulesOutcomes, replayRulesUndo } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { cancelledError, overdueError } from '../../derived/end-texts.js';
import { endState, nextStop, type Position, type RunStop, type StopEvent } from '../../derived/run-stop.js';
import { stopOf } from '../../derived/stored-stop.js';
import { Flag, Place, Trait } from '../../tables/runs/run-table.js';
import { StopFact } from '../../tables/runs/stop-facts.js';
import type { ShardState } from '../../tables/shard-state.js';
import { limitsOf } from '../../tables/tasks/applied-limits.js';
import type { Children } from '../steps/children.js';
import type { StepMachine } from '../steps/step-machine.js';
import { storeStop } from '../steps/stop-writer.js';
import { newUndoing, type UndoCause } from '../steps/undoing.js';
import type { WindDownMachine } from '../steps/wind-down-machine.js';
import type { RunWaiting } from '../waiting/run-waiting.js';
import { isForcedCancel } from './earlier-rules.js';
import type { Ending } from './left-work.js';
import type { RunEnds } from './run-ends.js';
import type { RunLeases } from './run-leases.js';

const { RunState } = taskd;

interface Parts {
  readonly waiting: RunWaiting;
  readonly steps: StepMachine;
  readonly children: Children;
  readonly windDowns: WindDownMachine;
  readonly leases: RunLeases;
  readonly ends: RunEnds;
}

/** Gives run-stop.ts the events that stop a run, and carries out the effects that it returns. */
export class StopMachine {
  readonly #state: ShardState;
  readonly #waiting: RunWaiting;
  readonly #steps: StepMachine;
  readonly #children: Children;
  readonly #windDowns: WindDownMachine;
  readonly #leases: RunLeases;
  readonly #ends: RunEnds;

  constructor(state: ShardState, parts: Parts) {
    this.#state = state;
    this.#waiting = parts.waiting;
    this.#steps = parts.steps;
    this.#children = parts.children;
    this.#windDowns = parts.windDowns;
    this.#leases = parts.leases;
    this.#ends = parts.ends;
  }

  /** RunCancel. */
  cancelledByClient(message: taskd.RunCancel, offset: number, appendMs: number): boolean {
    const { run } = message;
    const row = this.#state.runs.find(run);
    if (row === 0 || !this.#state.runs.isLive(row)) return false;
    if (message.onlyUnstarted && message.phase?.mayExecute && this.#state.rules >= replayRulesOutcomes) {
      // Only the worker knows whether a prefetched run has started.
      this.#leases.withdraw(row);
      return true;
    }
    if (!isForcedCancel(this.#state, row, message)) {
      const { isByOthers } = stopOf(this.#state, row);
      return this.#apply(row, "a client's cancel", offset, appendMs) || isByOthers;
    }
    for (const part of this.#unfinishedParts(row)) this.forced(part, offset, appendMs);
    this.forced(run, offset, appendMs);
    this.#windDowns.giveUp(run);
    return true;
  }

  /** `RunCancel.free_key`. Another cancel may have ended the run just before. */
  freeKeys(run: number): boolean {
    const { runs, relations, rules } = this.#state;
    const row = runs.find(run);
    if (rules < replayRulesCancels || row === 0) return false;
    if (!runs.isLive(row) && runs.state.get(row) !== RunState.CANCELLED) return false;
    relations.keys.free(row, run);
    return true;
  }

  /** Call this when the lease of a run with `Trait.WITHDRAWN` has come back. */
  withdrawn(row: number, offset: number, appendMs: number): void {
    this.#apply(row, "a client's cancel", offset, appendMs);
  }

  /** A cancel by the run's caller, its parent or a newer run. Returns false if it changes nothing. */
  cancelled(run: number, offset: number, appendMs: number): boolean {
    return this.#apply(this.#state.runs.find(run), 'cancel', offset, appendMs);
  }

  /** Like `cancelled`, but the run undoes nothing more. */
  forced(run: number, offset: number, appendMs: number): void {
    this.#apply(this.#state.runs.find(run), this.#state.hasSteps ? 'force' : 'cancel', offset, appendMs);
  }

  /** Cancels a run of a deleted job if the run is waiting. A suspended run goes on, like one that executes. */
  cancelWaiting(id: number, offset: number, appendMs: number): void {
    const { runs, journals } = this.#state;
    const row = runs.find(id);
    if (row !== 0 && runs.isWaiting(row) && !journals.isResumed(row)) this.cancelled(id, offset, appendMs);
  }

  /** RunOverdue. */
  overdue({ run, untilMs }: taskd.RunOverdue, offset: number, appendMs: number): boolean {
    const { runs, finishDeadlines } = this.#state;
    const row = runs.find(run);
    if (finishDeadlines.of(row)?.untilMs !== untilMs) return false;
    finishDeadlines.remove(row);
    return this.#apply(row, 'deadline', offset, appendMs);
  }

  /** CompensationExpired: void if a suspension has stopped the limit since the owner decided. */
  compensationExpired(run: number, offset: number, appendMs: number): boolean {
    const row = this.#state.runs.find(run);
    if (this.#state.journals.of(row)?.isLimitStopped) return false;
    return this.#apply(row, 'undoing expired', offset, appendMs);
  }

  /** Call this after the lease of a cancelled run has ended. Its steps count even if they were stored after the cancel. */
  attemptStopped(row: number, offset: number, appendMs: number, how: Ending): void {
    this.#apply(row, 'attempt stopped', offset, appendMs, how);
  }

  /** Call this for a run that has failed for good and `needsUndoing`, after its lease has ended, if it had one. */
  failed(row: number, offset: number, appendMs: number, cause: UndoCause): void {
    this.#apply(row, 'failure', offset, appendMs, undefined, cause);
  }

  /** Every change of a live run's stop passes here. Returns false if the event does nothing to the run itself. */
  #apply(row: number, event: StopEvent, offset: number, appendMs: number, how?: Ending, cause?: UndoCause): boolean {
    const { runs, journals, observer } = this.#state;
    if (row === 0 || !runs.isLive(row)) return false;
    const hasSteps = journals.hasEntries(row) || journals.facts.restarts(row) > 0;
    const { stop, effect } = nextStop(stopOf(this.#state, row), event, { position: this.#positionOf(row), hasSteps });
    storeStop(this.#state, row, stop);
    switch (effect) {
      case 'nothing':
        return false;
      case 'interrupt':
      case 'interrupt with children':
        if (runs.state.get(row) === RunState.RUNNING) this.#leases.interrupt(row);
        else this.#leases.forgetTimeout(row);
        if (effect !== 'interrupt') this.#children.cancelOpen(journals.of(row), offset, appendMs);
        return true;
      case 'interrupt again':
        observer?.leases.cancelling(row, { isAgain: true });
        return true;
      case 'hurry':
        observer?.leases.cancelling(row);
        return true;
      case 'hurry parts':
        for (const part of [...this.#unfinishedParts(row)]) this.#apply(runs.find(part), 'hurry', offset, appendMs);
        return false;
      case 'stop parts':
        this.#stopParts(row, stop.cause === 'deadline' ? 'deadline' : 'cancel', offset, appendMs);
        return true;
      case 'undo':
        if (runs.isWaiting(row)) this.#compensateWaiting(row, stop, offset, appendMs, cause);
        else this.#compensateAfterLease(row, stop, offset, appendMs, cause);
        return true;
      case 'end':
      case 'give up':
        if (runs.isWaiting(row)) this.#waiting.stopWaiting(row);
        if (effect === 'end') this.#ends.end(row, endState(stop), offset, appendMs, how);
        else this.#ends.end(row, RunState.DEAD, offset, appendMs);
        return true;
    }
  }

  #positionOf(row: number): Position {
    const { runs, relations } = this.#state;
    const group = runs.hasTrait(row, Trait.PARENT) ? relations.groups.get(row) : undefined;
    if (group !== undefined) return group.isCancelled ? 'parts are stopping' : 'parts';
    return runs.isWaiting(row) ? 'waiting' : 'leased';
  }

  /** The parent ends only after all its parts. Until then, it still blocks the runs of its job (see job-turns.ts). */
  #stopParts(row: number, event: StopEvent, offset: number, appendMs: number): void {
    const { runs, relations } = this.#state;
    relations.groups.get(row)!.isCancelled = true;
    relations.undecided.add(row);
    for (const part of this.#unfinishedParts(row)) {
      this.#apply(runs.find(part), event, offset, appendMs);
      if (relations.callers.has(row)) this.#children.partCancelled(row, part);
    }
  }

  /** `cause` is absent for a cancel. */
  #beginCompensating(row: number, stop: RunStop, offset: number, cause: UndoCause | undefined): void {
    const { runs, journals, stopFacts } = this.#state;
    const isOverdue = stop.cause === 'deadline';
    if (!isOverdue && !journals.hasMarks(row)) return;
    if (journals.hasMarks(row)) stopFacts.add(row, StopFact.UNDOES);
    const error = isOverdue ? overdueError(runs.policyOf(row)) : cancelledError;
    const journal = journals.ensure(row);
    journal.undoing = newUndoing(journal, cause ?? { state: endState(stop), error }, offset);
    if (cause !== undefined) runs.cause.set(row, offset);
  }

  /** Ends the run's wait for its steps or its next try. If it is queued behind other runs, it keeps its place there. */
  #compensateWaiting(row: number, stop: RunStop, offset: number, appendMs: number, cause?: UndoCause): void {
    const { runs, journals } = this.#state;
    this.#beginCompensating(row, stop, offset, cause);
    runs.due.set(row, Math.min(runs.due.get(row), appendMs));
    if (this.#undoesBetweenAttempts(row)) {
      const isTaken = runs.hasPlace(row, Place.TAKEN);
      if (!isTaken) this.#waiting.stopWaiting(row);
      this.resumeForUndoing(row);
      if (!isTaken) this.#waiting.startSoon(row, runs.due.get(row));
    } else if (journals.isSuspended(row) || this.#steps.awaitsBudgets(row)) this.#steps.wake(row, appendMs);
    else if (runs.state.get(row) !== RunState.READY && !runs.hasFlag(row, Flag.PARKED)) {
      this.#waiting.stopWaiting(row);
      this.#waiting.due(row);
    }
    this.#children.cancelOpen(journals.of(row), offset, appendMs);
    if (runs.isWaiting(row)) this.#awaitChildren(row, journals.isResumed(row));
  }

  /**
   * True if a run with marks is between two attempts, and can undo at once. Such a run has released its job's turn and its
   * concurrency permit. If it needs either, it must get them again, as for a retry.
   */
  #undoesBetweenAttempts(row: number): boolean {
    const { runs, journals } = this.#state;
    if (!journals.hasMarks(row) || journals.isResumed(row) || runs.attempts.get(row) === 0) return false;
    return runs.job.get(row) === 0 && limitsOf(this.#state, row).concurrency === 0;
  }

  #compensateAfterLease(row: number, stop: RunStop, offset: number, appendMs: number, cause?: UndoCause): void {
    const hasBegun = this.#state.runs.lease.get(row) >= 0 || this.#state.journals.isResumed(row);
    if (hasBegun) this.#steps.attemptRests(row);
    if (hasBegun && this.#state.journals.hasMarks(row)) this.resumeForUndoing(row);
    this.#beginCompensating(row, stop, offset, cause);
    this.#waiting.startSoon(row, appendMs);
    this.#children.cancelOpen(this.#state.journals.of(row), offset, appendMs);
    this.#awaitChildren(row, hasBegun);
    this.#children.stopped(row, appendMs);
  }

  /** Undoing is no new start, so the run pays no rate again, and keeps its places. */
  resumeForUndoing(row: number): void {
    this.#state.journals.ensure(row).isResumed = true;
    this.#state.gates.rest(row);
  }

  /** Keeps a cancelled run back if any of its children is still at work. Between two leases of an attempt, it is suspended. */
  #awaitChildren(row: number, isInAttempt: boolean): void {
    const { runs, journals, rules } = this.#state;
    if (!journals.hasStoppingChildren(row)) return;
    if (!isInAttempt) {
      if (rules >= replayRulesUndo && runs.state.get(row) === RunState.READY) this.#waiting.reconsider(row);
      return;
    }
    const journal = journals.ensure(row);
    this.#waiting.stopWaiting(row);
    if (!journal.isResumed) this.#state.gates.rest(row);
    journal.isResumed = journal.isSuspended = true;
    this.#waiting.setState(row, RunState.SCHEDULED);
  }

  /** Yields their ids, if the run is a parent that waits for its parts. */
  *#unfinishedParts(row: number): Generator<number> {
    const { runs, relations } = this.#state;
    const parts = runs.hasTrait(row, Trait.PARENT) ? relations.groups.get(row)?.parts : undefined;
    for (const part of parts ?? []) if (part !== undefined && part.run >= 0 && part.state === 0) yield part.run;
  }
}
