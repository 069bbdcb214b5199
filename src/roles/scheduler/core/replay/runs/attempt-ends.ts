import { retryDelayMsMax } from '../../../../../model/job-definition.js';
import {
  replayRulesBudgets,
  replayRulesFirst,
  replayRulesLibraries,
  replayRulesPayments,
  replayRulesStops,
  replayRulesTogether,
} from '../../../../../model/replay-rules.js';
import { attemptsDefault, ladderDefaultMs } from '../../../../../model/retry-defaults.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import { lostError, unstoppedError } from '../../derived/end-texts.js';
import { isUndoingMarks } from '../../derived/stored-stop.js';
import type { ReportFields } from '../../formats/hot-records.js';
import { isAwaitable } from '../../formats/hot-records.js';
import { mismatchIn } from '../../formats/mismatch.js';
import { beginDeadlines } from '../../tables/deadlines/finish-deadlines.js';
import { lostDelayMs, lostMax, retryDelayMs, stopsMax } from '../../tables/runs/retry-policy.js';
import { Flag, Trait } from '../../tables/runs/run-table.js';
import { StopFact } from '../../tables/runs/stop-facts.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { Children } from '../steps/children.js';
import { dropRefusedSignal, widenWaits } from '../steps/reopened-waits.js';
import type { StepMachine } from '../steps/step-machine.js';
import { errorsIn, needsUndoing } from '../steps/undoing.js';
import type { UnreadSignals } from '../steps/unread-signals.js';
import type { RunWaiting } from '../waiting/run-waiting.js';
import type { Debouncer } from './debouncer.js';
import { type Ending, noteTimeout } from './left-work.js';
import type { RunEnds } from './run-ends.js';
import type { RunEviction } from './run-eviction.js';
import type { RunLeases } from './run-leases.js';
import type { StopMachine } from './stop-machine.js';

const { RunState, Outcome } = taskd;

interface Parts {
  readonly waiting: RunWaiting;
  readonly steps: StepMachine;
  readonly children: Children;
  readonly debouncer: Debouncer;
  readonly unread: UnreadSignals;
  readonly leases: RunLeases;
  readonly memory: RunEviction;
  readonly ends: RunEnds;
  readonly stops: StopMachine;
  readonly report: ReportFields;
}

/** The ways in which an attempt can end. report-table.ts chooses among them for a report. */
export class AttemptEnds {
  readonly #state: ShardState;
  readonly #waiting: RunWaiting;
  readonly #steps: StepMachine;
  readonly #children: Children;
  readonly #debouncer: Debouncer;
  readonly #unread: UnreadSignals;
  readonly #leases: RunLeases;
  readonly #memory: RunEviction;
  readonly #ends: RunEnds;
  readonly #stops: StopMachine;
  readonly #report: ReportFields;
  readonly #succeeded: Ending;

  constructor(state: ShardState, parts: Parts) {
    this.#state = state;
    this.#waiting = parts.waiting;
    this.#steps = parts.steps;
    this.#children = parts.children;
    this.#debouncer = parts.debouncer;
    this.#unread = parts.unread;
    this.#leases = parts.leases;
    this.#memory = parts.memory;
    this.#ends = parts.ends;
    this.#stops = parts.stops;
    this.#report = parts.report;
    this.#succeeded = { success: parts.report };
  }

  /** LeaseReturned: the attempt never started, or needs a library with `libraryRules` to go on. */
  returned(run: number, token: number, offset: number, appendMs: number, libraryRules = 0): boolean {
    const { detached, journals, rules } = this.#state;
    const row = this.#leases.rowOf(run, token);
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
    this.#leases.endUnstarted(row);
    this.#leases.forgetTimeout(row);
    runs.lease.set(row, -1);
    if (runs.job.get(row) !== 0) this.#waiting.turns.returned(row);
    if (isCancelled) this.#stops.attemptStopped(row, offset, appendMs, {});
    else this.#leases.requeue(row);
    if (!isCancelled && runs.hasTrait(row, Trait.WITHDRAWN)) this.#stops.withdrawn(row, offset, appendMs);
  }

