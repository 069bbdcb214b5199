/**
 * The life of a run, as replay sees it.
 *
 * ```
 * SCHEDULED ─due─▶ READY ─RunLeased─▶ RUNNING ─RunReport: succeeded─▶ SUCCEEDED
 *     │              ▲                 │ │ │
 *     │ RunRefused   │ due             │ │ └─RunCancel, AttemptTimedOut─▶ CANCELLING (keeps the lease)
 *     ▼              │                 │ └─LeaseReturned, RunReport: its worker stops─▶ READY (no attempt used)
 *  REFUSED      RETRY_WAIT ◀──────────┤ failed with attempts remaining, LeaseLost (at most 5 times)
 *                                      └ failed or lost for the last time ─▶ DEAD ─RunReplay─▶ a new run
 *                                        timed out for the last time ─▶ TIMED_OUT ─RunReplay─▶ a new run
 * waiting ─RunCancel─▶ CANCELLED
 * waiting for a retry ─it has a debounced successor─▶ CANCELLED (see debounces.ts)
 * waiting, or leased but not begun ─RunExpired─▶ TIMED_OUT (see start-deadlines.ts)
 * waiting ─PartOrphaned─▶ READY for another worker, or DEAD
 * CANCELLING by RunCancel ─the lease ends─▶ CANCELLED, or SUCCEEDED if the attempt succeeded after all
 * unfinished ─RunErase─▶ as after a final cancel, but always CANCELLED (see erasure/eraser.ts)
 * with stored steps ─RunCancel─▶ READY instead of CANCELLED, to compensate (see steps/compensations.ts)
 * with marks ─fails for good─▶ READY instead of DEAD or TIMED_OUT, to undo its steps (see steps/undoing.ts)
 * unfinished ─RunOverdue─▶ as after a cancel, but TIMED_OUT (see finish-deadlines.ts)
 * CANCELLING by AttemptTimedOut: as from RUNNING, but LeaseLost counts as a failed attempt
 * RUNNING ─RunReport: suspended─▶ SCHEDULED ─an entry, or RunWoken─▶ READY (no attempt used; see steps/)
 * RUNNING ─RunReport: suspended, with an awaited step─▶ READY, for the step's budgets (no attempt used)
 * RUNNING ─RunReport: restarted─▶ READY, with an empty journal and no attempts used
 * RUNNING ─RunReport: arguments refused─▶ READY (no attempt used; see dispatch/refusals.ts)
 * RUNNING ─RunReport: throttled─▶ READY (no attempt used; see throttles.ts)
 * RUNNING ─RunReport: detached─▶ RUNNING, without a worker (see detached-leases.ts)
 * ```
 *
 * Replay treats SCHEDULED, READY and RETRY_WAIT as one state, "waiting", because the log doesn't say when a run became
 * due. Replay ignores a decision if the run no longer has the state or the lease that the decision assumes. A run never
 * leaves a final state.
 */

import { eachOf, type Sliced } from '../../../../base/sliced.js';
import { retryDelayMsMax } from '../../../../model/job-definition.js';
import type { ChildEnd } from '../../../../model/marks.js';
import {
  replayRulesBudgets,
  replayRulesDeclarations,
  replayRulesDetached,
  replayRulesFirst,
  replayRulesGateway,
  replayRulesLibraries,
  replayRulesMailbox,
  replayRulesPayments,
  replayRulesStops,
  replayRulesTasks,
  replayRulesTiming,
  replayRulesTogether,
  replayRulesUndo,
} from '../../../../model/replay-rules.js';
import { attemptsDefault, ladderDefaultMs } from '../../../../model/retry-defaults.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../storage/batch/record.js';
import { isAwaitable } from '../budgets/payment-rules.js';
import {
  type LeasedFields,
  newLeasedFields,
  newReportFields,
  noBytes,
  type ReportFields,
  readLeased,
  readReport,
} from '../hot-records.js';
import { JobChanges } from '../jobs/job-changes.js';
import type { JobTurns } from '../jobs/job-turns.js';
import { successOf } from '../jobs/successes.js';
import type { ShardState } from '../shard-state.js';
import { Children } from '../steps/children.js';
import { childrenOf } from '../steps/dead-letter-waits.js';
import type { Journal } from '../steps/journal.js';
import type { Submit } from '../steps/signals.js';
import { StepMachine } from '../steps/step-machine.js';
import {
  type Ending,
  errorsIn,
  hasUnknownOutcome,
  needsUndoing,
  newUndoing,
  noteIncompleteUndo,
  settleUndoing,
  stoppedState,
  type UndoCause,
  undoneState,
} from '../steps/undoing.js';
import { UnreadSignals } from '../steps/unread-signals.js';
import { WindDownMachine } from '../steps/wind-down-machine.js';
import { limitsOf } from '../tasks/applied-limits.js';
import { markUnprepared } from '../tasks/marks.js';
import { Debouncer } from './debouncer.js';
import { cancelledError, expiredError, lostError, overdueError, unstoppedError } from './end-texts.js';
import { beginDeadlines } from './finish-deadlines.js';
import type { Part } from './part-group.js';
import { lostDelayMs, lostMax, retryBytesMax, retryDelayMs, stopsMax } from './retry-policy.js';
import { Flag, Place, Trait } from './run-table.js';
import { RunWaiting } from './run-waiting.js';
import { StopFact } from './stop-facts.js';

const { RunState, Outcome } = taskd;

const byReport: Ending = { isReported: true };

export class RunMachine {
  readonly #state: ShardState;
  readonly waiting: RunWaiting;
  readonly changes: JobChanges;
  readonly steps: StepMachine;
  readonly debouncer: Debouncer;
  readonly children: Children;
  readonly windDowns: WindDownMachine;
  readonly #turns: JobTurns;
  readonly #unread: UnreadSignals;
  readonly #leased: LeasedFields = newLeasedFields();
  /** The last RunReport that was read. */
  readonly report: ReportFields = newReportFields();

  /** `submit` creates the run that an unread signal starts. */
  constructor(state: ShardState, submit: Submit) {
    this.#state = state;
    this.#unread = new UnreadSignals(state, submit);
    this.waiting = new RunWaiting(state);
    this.changes = new JobChanges(state, this.waiting);
    this.steps = new StepMachine(state, this.waiting);
    this.windDowns = new WindDownMachine(state, this.waiting, (windDown, end) => this.children.release(windDown, end));
    this.children = new Children(state, this.steps, this.windDowns, this.waiting, (run, offset, appendMs) =>
      this.cancelled(run, offset, appendMs),
    );
    this.#turns = this.waiting.turns;
    this.debouncer = new Debouncer(state, this.waiting, this.children, (run, offset, appendMs) =>
      this.cancelled(run, offset, appendMs),
    );
  }

