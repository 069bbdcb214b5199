import { BoundedMap } from '../../base/bounded-map.js';
import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { thrownMessage } from '../../base/thrown.js';
import type { InMs } from '../../base/time-options.js';
import { type BatchSettings, stepsInBatch } from '../../model/batches.js';
import { checkedUses } from '../../model/budgets.js';
import { endlessWaits, timedWaits } from '../../model/result-waits.js';
import { parseRunId } from '../../model/run-id.js';
import type { OutputValue } from '../../model/run-output.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { NodeClock } from '../../runtime/node/node-clock.js';
import { failAfter, wokenWithin } from '../../runtime/waiting.js';
import { type Attempt, AttemptContext } from '../../worker/attempts/attempt.js';
import { handBackReport, type Report, ReportedFailure } from '../../worker/attempts/report.js';
import { Restart } from '../../worker/attempts/restart.js';
import { errorTextMax } from '../../worker/attempts/run-error.js';
import { LeasePhase } from '../../worker/lease-core.js';
import type { PaidCall } from '../../worker/payments/corrections.js';
import { batched } from '../../worker/processors/batch-call.js';
import type { BytesProcessor, TaskContext } from '../../worker/processors/processor.js';
import type { Succession } from '../../worker/proxy.js';
import type { StandInDriver } from '../../worker/stand-in-driver.js';
import type { Uses } from '../../worker/steps/journal-link.js';
import type { AcceptedJson } from './accepted-shape.js';
import { HttpExecution, type StepUse } from './http-execution.js';
import { refused } from './http-journal.js';
import type { OpenUndo } from './http-marks.js';
import { HttpPreparations } from './http-preparations.js';
import type { FailureFacts, Leaving } from './http-steps.js';
import { RunsAhead } from './runs-ahead.js';
import { SharedRequests } from './shared-requests.js';
import type { ToldStep } from './told-steps.js';

const usesNoSteps = 'this worker uses no steps: create it with "steps": true';
const storeMsMax = 20_000;
/** A worker can wake the runs of this many of its latest suspensions. */
const wakersMax = 10_000;
const clock = new NodeClock();
/** Limits a poll while a run is being dismissed, because only the next poll shows that the worker has given it up. */
const dismissalPollMs = 500;
/**
 * An HTTP worker identifies an attempt only by its lease token, but two shards of a split app can issue the same token.
 * To keep tokens unique, each extra shard's tokens are shifted into a separate range of this size.
 */
const tokensPerShard = 2 ** 42;

/** The codes with which an HTTP worker learns that output is refused. Those of the scheduler would invite a repeat. */
const outputCodes: Partial<Record<ErrorCode, ErrorCode>> = {
  [ErrorCode.CONFLICT]: ErrorCode.NOT_FOUND,
  [ErrorCode.QUOTA]: ErrorCode.TOO_LARGE,
};

/** Returns -1 for a token of the home shard. */
const extraShardOf = (token: number): number => Math.floor(token / tokensPerShard) - 1;

/** A run that has started but has not been reported yet. */
export interface HttpRun {
  readonly leaseToken: number;
  readonly processor: string;
  readonly arguments: Uint8Array;
  readonly context: TaskContext;
  /** For a worker that uses steps: what earlier executions have stored. Undefined until it is loaded, and once it is given. */
  stored?:
    | undefined
    | {
        readonly steps: readonly ToldStep[];
        readonly entries: number;
        readonly undos: readonly OpenUndo[];
        readonly hasOldRules: boolean;
      };
  /** True if the worker had no free slot when the run was sent. */
  isAhead?: boolean;
  /** For a batch processor: the number that the runs of one batch share. */
  readonly batch?: number | undefined;
}

interface HeldRun extends HttpRun {
  /** True once a poll has returned the run to the worker. */
  isGiven: boolean;
  execution?: HttpExecution;
  /** What its batch has paid. The call goes on even if the run's attempt ends. */
  readonly paid: PaidCall | undefined;
  resolve(result: Uint8Array | Restart): void;
  reject(error: unknown): void;
}

interface Waker {
  wake(busyMs: number, warning: string): void;
  log(text: string): void;
}

