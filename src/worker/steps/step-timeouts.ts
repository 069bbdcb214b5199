/** Implements the `timeoutMs` of steps. */
import type { Timer } from '../../runtime/clock.js';
import type { Ask, Shared } from './ask.js';
import type { StepTry } from './output-origin.js';

export class StepTimeouts {
  readonly #clock: Shared['clock'];
  readonly #timers = new Map<StepTry, Timer>();

  constructor({ attempt, clock }: Shared) {
    this.#clock = clock;
    // A step that hangs must not keep the process alive after its attempt.
    attempt.defer(() => {
      for (const timer of this.#timers.values()) timer.cancel();
    });
  }

  /** Returns `call` such that it rejects after `timeoutMs`, and aborts the try's signal. Call `ended` once it has settled. */
  limited(ask: Ask, begun: StepTry, timeoutMs: number, call: () => Promise<unknown>): () => Promise<unknown> {
    return () =>
      new Promise((resolve, reject) => {
        const timeOut = (): void => {
          const message = `step "${ask.name}" has not ended within its timeoutMs of ${timeoutMs}`;
          begun.timeout = Object.assign(new Error(message), { name: 'TimeoutError' });
          reject(begun.timeout);
          ask.controller?.abort(begun.timeout);
        };
        this.#timers.set(begun, this.#clock.timer(timeoutMs, timeOut));
        call().then(resolve, reject);
      });
  }

  ended(begun: StepTry): void {
    this.#timers.get(begun)?.cancel();
    this.#timers.delete(begun);
  }
}
