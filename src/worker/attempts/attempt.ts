import { assert, invalid } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { copyable, copyTraps, SignalContext } from '../../base/signal-context.js';
import { describeThrown } from '../../base/thrown.js';
import { stepsInBatch } from '../../model/batches.js';
import type { Retry } from '../../model/job-definition.js';
import type { Labels } from '../../model/labels.js';
import { encodePayload, type PayloadCodec, payloadText, resultValue } from '../../model/payload.js';
import { byInput, linksOf } from '../../model/run-links.js';
import { logLineBytesMax } from '../../model/run-log-limits.js';
import { taskd } from '../../net/wire/generated/messages.js';
import {
  asEmittingCode,
  becomeEmittingCode,
  followEmittingCode,
  isEmittingCodeFollowed,
} from '../../runtime/node/emitting-code.js';
import { type HandlerScope, inScope } from '../../runtime/node/scope.js';
import { isTracing, Span } from '../../runtime/node/tracing.js';
import { HeldLease } from '../lease-core.js';
import { Emitter, tooLateToEmit } from '../output/emitter.js';
import type { OutputHost, OutputLink } from '../output/output-link.js';
import { parseJsonArguments } from '../processors/json-arguments.js';
import type { Processor, ProcessorContext, Related, RunContext } from '../processors/processor.js';
import { Slots } from '../slots.js';
import { Execution, tooLate } from '../steps/execution.js';
import type { JournalLink, JournalStart, RemoteSteps, StepHost } from '../steps/journal-link.js';
import type { StepTry } from '../steps/output-origin.js';
import type { Steps } from '../steps/step-context.js';
import type { AttemptLog, LogLine } from './attempt-log.js';
import { Deferred, isInDeferredFunction } from './deferred.js';
import { EarlyThrottle, failureReport, type Report } from './report.js';
import { AttemptStopped, type StopCause } from './run-error.js';
import { messagingAttributes } from './span-attributes.js';

/** Receives the log lines of attempts. */
export interface LogSink {
  write(attempt: Attempt, line: LogLine): void;
}

/** How an execution has ended. Undefined: the processor's result stands. */
type Failure = { readonly error: unknown } | undefined;

/** Maximum number of lines in `Attempt.#repeated`. */
const repeatedLinesMax = 100;

const noBytes = new Uint8Array(0);

const unrelated: Related = {};
const noLabels: Labels = Object.freeze({});

/**
 * Converts a dispatch's links (the run's key, fire and related runs) to fields of the processor's context. If
 * `isEncoded` is true, the results of upstream jobs (`after`) are left as bytes.
 */
function relatedOf(
  shard: number,
  links: taskd.RunLinks.$Properties,
  isEncoded: boolean,
  codec?: PayloadCodec,
): Related {
  if (!links.inputs?.length) return linksOf(shard, links);
  const after = byInput(links, (runId, { result, fireMs }) => {
    // Copy the result, because it points into a reused receive buffer.
    const bytes = new Uint8Array(result);
    return { runId, value: isEncoded ? bytes : resultValue(bytes, codec), ...(fireMs == null ? {} : { fireMs }) };
  });
  return { ...linksOf(shard, links), after };
}

/** The slots of a processor that runs in threads or processes (a `ProcessorPool`). Undefined for any other. */
function ownSlots(processor: Processor | undefined): Slots | undefined {
  if (typeof processor !== 'object' || !('slots' in processor)) return undefined;
  return processor.slots instanceof Slots ? processor.slots : undefined;
}

/**
 * One attempt in this worker: its lease, its processor and its arguments. Its `signal` is created on first use, because
 * creating an AbortController takes as long as all the other work that the worker does for a run.
 */
