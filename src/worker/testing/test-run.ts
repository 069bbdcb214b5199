/** Executes a run of a unit test until it ends: the worker's part, with a `MemoryJournal` as its scheduler. */
import { invalid } from '../../base/errors.js';
import { codecOf } from '../../client/logger-option.js';
import { isTask } from '../../model/declared-task.js';
import { checkedLabels, childLabels, labelsIn } from '../../model/labels.js';
import { type PayloadCodec, resultValue } from '../../model/payload.js';
import { attemptsDefault } from '../../model/retry-defaults.js';
import { formatRunId, parseRunId } from '../../model/run-id.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Timer } from '../../runtime/clock.js';
import { NodeClock } from '../../runtime/node/node-clock.js';
import { Attempt } from '../attempts/attempt.js';
import { failureReport, type Report, ReportedFailure } from '../attempts/report.js';
import { AttemptStopped, type StopCause } from '../attempts/run-error.js';
import { LeaseBatch } from '../batch-queue.js';
import type { HeldLease } from '../lease-core.js';
import { batchOf } from '../processors/batch-processor.js';
import { around, type Middleware } from '../processors/middleware.js';
import {
  callable,
  decodingWith,
  hasJsonRun,
  isBatch,
  type NamedContext,
  type Processor,
  type Related,
  type StepDefaults,
} from '../processors/processor.js';
import { stepDefaultsOf, withStepDefaults } from '../processors/step-defaults.js';
import { inlineFormOf } from '../task.js';
import { type ChildEnd, type Family, MemoryJournal, type StuckChild } from './memory-journal.js';
import { MemoryOutput } from './memory-output.js';
import { type Ending, undoneEnding } from './undone-ending.js';

const { Outcome, StepKind } = taskd;

/** Warns on standard error of what JSON loses. @internal */
export const testJson: PayloadCodec = codecOf({}, new NodeClock());

/** Properties of the attempt. The processor sees them in its context. */
export interface AttemptOptions extends Related, StepDefaults {
  /** The run's id, such as '3:17'. Default: '0:1'. */
  readonly runId?: string;
  /** The number that the processor sees as `context.attempt`. Default: 1. */
  readonly attempt?: number;
  /** The number that it sees as `context.attemptsMax`. A failure of the last attempt undoes the steps. Default: that of the task, or 14. */
  readonly attemptsMax?: number;
  /** The name that the processor sees as `context.job`. Default: the run belongs to no job. */
  readonly job?: string;
  /** When the run was due. Default: now. */
  readonly dueMs?: number;
  /** When the run was created. Default: `dueMs`. */
  readonly createdMs?: number;
  /** The processor's name. Default: 'runProcessor'. */
  readonly processor?: string;
  /** The app's name. Default: 'test'. */
  readonly app?: string;
  /** The attempt's signal is aborted after this time. Default: no limit. */
  readonly timeoutMs?: number;
  /** The run is stopped as by a cancel after this much virtual time, and ends as 'timed-out'. Default: that of the task, or no limit. */
  readonly finishWithinMs?: number | undefined;
  /** Abort this signal to cancel the run, and the children that are executing. */
  readonly cancel?: AbortSignal;
  /** Encodes the arguments and the result. Default: JSON. */
  readonly codec?: PayloadCodec;
  /** Called around the processor and its children, as in a worker. */
  readonly middleware?: readonly Middleware[];
  /** Gets the text of each call of `context.log`. */
  readonly onLog?: (text: string) => void;
  /** Gets the arguments of each call of `context.progress`. */
  readonly onProgress?: (done: number, text: string) => void;
  /** Gets each value of `context.emit`, as a watcher would. A resumption repeats none. */
  readonly onOutput?: (value: unknown, about: { readonly step?: string; readonly passage: number }) => void;
  /** Gets the `passage` of the values that a watcher would drop, such as those of a step's failed try. */
  readonly onDiscard?: (passage: number) => void;
  /** The signals that the run gets, for its `waitFor`. Children get none. */
  readonly signals?: readonly TestSignal[];
  /**
   * What `call` runs, by the name of the child's processor. A task, a function or a `{ schema, run }` is the processor. It gets
   * one attempt, and can use steps too. A `{ batch, run }` is called for each child separately. Any other value is the
   * child's result.
   */
  readonly children?: Readonly<Record<string, TestChild | object | string | number | boolean | null | undefined>>;
}

