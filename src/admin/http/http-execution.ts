import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import type { Redo } from '../../model/journal/redo.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import { elapse, orAfter } from '../../runtime/waiting.js';
import { type Attempt, AttemptContext } from '../../worker/attempts/attempt.js';
import type { Report } from '../../worker/attempts/report.js';
import { LeasePhase } from '../../worker/lease-core.js';
import type { TaskContext } from '../../worker/processors/processor.js';
import type { Step, Uses, ValuePlace } from '../../worker/steps/journal-link.js';
import type { AcceptedJson } from './accepted-shape.js';
import { HttpLinger } from './http-linger.js';
import type { TryEnd } from './http-marks.js';
import {
  type Checking,
  type FailureFacts,
  HttpSteps,
  type Leaving,
  type MarkedTry,
  type NamedStep,
  type StepRequest,
} from './http-steps.js';
import { HttpValues } from './http-values.js';
import { isResumed, ResumedLog } from './resumed-log.js';
import { StepPayments } from './step-payments.js';
import { StepPermits } from './step-permits.js';
import type { ToldStep } from './told-steps.js';

/** How long a request for changes is held. */
const changesMsMax = 5_000;
/**
 * A dismissal is sent this late, because a worker may abort the run's other steps when it gets one. This is a guess, for
 * workers that don't say which steps they execute. Any other is never dismissed.
 */
const dismissalDelayMs = 5_000;
/** A dismissed execution is suspended at the latest this long before its attempt would time out. */
const beforeTimeoutMs = 500;

/** What a worker says about a try that it wants to begin. */
export interface StepStart {
  /** What the try must pay before it begins. */
  readonly cost?: { readonly uses: Uses; readonly gone: AbortSignal } | undefined;
  /** Only for a step inside the functions of others: their budgets. Such a step needs no permit. */
  readonly enclosing?: readonly string[] | undefined;
  readonly hasUndo?: boolean;
  readonly isUncancellable?: boolean;
}

/** A try with an undo gets its mark instead of true. 'waiting': its budgets have no room yet. 'cancelled': it never begins. */
export type StartAnswer = boolean | MarkedTry | 'waiting' | 'cancelled';

interface Changes {
  readonly steps: ToldStep[];
  readonly entries: number;
  readonly mustLeave?: true;
}

export interface StepUse extends Checking {
  /** True if the worker uses steps. Otherwise it gets no run that has stored any. */
  readonly steps?: boolean;
  /** True if the worker asks before it begins a step. */
  readonly announcesSteps?: boolean;
  /** True if the worker marks and undoes steps. Otherwise it gets no run that has marks. */
  readonly undoesSteps?: boolean;
  /** True if the worker asks for the values that a list of steps leaves out. */
  readonly loadsValues?: boolean;
  /** True if the worker can't say which steps are not cancellable, so that a cancel refuses none unless the run is undoing. */
  readonly beginsStepsAfterCancel?: boolean;
}

/**
 * One execution by an HTTP worker with steps. For each request, it first tells the log how far the code has come, then
 * stores the step, and then decides whether the worker may go on.
 *
 * A worker that doesn't announce its steps can only be stopped by a *dismissal*: its step is stored, but the answer is
 * NOT_FOUND, on which a worker gives a run up. Its other steps are still stored until it has done so.
 */
export class HttpExecution {
  readonly steps: HttpSteps;
  readonly values: HttpValues;
  readonly permits: StepPermits;
  readonly payments: StepPayments;
  readonly log: ResumedLog;
  readonly #attempt: Attempt;
  readonly #clock: Clock;
  readonly #announces: boolean;
  readonly #undoes: boolean;
  readonly #linger: HttpLinger;
  #timer: Timer | undefined;

