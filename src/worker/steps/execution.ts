/**
 * Implements `step`, `sleep`, `waitFor` and `call` for one call of a processor, by performing the decisions of
 * `ExecutionCore`. Each *turn* is a turn of the event loop of its own, so all that one outcome triggers has settled before
 * the next. A turn performs one action, then stores the outbox, then reads the journal.
 *
 * States: `RUNNING ── returns ──► ENDED`, `RUNNING ── throws ──► FAILING ── steps are stored ──► ENDED`, and
 * `RUNNING ──► SUSPENDED`. In the end the remaining promises never settle.
 */
import { ErrorCode, invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { isBytes, shown } from '../../base/options.js';
import { retryErrorKey } from '../../base/thrown.js';
import { retryDelayMsMax } from '../../model/job-definition.js';
import { decodePayload, encodePayload, type PayloadCodec, resultValue } from '../../model/payload.js';
import { stepsMax } from '../../model/steps.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import { failureReport, JudgedFailure } from '../attempts/report.js';
import { AttemptStopped, NonRetryable } from '../attempts/run-error.js';
import { ExecutionCore, type Hand, type Slot, type SlotKind } from './execution-core.js';
import type { JournalLink, JournalStart, Refusal, Step, StoreAnswer } from './journal-link.js';
import type { ChildRun, StepInfo, StepOptions, WaitOptions } from './step-context.js';
import { failureStep, StepFailed, storedError, withReplayAdvice } from './step-errors.js';
import { callStepFunction, isInStepFunction, LazyStepInfo } from './step-function.js';
import { stepKey } from './step-keys.js';
import { StepPromise } from './step-promise.js';
import { callStep, checkStepName, type StepWork, sleepStep, stepWork, waitStep } from './step-requests.js';

const { StepKind, Outcome } = taskd;

/** Maximum number of steps in one `store`. */
const storeCountMax = 1_024;
/** This long after a processor has thrown, its waits reject, because a step that still executes may be awaiting one. */
const strandedMs = 10_000;
/** A run gets a warning if a step executes and a call is awaited for this long without any outcome. */
const stalledMs = 30_000;
const limitCodes = [ErrorCode.QUOTA, ErrorCode.TOO_LARGE];
/** The refusals that concern one step, so that the processor may handle them. */
const stepCodes: readonly ErrorCode[] = [...limitCodes, ErrorCode.INVALID, ErrorCode.FORBIDDEN, ErrorCode.NOT_FOUND];

export const schedulerTooOld =
  "steps can't be stored, because a scheduler of an older release owns this app's shard: update all schedulers";

/** One call of `step`, `sleep`, `waitFor` or `call`. */
interface Ask {
  readonly name: string;
  readonly kind: SlotKind;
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
}

/** The attempt of an execution. */
interface Owner {
  warn(text: string): void;
}

export class Execution {
  readonly #attempt: Owner;
  readonly #link: JournalLink;
  readonly #start: JournalStart;
  readonly #clock: Clock;
  readonly #codec: PayloadCodec | undefined;
  readonly #core: ExecutionCore<Ask>;
  #state: 'running' | 'failing' | 'ended' | 'suspended' = 'running';
  readonly #names = new Set<string>();
  readonly #unsettled = new Set<Ask>();
  /** The requests that came before the journal was read. */
  #early: Ask[] = [];
  /** The errors that were handed out, and their slots. */
  readonly #handed = new Map<unknown, Slot<Ask>>();
  /** What the functions of steps have thrown, by the copies that were handed out. */
  readonly #originals = new Map<unknown, unknown>();
  #hands = 0;
  /** The errors that say that the run has reached a limit. Another attempt would reach it too. */
  readonly #limitErrors = new Set<unknown>();
  /** Why the signals of steps are aborted. */
  #abortReason: Error | undefined;
  /** True if that is a first cancel, which spares the steps that are not cancellable. */
  #isFirstCancel = false;
  /** Why the journal can't be used any more. All requests fail with it. */
  #broken: Error | undefined;
  #isPlanned = false;
  #isStoring = false;
  #isReading = false;
  /** Identifies the linger in progress. */
  #linger: { isOver: boolean } | undefined;
  #onQuiet: (() => void) | undefined;
  #stall: Timer | undefined;
  #hasWarned = false;

  /** `attempt` is what `callingHandler` returns in the functions of steps. */
  constructor(attempt: Owner, link: JournalLink, start: JournalStart, clock: Clock, codec: PayloadCodec | undefined) {
    this.#attempt = attempt;
    this.#link = link;
    this.#start = start;
    this.#clock = clock;
    this.#codec = codec;
    this.#core = new ExecutionCore(start);
    if (start.originMs === 0) this.#broken = new TaskdError(ErrorCode.NOT_READY, schedulerTooOld);
  }

  get isSuspended(): boolean {
    return this.#state === 'suspended';
  }

  step(name: string, fn: unknown, options?: StepOptions): Promise<unknown> {
    return this.#ask('step', name, () => stepWork(name, fn, options));
  }

  sleep(name: string, duration: unknown): Promise<unknown> {
    return this.#ask('sleep', name, () => sleepStep(name, duration, this.#clock));
  }

  waitFor(name: string, options?: WaitOptions): Promise<unknown> {
    return this.#ask('waitFor', name, () => waitStep(name, options));
  }

  call(name: string, run: ChildRun): Promise<unknown> {
    return this.#ask('call', name, () => callStep(name, run, this.#clock, this.#codec));
  }

  /** The attempt was stopped. Aborts the steps that execute, and begins no more. */
  stop(reason: AttemptStopped): void {
    this.#core.isStopped = true;
    this.#isFirstCancel = reason.stopCause === 'cancelled' && !this.#start.isCancelled;
    this.#abort(reason);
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
    this.#state = 'ended';
    this.#endStall();
    this.#isFirstCancel = false;
    if (this.#core.executing.size > 0) this.#abort(new Error('the processor has returned without this step'));
    if (this.#broken !== undefined) return this.#judged(this.#broken);
    return this.#core.isCancelHanded ? cancelled(new AttemptStopped('cancelled')) : undefined;
  }

  /** The processor has thrown. Resolves with the error to report, once the executing steps have ended and are stored. */
  async threw(thrown: unknown): Promise<{ readonly error: unknown }> {
    this.#state = 'failing';
    const timer = this.#clock.timer(strandedMs, () => {
      const error = new Error('the processor has failed, so this wait has no outcome in this attempt');
      for (const { slot, reject } of this.#unsettled)
        if (slot?.state === 'new' || slot?.state === 'open') reject(error);
    });
    await new Promise<void>((resolve) => {
      this.#onQuiet = resolve;
      this.#plan();
    });
    timer.cancel();
    return { error: this.#judged(thrown) };
  }

  /** Adds to a thrown value what the journal says about it. */
  #judged(thrown: unknown): unknown {
    const original = this.#originals.has(thrown) ? this.#originals.get(thrown) : thrown;
    if (this.#core.isStopped) return original;
    const slot = causesOf(thrown)
      .map((each) => this.#handed.get(each))
      .find((each) => each !== undefined && !each.isUnstored);
    const isItself = slot !== undefined && this.#handed.get(thrown) === slot;
    if (isItself && thrown instanceof AttemptStopped) return cancelled(thrown);
    const redoSteps = this.#core.redoSteps(slot);
    const isLimit = slot === undefined && this.#limitErrors.has(original);
    if (slot === undefined && !isLimit && redoSteps.length === 0) return original;
    const report = failureReport(original, undefined);
    const verdict = isItself || isLimit ? { nonRetryable: true, retryAfterMs: null } : {};
    const isKept = slot !== undefined && !slot.isCancelled && redoSteps.length === 0;
    const error = isKept
      ? withReplayAdvice(report.error ?? '', slot.name, slot.isChildCancelled)
      : (report.error ?? null);
    return new JudgedFailure({ ...report, ...verdict, error, redoSteps }, original);
  }

  // ---- requests

  #ask(kind: SlotKind, name: string, check: () => StepWork | Step): Promise<unknown> {
    if (this.#state === 'suspended') return new Promise(() => {});
    if (this.#state !== 'running') return tooLate(kind, name);
    const ask: Ask = {
      name,
      kind,
      request: undefined,
      resolve: ignore,
      reject: ignore,
      slot: undefined,
      isAwaited: false,
      begin: undefined,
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
      ask.request = check();
    } catch (error) {
      ask.reject(error);
      return promise;
    }
    this.#names.add(name);
    this.#unsettled.add(ask);
    if (kind === 'step') void this.#makeTries(ask);
    if (this.#core.isLoaded) this.#enter(ask);
    else this.#early.push(ask);
    this.#plan();
    return promise;
  }

  #checkAllowed(kind: SlotKind, name: string): void {
    const what = `${kind} "${name}"`;
    if (this.#broken !== undefined) throw this.#broken;
    if (this.#core.executing.size > 0 && isInStepFunction()) {
      throw invalid(
        `${what} was called in the function of a step: call it in the processor, before or after that step`,
      );
    }
    if (this.#names.has(name)) {
      const again = kind === 'waitFor' ? ', or call waitFor once and await its promise in each round' : '';
      const remedy = `in a loop, add the item's id or index to the name${again}`;
      throw invalid(`the name "${name}" is used twice in this run: ${remedy}`);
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
    if (isAwaited && ask.kind !== 'step' && this.#core.executing.size > 0 && isInStepFunction()) {
      this.#warnOfHeldSlot(`the function of a step awaits ${ask.kind} "${ask.name}", so the run`, ask.kind);
    }
    ask.isAwaited = isAwaited;
    if (ask.slot !== undefined && isAwaited) this.#core.awaited(ask.slot);
    else if (ask.slot !== undefined) this.#core.abandoned(ask.slot);
    this.#plan();
  }

  /** The stack doesn't show each way in which a step can await a call, so a long standstill is reported too. */
  #watchForStall(): void {
    const core = this.#core;
    if (this.#state !== 'running' || core.executing.size === 0 || !core.shouldWatch) this.#endStall();
    else if (!this.#hasWarned) {
      this.#stall ??= this.#clock.timer(stalledMs, () => {
        const [step] = core.executing;
        const call = [...this.#unsettled].find(({ kind, isAwaited }) => kind === 'call' && isAwaited);
        if (step === undefined || call === undefined) return;
        const seen = `step "${step.name}" and call "${call.name}" have not ended for ${stalledMs / 1_000} s`;
        this.#warnOfHeldSlot(`${seen}. If the function of a step awaits the call, the run`, 'call');
      });
    }
  }

  #endStall(): void {
    this.#stall?.cancel();
    this.#stall = undefined;
  }

  /** Warns once in an execution. `subject` begins the sentence. */
  #warnOfHeldSlot(subject: string, kind: SlotKind): void {
    if (this.#hasWarned) return;
    this.#hasWarned = true;
    const harm = kind === 'call' ? 'the child may never get one' : 'other runs may get none';
    this.#attempt.warn(`${subject} keeps its slot, and ${harm}: await the ${kind} in the processor, before the step`);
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
    if (this.#state === 'failing' && core.executing.size === 0 && (!core.isBusy || this.#broken !== undefined)) {
      this.#state = 'ended';
      this.#onQuiet!();
    }
    this.#watchForStall();
    if (this.#state === 'ended' || this.#state === 'suspended' || this.#broken !== undefined) return;
    if (!this.#isStoring && core.outbox.length > 0) this.#store();
    if (!this.#isReading && (core.isBehind || core.shouldWatch)) this.#read();
  };

  #act(): void {
    const action = this.#core.next();
    if (action?.kind !== 'idle') this.#linger = undefined;
    if (action === undefined) return;
    if (action.kind === 'idle') this.#idle();
    else if (action.kind === 'suspend') this.#suspend(action.known);
    else if (action.kind === 'begin') for (const slot of action.slots) this.#begin(slot);
    else this.#hand(action);
  }

  #idle(): void {
    if (this.#linger === undefined) {
      const linger = { isOver: false };
      this.#linger = linger;
      void this.#link.linger(this.#core.lingerMs(this.#clock.wallMs()), this.#core.mayBeAtWork).then(() => {
        linger.isOver = true;
        this.#plan();
      });
      // Read only in the next turn, because the linger may end at once.
      this.#plan();
    } else if (this.#linger.isOver) this.#suspend(this.#core.known);
    else if (!this.#isReading) this.#read();
  }

  #suspend(known: number): void {
    this.#state = 'suspended';
    this.#link.suspend(known);
  }

  #hand(action: Hand<Ask> | undefined): void {
    if (action === undefined) return;
    const { slot, outcome } = action;
    this.#plan();
    const ask = slot.ask!;
    this.#hands++;
    this.#endStall();
    this.#unsettled.delete(ask);
    try {
      if (outcome.kind !== StepKind.STEP_KIND_FAILURE) ask.resolve(this.#valueOf(slot, outcome));
      else {
        // A stopped execution stores no such failure, so no other execution has to agree with it.
        const error = slot.isUnstored && this.#core.isStopped ? ask.thrown : errorOfOutcome(slot, outcome);
        if (slot.isUnstored) this.#originals.set(error, ask.thrown);
        this.#handed.set(error, slot);
        ask.reject(error);
      }
    } catch (error) {
      ask.reject(error);
    }
    ask.request = ask.begin = undefined;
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
    else core.store(slot, ask.request as Step);
  }

  /**
   * Makes the tries of a step. It is called together with `step`, so that the step's function has the processor's async
   * context, such as its tracing span.
   */
  async #makeTries(ask: Ask): Promise<void> {
    const { fn } = ask.request as StepWork;
    for (;;) {
      await new Promise<void>((resolve) => {
        ask.begin = resolve;
      });
      const beganMs = this.#clock.monotonicMs();
      const ranMs = (): number => Math.round(this.#clock.monotonicMs() - beganMs);
      try {
        const value: unknown = await callStepFunction(this.#attempt, fn, this.#infoOf(ask));
        this.#core.store(ask.slot!, this.#resultStep(ask.name, value, ranMs()));
      } catch (thrown) {
        this.#tryFailed(ask, thrown, ranMs());
      }
      ask.controller = undefined;
      this.#plan();
    }
  }

  #keyOf({ key, name }: Slot<Ask>): string {
    return key || stepKey(this.#start, name);
  }

  #infoOf(ask: Ask): StepInfo {
    const key = (): string => this.#keyOf(ask.slot!);
    const signal = (): AbortSignal => {
      ask.controller ??= new AbortController();
      if (this.#abortReason !== undefined && !this.#isSpared(ask)) ask.controller.abort(this.#abortReason);
      return ask.controller.signal;
    };
    return new LazyStepInfo(key, signal);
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
    // After a stop, the step has probably failed because of its signal.
    if (retry === undefined || (this.#core.isStopped && !this.#isSpared(ask))) {
      this.#failUnstored(slot, thrown, ranMs);
      return;
    }
    const failure = { ...failureStep(slot.name, thrown), ranMs };
    const { nonRetryable, retryAfterMs } = failureReport(thrown, undefined);
    if (nonRetryable || slot.failedTries + 1 >= retry.attemptsMax) {
      this.#core.store(slot, failure);
      return;
    }
    const usualMs = retry.delaysMs[Math.min(slot.failedTries, retry.delaysMs.length - 1)]!;
    const delayMs = Math.min(retryAfterMs ?? usualMs, retryDelayMsMax);
    this.#core.store(slot, {
      ...failure,
      kind: StepKind.STEP_KIND_RETRY,
      errorCopy: '',
      delayMs,
      idempotencyKey: this.#keyOf(slot),
    });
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
    return this.#isFirstCancel && !isCancellable(ask);
  }

  // ---- the journal

  #store(): void {
    this.#isStoring = true;
    void this.#link.store(this.#core.outbox.slice(0, storeCountMax)).then((answer) => this.#stored(answer));
  }

  #stored({ indexes, ids, length, refusal, isDraining }: StoreAnswer): void {
    this.#isStoring = false;
    this.#core.stored(indexes, ids, length);
    if (isDraining) this.#core.isDraining = true;
    this.#plan();
    if (refusal === undefined) return;
    const error = this.#errorOf(refusal);
    const slot = this.#core.refused();
    if (slot !== undefined && stepCodes.includes(refusal.code)) this.#failUnstored(slot, error);
    else this.#break(error);
  }

  #read(): void {
    const core = this.#core;
    const from = core.known;
    this.#isReading = true;
    void this.#link.read(from).then(({ entries, length, refusal }) => {
      this.#isReading = false;
      core.read(from, entries, length);
      if (entries.length > 0) this.#linger = undefined;
      if (refusal !== undefined) this.#break(new TaskdError(refusal.code, refusal.message));
      else if (core.isLoaded && this.#state === 'running') for (const ask of this.#early.splice(0)) this.#enter(ask);
      this.#plan();
    });
  }

  #errorOf({ code, message }: Refusal): Error {
    const error = new TaskdError(code, message);
    if (isTaskdError(error, ...limitCodes)) this.#limitErrors.add(error);
    return error;
  }

  #break(error: Error): void {
    this.#broken ??= error;
    if (this.#state !== 'running') return;
    for (const ask of this.#unsettled) ask.reject(error);
    this.#unsettled.clear();
  }
}

function ignore(): void {}

function isCancellable({ kind, request }: Ask): boolean {
  return kind !== 'step' || (request as StepWork | undefined)?.isCancellable !== false;
}

/** The promise of a step or wait whose processor has ended. */
export function tooLate(kind: SlotKind, name: string): Promise<unknown> {
  const problem = `${kind} ${shown(name)} was called after the processor had returned or thrown`;
  const error = invalid(`${problem}: await each step before the processor returns`);
  return StepPromise.create((_, reject) => reject(error), ignore);
}

function resultsOf(name: string): string {
  return `the results of step "${name}"`;
}

function cancelled(error: AttemptStopped): Error {
  return new JudgedFailure({ outcome: Outcome.OUTCOME_CANCELLED, error: error.message }, error);
}

function errorOfOutcome(slot: Slot<Ask>, failure: Step): unknown {
  const { name, kind, childRun } = slot;
  if (failure.isCancel) return new AttemptStopped('cancelled');
  if (failure.afterEntries != null) return Object.assign(storedError(failure), { stack: failure.error });
  return new StepFailed(name, storedError(failure), kind === 'call' && childRun !== '' ? childRun : undefined);
}

/** A thrown value and the first of its causes. Never throws. */
function causesOf(thrown: unknown): unknown[] {
  const causes = [thrown];
  try {
    for (let each = (thrown as Error).cause; each != null && causes.length < 6; each = (each as Error).cause) {
      causes.push(each);
    }
  } catch {
    // The value is null, or a getter has thrown.
  }
  return causes;
}
