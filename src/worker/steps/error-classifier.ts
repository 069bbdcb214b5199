/** Decides what the error of a processor with steps means for its run: another attempt, a dead letter, or its cancel. */
import { withoutStack } from '../../base/error-text.js';
import { errorsIn, failedInStep } from '../../base/thrown.js';
import { toRedo } from '../../model/journal/redo.js';
import type { Classes } from '../../model/values/classes.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { failedSteps, failureReport, JudgedFailure } from '../attempts/report.js';
import { AttemptStopped, errorTextMax } from '../attempts/run-error.js';
import type { ExecutionCore } from './core/execution-core.js';
import type { Manner, Slot } from './core/slot.js';
import { StepCancelled, StepFailed } from './step-errors.js';

const partsMax = 100;

export class ErrorClassifier<A extends Manner> {
  /** The errors that say that the run has reached a limit. Another attempt would reach it too. */
  readonly limitErrors: Set<unknown> = new Set();
  readonly #core: ExecutionCore<A>;
  readonly #attempt: { readonly classes: Classes };
  /** The errors that were handed out, and their slots. */
  readonly #handed = new Map<unknown, Slot<A>>();
  /** What the functions of steps have thrown, by the copies that were handed out. */
  readonly #originals = new Map<unknown, unknown>();

  constructor(core: ExecutionCore<A>, attempt: { readonly classes: Classes }) {
    this.#attempt = attempt;
    this.#core = core;
  }

  /** The processor gets `error` for the slot. `original` counts only if the failure is not stored. */
  handed(error: unknown, slot: Slot<A>, original: unknown): void {
    if (slot.unstoredEnd === 'failed') this.#originals.set(error, original);
    this.#handed.set(error, slot);
  }

