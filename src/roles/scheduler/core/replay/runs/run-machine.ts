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
 * waiting for a retry ─it has a debounced successor─▶ CANCELLED (see debounces.ts)
 * waiting, or leased but not begun ─RunExpired─▶ TIMED_OUT (see start-deadlines.ts)
 * waiting ─PartOrphaned─▶ READY for another worker, or DEAD
 * unfinished ─RunCancel, RunOverdue, RunErase, or it fails for good with marks─▶ see run-stop.ts
 * CANCELLING by AttemptTimedOut: as from RUNNING, but LeaseLost counts as a failed attempt
 * leased ─RunReport─▶ see report-table.ts
 * RUNNING ─RunReport: detached─▶ RUNNING, without a worker (see detached-leases.ts)
 * ```
 *
 * Replay treats SCHEDULED, READY and RETRY_WAIT as one state, "waiting", because the log doesn't say when a run became
 * due. Replay ignores a decision if the run no longer has the state or the lease that the decision assumes. A run never
 * leaves a final state.
 */

import {
  replayRulesCancels,
  replayRulesConversations,
  replayRulesDeclarations,
  replayRulesDeploys,
  replayRulesMailbox,
  replayRulesStopping,
  replayRulesTasks,
} from '../../../../../model/replay-rules.js';
import { stepNameLengthMax } from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import { expiredError } from '../../derived/end-texts.js';
import { endState } from '../../derived/run-stop.js';
import { stopOf, undoneState } from '../../derived/stored-stop.js';
import { newReportFields, noBytes, type ReportFields, readReport, tryDecode } from '../../formats/hot-records.js';
import { keepsEarlierRules } from '../../tables/journals/kept-rules.js';
import { Flag } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import { Children } from '../steps/children.js';
import { addUnderWay } from '../steps/left-off.js';
import type { Submit } from '../steps/signals.js';
import { StepMachine } from '../steps/step-machine.js';
import { needsUndoing } from '../steps/undoing.js';
import { UnreadSignals } from '../steps/unread-signals.js';
import { WindDownMachine } from '../steps/wind-down-machine.js';
import { RunWaiting } from '../waiting/run-waiting.js';
import { AttemptEnds } from './attempt-ends.js';
import { Debouncer } from './debouncer.js';
import { JobChanges } from './job-changes.js';
import type { ReportAction } from './report-table.js';
import { actionFor, type ReportKind, situationOf } from './report-table.js';
import { RunEnds } from './run-ends.js';
import { RunEviction } from './run-eviction.js';
import { RunLeases } from './run-leases.js';
import { StopMachine } from './stop-machine.js';

const { RunState, Outcome } = taskd;

type LeftOff = taskd.LeftOff.$Properties;

/** Creates the state machines of a run, and passes reports, refusals and expiries to the right one. */
export class RunMachine {
  readonly #state: ShardState;
  readonly waiting: RunWaiting;
  readonly changes: JobChanges;
  readonly steps: StepMachine;
  readonly debouncer: Debouncer;
  readonly children: Children;
  readonly windDowns: WindDownMachine;
  readonly leases: RunLeases;
  readonly memory: RunEviction;
  readonly ends: RunEnds;
  readonly stops: StopMachine;
  readonly attempts: AttemptEnds;
  /** The last RunReport that was read. */
  readonly report: ReportFields = newReportFields();

  /** `submit` creates the run that an unread signal starts. */
  constructor(state: ShardState, submit: Submit) {
    this.#state = state;
    const cancel = (run: number, offset: number, appendMs: number): boolean =>
      this.stops.cancelled(run, offset, appendMs);
    this.waiting = new RunWaiting(state);
    this.changes = new JobChanges(state, this.waiting);
    this.steps = new StepMachine(state, this.waiting);
    this.windDowns = new WindDownMachine(state, this.waiting, (windDown, end) => this.children.release(windDown, end));
    this.children = new Children(state, this.steps, this.windDowns, this.waiting, cancel);
    this.debouncer = new Debouncer(state, this.waiting, this.children, cancel);
    this.leases = new RunLeases(state, this);
    this.memory = new RunEviction(state);
    const unread = new UnreadSignals(state, submit);
    this.ends = new RunEnds(state, { ...this, unread });
    this.stops = new StopMachine(state, this);
    this.attempts = new AttemptEnds(state, { ...this, unread });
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
    this.ends.end(row, RunState.REFUSED, offset, appendMs);
    return true;
  }

  /** RunExpired: the run becomes a dead letter, because it is too late for its next attempt. */
  expired(message: taskd.RunExpired, offset: number, appendMs: number): boolean {
    const { run, token } = message;
    const { runs, observer } = this.#state;
    const row = token == null ? runs.find(run) : this.leases.rowOf(run, token);
    if (row === 0 || runs.isCancelled(row) || (token == null && !runs.isWaiting(row))) return false;
    if (token != null) {
      // The worker keeps a slot for the lease until it receives the cancel.
      observer?.leases.cancelling(row);
      this.leases.endUnstarted(row);
    }
    if (needsUndoing(this.#state, row)) {
      const cause = { state: RunState.TIMED_OUT, error: expiredError(message) };
      this.stops.failed(row, offset, appendMs, cause);
      return true;
    }
    if (token == null) this.waiting.stopWaiting(row);
    this.ends.end(row, RunState.TIMED_OUT, offset, appendMs, { isExpired: true });
    return true;
  }

  /** RunReport: takes effect only if the report has the token of the run's last lease. */
  reported(record: StoredRecord, appendMs: number): boolean {
    const { runs, rules } = this.#state;
    const { report } = this;
    if (!readReport(record.value ?? noBytes, report)) return false;
    const row = runs.find(report.run);
    if (row === 0 || runs.lease.get(row) !== report.token) return false;
    if (report.progress !== undefined && rules >= replayRulesTasks && runs.isLive(row)) {
      this.#state.progress.set(row, report.progress.done);
    }
    if (runs.isWaiting(row)) return this.#reportedLate(row, record.offset, appendMs);
    if (!runs.isLeased(row)) return false;
    if (report.accepted !== undefined) this.steps.accept(row, report.accepted);
    if (report.outcome === Outcome.OUTCOME_DETACHED && this.leases.mayDetach(row)) return this.leases.detach(row);
    const isThrottled = report.throttle !== undefined && this.attempts.beginThrottle(row, report, record.offset);
    const action = this.#actionFor(row, isThrottled);
    this.#carryOut(action, row, record, appendMs, action === 'succeed' ? undefined : this.#leftOff(row, record));
    return true;
  }

  /** Applies `RunReport.left_off`, and returns it unless the run is cancelled. */
  #leftOff(row: number, { value }: StoredRecord): LeftOff | undefined {
    const { runs, journals, rules } = this.#state;
    if (rules < replayRulesDeploys || !journals.hasEntries(row)) return undefined;
    const leftOff = tryDecode(taskd.RunReport, value ?? noBytes)?.leftOff;
    if (leftOff != null) addUnderWay(journals.ensure(row), leftOff.underWay ?? []);
    if (leftOff == null || runs.compensates(row)) return undefined;
    if (rules >= replayRulesCancels) return leftOff;
    return {
      ...leftOff,
      widened: null,
      lackedClass: null,
      ...(rules < replayRulesConversations && { refusedSignal: null }),
    };
  }

  /**
   * The lease of this attempt has ended already, and the run waits for its next try. A late success still counts, but a
   * late failure doesn't. If the lease has reported a suspension, no second report counts.
   */
  #reportedLate(row: number, offset: number, appendMs: number): boolean {
    if (this.#actionFor(row, false) !== 'succeed' || this.#state.journals.isResumed(row)) return false;
    this.attempts.measure(row, true, offset, appendMs, this.report);
    this.waiting.stopWaiting(row);
    this.attempts.succeed(row, offset, appendMs);
    return true;
  }

  #actionFor(row: number, isThrottled: boolean): ReportAction {
    const { journals, rules } = this.#state;
    const stop = stopOf(this.#state, row);
    const situation = situationOf(stop, stop.stage !== 'none' && journals.hasMarks(row));
    const refusesArguments = this.report.refusesArguments && rules >= replayRulesDeclarations;
    return actionFor(this.#kindOf(row, isThrottled), situation, refusesArguments, keepsEarlierRules(this.#state, row));
  }

  /** An outcome that the run or the shard's rules don't allow counts as a failure. */
  #kindOf(row: number, isThrottled: boolean): ReportKind {
    const { runs, rules, hasSteps } = this.#state;
    switch (this.report.outcome) {
      case Outcome.OUTCOME_SUCCEEDED:
        // The result of an erased run must reach no caller, parent or job.
        return runs.isErased(row) ? 'failed' : 'succeeded';
      case Outcome.OUTCOME_RESTARTED:
        return rules >= replayRulesMailbox ? 'restarted' : 'failed';
      case Outcome.OUTCOME_UNDONE:
        return 'undone';
      case Outcome.OUTCOME_CANCELLED:
        // A worker also reports this if it has stopped the attempt for its timeout.
        return runs.hasFlag(row, Flag.TIMED_OUT) ? 'failed' : 'cancelled';
      case Outcome.OUTCOME_SUSPENDED:
        return hasSteps ? 'suspended' : 'failed';
      case Outcome.OUTCOME_ABANDONED:
        return 'abandoned';
      case Outcome.OUTCOME_FAILED:
        return isThrottled && !runs.hasFlag(row, Flag.TIMED_OUT) ? 'throttled' : 'failed';
      default:
        return 'failed';
    }
  }

  /** Returns `RunReport.refused_step`. If there is one, creates the run's journal: `settleWork` sees only runs that have one. */
  #refusedStep(row: number, { value }: StoredRecord): string {
    if (this.#state.rules < replayRulesStopping) return '';
    const name = tryDecode(taskd.RunReport, value ?? noBytes)?.refusedStep.slice(0, stepNameLengthMax) ?? '';
    if (name !== '') this.#state.journals.ensure(row);
    return name;
  }

  #carryOut(action: ReportAction, row: number, record: StoredRecord, appendMs: number, leftOff?: LeftOff): void {
    const { attempts, leases, ends, report } = this;
    const { offset } = record;
    switch (action) {
      case 'succeed':
        this.memory.cachePayloads(row, record, report);
        attempts.measure(row, true, offset, appendMs, report);
        leases.end(row);
        attempts.succeed(row, offset, appendMs);
        break;
      case 'restart':
        attempts.restart(row, report, record, appendMs);
        break;
      case 'suspend':
        attempts.suspend(row, report, offset, appendMs, leftOff);
        if (this.#state.journals.isSuspended(row)) this.debouncer.replaceOutdated(row, offset, appendMs);
        break;
      case 'throttle':
        attempts.awaitThrottle(row, record, appendMs);
        break;
      case 'lose':
        attempts.abandoned(row, offset, appendMs);
        break;
      case 'fail':
        attempts.failed(row, record, appendMs);
        break;
      case 'take back':
        attempts.takeBack(row, offset, appendMs);
        break;
      case 'stop':
        if (report.unstarted) leases.endUnstarted(row);
        else leases.end(row);
        this.stops.attemptStopped(row, offset, appendMs, {
          isInterrupted: !report.unstarted,
          refusedStep: this.#refusedStep(row, record),
        });
        break;
      case 'break off':
        attempts.measure(row, true, offset, appendMs, report);
        leases.end(row);
        ends.end(row, endState(stopOf(this.#state, row)), offset, appendMs, { isInterrupted: true });
        break;
      case 'complete':
        leases.end(row);
        ends.end(row, undoneState(this.#state, row), offset, appendMs, {
          hasCompensated: true,
          refusedStep: this.#refusedStep(row, record),
        });
        break;
    }
  }

  /** Ends an unfinished run in whatever state it is. Only for a repair: see salvage/. */
  force(row: number, state: taskd.RunState, cause: number, appendMs: number): void {
    if (this.#state.runs.isLeased(row)) this.leases.end(row);
    else this.waiting.stopWaiting(row);
    this.ends.end(row, this.#state.runs.isErased(row) ? RunState.CANCELLED : state, cause, appendMs);
  }

  /**
   * Makes each run in RETRY_WAIT release its job's turn (see job-turns.ts). Call this when the shard upgrades from
   * `replayRulesFirst`, because only those rules let a run keep the turn while it waits for a retry.
   */
  rulesChanged(): void {
    const { runs, jobs } = this.#state;
    for (const job of jobs.all()) {
      const row = job.turn === -1 ? 0 : runs.find(job.turn);
      if (row !== 0 && runs.state.get(row) === RunState.RETRY_WAIT)
        this.waiting.scheduleNext(this.waiting.turns.yield(row));
    }
  }
}
