/** The functions that a processor has passed to `context.defer`. */

import { invalid } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { thrownMessage } from '../../base/thrown.js';
import type { Clock } from '../../runtime/clock.js';
import { currentScope, type HandlerScope, inScope, type PartScope } from '../../runtime/node/scope.js';
import { orAfter } from '../../runtime/waiting.js';

/** How long one function may delay the next, and the attempt's report. */
const deferredMsMax = 10_000;

export class Deferred {
  readonly #clock: Clock;
  readonly #scope: PartScope;
  readonly #warn: (text: string) => void;
  readonly #functions: (() => unknown)[] = [];
  #done: Promise<void> = Promise.resolve();

  constructor(clock: Clock, outer: HandlerScope, warn: (text: string) => void) {
    this.#clock = clock;
    this.#scope = { outer };
    this.#warn = warn;
  }

  /** True in the code of the functions. */
  get isCalling(): boolean {
    return currentScope() === this.#scope;
  }

  add(fn: unknown): void {
    if (typeof fn !== 'function') throw invalid(`defer got ${shown(fn)}: give a function, defer(() => release())`);
    this.#functions.push(fn as () => unknown);
  }

  /** Calls the functions that were not called yet, the latest first. Never rejects. */
  run(): Promise<void> {
    this.#done = this.#done.then(async () => {
      while (this.#functions.length > 0) await this.#call(this.#functions.pop()!);
    });
    return this.#done;
  }

  #call(fn: () => unknown): Promise<void> {
    const called = inScope(this.#scope, async () => void (await fn())).catch((error: unknown) =>
      this.#warn(`a function given to defer has failed: ${thrownMessage(error)}`),
    );
    return orAfter(this.#clock, deferredMsMax, called, () =>
      this.#warn(`a function given to defer has not ended within ${deferredMsMax} ms: put slow work into a step`),
    );
  }
}
