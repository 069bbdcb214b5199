/** What steps add to an attempt. Its execution is in this thread, or `remote` stands for one elsewhere. */
import { digestsIn } from '../../base/digest.js';
import { invalid } from '../../base/errors.js';
import { stepsInBatch } from '../../model/batches.js';
import { leftArtifactsMax } from '../../model/steps.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import type { StepDefaults } from '../processors/processor.js';
import { Acceptance } from '../steps/acceptance.js';
import type { ExecutingAttempt, RequestKind } from '../steps/ask.js';
import { Execution, tooLate } from '../steps/execution.js';
import type { JournalLink, JournalStart, LeftOff, RemoteSteps, SignalsRead } from '../steps/journal-link.js';
import { StepPromise } from '../steps/step-promise.js';
import { Undone } from '../steps/undoing.js';
import type { LogLine } from './attempt-log.js';
import type { Deferred } from './deferred.js';
import type { DispatchedLease } from './dispatched-lease.js';
import { EarlyThrottle, failureReport, type Report } from './report.js';
import { restartWith, returnRestart } from './restart.js';
import type { AttemptStopped } from './run-error.js';

const repeatedLinesMax = 100;
const noHashes: readonly number[] = [];
const noDefaults: StepDefaults = {};

/** What a flow uses of its `Attempt`. */
interface AttemptOfFlow
  extends ExecutingAttempt,
    Pick<DispatchedLease, 'shard' | 'run' | 'createdMs' | 'batch' | 'isHosted' | 'standsIn'> {
  readonly deferred: Deferred | undefined;
  readonly stopped: AttemptStopped | undefined;
  isHeld?: true;
  readonly acceptsArguments?: true;
  write(line: LogLine): void;
}

export class AttemptFlow {
  start: JournalStart;
  defaults: StepDefaults = noDefaults;
  /** See `JournalHead.defaults_artifact`. It is loaded into `start` before the processor is called. */
  readonly defaultsArtifact: string | undefined;
  /** Created when the processor first uses a step. */
  execution: Execution | undefined;
  remote: RemoteSteps | undefined;
  readonly acceptance: Acceptance = new Acceptance();
  /** Set before a suspension if a step was throttled. It is reported instead of the suspension. */
  throttle: Report | undefined;
  /** The lines since the latest outcome that were left out of the log, because an earlier execution has written them. */
  repeatedLines: LogLine[] | undefined;
  /** Set when the processor has returned, if the run has waited for signals. */
  signalsRead: SignalsRead | undefined;
  /** The digests of the artifacts of the arguments and the journal, as far as a restart reports them. */
  artifacts: Set<string> | undefined;
  /** Set before a suspension or a failure is reported. */
  leftOff: LeftOff | undefined;
  /** See `RunReport.refused_step`. */
  refusedStep: string | undefined;
  /** The latest call of `restart`. */
  #restart: { readonly promise: StepPromise; hasFailed: boolean } | undefined;
  /** The processor's promise never settles after a suspension, so code around it must listen here. */
  readonly onSuspended: (() => void)[] = [];
  readonly #attempt: AttemptOfFlow;
  #link: JournalLink | undefined;
  #isCancelFinal = false;
  /** See `endWith`. */
  #ending: Error | undefined;
  #endCall: ((error: Error) => void) | undefined;
  #warned: Set<string> | undefined;

  constructor(attempt: AttemptOfFlow, head?: taskd.JournalHead.$Properties) {
    this.#attempt = attempt;
    this.defaultsArtifact = head?.defaultsArtifact || undefined;
    this.start = {
      length: head?.length ?? 0,
      shard: attempt.shard,
      originRun: head ? (head.originRun ?? 0) : attempt.run,
      originMs: head ? (head.originMs ?? 0) : attempt.createdMs,
      isCancelled: head?.isCancelled ?? false,
      isUndoing: head?.isUndoing ?? false,
      beginsStepsAfterCancel: head?.beginsStepsAfterCancel ?? false,
      mayWiden: head?.mayWiden ?? false,
      error: head?.error ?? '',
      errorCopy: head?.errorCopy ?? '',
      stableRun: head?.stableRun ?? undefined,
      stableMs: head?.stableMs ?? 0,
      seenEntries: head?.seenEntries ?? 0,
      answeredEntries: head?.answeredEntries ?? 0,
      busyMs: head?.busyMs ?? 0,
      lateFailures: head?.lateFailures ?? 0,
      isNewAttempt: head?.isNewAttempt ?? false,
      hasAcceptedArguments: head?.hasAcceptedArguments ?? false,
      // The bytes may point into a reused receive buffer.
      defaults: head?.defaults?.length ? new Uint8Array(head.defaults) : undefined,
      wasSuspended: head?.seenEntries != null,
      checkedFrom: head?.checkedFrom ?? 0,
      underWay: head?.underWay ?? noHashes,
    };
  }

