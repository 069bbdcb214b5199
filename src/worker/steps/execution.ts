/**
 * Implements `step`, `sleep`, `waitFor`, `call` and `patched` for one call of a processor, by performing the decisions of
 * `ExecutionCore`. Each *turn* is a turn of the event loop of its own, so all that one outcome triggers has settled before
 * the next. A turn performs one action, then stores the outbox, then reads the journal.
 *
 * States: `RUNNING ── returns ──► ENDED`, `RUNNING ── throws ──► FAILING ── steps are stored ──► ENDED`, and
 * `RUNNING ──► SUSPENDED`. In the end the remaining promises never settle. The execution of a cancelled run stays RUNNING
 * for a while after the processor's end: see `windUp`.
 */

import { errorLine } from '../../base/error-text.js';
import { ErrorCode, invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import type { PastCheck } from '../../model/past-check.js';
import { everything } from '../../model/removed.js';
import { patchName } from '../../model/step-keys.js';
import { openingKinds } from '../../model/step-kinds.js';
import { compensationMsMax, stepsMax, undoingStepsMax } from '../../model/steps.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Timer } from '../../runtime/clock.js';
import { Span } from '../../runtime/node/tracing.js';
import { neverUnhandled } from '../../runtime/node/unhandled.js';
import { failureReport } from '../attempts/report.js';
import { AttemptStopped } from '../attempts/run-error.js';
import type { Ask, ExecutingAttempt, RequestKind, Shared } from './ask.js';
import { Asks, stopFor } from './asks.js';
import { ExecutionCore, type Hand, type Load } from './core/execution-core.js';
import { mayLinger } from './core/execution-state.js';
import type { Slot } from './core/slot.js';
import { ErrorClasses } from './error-classes.js';
import { cancelled } from './error-classifier.js';
import type { Refusal, StoreAnswer, ValuePlace } from './journal-link.js';
import { patienceMs, Stalls } from './stalls.js';
import { StepAwaits } from './step-awaits.js';
import { StepPayments } from './step-payments.js';
import { StepPromise } from './step-promise.js';
import { StepSpans } from './step-spans.js';
import { StepTries } from './step-tries.js';
import { Suspension } from './suspension.js';
import { Undoing, Undone } from './undoing.js';

/** Maximum number of steps in one `store`. */
const storeCountMax = 1_024;
/** A failed attempt stops waiting for late tries this long before it would time out. */
const beforeTimeoutMs = 1_000;
const limitCodes = [ErrorCode.QUOTA, ErrorCode.TOO_LARGE];
/** The refusals that concern one step, so that the processor may handle them. */
const stepCodes: readonly ErrorCode[] = [...limitCodes, ErrorCode.INVALID, ErrorCode.FORBIDDEN, ErrorCode.NOT_FOUND];

export class Execution {
  readonly tries: StepTries;
  readonly suspension: Suspension;
  readonly #asks: Asks;
  readonly #awaits: StepAwaits;
  readonly #shared: Shared;
  readonly #core: ExecutionCore<Ask>;
  /** Undefined until a step pays. */
  #payments: StepPayments | undefined;
  /** Undefined until the execution may stall. */
  #stalls: Stalls | undefined;
  /** Only if the execution must undo the run's steps. */
  readonly #undoing: Undoing | undefined;
  /** Set while a cancelled run without marks waits for its other branches. */
  #closing: { readonly hasThrown: boolean; readonly end: () => void } | undefined;
  #state: 'running' | 'failing' | 'ended' | 'suspended' = 'running';
  /** False after the journal has refused a call. */
  #isLinked = true;
  /** See `JournalLink.permit`. One that was given holds for the next turn. */
  #permit: 'asked' | 'given' | undefined;
  #isPlanned = false;
  /** The call of `store` that is in progress. */
  #storing: Promise<void> | undefined;
  /** True while an asynchronous schema checks the signal that is being handed out. */
  #isHanding = false;
  #isReading = false;
  #isLoading = false;
  #onQuiet: (() => void) | undefined;
  #onFit: (() => void) | undefined;

  constructor(attempt: ExecutingAttempt) {
    const { link, start, defaults } = attempt.flow;
    const { clock } = attempt.stepHost!;
    const span = attempt.span ?? (attempt.traceparent ? Span.remote(attempt.traceparent) : undefined);
    const spans = span && new StepSpans(attempt, span, start, clock);
    const core = (this.#core = new ExecutionCore<Ask>(
      start,
      () => this.#hasPermit(),
      (entry, index, stored) => {
        if (this.#state === 'suspended') return;
        spans?.applied(entry, index);
        this.#undoing?.applied(entry, stored);
      },
      defaults.catchUp ? everything : defaults.removed,
    ));
    this.#shared = {
      attempt,
      core,
      link,
      clock,
      spans,
      broken: undefined,
      unsettled: new Set(),
      errorClasses: new ErrorClasses(attempt, core),
      fail: (error) => (this.isSuspended ? this.suspension.failed(error) : this.#break(error)),
      plan: () => this.#plan(),
    };
    this.tries = new StepTries(this.#shared);
    this.suspension = new Suspension(this.#shared);
    this.#awaits = new StepAwaits(this.#shared, this.tries, (error) => this.#break(error));
    this.#asks = new Asks(this.#shared, this.tries, (ask) => {
      if (this.#state === 'suspended') this.#wentOn();
      else this.#awaits.note(ask);
    });
    if (start.isUndoing) this.#undoing = new Undoing(this.#shared, this.#asks, (place, use) => this.#load(place, use));
  }

  #wentOn(): void {
    if (!this.#undoing?.hasBegun) this.suspension.wentOn();
  }

  get isSuspended(): boolean {
    return this.#state === 'suspended';
  }

  /** See stalls.ts. */
  get hasAbandonedCode(): boolean {
    return this.#stalls?.abandonedWith !== undefined;
  }

  /** Set while the execution holds back something new, because its code has not come to a stored step. */
  get mismatch(): PastCheck['mismatch'] | undefined {
    return this.#core.mismatch;
  }

  /** True if the code may throw this only because a stored error has come without its class. */
  mayThrowForLackedClass(thrown: unknown): boolean {
    const { attempt, errorClasses } = this.#shared;
    return errorClasses.mayExplain(thrown) && !attempt.flow.start.isCancelled && !this.#core.isStopped;
  }

  /** True if the code has asked for all that it must. */
  get hasReachedPast(): boolean {
    return this.#core.pastCheck.comparison.fits;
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
    return this.#shared.unsettled.size === 0;
  }

  /** Calls the function `kind` of the context. */
  ask(kind: RequestKind, name: string, second: unknown, third: unknown): Promise<unknown> {
    if (this.hasAbandonedCode) return this.#stalls!.refuse();
    if (this.#state === 'running') {
      if (kind === 'setStatus' || kind === 'reply' || kind === 'reject')
        return this.#asks.addNote(kind, name, second, third as number);
      if (kind === 'restart') return this.#asks.addCancelledRestart();
      if (kind === 'cancel') return this.#asks.cancel(second as Ask);
      if (kind === 'now') return this.#asks.addTime();
      return kind === 'patched' ? this.#asks.patched(name) : this.#asks.add(kind, name, second, third);
    }
    if (this.suspension.hasGivenUp) return this.suspension.refuse(kind === 'patched' ? patchName(name) : name);
    if (this.#state === 'suspended') {
      this.#wentOn();
      return new Promise(() => {});
    }
    // Such a request comes from a branch that is still reacting to the stop.
    if (this.tries.abortReason instanceof AttemptStopped) return Promise.reject(neverUnhandled(this.tries.abortReason));
    if (this.#core.trail.hasGotCancel) {
      if (kind in openingKinds) this.#shared.attempt.flow.noteRefusal(kind, name);
      return Promise.reject(neverUnhandled(new AttemptStopped('cancelled')));
    }
    if (this.#onQuiet === undefined) return tooLate(kind, name);
    return Promise.reject(stopFor(new Error(`${kind} ${shown(name)} was called after the processor had thrown`)));
  }

  /** See restart-children.ts. */
  childrenEnded(): Promise<void> {
    return this.#asks.children.ended();
  }

  /**
   * The attempt was stopped. Aborts the steps that execute, and begins no more. After a first cancel, the steps that are
   * not cancellable go on.
   */
  stop(reason: AttemptStopped, isFirstCancel = false): void {
    this.#core.on(isFirstCancel ? 'first cancel' : 'stop');
    this.tries.abort(reason);
    this.#plan();
  }

  /** Begins no more steps, and suspends the run when those that execute are stored. */
  hold(): void {
    this.#core.on('hold');
    this.#plan();
  }

  /**
   * Call this when the processor of a cancelled run has ended, before `returned` or `threw`. Resolves when no other branch
   * executes, or goes straight on to, a step that is not cancellable. Never settles if the run is suspended meanwhile, or
   * if it undoes its steps, which ends in `AttemptFlow.endWith`.
   */
  windUp(hasThrown: boolean): Promise<void> | undefined {
    const core = this.#core;
    const undoing = this.#undoing;
    if (this.hasAbandonedCode) return new Promise(() => {});
    if (this.#state !== 'running') return undoing?.hasBegun ? new Promise(() => {}) : undefined;
    // Without the cancel, a processor that has returned makes its run succeed.
    if (undoing === undefined && !hasThrown && !core.trail.hasGotCancel) return undefined;
    this.#plan();
    return new Promise((end) => {
      if (undoing !== undefined) undoing.hasProcessorEnded = true;
      else {
        core.on('code ended');
        this.#closing = { hasThrown, end };
      }
    });
  }

  #reviewWindUp(): void {
    const core = this.#core;
    const stop = this.#shared.broken ?? (core.isStopped ? this.tries.abortReason : undefined);
    if (this.#undoing !== undefined) {
      if (stop !== undefined) this.#shared.attempt.flow.endWith(stop);
      else if (!this.#isHanding) this.#undoing.review();
    } else if (this.#closing !== undefined) {
      // As in any run, a processor that returns leaves its cancellable steps behind.
      const isOver = core.isAtRest && !this.#isHanding && !(this.#closing.hasThrown && core.isBusy);
      if (stop === undefined && !isOver) return;
      this.#closing.end();
      // Middleware may go on to use steps.
      this.#closing = undefined;
      core.on('wound up');
    }
  }

  /**
   * Call this before `returned`. Returns undefined if the code fits the run's past. Otherwise it resolves when another branch
   * has come to what is missing, and never settles if the run is suspended for other code.
   */
  fitted(): Promise<void> | undefined {
    const core = this.#core;
    if (this.#state !== 'running' || this.#shared.broken !== undefined) return undefined;
    this.#asks.whenLoaded(() => core.returned());
    if (core.isLoaded && !core.holdsReturn) return undefined;
    return new Promise((resolve) => {
      this.#onFit = resolve;
    });
  }

  /** The processor has returned. Returns an error if the attempt has not succeeded all the same. */
  returned(): unknown {
    if (this.#state === 'running' && !this.#core.isStopped) this.#asks.warnOfForgotten();
    this.#shared.attempt.flow.signalsRead = this.#core.signalsRead(({ wasRead }) => wasRead);
    this.#shared.spans?.returned();
    this.#state = 'ended';
    this.#payments?.review(true);
    this.suspension.stopLingering();
    this.#core.on('returned');
    if (this.#core.beginnings.executing.size > 0)
      this.tries.abort(new Error('the processor has returned without this step'));
    if (this.#shared.broken !== undefined) return this.#asks.classifier.judged(this.#shared.broken);
    const cancel = this.#core.trail.hasGotCancel ? cancelled(new AttemptStopped('cancelled')) : undefined;
    return this.tries.longestThrottle() ?? cancel;
  }

  /**
   * Call this after `returned`. Stores the notes that the processor has not awaited. Resolves with an error if one is
   * refused. Returns undefined if there are none.
   */
  storeNotes(): Promise<Error | undefined> | undefined {
    const { link, unsettled, broken } = this.#shared;
    if (unsettled.size === 0 || broken !== undefined || this.#asks.unstoredNotes.length === 0) return undefined;
    return (async () => {
      await this.#storing;
      // An entry that follows a gap is on disk, but the core has not applied it.
      const notes = this.#asks.unstoredNotes.filter(({ name }) => !this.#core.feed.isStoredEarly(name!));
      while (notes.length > 0) {
        const { indexes, refusal } = await link.store(notes.slice(0, storeCountMax));
        if (refusal !== undefined) return this.#errorOf(refusal);
        notes.splice(0, indexes.length);
      }
      return undefined;
    })();
  }

  /** The processor has thrown. Resolves with the error to report, once the executing steps have ended and are stored. */
  async threw(thrown: unknown): Promise<{ readonly error: unknown }> {
    if (this.hasAbandonedCode) return new Promise(() => {});
    this.tries.throttled(thrown);
    this.#state = 'failing';
    this.suspension.stopLingering();
    // A step that still executes may be awaiting one of the waits.
    const timer = this.#shared.clock.timer(patienceMs, () => {
      const text = 'the processor has failed, so this wait has no outcome in this attempt';
      const error = neverUnhandled(new AttemptStopped('timed-out', text));
      for (const { slot, reject } of this.#shared.unsettled)
        if (slot?.state === 'new' || slot?.state === 'open' || slot?.state === 'throttled' || slot?.leftOut)
          reject(error);
    });
    const undoingTimer = this.tries.hasLateTries ? this.#awaitLateTries(thrown) : undefined;
    await new Promise<void>((resolve) => {
      this.#onQuiet = resolve;
      this.#plan();
    });
    timer.cancel();
    undoingTimer?.cancel();
    this.#shared.attempt.flow.leftOff = this.#core.leftOff('fails');
    if (thrown instanceof Undone) return { error: thrown };
    if (!this.#core.isStopped && this.#shared.broken === undefined) this.#asks.warnOfLostNotes();
    const throttle = this.#shared.broken === undefined ? this.tries.longestThrottle() : undefined;
    return { error: throttle ?? this.#asks.classifier.judged(this.#shared.broken ?? thrown) };
  }

  /** If the run fails for good, its undos wait for late tries. The attempt's timeout must not replace its error. */
  #awaitLateTries(thrown: unknown): Timer | undefined {
    const { attempt, clock, broken } = this.#shared;
    const { nonRetryable, throttle } = failureReport(this.#asks.classifier.judged(broken ?? thrown));
    if (throttle != null || !(nonRetryable || attempt.attempt >= attempt.attemptsMax)) return undefined;
    const leftMs = (attempt.deadline ?? Number.POSITIVE_INFINITY) - beforeTimeoutMs - clock.wallMs();
    this.#core.on('failed for good');
    return clock.timer(Math.max(0, Math.min(compensationMsMax, leftMs)), () => {
      this.#core.on('late tries given up');
      this.#plan();
    });
  }

  #plan(): void {
    if (this.#isPlanned) return;
    this.#isPlanned = true;
    this.#shared.clock.defer(this.#turn);
  }

  readonly #turn = (): void => {
    this.#isPlanned = false;
    const core = this.#core;
    if (this.#onFit && (this.#shared.broken !== undefined || (core.isLoaded && !core.holdsReturn))) {
      this.#onFit();
      this.#onFit = undefined;
      this.#plan();
      return;
    }
    const mayAct = this.#state === 'running' && this.#shared.broken === undefined;
    this.#payments?.review(!mayAct);
    const { beginnings, feed } = core;
    if (beginnings.hasMarks) beginnings.unmarkUnwanted((slot) => mayAct && core.isWanted(slot));
    if (mayAct && !this.#isHanding) this.#act();
    // A step that executes may be awaiting the outcome of another.
    else if (this.#state === 'failing' && beginnings.executing.size > 0) this.#hand(core.nextOutcome());
    if (this.#state === 'running') this.#reviewWindUp();
    if (this.#state === 'failing' && beginnings.executing.size === 0 && (!core.isBusy || !this.#isLinked)) {
      this.#state = 'ended';
      this.#onQuiet!();
    }
    if (this.#permit === 'given') this.#permit = undefined;
    this.#shared.link.executes?.(this.isInStep);
    // Outcomes that are ready are handed out first.
    if (!this.#isPlanned) this.#awaits.review(this.#state === 'ended');
    if (this.#state === 'ended' || this.#state === 'suspended' || !this.#isLinked) return;
    if (this.#state === 'running' && (this.#stalls || core.mayStall))
      (this.#stalls ??= new Stalls(this.#shared, this.tries)).review();
    if (this.#storing === undefined && feed.outbox.length > 0) this.#store();
    if (!this.#isReading && (feed.isBehind || core.shouldWatch)) this.#read();
  };

  #act(): void {
    const action = this.#core.next();
    if (action?.kind !== 'idle') this.suspension.stopLingering();
    if (action === undefined) return;
    if (action.kind === 'idle') this.#idle();
    else if (action.kind === 'suspend') this.#suspend(action.isReady);
    else if (action.kind === 'hand' || action.kind === 'load') this.#hand(action);
    else if (action.kind === 'begin') for (const slot of action.slots) this.#begin(slot);
    else {
      for (const { ask } of action.slots) this.tries.cancel(ask!);
      this.#plan();
    }
  }

  #hasPermit(): boolean {
    if (this.#permit !== undefined) return this.#permit === 'given';
    const permit = this.#shared.link.permit?.();
    if (permit === undefined) return true;
    this.#permit = 'asked';
    void permit.then(() => {
      this.#permit = 'given';
      this.#plan();
    });
    return false;
  }

  #idle(): void {
    if (!mayLinger(this.#core.state) || this.suspension.linger?.isOver) this.#suspend(false);
    else if (this.suspension.linger === undefined) this.suspension.beginLingering();
    else if (!this.#isReading) this.#read();
  }

  #suspend(isReady: boolean): void {
    this.#state = 'suspended';
    this.#payments?.review(true);
    this.suspension.suspend(isReady, this.tries.longestThrottle(), this.#payments?.awaited);
  }

  #hand(action: Hand<Ask> | Load<Ask> | undefined): void {
    if (action === undefined) return;
    if (action.kind === 'load') {
      this.#load(action.slot.leftOut!, (value) => this.#core.outcomes.loaded(action.slot, value));
      return;
    }
    this.#plan();
    this.#shared.attempt.flow.repeatedLines = undefined;
    this.tries.origin.handed(action.slot);
    if (this.#closing !== undefined || this.#undoing !== undefined) this.#warnOfFailure(action);
    const handing = this.#asks.hand(action);
    if (handing === undefined) return;
    this.#isHanding = true;
    void handing.then(() => {
      this.#isHanding = false;
      this.#plan();
    });
  }

  /** The processor's outcome will not show that a step in its `catch` has failed, so the log must. */
  #warnOfFailure({ slot, outcome }: Hand<Ask>): void {
    const { attempt, core } = this.#shared;
    const isNew = slot.unstoredEnd !== undefined || slot.place >= attempt.flow.start.length;
    if (slot.end !== 'failed' || !isNew || core.isStopped || slot.ask!.undoes !== undefined) return;
    const problem = `${slot.kind} "${slot.name}" has failed while the run was being undone, which doesn't change how the run ends`;
    attempt.warn(
      `${problem} (${errorLine(outcome.error ?? '')}): if it undoes work, declare that as the undo of the work's step`,
    );
  }

  #begin(slot: Slot<Ask>): void {
    // Refuse the step here, so that its function doesn't do work that can't be stored.
    const limit = this.#undoing === undefined ? stepsMax : undoingStepsMax;
    const isMarking = slot.mark === 'storing';
    // A marked try needs two entries, and is checked before the first.
    const isMarked = slot.hasUndo && slot.kind === 'step' && slot.state === 'executing';
    if (!isMarked && this.#core.feed.storedCount + (isMarking ? 2 : 1) > limit) {
      const message = `this run has stored ${limit} steps, which is the limit: go on with restart, or submit a new run for the rest of the work`;
      if (slot.ask!.uses) this.#shared.link.payments().withdraw(slot.name);
      this.tries.failUnstored(slot, this.#errorOf({ code: ErrorCode.QUOTA, message }));
      return;
    }
    if (isMarking) {
      this.#core.store(slot, this.tries.markOf(slot));
      return;
    }
    if (slot.payment !== undefined) {
      this.#payments ??= new StepPayments(this.#shared, this.tries, (error) => this.#break(error));
      void this.#payments.pay(slot);
      return;
    }
    const opening = slot.ask!.begin!();
    if (opening !== undefined) this.#core.store(slot, opening);
  }

  #store(): void {
    const steps = this.#core.feed.outbox.slice(0, storeCountMax);
    const { attempt, link, spans } = this.#shared;
    this.#storing = attempt.flow.acceptance
      .store(link, spans?.marked(steps) ?? steps)
      .then((answer) => this.#stored(answer));
  }

  #stored({ indexes, ids, length, refusal, isDraining, defersWaits }: StoreAnswer): void {
    this.#storing = undefined;
    this.#core.feed.stored(indexes, ids, length);
    if (isDraining) this.#core.on('drain');
    if (defersWaits) {
      this.#core.on('hold');
      this.#core.takeBackWaits();
    }
    this.#plan();
    if (refusal === undefined) return;
    const error = this.#errorOf(refusal);
    const { kind, isUnknown } = this.#core.feed.outbox[0]!;
    const slot = this.#core.refused();
    const hasWorked = slot?.hasUndo && (isUnknown || kind === taskd.StepKind.STEP_KIND_RESULT);
    if (slot !== undefined) this.#shared.spans?.refused(slot.name, error);
    if (slot !== undefined && stepCodes.includes(refusal.code))
      this.tries.failUnstored(slot, error, hasWorked ? { isUnknown: true } : {});
    else this.#unlink(error);
  }

  #read(): void {
    const core = this.#core;
    const from = core.feed.known;
    this.#isReading = true;
    void this.#shared.link.read(from).then(({ entries, length, refusal }) => {
      this.#isReading = false;
      core.feed.read(from, entries, length);
      if (entries.length > 0 && this.#state === 'running') this.suspension.stopLingering();
      if (refusal !== undefined) this.#unlink(new TaskdError(refusal.code, refusal.message));
      else if (core.isLoaded && this.#state === 'running') this.#asks.enterEarly();
      this.#plan();
    });
  }

  /** Does nothing while another load is in progress. A turn follows each load. */
  #load(place: ValuePlace, use: (value: Uint8Array) => void): void {
    if (this.#isLoading) return;
    this.#isLoading = true;
    void this.#shared.link.load!(place).then((loaded) => {
      if (loaded.refusal === undefined) {
        this.#isLoading = false;
        use(loaded.value);
      } else this.#unlink(new TaskdError(loaded.refusal.code, loaded.refusal.message));
      this.#plan();
    });
  }

  #errorOf({ code, message }: Refusal): Error {
    const error = new TaskdError(code, message);
    if (isTaskdError(error, ...limitCodes)) this.#asks.classifier.limitErrors.add(error);
    return error;
  }

  #unlink(error: Error): void {
    this.#isLinked = false;
    this.#break(error);
  }

  #break(error: Error): void {
    if (this.#state !== 'running') return;
    this.#shared.broken ??= error;
    for (const ask of this.#shared.unsettled) ask.reject(stopFor(error));
    this.#shared.unsettled.clear();
    this.#asks.enterEarly();
    if (this.#onFit) this.#plan();
  }
}

/** The promise of a step or wait whose processor has ended. */
export function tooLate(kind: string, name: string): Promise<unknown> {
  const problem = `${kind} ${shown(name)} was called after the processor had returned or thrown`;
  const error = invalid(`${problem}: await each step before the processor returns`);
  return StepPromise.create((_, reject) => reject(error));
}
