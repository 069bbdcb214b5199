import { asBuffer } from '../../base/bytes.js';
import { invalid } from '../../base/errors.js';
import { abortAndWatch, wasNoticed } from '../../base/noticed-signal.js';
import { copyable, copyTraps, SignalContext } from '../../base/signal-context.js';
import { describeThrown, meansThrow } from '../../base/thrown.js';
import { type DeclaredTask, isTask } from '../../model/declared-task.js';
import type { Labels } from '../../model/labels.js';
import {
  decodePayload,
  encodePayload,
  isJson,
  type PayloadFormat,
  parsePayload,
  ways,
  withResult,
} from '../../model/payload.js';
import { logLineBytesMax } from '../../model/run-log-limits.js';
import type { OutputValue } from '../../model/run-output.js';
import { stableId } from '../../model/step-keys.js';
import { type Classes, noClasses } from '../../model/values/classes.js';
import { hasTrailer } from '../../model/values/trailer.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { type HandlerScope, inScope } from '../../runtime/node/scope.js';
import { isTracing, Span } from '../../runtime/node/tracing.js';
import { Emitter, tooLateToEmit } from '../output/emitter.js';
import type { OutputHost } from '../output/output-link.js';
import { Corrections } from '../payments/corrections.js';
import type { Processor, TaskContext } from '../processors/processor.js';
import type { Accepted } from '../steps/acceptance.js';
import type { JournalStart, StepHost } from '../steps/journal-link.js';
import type { StepTry } from '../steps/output-origin.js';
import { AttemptFlow } from './attempt-flow.js';
import type { AttemptLog, LogLine } from './attempt-log.js';
import { Deferred } from './deferred.js';
import { DispatchedLease, mapUpstream } from './dispatched-lease.js';
import { type Report, resultReport } from './report.js';
import { Restart, returnRestart } from './restart.js';
import { AttemptStopped, returnedEarly, type StopCause } from './run-error.js';
import { messagingAttributes } from './span-attributes.js';

export type LoggedAttempt = Pick<Attempt, 'run' | 'attempt' | 'folder' | 'lines' | 'report'>;

/** Receives the log lines of attempts. */
export interface LogSink {
  /** Drops the line if the attempt is reported, unless `isLate` is set. */
  write(attempt: LoggedAttempt, line: LogLine, isLate?: boolean): void;
}

/** How an execution has ended. Undefined: the processor's result stands. */
type Failure = { readonly error: unknown } | undefined;

const noBytes = new Uint8Array(0);

/**
 * One call of a processor, from its arguments to its end. Its flow, output, log and signal are created on first use: an
 * AbortController alone takes as long as all the other work that the worker does for a run.
 */
export class Attempt extends DispatchedLease {
  /** The scope of the processor's code outside steps. */
  readonly scope: HandlerScope = { handler: this };
  /** Arguments without types, for a function. Otherwise they are in `#bytes`. */
  #text = '';
  #bytes: Uint8Array = noBytes;
  #controller: AbortController | undefined;
  /** The reason of `signal`, once that is aborted. */
  stopped: AttemptStopped | undefined;
  startedMs = 0;
  deadline: number | undefined;
  /** Handle of the timer that will stop the attempt, or undefined. */
  timeout: number | undefined;
  report: Report | undefined;
  /** A built-in processor sets this once its work is done. If the worker stops, the attempt succeeds with this result. */
  resultIfStopped: object | undefined;
  readonly #sink: LogSink | undefined;
  /** Log lines waiting to be sent. Undefined if the attempt has logged nothing. */
  lines: AttemptLog | undefined;
  /** Must be set before the processor uses a step. */
  stepHost: StepHost<Attempt> | undefined;
  /** Must be set before the processor emits. */
  outputHost: OutputHost<Attempt> | undefined;
  #flow: AttemptFlow | undefined;
  /** Undefined until the attempt emits. */
  output: Emitter | undefined;
  deferred: Deferred | undefined;
  /** True after `cleanUp`. */
  hasEnded = false;
  /** The span of the processor's call. Absent without OpenTelemetry. */
  declare span?: Span;
  /** True after `flow.hold`. If the attempt hasn't started, it must not. */
  declare isHeld?: true;
  /** The task that is executed, if it has `schema` or `signals`. */
  declare task?: DeclaredTask;
  /** The classes that the task and its worker list. */
  classes: Classes = noClasses;
  /** The schema has accepted the arguments unchanged, and the journal doesn't say so yet. */
  declare acceptsArguments?: true;
  /** Set if the run must go to another worker. However the attempt then ends, this is its report. */
  declare droppedField?: taskd.DroppedField.$Properties;
  /** Absent until the attempt calls `used`. */
  declare corrections?: Corrections;