  get link(): JournalLink {
    return (this.#link ??= this.#attempt.stepHost!.linkOf(this.#attempt));
  }

  /** Calls the function `kind` of the context. */
  ask(kind: RequestKind, name: string, second?: unknown, third?: unknown): Promise<unknown> {
    const attempt = this.#attempt;
    if (attempt.deferred?.isCalling) {
      return Promise.reject(invalid(`it has called ${kind}, but the execution has ended: use finally for steps`));
    }
    if (this.execution === undefined) {
      if (attempt.hasEnded) return tooLate(kind, name);
      const problem = this.#problemWith(kind);
      if (problem !== '') return Promise.reject(invalid(problem));
    }
    const execution = this.execution ?? this.#beginExecution();
    if (this.hasCalledRestart && (kind === 'sleep' || kind === 'waitFor')) {
      const text = `the processor goes on to ${kind} "${name}" after it has called restart: ${returnRestart}`;
      if (!execution.isRepeating) this.warnOnce('restart', text);
    }
    return execution.ask(kind, name, second, third);
  }

  #beginExecution(): Execution {
    const attempt = this.#attempt;
    const execution = (this.execution = new Execution(attempt));
    if (attempt.acceptsArguments) this.acceptance.add({ hasArguments: true });
    if (attempt.stopped !== undefined) this.stop();
    if (attempt.isHeld) execution.hold();
    return execution;
  }

