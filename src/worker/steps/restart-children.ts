/** Lets `restart` wait for the children that the code has not cancelled. */
import { wasUnhandled } from '../../runtime/node/unhandled.js';
import { AttemptStopped } from '../attempts/run-error.js';
import type { Ask, Shared } from './ask.js';
import { StepPromise } from './step-promise.js';

interface RestartingAsks {
  whenLoaded(then: () => void): void;
  review(ask: Ask): void;
}

export class RestartChildren {
  readonly #shared: Shared;
  readonly #asks: RestartingAsks;
  /** All calls of the execution. */
  readonly calls: Ask[] = [];

  constructor(shared: Shared, asks: RestartingAsks) {
    this.#shared = shared;
    this.#asks = asks;
  }

  /** Resolves when all calls have ended, also those that begin meanwhile. Rejects with the first failure that no code has caught. */
  async ended(): Promise<void> {
    const { core, clock } = this.#shared;
    const nextTurn = (): Promise<void> => new Promise((resolve) => clock.defer(resolve));
    for (let seen = 0; seen < this.calls.length; await nextTurn()) {
      // Only the journal tells whether the flow has old rules.
      if (!core.isLoaded) await new Promise<void>((resolve) => this.#asks.whenLoaded(resolve));
      if (core.hasOldRules) return;
      const calls = this.calls.slice(seen, (seen = this.calls.length));
      await Promise.all(calls.map((call) => this.#endOf(call)));
    }
  }

  #endOf(call: Ask): Promise<void> | undefined {
    if (call.cancelling !== undefined) return undefined;
    call.holdsRestart = true;
    this.#asks.review(call);
    return new Promise((resolve, reject) =>
      StepPromise.observe(call.promise, resolve, (error) => {
        const isHandled = (): boolean =>
          call.cancelling !== undefined || (StepPromise.wasCaught(call.promise) && !wasUnhandled(error));
        // The error may be on its way to a combinator, or through the code's async functions.
        this.#shared.clock.defer(() => (error instanceof AttemptStopped || !isHandled() ? reject(error) : resolve()));
      }),
    );
  }
}
