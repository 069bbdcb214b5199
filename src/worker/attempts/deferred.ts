/** The functions that a processor has passed to `context.defer`. */

import { invalid } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { thrownMessage } from '../../base/thrown.js';
import type { Clock } from '../../runtime/clock.js';
import { orAfter } from '../../runtime/waiting.js';
import { isAwaitedBy } from '../steps/step-function.js';

/** How long one function may delay the next, and the attempt's report. */
const deferredMsMax = 10_000;

export class Deferred {
  readonly #clock: Clock;
  readonly #warn: (text: string) => void;
  readonly #functions: (() => unknown)[] = [];
  #done: Promise<void> = Promise.resolve();

  constructor(clock: Clock, warn: (text: string) => void) {
    this.#clock = clock;
    this.#warn = warn;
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
    const called = taskdDeferredFunction(fn).catch((error: unknown) =>
      this.#warn(`a function given to defer has failed: ${thrownMessage(error)}`),
    );
    return orAfter(this.#clock, deferredMsMax, called, () =>
      this.#warn(`a function given to defer has not ended within ${deferredMsMax} ms: put slow work into a step`),
    );
  }
}

async function taskdDeferredFunction(fn: () => unknown): Promise<void> {
  await fn();
}

export function isInDeferredFunction(): boolean {
  return isAwaitedBy(taskdDeferredFunction);
}
