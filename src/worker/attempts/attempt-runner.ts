/**
 * Runs attempts to their end and creates their reports:
 *
 * ```
 *   started ── returns or throws ──────────────────────────────► reported
 *      └─ timed out, cancelled, lease lost ──► signal aborted ── ends, or 10 s later ──► reported
 * ```
 * After a first cancel, these 10 s are repeated while a step executes, so that the run undoes no work that is under way.
 */

import { withoutPrintedSecrets } from '../../base/credentials.js';
import { runArgumentsBytesMax } from '../../base/limits.js';
import type { LoopSignals } from '../../link/watchdog/loop-signals.js';
import { retryDelayMsMax } from '../../model/job-definition.js';
import { type PayloadFormat, resultValue } from '../../model/payload.js';
import { compensationMsMax } from '../../model/steps.js';
import type { ThrownClasses } from '../../model/thrown-classes.js';
import { attached } from '../../model/values/detached.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { callHandler, type HandlerKind } from '../../runtime/node/who-awaits.js';
import type { Runtime } from '../../runtime/runtime.js';
import { Timers } from '../../timer/timers.js';
import { type LeaseCore, LeasePhase } from '../lease-core.js';
import type { PayingStep } from '../steps/journal-link.js';
import type { WorkerEmitter } from '../worker-events.js';
import type { Attempt } from './attempt.js';
import type { AttemptArtifacts } from './attempt-artifacts.js';
import type { KeptFields } from './kept-fields.js';
import {
  detached,
  droppedFieldReport,
  failureReport,
  handBackReport,
  originalOf,
  type Report,
  ReportedFailure,
  stoppedOutcome,
  suspensionReport,
  throttleOf,
} from './report.js';
import { Restart } from './restart.js';
import { decideRetry, type RetryRule } from './retry-rule.js';
import { errorTextMax, type StopCause } from './run-error.js';

/** How long a processor may take to stop after its signal was aborted. After that, its attempt is reported anyway. */
const stopGraceMs = 10_000;
/** Minimum time between two warnings that the user's retry rule has failed. */
const ruleWarningMs = 10_000;

/**
 * The user's options for attempts. `format` is that of its payloads. `retryRule` can override the
 * run's own retry delays.
 */
export interface AttemptRules {
  readonly format?: PayloadFormat;
  readonly thrownClasses?: ThrownClasses;
  readonly retryRule?: RetryRule | undefined;
}

export class AttemptRunner {
  readonly artifacts: AttemptArtifacts;
  readonly #runtime: Runtime;
  readonly #core: LeaseCore<Attempt>;
  readonly #events: WorkerEmitter;
  readonly #ended: (attempt: Attempt) => void;
  readonly #signals: () => LoopSignals | undefined;
  readonly #timers: Timers;
  readonly #kept: KeptFields;
  readonly #retryRule: RetryRule | undefined;
  #ruleWarnedMs = Number.NEGATIVE_INFINITY;
  readonly #kind: HandlerKind<Attempt> = {
    call: (attempt) => (attempt.needsLoad ? this.#loadAndCall(attempt) : this.#call(attempt)),
    returned: (attempt, value) => this.#returned(attempt, value),
    threw: (attempt, error) => this.#threw(attempt, error),
  };

  /** `ended` is called with each attempt as soon as its report is ready. */
  constructor(
    runtime: Runtime,
    core: LeaseCore<Attempt>,
    events: WorkerEmitter,
    artifacts: AttemptArtifacts,
    kept: KeptFields,
    { retryRule }: AttemptRules,
    signals: () => LoopSignals | undefined,
    ended: (attempt: Attempt) => void,
  ) {
    this.#signals = signals;
    this.#retryRule = retryRule;
    this.#kept = kept;
    this.artifacts = artifacts;
    this.#runtime = runtime;
    this.#core = core;
    this.#events = events;
    this.#ended = ended;
    this.#timers = new Timers(runtime.clock);
  }

