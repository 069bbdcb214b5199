/** Calls the functions of an execution's steps, and turns what they return or throw into entries of the journal. */

import { abortAndWatch, peekReason, wasNoticed } from '../../base/noticed-signal.js';
import { isRetryError, meansThrow } from '../../base/thrown.js';
import { retryDelayMsMax } from '../../model/job-definition.js';
import { encodePayload, isRawBytes, ways } from '../../model/payload.js';
import { stepKey } from '../../model/step-keys.js';
import { ownCancel } from '../../model/step-kinds.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { afterMicrotasks } from '../../runtime/node/microtasks.js';
import { inScope } from '../../runtime/node/scope.js';
import { neverUnhandled } from '../../runtime/node/unhandled.js';
import { callHandler } from '../../runtime/node/who-awaits.js';
import { wokenWithin } from '../../runtime/waiting.js';
import { type EarlyThrottle, failureReport } from '../attempts/report.js';
import { AttemptStopped, NonRetryable } from '../attempts/run-error.js';
import type { Ask, Shared } from './ask.js';
import type { Slot } from './core/slot.js';
import type { Step } from './journal-link.js';
import { OutputOrigin, type StepTry } from './output-origin.js';
import type { StepInfo } from './step-context.js';
import { StepCancelled } from './step-errors.js';
import type { StepWork } from './step-requests.js';
import { StepTimeouts } from './step-timeouts.js';

const { StepKind } = taskd;

/** How long a paid try may take to obey its signal after the processor has returned. */
const paidGraceMs = 10_000;

export class StepTries {
  /** Why the signals of steps are aborted. */
  abortReason: Error | undefined;
  readonly origin: OutputOrigin;
  readonly #shared: Shared;
  readonly #core: Shared['core'];
  #throttle: EarlyThrottle | undefined;
  #hasThrottledStep = false;
  /** See `interrupt`. The error is set only while the code reacts to it. */
  #interruption: Error | undefined;
  #hasInterrupted = false;
  /** The number of executing tries that have paid, and what to call when none is left. */
  #paidTries = 0;
  #onPaidEnded: (() => void) | undefined;
  /** Undefined until a try has a time limit. */
  #timeouts: StepTimeouts | undefined;

  constructor(shared: Shared) {
    this.#shared = shared;
    this.#core = shared.core;
    this.origin = new OutputOrigin(shared.attempt, shared.attempt.flow.start.seenEntries ?? 0);
  }

