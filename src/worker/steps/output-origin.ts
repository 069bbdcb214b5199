/**
 * Finds out which code of an execution is calling: a try of a step, or code outside steps. The scope says that. In the
 * callbacks of a shared connection or queue, it can be a foreign one. `emit` then counts for the only step that executes,
 * or else for the one that awaits it.
 */
import type { OutputValue } from '../../model/run-output.js';
import { afterMicrotasks } from '../../runtime/node/microtasks.js';
import { currentScope, type HandlerScope, type PartScope, type Scope } from '../../runtime/node/scope.js';
import { awaitingPart } from '../../runtime/node/who-awaits.js';
import type { PaidCall } from '../payments/corrections.js';

export interface StepTry extends PartScope {
  readonly step: string;
  /** Only if the step has `uses`. */
  paid?: PaidCall;
  /** Set once the step's function has read it. */
  signal?: AbortSignal;
  /** Set once the step's `timeoutMs` is over. */
  timeout?: Error;
}

interface EmittingAttempt {
  readonly scope: HandlerScope;
  readonly flow: { warnOnce(subject: string, text: string): void };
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

  /** The processor is about to get the outcome with this place in the journal. */
  handed(place: number): void {
    this.#isNew ||= Math.ceil(place) >= this.#seenEntries;
    if (this.#tries.size === 0) return;
    this.#isReacting = true;
    afterMicrotasks(() => {
      this.#isReacting = false;
    });
  }

  /** The try that is calling `emit`, or undefined for code outside steps. It has ended if it has timed out. */
  caller(): StepTry | undefined {
    const scope = currentScope() as StepTry | undefined;
    if (scope?.timeout !== undefined && scope.outer === this.#attempt.scope)
      return this.current(awaitingPart()) ?? scope;
    if (this.#tries.size === 0 || (scope as Scope) === this.#attempt.scope) return undefined;
    const own = this.current();
    if (own !== undefined) return own;
    if (this.#tries.size === 1 && !this.#isReacting) return this.#tries.values().next().value;
    const awaiting = this.current(awaitingPart());
    if (awaiting !== undefined || this.#isReacting) return awaiting;
    const problem = 'emit was called from a callback while several steps execute, and its step is unknown';
    const remedy = "use the emit in the argument of the step's function";
    this.#attempt.flow.warnOnce('unknown step', `${problem}, so its values have none: ${remedy}`);
    return undefined;
  }

  /** Describes the next value of `caller`. */
  next(caller: StepTry | undefined): Pick<OutputValue, 'step' | 'isBesideStep' | 'isNew'> {
    if (caller !== undefined) return { step: caller.step };
    return { isNew: this.#isNew || null, isBesideStep: (this.#tries.size > 0 && !this.#isReacting) || null };
  }
}