export class Attempt extends HeldLease {
  readonly attempt: number;
  readonly job: string;
  /** See `Dispatch.external_id`. Empty if there is none. */
  readonly externalId: string;
  readonly dueMs: number;
  readonly createdMs: number;
  /** See `Dispatch.start_by_ms`. */
  readonly startByMs: number | undefined;
  /** The app's name. Must be set before the processor is called. */
  app = '';
  readonly traceparent: string;
  /**
   * The dispatch's number. The worker sends it back to tell the scheduler that the attempt has started. 0 if the
   * scheduler doesn't expect that message.
   */
  readonly number: number;
  /** 0 means no timeout. */
  readonly timeoutMs: number;
  readonly processorName: string;
  readonly processor: Processor | undefined;
  readonly shard: number;
  /** The digest of the artifact that contains the arguments, or empty. */
  readonly argumentsArtifact: string;
  /** The scope of the processor's code outside steps. */
  readonly scope: HandlerScope = { handler: this };
  #text = '';
  #bytes: Uint8Array = noBytes;
  #controller: AbortController | undefined;
  #stopped: AttemptStopped | undefined;
  startedMs = 0;
  deadline: number | undefined;
  /** Handle of the timer that will stop the attempt, or undefined. */
  timeout: number | undefined;
  report: Report | undefined;
  /** A built-in processor sets this once its work is done. If the worker stops, the attempt succeeds with this result. */
  resultIfStopped: object | undefined;
  /** True once the processor has called `drain` on any worker. */
  hasCalledDrain = false;
  readonly #sink: LogSink | undefined;
  /** What the scheduler has sent about the run's key, fire and related runs. */
  related: Related = unrelated;
  /** The results in `related.after`, still encoded. Set only for processors that take bytes. */
  afterBytes: Readonly<Record<string, Uint8Array>> | undefined;
  /** Log lines waiting to be sent. Undefined if the attempt has logged nothing. */
  lines: AttemptLog | undefined;
  /** Must be set before the processor uses a step. */
  stepHost: StepHost<Attempt> | undefined;
  /** Must be set before the processor emits. */
  outputHost: OutputHost<Attempt> | undefined;
  #outputLink: OutputLink | undefined;
  /** Created when the processor first emits. */
  #emitter: Emitter | undefined;
  #journal: taskd.JournalHead.$Properties | null | undefined;
  #journalLink: JournalLink | undefined;
  /** Created when the processor first uses a step. */
  #execution: Execution | undefined;
  #hasEnded = false;
  #deferred: Deferred | undefined;
  /** The lines since the latest outcome of a step that were left out, because an earlier execution has logged them. */
  #repeated: LogLine[] | undefined;
  /** The default `retry` of its steps. */
  declare stepRetry: Retry | undefined;
  /** A processor whose steps execute elsewhere sets this. */
  declare remoteSteps?: RemoteSteps | undefined;
  /** The span of the processor's call. Absent without OpenTelemetry. */
  declare span?: Span;
  /** True after `holdSteps`. If the attempt hasn't started, it must not. */
  declare isHeld?: true;
  /** See `Dispatch.budgets`. */
  declare budgets?: readonly string[];
  /** Set before a suspension if a step was throttled. It is reported instead of the suspension. */
  declare throttle?: Report | undefined;
  /** What `emittingCode` returns in the processor's code outside steps. Absent if that code isn't followed. */
  declare outsideCode?: object;
  #isCancelFinal = false;
  // The next fields are only for the option `adoption`: see adoption.ts. With `declare`, other attempts lack them.
  declare note?: Uint8Array;
  /** An earlier session has begun the attempt. */
  declare isAdopted?: true;
  /** This process has left the attempt to another one. */
  declare isReleased?: true;
  /** Another process has reported the attempt. If its signal was aborted before, only this field shows that. */
  declare hasEndedElsewhere?: true;
  /** For an adopted attempt: the last argument of `loggedUpTo` whose lines the scheduler knows to be stored, or 0. */
  declare logPosition?: number;
  /** For an adopted attempt: the number of steps that it had stored before. */
  declare storedSteps?: number;
  #onSuspended: (() => void)[] | undefined;