  /** Adds to a thrown value what the journal says about it. */
  judged(thrown: unknown): unknown {
    const original = this.#originals.has(thrown) ? this.#originals.get(thrown) : thrown;
    const parts = partsOf(thrown).filter((each) => this.#handed.has(each));
    this.#noteFailedStep(original, parts);
    if (this.#core.isStopped) return original;
    const source = this.#handed.get(thrown);
    if (original !== thrown && source!.kind === 'step') failedInStep(original, source!.name);
    const report = failureReport(original, undefined, this.#attempt.classes);
    if (report.throttle != null) return original;
    const failure = parts.find((each) => this.#isStored(each));
    const slot = this.#handed.get(failure);
    // `Promise.any` and some libraries collect the errors of all branches.
    const members: unknown[] = thrown instanceof AggregateError ? [thrown.errors].flat() : errorsIn(thrown);
    if (slot?.end === 'cancelled' && members.every((each) => this.#handed.get(each)?.end === 'cancelled'))
      return cancelled(failure as AttemptStopped);
    if (slot !== undefined && this.#isMadeGood(slot)) return cancelled(new AttemptStopped('cancelled'));
    const { redoSteps, redoIfFailed } = toRedo(this.#core.trail, slot);
    const isRepeated = slot !== undefined && slot.end !== 'cancelled';
    // The next attempt would try a step with an unstored failure again, and may then end differently.
    const hasTriesLeft = [...this.#handed.values()].some(({ unstoredEnd }) => unstoredEnd === 'failed');
    const isFinal = isRepeated ? !hasTriesLeft : this.limitErrors.has(original);
    let advice = parts.length === 0 ? this.#hint() : '';
    if (isRepeated && isFinal) advice = adviceFor(slot, failure instanceof StepFailed, redoSteps.length === 0);
    if (!isFinal && advice === '' && redoSteps.length + redoIfFailed.length === 0) return original;
    const error = withAdvice(report.error ?? '', advice);
    const retry = isFinal ? { nonRetryable: true, retryAfterMs: null } : {};
    return new JudgedFailure({ ...report, ...retry, error, redoSteps, redoIfFailed }, original);
  }

  /** True for a step that has failed before the run's cancel, if the code has then done work that outlasts the cancel. */
  #isMadeGood({ end, ask, follows, asksBefore }: Slot<A>): boolean {
    const { state, trail } = this.#core;
    if (state.cancel === 'none' || end !== 'failed' || !ask!.isCancellable || follows) return false;
    const isUndoing = (each: Slot<A>): boolean =>
      each.askNumber > asksBefore &&
      each.end === 'succeeded' &&
      !each.isWait &&
      !each.ask!.isCancellable &&
      !each.stored!.isNote;
    return trail.visits.values().some(isUndoing);
  }

  /** `parts` are the errors in `original` that the processor has got from its steps. */
  #noteFailedStep(original: unknown, parts: readonly unknown[]): void {
    if (typeof original !== 'object' || original === null) return;
    const slot = parts.map((each) => this.#handed.get(each)!).find(({ end }) => end !== 'cancelled');
    if (slot === undefined) failedSteps.delete(original);
    else failedSteps.set(original, slot.name);
  }

  #isStored(error: unknown): boolean {
    // Each execution gets the cancel, also where it is not stored.
    return this.#handed.get(error)!.unstoredEnd !== 'failed';
  }

  /** For an error that may follow from a stored failure, such as "2 of 5 have failed". */
  #hint(): string {
    const hadOneTry = (each: unknown): boolean =>
      !(each instanceof AttemptStopped || each instanceof StepFailed || each instanceof StepCancelled);
    const slot = this.#handed.get([...this.#handed.keys()].findLast((each) => this.#isStored(each) && hadOneTry(each)));
    if (slot?.kind !== 'step') return '';
    return `The failure of "${slot.name}" is stored, so no attempt tries that step again. If it has caused this error, replay with fromStep. ${retryAdvice}`;
  }
}

export function cancelled(error: AttemptStopped): Error {
  return new JudgedFailure({ outcome: taskd.Outcome.OUTCOME_CANCELLED, error: error.message }, error);
}

const retryAdvice =
  'To try a step again before the code sees its error, give it retry, or set stepRetry on the worker or the processor.';

/** `isKept`: a plain replay would get the same stored failure. */
function adviceFor({ name, kind, stored, end }: Slot, hadRetries: boolean, isKept: boolean): string {
  if (end === 'cancelled by its code')
    return `Await "${name}" after its cancel only if that has given false, or catch StepCancelled.`;
  const kept = `A plain replay keeps the failure of "${name}", because`;
  if (stored?.isChildCancelled) {
    return `${kept} its child was cancelled. A new child repeats all its steps with new keys: to get one, replay with fromStep set to this call or an earlier step.`;
  }
  const fromStep = `${kept} other steps began after it. To try again, replay with fromStep set to this step or to the first one whose work was undone.`;
  if (hadRetries || kind !== 'step') return isKept ? fromStep : '';
  const replay = `The failure of "${name}" is stored, because the run went on after it. To try again, replay the dead letter, with fromStep if earlier work was undone.`;
  return `${isKept ? fromStep : replay} ${retryAdvice}`;
}

/** Puts the advice between the message and the stack. */
function withAdvice(error: string, advice: string): string {
  if (advice === '') return error;
  const text = error.slice(0, errorTextMax - advice.length - 1);
  const { length } = withoutStack(text);
  return `${text.slice(0, length)}\n${advice}${text.slice(length)}`;
}

/** A thrown value, its causes, and the members of an `AggregateError` or a `SuppressedError`. Never throws. */
export function partsOf(thrown: unknown): unknown[] {
  const parts = new Set([thrown]);
  try {
    for (const each of parts) {
      const { cause, errors } = (each ?? {}) as Partial<AggregateError>;
      for (const part of [...errorsIn(each), cause, ...(Array.isArray(errors) ? errors : [])]) {
        if (part != null && parts.size < partsMax) parts.add(part);
      }
    }
  } catch {
    // A getter has thrown.
  }
  return [...parts];
}
