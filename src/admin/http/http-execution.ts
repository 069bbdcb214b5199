import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import type { Clock, Timer } from '../../runtime/clock.js';
import { elapse, orAfter } from '../../runtime/waiting.js';
import { type Attempt, AttemptContext } from '../../worker/attempts/attempt.js';
import type { Report } from '../../worker/attempts/report.js';
import { LeasePhase } from '../../worker/lease-core.js';
import type { RunContext } from '../../worker/processors/processor.js';
import { schedulerTooOld } from '../../worker/steps/execution.js';
import type { Uses } from '../../worker/steps/journal-link.js';
import { HttpSteps, type NamedStep, type StepRequest, type ToldStep } from './http-steps.js';
import { isResumed, ResumedLog } from './resumed-log.js';
import { StepPayments } from './step-payments.js';
import { StepPermits } from './step-permits.js';

/** How long a request for changes is held. */
const changesMsMax = 5_000;
/**
 * A dismissal is sent this late, because a worker may abort the run's other steps when it gets one. This is a guess, for
 * workers that don't say which steps they execute, such as the Python package 0.2.0. Any other is never dismissed.
 */
const dismissalDelayMs = 5_000;
/** A dismissed execution is suspended at the latest this long before its attempt would time out. */
const beforeTimeoutMs = 500;

/** What a try must pay before it begins. */
export interface StepCost {
  readonly uses: Uses;
  /** Only for a step inside the functions of others: their budgets. Such a step needs no permit. */
  readonly enclosing: readonly string[] | undefined;
  /** Aborted when the worker no longer waits for the answer. */
  readonly gone: AbortSignal;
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
  readonly permits: StepPermits;
  readonly payments: StepPayments;
  readonly log: ResumedLog;
  readonly #attempt: Attempt;
  readonly #clock: Clock;
  readonly #announces: boolean;
  #timer: Timer | undefined;