  refused(run: number, offset: number, appendMs: number): boolean {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row === 0 || !runs.isWaiting(row)) return false;
    if (runs.hasFlag(row, Flag.INVALID)) {
      const { app } = this.#state.queues.of(row);
      app.refusals = { total: (app.refusals?.total ?? 0) + 1, run, causeAt: offset, appendMs };
    }
    this.waiting.stopWaiting(row);
    this.end(row, RunState.REFUSED, offset, appendMs);
    return true;
  }

  /** RunExpired: the run becomes a dead letter, because it is too late for its next attempt. */
  expired(message: taskd.RunExpired, offset: number, appendMs: number): boolean {
    const { run, token } = message;
    const { runs, observer } = this.#state;
    const row = token == null ? runs.find(run) : this.#leasedRow(run, token);
    if (row === 0 || runs.isCancelled(row) || (token == null && !runs.isWaiting(row))) return false;
    if (token != null) {
      // The worker keeps a slot for the lease until it receives the cancel.
      observer?.leases.cancelling(row);
      this.#endUnstartedLease(row);
    }
    if (needsUndoing(this.#state, row)) {
      const cause = { state: RunState.TIMED_OUT, error: expiredError(message) };
      if (token == null) this.#compensateWaiting(row, offset, appendMs, cause);
      else this.#compensateAfterLease(row, offset, appendMs, cause);
      return true;
    }
    if (token == null) this.waiting.stopWaiting(row);
    this.end(row, RunState.TIMED_OUT, offset, appendMs, { isExpired: true });
    return true;
  }

  /** RunOverdue. If the run was cancelled before, this only limits the time that its steps have left. */
  overdue({ run, untilMs }: taskd.RunOverdue, offset: number, appendMs: number): boolean {
    const { runs, finishDeadlines } = this.#state;
    const row = runs.find(run);
    if (finishDeadlines.of(row)?.untilMs !== untilMs) return false;
    finishDeadlines.remove(row);
    return this.#stopOverdue(run, offset, appendMs);
  }

  #stopOverdue(run: number, offset: number, appendMs: number): boolean {
    const { runs, relations, stopFacts } = this.#state;
    const row = runs.find(run);
    const isStopped =
      runs.isCancelled(row) || (runs.hasTrait(row, Trait.PARENT) && relations.groups.get(row)?.isCancelled);
    if (isStopped) {
      for (const each of [run, ...this.#unfinishedParts(row)]) this.#hurryCancel(runs.find(each));
      return runs.isFirstCancel(row);
    }
    stopFacts.add(row, StopFact.OVERDUE);
    return this.cancelled(run, offset, appendMs);
  }

  #hurryCancel(row: number): void {
    if (row === 0 || !this.#state.runs.isFirstCancel(row)) return;
    this.#state.stopFacts.add(row, StopFact.LATE);
    this.#state.observer?.leases.cancelling(row);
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
    this.waiting.proceed(row);
    if (fields.retry.end > 0 && rules >= replayRulesTasks) this.#takeSettings(row, value, fields);
    const worker = workers.intern(value, fields.workerId.start, fields.workerId.end, fields.incarnation);
    if (runs.worker.get(row) !== 0) workers.release(runs.worker.get(row));
    runs.worker.set(row, worker);
    runs.lease.set(row, offset);
    runs.failure.set(row, 0);
    this.#state.outputs.leased(row);
    runs.started.set(row, appendMs);
    if (fields.guarded) runs.setFlag(row, Flag.UNBEGUN);
    if (runs.hasTrait(row, Trait.COMPENSATES)) this.#state.compensations.leased(row, appendMs);
    this.#state.leasesTotal++;
    this.waiting.setState(row, RunState.RUNNING);
    workers.at(worker).unclaimed.push(runs, row);
    this.#state.gates.countLease(row, appendMs);
    this.#state.budgets.leased(row, appendMs);
    return true;
  }

  #awaitsChildren(row: number): boolean {
    const { journals } = this.#state;
    return journals.hasStoppingChildren(row) && (journals.isSuspended(row) || journals.hasMarks(row));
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
    const row = this.#leasedRow(message.run, message.token);
    if (row === 0 || runs.state.get(row) !== RunState.RUNNING || !runs.hasFlag(row, Flag.UNBEGUN)) return false;
    runs.clearFlag(row, Flag.UNBEGUN);
    if (message.adopter !== 0 && rules >= replayRulesGateway) notes.add(row, message, appendMs);
    runs.watches.touch(row);
    observer?.leases.begun(row);
    return true;
  }

  /** LeaseReturned: the attempt never started, or needs a library with `libraryRules` to go on. */
  returned(run: number, token: number, offset: number, appendMs: number, libraryRules = 0): boolean {
    const { detached, journals, rules } = this.#state;
    const row = this.#leasedRow(run, token);
    if (row === 0 || detached.has(row)) return false;
    if (libraryRules > 0 && rules >= replayRulesLibraries)
      journals.ensure(row).requireLibrary(Math.min(libraryRules, rules));
    this.takeBack(row, offset, appendMs);
    return true;
  }

  /** Ends the run's lease, and counts no attempt. */
  takeBack(row: number, offset: number, appendMs: number): void {
    const { runs } = this.#state;
    const isCancelled = runs.isCancelledByCaller(row);
    this.#endUnstartedLease(row);
    runs.clearFlag(row, Flag.TIMED_OUT);
    runs.lease.set(row, -1);
    if (runs.job.get(row) !== 0) this.#turns.returned(row);
    if (isCancelled) this.#cancelledAttemptEnded(row, offset, appendMs, false);
    else this.#requeue(row);
  }

  /** Ends an unfinished run in whatever state it is. Only for a repair: see salvage/. */
  force(row: number, state: taskd.RunState, cause: number, appendMs: number): void {
    if (this.#state.runs.isLeased(row)) this.#endLease(row);
    else this.waiting.stopWaiting(row);
    this.end(row, this.#state.runs.isErased(row) ? RunState.CANCELLED : state, cause, appendMs);
  }

  /** Puts a run that was handed back where it was before its lease. */
  #requeue(row: number): void {
    const { runs, queues, gates } = this.#state;
    this.waiting.startSoon(row, runs.due.get(row));
    const queue = queues.of(row);
    this.#state.observer?.dispatcher.handedBack(row);
    if (runs.state.get(row) !== RunState.READY) return;
    gates.handedBack(row);
    if (!runs.hasPlace(row, Place.AT_GATE)) queue.handedBack(runs, row);
  }

  lost(run: number, token: number, offset: number, appendMs: number): boolean {
    const row = this.#leasedRow(run, token);
    if (row === 0 || this.#state.detached.has(row)) return false;
    this.#lose(row, offset, appendMs);
    return true;
  }

  /**
   * AttemptTimedOut: the worker must stop the attempt. The lease stays valid until the worker reports the end of the
   * attempt, or until the lease is lost.
   */
  timedOut(run: number, token: number): boolean {
    const { runs } = this.#state;
    const row = this.#leasedRow(run, token);
    if (row === 0 || runs.state.get(row) !== RunState.RUNNING) return false;
    runs.setFlag(row, Flag.TIMED_OUT);
    this.#stopAttempt(row);
    return true;
  }

  /** RunReport: takes effect only if the report has the token of the run's last lease. */
  reported(record: StoredRecord, appendMs: number): boolean {
    const { runs } = this.#state;
    const fields = this.report;
    if (!readReport(record.value ?? noBytes, fields)) return false;
    const row = runs.find(fields.run);
    if (row === 0 || runs.lease.get(row) !== fields.token) return false;
    if (fields.progress !== undefined && this.#state.rules >= replayRulesTasks && runs.isLive(row)) {
      this.#state.progress.set(row, fields.progress.done);
    }
    // The result of an erased run must reach no caller, parent or job.
    const isSuccess = fields.outcome === Outcome.OUTCOME_SUCCEEDED && !runs.isErased(row) && !this.#mustUndo(row);
    if (runs.isWaiting(row)) {
      // The lease of this attempt has ended already, and the run waits for its next try. A late success still counts,
      // but a late failure doesn't. Nor does anything after a suspension, which was this lease's report.
      if (!isSuccess || this.#state.journals.isResumed(row)) return false;
      this.#measure(row, true, record.offset, appendMs, fields);
      this.waiting.stopWaiting(row);
      this.#succeed(row, record.offset, appendMs);
      return true;
    }
    if (!runs.isLeased(row)) return false;
    if (fields.accepted !== undefined) this.steps.accept(row, fields.accepted);
    if (fields.outcome === Outcome.OUTCOME_DETACHED && this.#mayDetach(row)) return this.#detach(row);
    const isThrottled = fields.throttle !== undefined && this.#beginThrottle(row, fields, record.offset);
    if (isSuccess) {
      this.#cachePayloads(row, record, fields);
      this.#measure(row, true, record.offset, appendMs, fields);
      this.#endLease(row);
      this.#succeed(row, record.offset, appendMs);
    } else if (
      fields.outcome === Outcome.OUTCOME_RESTARTED &&
      this.#state.rules >= replayRulesMailbox &&
      !this.#mustUndo(row)
    ) {
      this.#restart(row, fields, record, appendMs);
    } else if (fields.outcome === Outcome.OUTCOME_UNDONE && this.#isUndoing(row)) {
      this.#endLease(row);
      this.end(row, undoneState(this.#state, row), record.offset, appendMs, { hasCompensated: true });
    } else if (fields.refusesArguments && this.#state.rules >= replayRulesDeclarations) {
      this.takeBack(row, record.offset, appendMs);
    } else if (runs.isCancelledByCaller(row)) {
      if (fields.unstarted) this.#endUnstartedLease(row);
      else this.#endLease(row);
      this.#cancelledAttemptEnded(row, record.offset, appendMs, !fields.unstarted);
    } else if (fields.outcome === Outcome.OUTCOME_CANCELLED && this.#isCompensatingInTime(row)) {
      this.#endLease(row);
      this.end(row, stoppedState(this.#state, row), record.offset, appendMs, { hasCompensated: true });
    } else if (fields.outcome === Outcome.OUTCOME_SUSPENDED && this.#state.hasSteps) {
      this.#suspend(row, fields, record.offset, appendMs);
      if (this.#state.journals.isSuspended(row)) this.debouncer.replaceOutdated(row, record.offset, appendMs);
    } else if (isThrottled && fields.outcome === Outcome.OUTCOME_FAILED && !runs.hasFlag(row, Flag.TIMED_OUT)) {
      this.#awaitThrottle(row, record, appendMs);
    } else if (fields.outcome === Outcome.OUTCOME_ABANDONED) {
      if (fields.workerStops && this.#mayHandBack(row)) this.#handBack(row, appendMs);
      else {
        runs.abandoned.set(row, runs.abandoned.get(row) + 1);
        this.#lose(row, record.offset, appendMs);
      }
    } else {
      this.#measure(row, false, record.offset, appendMs, fields);
      this.#endLease(row);
      if (fields.outcome === Outcome.OUTCOME_TIMED_OUT) runs.setFlag(row, Flag.TIMED_OUT);
      if (runs.policy.get(row) !== 0)
        this.#state.deadlines.failed(row, record.value!.subarray(fields.error.start, fields.error.end));
      if (this.#state.hasResumptions) this.#state.traces.add(fields.run, record.value!, fields.traceparent);
      this.#fail(row, record.offset, appendMs, fields, record.value);
      const journal = this.#state.journals.edit(row);
      const isLast = this.#isUndoing(row) ? journal!.undoing!.since === record.offset : runs.isDeadLetter(row);
      if (journal !== undefined && isLast) {
        journal.redoSteps = fields.redoSteps;
        if (this.#state.rules >= replayRulesTogether) journal.redoIfFailed = fields.redoIfFailed;
      }
    }
    return true;
  }

  /** True if the run has marks, and has been stopped. Its work is then undone, even if its code has come to the end. */
  #mustUndo(row: number): boolean {
    const { runs, journals } = this.#state;
    return (runs.hasTrait(row, Trait.COMPENSATES) || runs.isFirstCancel(row)) && journals.hasMarks(row);
  }

  #isUndoing(row: number): boolean {
    return this.#state.runs.hasTrait(row, Trait.COMPENSATES) && this.#state.journals.hasMarks(row);
  }

  /** RunCancel. */
  cancelledByClient({ run, isSecond, force }: taskd.RunCancel, offset: number, appendMs: number): boolean {
    const { runs, journals, stopFacts, hasSteps, rules } = this.#state;
    const row = runs.find(run);
    if (row === 0 || !runs.isLive(row)) return false;
    const isFirstOfClient = stopFacts.has(row, StopFact.BY_OTHERS);
    const isAgain = isSecond && hasSteps && runs.isCancelled(row) && !isFirstOfClient && !journals.hasMarks(row);
    if (rules >= replayRulesUndo ? (force ?? isAgain) : isAgain) {
      for (const part of this.#unfinishedParts(row)) this.cancelFinally(part, offset, appendMs);
      this.cancelFinally(run, offset, appendMs);
      this.windDowns.giveUp(run);
      return true;
    }
    const isCancelled = this.cancelled(run, offset, appendMs);
    stopFacts.remove(row, StopFact.BY_OTHERS);
    return isCancelled || isFirstOfClient;
  }

  /**
   * Cancels a waiting run at once, and makes a running one CANCELLING. If the attempt is already being
   * stopped because of its timeout, it now counts as cancelled instead of timed out. A run with stored steps compensates
   * instead of ending, and then only a final cancel has an effect on it.
   */
  cancelled(run: number, offset: number, appendMs: number): boolean {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row === 0) return false;
    if (runs.hasTrait(row, Trait.PARENT) && this.#state.relations.groups.has(row))
      return this.#cancelParts(row, offset, appendMs);
    if (!runs.isLive(row) || runs.isCancelledByCaller(row)) return false;
    if (runs.hasTrait(row, Trait.COMPENSATES) && !runs.hasTrait(row, Trait.FINAL_CANCEL)) return false;
    if (runs.isWaiting(row) && !this.#mayCompensate(row)) {
      this.waiting.stopWaiting(row);
      this.end(row, stoppedState(this.#state, row), offset, appendMs);
      return true;
    }
    if (this.#state.rules >= replayRulesUndo) this.#state.stopFacts.add(row, StopFact.BY_OTHERS);
    if (runs.isWaiting(row)) {
      this.#compensateWaiting(row, offset, appendMs);
      return true;
    }
    if (runs.state.get(row) === RunState.RUNNING) this.#stopAttempt(row);
    else runs.clearFlag(row, Flag.TIMED_OUT);
    this.children.cancelOpen(this.#state.journals.of(row), offset, appendMs);
    return true;
  }

  /** Like `cancelled`, but the run doesn't compensate, or stops doing so. */
  cancelFinally(run: number, offset: number, appendMs: number): void {
    const { runs, hasSteps } = this.#state;
    const row = runs.find(run);
    if (hasSteps && row !== 0 && runs.isLive(row)) {
      runs.setTrait(row, Trait.FINAL_CANCEL);
      if (runs.isCancelledByCaller(row)) this.#state.observer?.leases.cancelling(row, { isAgain: true });
    }
    this.cancelled(run, offset, appendMs);
  }

  /** CompensationExpired: the run becomes a dead letter, at once or when its attempt has stopped. */
  compensationExpired(run: number, offset: number, appendMs: number): boolean {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row === 0 || !runs.isLive(row) || !runs.hasTrait(row, Trait.COMPENSATES)) return false;
    if (runs.isWaiting(row)) {
      this.waiting.stopWaiting(row);
      this.end(row, RunState.DEAD, offset, appendMs);
    } else if (runs.state.get(row) === RunState.RUNNING) this.#stopAttempt(row);
    else runs.clearFlag(row, Flag.TIMED_OUT);
    return true;
  }

  #mayCompensate(row: number): boolean {
    const { runs, journals } = this.#state;
    return (journals.hasEntries(row) || journals.facts.restarts(row) > 0) && !runs.hasTrait(row, Trait.FINAL_CANCEL);
  }

  /** `cause` is absent for a cancel. */
  #beginCompensating(row: number, offset: number, cause: UndoCause | undefined): void {
    const { runs, journals, compensations, stopFacts } = this.#state;
    compensations.add(row);
    const isOverdue = stopFacts.has(row, StopFact.OVERDUE);
    if (!isOverdue && !journals.hasMarks(row)) return;
    if (journals.hasMarks(row)) stopFacts.add(row, StopFact.UNDOES);
    const error = isOverdue ? overdueError(runs.policyOf(row)) : cancelledError;
    const journal = journals.ensure(row);
    journal.undoing = newUndoing(journal, cause ?? { state: stoppedState(this.#state, row), error }, offset);
    if (cause !== undefined) runs.cause.set(row, offset);
  }

  /** The run waits for neither its steps nor its next try any longer. It keeps its place behind other runs. */
  #compensateWaiting(row: number, offset: number, appendMs: number, cause?: UndoCause): void {
    const { runs, journals } = this.#state;
    this.#beginCompensating(row, offset, cause);
    runs.due.set(row, Math.min(runs.due.get(row), appendMs));
    if (this.#undoesBetweenAttempts(row)) {
      const isTaken = runs.hasPlace(row, Place.TAKEN);
      if (!isTaken) this.waiting.stopWaiting(row);
      this.#resumeForUndoing(row);
      if (!isTaken) this.waiting.startSoon(row, runs.due.get(row));
    } else if (journals.isSuspended(row) || this.steps.awaitsBudgets(row)) this.steps.wake(row, appendMs);
    else if (runs.state.get(row) !== RunState.READY && !runs.hasFlag(row, Flag.PARKED)) {
      this.waiting.stopWaiting(row);
      this.waiting.due(row);
    }
    this.children.cancelOpen(journals.of(row), offset, appendMs);
    if (runs.isWaiting(row)) this.#awaitChildren(row, journals.isResumed(row));
  }

  /** Such a run has given its places up. So if it has a job's turn or a concurrency, it waits for them as for a retry. */
  #undoesBetweenAttempts(row: number): boolean {
    const { runs, journals } = this.#state;
    if (!journals.hasMarks(row) || journals.isResumed(row) || runs.attempts.get(row) === 0) return false;
    return runs.job.get(row) === 0 && limitsOf(this.#state, row).concurrency === 0;
  }

  /** Call this after the lease of a cancelled run has ended. Its steps count even if they were stored after the cancel. */
  #cancelledAttemptEnded(row: number, offset: number, appendMs: number, isInterrupted: boolean): void {
    if (!this.#mayCompensate(row)) {
      this.end(row, stoppedState(this.#state, row), offset, appendMs, { isInterrupted });
      return;
    }
    // Apart from a final cancel, only the time limit stops a compensation.
    if (this.#state.runs.hasTrait(row, Trait.COMPENSATES)) this.end(row, RunState.DEAD, offset, appendMs);
    else this.#compensateAfterLease(row, offset, appendMs);
  }

  #compensateAfterLease(row: number, offset: number, appendMs: number, cause?: UndoCause): void {
    const hasBegun = this.#state.runs.lease.get(row) >= 0 || this.#state.journals.isResumed(row);
    if (hasBegun) this.steps.attemptRests(row);
    if (hasBegun && this.#state.journals.hasMarks(row)) this.#resumeForUndoing(row);
    this.#beginCompensating(row, offset, cause);
    this.waiting.startSoon(row, appendMs);
    this.children.cancelOpen(this.#state.journals.of(row), offset, appendMs);
    this.#awaitChildren(row, hasBegun);
    this.children.stopped(row, appendMs);
  }

  /** Undoing is no new start, so the run pays no rate again, and keeps its places. */
  #resumeForUndoing(row: number): void {
    this.#state.journals.ensure(row).isResumed = true;
    this.#state.gates.rest(row);
  }

  /** Keeps a cancelled run back if any of its children is still at work. Between two leases of an attempt, it is suspended. */
  #awaitChildren(row: number, isInAttempt: boolean): void {
    const { runs, journals, rules } = this.#state;
    if (!journals.hasStoppingChildren(row)) return;
    if (!isInAttempt) {
      if (rules >= replayRulesUndo && runs.state.get(row) === RunState.READY) this.waiting.reconsider(row);
      return;
    }
    const journal = journals.ensure(row);
    this.waiting.stopWaiting(row);
    if (!journal.isResumed) this.#state.gates.rest(row);
    journal.isResumed = journal.isSuspended = true;
    this.waiting.setState(row, RunState.SCHEDULED);
  }

  /** A worker that is told to stop an attempt reports OUTCOME_CANCELLED, also if the reason was its timeout. */
  #isCompensatingInTime(row: number): boolean {
    const { runs } = this.#state;
    return runs.hasTrait(row, Trait.COMPENSATES) && !runs.hasFlag(row, Flag.TIMED_OUT) && !this.#isUndoing(row);
  }

  /** Cancels a run of a deleted job if the run is waiting. A suspended run goes on, like one that executes. */
  cancelWaiting(id: number, offset: number, appendMs: number): void {
    const { runs, journals } = this.#state;
    const row = runs.find(id);
    if (row !== 0 && runs.isWaiting(row) && !journals.isResumed(row)) this.cancelled(id, offset, appendMs);
  }

  /** RunDiscard: removes a run from the dead letters. */
  discarded(run: number, offset: number, appendMs: number): boolean {
    const row = this.#state.runs.find(run);
    if (row === 0 || !this.#state.runs.isDeadLetter(row)) return false;
    const part = this.#state.relations.parts.get(row);
    if (part !== undefined && this.#state.keepsDecisions) part.isPurged = true;
    this.#drop(row, offset, appendMs);
    this.#state.deadLetters.removed();
    return true;
  }

  /**
   * Makes each run in RETRY_WAIT release its job's turn (see job-turns.ts). Call this when the shard upgrades from
   * `replayRulesFirst`, because only those rules let a run keep the turn while it waits for a retry.
   */
  rulesChanged(): void {
    const { runs, jobs } = this.#state;
    for (const job of jobs.all()) {
      const row = job.turn === -1 ? 0 : runs.find(job.turn);
      if (row !== 0 && runs.state.get(row) === RunState.RETRY_WAIT) this.waiting.scheduleNext(this.#turns.yield(row));
    }
  }

  #leasedRow(run: number, token: number): number {
    const { runs } = this.#state;
    const row = runs.find(run);
    return row !== 0 && runs.isLeased(row) && runs.lease.get(row) === token ? row : 0;
  }

  #stopAttempt(row: number): void {
    this.waiting.setState(row, RunState.CANCELLING);
    this.#state.observer?.leases.cancelling(row);
  }

  /**
   * True if the run's lease is allowed to become detached (see detached-leases.ts). The run must have a timeout,
   * because a detached lease without one might never end.
   */
  #mayDetach(row: number): boolean {
    const { runs, specs, rules } = this.#state;
    return rules >= replayRulesDetached && specs.at(runs.spec.get(row)).timeoutMs > 0;
  }

  /** Detaches the lease from its worker. Returns false if it is detached already, because of an earlier report. */
  #detach(row: number): boolean {
    if (this.#state.detached.has(row)) return false;
    this.#releaseHolder(row);
    this.#state.detached.add(row);
    this.#state.observer?.leases.detached(row);
    this.#state.queues.of(row).tally.detached++;
    return true;
  }

  /**
   * True if the stop of the run's worker costs the run nothing. An attempt that has timed out has failed already.
   */
  #mayHandBack(row: number): boolean {
    const { runs, rules } = this.#state;
    if (rules < replayRulesStops || runs.stops.get(row) >= stopsMax) return false;
    return this.#mayStartAgain(row) && !runs.hasFlag(row, Flag.TIMED_OUT);
  }

  /** A run with a single attempt must not start a second time, except to undo its steps. */
  #mayStartAgain(row: number): boolean {
    const { runs, specs } = this.#state;
    return specs.at(runs.spec.get(row)).attemptsMax > 1 || this.#isUndoing(row);
  }

  /** Unlike a lease that was returned unstarted, the attempt still counts against the run's rate. */
  #handBack(row: number, appendMs: number): void {
    const { runs } = this.#state;
    this.#endLease(row);
    runs.stops.set(row, runs.stops.get(row) + 1);
    runs.due.set(row, appendMs);
    this.#requeue(row);
  }

  /**
   * The run waits for its next entry, or is ready at once if there is nothing to wait for. If that happens too often
   * without a new entry, the lease counts as lost. So a worker that only ever suspends can't keep the run busy for ever.
   */
  #suspend(row: number, report: ReportFields, offset: number, appendMs: number): void {
    const { runs, journals, hasResumptions, rules } = this.#state;
    const { knownEntries, isReady, awaitedStep } = report;
    const journal = journals.ensure(row);
    if (hasResumptions) journal.saw(knownEntries);
    const hasWork = hasResumptions && (isReady || journal.isWoken);
    const isIdle = knownEntries === journal.length && !hasWork;
    const awaitsBudgets =
      isIdle && awaitedStep !== undefined && rules >= replayRulesPayments && isAwaitable(awaitedStep);
    const mustWait = isIdle && journal.waits !== undefined;
    if (!mustWait && !awaitsBudgets && journal.idleSuspensions >= stopsMax) {
      runs.abandoned.set(row, runs.abandoned.get(row) + 1);
      this.#lose(row, offset, appendMs);
      return;
    }
    journal.isResumed = true;
    this.steps.attemptRests(row);
    if (!journal.isWoken) this.#state.outputs.suspended(row);
    this.#endLease(row);
    runs.clearFlag(row, Flag.TIMED_OUT);
    if (awaitsBudgets) this.steps.awaitBudgets(row, awaitedStep, appendMs);
    else if (mustWait) {
      journal.isSuspended = true;
      this.waiting.setState(row, RunState.SCHEDULED);
    } else {
      // A throttle makes the worker suspend, however often that is.
      if (!this.#state.throttles.holds(row)) journal.idleSuspensions++;
      this.waiting.startSoon(row, appendMs);
    }
  }

  /** The run keeps its id and its places, and begins again with the report's result as its arguments. A cancel ends it here. */
  #restart(row: number, report: ReportFields, { offset, value }: StoredRecord, appendMs: number): void {
    const { runs, queues, journals, relations, deadlines } = this.#state;
    const isCancelled = runs.isCancelled(row);
    this.#measure(row, true, offset, appendMs, report);
    this.#endLease(row);
    if (isCancelled) {
      this.end(row, stoppedState(this.#state, row), offset, appendMs, { isInterrupted: true });
      return;
    }
    this.steps.runEnded(row);
    this.children.cancelOpen(journals.of(row), offset, appendMs);
    this.#unread.restart(row, report.signalsRead, offset, appendMs);
    journals.facts.countRestarts(row, 1);
    this.#state.outputs.restarted(row);
    this.#state.pastAttempts.evict(row);
    for (const column of [runs.attempts, runs.lost, runs.abandoned, runs.stops, runs.ownDelays]) column.set(row, 0);
    runs.clearFlag(row, Flag.TIMED_OUT);
    runs.cause.set(row, -1);
    this.#freeArguments(row);
    runs.setArgumentsAt(row, offset);
    const needsArtifacts = report.artifact.end > report.artifact.start;
    const { app, processor, route, index } = queues.of(row);
    runs.queue.set(row, queues.internName(app.id, processor, needsArtifacts, route));
    queues.release(index);
    this.#state.erasures.mentions.add(app.id, runs.id.get(row), value!, appendMs);
    const part = relations.parts.get(row);
    if (part !== undefined) Object.assign(part, { argumentsAt: offset, needsArtifacts });
    deadlines.remove(row);
    if (runs.policy.get(row) !== 0) beginDeadlines(this.#state, row, appendMs, 'log');
    this.waiting.startSoon(row, appendMs);
  }

  /** The throttle holds for other runs even if this one is cancelled or has timed out. False if it is void. */
  #beginThrottle(row: number, { throttle, retryAfterMs }: ReportFields, offset: number): boolean {
    const { rules, throttles } = this.#state;
    return rules >= replayRulesBudgets && throttles.reported(row, throttle!, retryAfterMs, offset);
  }

  /**
   * Puts the run back where it was before its lease, with its due time. Its next lease is a new start, for rates and
   * for its deadline. A run with steps may have been at work for long, so it counts as due since its latest entry.
   */
  #awaitThrottle(row: number, { value, offset }: StoredRecord, appendMs: number): void {
    const { runs, queues, journals, deadlines, traces } = this.#state;
    const { knownEntries, error, traceparent, throttle } = this.report;
    const journal = journals.edit(row);
    if (journal !== undefined) journal.isResumed = false;
    if (journal?.length) {
      this.steps.attemptRests(row);
      if (knownEntries > 0) {
        journal.saw(knownEntries);
        this.#state.outputs.suspended(row);
      }
      const sinceMs = journal.at(journal.length - 1).appendMs;
      runs.due.set(row, Math.max(runs.due.get(row), sinceMs));
      deadlines.postpone(row, sinceMs);
    }
    this.#endLease(row);
    if (throttle) queues.routeThrottled(row, throttle);
    deadlines.failed(row, value!.subarray(error.start, error.end));
    traces.add(runs.id.get(row), value!, traceparent);
    this.#state.pastAttempts.throttled(row, offset, appendMs);
    queues.of(row).app.throttledTotal++;
    runs.lease.set(row, -1);
    this.#requeue(row);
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

  /** Like `#endLease`, and gives back what the lease has taken from rates. */
  #endUnstartedLease(row: number): void {
    this.#endLease(row, true);
    this.#state.gates.refund(row);
  }

  #endLease(row: number, isUnstarted = false): void {
    this.#releaseHolder(row);
    this.#state.outputs.leaseEnded(row);
    this.#state.budgets.leaseEnded(row, isUnstarted);
    const journal = this.#state.journals.edit(row);
    if (journal !== undefined) {
      this.steps.leaseEnded(row, journal);
      // The next lease can pay for the step instead, unless the run has got other work.
      const isAsBefore = isUnstarted && this.#state.runs.state.get(row) === RunState.RUNNING;
      if (!isAsBefore || journal.awaitedStep === undefined) this.steps.stopAwaitingBudgets(row);
    }
    this.#state.gates.leaseEnded(row);
    if (this.#state.runs.policy.get(row) !== 0) this.#state.observer?.lateStarts.leaseEnded(row);
  }

  /**
   * Counts the end of an attempt for its processor. Call this before its lease ends. A prefetched run starts long after
   * its lease, which only the report's `ranMs` tells. That doesn't cover an attempt that was suspended or detached.
   */
  #measure(row: number, isSuccess: boolean, offset: number, appendMs: number, report?: ReportFields): void {
    const { runs, queues, journals, detached } = this.#state;
    const activity = queues.tallies.measure(queues.of(row).tally, appendMs);
    if (activity === undefined) return;
    const leasedMs = journals.startedMs(row);
    const isWhole = report !== undefined && leasedMs === runs.started.get(row) && !detached.has(row);
    const startedMs = isWhole ? appendMs - report.ranMs : leasedMs;
    activity.waited(startedMs - Math.max(journals.dueMs(row), runs.created.get(row)), appendMs);
    if (isSuccess) activity.succeeded(Math.max(0, appendMs - startedMs), appendMs);
    else activity.failed(runs.id.get(row), offset, appendMs);
  }

  #succeed(row: number, offset: number, appendMs: number): void {
    const { runs, queues } = this.#state;
    this.#state.outputs.succeeded(row);
    runs.attempts.set(row, runs.attempts.get(row) + 1);
    queues.of(row).app.succeededTotal++;
    this.end(row, RunState.SUCCEEDED, offset, appendMs, byReport);
  }

  /** `report` and its record's `value` are absent if the attempt timed out without one. */
  #fail(row: number, offset: number, appendMs: number, report?: ReportFields, value?: Uint8Array): void {
    if (this.#isUndoing(row)) {
      this.#undoingFailed(row, offset, appendMs, report);
      return;
    }
    const isFinal = report?.nonRetryable ?? false;
    const retryAfterMs = report?.retryAfterMs ?? -1;
    const { runs, queues, specs, rules } = this.#state;
    const spec = specs.at(runs.spec.get(row));
    const attempts = runs.attempts.get(row) + 1;
    const isTimedOut = runs.hasFlag(row, Flag.TIMED_OUT);
    if (isTimedOut && rules >= replayRulesUndo && this.#state.relations.callers.has(row))
      this.#state.stopFacts.add(row, StopFact.HAD_TIMEOUT);
    this.#notePast(row, 'failed', offset, appendMs);
    runs.attempts.set(row, attempts);
    runs.clearFlag(row, Flag.TIMED_OUT);
    runs.cause.set(row, offset);
    queues.of(row).app.failedAttemptsTotal++;
    if (isFinal || attempts >= spec.attemptsMax) {
      const isDead = isFinal || !isTimedOut || rules === replayRulesFirst;
      const state = isDead ? RunState.DEAD : RunState.TIMED_OUT;
      if (needsUndoing(this.#state, row)) {
        const errors = value === undefined ? { error: unstoppedError } : errorsIn(value);
        runs.attempts.set(row, attempts - 1);
        this.#compensateAfterLease(row, offset, appendMs, { state, ...errors, endsAttempt: true });
      } else this.end(row, state, offset, appendMs);
      return;
    }
    if (retryAfterMs >= 0 && rules >= replayRulesStops) runs.ownDelays.set(row, runs.ownDelays.get(row) + 1);
    const level = attempts - runs.ownDelays.get(row);
    const waitMs =
      retryAfterMs >= 0
        ? Math.min(retryAfterMs, retryDelayMsMax)
        : retryDelayMs(spec, runs.id.get(row), level, this.#state.skipsTime);
    this.#waitForTry(row, waitMs, appendMs);
  }

  #undoingFailed(row: number, offset: number, appendMs: number, report: ReportFields | undefined): void {
    const { runs, journals, skipsTime } = this.#state;
    const failures = ++journals.ensure(row).undoing!.failures;
    runs.clearFlag(row, Flag.TIMED_OUT);
    // A caller would take this record for the success of its child.
    const isSuccess = report?.outcome === Outcome.OUTCOME_SUCCEEDED;
    if (!isSuccess) runs.cause.set(row, offset);
    if (!isSuccess && (report?.nonRetryable || failures >= attemptsDefault))
      this.end(row, RunState.DEAD, offset, appendMs);
    else
      this.#waitForTry(
        row,
        retryDelayMs({ delaysMs: ladderDefaultMs }, runs.id.get(row), failures, skipsTime),
        appendMs,
      );
  }

  #notePast(row: number, how: 'failed' | 'lost', offset: number, appendMs: number): void {
    const { pastAttempts, journals, hasSteps } = this.#state;
    if (hasSteps) pastAttempts.add(row, how === 'lost', offset, journals.startedMs(row), appendMs);
  }

  #waitForTry(row: number, waitMs: number, appendMs: number): void {
    if (this.#isUndoing(row)) {
      this.#resumeForUndoing(row);
      this.waiting.waitFor(row, RunState.SCHEDULED, waitMs, appendMs);
      return;
    }
    this.steps.attemptEnded(row);
    this.#state.pastAttempts.retries(row, appendMs + waitMs);
    const next = waitMs > 0 ? this.#turns.yield(row) : 0;
    if (waitMs > 0) this.#state.gates.release(row);
    this.waiting.waitFor(row, RunState.RETRY_WAIT, waitMs, appendMs);
    this.waiting.scheduleNext(next);
    this.debouncer.replaceOutdated(row, this.#state.runs.cause.get(row), appendMs);
  }

  #lose(row: number, offset: number, appendMs: number): void {
    const { runs } = this.#state;
    const isCancelled = runs.isCancelledByCaller(row);
    this.#endLease(row);
    if (isCancelled) {
      this.#cancelledAttemptEnded(row, offset, appendMs, true);
      return;
    }
    this.#state.deadlines.failed(row, runs.hasFlag(row, Flag.TIMED_OUT) ? 'it timed out' : 'its worker was lost');
    if (runs.hasFlag(row, Flag.TIMED_OUT)) {
      this.#measure(row, false, offset, appendMs);
      this.#fail(row, offset, appendMs);
      return;
    }
    this.#notePast(row, 'lost', offset, appendMs);
    const lost = runs.lost.get(row) + 1;
    runs.lost.set(row, lost);
    runs.cause.set(row, offset);
    this.#state.stats.lost(row);
    if (this.#mayStartAgain(row) && lost <= lostMax) this.#waitForTry(row, lostDelayMs(lost), appendMs);
    else if (this.#isUndoing(row) || !needsUndoing(this.#state, row)) this.end(row, RunState.DEAD, offset, appendMs);
    else {
      // The step that has crashed its workers doesn't run again.
      runs.lost.set(row, 1);
      runs.abandoned.set(row, 0);
      this.#compensateAfterLease(row, offset, appendMs, { state: RunState.DEAD, error: lostError(lost) });
    }
  }

  /**
   * Moves a run to a final state. `cause` is the offset of the record that ends the run. The caller must first end the
   * run's wait or lease.
   */
  end(row: number, state: taskd.RunState, cause: number, appendMs: number, how?: Ending): void {
    const { runs, queues, deadLetters, observer } = this.#state;
    if (state !== RunState.SUCCEEDED) markUnprepared(this.#state, row);
    this.waiting.setState(row, state);
    runs.cause.set(row, cause);
    runs.endedMs.set(row, appendMs);
    runs.clearFlag(row, Flag.TIMED_OUT);
    this.#freeArguments(row);
    this.#state.relations.keys.ended(row, runs.id.get(row), this.#state.rules >= replayRulesTogether ? state : 0);
    this.steps.runEnded(row);
    const journal = this.#state.journals.edit(row);
    if (journal !== undefined && !runs.isDeadLetter(row)) this.windDowns.beginOpen(journal);
    const end =
      state === RunState.SUCCEEDED
        ? 'succeeded'
        : journal === undefined
          ? 'failed'
          : this.#settleWork(row, journal, cause, how);
    if (runs.hasTrait(row, Trait.COMPENSATES)) this.#state.compensations.ended(row);
    const { app } = queues.of(row);
    this.#state.stats.ended(row, how?.isExpired ?? false);
    if (this.#state.rules >= replayRulesTiming) app.endedTotal++;
    this.#state.gates.release(row);
    if (runs.policy.get(row) !== 0 || runs.job.get(row) !== 0) this.#tellRelations(row, state, cause, appendMs);
    this.waiting.scheduleNext(this.#turns.leave(row));
    if (runs.policy.get(row) !== 0 || runs.job.get(row) !== 0) this.waiting.leaveLines(row);
    this.#state.recencies.ended(row);
    this.debouncer.ended(row, appendMs);
    observer?.ended(row);
    runs.watches.ended(row);
    this.children.runEnded(row, cause, appendMs, end);
    if (journal !== undefined)
      this.#unread.runEnded(
        row,
        appendMs,
        how?.isReported ? { offset: cause, read: this.report.signalsRead } : undefined,
      );
    if (runs.isErased(row)) this.strip(row, cause, appendMs);
    if (state !== RunState.DEAD && state !== RunState.TIMED_OUT) {
      this.#rememberEnded(row);
      return;
    }
    const excess = deadLetters.add(row);
    if (excess !== 0) this.#drop(excess, cause, appendMs);
  }

  /** Sees to the work that a run without success leaves behind. Returns what its caller must know. */
  #settleWork(row: number, journal: Journal, cause: number, how: Ending | undefined): ChildEnd {
    const { runs, relations, windDowns, stopFacts, rules } = this.#state;
    if (rules < replayRulesUndo) return 'failed';
    if (!runs.isDeadLetter(row)) stopFacts.remove(row, StopFact.BY_OTHERS);
    settleUndoing(this.#state, row, journal, how);
    if (stopFacts.has(row, StopFact.UNDO_INCOMPLETE)) noteIncompleteUndo(this.#state, row, cause);
    if (runs.isDeadLetter(row) && runs.policyOf(row)?.ordered && childrenOf(this.#state, row).length > 0)
      windDowns.beginOfDeadLetter(cause, row);
    if (stopFacts.has(row, StopFact.UNDO_INCOMPLETE)) return 'incomplete';
    return relations.callers.has(row) && hasUnknownOutcome(this.#state, row, how) ? 'unknown' : 'failed';
  }

  /** Drops the values in the row of an erased run that has ended. `offset` is the record that is being replayed. */
  strip(row: number, offset: number, appendMs: number): void {
    const { runs, queues, journals, pastAttempts, relations, erasures } = this.#state;
    const { records } = erasures.entry(queues.of(row).app.id, offset, appendMs);
    const journal = journals.edit(row);
    if (runs.arguments.get(row) !== 0) records.push(runs.argumentsAt(row));
    // A debounced submission may have replaced the arguments that a replay was given.
    if (this.#state.rules >= replayRulesTasks && relations.mayHaveOwnValues(runs, row)) records.push(runs.id.get(row));
    if (runs.cause.get(row) >= 0) records.push(runs.cause.get(row));
    journal?.addRecords(records);
    const statusAt = journals.facts.statusAt(row);
    if (statusAt !== undefined) records.push(statusAt);
    journals.facts.evict(row);
    this.#state.stopFacts.erase(row);
    this.windDowns.beginOpen(journal);
    erasures.unfinished.delete(runs.id.get(row));
    runs.arguments.set(row, 0);
    journals.remove(row);
    this.#state.outputs.evict(row);
    this.#state.progress.evict(row);
    pastAttempts.evict(row);
    relations.erase(row);
    this.#state.recencies.release(row);
    if (this.#state.rules >= replayRulesTogether) queues.dropRoute(row);
    runs.terms.setLabels(row, []);
    const policy = runs.policy.get(row);
    if (policy !== 0) {
      // An empty policy, because a run without one has no links to its parent or its parts.
      runs.setPolicy(row, runs.policies.intern(noBytes, 0, 0, 0));
      runs.policies.release(policy);
    }
    // Last, because the end of a child can evict this run.
    this.children.cancelOpen(journal, offset, appendMs);
  }

  /** A dead letter will never be replayed, so its children work for nobody. */
  #drop(dead: number, offset: number, appendMs: number): void {
    this.#state.deadLetters.unlink(dead);
    this.children.cancelOpen(this.#state.journals.of(dead), offset, appendMs);
    this.unlist(dead, 'dropped');
  }

  /** Updates an ended run's parent and job. */
  #tellRelations(row: number, state: taskd.RunState, cause: number, appendMs: number): void {
    const { runs, jobs, relations } = this.#state;
    relations.stopAwaitingParts(runs, row);
    this.#state.deadlines.remove(row);
    this.#state.finishDeadlines.remove(row);
    relations.pinned.delete(row);
    if (relations.formerParts.size > 0) this.#dropFormerParts(row, cause, appendMs);
    if (relations.groups.size > 0 && relations.awaitsReplay(runs, row)) relations.undecided.add(row);
    const part = relations.parts.get(row);
    if (part !== undefined) this.#partEnded(part, row, cause);
    else if (runs.job.get(row) !== 0) {
      const job = jobs.at(runs.job.get(row));
      if (!runs.hasTrait(row, Trait.PART)) job.ended(runs.id.get(row), state, appendMs);
      if (state !== RunState.SUCCEEDED) return;
      job.success = successOf(this.#state, row);
      job.preempted = 0;
      if (job.isInForce) jobs.succeeded.add(job);
    }
  }

  /** A replayed parent has ended before it could create its failed parts again, so no run will take their journals. */
  #dropFormerParts(parent: number, cause: number, appendMs: number): void {
    const { journals, relations } = this.#state;
    for (const part of relations.groups.get(parent)?.unborn ?? []) {
      const former = relations.takeFormer(part);
      if (former === 0) continue;
      const journal = journals.of(former);
      journals.remove(former);
      this.children.cancelOpen(journal, cause, appendMs);
    }
  }

  /** Records the outcome of a part, and wakes its parent if that must be joined or replayed. */
  #partEnded(part: Part, row: number, cause: number): void {
    const { runs, relations, keepsDecisions } = this.#state;
    const { group } = part;
    // A part that was erased while it ran ends with a report, which may have its result.
    group.ended(part, runs.state.get(row), runs.isErased(row) ? -1 : cause);
    if (runs.isDeadLetter(row)) group.deadLetters++;
    const parent = runs.find(group.parent);
    runs.watches.touch(parent);
    if (!group.isComplete) return;
    const isJoined = parent === 0 || !runs.hasTrait(parent, Trait.PARENT);
    // Without a summary, a parent that still has a cancelled or purged part would only die again.
    const canSucceed = group.failed === 0 || runs.policyOf(row)!.summary !== '';
    if (keepsDecisions && isJoined && part.state === RunState.SUCCEEDED && group.isSettled && canSucceed) {
      group.repairedAt = cause;
    }
    if (!isJoined || relations.awaitsReplay(runs, parent)) relations.undecided.add(parent);
  }

  /**
   * Cancels the parts of a parent. The parent ends only after all its parts have ended. Until then, it still blocks
   * any runs of its job that are queued behind it (see job-turns.ts).
   */
  #cancelParts(row: number, offset: number, appendMs: number): boolean {
    const { groups, undecided } = this.#state.relations;
    const group = groups.get(row)!;
    if (group.isCancelled) return false;
    group.isCancelled = true;
    undecided.add(row);
    const isOverdue = this.#state.stopFacts.has(row, StopFact.OVERDUE);
    for (const part of this.#unfinishedParts(row)) {
      if (isOverdue) this.#stopOverdue(part, offset, appendMs);
      else this.cancelled(part, offset, appendMs);
      if (this.#state.relations.callers.has(row)) this.children.partCancelled(row, part);
    }
    return true;
  }

  /** Yields their ids, if the run is a parent that waits for its parts. */
  *#unfinishedParts(row: number): Generator<number> {
    const { runs, relations } = this.#state;
    const parts = runs.hasTrait(row, Trait.PARENT) ? relations.groups.get(row)?.parts : undefined;
    for (const part of parts ?? []) if (part !== undefined && part.run >= 0 && part.state === 0) yield part.run;
  }

  /** Makes a dead letter an ordinary ended run. Call `DeadLetters.unlink` first. */
  unlist(dead: number, why: 'replayed' | 'dropped'): void {
    const { runs, queues, relations } = this.#state;
    const { app } = queues.of(dead);
    const part = relations.parts.get(dead);
    if (part !== undefined) part.group.deadLetters--;
    relations.undecided.delete(dead);
    queues.of(dead).count(runs.state.get(dead), -1);
    runs.setFlag(dead, why === 'replayed' ? Flag.REPLAYED : Flag.DROPPED);
    if (why === 'replayed') app.incompleteUndos?.replayed(runs.id.get(dead));
    this.#state.debounces.forget(dead);
    this.#state.recencies.unlisted(dead);
    this.#rememberEnded(dead);
  }

  // The memory of ended runs.

  /** Caches the arguments and result of a run that is about to succeed, to spare the history writer a read. */
  #cachePayloads(row: number, record: StoredRecord, report: ReportFields): void {
    const { runs, ended, arguments: cache } = this.#state;
    const position = runs.arguments.get(row);
    if (!ended.isKeeping || position <= 0 || report.error.end > 0 || report.artifact.end > 0) return;
    const given = cache.get(position);
    if (given !== undefined) ended.payloads.add(record.offset, given, record.value!, report.result);
  }

  /** Frees the cached arguments and the trace context of a run that has ended. They can still be read from the log. */
  #freeArguments(row: number): void {
    const { runs, arguments: cache, traces } = this.#state;
    traces.ended(runs.id.get(row));
    const position = runs.arguments.get(row);
    if (position <= 0) return;
    runs.setArgumentsAt(row, runs.argumentsAt(row));
    cache.release(position);
  }

  /** RunsForgotten: evicts ended runs early, even if the history lacks them. */
  forgotten({ before, deletedBefore }: taskd.RunsForgotten): Sliced {
    const { runs } = this.#state;
    return this.forget(
      (row) => runs.cause.get(row) < (this.#state.isDeleted(row) ? Math.max(before, deletedBefore) : before),
    );
  }

  /** Evicts the ended runs whose rows `isForgotten` selects. Dead letters stay. */
  *forget(isForgotten: (row: number) => boolean): Sliced {
    yield* eachOf(this.#state.ended.takeAll(isForgotten), (row) => this.#evict(row));
  }

  #rememberEnded(row: number): void {
    const { ended } = this.#state;
    ended.add(row);
    this.#state.journals.retire(row);
    // Evict up to two runs for the one that was added. So an oversized buffer shrinks once the history catches up.
    for (let i = 0; i < 2; i++) {
      const oldest = ended.takeExcess();
      if (oldest === 0) return;
      this.#evict(oldest);
    }
  }

  /** Evicts some runs of dropped bursts: see ended-runs.ts. Returns true if more are left. */
  evictDropped(): boolean {
    const { ended } = this.#state;
    for (let i = 0; i < 1_000 && ended.hasDropped; i++) {
      const row = ended.takeDropped();
      if (row !== 0) this.#evict(row);
    }
    return ended.hasDropped;
  }

  #evict(row: number): void {
    const { runs, queues, specs, workers, jobs, relations } = this.#state;
    if (!runs.hasFlag(row, Flag.UNLISTED)) queues.of(row).count(runs.state.get(row), -1);
    if (!runs.isErased(row)) queues.of(row).app.hasForgotten = true;
    this.#state.pastAttempts.evict(row);
    queues.release(runs.queue.get(row));
    specs.release(runs.spec.get(row));
    if (runs.worker.get(row) !== 0) workers.release(runs.worker.get(row));
    if (runs.job.get(row) !== 0) jobs.release(jobs.at(runs.job.get(row)));
    if (runs.policy.get(row) !== 0) runs.policies.release(runs.policy.get(row));
    relations.evict(row);
    this.#state.recencies.release(row);
    this.#state.journals.remove(row);
    this.#state.journals.facts.evict(row);
    this.#state.stopFacts.evict(row);
    this.#state.outputs.evict(row);
    this.#state.progress.evict(row);
    this.#state.observer?.decisions.evicted(row);
    runs.remove(row);
  }
}