  /** See `HttpValues` for `fail`. */
  constructor(context: TaskContext, use: StepUse, isDraining: () => boolean, fail: (cause: Error) => Error) {
    const { announcesSteps: announces = false, undoesSteps: undoes = false, beginsStepsAfterCancel: isLenient } = use;
    this.#attempt = AttemptContext.attemptOf(context);
    const { link: journalLink, start: journalStart, acceptance } = this.#attempt.flow;
    this.#clock = this.#attempt.stepHost!.clock;
    this.#announces = announces;
    this.#undoes = undoes;
    this.permits = new StepPermits(this.#clock, announces);
    this.payments = new StepPayments(
      this.#clock,
      () => journalLink.payments(),
      () => this.permits.isExecuting,
    );
    const journal = {
      store: (steps: readonly Step[]) => acceptance.store(journalLink, steps),
      read: (from: number) => journalLink.read(from),
      load: (place: ValuePlace) => journalLink.load!(place),
    };
    this.values = new HttpValues(journalLink, this.#attempt.app, use.loadsValues === true, fail);
    const start = isLenient ? { ...journalStart, beginsStepsAfterCancel: true } : journalStart;
    // A draining HTTP worker finishes its runs.
    this.steps = new HttpSteps(journal, start, () => (this.permits.isHeld ||= !isDraining()), use);
    this.#linger = new HttpLinger(this.#attempt, this);
    this.log = new ResumedLog(this.#clock, context, isResumed(journalStart) && !this.#attempt.adoption?.earlier);
  }

  get isDismissed(): boolean {
    return !this.#announces && this.permits.hasDenied;
  }

  /**
   * False once the outcomes of steps are no longer awaited: after a timeout, or a forced cancel. Whether a step is still
   * executing is for the worker to know, because a stop can overtake the answer that the step is stored.
   */
  get mayFinish(): boolean {
    return this.#attempt.stopCause === undefined || this.#attempt.flow.isFirstCancel;
  }

  /** Resolves with true or with a mark if the step may begin, and has paid its cost. */
  async announce(name: string, start: StepStart = {}): Promise<StartAnswer> {
    if (!this.#announces) throw invalid('this worker announces no steps: create it with "announcesSteps": true');
    const { cost, enclosing, hasUndo = false } = start;
    if (hasUndo) this.#checkUndoes();
    const isNested = enclosing !== undefined;
    this.log.release();
    this.steps.asked(name);
    if (this.steps.refuse('step', name, { hasUndo, isUncancellable: isNested || start.isUncancellable === true }))
      return 'cancelled';
    const isDenied = this.permits.isHeld || this.permits.hasDenied || this.#attempt.stopCause !== undefined;
    if (cost !== undefined && (isNested || !isDenied)) {
      if (!(await this.payments.pay({ name, uses: cost.uses }, enclosing ?? [], cost.gone))) return 'waiting';
    }
    this.#linger.stop();
    if (!isNested && !(await this.#permit(name))) {
      if (cost !== undefined) this.payments.end(name);
      return false;
    }
    // The name of an undo passes `isRefused` in a cancelled run, and needs no mark.
    const answer = hasUndo && !this.#attempt.flow.start.isCancelled ? await this.#mark(name, isNested) : true;
    if (answer === false || cost === undefined || this.payments.begin(name)) return answer;
    await this.steps.endTry(name, 'no effect');
    this.permits.ended(name);
    return 'waiting';
  }

  /** Resolves with false if the run was stopped or paused while the mark was being stored. */
  async #mark(name: string, isNested: boolean): Promise<MarkedTry | false> {
    const isRepeat = this.steps.isTrying(name);
    const marked = await this.steps.mark(name).catch((error: unknown) => {
      this.endTry(name);
      throw error;
    });
    if (isNested || isRepeat || (await this.#permit(name))) return marked;
    await this.endMarkedTry(name, 'no effect');
    return false;
  }

  #checkUndoes(): void {
    if (!this.#undoes) throw invalid('this worker undoes no steps: create it with "undoesSteps": true');
  }

  /** Like `endTry` and `HttpSteps.endTry`. The step counts as executing until its UNMARK is on disk. */
  async endMarkedTry(name: string, end: TryEnd): Promise<number | undefined> {
    // The step's next try may be executing by now.
    if (end === 'late try ended') return this.steps.endTry(name, end);
    this.payments.end(name);
    const index = await this.steps.endTry(name, end);
    this.permits.ended(name);
    return index;
  }

  /** Ends a try whose outcome is not stored now, or a step's wait for its budgets. */
  endTry(name: string): void {
    this.payments.end(name);
    this.permits.ended(name);
  }

  /** Like `addTogether`, for one step. `number`: as in `waitName`. */
  async add(kind: StepRequest['kind'], step: NamedStep, number = 1): Promise<ToldStep> {
    return (await this.addTogether([{ kind, step, number }]))[0]!;
  }

  /** Like `HttpSteps.addTogether`. Resolves with the state of each step. */
  async addTogether(requests: readonly StepRequest[]): Promise<ToldStep[]> {
    this.#linger.stop();
    for (const { kind, step } of requests) {
      if (step.hasUndo) this.#checkUndoes();
      const stored = this.steps.find(step.name);
      // A request for an open wait proves nothing: the worker may have read a new outcome from the run's list of steps.
      if (this.steps.wasReached(step.name) && stored!.step.state !== 'waiting') this.log.drop();
      if (!stored?.isSeen) this.log.release();
      if (kind === 'call' && stored === undefined && !this.#mayGoOn()) return this.#dismiss();
      if (kind === 'call') this.steps.begins(step.name);
      if (kind === 'step') this.payments.end(step.name);
    }
    if (await this.#mayBegin(requests[0])) {
      await this.steps.addTogether(requests.map((each) => ({ ...each, step: this.#traced(each.step) })));
    }
    for (const { step } of requests) this.permits.stored(step.name);
    const hasEnded = ({ step }: StepRequest): boolean =>
      (this.steps.find(step.name)?.step.state ?? 'waiting') !== 'waiting';
    if (requests.some(hasEnded) && !this.#mayGoOn()) return this.#dismiss();
    const told = requests.map(({ kind, step: request }): ToldStep => {
      const { name } = request;
      if (this.steps.find(name) !== undefined) return this.steps.tell(name);
      // Otherwise the wait was deferred, or the call denied. The worker suspends the run, as for any open wait, and its next execution asks again.
      const state = kind === 'call' && this.steps.isRefused(kind, name, request) ? 'cancelled' : 'waiting';
      const step = { name, kind, state, startedMs: this.#clock.wallMs() } as const;
      return { step, outcome: undefined, isSeen: false };
    });
    return this.values.whole(told);
  }

  /** Like `HttpSteps.cancel`. Resolves with the part's state. */
  async cancel(request: StepRequest): Promise<ToldStep> {
    const { name } = request.step;
    this.#linger.stop();
    this.payments.end(name);
    await this.steps.cancel({ ...request, step: this.#traced(request.step) });
    this.permits.ended(name);
    return (await this.values.whole([this.steps.tell(name)]))[0]!;
  }

  /** Resolves with the first of these steps, and their values. */
  async load(names: readonly string[]): Promise<ToldStep[]> {
    return this.values.first(await this.steps.named(names));
  }

  async patched(name: string, reached: readonly string[], trail?: readonly string[]): Promise<boolean> {
    const isPatched = await this.steps.patched(name, reached, trail);
    return this.#mayGoOn() ? isPatched : this.#dismiss();
  }

  /** `idle`: the code only waits, so the execution lingers. The linger lasts through repeats of this request. */
  async changes(known: number, idle?: { readonly mayBeAtWork: boolean }): Promise<Changes> {
    const linger = idle && known >= this.steps.length ? this.#linger.begin(idle.mayBeAtWork) : undefined;
    // A linger that ends at once needs no read.
    await Promise.resolve();
    if (!linger?.isOver) {
      const changed = this.steps.changed(known);
      await orAfter(this.#clock, changesMsMax, linger ? Promise.race([changed, linger.over]) : changed, () => {});
    }
    const { steps, entries } = this.steps.changesSince(known);
    const mustLeave = linger?.isOver && entries <= known;
    return { steps: await this.values.listed(steps), entries, ...(mustLeave && { mustLeave }) };
  }

  /** For a pause. Resolves like `StepPermits.hold`. */
  hold(): Promise<void> {
    this.#linger.end();
    return this.permits.hold();
  }

  /** Resolves after the earlier requests. Rejects with INVALID if the run has no reason to be suspended. */
  async checkSuspension(throttle: Report | undefined, { mismatch, widened = [] }: Leaving): Promise<void> {
    await this.steps.checkWidening(widened);
    const cause = throttle ?? mismatch ?? widened[0] ?? this.payments.awaited;
    if ((await this.steps.isAwaiting()) || this.#isReady || this.steps.hasRefusedSignal || cause !== undefined) return;
    throw invalid('no step of the run is waiting: open a sleep, a wait or a call first, or report the run');
  }

  /** `throttle`: the report of a step that was throttled. */
  suspend(throttle?: Report, leaving?: Leaving): void {
    this.end();
    if (this.#attempt.phase !== LeasePhase.RUNNING) return;
    if (throttle !== undefined) this.#attempt.flow.throttle = { ...throttle, knownEntries: this.steps.known };
    this.#attempt.flow.leftOff = this.steps.leftOff('suspends', leaving);
    this.#attempt.flow.link.suspend(this.steps.known, this.#isReady, this.payments.awaited);
  }

  /** Call this before a failure is reported. */
  failed(facts: FailureFacts): Redo {
    this.#attempt.flow.leftOff = this.steps.leftOff('fails');
    return this.steps.toRedo(facts);
  }

  /** Passes on what the worker's schemas have accepted, with the next stored step or the report. */
  accept({ arguments: hasArguments = false, waits }: AcceptedJson): void {
    this.#attempt.flow.acceptance.add({ hasArguments, waits: this.steps.waitIds([...new Set(waits ?? [])]) });
  }

  /** Call this before the attempt is reported. */
  end(): void {
    this.#attempt.flow.refusedStep ??= this.steps.refusedStep;
    this.#timer?.cancel();
    this.#linger.end();
    this.payments.close();
    this.log.release();
  }

  /** True if the run may have work left. Only an earlier server knew what the worker of an adopted attempt has seen. */
  get #isReady(): boolean {
    const { permits, steps } = this;
    return permits.hasDenied || steps.defersWaits || steps.hasNewUndos || this.#attempt.adoption?.earlier !== undefined;
  }

  /** Keeps a child in the run's trace, and stores the worker's span only if the run has no trace context. */
  #traced({ traceparent: span, ...step }: NamedStep): NamedStep {
    const { traceparent } = this.#attempt;
    if (step.child != null) step.child.traceparent ||= traceparent;
    return span && traceparent === '' ? { ...step, traceparent: span } : step;
  }

  /** A new call that was not announced announces itself. A call comes in a request of its own. */
  #mayBegin(request: StepRequest | undefined): boolean | Promise<boolean> {
    if (request?.kind !== 'call') return true;
    const { step } = request;
    const isNew = this.steps.find(step.name) === undefined && !this.steps.isRefused('call', step.name, step);
    return !(isNew && this.permits.lacks(step.name)) || this.#permit(step.name);
  }

  async #permit(name: string): Promise<boolean> {
    if (this.#attempt.stopCause === undefined) await this.#attempt.flow.link.permit?.();
    return this.permits.announce(name, this.#attempt.stopCause !== undefined);
  }

  #mayGoOn(): boolean {
    return this.permits.mayGoOn(this.#attempt.stopCause === 'cancelled');
  }

  async #dismiss(): Promise<never> {
    const { deadline, stopCause } = this.#attempt;
    if (deadline !== undefined && stopCause === undefined) {
      const leftMs = Math.max(0, deadline - beforeTimeoutMs - this.#clock.wallMs());
      this.#timer ??= this.#clock.timer(leftMs, () => this.suspend());
    }
    await elapse(this.#clock, dismissalDelayMs);
    const cause = `the run was ${stopCause === 'cancelled' ? 'cancelled' : 'paused'}, and its finished steps are stored`;
    throw new TaskdError(ErrorCode.NOT_FOUND, `${cause}: give it up, and leave it out of "running"`);
  }
}