  /** Calls the attempt's processor. `LeaseCore` must have approved the start. */
  start(attempt: Attempt, now: number): void {
    attempt.startedMs = now;
    if (!attempt.needsLoad) this.#startTimeout(attempt);
    this.#events.started(attempt);
    if (attempt.phase !== LeasePhase.RUNNING) return;
    callHandler(attempt, this.#kind);
  }

  /** Like `start`, for an attempt that an earlier session has begun. It doesn't time out within `graceMs`. */
  adopt(attempt: Attempt, lease: taskd.AdoptedLease, now: number, graceMs: number): void {
    const { logPosition, storedSteps } = lease;
    attempt.adoption = { note: new Uint8Array(lease.note), earlier: { logPosition, storedSteps } };
    attempt.startedMs = now - lease.ranMs;
    this.#startTimeout(attempt, Math.max(attempt.timeoutMs - lease.ranMs, graceMs));
    this.#events.started(attempt);
    if (attempt.phase === LeasePhase.RUNNING) callHandler(attempt, this.#kind);
  }

  /**
   * Aborts the attempt's signal, so that the processor stops. A processor in this thread can't be killed. So if the
   * processor is still running after `stopGraceMs`, the attempt is reported anyway.
   */
  stop(attempt: Attempt, cause: StopCause, reason?: string): void {
    if (attempt.phase !== LeasePhase.RUNNING) return;
    if (cause === 'lease-lost' && attempt.flow.delaysUndoing) attempt.flow.cancelFinally();
    if (attempt.stopCause !== undefined) return;
    // Ignore the timeout if the processor has already returned, and its result is being uploaded as an artifact.
    if (cause === 'timed-out' && this.artifacts.isStoring(attempt)) return;
    attempt.stop(cause, reason);
    // A listener of the signal may have ended the attempt.
    if (attempt.phase !== LeasePhase.RUNNING) return;
    if (attempt.timeout !== undefined) this.#timers.cancel(attempt.timeout);
    this.#awaitStop(attempt, stopGraceMs);
  }

  /** Stops the attempt with this token, if there is one, because another process has reported it. */
  endedElsewhere(token: number): void {
    const attempt = this.#core.lease(token);
    if (attempt?.adoption === undefined) return;
    attempt.adoption.hasEndedElsewhere = true;
    this.stop(attempt, 'lease-lost', 'the end of the attempt has been reported');
  }

  /** Like `stop` for a cancel after which the run doesn't undo its work. May follow a first cancel. */
  cancelFinally(attempt: Attempt): void {
    this.stop(attempt, 'cancelled');
    if (attempt.phase === LeasePhase.RUNNING) attempt.flow.cancelFinally();
  }

  #awaitStop(attempt: Attempt, totalMs: number): void {
    attempt.timeout = this.#timers.after(stopGraceMs, () => {
      if (attempt.flow.delaysUndoing && totalMs < compensationMsMax) {
        this.#awaitStop(attempt, totalMs + stopGraceMs);
        return;
      }
      const error = `${attempt.stopCause}: the processor did not stop within ${totalMs} ms after its signal, so the worker no longer waits for it`;
      this.#runtime.logger.warn({ run: attempt.runId, processor: attempt.processorName }, error);
      this.#giveUp(attempt, error);
    });
  }

  /** Reports an attempt whose processor only waits. See `JournalLink.suspend`. */
  suspend(attempt: Attempt, knownEntries = 0, isReady = false, awaited?: PayingStep): void {
    attempt.suspended();
    if (attempt.flow.throttle !== undefined) this.#failed(attempt, new ReportedFailure(attempt.flow.throttle));
    else if (attempt.stopped !== undefined) this.#giveUp(attempt, attempt.stopped.message);
    else if (this.finish(attempt, suspensionReport(knownEntries, isReady, awaited))) this.#events.suspended(attempt);
  }

  /** Reports an attempt whose signal was aborted, without waiting for its processor. */
  #giveUp(attempt: Attempt, error: string): void {
    const cause = attempt.stopCause!;
    void attempt.cleanUp();
    const report = cause === 'worker-stops' ? handBackReport(error) : { outcome: stoppedOutcome[cause], error };
    if (!this.#finishFailed(attempt, report, attempt.stopped)) return;
    if (cause === 'timed-out') this.#events.failed(attempt, attempt.stopped!);
    else this.#events.stopped(attempt, cause);
  }

  /** Forgets a running attempt without a report. Returns false if it isn't running, or is from another data folder. */
  withdraw(attempt: Attempt): boolean {
    if (attempt.phase !== LeasePhase.RUNNING || this.#core.lease(attempt.token) !== attempt) return false;
    this.#core.drop(attempt);
    attempt.scope.handler = undefined;
    if (attempt.timeout !== undefined) this.#timers.cancel(attempt.timeout);
    attempt.timeout = undefined;
    return true;
  }

  /**
   * Aborts and reports all running attempts, so that their runs go to other workers. An attempt that was aborted before,
   * for example by its timeout, keeps that cause.
   */
  abandonAll(): void {
    for (const attempt of [...this.#core.held()]) {
      if (attempt.phase !== LeasePhase.RUNNING) continue;
      const { stopCause } = attempt;
      attempt.stop('worker-stops');
      if (attempt.resultIfStopped !== undefined) this.#succeeded(attempt, attempt.resultIfStopped);
      else
        this.#giveUp(attempt, stopCause === undefined ? 'the worker stopped' : `${stopCause}, and the worker stopped`);
    }
    this.#timers.close();
  }

  /**
   * Ends an attempt and sets its report. Also works for an attempt that never started. Returns false if the attempt
   * already has a report, or passes its run on instead.
   */
  finish(attempt: Attempt, report: Report): boolean {
    if (attempt.droppedField === undefined) return this.#finish(attempt, report);
    if (this.#finish(attempt, droppedFieldReport(attempt.droppedField))) this.#events.suspended(attempt);
    return false;
  }

  #finish(attempt: Attempt, report: Report): boolean {
    const now = this.#runtime.clock.monotonicMs();
    const wasRunning = attempt.phase === LeasePhase.RUNNING;
    if (!this.#core.finish(attempt, now)) return false;
    attempt.scope.handler = undefined;
    if (attempt.timeout !== undefined) this.#timers.cancel(attempt.timeout);
    attempt.timeout = undefined;
    // The error of a command, of an HTTP call or of an executor has not passed `describeThrown`.
    if (report.error) report.error = withoutPrintedSecrets(report.error).slice(0, errorTextMax);
    report.run = attempt.run;
    report.token = attempt.token;
    if (wasRunning) report.ranMs = Math.round(now - attempt.startedMs);
    const { accepted, refusedStep, leftOff } = attempt;
    if (leftOff !== undefined) report.leftOff = report.droppedField ? { underWay: leftOff.underWay ?? null } : leftOff;
    if (accepted !== undefined) report.accepted = accepted;
    if (refusedStep !== undefined) report.refusedStep = refusedStep;
    attempt.report = report;
    this.#signals()?.ended(attempt.token);
    this.artifacts.ended(attempt);
    this.#ended(attempt);
    return true;
  }

  #startTimeout(attempt: Attempt, leftMs: number = attempt.timeoutMs): void {
    if (attempt.timeoutMs === 0) return;
    attempt.deadline = this.#runtime.clock.wallMs() + leftMs;
    attempt.timeout = this.#timers.after(leftMs, () => this.stop(attempt, 'timed-out'));
  }

  /** Calls the processor, unless its schemas would drop a field of a stored value. */
  #call(attempt: Attempt): unknown {
    if (!this.#kept.concerns(attempt) || attempt.adoption?.earlier !== undefined) return attempt.call();
    const dropped = this.#kept.inArguments(attempt);
    if (dropped !== undefined) {
      attempt.droppedField = dropped;
      throw new ReportedFailure(droppedFieldReport(dropped));
    }
    return attempt.journalStart?.length && this.#kept.concernsSignal(attempt)
      ? this.#readAndCall(attempt)
      : attempt.call();
  }

  /** A read ends the attempt if a signal has such a field. */
  async #readAndCall(attempt: Attempt): Promise<unknown> {
    const { link, start } = attempt.flow;
    for (let from = 0; from < start.length && attempt.stopped === undefined;) {
      const { entries, refusal } = await link.read(from);
      if (refusal !== undefined) break;
      from += entries.length;
    }
    if (attempt.stopped !== undefined) throw attempt.stopped;
    return await this.#callLater(attempt, () => attempt.call());
  }

  /** Tells the watchdog which attempt is called, outside the driver's start of runs. */
  #callLater(attempt: Attempt, call: () => unknown): unknown {
    const signals = this.#signals();
    return signals === undefined ? call() : signals.callSingle(attempt.token, call);
  }

  async #loadAndCall(attempt: Attempt): Promise<unknown> {
    const { argumentsArtifact, artifactTrailer, flow } = attempt;
    if (argumentsArtifact !== '') {
      attempt.setArguments(attached(await this.artifacts.load(attempt, argumentsArtifact), artifactTrailer));
      flow.usedArtifact(argumentsArtifact, artifactTrailer);
    }
    if (flow.defaultsArtifact !== undefined) {
      flow.start = { ...flow.start, defaults: await this.artifacts.load(attempt, flow.defaultsArtifact) };
      flow.usedArtifact(flow.defaultsArtifact);
    }
    if (attempt.stopped !== undefined) throw attempt.stopped;
    this.#startTimeout(attempt);
    return await this.#callLater(attempt, () => this.#call(attempt));
  }

  #returned(attempt: Attempt, value: unknown): void {
    const ended = attempt.returned(value);
    if (ended === undefined) this.#succeeded(attempt, value);
    else
      void ended.then((failure) => (failure ? this.#failed(attempt, failure.error) : this.#succeeded(attempt, value)));
  }

  #threw(attempt: Attempt, thrown: unknown): void {
    const judged = attempt.threw(thrown);
    if (judged === undefined) this.#failed(attempt, thrown);
    else void judged.then(({ error }) => this.#failed(attempt, error));
  }

  #succeeded(attempt: Attempt, value: unknown): void {
    if (attempt.phase !== LeasePhase.RUNNING) return;
    if (value === detached) {
      this.#completed(attempt, { outcome: taskd.Outcome.OUTCOME_DETACHED }, value);
      return;
    }
    // Another attempt may be running, so any access to the signal counts here, not only `hasNoticedStop`.
    if (attempt.stopCause === 'lease-lost' && (attempt.usesSignal || attempt.adoption !== undefined)) {
      this.#failed(attempt, attempt.stopped);
      return;
    }
    let report: Report;
    try {
      report = attempt.reportOf(value);
    } catch (error) {
      this.#failed(attempt, error);
      return;
    }
    if (report.result!.length <= runArgumentsBytesMax) {
      this.#completed(attempt, report, value);
      return;
    }
    this.#signals()?.ended(attempt.token);
    this.artifacts.store(attempt, report.result!).then(
      ({ digest, trailer }) => this.#completed(attempt, { ...report, result: trailer, resultArtifact: digest }, value),
      (error: unknown) => this.#failed(attempt, error),
    );
  }

  #completed(attempt: Attempt, report: Report, value: unknown): void {
    if (!this.finish(attempt, report)) return;
    if (value instanceof Restart) this.#events.suspended(attempt);
    else this.#events.completed(attempt, attempt.isHosted ? resultValue(value as Uint8Array, attempt.format) : value);
  }

  #failed(attempt: Attempt, thrown: unknown): void {
    const report = failureReport(thrown, attempt.stopCause, attempt.classes);
    if (!this.#finishFailed(attempt, report, thrown)) return;
    const throttle = throttleOf(report);
    const { outcome } = attempt.report!;
    const isCompensated = outcome === taskd.Outcome.OUTCOME_CANCELLED || outcome === taskd.Outcome.OUTCOME_UNDONE;
    const { stopCause = isCompensated ? 'cancelled' : 'timed-out' } = attempt;
    if (throttle !== undefined) this.#events.suspended(attempt, throttle);
    else if (stopCause === 'timed-out') this.#events.failed(attempt, originalOf(thrown));
    else this.#events.stopped(attempt, stopCause);
  }

  /**
   * Applies the user's retry rule to a failed or timed-out attempt, and then calls `finish`. Skips the rule if the
   * thrown error already says whether or when to retry (for example, `NonRetryable` or `RetryAfter`).
   */
  #finishFailed(attempt: Attempt, report: Report, thrown: unknown): boolean {
    const rule = this.#retryRule;
    const isTimedOut = report.outcome === taskd.Outcome.OUTCOME_TIMED_OUT;
    const hasFailed = isTimedOut || report.outcome === taskd.Outcome.OUTCOME_FAILED;
    const isDecided = report.nonRetryable === true || report.retryAfterMs != null;
    if (rule !== undefined && hasFailed && !isDecided && attempt.phase === LeasePhase.RUNNING) {
      this.#applyRule(rule, attempt, report, originalOf(isTimedOut ? attempt.stopped : thrown));
    }
    if (hasFailed && attempt.rootSpan) report.traceparent ||= attempt.rootSpan;
    return this.finish(attempt, report);
  }

  #applyRule(rule: RetryRule, attempt: Attempt, report: Report, error: Error): void {
    try {
      const decision = decideRetry(rule, error, this.#events.info(attempt));
      if (decision === false) report.nonRetryable = true;
      else if (decision !== undefined) {
        report.retryAfterMs = Math.min(decision, retryDelayMsMax);
        report.delayByRule = true;
      }
    } catch (problem) {
      const now = this.#runtime.clock.monotonicMs();
      if (now - this.#ruleWarnedMs < ruleWarningMs) return;
      this.#ruleWarnedMs = now;
      this.#events.trouble(problem, "the retry rule failed, so the run's own delays apply", { run: attempt.runId });
    }
  }
}
