/**
 * Finds out which code of an execution calls `emit`: the function of a step, or code outside steps. All of them share one
 * `emit`, and `AsyncLocalStorage` would slow down all promises of the process. So it goes by these rules:
 * 1. If no step executes, the code is outside steps.
 * 2. Code outside steps otherwise runs only in the promise continuations that an outcome triggers.
 * 3. So at any other time, a single step that executes is the caller, also from a timer or a listener.
 * 4. In the remaining cases, the async stack trace shows the step.
 */
import { invalid } from '../../base/errors.js';
import type { OutputValue } from '../../model/run-output.js';
import { afterMicrotasks } from '../../runtime/node/microtasks.js';
import { laneOfStepFunction } from './step-function.js';

export class OutputOrigin {
  /** The number of entries that earlier executions have seen. */
  readonly #seenEntries: number;
  /** The tries that execute, by their lanes. */
  readonly #tries = new Map<number, { readonly step: string; hasEmitted: boolean }>();
  #isReacting = false;
  #isNew = false;

  constructor(seenEntries: number) {
    this.#seenEntries = seenEntries;
  }

  /** True if the code that runs now can only be that of a step. */
  get isStepAtWork(): boolean {
    return this.#tries.size > 0 && !this.#isReacting;
  }

  /** A try of a step begins. Returns its lane. */
  began(step: string): number {
    let lane = this.#tries.size;
    while (this.#tries.has(lane)) lane++;
    this.#tries.set(lane, { step, hasEmitted: false });
    return lane;
  }

  ended(lane: number): void {
    this.#tries.delete(lane);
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

  /** Throws INVALID if the caller may be any of several steps. */
  ofCaller(): Pick<OutputValue, 'step' | 'isFirst' | 'isNew'> {
    const lane = this.#laneOfCaller();
    const found = lane === undefined ? undefined : this.#tries.get(lane);
    if (found === undefined) return { isNew: this.#isNew || null };
    const isFirst = !found.hasEmitted || null;
    found.hasEmitted = true;
    return { step: found.step, isFirst };
  }

  #laneOfCaller(): number | undefined {
    if (this.#tries.size === 0) return undefined;
    if (this.#tries.size === 1 && !this.#isReacting) return this.#tries.keys().next().value;
    const lane = laneOfStepFunction();
    if (lane !== undefined || this.#isReacting) return lane;
    const problem = 'emit was called from a timer or a listener while several steps execute, so its step is unknown';
    throw invalid(`${problem}: call it in code that the function of the step awaits, such as a for await loop`);
  }
}
