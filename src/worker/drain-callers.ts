/**
 * Finds the processors that await a drain without having called `drain` themselves. There are two ways:
 * - If promises lead from the drain to the processor, an async stack trace shows it: see `ForkedPromise`.
 * - If a callback is in between, nothing shows who awaits the drain, but the async context shows whose timer or callback
 *   began it. That context slows down all promises of the process, so only processors that mention a drain get one.
 */

import { callingHandler } from '../base/handler-calls.js';
import { withOrigin } from '../runtime/node/async-origin.js';

/**
 * Gives each `then` and `await` a promise of its own, from `fork`. A stack trace ends at a promise that has several
 * listeners. And a processor that shares a drain with a signal handler must be able to go on alone.
 */
export class ForkedPromise extends Promise<void> {
  readonly #fork: () => Promise<void>;

  static override get [Symbol.species](): PromiseConstructor {
    return Promise;
  }

  constructor(shared: Promise<void>, fork: () => Promise<void>) {
    super((resolve) => resolve(shared));
    this.#fork = fork;
  }

  // biome-ignore lint/suspicious/noThenProperty: this is a promise
  override then<A = void, B = never>(
    // biome-ignore lint/suspicious/noConfusingVoidType: as in `Promise<void>`
    fulfilled?: ((value: void) => A | PromiseLike<A>) | null,
    rejected?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    return Promise.race([super.then(), this.#fork()]).then(fulfilled, rejected);
  }
}

type Run = (args: never, context: never) => unknown;

/** Doesn't match the event `'drain'` of streams. */
const mention = /drain(?!['"`])/i;

/** `processor` was made from `given`. If that code mentions a drain, `asyncOrigin` returns the attempt in it. */
export function tracedIfDraining<P extends Run | { readonly run: Run }>(given: unknown, processor: P): P {
  const code = typeof given === 'function' ? given : (given as { run?: unknown }).run;
  if (typeof code !== 'function' || !mention.test(Function.prototype.toString.call(code))) return processor;
  if (typeof processor === 'function') return traced(processor) as P;
  return { ...processor, bytes: true, run: traced(processor.run.bind(processor)) };
}

function traced(run: Run): Run {
  return (args, context) => withOrigin(callingHandler(), () => run(args, context));
}