  /**
   * Copies `dispatch.arguments`, which may point into a reused receive buffer. If `sink` is omitted, log lines are
   * dropped. `codec` decodes the results of upstream jobs (`after`). If the processor runs in its own thread or
   * process, that thread or process decodes these results instead.
   */
  constructor(
    dispatch: taskd.Dispatch,
    shard: number,
    processor: Processor | undefined,
    sink?: LogSink,
    codec?: PayloadCodec,
  ) {
    const slots = ownSlots(processor);
    super(dispatch.run, dispatch.token, dispatch.guarded, slots);
    this.number = dispatch.number;
    this.attempt = dispatch.attempt;
    this.job = dispatch.job;
    this.externalId = dispatch.externalId;
    this.dueMs = dispatch.dueMs;
    this.traceparent = dispatch.traceparent;
    this.timeoutMs = dispatch.timeoutMs;
    this.processorName = dispatch.processor;
    this.processor = processor;
    this.shard = shard;
    this.#sink = sink;
    this.createdMs = dispatch.createdMs;
    this.startByMs = dispatch.startByMs ?? undefined;
    this.#journal = dispatch.journal;
    this.argumentsArtifact = dispatch.argumentsArtifact;
    this.setArguments(dispatch.arguments);
    if (dispatch.budgets.length > 0) this.budgets = dispatch.budgets;
    const { links } = dispatch;
    if (links != null) this.related = relatedOf(shard, links, slots !== undefined, codec);
    if (links?.inputs?.length && typeof processor === 'object')
      this.afterBytes = byInput(links, (_, { result }) => new Uint8Array(result));
  }

  setArguments(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    if (typeof this.processor === 'function') this.#text = payloadText(bytes);
    // Don't use `slice` to copy: the bytes are a Buffer, and `slice` of a Buffer returns a view.
    else this.#bytes = new Uint8Array(bytes);
  }

  get runId(): string {
    return `${this.shard}:${this.run}`;
  }

