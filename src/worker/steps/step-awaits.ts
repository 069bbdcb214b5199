/**
 * Knows the steps, waits and calls that the functions of steps await, and sees to it that these functions can end. A step
 * awaits a request if code in its scope has subscribed to the request's promise, or to one that `then` has derived from it.
 */
import { neverUnhandled } from '../../runtime/node/unhandled.js';
import type { Ask, Shared } from './ask.js';
import type { StepTry } from './output-origin.js';
import type { StepTries } from './step-tries.js';

export class StepAwaits {
  readonly #shared: Shared;
  readonly #tries: StepTries;
  readonly #giveUp: (error: Error) => void;
  /** The tries that await each request. Undefined until there is one. */
  #awaiters: Map<Ask, Set<StepTry>> | undefined;
  /** The calls that the link was last told of, as text. */
  #callsInSteps = '';

  constructor(shared: Shared, tries: StepTries, giveUp: (error: Error) => void) {
    this.#shared = shared;
    this.#tries = tries;
    this.#giveUp = giveUp;
  }

  /** Call this in the scope of the code that subscribes to the request's promise. */
  note(ask: Ask): void {
    const begun = this.#tries.origin.current();
    const { slot, kind, name } = ask;
    if (begun === undefined || slot === undefined) return;
    const awaiters = (this.#awaiters ??= new Map<Ask, Set<StepTry>>());
    awaiters.set(ask, (awaiters.get(ask) ?? new Set<StepTry>()).add(begun));
    this.#shared.core.awaitedInSteps.add(slot);
    if (kind === 'step' || kind === 'call') return;
    const problem = `the function of a step awaits ${kind} "${name}", so the run keeps its slot, and other runs may get none`;
    this.#shared.attempt.flow.warnOnce(
      'wait in step',
      `${problem}: await the ${kind} in the processor, before the step`,
    );
  }

  /** Rejects the awaited requests that get no outcome in this execution, and tells the link of the awaited calls. */
  review(hasEnded: boolean): void {
    if (this.#awaiters === undefined) return;
    const { core, unsettled } = this.#shared;
    for (const [ask, tries] of this.#awaiters) {
      if (!hasEnded && unsettled.has(ask) && [...tries].some((each) => this.#tries.origin.current(each))) continue;
      this.#awaiters.delete(ask);
      core.awaitedInSteps.delete(ask.slot!);
    }
    const waiting = [...this.#awaiters.keys()].filter(({ slot }) => !['executing', 'storing'].includes(slot!.state));
    if (core.isStopped) for (const { reject } of waiting) reject(neverUnhandled(this.#tries.abortReason!));
    else this.#reportCalls(waiting.filter(({ kind, slot }) => kind === 'call' && slot!.state === 'open'));
    for (const { slot, reject } of waiting)
      if (slot!.state === 'throttled') reject(this.#tries.longestThrottle()!.original);
  }

  #reportCalls(calls: readonly Ask[]): void {
    if (calls.length === 0 && this.#callsInSteps === '') return;
    const ids = calls.map(({ slot }) => slot!.waitId);
    if (ids.join() === this.#callsInSteps) return;
    this.#callsInSteps = ids.join();
    void this.#shared.link.awaitsInStep?.(ids).then(() => {
      const call = calls.find((each) => this.#shared.unsettled.has(each));
      if (call === undefined || ids.join() !== this.#callsInSteps) return;
      const problem = `the function of a step awaits call "${call.name}", so this run keeps the slot or budget that its child needs`;
      this.#giveUp(new Error(`${problem}: await the call in the processor, before the step`));
    });
  }
}
