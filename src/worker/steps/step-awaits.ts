/** Finds the steps, waits and calls that the functions of steps await, and sees to it that these functions can end. */
import type { Timer } from '../../runtime/clock.js';
import { neverUnhandled } from '../../runtime/node/unhandled.js';
import type { Ask, Shared } from './ask.js';
import { StepPromise } from './step-promise.js';
import type { StepTries } from './step-tries.js';

/** While a step executes and no outcome arrives, the execution looks for what it awaits. The intervals double. */
const lookMsMin = 100;
const lookMsMax = 3_200;

export class StepAwaits {
  readonly #shared: Shared;
  readonly #tries: StepTries;
  readonly #giveUp: (error: Error) => void;
  #timer: Timer | undefined;
  #lookMs = lookMsMin;
  /** The calls that the link was last told of, as text. */
  #callsInSteps = '';

  constructor(shared: Shared, tries: StepTries, giveUp: (error: Error) => void) {
    this.#shared = shared;
    this.#tries = tries;
    this.#giveUp = giveUp;
  }

  planLook(hasEnded: boolean): void {
    const { core, clock } = this.#shared;
    if (hasEnded || core.executing.size === 0) {
      this.stopLooking();
      if (core.awaitedInSteps.size > 0) core.awaitedInSteps.clear();
      this.#reportCalls([]);
    } else if (core.shouldWatch || core.isDraining || core.isStopped) {
      this.#timer ??= clock.timer(this.#lookMs, () => void this.#look());
    }
  }

  stopLooking(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#lookMs = lookMsMin;
  }

  async #look(): Promise<void> {
    const { core, unsettled, plan } = this.#shared;
    const waiting = [...unsettled].filter(({ slot }) => slot?.state !== 'executing' && slot?.state !== 'storing');
    for (const ask of waiting) if (await StepPromise.isAwaitedInStep(ask.promise)) this.found(ask);
    const found = waiting.filter(({ slot }) => core.awaitedInSteps.has(slot!));
    if (core.isStopped) for (const { reject } of found) reject(neverUnhandled(this.#tries.abortReason!));
    else this.#reportCalls(found.filter(({ kind, slot }) => kind === 'call' && slot!.state === 'open'));
    for (const { slot, reject } of found)
      if (slot!.state === 'throttled') reject(this.#tries.longestThrottle()!.original);
    this.#timer = undefined;
    this.#lookMs = Math.min(2 * this.#lookMs, lookMsMax);
    // After a stop, the attempt may have ended, and a step that hangs must not keep a timer alive.
    if (!core.isStopped || this.#lookMs < lookMsMax) plan();
  }

  found({ slot, kind, name }: Ask): void {
    if (slot !== undefined) this.#shared.core.awaitedInSteps.add(slot);
    if (kind === 'step' || kind === 'call') return;
    const problem = `the function of a step awaits ${kind} "${name}", so the run keeps its slot, and other runs may get none`;
    this.#shared.attempt.flow.warnOnce(
      'wait in step',
      `${problem}: await the ${kind} in the processor, before the step`,
    );
  }

  #reportCalls(calls: readonly Ask[]): void {
    if (calls.length === 0 && this.#callsInSteps === '') return;
    const ids = calls.map(({ slot }) => slot!.wait!.id);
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