function wakerOf({ context }: HttpRun): Waker {
  const attempt = AttemptContext.attemptOf(context);
  return { wake: attempt.stepHost!.wakerOf!(attempt), log: attempt.lateLog() };
}

/** What a worker uses of its driver. */
export type HttpWorkerDriver = Pick<
  StandInDriver,
  | 'start'
  | 'claimedIn'
  | 'isConfirmed'
  | 'isExtra'
  | 'wake'
  | 'isLate'
  | 'giveBack'
  | 'reportStored'
  | 'beginDrain'
  | 'drain'
  | 'passOn'
>;

interface HttpWorkerOptions extends StepUse {
  readonly slots?: number;
  /** See `HttpSteps.heldBytesMax`. */
  readonly heldStepBytesMax?: number | undefined;
  readonly batches?: ReadonlyMap<string, InMs<BatchSettings>> | undefined;
  /** Only for a resumable worker. `running`: the lease tokens that it brings from an earlier login. */
  readonly resumption?: (Omit<Succession, 'inherited'> & { readonly running: readonly number[] }) | undefined;
}

/** How a run has ended: with a result or a failure, unfinished, or before it began. */
export type HttpEnd = HttpSuccess | HttpFailure | 'given-up' | 'returned';

/** A result, or what a worker says about a run with a mailbox. */
export type HttpSuccess = Uint8Array | MailboxEnd;

interface MailboxEnd {
  readonly result: Uint8Array | Restart;
  /** See `HttpSteps.signalsRead`. Without it, each signal that has closed a wait counts as read. */
  readonly unreadWaits?: readonly string[] | undefined;
}

export interface HttpFailure {
  readonly error: string;
  readonly errorCopy?: string;
  readonly traceparent?: string | undefined;
  readonly facts?: FailureFacts;
  readonly isFinal: boolean;
  readonly refusesArguments?: boolean | undefined;
  readonly retryAfterMs: number | undefined;
  /** The report of a throttle, which replaces the other fields. */
  readonly throttle?: Report | undefined;
}

/**
 * The server's proxy for an *HTTP worker*, which is an external program that takes runs over HTTP. The proxy runs a
 * `StandInDriver` on that program's behalf. The driver's processors just wait for the HTTP worker's reports.
 *
 * The driver starts runs only while the HTTP worker is polling, which means that a call of `take` is pending. A run
 * that hasn't started has not used an attempt. So if the HTTP worker stops polling, the run can still go to another
 * worker, even if the run allows only one attempt.
 *
 * The states of a run:
 *
 * ```
 *            poll                 answer of the poll             report
 *  waiting ───────► started, held ─────────────────► given ──────────────────► ended
 *                                                      └─ not in the next poll, or the worker is lost ─► lost
 * ```
 *
 * A poll can end while a run is starting. The run is then held for the next poll. If a heartbeat, a logout or the run's
 * timeout comes first, its lease is returned.
 *
 * A *resumable* worker outlives this proxy: its next login creates another one, which inherits its runs. See `Succession`.
 */
export class HttpWorker {
  readonly id: string;
  readonly succession: Succession | undefined;
  readonly lookahead: RunsAhead = new RunsAhead();
  readonly preparations: HttpPreparations = new HttpPreparations(clock);
  readonly requests: SharedRequests = new SharedRequests(clock);
  readonly batches: ReadonlyMap<string, InMs<BatchSettings>>;
  readonly #driver: HttpWorkerDriver;
  readonly #slots: number;
  readonly #heldStepBytesMax: number;
  readonly #inherited: readonly number[];
  /** The attempts that `end` has reported, until `unstored` finds them on disk. */
  readonly #reported = new Map<number, Attempt>();
  /** The runs that have started and have not been reported or lost, by lease token. */
  readonly #runs = new Map<number, HeldRun>();
  readonly #wakers = new BoundedMap<number, Waker>(wakersMax, 'drop oldest');
  readonly #usesSteps: boolean;
  readonly #stepUse: StepUse;
  #poll: { readonly isExchange: boolean; end(): void } | undefined;
  #lostWhy: string | undefined;
  #stopsInOrder = false;
  #isDraining = false;
  #lastBatch = 0;

