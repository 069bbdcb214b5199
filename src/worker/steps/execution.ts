/**
 * Implements `step`, `sleep`, `waitFor`, `call` and `patched` for one call of a processor, by performing the decisions of
 * `ExecutionCore`. Each *turn* is a turn of the event loop of its own, so all that one outcome triggers has settled before
 * the next. A turn performs one action, then stores the outbox, then reads the journal.
 *
 * States: `RUNNING ── returns ──► ENDED`, `RUNNING ── throws ──► FAILING ── steps are stored ──► ENDED`, and
 * `RUNNING ──► SUSPENDED`. In the end the remaining promises never settle.
 */

import { ErrorCode, invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { isBytes, shown } from '../../base/options.js';
import { retryErrorKey } from '../../base/thrown.js';
import { type Retry, retryDelayMsMax } from '../../model/job-definition.js';
import { decodePayload, encodePayload, type PayloadCodec, resultValue } from '../../model/payload.js';
import { stepsMax } from '../../model/steps.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import { asEmittingCode, followEmittingCode } from '../../runtime/node/emitting-code.js';
import { Span } from '../../runtime/node/tracing.js';
import { neverUnhandled } from '../../runtime/node/unhandled.js';
import { type EarlyThrottle, failureReport, type Report } from '../attempts/report.js';
import { AttemptStopped, NonRetryable } from '../attempts/run-error.js';
import { ExecutionCore, type Hand, type Slot, type SlotKind } from './execution-core.js';
import type { JournalLink, JournalStart, Refusal, Step, StoreAnswer } from './journal-link.js';
import { OutputOrigin, type StepTry } from './output-origin.js';
import type { ChildRun, StepInfo, StepOptions, WaitOptions } from './step-context.js';
import { failureStep, StepFailed, storedError } from './step-errors.js';
import { callStepFunction, isInStepFunction, LazyStepInfo } from './step-function.js';
import { patchName, stepKey } from './step-keys.js';
import { StepPromise } from './step-promise.js';
import { callStep, checkStepName, type StepWork, sleepStep, stepWork, waitStep } from './step-requests.js';
import { StepSpans, type TracedRun } from './step-spans.js';
import { cancelled, Verdict } from './verdict.js';

const { StepKind } = taskd;

/** Maximum number of steps in one `store`. */
const storeCountMax = 1_024;
/** This long after a processor has thrown, its waits reject, because a step that still executes may be awaiting one. */
const strandedMs = 10_000;
/** While a step executes and no outcome arrives, the execution looks for what it awaits. The intervals double. */
const lookMsMin = 100;
const lookMsMax = 3_200;
/** Code that is known to work outside steps stays for at most this part of the time that its attempt has left. */
const busyShare = 0.9;
const limitCodes = [ErrorCode.QUOTA, ErrorCode.TOO_LARGE];
/** The refusals that concern one step, so that the processor may handle them. */
const stepCodes: readonly ErrorCode[] = [...limitCodes, ErrorCode.INVALID, ErrorCode.FORBIDDEN, ErrorCode.NOT_FOUND];

export const schedulerTooOld =
  "steps can't be stored, because a scheduler of an older release owns this app's shard: update all schedulers";

/** One call of `step`, `sleep`, `waitFor` or `call`. */
interface Ask {
  /** The name in the journal. */
  name: string;
  readonly kind: SlotKind;
  promise: StepPromise | undefined;
  /** A step's function, or the entry that opens the wait. */
  request: StepWork | Step | undefined;
  resolve: (value: unknown) => void;
  reject: (error: unknown) => void;
  /** Undefined until the journal was read. */
  slot: Slot<Ask> | undefined;
  isAwaited: boolean;
  /** Lets a step's function be called. */
  begin: (() => void) | undefined;
  controller: AbortController | undefined;
  /** The error of an unstored failure. */
  thrown: unknown;
  /** How many outcomes had been handed out before it. */
  readonly handsBefore: number;
  /** For a traced call: begins its span. */
  beginSpan: (() => void) | undefined;
}

/** The attempt of an execution. */
interface Owner extends TracedRun {
  readonly span?: Span;
  readonly stepRetry: Retry | undefined;
  readonly deadline: number | undefined;
  throttle?: Report | undefined;
  readonly outsideCode?: object;
  beginThrottle(thrown: unknown): EarlyThrottle | undefined;
  warn(text: string): void;
  emit(value: unknown, from: StepTry): Promise<void>;
  /** The processor is about to get an outcome. */
  advanced(): void;
  /** Throws the error of a call of `emit` that no code has awaited. */
  checkOutput(): void;
  /** Calls the deferred functions, and waits until the output is stored. Returns undefined if there is nothing to do. */
  cleanUp(): Promise<void> | undefined;
  /** See `StepHost.wentOn`. */
  wentOn(busyMs: number): void;
}

export class Execution {
  readonly #attempt: Owner;
  readonly #link: JournalLink;
  readonly #start: JournalStart;
  readonly #clock: Clock;
  readonly #codec: PayloadCodec | undefined;
  readonly #core: ExecutionCore<Ask>;
  #state: 'running' | 'failing' | 'ended' | 'suspended' = 'running';
  readonly #verdict: Verdict<Ask>;
  /** Undefined if the run isn't traced. */
  readonly #spans: StepSpans | undefined;
  readonly origin: OutputOrigin;
  readonly #names = new Set<string>();
  /** The latest wait for each signal, and its number. */
  #signalWaits: Map<string, { readonly ask: Ask; readonly number: number }> | undefined;
  readonly #unsettled = new Set<Ask>();
  /** The requests that came before the journal was read. */
  #early: (() => void)[] = [];
  #hands = 0;
  /** Why the signals of steps are aborted. */
  #abortReason: Error | undefined;
  /** Why the execution can't go on. The attempt fails with it. */
  #broken: Error | undefined;
  /** False after the journal has refused a call. */
  #isLinked = true;
  /** See `JournalLink.permit`. One that was given holds for the next turn. */
  #permit: 'asked' | 'given' | undefined;
  #isPlanned = false;
  #isStoring = false;
  #isReading = false;
  /** Identifies the linger in progress. */
  #linger: { isOver: boolean } | undefined;
  #onQuiet: (() => void) | undefined;
  /** When the execution last did anything but wait. */
  #activeMs: number;
  #busyTimer: Timer | undefined;
  /** Resolves when the link was told of the suspension. Undefined before that begins, and after `#wentOn`. */
  #suspension: Promise<void> | undefined;
  #lookTimer: Timer | undefined;
  #lookMs = lookMsMin;
  /** The calls that the link was last told of, as text. */
  #callsInSteps = '';
  #hasWarned = false;
  /** Of the throttles that the steps and the processor have thrown, the one that lasts longest. */
  #throttle: EarlyThrottle | undefined;
  #hasThrottledStep = false;

  /** `attempt` is what `callingHandler` returns in the functions of steps. */
  constructor(attempt: Owner, link: JournalLink, start: JournalStart, clock: Clock, codec: PayloadCodec | undefined) {
    this.#attempt = attempt;
    this.#link = link;
    this.#start = start;
    this.#clock = clock;
    this.#codec = codec;
    this.#core = new ExecutionCore(start, () => this.#mayBegin());
    this.#verdict = new Verdict(this.#core);
    this.origin = new OutputOrigin(attempt, start.seenEntries ?? 0);
    const span = attempt.span ?? (attempt.traceparent ? Span.remote(attempt.traceparent) : undefined);
    this.#core.observer = this.#spans = span && new StepSpans(attempt, span, start, clock);
    this.#activeMs = clock.monotonicMs();
    if (start.originMs === 0) this.#broken = new TaskdError(ErrorCode.NOT_READY, schedulerTooOld);
  }

  get isSuspended(): boolean {
    return this.#state === 'suspended';
  }

  /** True while a step's function runs, or its outcome is being stored. */
  get isInStep(): boolean {
    return this.#state !== 'ended' && this.#isLinked && this.#core.isBusy;
  }

  /** True while the processor repeats what earlier executions have done. */
  get isRepeating(): boolean {
    return this.#state === 'running' && this.#core.isRepeating;
  }

  /** False while code outside steps must not wait in `emit`, because its run could be suspended meanwhile. */
  get mayWaitForOutput(): boolean {
    return this.#unsettled.size === 0;
  }

  step(name: string, fn: unknown, options?: StepOptions): Promise<unknown> {
    return this.#ask('step', name, () => stepWork(name, fn, options, this.#attempt.stepRetry));
  }

  sleep(name: string, duration: unknown): Promise<unknown> {
    return this.#ask('sleep', name, () => sleepStep(name, duration, this.#clock));
  }

  waitFor(name: string, options?: WaitOptions): Promise<unknown> {
    return this.#ask('waitFor', name, (ask) => {
      const last = this.#signalWaits?.get(name);
      if (last !== undefined && this.#unsettled.has(last.ask)) {
        const problem = `waitFor "${name}" is used twice at the same time, because the earlier wait is still open`;
        throw invalid(`${problem}: call waitFor once and await its promise in each round, until it has ended`);
      }
      const number = (last?.number ?? 0) + 1;
      const step = waitStep(name, number, options);
      ask.name = step.name!;
      (this.#signalWaits ??= new Map()).set(name, { ask, number });
      return step;
    });
  }

  call(name: string, run: ChildRun): Promise<unknown> {
    return this.#ask('call', name, (ask) => {
      const step = callStep(name, run, this.#clock, this.#codec);
      const parent = this.#spans?.active;
      if (parent === undefined) return step;
      const { traceparent: given } = run;
      ask.beginSpan = () => {
        const own = this.#spans!.beginCall(step, parent);
        step.child!.traceparent = given ?? own;
      };
      return step;
    });
  }

  patched(name: string): Promise<unknown> {
    if (this.#state !== 'running') return this.#afterEnd('patched', name);
    return new Promise((resolve, reject) => {
      checkStepName(name, 'the name of a patch');
      this.#checkAllowed('patched', name);
      this.#whenLoaded(() => {
        if (this.#broken === undefined) resolve(this.#core.patched(patchName(name)));
        else reject(stopFor(this.#broken));
      });
    });
  }

  /**
   * The attempt was stopped. Aborts the steps that execute, and begins no more. A first cancel spares the steps that are
   * not cancellable.
   */
  stop(reason: AttemptStopped, isFirstCancel = false): void {
    this.#core.isStopped = true;
    this.#core.isCancelling = isFirstCancel;
    this.#abort(reason);
    this.#stopLooking();
    this.#plan();
  }

  /** Begins no more steps, and suspends the run when those that execute are stored. */
  hold(): void {
    this.#core.isDraining = this.#core.isHeld = true;
    this.#plan();
  }

  /** The steps and calls that the processor would leave behind if it returned, except the losers of races. */
  get forgotten(): string[] {
    if (this.#state !== 'running' || this.#core.isStopped) return [];
    const isForgotten = ({ kind, slot, isAwaited, handsBefore }: Ask): boolean => {
      if ((kind !== 'step' && kind !== 'call') || slot?.state === 'done') return false;
      return !(slot?.isAwaited ?? isAwaited) || ((slot?.state ?? 'new') === 'new' && handsBefore === this.#hands);
    };
    return [...this.#unsettled].filter(isForgotten).map(({ kind, name }) => `${kind} "${name}"`);
  }

  /** The processor has returned. Returns an error if the attempt has not succeeded all the same. */
  returned(): unknown {
    this.#spans?.returned();
    this.#state = 'ended';
    this.#stopLooking();
    this.#stopLingering();
    this.#core.isCancelling = false;
    if (this.#core.executing.size > 0) this.#abort(new Error('the processor has returned without this step'));
    if (this.#broken !== undefined) return this.#verdict.judged(this.#broken);
    if (this.#throttle !== undefined) return this.#throttleFailure();
    return this.#core.isCancelHanded ? cancelled(new AttemptStopped('cancelled')) : undefined;
  }

  /** The processor has thrown. Resolves with the error to report, once the executing steps have ended and are stored. */
  async threw(thrown: unknown): Promise<{ readonly error: unknown }> {
    this.#throttled(thrown);
    this.#state = 'failing';
    this.#stopLingering();
    const timer = this.#clock.timer(strandedMs, () => {
      const text = 'the processor has failed, so this wait has no outcome in this attempt';
      const error = neverUnhandled(new AttemptStopped('timed-out', text));
      for (const { slot, reject } of this.#unsettled)
        if (slot?.state === 'new' || slot?.state === 'open' || slot?.state === 'throttled') reject(error);
    });
    await new Promise<void>((resolve) => {
      this.#onQuiet = resolve;
      this.#plan();
    });
    timer.cancel();
    if (this.#throttle !== undefined && this.#broken === undefined) return { error: this.#throttleFailure() };
    return { error: this.#verdict.judged(this.#broken ?? thrown) };
  }

  #throttleFailure(): EarlyThrottle {
    if (this.#hasThrottledStep) this.#throttle!.knownEntries = this.#core.known;
    return this.#throttle!;
  }

  /** The processor has made a request, returned or thrown after its suspension. So it had not only been waiting. */
  wentOn(): void {
    const busyMs = Math.ceil(this.#clock.monotonicMs() - this.#activeMs);
    void this.#suspension?.then(() => this.#attempt.wentOn(Math.max(1, busyMs)));
    this.#suspension = undefined;
  }

  // ---- requests

  #afterEnd(kind: string, name: string): Promise<unknown> {
    if (this.#state === 'suspended') {
      this.wentOn();
      return new Promise(ignore);
    }
    // Such a request comes from a branch that is still reacting to the stop.
    if (this.#abortReason instanceof AttemptStopped) return Promise.reject(neverUnhandled(this.#abortReason));
    if (this.#core.isCancelHanded) return Promise.reject(neverUnhandled(new AttemptStopped('cancelled')));
    if (this.#onQuiet === undefined) return tooLate(kind, name);
    return Promise.reject(stopFor(new Error(`${kind} ${shown(name)} was called after the processor had thrown`)));
  }

  #ask(kind: SlotKind, name: string, check: (ask: Ask) => StepWork | Step): Promise<unknown> {
    if (this.#state !== 'running') return this.#afterEnd(kind, name);
    const ask: Ask = {
      name,
      kind,
      promise: undefined,
      request: undefined,
      resolve: ignore,
      reject: ignore,
      slot: undefined,
      isAwaited: false,
      begin: undefined,
      beginSpan: undefined,
      controller: undefined,
      thrown: undefined,
      handsBefore: this.#hands,
    };
    const promise = StepPromise.create(
      (resolve, reject) => {
        ask.resolve = resolve;
        ask.reject = reject;
      },
      (isAwaited) => this.#awaited(ask, isAwaited),
    );
    try {
      checkStepName(name, `the name of a ${kind}`);
      this.#checkAllowed(kind, name);
      ask.request = check(ask);
      if (this.#names.has(ask.name)) {
        throw invalid(
          `the name "${ask.name}" is used twice in this run: in a loop, add the item's id or index to the name`,
        );
      }
    } catch (error) {
      ask.reject(error);
      return promise;
    }
    ask.promise = promise;
    this.#names.add(ask.name);
    this.#unsettled.add(ask);
    if (kind === 'step') void this.#makeTries(ask);
    this.#whenLoaded(() => this.#enter(ask));
    return promise;
  }

  #whenLoaded(enter: () => void): void {
    if (this.#core.isLoaded) enter();
    else this.#early.push(enter);
    this.#plan();
  }

  #checkAllowed(kind: string, name: string): void {
    const what = `${kind} "${name}"`;
    if (this.#broken !== undefined) throw stopFor(this.#broken);
    if (this.#core.executing.size > 0 && isInStepFunction()) {
      throw invalid(
        `${what} was called in the function of a step: call it in the processor, before or after that step`,
      );
    }
  }

  #enter(ask: Ask): void {
    const slot = this.#core.ask(ask.name, ask.kind, ask, isCancellable(ask));
    if (slot.kind === ask.kind) {
      ask.slot = slot;
      if (ask.isAwaited) this.#core.awaited(slot);
      return;
    }
    const problem = `this run has stored "${ask.name}" as a ${slot.kind}, but the code uses the name for a ${ask.kind}`;
    this.#unsettled.delete(ask);
    ask.reject(invalid(`${problem}: give the ${ask.kind} another name`));
  }

  #awaited(ask: Ask, isAwaited: boolean): void {
    if (!this.#unsettled.has(ask)) return;
    if (isAwaited && this.#state === 'suspended') this.wentOn();
    if (isAwaited && ask.kind !== 'step' && this.#core.executing.size > 0 && isInStepFunction()) this.#foundInStep(ask);
    ask.isAwaited = isAwaited;
    if (ask.slot !== undefined && isAwaited) this.#core.awaited(ask.slot);
    else if (ask.slot !== undefined) this.#core.abandoned(ask.slot);
    this.#plan();
  }

  // ---- steps that await other steps, waits or calls

  #planLook(): void {
    const core = this.#core;
    if (this.#state === 'ended' || core.executing.size === 0) {
      this.#stopLooking();
      if (core.awaitedInSteps.size > 0) core.awaitedInSteps.clear();
      this.#reportCalls([]);
    } else if (core.shouldWatch || core.isDraining || core.isStopped) {
      this.#lookTimer ??= this.#clock.timer(this.#lookMs, () => void this.#look());
    }
  }

  #stopLooking(): void {
    this.#lookTimer?.cancel();
    this.#lookTimer = undefined;
    this.#lookMs = lookMsMin;
  }

  /** Finds the requests that the functions of steps await, and sees to it that these functions can end. */
  async #look(): Promise<void> {
    const waiting = [...this.#unsettled].filter(({ slot }) => slot?.state !== 'executing' && slot?.state !== 'storing');
    for (const ask of waiting) if (await StepPromise.isAwaitedInStep(ask.promise!)) this.#foundInStep(ask);
    const found = waiting.filter(({ slot }) => this.#core.awaitedInSteps.has(slot!));
    if (this.#core.isStopped) for (const { reject } of found) reject(neverUnhandled(this.#abortReason!));
    else this.#reportCalls(found.filter(({ kind, slot }) => kind === 'call' && slot!.state === 'open'));
    for (const { slot, reject } of found) if (slot!.state === 'throttled') reject(this.#throttle!.original);
    this.#lookTimer = undefined;
    this.#lookMs = Math.min(2 * this.#lookMs, lookMsMax);
    // After a stop, the attempt may have ended, and a step that hangs must not keep a timer alive.
    if (!this.#core.isStopped || this.#lookMs < lookMsMax) this.#plan();
  }

  #foundInStep({ slot, kind, name }: Ask): void {
    if (slot !== undefined) this.#core.awaitedInSteps.add(slot);
    if (this.#hasWarned || kind === 'step' || kind === 'call') return;
    this.#hasWarned = true;
    const problem = `the function of a step awaits ${kind} "${name}", so the run keeps its slot, and other runs may get none`;
    this.#attempt.warn(`${problem}: await the ${kind} in the processor, before the step`);
  }

  #reportCalls(calls: readonly Ask[]): void {
    if (calls.length === 0 && this.#callsInSteps === '') return;
    const ids = calls.map(({ slot }) => slot!.wait!.id);
    if (ids.join() === this.#callsInSteps) return;
    this.#callsInSteps = ids.join();
    void this.#link.awaitsInStep?.(ids).then(() => {
      const call = calls.find((each) => this.#unsettled.has(each));
      if (call === undefined || ids.join() !== this.#callsInSteps) return;
      const problem = `the function of a step awaits call "${call.name}", so this run keeps the slot or budget that its child needs`;
      this.#break(new Error(`${problem}: await the call in the processor, before the step`));
    });
  }

  // ---- turns

  #plan(): void {
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    this.#clock.defer(this.#turn);
  }

  readonly #turn = (): void => {
    this.#isPlanned = false;
    const core = this.#core;
    if (this.#state === 'running' && this.#broken === undefined) this.#act();
    // A step that executes may be awaiting the outcome of another.
    else if (this.#state === 'failing' && core.executing.size > 0) this.#hand(core.nextOutcome());
    if (this.#state === 'failing' && core.executing.size === 0 && (!core.isBusy || !this.#isLinked)) {
      this.#state = 'ended';
      this.#onQuiet!();
    }
    if (this.#permit === 'given') this.#permit = undefined;
    this.#link.executes?.(this.isInStep);
    this.#planLook();
    if (this.#state === 'ended' || this.#state === 'suspended' || !this.#isLinked) return;
    if (!this.#isStoring && core.outbox.length > 0) this.#store();
    if (!this.#isReading && (core.isBehind || core.shouldWatch)) this.#read();
  };

  #act(): void {
    const action = this.#core.next();
    if (action?.kind !== 'idle') this.#stopLingering();
    if (action === undefined) return;
    if (action.kind === 'idle') this.#idle();
    else if (action.kind === 'suspend') this.#suspend(action);
    else if (action.kind === 'begin') for (const slot of action.slots) this.#begin(slot);
    else this.#hand(action);
  }

  #mayBegin(): boolean {
    if (this.#permit !== undefined) return this.#permit === 'given';
    const permit = this.#link.permit?.();
    if (permit === undefined) return true;
    this.#permit = 'asked';
    void permit.then(() => {
      this.#permit = 'given';
      this.#plan();
    });
    return false;
  }

  #idle(): void {
    if (this.#core.isHeld || this.#linger?.isOver) this.#suspend({ isReady: false });
    else if (this.#linger === undefined) this.#beginLingering();
    else if (!this.#isReading) this.#read();
  }

  #beginLingering(): void {
    const linger = { isOver: false };
    this.#linger = linger;
    const offerSlot = (): void => {
      void this.#link.linger(this.#core.lingerMs(this.#clock.wallMs()), this.#core.mayBeAtWork).then(() => {
        linger.isOver = true;
        this.#plan();
      });
    };
    const { busyMs = 0 } = this.#start;
    if (busyMs === 0) offerSlot();
    else {
      // An earlier execution seemed to wait while it worked. Give this one the time to finish that work.
      const leftMs = (this.#attempt.deadline ?? Number.POSITIVE_INFINITY) - this.#clock.wallMs();
      this.#busyTimer = this.#clock.timer(Math.max(0, Math.min(2 * busyMs + 100, leftMs * busyShare)), offerSlot);
    }
    // Read only in the next turn, because the linger may end at once.
    this.#plan();
  }

  #stopLingering(): void {
    this.#linger = undefined;
    this.#busyTimer?.cancel();
    this.#activeMs = this.#clock.monotonicMs();
  }

  #suspend({ isReady }: { readonly isReady: boolean }): void {
    this.#state = 'suspended';
    this.#core.observer = undefined;
    this.#busyTimer?.cancel();
    const { known } = this.#core;
    const throttle = this.#throttle && this.#throttleFailure();
    const report = (): void => {
      if (throttle !== undefined) this.#attempt.throttle = throttle.report;
      this.#link.suspend(known, isReady);
    };
    this.#suspension = this.#attempt.cleanUp()?.then(report) ?? Promise.resolve(report());
  }

  #hand(action: Hand<Ask> | undefined): void {
    if (action === undefined) return;
    const { slot, outcome } = action;
    this.#plan();
    const ask = slot.ask!;
    this.#hands++;
    this.#stopLooking();
    this.#attempt.advanced();
    this.origin.handed(slot.dueMs);
    this.#unsettled.delete(ask);
    try {
      if (outcome.kind !== StepKind.STEP_KIND_FAILURE) ask.resolve(this.#valueOf(slot, outcome));
      else {
        // The step has probably failed because of the stop. That isn't stored, so no other execution has to agree.
        const error = slot.isUnstored && this.#core.isStopped ? this.#abortReason : errorOfOutcome(slot, outcome);
        this.#verdict.handed(error, slot, ask.thrown);
        ask.reject(error instanceof AttemptStopped ? neverUnhandled(error) : error);
      }
    } catch (error) {
      ask.reject(error);
    }
    ask.request = ask.begin = ask.beginSpan = undefined;
    ask.resolve = ask.reject = ignore;
  }

  #valueOf({ kind, name }: Slot<Ask>, outcome: Step): unknown {
    if (outcome.kind === StepKind.STEP_KIND_DUE) return undefined;
    const bytes = outcome.value ?? new Uint8Array(0);
    if (kind === 'waitFor') return { value: resultValue(bytes, this.#codec) };
    if (kind === 'call') return resultValue(bytes, this.#codec);
    return outcome.isBytes ? Buffer.from(bytes) : decodePayload(bytes, resultsOf(name), this.#codec);
  }

  // ---- steps

  #begin(slot: Slot<Ask>): void {
    const core = this.#core;
    const ask = slot.ask!;
    // Refuse the step here, so that its function doesn't do work that can't be stored.
    if (core.storedCount >= stepsMax) {
      const message = `this run has stored ${stepsMax} steps, which is the limit: submit a new run for the rest of the work`;
      this.#failUnstored(slot, this.#errorOf({ code: ErrorCode.QUOTA, message }));
    } else if (slot.kind === 'step') ask.begin!();
    else {
      ask.beginSpan?.();
      core.store(slot, ask.request as Step);
    }
  }

  /**
   * Makes the tries of a step. It is called together with `step`, so that the step's function has the processor's async
   * context, such as its tracing span.
   */
  async #makeTries(ask: Ask): Promise<void> {
    const { fn } = ask.request as StepWork;
    // With `context.emit(…)` in a listener, nothing reads `emit` before the step begins.
    if (Function.prototype.toString.call(fn).includes('.emit(')) followEmittingCode();
    for (;;) {
      await new Promise<void>((resolve) => {
        ask.begin = resolve;
      });
      const begun = this.origin.began(ask.name);
      const call = (): Promise<unknown> =>
        asEmittingCode(begun, () => callStepFunction(this.#attempt, fn, this.#infoOf(ask, begun), begun.lane));
      const beganMs = this.#clock.monotonicMs();
      const ranMs = (): number => Math.round(this.#clock.monotonicMs() - beganMs);
      try {
        const value: unknown = await (this.#spans?.aroundTry(ask.name, ask.slot!.failedTries + 1, call) ?? call());
        // The function may have caught the rejection of its call, so its value may not be the real one.
        if (this.#broken !== undefined) throw this.#broken;
        this.#attempt.checkOutput();
        this.#core.store(ask.slot!, this.#resultStep(ask.name, value, ranMs()));
      } catch (thrown) {
        this.#tryFailed(ask, thrown, ranMs());
      }
      this.origin.ended(begun);
      ask.controller = undefined;
      this.#plan();
    }
  }

  #keyOf({ key, name }: Slot<Ask>): string {
    return key || stepKey(this.#start, name);
  }

  #infoOf(ask: Ask, begun: StepTry): StepInfo {
    const key = (): string => this.#keyOf(ask.slot!);
    const signal = (): AbortSignal => {
      ask.controller ??= new AbortController();
      if (this.#abortReason !== undefined && !this.#isSpared(ask)) ask.controller.abort(this.#abortReason);
      return ask.controller.signal;
    };
    return new LazyStepInfo(key, signal, (value) => this.#attempt.emit(value, begun));
  }

  #resultStep(name: string, given: unknown, ranMs: number): Step {
    // `return new NonRetryable(…)` means `throw`, as in a processor.
    if (typeof given === 'object' && given !== null && retryErrorKey in given) throw given;
    try {
      const value = encodePayload(given, resultsOf(name), this.#codec);
      return { kind: StepKind.STEP_KIND_RESULT, name, value, isBytes: isBytes(given), ranMs };
    } catch (error) {
      throw new NonRetryable((error as Error).message, { cause: error });
    }
  }

  #tryFailed(ask: Ask, thrown: unknown, ranMs: number): void {
    const slot = ask.slot!;
    const { retry } = ask.request as StepWork;
    const failure = { ...failureStep(slot.name, thrown), ranMs };
    const retryEntry = ({ delayMs }: { delayMs: number }): Step => {
      return { ...failure, kind: StepKind.STEP_KIND_RETRY, delayMs, idempotencyKey: this.#keyOf(slot) };
    };
    const isAborted = this.#core.isStopped && /^(AttemptStopped|AbortError|CanceledError)$/.test(failure.errorName!);
    if (isAborted) {
      this.#failUnstored(slot, thrown, ranMs);
      return;
    }
    if (this.#throttled(thrown)) {
      this.#hasThrottledStep = true;
      this.#core.throttled(slot);
      return;
    }
    const isStopped = this.#core.isStopped && !this.#isSpared(ask);
    // The execution that compensates ends the step, with the cancel and this error.
    if (isStopped && this.#core.isCancelling) {
      this.#core.store(slot, retryEntry({ delayMs: 0 }));
      return;
    }
    if (retry === undefined || isStopped || this.#broken !== undefined) {
      this.#failUnstored(slot, thrown, ranMs);
      return;
    }
    const { nonRetryable, retryAfterMs } = failureReport(thrown);
    if (nonRetryable || slot.failedTries + 1 >= retry.attemptsMax) {
      this.#core.store(slot, failure);
      return;
    }
    const usualMs = retry.delaysMs[Math.min(slot.failedTries, retry.delaysMs.length - 1)]!;
    const delayMs = Math.min(retryAfterMs ?? usualMs, retryDelayMsMax);
    this.#core.store(slot, { ...retryEntry({ delayMs }), errorCopy: '' });
  }

  /** Begins the throttle. Returns false unless `thrown` is a valid `Throttled`. */
  #throttled(thrown: unknown): boolean {
    // The next turn comes before the sending. If it ends the attempt, the throttle needs no record besides the report.
    this.#plan();
    const throttle = this.#attempt.beginThrottle(thrown);
    if (throttle === undefined) return false;
    if (throttle.untilMs > (this.#throttle?.untilMs ?? Number.NEGATIVE_INFINITY)) this.#throttle = throttle;
    return true;
  }

  #failUnstored(slot: Slot<Ask>, thrown: unknown, ranMs = 0): void {
    slot.ask!.thrown = thrown;
    this.#core.failUnstored(slot, { ...failureStep(slot.name, thrown), ranMs });
    this.#plan();
  }

  #abort(reason: Error): void {
    this.#abortReason ??= reason;
    for (const { ask } of [...this.#core.executing])
      if (!this.#isSpared(ask!)) ask!.controller?.abort(this.#abortReason);
  }

  #isSpared(ask: Ask): boolean {
    return this.#core.isCancelling && !isCancellable(ask);
  }

  // ---- the journal

  #store(): void {
    this.#isStoring = true;
    const steps = this.#core.outbox.slice(0, storeCountMax);
    void this.#link.store(this.#spans?.marked(steps) ?? steps).then((answer) => this.#stored(answer));
  }

  #stored({ indexes, ids, length, refusal, isDraining, defersWaits }: StoreAnswer): void {
    this.#isStoring = false;
    this.#core.stored(indexes, ids, length);
    if (isDraining) this.#core.isDraining = true;
    if (defersWaits) this.#core.deferWaits();
    this.#plan();
    if (refusal === undefined) return;
    const error = this.#errorOf(refusal);
    const slot = this.#core.refused();
    if (slot !== undefined) this.#spans?.refused(slot.name, error);
    if (slot !== undefined && stepCodes.includes(refusal.code)) this.#failUnstored(slot, error);
    else this.#unlink(error);
  }

  #read(): void {
    const core = this.#core;
    const from = core.known;
    this.#isReading = true;
    void this.#link.read(from).then(({ entries, length, refusal }) => {
      this.#isReading = false;
      core.read(from, entries, length);
      if (entries.length > 0 && this.#state === 'running') this.#stopLingering();
      if (refusal !== undefined) this.#unlink(new TaskdError(refusal.code, refusal.message));
      else if (core.isLoaded && this.#state === 'running') for (const enter of this.#early.splice(0)) enter();
      this.#plan();
    });
  }

  #errorOf({ code, message }: Refusal): Error {
    const error = new TaskdError(code, message);
    if (isTaskdError(error, ...limitCodes)) this.#verdict.limitErrors.add(error);
    return error;
  }

  #unlink(error: Error): void {
    this.#isLinked = false;
    this.#break(error);
  }

  #break(error: Error): void {
    if (this.#state !== 'running') return;
    this.#broken ??= error;
    for (const ask of this.#unsettled) ask.reject(stopFor(error));
    this.#unsettled.clear();
    for (const enter of this.#early.splice(0)) enter();
  }
}

/** What the requests of an execution reject with when it has to give up its lease because of `error`. */
function stopFor(error: Error): AttemptStopped {
  return neverUnhandled(Object.assign(new AttemptStopped('lease-lost', error.message), { cause: error }));
}

function ignore(): void {}

function isCancellable({ kind, request }: Ask): boolean {
  return kind !== 'step' || (request as StepWork | undefined)?.isCancellable !== false;
}

/** The promise of a step or wait whose processor has ended. */
export function tooLate(kind: string, name: string): Promise<unknown> {
  const problem = `${kind} ${shown(name)} was called after the processor had returned or thrown`;
  const error = invalid(`${problem}: await each step before the processor returns`);
  return StepPromise.create((_, reject) => reject(error), ignore);
}

function resultsOf(name: string): string {
  return `the results of step "${name}"`;
}

function errorOfOutcome(slot: Slot<Ask>, failure: Step): unknown {
  const { name, kind, childRun } = slot;
  if (failure.isCancel) {
    return Object.assign(new AttemptStopped('cancelled'), failure.errorCopy ? { cause: storedError(failure) } : {});
  }
  if (failure.afterEntries != null) return Object.assign(storedError(failure), { stack: failure.error });
  return new StepFailed(name, storedError(failure), kind === 'call' && childRun !== '' ? childRun : undefined);
}
