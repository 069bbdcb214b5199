/**
 * A step's function may await a promise of the code's own, such as that of an `async` helper, which in turn awaits a request.
 * JavaScript doesn't show that. If the request may not begin, the step never ends, and the execution waits for the step. So
 * once a step has executed for `patienceMs` beside such a request, the execution *stalls*, and takes the way out that does
 * the least harm to a step that is merely slow:
 *
 * - `brake`: a drain, a pause or a throttle holds the request back. It begins, as soon as the scheduler has no objection.
 * - `delayed cancel`: the request would get the run's cancel after the step. It gets it now.
 * - `dead end`: the attempt was stopped, or the code doesn't fit the run. The execution *abandons* the code: all its requests
 *   reject, and what it returns, throws or emits doesn't count. The run leaves when its steps have ended.
 */
import { stepsMax } from '../../model/steps.js';
import type { Timer } from '../../runtime/clock.js';
import { neverUnhandled } from '../../runtime/node/unhandled.js';
import type { Shared } from './ask.js';
import { lingerLimitMs } from './linger.js';
import type { StepTries } from './step-tries.js';
import { givenUp } from './suspension.js';

/** How long an execution waits for code that may be stuck. */
export const patienceMs = 10_000;

export class Stalls {
  /** Set once the code is abandoned. Its requests reject with this. */
  abandonedWith: Error | undefined;
  readonly #shared: Shared;
  readonly #tries: StepTries;
  #timer: Timer | undefined;
  #timedMs = 0;
  #refusals = 0;

  constructor(shared: Shared, tries: StepTries) {
    this.#shared = shared;
    this.#tries = tries;
    shared.attempt.defer(() => this.#timer?.cancel());
  }

  /** Call this in each turn, from the first in which the core `mayStall`. */
  review(): void {
    if (this.abandonedWith !== undefined) this.#rejectWaiting(this.abandonedWith);
    else if (this.#patienceMs !== this.#timedMs) this.#setTimer(this.#patienceMs);
  }

  /** 0 if the execution can't stall now. */
  get #patienceMs(): number {
    const { attempt, core } = this.#shared;
    if (!core.mayStall || attempt.hasEnded) return 0;
    // What a step awaits directly is known, so a mismatch then only waits for work outside steps.
    return core.mismatch !== undefined && core.awaitedInSteps.size > 0 ? lingerLimitMs(0) : patienceMs;
  }

  #setTimer(ms: number): void {
    const { core, clock } = this.#shared;
    const steps = [...core.beginnings.executing];
    const check = (): void => void this.#check(steps.some(({ state }) => state === 'executing'));
    this.#timer?.cancel();
    this.#timedMs = ms;
    this.#timer = ms === 0 ? undefined : clock.timer(ms, check);
  }

  async #check(isSlow: boolean): Promise<void> {
    const { core, link, plan } = this.#shared;
    const stall = isSlow ? core.stall : undefined;
    if (stall === 'delayed cancel') core.hurryCancel();
    else if (stall === 'brake' && !(await link.isHeld?.())) core.releaseBrake();
    else if (stall === 'dead end') {
      this.abandonedWith = neverUnhandled(this.#tries.abortReason ?? givenUp(core.mismatch));
      core.abandonCode();
    }
    this.#setTimer(0);
    plan();
  }

  #rejectWaiting(error: Error): void {
    const { unsettled } = this.#shared;
    for (const ask of unsettled) {
      if (ask.slot?.state === 'executing' || ask.slot?.state === 'storing') continue;
      unsettled.delete(ask);
      this.#tries.interrupt(error);
      ask.reject(error);
    }
  }

  /** Answers a request of the abandoned code. A loop that catches each error gets a turn for each, and an end. */
  refuse(): Promise<never> {
    const error = this.abandonedWith!;
    return new Promise((_, reject) => {
      if (++this.#refusals > stepsMax) return;
      this.#shared.clock.defer(() => {
        this.#tries.interrupt(error);
        reject(error);
      });
    });
  }
}
