import {
  replayRulesDetached,
  replayRulesFirst,
  replayRulesGateway,
  replayRulesTasks,
} from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { type LeasedFields, newLeasedFields, readLeased } from '../../formats/hot-records.js';
import { awaitsEndOfChildren } from '../../tables/journals/kept-rules.js';
import { retryBytesMax } from '../../tables/runs/retry-policy.js';
import { Flag, Place, Trait } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { StepMachine } from '../steps/step-machine.js';
import type { RunWaiting } from '../waiting/run-waiting.js';

const { RunState } = taskd;

interface Parts {
  readonly waiting: RunWaiting;
  readonly steps: StepMachine;
}

/** Begins and ends the leases of runs. What becomes of a run afterwards is up to the caller. */
export class RunLeases {
  readonly #state: ShardState;
  readonly #waiting: RunWaiting;
  readonly #steps: StepMachine;
  readonly #leased: LeasedFields = newLeasedFields();

  constructor(state: ShardState, parts: Parts) {
    this.#state = state;
    this.#waiting = parts.waiting;
    this.#steps = parts.steps;
  }

  /** Asks the worker to return the run's lease, unless it has started the run. */
  withdraw(row: number): void {
    this.#state.runs.setTrait(row, Trait.WITHDRAWN, true);
    this.#state.observer?.leases.withdrawn(row);
  }