  /** The span to which later attempts of the run must be attached. Empty if the run has a trace context, or no span. */
  get rootSpan(): string {
    return this.traceparent === '' ? (this.span?.traceparent ?? '') : '';
  }

  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.#stopped !== undefined) this.#controller.abort(this.#stopped);
    }
    return this.#controller.signal;
  }

  get journalStart(): JournalStart {
    const { length, originRun, originMs, isCancelled, seenEntries, busyMs, isNewAttempt } = this.#journal ?? {
      originRun: this.run,
      originMs: this.createdMs,
    };
    return {
      length: length ?? 0,
      shard: this.shard,
      originRun: originRun ?? 0,
      originMs: originMs ?? 0,
      isCancelled: isCancelled ?? false,
      seenEntries: seenEntries ?? 0,
      answeredEntries: this.#journal?.answeredEntries ?? 0,
      busyMs: busyMs ?? 0,
      isNewAttempt: isNewAttempt ?? false,
    };
  }

  set journalStart(start: JournalStart) {
    this.#journal = start;
  }

  get journalLink(): JournalLink {
    assert(this.stepHost !== undefined, 'an attempt that uses steps has a host for them');
    return (this.#journalLink ??= this.stepHost.linkOf(this));
  }

  get outputLink(): OutputLink {
    assert(this.outputHost !== undefined, 'an attempt that emits has a host for its output');
    return (this.#outputLink ??= this.outputHost.linkOf(this));
  }

  get hasOutput(): boolean {
    return this.#outputLink !== undefined;
  }

  /** Call this when the processor reads `emit` from its context. */
  mayEmit(): void {
    followEmittingCode();
    if (this.outsideCode === undefined && this.#execution === undefined) becomeEmittingCode((this.outsideCode = {}));
  }

  /** See `ProcessorContext.emit`, and with `from`, `StepInfo.emit`. */
  emit(value: unknown, from?: StepTry): Promise<void> {
    const execution = this.#execution;
    // The next execution repeats this code, and emits the value then.
    if (execution?.isSuspended) return Promise.resolve();
    if (this.#hasEnded || this.report !== undefined) return tooLateToEmit(this.#stopped ?? this.#lateEmit());
    if (from !== undefined && !execution!.origin.isExecuting(from)) {
      return tooLateToEmit(invalid(`emit was called after its try of a step had ended: await the code that emits`));
    }
    const caller = from ?? execution?.origin.caller();
    this.#emitter ??= new Emitter(this.outputLink, this.outputHost!.isSupported);
    return this.#emitter.emit(
      () => {
        const bytes = encodePayload(value, 'the emitted values', this.stepHost!.codec, this.processorName);
        return { value: bytes, ...execution?.origin.next(caller) };
      },
      () => caller !== undefined || (execution?.mayWaitForOutput ?? true),
    );
  }

  #lateEmit(): Error {
    const problem = 'emit was called after the processor had returned or thrown, so its value is not in the output';
    const error = invalid(`${problem}: await the code that emits`);
    this.stepHost!.warn?.(this, error.message);
    return error;
  }

  isRefusalOfOutput(error: unknown): boolean {
    return this.#emitter?.hasRefusedWith(error) ?? false;
  }

  /** Throws the error of a call of `emit` that no code has awaited. */
  checkOutput(): void {
    const unseen = this.#emitter?.takeUnseen();
    if (unseen !== undefined) throw unseen.error;
  }

  /** Calls the function `kind` of the context. */
  ask(kind: keyof Steps, name: string, second?: unknown, third?: unknown): Promise<unknown> {
    if (this.#hasEnded && this.#deferred !== undefined && isInDeferredFunction()) {
      return Promise.reject(invalid(`it has called ${kind}, but the execution has ended: use finally for steps`));
    }
    if (this.#execution === undefined) {
      if (this.#hasEnded) return tooLate(kind, name);
      if (this.batch !== undefined) return Promise.reject(invalid(stepsInBatch));
      if (ownSlots(this.processor) !== undefined) {
        return Promise.reject(
          invalid(`middleware can't use ${kind} around a thread or process: use it in the processor`),
        );
      }
      const { journalLink, stepHost } = this;
      this.#execution = new Execution(this, journalLink, this.journalStart, stepHost!.clock, stepHost!.codec);
      if (this.#stopped !== undefined) this.#execution.stop(this.#stopped, this.#isFirstCancel);
      if (this.isHeld) this.#execution.hold();
    }
    if (kind === 'step') return this.#execution.step(name, second, third as never);
    return this.#execution[kind](name, second as never);
  }

  /** Resolves when no further step can begin. The run is suspended once the steps that execute are stored. */
  async holdSteps(): Promise<void> {
    this.isHeld = true;
    this.#execution?.hold();
    await this.remoteSteps?.hold();
  }

  /** True while a step's function runs, or its outcome is being stored. */
  get isInStep(): boolean {
    return this.#execution?.isInStep ?? this.remoteSteps?.isExecuting ?? false;
  }

  get #isFirstCancel(): boolean {
    return this.stopCause === 'cancelled' && !this.#journal?.isCancelled && !this.#isCancelFinal;
  }

  /** True if the attempt was cancelled, and must not end yet, because the run would undo work that is still under way. */
  get delaysUndoing(): boolean {
    return this.#isFirstCancel && this.isInStep;
  }

  /** The run will not undo its work, so no step is spared or waited for. Call this after `stop`. */
  cancelFinally(): void {
    this.#isCancelFinal = true;
    this.#execution?.stop(this.#stopped!);
    this.remoteSteps?.cancelFinally?.();
  }

  /** See `ProcessorContext.defer`. */
  defer(fn: unknown): void {
    (this.#deferred ??= new Deferred(this.stepHost!.clock, (text) => this.warn(text))).add(fn);
    if (this.#hasEnded) void this.#deferred.run();
  }

  /**
   * Call this when the execution has ended. Calls the deferred functions, and waits until the output is stored.
   * Returns undefined if there is nothing to do.
   */
  cleanUp(): Promise<void> | undefined {
    this.#hasEnded = true;
    const cleaned = this.#deferred?.run();
    return this.#outputLink === undefined ? cleaned : this.#storeOutput(cleaned);
  }

  async #storeOutput(cleaned: Promise<void> | undefined): Promise<void> {
    await Promise.all([cleaned, this.#emitter?.flush()]);
    // The link also has the values from a thread or process, which may have died.
    await this.#outputLink!.flush();
  }

  wentOn(busyMs: number): void {
    this.stepHost!.wentOn?.(this, busyMs);
  }

  /** The processor's promise never settles after a suspension, so code around it must be told by `listener`. */
  whenSuspended(listener: () => void): void {
    (this.#onSuspended ??= []).push(listener);
  }

  /** Call this when the execution was suspended. */
  suspended(): void {
    // A pool keeps its suspended attempts.
    this.#bytes = noBytes;
    void this.cleanUp();
    this.span?.end();
    for (const listener of this.#onSuspended?.splice(0) ?? []) listener();
  }

  /**
   * Call this when the processor has returned. Its steps can make the attempt fail all the same. Returns undefined if the
   * attempt has succeeded, and nothing is left to do.
   */
  returned(): Promise<Failure> | undefined {
    const execution = this.#execution;
    if (execution?.isSuspended) return this.endedLate();
    // For example, the processor has raced a step against its signal.
    if (this.delaysUndoing && execution !== undefined) return this.threw(this.#stopped);
    if (execution !== undefined) this.#warnOfForgotten(execution.forgotten);
    const error = execution?.returned();
    this.#writeRepeated();
    const cleaned = this.cleanUp();
    if (error === undefined && cleaned === undefined) return undefined;
    return Promise.resolve(cleaned).then(() => (error === undefined ? this.#emitter?.takeFailure() : { error }));
  }

  /** The processor has returned or thrown after its suspension. That wakes the run, and the result never settles. */
  endedLate(thrown?: unknown): Promise<never> {
    // A time limit around the flow, whose `clearTimeout` stands in a `finally`. It must not fail a run that only waits.
    if (/^TimeoutError\b|\bTimeout\._onTimeout\b/.test(describeThrown(thrown, logLineBytesMax))) {
      const problem = 'a timer has failed the processor after its run was suspended, and is ignored';
      this.stepHost!.warn?.(this, `${problem}: clear it with defer, and race a sleep to limit the whole flow`);
    } else this.#execution?.wentOn();
    return new Promise(() => {});
  }

  #warnOfForgotten([first, ...others]: readonly string[]): void {
    if (first === undefined) return;
    const what = others.length === 0 ? first : `${first} and ${others.length} more`;
    const text = `the processor has returned without waiting for ${what}, so that work may not be done: await each step and call`;
    this.warn(text);
  }

  /** Writes a warning about the processor's use of steps to the logs of the run and the worker. */
  warn(text: string): void {
    this.write({ source: taskd.LogSource.LOG_SOURCE_LOG, text, timeMs: 0 });
    this.stepHost!.warn?.(this, text);
  }

  /**
   * Call this when the processor has thrown. If it has used steps or `defer`, returns a promise of the error to report,
   * which resolves once these have ended.
   */
  threw(thrown: unknown): Promise<NonNullable<Failure>> | undefined {
    const execution = this.#execution;
    if (execution?.isSuspended) return this.endedLate(thrown);
    this.#writeRepeated();
    if (execution !== undefined) return execution.threw(thrown).finally(() => this.cleanUp());
    const mustCleanUp = this.#deferred !== undefined || this.hasOutput;
    const error = (mustCleanUp && this.beginThrottle(thrown)) || thrown;
    return this.cleanUp()?.then(() => ({ error }));
  }

  /** Holds other runs back at once, because the report may be late. Returns undefined unless `thrown` is a `Throttled`. */
  beginThrottle(thrown: unknown): EarlyThrottle | undefined {
    const report = failureReport(thrown);
    if (report.throttle == null) return undefined;
    const begun = this.journalLink.throttle?.(report.throttle, report.retryAfterMs!);
    // Without a scheduler, as in `runProcessor`, the throttle doesn't begin, so none of its time passes.
    return new EarlyThrottle(report, thrown, begun === undefined ? { monotonicMs: () => 0 } : this.stepHost!.clock);
  }

  /** True if the processor has accessed its signal or used steps, so that it may react to an abort. */
  get usesSignal(): boolean {
    return this.#controller !== undefined || this.#execution !== undefined;
  }

  /** Appends one or more lines of text to the run's log. Never throws. */
  write(line: LogLine): void {
    this.#sink?.write(this, line);
  }

  /** Like `write`, for the processor's own lines. Leaves out those that an earlier execution has logged. */
  log(line: LogLine): void {
    const isResumed =
      (this.#journal?.length ?? 0) > 0 &&
      !this.#journal!.isNewAttempt &&
      !this.#hasEnded &&
      this.remoteSteps === undefined;
    if (!isResumed || this.#execution?.isRepeating === false) this.write(line);
    else if ((this.#repeated ??= []).push(line) > repeatedLinesMax) this.#repeated.shift();
  }

  /** The processor has reached its next step, so it has indeed repeated itself up to there. */
  advanced(): void {
    this.#repeated = undefined;
  }

  /** The processor has ended where earlier executions went on, so its last lines may be new, and may say why. */
  #writeRepeated(): void {
    if (this.#repeated === undefined || this.remoteSteps !== undefined) return;
    for (const line of this.#repeated.splice(0)) if (line.progress == null) this.write(line);
  }

  /** Call this after writing lines that were copied from another log. See `logPosition`. */
  loggedUpTo(position: number): void {
    if (this.lines !== undefined) this.lines.position = position;
  }

  /** Why the attempt's signal was aborted, or undefined if it wasn't. */
  get stopCause(): StopCause | undefined {
    return this.#stopped?.stopCause;
  }

  /** Tells the processor to stop. Only the first cause counts. */
  stop(cause: StopCause, reason?: string): void {
    if (this.#stopped !== undefined) return;
    this.#stopped = new AttemptStopped(cause, reason);
    this.#execution?.stop(this.#stopped, this.#isFirstCancel);
    this.#controller?.abort(this.#stopped);
  }

  /** Does `call`, and then `returned` or `threw`. Never settles if the execution is suspended. */
  async execute(span = ''): Promise<unknown> {
    let value: unknown;
    try {
      value = await this.call(span);
    } catch (error) {
      throw ((await this.threw(error)) ?? { error }).error;
    }
    const failure = await this.returned();
    if (failure !== undefined) throw failure.error;
    return value;
  }

  /**
   * Calls the processor, and propagates its errors. Throws INVALID if the processor expects JSON and the arguments are
   * not JSON. If another thread or process has already started the attempt's span, pass its traceparent as `span`.
   * Warnings about the arguments go to the run's log, and to `logger`.
   */
  call(span = '', logger?: Logger): unknown {
    if (span === '' && !isTracing()) return inScope(this.scope, () => this.#call(logger));
    this.span = span === '' ? this.#startSpan() : Span.remote(span);
    return this.span.around(() => inScope(this.scope, () => this.#call(logger)));
  }

  #startSpan(): Span {
    const { runId, processorName, traceparent } = this;
    const attributes = {
      ...messagingAttributes('process', this.app, processorName),
      'messaging.message.id': runId,
      'taskd.run': runId,
      'taskd.attempt': this.attempt,
      'taskd.job': this.job,
    };
    return Span.remote(traceparent).child(`process ${processorName}`, {
      kind: 'consumer',
      attributes,
      link: traceparent,
    });
  }

  #call(logger: Logger | undefined): unknown {
    if (this.outsideCode === undefined && isEmittingCodeFollowed()) return this.#callAsOutsideCode(logger);
    const processor = this.processor;
    const context = copyable(new AttemptContext(this), contextTraps);
    if (typeof processor === 'function') {
      const args = parseJsonArguments(this.#text, (message) => {
        context.log(message);
        logger?.warn({ run: this.runId, processor: this.processorName }, message);
      });
      return processor(args, context);
    }
    if (processor !== undefined) return processor.run(this.#bytes, context);
    throw new Error(`this worker has no processor "${this.processorName}"`);
  }

  #callAsOutsideCode(logger: Logger | undefined): unknown {
    return asEmittingCode((this.outsideCode = {}), () => this.#call(logger));
  }
}

/**
 * The context passed to a processor. It can be copied and destructured. The functions for steps are getters, so that a
 * run without steps doesn't create them.
 */
export class AttemptContext extends SignalContext implements ProcessorContext {
  // Without `declare`, each field would first be set to undefined, for every run.
  declare readonly runId: string;
  declare readonly job: string;
  declare readonly attempt: number;
  declare readonly leaseToken: number;
  declare readonly dueMs: number;
  declare readonly createdMs: number;
  declare readonly processor: string;
  declare readonly app: string;
  declare readonly deadline: number | undefined;
  declare readonly traceparent: string;
  declare readonly key: RunContext['key'];
  declare readonly labels: Labels;
  declare readonly fireMs: RunContext['fireMs'];
  declare readonly part: RunContext['part'];
  declare readonly parts: RunContext['parts'];
  declare readonly caller: RunContext['caller'];
  declare readonly after: RunContext['after'];
  readonly #source: Attempt;

  constructor(source: Attempt) {
    super(source);
    const { related } = source;
    this.#source = source;
    this.runId = source.runId;
    this.job = source.job;
    this.attempt = source.attempt;
    this.leaseToken = source.token;
    this.dueMs = source.dueMs;
    // Schedulers of the first release don't send `createdMs`.
    this.createdMs = source.createdMs || source.dueMs;
    this.processor = source.processorName;
    this.app = source.app;
    this.deadline = source.deadline;
    this.traceparent = source.traceparent;
    this.key = related.key;
    this.labels = related.labels ?? noLabels;
    this.fireMs = related.fireMs;
    this.part = related.part;
    this.parts = related.parts;
    this.caller = related.caller;
    this.after = related.after;
  }

  /**
   * Returns the attempt that `context` belongs to. Only taskd's built-in processors may call this. It doesn't work on
   * a copy of a context, and built-in processors always get the original.
   */
  static attemptOf(context: RunContext): Attempt {
    return (context as AttemptContext).taskdAttempt;
  }

  /** Unlike a private field, a getter can be read through the view that `copyable` returns. */
  get taskdAttempt(): Attempt {
    return this.#source;
  }

  set step(value: Steps['step']) {
    replace(this, 'step', value);
  }

  get step(): Steps['step'] {
    return (name, fn, options) => this.#source.ask('step', name, fn, options) as Promise<never>;
  }

  set sleep(value: Steps['sleep']) {
    replace(this, 'sleep', value);
  }

  get sleep(): Steps['sleep'] {
    return (name, duration) => this.#source.ask('sleep', name, duration) as Promise<never>;
  }

  set waitFor(value: Steps['waitFor']) {
    replace(this, 'waitFor', value);
  }

  get waitFor(): Steps['waitFor'] {
    return (name, options) => this.#source.ask('waitFor', name, options) as Promise<never>;
  }

  set call(value: Steps['call']) {
    replace(this, 'call', value);
  }

  get call(): Steps['call'] {
    return (name: string, run: unknown) => this.#source.ask('call', name, run) as Promise<never>;
  }

  set patched(value: Steps['patched']) {
    replace(this, 'patched', value);
  }

  get patched(): Steps['patched'] {
    return (name) => this.#source.ask('patched', name) as Promise<never>;
  }

  set defer(value: ProcessorContext['defer']) {
    replace(this, 'defer', value);
  }

  get defer(): ProcessorContext['defer'] {
    return (fn) => this.#source.defer(fn);
  }

  set emit(value: ProcessorContext['emit']) {
    replace(this, 'emit', value);
  }

  get emit(): ProcessorContext['emit'] {
    this.#source.mayEmit();
    return (value) => this.#source.emit(value);
  }

  readonly log: RunContext['log'] = (...values) =>
    this.#source.log({ source: taskd.LogSource.LOG_SOURCE_LOG, text: values.map(textOf).join(' '), timeMs: 0 });

  readonly progress: RunContext['progress'] = (done, text = '') => {
    const progress = Math.min(1, Math.max(0, Number(done) || 0));
    const note = progress === done ? '' : `(progress must be from 0 to 1, but is ${textOf(done)}) `;
    this.#source.log({ source: taskd.LogSource.LOG_SOURCE_PROGRESS, text: `${note}${textOf(text)}`, progress });
  };
}

/** Lets users' code assign its own value to a name that has a getter. */
function replace(context: AttemptContext, name: keyof ProcessorContext, value: unknown): void {
  Object.defineProperty(context, name, { value, writable: true, enumerable: true, configurable: true });
}

const contextTraps = copyTraps(AttemptContext.prototype, [
  'step',
  'sleep',
  'waitFor',
  'call',
  'patched',
  'defer',
  'emit',
]);

/** Converts a logged value to text. Processors may log any value, such as an error. */
function textOf(value: unknown): string {
  return typeof value === 'string' ? value : describeThrown(value, logLineBytesMax);
}