  /** See `Execution.fitted`. Code that has used no step can be older than its run too. */
  fitted(): Promise<void> | undefined {
    const { start, defaults } = this;
    if (this.execution?.hasAbandonedCode) return new Promise(() => {});
    if (start.length === 0 || start.isUndoing || defaults.catchUp) return undefined;
    if (this.#attempt.standsIn || this.#problemWith('return') !== '') return undefined;
    return (this.execution ?? this.#beginExecution()).fitted();
  }

  #problemWith(kind: string): string {
    if (this.#attempt.batch !== undefined) return stepsInBatch;
    if (!this.#attempt.isHosted) return '';
    return `middleware can't use ${kind} around a thread or process: use it in the processor`;
  }

  /**
   * Calls the processor of a cancelled run, and lets the execution wind up before it passes the outcome on. Use it around
   * the middleware, and also inside it, so that the middleware ends after the undos.
   */
  callCancelled(processor: () => unknown): Promise<unknown> {
    const call = async (): Promise<unknown> => {
      let value: unknown;
      try {
        value = await processor();
      } catch (error) {
        // Before its first step, the processor may have failed for a passing reason, so the undoing is tried again.
        if (this.#ending === undefined) await this.execution?.windUp(true);
        throw this.#ending ?? error;
      }
      if (this.#ending === undefined) await this.execution?.windUp(false);
      if (this.start.isUndoing && (this.execution ?? this.remote) === undefined) this.endWith(new Undone(this.start));
      if (this.#ending !== undefined) throw this.#ending;
      return value;
    };
    return new Promise((resolve, reject) => {
      this.#endCall = reject;
      call().then(resolve, reject);
    });
  }

  /** Ends an execution that undoes steps with this error, whatever its processor and its middleware return or throw. */
  endWith(error: Error): void {
    this.#ending ??= error;
    this.#endCall?.(this.#ending);
  }

  /** See `TaskContext.restart`. Resolves with a `Restart`. */
  restart(args: unknown): Promise<unknown> {
    const attempt = this.#attempt;
    const isInStep = this.execution?.tries.origin.current() !== undefined;
    const problem = isInStep
      ? `restart was called in the function of a step: ${returnRestart}`
      : this.#problemWith('restart');
    const cancel = attempt.stopped?.stopCause === 'cancelled' ? attempt.stopped : undefined;
    if (problem === '' && (this.start.isCancelled || (cancel && this.execution))) return this.ask('restart', 'restart');
    const checked = async (): Promise<unknown> => {
      if (problem !== '') throw invalid(problem);
      if (cancel !== undefined) throw cancel;
      const restart = await restartWith(args, attempt.task, attempt.format);
      await this.execution?.childrenEnded();
      return restart;
    };
    const promise = StepPromise.create(
      (resolve, reject) =>
        void checked().then(resolve, (error: unknown) => {
          call.hasFailed = true;
          reject(error);
        }),
    );
    const call = (this.#restart = { promise, hasFailed: false as boolean });
    return promise;
  }

  /** A call whose error the processor has caught doesn't count. */
  get hasCalledRestart(): boolean {
    return this.#restart !== undefined && !(this.#restart.hasFailed && StepPromise.wasRead(this.#restart.promise));
  }

  /** Notes the artifact of a large payload, and the one that its trailer may name. */
  usedArtifact(digest: string, trailer?: Uint8Array | null): void {
    const artifacts = (this.artifacts ??= new Set());
    if (artifacts.size < leftArtifactsMax) artifacts.add(digest);
    if (trailer) for (const hex of digestsIn(trailer)) this.usedArtifact(`sha256:${hex}`);
  }

  /** Resolves when no further step can begin. The run is suspended once the steps that execute are stored. */
  async hold(): Promise<void> {
    this.#attempt.isHeld = true;
    this.execution?.hold();
    await this.remote?.hold();
  }

  /** Passes the attempt's stop on to its steps. */
  stop(): void {
    this.execution?.stop(this.#attempt.stopped!, this.isFirstCancel);
  }

  get isFirstCancel(): boolean {
    return this.#attempt.stopped?.stopCause === 'cancelled' && !this.start.isCancelled && !this.#isCancelFinal;
  }

  /** True if the attempt was cancelled, and must not end yet, because the run would undo work that is still under way. */
  get delaysUndoing(): boolean {
    return this.isFirstCancel && (this.execution?.isInStep ?? this.remote?.isExecuting ?? false);
  }

  /** The run will not undo its work, so no step goes on or is waited for. Call this after the attempt's `stop`. */
  cancelFinally(): void {
    this.#isCancelFinal = true;
    this.stop();
    this.remote?.cancelFinally?.();
  }

  /** Holds other runs back at once, because the report may be late. Returns undefined unless `thrown` is a `Throttled`. */
  beginThrottle(thrown: unknown): EarlyThrottle | undefined {
    const report = failureReport(thrown);
    if (report.throttle == null) return undefined;
    const begun = this.link.throttle?.(report.throttle, report.retryAfterMs!);
    // In `runProcessor`, the throttle begins only with the report, so none of its time passes.
    return new EarlyThrottle(report, thrown, begun ? this.#attempt.stepHost!.clock : { monotonicMs: () => 0 });
  }

  /** Returns true, and keeps the line, if an earlier execution has written it. */
  holdsBack(line: LogLine): boolean {
    const { length, wasSuspended, isNewAttempt } = this.start;
    const isResumed = (length > 0 || wasSuspended) && !isNewAttempt && this.remote === undefined;
    if (!isResumed || this.execution?.isRepeating === false) return false;
    if ((this.repeatedLines ??= []).push(line) > repeatedLinesMax) this.repeatedLines.shift();
    return true;
  }

  /** The processor has ended where earlier executions went on, so its last lines may be new, and may say why. */
  writeRepeated(): void {
    if (this.repeatedLines === undefined || this.remote !== undefined) return;
    for (const line of this.repeatedLines.splice(0)) if (line.progress == null) this.#attempt.write(line);
  }

  /** Writes the first warning about a subject. Without `text`, an earlier execution has done that. */
  warnOnce(subject: string, text?: string): void {
    if (text !== undefined && !this.#warned?.has(subject)) this.#attempt.warn(text);
    (this.#warned ??= new Set()).add(subject);
  }

  /** The cancel has dropped a request that may have undone work. `isRepeated`: an earlier execution has warned of it. */
  noteRefusal(kind: string, name: string, isRepeated = false): void {
    this.refusedStep ??= name;
    const cause = this.start.isUndoing ? 'the run is undoing its steps' : 'the run is cancelled';
    const text = `${kind} "${name}" was refused, because ${cause}: if it helps to undo work, give it cancellable: false`;
    this.warnOnce('refusal', isRepeated ? undefined : text);
  }
}