  /** Of the throttles that the steps and the processor have thrown, the one that lasts longest. */
  longestThrottle(): EarlyThrottle | undefined {
    if (this.#hasThrottledStep) this.#throttle!.knownEntries = this.#core.feed.known;
    return this.#throttle;
  }

  /** True if the function of a try that has timed out still executes. */
  get hasLateTries(): boolean {
    return this.#timeouts?.hasLateTries === true;
  }

  /**
   * Call this when the processor has returned. A report ends all payments and frees the run's key, so it must wait for
   * late tries, and for the paid tries that have lost a race. Undefined if none executes.
   */
  leftoversEnded(): Promise<unknown> | undefined {
    const late = this.#timeouts?.lateEnded();
    if (this.#paidTries === 0) return late;
    const paid = wokenWithin(this.#shared.clock, paidGraceMs, (wake) => void (this.#onPaidEnded = wake));
    return Promise.all([late, paid]);
  }

  /**
   * Makes a try at the next `ask.begin`. Call it together with `step`, so that the step's function has the processor's async
   * context, such as its tracing span. Each promise here costs time, because it carries the scope.
   */
  prepare(ask: Ask, work: StepWork): void {
    void new Promise<void>((resolve) => (ask.begin = () => void resolve())).then(() => this.#try(ask, work));
  }

  /** The entry that must be on disk before a try of a step with an undo. */
  markOf(slot: Slot<Ask>): Step {
    return { kind: StepKind.STEP_KIND_MARK, name: slot.name, idempotencyKey: this.#keyOf(slot) };
  }

  #try(ask: Ask, work: StepWork): void {
    const { attempt, clock, link, spans, plan } = this.#shared;
    const begun = (ask.tried = this.origin.began(ask.name));
    if (work.uses !== undefined) {
      begun.paid = { uses: work.uses, correct: (used) => link.payments().correct(ask.name, used) };
      link.payments().begin(ask.name);
      this.#paidTries++;
    }
    let call = (): Promise<unknown> => inScope(begun, () => callAsync(work.fn, this.#infoOf(ask, begun)));
    if (work.timeoutMs > 0)
      call = (this.#timeouts ??= new StepTimeouts(this.#shared)).limited(ask, begun, work.timeoutMs, call);
    const beganMs = clock.monotonicMs();
    const ended = (value: unknown, failure?: { readonly error: unknown }): void => {
      if (ask.tried !== begun) {
        this.#timeouts!.functionEnded(begun);
        return;
      }
      ask.tried = undefined;
      const ranMs = Math.round(clock.monotonicMs() - beganMs);
      this.#timeouts?.ended(begun, ask);
      const reason = this.abortReason ?? ask.cancelReason;
      if (reason !== undefined && failure === undefined) failure = earlyReturn(begun, value, reason);
      if (this.#interruption !== undefined) failure = { error: this.#interruption };
      const isUnknown = ask.undo !== undefined && this.#mayHaveWorked(begun, value, failure);
      if (begun.isLate) this.#follow(ask, work, begun);
      else if (work.uses !== undefined) link.payments().end(ask.name);
      if (work.uses !== undefined && --this.#paidTries === 0) this.#onPaidEnded?.();
      // The function may have caught the rejection of its call, so its value may not be the real one.
      failure ??= this.#shared.broken ? { error: this.#shared.broken } : attempt.output?.takeUnseen();
      try {
        if (failure !== undefined) throw failure.error;
        this.#core.store(ask.slot!, this.#resultStep(ask, value, ranMs));
      } catch (thrown) {
        this.#tryFailed(ask, work, thrown, {
          ranMs,
          ...(isUnknown && { isUnknown }),
          ...(isUnknown && begun.isLate && { isLate: true }),
          ...(ask.undoes && { undoes: ask.undoes }),
        });
        this.prepare(ask, work);
      }
      this.origin.ended(begun);
      ask.controller = undefined;
      plan();
    };
    begun.giveUp = (error) => ended(undefined, { error });
    callHandler(attempt, {
      call: () => spans?.aroundTry(ask.name, ask.slot!.failedTries + 1, call) ?? call(),
      returned: (_, value) => ended(value),
      threw: (_, error) => ended(undefined, { error }),
    });
  }

  /** A late try keeps its share of a concurrency for as long as the step's next try waits for it. */
  #follow(ask: Ask, { uses }: StepWork, begun: StepTry): void {
    this.#timeouts!.follow(ask, begun, () => uses && this.#shared.link.payments().end(ask.name));
  }

  /** The code has cancelled a step that executes. */
  cancel(ask: Ask): void {
    const reason = (ask.cancelReason = neverUnhandled(new StepCancelled(ask.name)));
    (this.#timeouts ??= new StepTimeouts(this.#shared)).cancelled(ask, ask.tried!, reason);
    if (ask.controller !== undefined) abortAndWatch(ask.controller, reason);
  }

  /** False if the function has failed by itself, which means that it has had no effect. */
  #mayHaveWorked(begun: StepTry, value: unknown, failure: { readonly error: unknown } | undefined): boolean {
    if (failure === undefined) return !meansThrow(value);
    if (isRetryError(failure.error, 'NonRetryable')) return false;
    const isInterrupted = peekReason(begun.signal) !== undefined || this.#shared.attempt.isInterrupted;
    return isInterrupted || begun.timeout !== undefined || failure.error instanceof AttemptStopped;
  }

  #keyOf({ stored, name }: Slot<Ask>): string {
    return stored?.key || stepKey(this.#shared.attempt.flow.start, name);
  }

  #infoOf(ask: Ask, begun: StepTry): StepInfo {
    const key = (): string => this.#keyOf(ask.slot!);
    const signal = (): AbortSignal => {
      // The controller may belong to the next try by now.
      if (begun.timeout !== undefined) return (begun.signal ??= AbortSignal.abort(begun.timeout));
      ask.controller ??= new AbortController();
      if (this.abortReason !== undefined && !this.#outlastsStop(ask)) abortAndWatch(ask.controller, this.abortReason);
      else if (ask.cancelReason !== undefined) abortAndWatch(ask.controller, ask.cancelReason);
      return (begun.signal = ask.controller.signal);
    };
    const { attempt } = this.#shared;
    return new LazyStepInfo(
      key,
      signal,
      (value) => attempt.emit(value, begun),
      (costs) => attempt.used(costs, begun),
    );
  }

  #resultStep({ name, undoes }: Ask, given: unknown, ranMs: number): Step {
    if (meansThrow(given)) throw given;
    if (undoes !== undefined) return { kind: StepKind.STEP_KIND_RESULT, name, undoes, ranMs };
    try {
      const { format } = this.#shared.attempt;
      const value = encodePayload(given, resultsOf(name), format, ways.step);
      return { kind: StepKind.STEP_KIND_RESULT, name, value, isBytes: isRawBytes(given, format), ranMs };
    } catch (error) {
      throw new NonRetryable((error as Error).message, { cause: error });
    }
  }

  /** The fields of `stored` are added to the try's entry. */
  #tryFailed(ask: Ask, { retry }: StepWork, thrown: unknown, stored: Step): void {
    const slot = ask.slot!;
    if (ask.cancelReason !== undefined && !this.#core.isStopped && this.#shared.broken === undefined) {
      this.#core.store(slot, { ...ownCancel, name: slot.name, ...stored });
      return;
    }
    const failure = { ...this.#shared.errorClasses.failureOf(slot, thrown), ...stored };
    // A failure that is stored only later must not count the late try again.
    const { isLate, ...fields } = stored;
    const unmark = (): void => {
      if (isLate) this.#core.beginnings.unmark(slot, true);
      else if (slot.hasUndo && !fields.isUnknown) this.#core.beginnings.unmark(slot);
    };
    const retryEntry = ({ delayMs }: { delayMs: number }): Step => {
      return { ...failure, kind: StepKind.STEP_KIND_RETRY, delayMs, idempotencyKey: this.#keyOf(slot) };
    };
    const isAborted = this.#core.isStopped && /^(AttemptStopped|AbortError|CanceledError)$/.test(failure.errorName!);
    if (isAborted || this.#hasInterrupted) {
      unmark();
      this.failUnstored(slot, thrown, fields);
      return;
    }
    if (this.throttled(thrown)) {
      this.#hasThrottledStep = true;
      unmark();
      this.#core.throttled(slot);
      return;
    }
    const isStopped = this.#core.isStopped && !this.#outlastsStop(ask);
    // The execution that compensates ends the step, with the cancel and this error.
    if (isStopped && this.#core.state.stop === 'undoing next') {
      this.#core.store(slot, retryEntry({ delayMs: 0 }));
      return;
    }
    // The step has awaited a branch that has got the cancel, and so would each further try.
    if (
      thrown instanceof AttemptStopped &&
      !ask.isCancellable &&
      !this.#core.isStopped &&
      this.#core.trail.hasGotCancel
    ) {
      this.#core.store(slot, failure);
      return;
    }
    if (retry === undefined || isStopped || this.#shared.broken !== undefined) {
      unmark();
      this.failUnstored(slot, thrown, fields);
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
  throttled(thrown: unknown): boolean {
    // The next turn comes before the sending. If it ends the attempt, the throttle needs no record besides the report.
    this.#shared.plan();
    const throttle = this.#shared.attempt.flow.beginThrottle(thrown);
    if (throttle === undefined) return false;
    if (throttle.untilMs > (this.#throttle?.untilMs ?? Number.NEGATIVE_INFINITY)) this.#throttle = throttle;
    return true;
  }

  failUnstored(slot: Slot<Ask>, thrown: unknown, fields?: Step): void {
    slot.ask!.thrown = thrown;
    this.#core.failUnstored(slot, {
      ...this.#shared.errorClasses.failureOf(slot, thrown),
      ranMs: 0,
      ...fields,
    });
    this.#shared.plan();
  }

  /**
   * A request is about to reject with `error`, although it has not failed. A try that ends in reaction to that has no result,
   * even if it has caught the error. And no later failure of a try is stored, because a `finally` may have caused it.
   */
  interrupt(error: Error): void {
    if (this.#interruption !== undefined) return;
    this.#interruption = error;
    this.#hasInterrupted = true;
    afterMicrotasks(() => {
      this.#interruption = undefined;
    });
  }

  abort(reason: Error): void {
    this.abortReason ??= reason;
    for (const { ask } of [...this.#core.beginnings.executing])
      if (ask!.controller !== undefined && !this.#outlastsStop(ask!)) abortAndWatch(ask!.controller, this.abortReason);
  }

  #outlastsStop(ask: Ask): boolean {
    return this.#core.state.stop === 'undoing next' && !ask.isCancellable;
  }
}

/** The failure that replaces the value of a function that has noticed its abort, because its work may be half done. */
function earlyReturn(begun: StepTry, value: unknown, error: Error): { readonly error: unknown } | undefined {
  return (begun.hasNoticedStop || wasNoticed(begun.signal)) && !meansThrow(value) ? { error } : undefined;
}

async function callAsync(fn: StepWork['fn'], info: Parameters<StepWork['fn']>[0]): Promise<unknown> {
  return await fn(info);
}

export function resultsOf(name: string): string {
  return `the results of step "${name}"`;
}

/**
 * Makes the key and the signal when they are read. They are own properties, so that a spread copies them. All objects
 * share the two getters: new getters would be allocated in the old generation, and keep each execution alive there.
 */
class LazyStepInfo implements StepInfo {
  declare readonly idempotencyKey: string;
  declare readonly signal: AbortSignal;
  readonly emit: StepInfo['emit'];
  readonly used: StepInfo['used'];
  readonly #key: () => string;
  readonly #signal: () => AbortSignal;

  static readonly #keyProperty: PropertyDescriptor = {
    enumerable: true,
    get(this: LazyStepInfo) {
      return this.#key();
    },
  };

  static readonly #signalProperty: PropertyDescriptor = {
    enumerable: true,
    get(this: LazyStepInfo) {
      return this.#signal();
    },
  };

  constructor(key: () => string, signal: () => AbortSignal, emit: StepInfo['emit'], used: StepInfo['used']) {
    this.emit = emit;
    this.used = used;
    this.#key = key;
    this.#signal = signal;
    Object.defineProperty(this, 'idempotencyKey', LazyStepInfo.#keyProperty);
    Object.defineProperty(this, 'signal', LazyStepInfo.#signalProperty);
  }
}