  /** Reads a RunLeased. Returns undefined if it is malformed. The next call overwrites the result. */
  readLeased(value: Uint8Array): LeasedFields | undefined {
    return readLeased(value, this.#leased) ? this.#leased : undefined;
  }

  /**
   * RunLeased: takes effect only if the run is waiting. The record's `attempt` must be the number of the run's next
   * attempt, and its `lost` must equal the number of leases that the run has lost.
   */
  leased(value: Uint8Array, fields: LeasedFields, offset: number, appendMs: number): boolean {
    const { runs, workers, rules } = this.#state;
    const row = runs.find(fields.run);
    if (
      row === 0 ||
      !runs.isWaiting(row) ||
      runs.attempts.get(row) + 1 !== fields.attempt ||
      runs.lost.get(row) !== fields.lost ||
      runs.hasFlag(row, rules === replayRulesFirst ? Flag.INVALID | Flag.PARKED : Flag.INVALID) ||
      runs.hasTrait(row, Trait.PARENT) ||
      this.#awaitsChildren(row)
    ) {
      return false;
    }
    this.#waiting.proceed(row);
    if (fields.retry.end > 0 && rules >= replayRulesTasks) this.#takeSettings(row, value, fields);
    const worker = workers.intern(value, fields.workerId.start, fields.workerId.end, fields.incarnation);
    if (runs.worker.get(row) !== 0) workers.release(runs.worker.get(row));
    runs.worker.set(row, worker);
    runs.lease.set(row, offset);
    runs.failure.set(row, 0);
    runs.clearTrait(row, Trait.WITHDRAWN);
    this.#state.outputs.leased(row);
    runs.started.set(row, appendMs);
    if (fields.guarded) runs.setFlag(row, Flag.UNBEGUN);
    if (runs.compensates(row)) this.#state.compensations.leased(row, appendMs);
    this.#state.leasesTotal++;
    this.#waiting.setState(row, RunState.RUNNING);
    workers.at(worker).unclaimed.push(runs, row);
    this.#state.gates.countLease(row, appendMs);
    this.#state.budgets.leased(row, appendMs);
    return true;
  }

  #awaitsChildren(row: number): boolean {
    const { journals } = this.#state;
    return journals.hasStoppingChildren(row) && (journals.isSuspended(row) || awaitsEndOfChildren(this.#state, row));
  }

  #takeSettings(row: number, value: Uint8Array, { retry, timeoutMs }: LeasedFields): void {
    const { runs, specs } = this.#state;
    if (retry.end - retry.start > retryBytesMax(this.#state.rules)) return;
    const spec = specs.intern(value, retry.start, retry.end, timeoutMs);
    const isValid = specs.at(spec).problem === '';
    specs.release(isValid ? runs.spec.get(row) : spec);
    if (isValid) runs.spec.set(row, spec);
  }

  /** LeaseBegun: the worker may call the processor. From now on, the attempt counts as started. */
  begun(message: taskd.LeaseBegun, appendMs: number): boolean {
    const { runs, notes, rules, observer } = this.#state;
    const row = this.rowOf(message.run, message.token);
    if (row === 0 || runs.state.get(row) !== RunState.RUNNING || !runs.hasFlag(row, Flag.UNBEGUN)) return false;
    runs.clearFlag(row, Flag.UNBEGUN);
    if (message.adopter !== 0 && rules >= replayRulesGateway) notes.add(row, message, appendMs);
    runs.watches.touch(row);
    observer?.leases.begun(row);
    return true;
  }

  /** Returns 0 unless the run has this lease. */
  rowOf(run: number, token: number): number {
    const { runs } = this.#state;
    const row = runs.find(run);
    return row !== 0 && runs.isLeased(row) && runs.lease.get(row) === token ? row : 0;
  }

  /** For a worker that reports a timeout which the server has not seen. */
  noteTimeout(row: number): void {
    this.#state.runs.setFlag(row, Flag.TIMED_OUT);
  }

  forgetTimeout(row: number): void {
    this.#state.runs.clearFlag(row, Flag.TIMED_OUT);
  }

  /** Tells the worker to stop the attempt. */
  interrupt(row: number): void {
    this.#waiting.setState(row, RunState.CANCELLING);
    this.#state.observer?.leases.cancelling(row);
  }

  /**
   * AttemptTimedOut: the worker must stop the attempt. The lease stays valid until the worker reports the end of the
   * attempt, or until the lease is lost.
   */
  timedOut(run: number, token: number): boolean {
    const { runs } = this.#state;
    const row = this.rowOf(run, token);
    if (row === 0 || runs.state.get(row) !== RunState.RUNNING) return false;
    runs.setFlag(row, Flag.TIMED_OUT);
    this.interrupt(row);
    return true;
  }

  /** Puts a run that was handed back where it was before its lease. */
  requeue(row: number): void {
    const { runs, queues, gates } = this.#state;
    this.#waiting.startSoon(row, runs.due.get(row));
    const queue = queues.of(row);
    this.#state.observer?.dispatcher.handedBack(row);
    if (runs.state.get(row) !== RunState.READY) return;
    gates.handedBack(row);
    if (!runs.hasPlace(row, Place.AT_GATE)) queue.handedBack(runs, row);
  }

  /**
   * True if the run's lease is allowed to become detached (see detached-leases.ts). The run must have a timeout,
   * because a detached lease without one might never end.
   */
  mayDetach(row: number): boolean {
    const { runs, specs, rules } = this.#state;
    return rules >= replayRulesDetached && specs.at(runs.spec.get(row)).timeoutMs > 0;
  }

  /** Detaches the lease from its worker. Returns false if it is detached already, because of an earlier report. */
  detach(row: number): boolean {
    if (this.#state.detached.has(row)) return false;
    this.#releaseHolder(row);
    this.#state.detached.add(row);
    this.#state.observer?.leases.detached(row);
    this.#state.queues.of(row).tally.detached++;
    return true;
  }

  #releaseHolder(row: number): void {
    const { runs, workers, detached, observer } = this.#state;
    const wasClaimed = observer?.leases.released(row);
    this.#state.notes.remove(row);
    if (detached.has(row)) {
      detached.remove(row);
      this.#state.queues.of(row).tally.detached--;
    } else if (!wasClaimed) workers.at(runs.worker.get(row)).unclaimed.remove(runs, row);
    runs.clearFlag(row, Flag.UNBEGUN);
  }

  /** Like `end`, and gives back what the lease has taken from rates. */
  endUnstarted(row: number): void {
    this.end(row, true);
    this.#state.gates.refund(row);
  }

  end(row: number, isUnstarted = false): void {
    this.#releaseHolder(row);
    this.#state.outputs.leaseEnded(row);
    this.#state.budgets.leaseEnded(row, isUnstarted);
    const journal = this.#state.journals.edit(row);
    if (journal !== undefined) {
      this.#steps.leaseEnded(row, journal);
      // The next lease can pay for the step instead, unless the run has got other work.
      const isAsBefore = isUnstarted && this.#state.runs.state.get(row) === RunState.RUNNING;
      if (!isAsBefore || journal.awaitedStep === undefined) this.#steps.stopAwaitingBudgets(row);
    }
    this.#state.gates.leaseEnded(row);
    if (this.#state.runs.policy.get(row) !== 0) this.#state.observer?.lateStarts.leaseEnded(row);
  }
}
