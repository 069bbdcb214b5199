/**
 * Finds out which code of an execution is calling: a try of a step, or code outside steps. The scope says that. In the
 * callbacks of a shared connection or queue, it can be a foreign one. `emit` then counts for the only step that executes,
 * and is refused if there are several.
 */
import { invalid } from '../../base/errors.js';
import type { OutputValue } from '../../model/run-output.js';
import { afterMicrotasks } from '../../runtime/node/microtasks.js';
import { currentScope, type HandlerScope, type PartScope, type Scope } from '../../runtime/node/scope.js';
import type { PaidCall } from '../payments/corrections.js';

export interface StepTry extends PartScope {
  readonly step: string;
  /** Only if the step has `uses`. */
  paid?: PaidCall;
  /** Set once the step's function has read it. */
  signal?: AbortSignal;
  /** Set once the step's function has noticed the abort of the attempt's signal. */
  hasNoticedStop?: true;
  /** Ends the try with this error, although its function has not ended. */
  giveUp?: (error: Error) => void;
  /** Set once the step's `timeoutMs` is over, or its function has ignored its cancel for too long. */
  timeout?: Error;
  /** True from then until its function has ended. */
  isLate?: boolean;
}

interface EmittingAttempt {
  readonly scope: HandlerScope;
}

export class OutputOrigin {
  readonly #attempt: EmittingAttempt;
  /** The number of entries that earlier executions have seen. */
  readonly #seenEntries: number;
  readonly #tries = new Set<StepTry>();
  /** True in the promise continuations that an outcome triggers while steps execute. */
  #isReacting = false;
  #isNew = false;

  constructor(attempt: EmittingAttempt, seenEntries: number) {
    this.#attempt = attempt;
    this.#seenEntries = seenEntries;
  }

  began(step: string): StepTry {
    const begun = { step, outer: this.#attempt.scope };
    this.#tries.add(begun);
    return begun;
  }

  ended(begun: StepTry): void {
    this.#tries.delete(begun);
  }

  /** Returns the scope if it is a try that executes. */
  current(scope: Scope | undefined = currentScope()): StepTry | undefined {
    return this.#tries.has(scope as StepTry) ? (scope as StepTry) : undefined;
  }

  /** The processor is about to get this outcome. One that catches up may be new in the middle of code that repeats its output. */
  handed({ place, isCatchUp }: { readonly place: number; readonly isCatchUp: boolean }): void {
    this.#isNew ||= !isCatchUp && Math.ceil(place) >= this.#seenEntries;
    if (this.#tries.size === 0) return;
    this.#isReacting = true;
    afterMicrotasks(() => {
      this.#isReacting = false;
    });
  }

  /** The try that is calling `emit`, or undefined for code outside steps. It has ended if it has timed out. */
  caller(): StepTry | undefined {
    const scope = currentScope() as StepTry | undefined;
    if (scope?.timeout !== undefined && scope.outer === this.#attempt.scope) return scope;
    if (this.#tries.size === 1 && this.#isForeign) return this.#tries.values().next().value;
    return this.current();
  }

  /** True if steps execute, and the calling code is neither theirs nor known to be the processor's. */
  get #isForeign(): boolean {
    if (this.#tries.size === 0 || this.#isReacting) return false;
    return currentScope() !== this.#attempt.scope && this.current() === undefined;
  }

  /** Describes the next value of `caller`. Throws if any of several steps may have emitted it. */
  next(caller: StepTry | undefined): Pick<OutputValue, 'step' | 'isBesideStep' | 'isNew'> {
    if (caller !== undefined) return { step: caller.step };
    if (this.#isForeign) {
      const problem =
        'emit was called by a shared queue or connection while several steps execute, so its step is unknown';
      const remedy = "use the emit in the argument of the step's function, or wrap the callback in AsyncResource.bind";
      throw invalid(`${problem}: ${remedy}`);
    }
    return { isNew: this.#isNew || null, isBesideStep: (this.#tries.size > 0 && !this.#isReacting) || null };
  }
}