  lost(run: number, token: number, offset: number, appendMs: number): boolean {
    const row = this.#leases.rowOf(run, token);
    if (row === 0 || this.#state.detached.has(row)) return false;
    this.#lose(row, offset, appendMs);
    return true;
  }

  /** The worker has given the attempt up. */
  abandoned(row: number, offset: number, appendMs: number): void {
    const { runs } = this.#state;
    if (this.#report.workerStops && this.#mayHandBack(row)) this.#handBack(row, appendMs);
    else {
      runs.abandoned.set(row, runs.abandoned.get(row) + 1);
      this.#lose(row, offset, appendMs);
    }
  }

  #lose(row: number, offset: number, appendMs: number): void {
    const { runs } = this.#state;
    const isCancelled = runs.isCancelledByCaller(row);
    this.#leases.end(row);
    if (isCancelled) {
      this.#stops.attemptStopped(row, offset, appendMs, { isInterrupted: true });
      return;
    }
    this.#state.deadlines.failed(row, runs.hasFlag(row, Flag.TIMED_OUT) ? 'it timed out' : 'its worker was lost');
    if (runs.hasFlag(row, Flag.TIMED_OUT)) {
      this.measure(row, false, offset, appendMs);
      this.#fail(row, offset, appendMs);
      return;
    }
    this.#notePast(row, 'lost', offset, appendMs);
    const lost = runs.lost.get(row) + 1;
    runs.lost.set(row, lost);
    runs.cause.set(row, offset);
    this.#state.stats.lost(row);
    if (this.#mayStartAgain(row) && lost <= lostMax) this.#waitForTry(row, lostDelayMs(lost), appendMs);
    else if (isUndoingMarks(this.#state, row) || !needsUndoing(this.#state, row))
      this.#ends.end(row, RunState.DEAD, offset, appendMs);
    else {
      // The step that has crashed its workers doesn't run again.
      runs.lost.set(row, 1);
      runs.abandoned.set(row, 0);
      this.#stops.failed(row, offset, appendMs, { state: RunState.DEAD, error: lostError(lost) });
    }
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
    return specs.at(runs.spec.get(row)).attemptsMax > 1 || isUndoingMarks(this.#state, row);
  }

  /** Unlike a lease that was returned unstarted, the attempt still counts against the run's rate. */
  #handBack(row: number, appendMs: number): void {
    const { runs } = this.#state;
    this.#leases.end(row);
    runs.stops.set(row, runs.stops.get(row) + 1);
    runs.due.set(row, appendMs);
    this.#leases.requeue(row);
  }

  /**
   * The run waits for its next entry, or is ready at once if there is nothing to wait for. If that happens too often
   * without a new entry, the lease counts as lost. So a worker that only ever suspends can't keep the run busy for ever.
   * With a mismatch, the run waits for another worker instead.
   */
  suspend(
    row: number,
    report: ReportFields,
    offset: number,
    appendMs: number,
    leftOff?: taskd.LeftOff.$Properties,
  ): void {
    if (leftOff?.refusedSignal != null) {
      this.#refuseSignal(row, leftOff.refusedSignal as taskd.RefusedSignal, offset, appendMs);
      return;
    }
    const mismatch = mismatchIn(leftOff);
    const { runs, journals, hasResumptions, rules } = this.#state;
    const { knownEntries, isReady, awaitedStep } = report;
    const journal = journals.ensure(row);
    const widened = (leftOff?.widened ?? []) as taskd.WidenedWait[];
    // Otherwise the worker has read the outcomes, but has not given them all to the code.
    const hasSeen = mismatch === undefined && widened.length === 0;
    if (hasResumptions && hasSeen) journal.saw(knownEntries);
    const hasWork = hasResumptions && (isReady || journal.isWoken || widened.length > 0);
    const isIdle = knownEntries === journal.length && !hasWork;
    const awaitsBudgets =
      isIdle && !mismatch && awaitedStep !== undefined && rules >= replayRulesPayments && isAwaitable(awaitedStep);
    const isParked = mismatch !== undefined && !hasWork;
    const mustWait = isParked || (isIdle && journal.waits !== undefined);
    if (!mustWait && !awaitsBudgets && journal.idleSuspensions >= stopsMax) {
      runs.abandoned.set(row, runs.abandoned.get(row) + 1);
      this.#lose(row, offset, appendMs);
      return;
    }
    journal.isResumed = true;
    this.#steps.attemptRests(row);
    if (!journal.isWoken && hasSeen) this.#state.outputs.suspended(row);
    this.#leases.end(row);
    this.#leases.forgetTimeout(row);
    if (runs.compensates(row)) this.#state.compensations.suspended(row);
    if (widened.length > 0) widenWaits(this.#state, this.#steps, row, widened, appendMs);
    if (awaitsBudgets) this.#steps.awaitBudgets(row, awaitedStep, appendMs);
    else if (mustWait) {
      journal.isSuspended = true;
      this.#waiting.setState(row, RunState.SCHEDULED);
      if (!isParked) return;
      journal.mismatch = mismatch;
      this.#state.observer?.mismatches.parked(row);
    } else {
      // A throttle makes the worker suspend, however often that is.
      if (!this.#state.throttles.holds(row)) journal.idleSuspensions++;
      this.#waiting.startSoon(row, appendMs);
    }
  }

  /** The worker has refused a signal, and stopped the execution. This is no idle suspension: the owner limits the repeats. */
  #refuseSignal(row: number, refused: taskd.RefusedSignal, offset: number, appendMs: number): void {
    this.#state.journals.ensure(row).isResumed = true;
    this.#steps.attemptRests(row);
    this.#leases.end(row);
    this.#leases.forgetTimeout(row);
    if (refused.isFinal) dropRefusedSignal(this.#state, this.#steps, row, refused, { offset, appendMs });
    this.#waiting.startSoon(row, appendMs);
  }

  /** The run keeps its id and its places, and begins again with the report's result as its arguments. */
  restart(row: number, report: ReportFields, { offset, value }: StoredRecord, appendMs: number): void {
    const { runs, queues, journals, relations, deadlines } = this.#state;
    this.measure(row, true, offset, appendMs, report);
    this.#leases.end(row);
    this.#steps.runEnded(row);
    this.#children.cancelOpen(journals.of(row), offset, appendMs);
    this.#unread.restart(row, report.signalsRead, offset, appendMs);
    journals.facts.countRestarts(row, 1);
    this.#state.stopFacts.remove(row, StopFact.EARLIER_RULES);
    this.#state.outputs.restarted(row, appendMs);
    this.#state.pastAttempts.evict(row);
    for (const column of [runs.attempts, runs.lost, runs.abandoned, runs.stops, runs.ownDelays]) column.set(row, 0);
    this.#leases.forgetTimeout(row);
    runs.cause.set(row, -1);
    this.#memory.freeArguments(row);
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
    this.#waiting.startSoon(row, appendMs);
  }

  /** The throttle holds for other runs even if this one is cancelled or has timed out. False if it is void. */
  beginThrottle(row: number, { throttle, retryAfterMs }: ReportFields, offset: number): boolean {
    const { rules, throttles } = this.#state;
    return rules >= replayRulesBudgets && throttles.reported(row, throttle!, retryAfterMs, offset);
  }

  /**
   * Puts the run back where it was before its lease, with its due time. Its next lease is a new start, for rates and
   * for its deadline. A run with steps may have been at work for long, so it counts as due since its latest entry.
   */
  awaitThrottle(row: number, { value, offset }: StoredRecord, appendMs: number): void {
    const { runs, queues, journals, deadlines, traces } = this.#state;
    const { knownEntries, error, traceparent, throttle } = this.#report;
    const journal = journals.edit(row);
    if (journal !== undefined) journal.isResumed = false;
    if (journal?.length) {
      this.#steps.attemptRests(row);
      if (knownEntries > 0) {
        journal.saw(knownEntries);
        this.#state.outputs.suspended(row);
      }
      const sinceMs = journal.at(journal.length - 1).appendMs;
      runs.due.set(row, Math.max(runs.due.get(row), sinceMs));
      deadlines.postpone(row, sinceMs);
    }
    this.#leases.end(row);
    if (throttle) queues.routeThrottled(row, throttle);
    deadlines.failed(row, value!.subarray(error.start, error.end));
    traces.add(runs.id.get(row), value!, traceparent);
    this.#state.pastAttempts.throttled(row, offset, appendMs);
    queues.of(row).app.throttledTotal++;
    runs.lease.set(row, -1);
    this.#leases.requeue(row);
  }

  /**
   * Counts the end of an attempt for its processor. Call this before its lease ends. A prefetched run starts long after
   * its lease, which only the report's `ranMs` tells. That doesn't cover an attempt that was suspended or detached.
   */
  measure(row: number, isSuccess: boolean, offset: number, appendMs: number, report?: ReportFields): void {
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

  succeed(row: number, offset: number, appendMs: number): void {
    const { runs, queues } = this.#state;
    this.#state.outputs.succeeded(row);
    runs.attempts.set(row, runs.attempts.get(row) + 1);
    queues.of(row).app.succeededTotal++;
    this.#ends.end(row, RunState.SUCCEEDED, offset, appendMs, this.#succeeded);
  }

  /** The attempt has reported a failure. */
  failed(row: number, { offset, value }: StoredRecord, appendMs: number): void {
    const { runs, deadlines, traces, journals, hasResumptions, rules } = this.#state;
    const report = this.#report;
    this.measure(row, false, offset, appendMs, report);
    this.#leases.end(row);
    if (report.outcome === Outcome.OUTCOME_TIMED_OUT) this.#leases.noteTimeout(row);
    if (runs.policy.get(row) !== 0) deadlines.failed(row, value!.subarray(report.error.start, report.error.end));
    if (hasResumptions) traces.add(report.run, value!, report.traceparent);
    this.#fail(row, offset, appendMs, report, value);
    const journal = journals.edit(row);
    const isLast = isUndoingMarks(this.#state, row) ? journal!.undoing!.since === offset : runs.isDeadLetter(row);
    if (journal !== undefined && isLast) {
      journal.redoSteps = report.redoSteps;
      if (rules >= replayRulesTogether) journal.redoIfFailed = report.redoIfFailed;
    }
  }

  /** `report` and its record's `value` are absent if the attempt timed out without one. */
  #fail(row: number, offset: number, appendMs: number, report?: ReportFields, value?: Uint8Array): void {
    if (isUndoingMarks(this.#state, row)) {
      this.#undoingFailed(row, offset, appendMs, report);
      return;
    }
    const isFinal = report?.nonRetryable ?? false;
    const retryAfterMs = report?.retryAfterMs ?? -1;
    const { runs, queues, specs, rules } = this.#state;
    const spec = specs.at(runs.spec.get(row));
    const attempts = runs.attempts.get(row) + 1;
    const isTimedOut = runs.hasFlag(row, Flag.TIMED_OUT);
    if (isTimedOut) noteTimeout(this.#state, row);
    this.#notePast(row, 'failed', offset, appendMs);
    runs.attempts.set(row, attempts);
    this.#leases.forgetTimeout(row);
    runs.cause.set(row, offset);
    queues.of(row).app.failedAttemptsTotal++;
    if (isFinal || attempts >= spec.attemptsMax) {
      const isDead = isFinal || !isTimedOut || rules === replayRulesFirst;
      const state = isDead ? RunState.DEAD : RunState.TIMED_OUT;
      if (needsUndoing(this.#state, row)) {
        const errors = value === undefined ? { error: unstoppedError } : errorsIn(value);
        runs.attempts.set(row, attempts - 1);
        this.#stops.failed(row, offset, appendMs, { state, ...errors, endsAttempt: true });
      } else this.#ends.end(row, state, offset, appendMs);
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
    this.#leases.forgetTimeout(row);
    // A report of success must not become the run's cause, because a caller would read it as its child's result.
    const isSuccess = report?.outcome === Outcome.OUTCOME_SUCCEEDED;
    if (!isSuccess) runs.cause.set(row, offset);
    if (!isSuccess && (report?.nonRetryable || failures >= attemptsDefault))
      this.#ends.end(row, RunState.DEAD, offset, appendMs);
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
    if (isUndoingMarks(this.#state, row)) {
      this.#stops.resumeForUndoing(row);
      this.#waiting.waitFor(row, RunState.SCHEDULED, waitMs, appendMs);
      return;
    }
    this.#steps.attemptEnded(row);
    this.#state.pastAttempts.retries(row, appendMs + waitMs);
    const next = waitMs > 0 ? this.#waiting.turns.yield(row) : 0;
    if (waitMs > 0) this.#state.gates.release(row);
    this.#waiting.waitFor(row, RunState.RETRY_WAIT, waitMs, appendMs);
    this.#waiting.scheduleNext(next);
    this.#debouncer.replaceOutdated(row, this.#state.runs.cause.get(row), appendMs);
  }
}
