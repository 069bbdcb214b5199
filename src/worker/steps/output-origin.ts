/**
 * Finds out which code of an execution calls the context's `emit`: a try of a step, or code outside steps.
 *
 * The async context says that. It is missing in steps that began before the process was known to emit, and it is another's
 * in the callbacks of a shared connection or queue. Then these rules hold:
 * 1. If no step executes, the code is outside steps.
 * 2. A single step that executes is the caller, except in the promise continuations that an outcome triggers.
 * 3. Otherwise the caller is the step in the async stack trace. Without one, the value counts as from outside steps.
 */
import type { OutputValue } from '../../model/run-output.js';
import { emittingCode } from '../../runtime/node/emitting-code.js';
import { afterMicrotasks } from '../../runtime/node/microtasks.js';
import { laneOfStepFunction } from './step-function.js';

export interface StepTry {
  readonly step: string;
  readonly lane: number;
}

interface Owner {
  /** What `emittingCode` returns in code outside steps. */
  readonly outsideCode?: object;
  warn(text: string): void;
}

export class OutputOrigin {
  readonly #attempt: Owner;
  /** The number of entries that earlier executions have seen. */
  readonly #seenEntries: number;
  /** The tries that execute, by their lanes. */
  readonly #tries = new Map<number, StepTry>();
  #isReacting = false;
  #isNew = false;
  #hasWarned = false;

  constructor(attempt: Owner, seenEntries: number) {
    this.#attempt = attempt;
    this.#seenEntries = seenEntries;
  }

  began(step: string): StepTry {
    let lane = this.#tries.size;
    while (this.#tries.has(lane)) lane++;
    const begun = { step, lane };
    this.#tries.set(lane, begun);
    return begun;
  }

  ended({ lane }: StepTry): void {
    this.#tries.delete(lane);
  }

  isExecuting(code: object | undefined): code is StepTry {
    return code !== undefined && this.#tries.get((code as StepTry).lane) === code;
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

  /** The try that is calling, or undefined for code outside steps. */
  caller(): StepTry | undefined {
    if (this.#tries.size === 0) return undefined;
    const code = emittingCode();
    if (code !== undefined && code === this.#attempt.outsideCode) return undefined;
    if (this.isExecuting(code)) return code;
    if (this.#tries.size === 1 && !this.#isReacting) return this.#tries.values().next().value;
    const lane = laneOfStepFunction();
    if (lane !== undefined) return this.#tries.get(lane);
    if (this.#isReacting || this.#hasWarned) return undefined;
    this.#hasWarned = true;
    const problem = 'emit was called from a callback while several steps execute, and its step is unknown';
    this.#attempt.warn(`${problem}, so its values have none: use the emit in the argument of the step's function`);
    return undefined;
  }

  /** Describes the next value of `caller`. */
  next(caller: StepTry | undefined): Pick<OutputValue, 'step' | 'isBesideStep' | 'isNew'> {
    if (caller !== undefined) return { step: caller.step };
    return { isNew: this.#isNew || null, isBesideStep: (this.#tries.size > 0 && !this.#isReacting) || null };
  }
}