// biome-ignore lint/suspicious/noExplicitAny: as in `JsonProcessor`
type TestChild = (args: any, context: NamedContext) => unknown;

/** A signal that `runProcessor` sends to the run, as `runs.signal` would. */
export interface TestSignal {
  /** The name that the processor passes to `waitFor`. */
  readonly name: string;
  /** What `waitFor` gives the processor as `value`. */
  readonly value?: unknown;
  /** When the signal is sent, in virtual milliseconds after the run's start. Default: 0. */
  readonly afterMs?: number;
}

/**
 * How long a processor may take to stop after its signal was aborted. A worker allows more time, but tests should
 * finish quickly.
 */
const stopGraceMs = 1_000;

/** How long a step may go on after the run's `finishWithinMs`, before it is aborted even if it is not cancellable. */
const overdueGraceMs = 9_000;

type Phase = 'working' | 'compensating' | 'undoing';

/** A run that restarts for ever must not hang its test. */
const restartsMax = 10_000;

/** @internal */
export class TestRun {
  readonly journal: MemoryJournal;
  /** For a batch processor. Set it before `finish`. */
  batch: LeaseBatch<HeldLease> | undefined;
  restarts = 0;
  readonly #processor: Processor;
  #arguments: Uint8Array;
  readonly #options: AttemptOptions;
  readonly #family: Family;
  readonly #createdMs: number;
  readonly #output: MemoryOutput;
  #token = 1;
  #seenEntries = 0;
  #isOverdue = false;
  /** Only for a child: the virtual time at which its caller's deadline stops it. */
  #callerUntilMs: number | undefined;

  static create(processor: Processor, args: Uint8Array, options: AttemptOptions): TestRun {
    const clock = new NodeClock();
    let { shard, run } = parseRunId(options.runId ?? '0:1');
    return new TestRun(processor, args, options, { clock, newRunId: () => formatRunId(shard, ++run) }, clock.wallMs());
  }