  /** `create` builds the driver, which must use this worker's `processorOf`, `mayStart`, `sessionEnded` and `preparations`. */
  constructor(
    id: string,
    create: (worker: HttpWorker) => HttpWorkerDriver,
    {
      steps = false,
      announcesSteps = false,
      undoesSteps = false,
      checksSteps = false,
      lacksRemoved = false,
      loadsValues = false,
      beginsStepsAfterCancel = false,
      slots = Number.POSITIVE_INFINITY,
      heldStepBytesMax = Number.POSITIVE_INFINITY,
      batches,
      resumption,
    }: HttpWorkerOptions = {},
  ) {
    this.id = id;
    this.#usesSteps = steps;
    this.#stepUse = { announcesSteps, undoesSteps, checksSteps, lacksRemoved, loadsValues, beginsStepsAfterCancel };
    this.#slots = slots;
    this.#heldStepBytesMax = heldStepBytesMax;
    this.batches = batches ?? new Map();
    this.#inherited = resumption?.running ?? [];
    this.succession = resumption && {
      ...resumption,
      inherited: (shard = -1) =>
        this.#inherited.filter((token) => extraShardOf(token) === shard).map((token) => token % tokensPerShard),
    };
    this.#driver = create(this);
  }

  readonly mayStart = (): boolean => this.#poll !== undefined;

  /** Gives up the runs that wait for a poll. The scheduler sends them again, unless they were paused. */
  readonly sessionEnded = (withdraw: (attempt: Attempt) => boolean): void => {
    for (const run of this.#undelivered()) {
      if (!withdraw(AttemptContext.attemptOf(run.context))) continue;
      this.#runs.delete(run.leaseToken);
      run.reject(new ReportedFailure(handBackReport('the session ended before a worker received the run')));
    }
  };