  constructor(context: RunContext, announces: boolean, isDraining: () => boolean) {
    this.#attempt = AttemptContext.attemptOf(context);
    const { link: journalLink, start: journalStart } = this.#attempt.flow;
    this.#clock = this.#attempt.stepHost!.clock;
    this.#announces = announces;
    this.permits = new StepPermits(this.#clock, announces);
    this.payments = new StepPayments(
      this.#clock,
      () => journalLink.payments(),
      () => this.permits.isExecuting,
    );
    // A draining HTTP worker finishes its runs.
    this.steps = new HttpSteps(journalLink, journalStart, () => (this.permits.isHeld ||= !isDraining()));
    this.log = new ResumedLog(this.#clock, context, isResumed(journalStart) && !this.#attempt.adoption?.earlier);
  }

  get isDismissed(): boolean {
    return !this.#announces && this.permits.hasDenied;
  }

  /** False once the outcomes of the executing steps are no longer awaited: after a timeout, or a second cancel. */
  get mayFinish(): boolean {
    return this.#attempt.stopCause === undefined || this.#attempt.flow.delaysUndoing;
  }

  /** Resolves with true if the step may begin, and has paid its cost. 'waiting': its budgets have no room yet. */
  async announce(name: string, cost?: StepCost): Promise<boolean | 'waiting'> {
    if (!this.#announces) throw invalid('this worker announces no steps: create it with "announcesSteps": true');
    if (this.#attempt.flow.start.originMs === 0) throw new TaskdError(ErrorCode.UNSUPPORTED_VERSION, schedulerTooOld);
    this.log.release();
    this.steps.asked(name);
    if (cost === undefined) return this.#permit(name);
    const { uses, enclosing, gone } = cost;
    const isNested = enclosing !== undefined;
    const isDenied = this.permits.isHeld || this.permits.hasDenied || this.#attempt.stopCause !== undefined;
    if ((isNested || !isDenied) && !(await this.payments.pay({ name, uses }, enclosing ?? [], gone))) return 'waiting';
    if (!isNested && !(await this.#permit(name))) {
      this.payments.end(name);
      return false;
    }
    if (this.payments.begin(name)) return true;
    this.permits.ended(name);
    return 'waiting';
  }

  /** Ends a try whose outcome is not stored now, or a step's wait for its budgets. */
  endTry(name: string): void {
    this.payments.end(name);
    this.permits.ended(name);
  }

  /** Like `HttpSteps.add`. Resolves with the state of the step. */
  async add(kind: StepRequest['kind'], step: NamedStep, number = 1): Promise<ToldStep> {
    return (await this.addTogether([{ kind, step, number }]))[0]!;
  }

  /** Like `HttpSteps.addTogether`. Resolves with the state of each step. */
  async addTogether(requests: readonly StepRequest[]): Promise<ToldStep[]> {
    for (const { kind, step } of requests) {
      const stored = this.steps.find(step.name);
      // A request for an open wait proves nothing: the worker may have read a new outcome from the run's list of steps.
      if (this.steps.wasReached(step.name) && stored!.step.state !== 'waiting') this.log.drop();
      if (!stored?.isSeen) this.log.release();
      if (kind === 'call' && stored === undefined && !this.#mayGoOn()) return this.#dismiss();
      if (kind === 'step') this.payments.end(step.name);
    }
    await this.steps.addTogether(requests.map((each) => ({ ...each, step: this.#traced(each.step) })));
    for (const { step } of requests) this.permits.stored(step.name);
    const hasEnded = ({ step }: StepRequest): boolean =>
      (this.steps.find(step.name)?.step.state ?? 'waiting') !== 'waiting';
    if (requests.some(hasEnded) && !this.#mayGoOn()) return this.#dismiss();
    return requests.map(({ kind, step: { name } }) => {
      if (this.steps.find(name) !== undefined) return this.steps.tell(name);
      // The wait was deferred. The worker suspends the run, as for any open wait, and its next execution asks again.
      const step = { name, kind, state: 'waiting', startedMs: this.#clock.wallMs() } as const;
      return { step, outcome: undefined, isSeen: false };
    });
  }

  async patched(name: string, reached: readonly string[], trail?: readonly string[]): Promise<boolean> {
    const isPatched = await this.steps.patched(name, reached, trail);
    return this.#mayGoOn() ? isPatched : this.#dismiss();
  }

  async changes(known: number): Promise<{ steps: ToldStep[]; entries: number }> {
    await orAfter(this.#clock, changesMsMax, this.steps.changed(known), () => {});
    return this.steps.changesSince(known);
  }

  /** Resolves after the earlier requests. Rejects with INVALID if the run has no reason to be suspended. */
  async checkSuspension(throttle: Report | undefined): Promise<void> {
    if ((await this.steps.isAwaiting()) || this.#isReady || (throttle ?? this.payments.awaited) !== undefined) return;
    throw invalid('no step of the run is waiting: open a sleep, a wait or a call first, or report the run');
  }

  /** `throttle`: the report of a step that was throttled. */
  suspend(throttle?: Report): void {
    this.end();
    if (this.#attempt.phase !== LeasePhase.RUNNING) return;
    if (throttle !== undefined) this.#attempt.flow.throttle = { ...throttle, knownEntries: this.steps.known };
    this.#attempt.flow.link.suspend(this.steps.known, this.#isReady, this.payments.awaited);
  }

  /** Call this before the attempt is reported. */
  end(): void {
    this.#timer?.cancel();
    this.payments.close();
    this.log.release();
  }

  /** True if the run may have work left. Only an earlier server knew what the worker of an adopted attempt has seen. */
  get #isReady(): boolean {
    return this.permits.hasDenied || this.steps.defersWaits || this.#attempt.adoption?.earlier !== undefined;
  }

  /** Keeps a child in the run's trace, and stores the worker's span only if the run has no trace context. */
  #traced({ traceparent: span, ...step }: NamedStep): NamedStep {
    const { traceparent } = this.#attempt;
    if (step.child != null) step.child.traceparent ||= traceparent;
    return span && traceparent === '' ? { ...step, traceparent: span } : step;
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