  /** Copies `dispatch.arguments`, which may point into a reused receive buffer. Without `sink`, log lines are dropped. */
  constructor(dispatch: taskd.Dispatch, shard: number, processor?: Processor, sink?: LogSink) {
    super(dispatch, shard, processor);
    this.#sink = sink;
    this.setArguments(dispatch.arguments);
    if (dispatch.journal != null) this.#flow = new AttemptFlow(this, dispatch.journal);
  }

  setArguments(bytes: Uint8Array): void {
    if (bytes.length === 0) return;
    if (typeof this.processor === 'function' && !hasTrailer(bytes)) this.#text = asBuffer(bytes).toString();
    // Don't use `slice` to copy: the bytes are a Buffer, and `slice` of a Buffer returns a view.
    else this.#bytes = new Uint8Array(bytes);
  }

  /** True if artifacts must be loaded before the processor is called. */
  get needsLoad(): boolean {
    if (this.argumentsArtifact !== '') return true;
    return this.#flow?.defaultsArtifact !== undefined && this.adoption?.earlier === undefined;
  }

  /** The payload of the arguments, if it has types. */
  get typedArguments(): Uint8Array | undefined {
    return hasTrailer(this.#bytes) ? this.#bytes : undefined;
  }

  /** The payload of the arguments, or its text. */
  get storedArguments(): Uint8Array | string {
    return this.#bytes.length === 0 ? this.#text : this.#bytes;
  }

  get format(): PayloadFormat {
    const ofWorker = this.stepHost?.format;
    return isJson(ofWorker) ? this.classes : ofWorker;
  }

  /** See `TaskContext.after`. */
  upstream(): TaskContext['after'] {
    return mapUpstream(this.related, (run) =>
      withResult(run, 'value', run.value as Uint8Array, this.format, 'the results of an upstream job'),
    );
  }

  /** The span to which later attempts of the run must be attached. Empty if the run has a trace context, or no span. */
  get rootSpan(): string {
    return this.traceparent === '' ? (this.span?.traceparent ?? '') : '';
  }

  /** The processor's signal. taskd's own code reads `stopped` instead, which doesn't count for `hasNoticedStop`. */
  get signal(): AbortSignal {
    if (this.#controller === undefined) {
      this.#controller = new AbortController();
      if (this.stopped !== undefined) this.#abort(this.#controller, this.stopped);
    }
    return this.#controller.signal;
  }

  /** True if the processor has accessed its signal, and that is aborted. */
  get isInterrupted(): boolean {
    return this.#controller !== undefined && this.stopped !== undefined;
  }

  /** True if the processor has seen the abort of its signal. A worker outside the process judges that itself. */
  get hasNoticedStop(): boolean {
    return this.stopped !== undefined && !this.standsIn && wasNoticed(this.#controller?.signal);
  }

  /** The error that takes the place of a returned value, if the code may have stopped before its work was done. */
  earlyReturn(value: unknown): AttemptStopped | undefined {
    return this.hasNoticedStop && !meansThrow(value) ? returnedEarly(this.stopped!) : undefined;
  }

  get flow(): AttemptFlow {
    return (this.#flow ??= new AttemptFlow(this));
  }

  /** Like `flow.start`, but may be undefined for a run without a journal. */
  get journalStart(): JournalStart | undefined {
    return this.#flow?.start;
  }

  get leftOff(): taskd.LeftOff.$Properties | undefined {
    return this.#flow?.leftOff;
  }

  /** See `RunReport.refused_step`. */
  get refusedStep(): string | undefined {
    return this.#flow?.refusedStep;
  }

  /** See `RunReport.accepted`. */
  get accepted(): Accepted | undefined {
    return this.#flow?.acceptance.unstored;
  }

  openOutput(): Emitter {
    return (this.output ??= new Emitter(this.outputHost!.linkOf(this)));
  }

  /** See `TaskContext.emit`, and with `from`, `StepInfo.emit`. */
  emit(value: unknown, from?: StepTry): Promise<void> {
    const { execution } = this.flow;
    const origin = execution?.tries.origin;
    // The next execution repeats this code, and emits the value then.
    if (execution?.isSuspended) return Promise.resolve();
    if (this.hasEnded || this.report !== undefined) {
      const problem = 'emit was called after the processor had returned or thrown, so its value is not in the output';
      const text = `${problem}: await the code that emits`;
      if (this.stopped === undefined) this.stepHost!.warn?.(this, text);
      return tooLateToEmit(this.stopped ?? invalid(text));
    }
    const caller = from ?? origin?.caller();
    if (caller === undefined && execution?.hasAbandonedCode) return Promise.resolve();
    if (caller !== undefined && origin!.current(caller) === undefined) {
      return tooLateToEmit(invalid(`emit was called after its try of a step had ended: await the code that emits`));
    }
    const encode = (): OutputValue => {
      const bytes = encodePayload(value, 'the emitted values', this.format, ways.output);
      return { value: bytes, ...origin?.next(caller) };
    };
    return this.openOutput().emit(encode, () => caller !== undefined || (execution?.mayWaitForOutput ?? true));
  }

  /** See `TaskContext.used`, and with `from`, `StepInfo.used`. */
  used(costs: unknown, from?: StepTry): Promise<void> {
    const { execution, link } = this.flow;
    // The next execution repeats this code, and corrects the costs then.
    if (execution?.isSuspended) return Promise.resolve();
    this.corrections ??= new Corrections(link.payments(), (text) => this.stopped ?? this.warn(text, true));
    return this.corrections.add(costs, () => {
      const step = execution?.tries.origin.current(from);
      const isOver = this.report !== undefined || (this.hasEnded && this.deferred === undefined);
      if (!isOver && (from === undefined || step !== undefined)) return step?.paid ?? this.batch?.payment;
      const what = isOver ? 'the processor had returned or thrown' : 'its try of a step had ended';
      throw this.stopped ?? invalid(`used was called after ${what}: await the code that calls it`);
    });
  }

  /** See `TaskContext.defer`. */
  defer(fn: unknown): void {
    (this.deferred ??= new Deferred(this.stepHost!.clock, this.scope, (text) => this.warn(text))).add(fn);
    if (this.hasEnded) void this.deferred.run();
  }

  /**
   * Call this when the execution has ended. Calls the deferred functions, and waits until the output and the
   * corrections of costs are stored. Returns undefined if there is nothing to do.
   */
  cleanUp(): Promise<void> | undefined {
    this.hasEnded = true;
    let cleaned = this.deferred?.run();
    // A deferred function may call `used` too.
    cleaned = cleaned?.then(() => this.corrections?.settled()) ?? this.corrections?.settled();
    return this.output === undefined ? cleaned : this.output.close(cleaned);
  }

  /** See `StepHost.wentOn`. */
  wentOn(busyMs: number, warning?: string): void {
    if (warning !== undefined) this.warn(warning, true);
    this.stepHost!.wentOn?.(this, busyMs, warning);
  }

  /** Call this when the execution was suspended. */
  suspended(): void {
    // A pool keeps its suspended attempts.
    this.#bytes = noBytes;
    void this.cleanUp();
    this.span?.end();
    for (const listener of this.flow.onSuspended.splice(0)) listener();
  }

  /**
   * Call this when the processor has returned. A stop or its steps can make the attempt fail all the same. Returns
   * undefined if the attempt has succeeded, and nothing is left to do.
   */
  returned(value: unknown): Promise<Failure> | undefined {
    const execution = this.#flow?.execution;
    if (execution?.isSuspended) return new Promise(() => execution.suspension.wentOn());
    const early = this.earlyReturn(value);
    if (early !== undefined) return this.threw(early) ?? Promise.resolve({ error: early });
    const fitted = this.#flow?.fitted();
    if (fitted !== undefined) return fitted.then(() => this.returned(value));
    // For example, the processor has raced a step against its signal.
    if (execution !== undefined && this.flow.delaysUndoing) return this.threw(this.stopped);
    const error = execution?.returned();
    this.#flow?.writeRepeated();
    const cleaned = this.cleanUp();
    const left = execution?.tries.leftoversEnded();
    const noted = execution?.storeNotes();
    if (error === undefined && (cleaned ?? left ?? noted) === undefined) return undefined;
    return Promise.all([noted, cleaned, left]).then(([refusal]) =>
      (error ?? refusal) === undefined ? this.output?.takeFailure() : { error: error ?? refusal },
    );
  }

  /** Call this after `returned`. Returns the report of a success or a restart. Throws if the attempt has failed instead. */
  reportOf(value: unknown): Report {
    const flow = this.#flow;
    if (flow === undefined) return resultReport(value, this.format);
    const { signalsRead, artifacts = [] } = flow;
    if (value instanceof Restart) {
      const outcome = taskd.Outcome.OUTCOME_RESTARTED;
      return { outcome, result: value.bytes, leftArtifacts: [...artifacts], ...(signalsRead && { signalsRead }) };
    }
    if (flow.hasCalledRestart)
      throw invalid(`the processor has called restart, but returned another value: ${returnRestart}`);
    const report = resultReport(value, this.format);
    if (signalsRead !== undefined) report.signalsRead = signalsRead;
    return report;
  }

  /**
   * Call this when the processor has thrown. If it has used steps or `defer`, returns a promise of the error to report,
   * which resolves once these have ended. After a suspension, this and `returned` wake the run, and never settle.
   */
  threw(thrown: unknown): Promise<NonNullable<Failure>> | undefined {
    const execution = this.#flow?.execution;
    if (execution?.isSuspended) return new Promise(() => execution.suspension.failed(thrown));
    // On a worker with the class, the code has gone on from that error.
    const fitted = execution?.mayThrowForLackedClass(thrown) ? this.flow.fitted() : undefined;
    return fitted === undefined ? this.#fail(thrown) : fitted.then(() => this.#fail(thrown)!);
  }

  #fail(thrown: unknown): Promise<NonNullable<Failure>> | undefined {
    const execution = this.#flow?.execution;
    this.#flow?.writeRepeated();
    if (execution !== undefined) return execution.threw(thrown).finally(() => this.cleanUp());
    const mustCleanUp = (this.deferred ?? this.output ?? this.corrections) !== undefined;
    const error = (mustCleanUp && this.flow.beginThrottle(thrown)) || thrown;
    return this.cleanUp()?.then(() => ({ error }));
  }

  /** True if the processor has accessed its signal or used steps, so that it may react to an abort. */
  get usesSignal(): boolean {
    return this.#controller !== undefined || this.#flow?.execution !== undefined;
  }

  /** Appends one or more lines of text to the run's log. Never throws. */
  write(line: LogLine): void {
    this.#sink?.write(this, line);
  }

  /** Like `write`, for the processor's own lines. Leaves out those that an earlier execution has logged. */
  log(line: LogLine): void {
    if (this.hasEnded || !this.#flow?.holdsBack(line)) this.write(line);
  }

  /** Writes a line of taskd's own to the run's log. */
  note(text: string): void {
    this.write({ source: taskd.LogSource.LOG_SOURCE_LOG, text, timeMs: 0 });
  }

  /** Writes a warning about the processor's code to the logs of the run and the worker. */
  warn(text: string, isLate = false): void {
    this.#sink?.write(this, { source: taskd.LogSource.LOG_SOURCE_LOG, text, timeMs: 0 }, isLate);
    this.stepHost!.warn?.(this, text);
  }

  /** Returns a function that writes to the run's log after the report, and doesn't keep the attempt in memory. */
  lateLog(): (text: string) => void {
    const sink = this.#sink;
    const kept = { run: this.run, attempt: this.attempt, folder: this.folder, lines: undefined, report: undefined };
    return (text) => sink?.write(kept, { source: taskd.LogSource.LOG_SOURCE_LOG, text, timeMs: 0 }, true);
  }

  /** Why the attempt's signal was aborted, or undefined if it wasn't. */
  get stopCause(): StopCause | undefined {
    return this.stopped?.stopCause;
  }

  /** Tells the processor to stop. Only the first cause counts. */
  stop(cause: StopCause, reason?: string): void {
    if (this.stopped !== undefined) return;
    this.stopped = new AttemptStopped(cause, reason);
    this.#flow?.stop();
    if (this.#controller !== undefined) this.#abort(this.#controller, this.stopped);
  }

  /** A step's function may look at the attempt's signal instead of its own. */
  #abort(controller: AbortController, reason: AttemptStopped): void {
    abortAndWatch(controller, reason, () => {
      const begun = this.#flow?.execution?.tries.origin.current();
      if (begun !== undefined) begun.hasNoticedStop = true;
    });
  }

  /** Does `call`, and then `returned` or `threw`. Never settles if the execution is suspended. */
  async execute(span = ''): Promise<unknown> {
    let value: unknown;
    try {
      value = await this.call(span);
    } catch (error) {
      throw ((await this.threw(error)) ?? { error }).error;
    }
    const failure = await this.returned(value);
    if (failure !== undefined) throw failure.error;
    return value;
  }

  /**
   * Calls the processor, and propagates its errors. Throws INVALID if the processor expects JSON and the arguments are
   * not JSON. If another thread or process has already started the attempt's span, pass its traceparent as `span`.
   */
  call(span = ''): unknown {
    // A stand-in has no user's code, and an async context would slow every promise of its server.
    if (span === '' && !isTracing()) return this.standsIn ? this.#call() : inScope(this.scope, () => this.#call());
    this.span = span === '' ? this.#startSpan() : Span.remote(span);
    return this.span.around(() => inScope(this.scope, () => this.#call()));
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

  #call(): unknown {
    if (this.#flow?.start.isCancelled) return this.#flow.callCancelled(() => this.#callProcessor());
    return this.#callProcessor();
  }

  #callProcessor(): unknown {
    const processor = this.processor;
    const context = copyable(new AttemptContext(this), contextTraps);
    if (typeof processor === 'function') return processor(this.#arguments(), context);
    if (processor !== undefined) return processor.run(this.#bytes, context);
    throw new Error(`this worker has no processor "${this.processorName}"`);
  }

  #arguments(): unknown {
    const what = 'the arguments';
    return this.#bytes.length === 0 ? parsePayload(this.#text, what) : decodePayload(this.#bytes, what);
  }
}

const noLabels: Labels = Object.freeze({});

/**
 * The context passed to a processor. It can be copied and destructured. `stableId` and the functions for steps are
 * getters, so that a run without steps doesn't create them.
 */
export class AttemptContext extends SignalContext implements TaskContext {
  // Without `declare`, each field would first be set to undefined, for every run.
  declare readonly runId: string;
  declare stableId: string;
  declare readonly job: string;
  declare readonly attempt: number;
  declare readonly attemptsMax: number;
  declare readonly isLastAttempt: boolean;
  declare readonly leaseToken: number;
  declare readonly dueMs: number;
  declare readonly createdMs: number;
  declare readonly processor: string;
  declare readonly app: string;
  declare readonly deadline: number | undefined;
  declare readonly traceparent: string;
  declare readonly key: TaskContext['key'];
  declare readonly labels: Labels;
  declare readonly fireMs: TaskContext['fireMs'];
  declare readonly part: TaskContext['part'];
  declare readonly parts: TaskContext['parts'];
  declare readonly caller: TaskContext['caller'];
  declare readonly after: TaskContext['after'];
  declare step: TaskContext['step'];
  declare sleep: TaskContext['sleep'];
  declare waitFor: TaskContext['waitFor'];
  declare setStatus: TaskContext['setStatus'];
  declare now: TaskContext['now'];
  declare restart: TaskContext['restart'];
  declare call: TaskContext['call'];
  declare patched: TaskContext['patched'];
  declare defer: TaskContext['defer'];
  declare emit: TaskContext['emit'];
  declare used: TaskContext['used'];
  readonly #source: Attempt;

  constructor(source: Attempt) {
    super(source);
    const { related } = source;
    this.#source = source;
    this.runId = source.runId;
    this.job = source.job;
    this.attempt = source.attempt;
    this.attemptsMax = source.attemptsMax;
    this.isLastAttempt = source.attempt >= source.attemptsMax;
    this.leaseToken = source.token;
    this.dueMs = source.dueMs;
    this.createdMs = source.createdMs;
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
    this.after = source.upstream();
  }

  /**
   * Returns the attempt that `context` belongs to. Only taskd's built-in processors may call this. It doesn't work on
   * a copy of a context, and built-in processors always get the original.
   */
  static attemptOf(context: TaskContext): Attempt {
    return (context as AttemptContext).taskdAttempt;
  }

  /** Call this before the task's code gets the context. */
  static listClasses(context: TaskContext, classes: Classes): void {
    const attempt = AttemptContext.attemptOf(context);
    attempt.classes = classes;
    if (context.after !== undefined) Object.assign(context, { after: attempt.upstream() });
  }

  /** Unlike a private field, a getter can be read through the view that `copyable` returns. */
  get taskdAttempt(): Attempt {
    return this.#source;
  }

  readonly log: TaskContext['log'] = (...values) =>
    this.#source.log({ source: taskd.LogSource.LOG_SOURCE_LOG, text: values.map(textOf).join(' '), timeMs: 0 });

  readonly progress: TaskContext['progress'] = (done, text = '') => {
    const progress = Math.min(1, Math.max(0, Number(done) || 0));
    const note = progress === done ? '' : `(progress must be from 0 to 1, but is ${textOf(done)}) `;
    this.#source.log({ source: taskd.LogSource.LOG_SOURCE_PROGRESS, text: `${note}${textOf(text)}`, progress });
  };
}

const lazyNames = [
  'stableId',
  'step',
  'sleep',
  'waitFor',
  'call',
  'patched',
  'defer',
  'emit',
  'used',
  'setStatus',
  'restart',
  'now',
] as const;
for (const kind of lazyNames) {
  Object.defineProperty(AttemptContext.prototype, kind, {
    configurable: true,
    get(this: AttemptContext) {
      const attempt = this.taskdAttempt;
      if (kind === 'stableId') return stableId(attempt.flow.start);
      if (kind === 'defer' || kind === 'emit' || kind === 'used') return (given: unknown) => attempt[kind](given);
      if (kind === 'restart') return (args: unknown) => attempt.flow.restart(args);
      if (kind === 'setStatus') return (status: unknown) => attempt.flow.ask(kind, 'taskd.status', status);
      if (kind === 'now') return () => attempt.flow.ask(kind, 'taskd.now');
      return (name: string, second: unknown, third: unknown, fourth: unknown) =>
        withCancel(attempt.flow.ask(kind, name, second, kind === 'call' && isTask(second) ? [third, fourth] : third));
    },
    // Users' code may assign its own value to the name.
    set(value: unknown) {
      Object.defineProperty(this, kind, { value, writable: true, enumerable: true, configurable: true });
    },
  });
}

/** A request that was refused, or that came after a suspension, is a plain promise. Its `cancel` ends like it. */
function withCancel(promise: Promise<unknown>): Promise<unknown> {
  return 'cancel' in promise ? promise : Object.assign(promise, { cancel: () => promise });
}

const contextTraps = copyTraps(AttemptContext.prototype, lazyNames);

/** Converts a logged value to text. Processors may log any value, such as an error. */
function textOf(value: unknown): string {
  return typeof value === 'string' ? value : describeThrown(value, logLineBytesMax);
}
