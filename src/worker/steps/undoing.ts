/**
 * Drives the execution that undoes a run's steps. See `JournalHead.is_undoing`.
 *
 * 1. The code gets its stored outcomes, until it has asked for each step and call that must be undone.
 * 2. It gets the cancel in what is open, and its steps that are not cancellable run.
 * 3. Once the processor has ended, the undos run as stored steps, one at a time, the latest result first.
 *
 * The code may have changed, or may hang. So 1 and 2 each end after `patienceMs` without progress.
 */
import { describeThrown } from '../../base/thrown.js';
import type { StoredStep } from '../../model/journal/stored-step.js';
import { type Mark, MarkState } from '../../model/marks.js';
import { undoingStepsMax } from '../../model/steps.js';
import { taskd } from '../../net/wire/generated/messages.js';
import type { Timer } from '../../runtime/clock.js';
import { inPresentContext } from '../../runtime/node/scope.js';
import { JudgedFailure } from '../attempts/report.js';
import { AttemptStopped, errorTextMax } from '../attempts/run-error.js';
import type { Ask, Shared } from './ask.js';
import { type Asks, valueOfOutcome } from './asks.js';
import type { JournalEntry, JournalStart, Step, ValuePlace } from './journal-link.js';
import { patienceMs } from './stalls.js';
import type { StepInfo } from './step-context.js';
import type { StepFailed } from './step-errors.js';

/** Each of the two waits takes at most this part of the time that the attempt has left, so that the undos have the rest. */
const patienceShare = 0.25;
/** Code that catches the cancel in a loop stores an entry in each round. It must leave room for those of the undos. */
const cancelsUntil = undoingStepsMax / 2;

/** Ends an execution that has stored an outcome for each undo that it could reach. */
export class Undone extends JudgedFailure {
  constructor({ error = '', errorCopy = '' }: JournalStart) {
    const cancel = new AttemptStopped('cancelled', "the run's steps were undone");
    super({ outcome: taskd.Outcome.OUTCOME_UNDONE, error, errorCopy }, cancel);
  }
}

type LoadValue = (place: ValuePlace, use: (value: Uint8Array) => void) => void;

export class Undoing {
  /** Set this when the processor has returned or thrown. */
  hasProcessorEnded = false;
  /** True from the first undo on. What the processor does later is no reason to wake the run. */
  hasBegun = false;
  readonly #shared: Shared;
  readonly #asks: Asks;
  readonly #load: LoadValue;
  /** The results of the steps and calls that have an undo, by name. */
  readonly #results = new Map<string, JournalEntry>();
  /** The marks of the steps to undo that the code has not asked for, by name. Undefined until the journal was read. */
  #unreached: Set<string> | undefined;
  /** For each step and call with an undo that the code has asked for: begins that undo. */
  readonly #undos = new Map<string, (mark: number, result: Step) => Ask>();
  /** The ids of the marks whose undo has no outcome, the latest result last. Undefined until the first undo is due. */
  #left: { readonly id: number; readonly name: string }[] | undefined;
  #isInUndo = false;
  #timer: Timer | undefined;

  constructor(shared: Shared, asks: Asks, load: LoadValue) {
    this.#load = load;
    this.#shared = shared;
    this.#asks = asks;
    asks.onEntered = (ask) => this.#entered(ask);
    shared.attempt.defer(() => this.#timer?.cancel());
  }

  /** Call this for each entry of the journal, in order. */
  applied(entry: JournalEntry, stored: StoredStep | undefined): void {
    if (stored?.hasUndo && stored.outcome === entry.step) this.#results.set(stored.name, entry);
    if (!entry.step.isCancel) this.#progressed();
  }

  /** Call this at the end of each turn. */
  review(): void {
    const { core } = this.#shared;
    if (!core.isLoaded) return;
    if (core.state.cancel === 'seeking' && this.#unreachedNames.size === 0) this.#stopSeeking();
    if (core.feed.storedCount >= cancelsUntil) core.on('code given up');
    if (this.#isInUndo) return;
    const { cancel } = core.state;
    const isCodeOver = cancel === 'ignoring' || (cancel === 'cancelling' && this.hasProcessorEnded);
    if (isCodeOver && core.isAtRest) this.#undoNext();
    else this.#timer ??= this.#shared.clock.timer(this.#patienceMs, () => this.#losePatience());
  }

  get #unreachedNames(): Set<string> {
    return (this.#unreached ??= new Set(this.#marksToUndo.map(({ name }) => name)));
  }

  get #marksToUndo(): Readonly<Mark>[] {
    return this.#shared.core.journal.marks?.withState(MarkState.DONE) ?? [];
  }

  get #patienceMs(): number {
    const { attempt, clock } = this.#shared;
    const leftMs = (attempt.deadline ?? Number.POSITIVE_INFINITY) - clock.wallMs();
    return Math.min(patienceMs, leftMs * patienceShare) + (attempt.flow.start.busyMs ?? 0);
  }

  #entered(ask: Ask): void {
    const { name, undo, slot } = ask;
    this.#unreachedNames.delete(name);
    if (slot!.firstId !== 0) this.#progressed();
    if (undo === undefined) return;
    const begin = (mark: number, result: Step): Ask => {
      const fn = (info: StepInfo): unknown => undo.fn(valueOfOutcome(slot!, result, this.#shared.attempt.format), info);
      return this.#asks.addUndo(name, mark, { ...undo, fn, isCancellable: false, uses: undefined });
    };
    // The undo sees what middleware and tracing have given the code around its step.
    this.#undos.set(name, inPresentContext(begin));
  }

  #progressed(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  #stopSeeking(): void {
    this.#shared.core.on('seeking ended');
    this.#progressed();
    this.#shared.plan();
  }

  #losePatience(): void {
    const { core, plan } = this.#shared;
    this.#timer = undefined;
    plan();
    if (core.beginnings.executing.size > 0) return;
    if (core.state.cancel === 'seeking') this.#stopSeeking();
    else core.on('code given up');
  }

  #undoNext(): void {
    const { attempt, plan } = this.#shared;
    this.hasBegun = true;
    this.#progressed();
    const left = (this.#left ??= this.#marksToUndo);
    const index = left.findLastIndex(({ name }) => this.#undos.has(name));
    if (index === -1) {
      attempt.flow.endWith(new Undone(attempt.flow.start));
      return;
    }
    const { id, name } = left[index]!;
    const result = this.#results.get(name)!;
    if (result.leftOut !== undefined) {
      this.#load(result.leftOut, (value) =>
        this.#results.set(name, { id: result.id, step: { ...result.step, value } }),
      );
      return;
    }
    left.splice(index, 1);
    this.#results.delete(name);
    const { promise, slot } = this.#undos.get(name)!(id, result.step);
    const ended = (): void => {
      this.#isInUndo = false;
      plan();
    };
    this.#isInUndo = true;
    promise.then(ended, (error: unknown) => {
      // The attempt was stopped, or the journal has refused an entry. The next execution tries this undo again.
      if (slot?.state !== 'done' || slot.unstoredEnd) return attempt.flow.endWith(error as Error);
      attempt.warn(`the undo of "${name}" has failed: ${describeThrown((error as StepFailed).cause, errorTextMax)}`);
      return ended();
    });
  }
}