  private constructor(processor: Processor, args: Uint8Array, options: AttemptOptions, family: Family, nowMs: number) {
    this.#processor = decodingWith(options.codec, around(options.middleware ?? [], processor));
    this.#arguments = args;
    this.#options = options;
    this.#family = family;
    this.#createdMs = nowMs;
    this.#output = new MemoryOutput(options, ({ value, step, passage, isDiscard }) => {
      if (isDiscard) options.onDiscard?.(passage!);
      else options.onOutput?.(resultValue(value!, options.codec), { ...(step && { step }), passage: passage! });
    });
    this.journal = new MemoryJournal(family, nowMs, (...call) => this.#runChild(...call));
  }

  /** Resolves with undefined if the run waits for something that never happens. */
  async finish(): Promise<Ending | undefined> {
    const { journal } = this;
    this.#setDeadline();
    for (;;) {
      const ending = await this.#execute('working');
      const { outcome } = ending.report;
      const isMarked = journal.marks.size > 0;
      if (outcome === Outcome.OUTCOME_SUSPENDED) {
        await journal.childrenEnded();
        if (!this.#isStopped && !(await journal.advance(this.#seenEntries))) {
          if (journal.untilMs === Number.MAX_VALUE) return undefined;
          journal.nowMs = Math.max(journal.nowMs, journal.untilMs);
          this.#isOverdue = true;
        }
        if (!this.#isStopped) continue;
      } else if (outcome === Outcome.OUTCOME_RESTARTED && !this.#isStopped) {
        await this.#restart(ending.report);
        continue;
      } else if (!this.#isStopped)
        return isMarked && this.#isFinal(ending.report) ? this.#undo(ending) : this.#passed(ending);
      if (isMarked) return this.#undo(this.#stoppedEnding());
      if (outcome === Outcome.OUTCOME_SUCCEEDED) return this.#passed(ending);
      if (outcome === Outcome.OUTCOME_RESTARTED) return this.#stoppedEnding();
      const isCompensating = outcome === Outcome.OUTCOME_SUSPENDED || journal.entries.length > 0;
      const last = isCompensating ? await this.#windDown('compensating') : ending;
      if (last === undefined) return undefined;
      if (this.#isOverdue && last.report.outcome === Outcome.OUTCOME_CANCELLED) return this.#stoppedEnding();
      return isCompensating && this.#isFinal(last.report) ? { ...last, isUndoIncomplete: true } : this.#passed(last);
    }
  }

  get #isStopped(): boolean {
    return this.#isOverdue || this.#options.cancel?.aborted === true;
  }

  /** True if the report makes a real run a dead letter. */
  #isFinal({ outcome, nonRetryable, throttle }: Report): boolean {
    if ((outcome !== Outcome.OUTCOME_FAILED && outcome !== Outcome.OUTCOME_TIMED_OUT) || throttle != null) return false;
    const isLast = this.#attemptNumber >= (this.#options.attemptsMax ?? attemptsDefault);
    return nonRetryable === true || isLast || this.#callerUntilMs !== undefined;
  }

  get #attemptNumber(): number {
    return this.restarts > 0 ? 1 : (this.#options.attempt ?? 1);
  }

  #passed(ending: Ending): Ending {
    if (ending.report.outcome === Outcome.OUTCOME_SUCCEEDED) this.#output.succeeded(this.#token);
    return ending;
  }

  #stoppedEnding(): Ending {
    if (!this.#isOverdue)
      return { report: { outcome: Outcome.OUTCOME_CANCELLED }, error: new AttemptStopped('cancelled') };
    const error = new AttemptStopped('timed-out', 'the run has not ended within its finishWithinMs');
    return { report: { outcome: Outcome.OUTCOME_TIMED_OUT, error: error.message }, error };
  }

  #setDeadline(): void {
    const { finishWithinMs = Number.MAX_VALUE } = this.#options;
    this.journal.untilMs = Math.min(this.journal.nowMs + finishWithinMs, this.#callerUntilMs ?? Number.MAX_VALUE);
  }

  async #undo(cause: Ending): Promise<Ending | undefined> {
    const { journal } = this;
    await journal.stopForUndoing();
    if (!this.#isStopped && !journal.marks.hasWork) return undoneEnding(cause, journal, false);
    const last = await this.#windDown('undoing');
    if (last === undefined) return undefined;
    const isDone = last.report.outcome === Outcome.OUTCOME_UNDONE;
    return undoneEnding(isDone ? cause : last, journal, isDone);
  }

  /** Executes a run that was stopped, until it is no longer suspended. */
  async #windDown(phase: Phase): Promise<Ending | undefined> {
    const { journal } = this;
    await journal.advance(Number.POSITIVE_INFINITY, journal.nowMs);
    journal.untilMs = Number.MAX_VALUE;
    for (;;) {
      const ending = await this.#execute(phase);
      if (ending.report.outcome !== Outcome.OUTCOME_SUSPENDED) return ending;
      if (!(await journal.advance(this.#seenEntries))) return undefined;
    }
  }

  async #restart({ result, signalsRead }: Report): Promise<void> {
    if (++this.restarts > restartsMax) {
      throw invalid(
        `the processor has restarted ${restartsMax} times: give it arguments or a signal with which it ends`,
      );
    }
    this.#arguments = result!;
    this.#seenEntries = 0;
    this.#output.restarted();
    await this.journal.childrenEnded();
    this.journal.restart(signalsRead);
    this.#setDeadline();
  }

  async #execute(phase: Phase): Promise<Ending> {
    const { clock } = this.#family;
    const { timeoutMs = 0, codec = testJson } = this.#options;
    const cancel = phase === 'working' ? this.#options.cancel : undefined;
    this.#output.leased();
    const attempt = this.#newAttempt(phase);
    const timers: Timer[] = [];
    // Reading the attempt's signal here would count as the processor's use of it.
    let onStopped: (() => void) | undefined;
    const stop = (cause: StopCause): void => {
      if (attempt.stopped === undefined) onStopped?.();
      attempt.stop(cause);
    };
    const onCancel = (): void => stop('cancelled');
    const onOverdue = (): void => {
      this.#isOverdue ||= !this.#isStopped;
      onCancel();
      timers.push(clock.timer(overdueGraceMs, () => attempt.flow.cancelFinally()));
    };
    const { untilMs, nowMs } = this.journal;
    if (untilMs < Number.MAX_VALUE) timers.push(clock.timer(untilMs - nowMs, onOverdue));
    if (cancel?.aborted) onCancel();
    cancel?.addEventListener('abort', onCancel, { once: true });
    if (timeoutMs > 0) {
      attempt.deadline = clock.wallMs() + timeoutMs;
      timers.push(clock.timer(timeoutMs, () => stop('timed-out')));
    }
    let isSuspended = false;
    try {
      const ending = await new Promise<Ending>((resolve, reject) => {
        const giveUp = (): void => (attempt.flow.delaysUndoing ? wait() : reject(attempt.stopped));
        const wait = (): void => void timers.push(clock.timer(stopGraceMs, giveUp));
        if (attempt.stopped !== undefined) wait();
        else onStopped = wait;
        const suspended = (knownEntries: number): void => {
          attempt.suspended();
          if (attempt.stopped !== undefined) reject(attempt.stopped);
          else if (attempt.flow.throttle !== undefined) reject(new ReportedFailure(attempt.flow.throttle));
          else {
            this.#seenEntries = knownEntries;
            resolve({ report: { outcome: Outcome.OUTCOME_SUSPENDED, knownEntries } });
          }
        };
        attempt.stepHost = {
          clock,
          codec,
          linkOf: () => this.journal.link(suspended, (step) => this.#output.stepStored(step)),
        };
        attempt
          .execute()
          .then((value) => ({ report: attempt.reportOf(value, codec) }))
          .then(resolve, reject);
      });
      isSuspended = ending.report.outcome === Outcome.OUTCOME_SUSPENDED;
      return ending;
    } catch (error) {
      const report = failureReport(error, attempt.stopCause);
      return { report, error: error instanceof ReportedFailure ? error.original : error };
    } finally {
      attempt.batch?.leave(attempt);
      await attempt.cleanUp();
      if (attempt.accepted !== undefined && this.journal.entries.length > 0) this.journal.accept(attempt.accepted);
      this.journal.detach();
      if (isSuspended) this.#output.suspended();
      for (const timer of timers) timer.cancel();
      cancel?.removeEventListener('abort', onCancel);
    }
  }

  #newAttempt(phase: Phase): Attempt {
    const options = this.#options;
    const { createdMs = options.dueMs ?? this.#createdMs } = options;
    const { timeoutMs = 0, processor = 'runProcessor', onLog, onProgress } = options;
    const { shard, run } = parseRunId(options.runId ?? '0:1');
    const dispatch = taskd.Dispatch.create({
      ...{ run, token: ++this.#token, processor, createdMs, arguments: this.#arguments, timeoutMs },
      ...{
        attempt: this.#attemptNumber,
        job: options.job ?? '',
        dueMs: options.dueMs ?? this.#createdMs,
      },
      attemptsMax: options.attemptsMax ?? attemptsDefault,
    });
    const attempt = new Attempt(dispatch, shard, this.#processor, {
      write: (_, { text, progress }) => (progress == null ? onLog?.(text!) : onProgress?.(progress, text!)),
    });
    if (this.batch !== undefined) (attempt.batch = this.batch).leases.add(attempt);
    attempt.related = options;
    attempt.outputHost = this.#output;
    attempt.flow.defaults = stepDefaultsOf(options);
    attempt.app = options.app ?? 'test';
    // With a fixed time, the idempotency keys of steps depend only on the run's id and its restarts.
    attempt.flow.start = {
      length: this.journal.entries.length,
      shard,
      originRun: run,
      originMs: 1 + this.restarts,
      isCancelled: phase !== 'working',
      isUndoing: phase === 'undoing',
      seenEntries: this.#seenEntries,
      hasAcceptedArguments: this.journal.hasAcceptedArguments,
    };
    return attempt;
  }

  async #runChild(call: taskd.Step.$Properties, runId: string, nowMs: number): Promise<ChildEnd | StuckChild> {
    const { children = {}, codec, middleware = [] } = this.#options;
    const child = call.child!;
    const cancel = call.isSpared || this.#options.cancel?.aborted ? undefined : this.#options.cancel;
    const name = child.processor!;
    if (!Object.hasOwn(children, name)) {
      throw invalid(`the processor calls "${name}": pass that processor or its result, as in children: { ${name}: … }`);
    }
    const given = isTask(children[name]) ? inlineFormOf(children[name]) : children[name];
    const isBatched = isBatch(given) && 'run' in given;
    const processor = isBatched
      ? batchOf(name, given).single
      : typeof given === 'function' || hasJsonRun(given)
        ? withStepDefaults(stepDefaultsOf(given), callable(name, given))
        : () => given;
    const options = {
      runId,
      processor: name,
      app: this.#options.app ?? 'test',
      caller: this.#options.runId ?? '0:1',
      children,
      middleware,
      timeoutMs: child.timeoutMs ?? 0,
      attemptsMax: child.retry?.attemptsMax || attemptsDefault,
      finishWithinMs: child.policy?.finishWithinMs || undefined,
      key: child.policy?.key || undefined,
      labels: labelsIn(childLabels(checkedLabels(this.#options.labels ?? {}), child.policy?.labels ?? [])),
      ...(codec && { codec }),
      ...(cancel && { cancel }),
      ...stepDefaultsOf(this.#options),
    };
    const startMs = Math.max(nowMs + (child.delayMs ?? 0), child.runAtMs ?? 0);
    const run = new TestRun(processor, child.arguments!, options, this.#family, startMs);
    if (isBatched) run.batch = new LeaseBatch();
    const untilMs = (run.#callerUntilMs = call.isSpared ? Number.MAX_VALUE : this.journal.untilMs);
    const ending = await run.finish();
    if (ending === undefined)
      return { waitsFor: run.journal.endlessWaits, isUnknown: run.journal.marks.left(false) !== '' };
    const { outcome, result, error = '', errorCopy = '' } = ending.report;
    // Only a child with marks knows what it has left behind. Any other has had no effect if it has failed by itself.
    const isUnknown =
      ending.isUndoIncomplete ?? (outcome === Outcome.OUTCOME_TIMED_OUT || outcome === Outcome.OUTCOME_CANCELLED);
    const isStopped = cancel?.aborted || (run.#isOverdue && (this.#isOverdue || run.journal.nowMs >= untilMs));
    // The caller gets its own cancel, unless the child has succeeded all the same.
    if (isStopped && result == null) return { waitsFor: 'its cancel', isUnknown };
    const step =
      result == null
        ? { kind: StepKind.STEP_KIND_FAILURE, error, errorCopy, isUnknown }
        : { kind: StepKind.STEP_KIND_RESULT, value: result };
    return { step, endedMs: cancel?.aborted ? nowMs : run.journal.nowMs };
  }
}