  processorOf(name: string): BytesProcessor {
    const kind = { bytes: true, standsIn: true } as const;
    if (!this.batches.has(name)) return { ...kind, run: (bytes, context) => this.#hold(name, bytes, context) };
    const run = batched<Uint8Array>(name, (items, contexts) => {
      const batch = ++this.#lastBatch;
      return items.map((bytes, i) => this.#hold(name, bytes, contexts[i]!, batch));
    });
    return { ...kind, run };
  }

  /** Resolves with the lease tokens of the inherited runs that the worker keeps. */
  async start(): Promise<number[]> {
    await this.#driver.start();
    if (this.#inherited.length > 0) await this.#driver.claimedIn(this.#inherited.map(extraShardOf));
    return [...this.#runs.keys()];
  }

  /** True if the worker may have moved to another server, so that its silence here means nothing. */
  get mayHaveMoved(): boolean {
    return this.succession !== undefined && !this.#driver.isConfirmed;
  }

  /**
   * Resolves with new runs as soon as any are available. Resolves with an empty list if `waitMs` elapses, the client
   * disconnects (the signal `gone`), or a newer poll replaces this one.
   *
   * `running` lists the lease tokens of the runs that the worker is still executing. If an earlier poll returned a run
   * that is neither in this list nor reported, that run counts as lost: the worker never received the run, or has
   * forgotten it.
   */
  take(running: ReadonlySet<number>, waitMs: number, gone: AbortSignal): Promise<readonly HttpRun[]> {
    for (const [token, run] of this.#runs) {
      if (run.isGiven && !running.has(token)) this.#lose(token, run, 'the worker no longer has the run');
    }
    return this.poll(this.#isDraining ? 0 : waitMs, gone);
  }

  /** Like `take`, but loses no run, and also waits during a drain. The poll of an exchange ends when a run must stop. */
  async poll(waitMs: number, gone: AbortSignal, isExchange = false): Promise<readonly HttpRun[]> {
    this.#poll?.end();
    const poll = { isExchange, end: (): void => {} };
    this.#poll = poll;
    const isDismissing = [...this.#runs.values()].some(({ execution }) => execution?.isDismissed);
    await wokenWithin(clock, isDismissing ? Math.min(waitMs, dismissalPollMs) : waitMs, (wake) => {
      poll.end = wake;
      gone.addEventListener('abort', poll.end, { once: true });
      if (gone.aborted || this.#lostWhy !== undefined || this.#deliverable().length > 0) poll.end();
      else this.#driver.wake();
    });
    gone.removeEventListener('abort', poll.end);
    if (this.#poll !== poll) return [];
    this.#poll = undefined;
    if (gone.aborted) return [];
    for (const run of this.#undelivered()) {
      const attempt = AttemptContext.attemptOf(run.context);
      if (attempt.isHeld) this.#lose(run.leaseToken, run, 'the run is throttled');
      else if (this.#driver.isLate(attempt)) this.#lose(run.leaseToken, run, 'it is too late to start the run');
    }
    const runs = this.#deliverable();
    // A batch takes one slot, and is never ahead.
    const taken = new Set<number | HeldRun>();
    for (const run of this.#runs.values()) if (run.isGiven || run.batch !== undefined) taken.add(run.batch ?? run);
    let free = this.#slots - taken.size;
    for (const run of runs) {
      run.isAhead = isExchange && run.batch === undefined && free-- <= 0;
      if (run.isAhead) this.lookahead.given();
      run.isGiven = true;
      run.execution?.permits.given();
    }
    return runs.map((run) => {
      if (run.stored === undefined) return run;
      const given = { ...run };
      run.stored = undefined;
      return given;
    });
  }

  /**
   * Handles a heartbeat. Returns the lease tokens of the runs that were cancelled or have timed out. The worker should
   * stop these runs. Also gives up the runs that still wait for a poll, because a busy worker may not poll for long.
   */
  stopped(): number[] {
    if (this.#poll === undefined) {
      for (const run of this.#undelivered()) this.#lose(run.leaseToken, run, 'the worker did not take the run');
    }
    return this.stopping();
  }

  /** True if the steps that a stopped run is executing are still awaited. */
  mayFinishStep(token: number): boolean {
    return this.#runs.get(token)?.execution?.mayFinish === true;
  }

  hasTimedOut(token: number): boolean {
    return AttemptContext.attemptOf(this.#runs.get(token)!.context).stopCause === 'timed-out';
  }

  stopping(): number[] {
    return [...this.#runs].filter(([, { context }]) => context.signal.aborted).map(([token]) => token);
  }

  /**
   * Ends the pending poll, and tells the scheduler to send no more runs. The worker can't do that safely by closing the
   * poll's connection, because an answer with runs may be on its way.
   */
  drain(): void {
    if (this.#isDraining) return;
    this.#isDraining = true;
    this.#poll?.end();
    // A worker with steps may wake its suspended runs until it logs out, which needs the driver's session.
    if (this.#usesSteps) this.#driver.beginDrain();
    // `close` awaits the same drain, and gets its error.
    else void this.#driver.drain().catch(() => {});
  }

  log(token: number, text: string, progress: number | undefined): void {
    const { context, execution } = this.#requireRun(token);
    if (execution !== undefined) execution.log.write({ text, progress });
    else if (progress === undefined) context.log(text);
    else context.progress(progress, text);
  }

  /** Replaces the runs that the run's processor awaits. See model/result-waits.ts. */
  awaits(token: number, runs: readonly string[], steps: readonly string[], timedRuns: readonly string[]): void {
    for (const run of [...runs, ...timedRuns]) parseRunId(run);
    const attempt = AttemptContext.attemptOf(this.#requireRun(token).context);
    endlessWaits.set(
      attempt,
      runs.map((run, i) => ({ run, jobsTopicId: 0, steps: i === 0 ? steps : [] })),
    );
    timedWaits.set(
      attempt,
      timedRuns.map((run) => ({ run, jobsTopicId: 0, steps: [] })),
    );
  }

  /** Like `OutputLink.storeAt`. Resolves with the bytes that the run may still emit. */
  async emit(token: number, from: number, values: readonly OutputValue[]): Promise<number> {
    const outputLink = AttemptContext.attemptOf(this.#requireRun(token).context).openOutput().link;
    const text = `the output is not on disk after ${storeMsMax} ms: send it again`;
    const late = (): Error => new TaskdError(ErrorCode.OUTCOME_UNKNOWN, text);
    const { roomBytes, refusal } = await failAfter(clock, storeMsMax, outputLink.storeAt!(from, values), late);
    if (refusal !== undefined) throw new TaskdError(outputCodes[refusal.code] ?? refusal.code, refusal.message);
    return roomBytes;
  }

  /** Resolves when the run's defaults are on disk. */
  async storeDefaults(token: number, defaults: string): Promise<void> {
    const journalLink = AttemptContext.attemptOf(this.#requireRun(token).context).flow.link;
    const text = `the defaults are not on disk after ${storeMsMax} ms: give the run up, and take it again`;
    const late = (): Error => new TaskdError(ErrorCode.OUTCOME_UNKNOWN, text);
    const refusal = await failAfter(clock, storeMsMax, journalLink.storeDefaults(Buffer.from(defaults)), late);
    if (refusal !== undefined) throw refused(refusal);
  }

  /** Begins the throttle of `report` while the run goes on. Resolves when it is in force. */
  async throttle(token: number, { throttle, retryAfterMs }: Report): Promise<void> {
    const journalLink = AttemptContext.attemptOf(this.#requireRun(token).context).flow.link;
    const text = `the throttle is not on disk after ${storeMsMax} ms: send it again`;
    const late = (): Error => new TaskdError(ErrorCode.OUTCOME_UNKNOWN, text);
    const refusal = await failAfter(clock, storeMsMax, journalLink.throttle!(throttle!, retryAfterMs!), late);
    if (refusal !== undefined) throw refused(refusal);
  }

  /** Sets what the current try of `step` has really used, or else the batch or the attempt. Resolves when that is on disk. */
  async correct(token: number, step: string | undefined, used: Uses): Promise<void> {
    const { context, execution, paid } = this.#requireRun(token);
    if (step !== undefined && !execution?.payments.mayHaveBegun(step)) {
      throw invalid(`the step ${shown(step)} is not executing with "uses": send "used" before its try ends`);
    }
    const payments = AttemptContext.attemptOf(context).flow.link.payments();
    const ofBatch = used.filter(({ name }) => paid?.uses.some((use) => use.name === name));
    const others = used.filter((use) => !ofBatch.includes(use));
    const stored = Promise.all([
      ofBatch.length > 0 ? paid!.correct(ofBatch) : undefined,
      others.length > 0 ? payments.correct(step ?? '', others) : undefined,
    ]);
    const text = `the correction is not on disk after ${storeMsMax} ms: send it again`;
    const late = (): Error => new TaskdError(ErrorCode.OUTCOME_UNKNOWN, text);
    const refusal = (await failAfter(clock, storeMsMax, stored, late)).find((each) => each !== undefined);
    if (refusal !== undefined) throw refused(refusal);
  }

  /** Calls `work` with the execution of a run. Rejects with OUTCOME_UNKNOWN if it takes longer than `storeMsMax`. */
  async withSteps<T>(token: number, work: (execution: HttpExecution) => Promise<T>): Promise<T> {
    const { execution, context, batch } = this.#requireRun(token);
    if (batch !== undefined) throw invalid(stepsInBatch);
    if (execution === undefined) throw invalid(usesNoSteps);
    if (AttemptContext.attemptOf(context).phase !== LeasePhase.RUNNING) {
      throw new TaskdError(ErrorCode.NOT_FOUND, `the run with the lease token ${token} was stopped: give it up`);
    }
    const text = `the step is not on disk after ${storeMsMax} ms: give the run up, and take it again`;
    const late = (): Error => new TaskdError(ErrorCode.OUTCOME_UNKNOWN, text);
    return failAfter(clock, storeMsMax, work(execution), late).finally(() => {
      if (execution.isDismissed) this.#poll?.end();
    });
  }

  /** Reports that a run only waits, may not begin its next step, or was throttled in one. Settles like `succeeded`. */
  async suspend(token: number, throttle?: Report, knownEntries = 0, leaving: Leaving = {}): Promise<void> {
    await this.withSteps(token, (execution) => execution.checkSuspension(throttle, leaving));
    const run = this.#removeForReport(token);
    this.#wakers.set(token, wakerOf(run));
    run.execution!.steps.knows(knownEntries);
    run.execution!.suspend(throttle, leaving);
    await this.#stored(run);
  }

  /** See `HttpExecution.accept`. Ignores a run that has ended, or that can have no steps. */
  accept(token: number, accepted: AcceptedJson | undefined): void {
    const run = accepted && this.#runs.get(token);
    if (!run) return;
    run.execution?.accept(accepted);
    if (accepted.defaults)
      AttemptContext.attemptOf(run.context).flow.acceptance.add({ defaults: Buffer.from(accepted.defaults) });
  }

  /** See `RunReport.refused_step`. Call this before the run's report. Ignores a run that isn't cancelled. */
  noteRefusal(token: number, step: string | undefined): void {
    const run = step === undefined ? undefined : this.#runs.get(token);
    const flow = run && AttemptContext.attemptOf(run.context).flow;
    if (flow?.start.isCancelled) flow.refusedStep = step;
  }

  /** See `StepHost.wentOn`. The request may overtake that of the suspension. */
  wake(token: number, busyMs: number | undefined, warning?: string): void {
    const waker = this.#wakers.get(token) ?? wakerOf(this.#requireRun(token));
    if (warning) waker.log(warning);
    if (busyMs === undefined) return;
    waker.wake(busyMs, warning || 'a branch has failed after its run was suspended');
    this.#wakers.delete(token);
  }

  /**
   * Reports that a run has succeeded, restarts, or has undone its work. Resolves once the report is on disk.
   * Rejects with OUTCOME_UNKNOWN if that takes longer than `storeMsMax`.
   */
  succeeded(token: number, success: HttpSuccess): Promise<void> {
    return this.#stored(this.#succeed(token, success));
  }

  #succeed(token: number, success: HttpSuccess): HeldRun {
    const { result, unreadWaits }: MailboxEnd = success instanceof Uint8Array ? { result: success } : success;
    const run = this.#removeForReport(token);
    const { flow } = AttemptContext.attemptOf(run.context);
    const { execution } = run;
    const { defersWaits, hasNewUndos, hasRefusedSignal } = execution?.steps ?? {};
    const awaitsChildren = result instanceof Restart && execution?.steps.holdsRestart;
    if (execution?.isDismissed || defersWaits || hasNewUndos || hasRefusedSignal || awaitsChildren)
      execution!.suspend();
    else if (flow.start.isUndoing) {
      const { error = '', errorCopy = '' } = flow.start;
      run.reject(new ReportedFailure({ outcome: taskd.Outcome.OUTCOME_UNDONE, error, errorCopy }));
    } else if (flow.start.isCancelled) {
      run.reject(new ReportedFailure({ outcome: taskd.Outcome.OUTCOME_CANCELLED, error: 'the run was cancelled' }));
    } else if (result instanceof Restart && run.execution === undefined) {
      run.reject(invalid(run.batch === undefined ? usesNoSteps : stepsInBatch));
    } else if (unreadWaits === undefined || run.execution === undefined) run.resolve(result);
    else {
      void run.execution.steps.signalsRead(unreadWaits).then((read) => {
        flow.signalsRead = read;
        run.resolve(result);
      });
    }
    return run;
  }

  /** Reports that an attempt has failed. Resolves and rejects like `succeeded`. */
  failed(token: number, failure: HttpFailure): Promise<void> {
    return this.#stored(this.#fail(token, failure));
  }

  #fail(token: number, failure: HttpFailure): HeldRun {
    const { error, errorCopy, isFinal, retryAfterMs, traceparent, throttle, facts = {} } = failure;
    const run = this.#removeForReport(token);
    const report: Report = { outcome: taskd.Outcome.OUTCOME_FAILED, error: error.slice(0, errorTextMax) };
    if (errorCopy) report.errorCopy = errorCopy;
    if (facts.failedStep) report.failedStep = facts.failedStep;
    if (traceparent) report.traceparent = traceparent;
    if (failure.refusesArguments) report.refusesArguments = true;
    if (isFinal) report.nonRetryable = true;
    else if (retryAfterMs !== undefined) report.retryAfterMs = retryAfterMs;
    Object.assign(report, run.execution?.failed(facts));
    // The error may be the dismissal itself.
    if (run.execution?.isDismissed) run.execution.suspend(throttle);
    else run.reject(new ReportedFailure(throttle ?? report));
    return run;
  }

  /** Ends a run without waiting for the disk. Returns false if the run had ended already. */
  end(token: number, end: HttpEnd): boolean {
    const run = this.#runs.get(token);
    if (run === undefined) return false;
    const attempt = AttemptContext.attemptOf(run.context);
    const isRunning = attempt.phase === LeasePhase.RUNNING;
    if (end === 'returned') run.isGiven = false;
    if (typeof end === 'string' || !isRunning) this.#lose(token, run, 'the worker no longer has the run');
    else if ('error' in end) this.#fail(token, end);
    else this.#succeed(token, end);
    this.#reported.set(token, attempt);
    return isRunning;
  }

  /** Returns the lease tokens of the runs whose `end` is not on disk yet. */
  unstored(): number[] {
    for (const [token, { phase }] of this.#reported) if (phase === LeasePhase.FORGOTTEN) this.#reported.delete(token);
    return [...this.#reported.keys()];
  }

  /** Resolves when the `end` of these runs is on disk, or after `storeMsMax`. */
  async endsStored(tokens: readonly number[]): Promise<void> {
    const attempts = tokens.flatMap((token) => this.#reported.get(token) ?? []);
    await Promise.all(attempts.map((attempt) => this.#driver.reportStored(attempt, storeMsMax)));
  }

  /** Leaves the worker's runs to its next login. Waits at most `limitMs` for the last reports and log lines. */
  async passOn(limitMs: number): Promise<void> {
    this.#lostWhy = 'the worker has left this server';
    this.preparations.close();
    this.#poll?.end();
    for (const run of this.#undelivered()) this.#lose(run.leaseToken, run, this.#lostWhy);
    for (const { execution } of this.#runs.values()) execution?.end();
    await this.#driver.passOn(limitMs);
  }

  async #stored({ context }: HeldRun): Promise<void> {
    if (await this.#driver.reportStored(AttemptContext.attemptOf(context), storeMsMax)) return;
    const text = `the report is not on disk after ${storeMsMax} ms; this server keeps trying, so don't send it again`;
    throw new TaskdError(ErrorCode.OUTCOME_UNKNOWN, text);
  }

  /**
   * Hands the worker's runs back if it stops in order, and otherwise reports them as lost. Resolves once the reports are
   * on disk, or after several seconds.
   */
  async close(why: string, stopsInOrder: boolean): Promise<void> {
    this.#lostWhy = why;
    this.#stopsInOrder = stopsInOrder;
    this.preparations.close();
    this.#poll?.end();
    for (const [token, run] of this.#runs) this.#lose(token, run, why);
    await this.#driver.drain();
  }

  #undelivered(): HeldRun[] {
    return [...this.#runs.values()].filter(({ isGiven }) => !isGiven);
  }

  #deliverable(): HeldRun[] {
    return this.#undelivered().filter((run) => run.stored !== undefined || !this.#hasSteps(run));
  }

  #hasSteps({ batch }: HeldRun): boolean {
    return this.#usesSteps && batch === undefined;
  }

  #requireRun(token: number): HeldRun {
    const run = this.#runs.get(token);
    if (run !== undefined) return run;
    const text = `the worker has no run with the lease token ${token}: the run was already reported, stopped or lost`;
    throw new TaskdError(ErrorCode.NOT_FOUND, text);
  }

  /** Throws NOT_FOUND if the driver has stopped waiting for the run and has reported it already. */
  #removeForReport(token: number): HeldRun {
    const run = this.#requireRun(token);
    this.#runs.delete(token);
    run.execution?.end();
    if (AttemptContext.attemptOf(run.context).phase === LeasePhase.RUNNING) return run;
    throw new TaskdError(
      ErrorCode.NOT_FOUND,
      `the report is too late: the run with the lease token ${token} was stopped`,
    );
  }

  #hold(processor: string, bytes: Uint8Array, context: TaskContext, batch?: number): Promise<Uint8Array | Restart> {
    return new Promise((resolve, reject) => {
      const attempt = AttemptContext.attemptOf(context);
      const { shard } = attempt;
      const token = context.leaseToken + (this.#driver.isExtra(shard) ? (shard + 1) * tokensPerShard : 0);
      const isGiven = attempt.adoption?.earlier !== undefined;
      const paid = isGiven ? this.#inheritedCall(processor, attempt) : attempt.batch?.payment;
      const run: HeldRun = {
        leaseToken: token,
        processor,
        arguments: bytes,
        context,
        batch,
        isGiven,
        paid,
        resolve,
        reject,
      };
      this.#runs.set(token, run);
      if (this.#lostWhy !== undefined && !isGiven) this.#lose(token, run, this.#lostWhy);
      context.signal.addEventListener('abort', () => {
        if (!run.isGiven) this.#lose(token, run, 'the run was stopped before a worker received it');
        else if (this.#poll?.isExchange) this.#poll.end();
      });
      attempt.flow.remote = {
        hold: async () => {
          if (run.isGiven) await run.execution?.hold();
          else if (this.#runs.get(token) === run)
            this.#lose(token, run, 'the run was paused before a worker received it');
        },
        get isExecuting() {
          return run.execution !== undefined && (run.execution.permits.isExecuting || run.execution.steps.hasLateTries);
        },
      };
      if (attempt.isHeld) void attempt.flow.remote.hold();
      if (this.#hasSteps(run) && this.#runs.has(token)) void this.#load(run);
      else this.#poll?.end();
    });
  }

  /** The payment that an earlier server has made for a batch. Only the batch's first run can correct it. */
  #inheritedCall(processor: string, attempt: Attempt): PaidCall | undefined {
    const uses = this.batches.get(processor)?.uses;
    return (
      uses && { uses: checkedUses(uses), correct: (used) => attempt.flow.link.payments().correct(processor, used) }
    );
  }

  async #load(run: HeldRun): Promise<void> {
    const fail = (error: unknown): Error => {
      if (this.#runs.get(run.leaseToken) === run) this.#runs.delete(run.leaseToken);
      run.execution!.end();
      run.reject(error);
      return new TaskdError(ErrorCode.NOT_FOUND, `${thrownMessage(error)}: give the run up`);
    };
    run.execution = new HttpExecution(run.context, this.#stepUse, () => this.#isDraining, fail);
    run.execution.steps.heldBytesMax = this.#heldStepBytesMax;
    try {
      if (run.isGiven) {
        run.execution.permits.inherited();
        run.execution.payments.isInherited = true;
        return await run.execution.steps.resume(
          AttemptContext.attemptOf(run.context).adoption!.earlier!.storedSteps > 0,
        );
      }
      const { steps, values } = run.execution;
      const listed = await values.listed(await steps.load());
      run.stored = { steps: listed, entries: steps.length, undos: steps.undos, hasOldRules: steps.hasOldRules };
      if (this.#runs.get(run.leaseToken) === run) this.#poll?.end();
    } catch (error) {
      fail(error);
    }
  }

  #lose(token: number, run: HeldRun, why: string): void {
    this.#runs.delete(token);
    if (run.execution?.isDismissed) {
      run.execution.suspend();
      return;
    }
    run.execution?.end();
    // A run that was never sent must not use an attempt. Once its lease is returned, the driver ignores the rejection.
    const attempt = AttemptContext.attemptOf(run.context);
    if (!run.isGiven && (attempt.stopCause === undefined || attempt.stopCause === 'timed-out'))
      this.#driver.giveBack(attempt);
    const report = this.#stopsInOrder ? handBackReport(why) : { outcome: taskd.Outcome.OUTCOME_ABANDONED, error: why };
    run.reject(new ReportedFailure(report));
  }
}
