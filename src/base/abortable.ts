/** How the library's waiting calls and iterators are aborted. An abort rejects with the signal's reason. */
import { invalid } from './errors.js';
import { shown } from './options.js';

/** The option with which you can abort a call that waits or reads for a long time. */
export interface AbortOptions {
  /** Aborting this signal ends the call or the iteration at once. It then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** All callbacks of a signal share one listener, because Node.js warns of a leak if a signal has more than 10. */
class Callbacks extends Set<() => void> {
  readonly listener = (): void => {
    for (const callback of this) callback();
  };
}

const callbacksOf = new WeakMap<AbortSignal, Callbacks>();
const nothing = (): void => {};

/** Calls back when `signal` is aborted, unless it already is. Returns a function that removes the callback. @internal */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (signal === undefined) return nothing;
  const callbacks = callbacksOf.get(signal) ?? new Callbacks();
  callbacksOf.set(signal, callbacks);
  if (callbacks.size === 0) signal.addEventListener('abort', callbacks.listener);
  callbacks.add(callback);
  return () => {
    if (callbacks.delete(callback) && callbacks.size === 0) signal.removeEventListener('abort', callbacks.listener);
  };
}

/** Throws INVALID if `signal` is given but is no signal, and the signal's reason if it is aborted. @internal */
export function checkSignal(signal: AbortSignal | undefined): void {
  if (signal === undefined) return;
  // No `instanceof`: test environments such as jsdom have their own class.
  if (typeof signal?.addEventListener !== 'function' || typeof signal.aborted !== 'boolean') {
    throw invalid(`signal is ${shown(signal)}: give an AbortSignal, such as controller.signal`);
  }
  if (signal.aborted) throw signal.reason;
}

/**
 * Calls `work`, and rejects as soon as `signal` is aborted. `work` should pass the signal on to its long waits, so that
 * they end too.
 * @internal
 */
export function abortable<V>(signal: AbortSignal | undefined, work: () => Promise<V>): Promise<V> {
  if (signal === undefined) return work();
  return new Promise((resolve, reject) => {
    checkSignal(signal);
    const working = work();
    const forget = onAbort(signal, () => reject(signal.reason));
    working.finally(forget).then(resolve, reject);
    if (signal.aborted) reject(signal.reason);
  });
}

/**
 * Returns the generator from `open`, changed so that `options.signal` and `return()` end it at once. A plain generator
 * would queue `return()` behind a pending `next()`. The signal that `open` gets is aborted in both cases.
 *
 * After `return()`, a pending `next()` resolves as done. After an abort, it rejects; if there is none, the next one does.
 * @internal
 */
export function abortableIterator<V>(
  options: AbortOptions | undefined,
  open: (stop: AbortSignal) => AsyncGenerator<V, void, undefined>,
): AsyncGenerator<V, void, undefined> {
  type Step = IteratorResult<V, void>;
  const signal = options?.signal;
  const stop = new AbortController();
  const generator = open(stop.signal);
  const advance = generator.next.bind(generator);
  const finish = generator.return.bind(generator);
  const pending = new Set<(step: Step | Promise<Step>) => void>();
  const done: Step = { done: true, value: undefined };
  let forget: (() => void) | undefined;
  let isAbortUnreported = false;

  const end = (step: () => Step | Promise<Step>): Promise<unknown> => {
    forget?.();
    stop.abort();
    const finished = finish();
    finished.catch(nothing);
    const wasIdle = pending.size === 0;
    for (const settle of pending) settle(step());
    pending.clear();
    return wasIdle ? finished : Promise.resolve();
  };
  const aborted = (): void => {
    isAbortUnreported = pending.size === 0;
    void end(() => Promise.reject(signal!.reason));
  };

  generator.next = function next(): Promise<Step> {
    if (stop.signal.aborted) {
      const step = isAbortUnreported ? Promise.reject(signal!.reason) : Promise.resolve(done);
      isAbortUnreported = false;
      return step;
    }
    if (forget === undefined) {
      try {
        checkSignal(signal);
      } catch (error) {
        return end(() => done).then(() => Promise.reject(error));
      }
      forget = onAbort(signal, aborted);
    }
    const stepping = advance();
    return new Promise((resolve) => {
      pending.add(resolve);
      const settle = (step: Step): void => {
        if (step.done) forget!();
        if (pending.delete(resolve)) resolve(stepping);
      };
      stepping.then(settle, () => settle(done));
    });
  };
  generator.return = async (): Promise<Step> => {
    isAbortUnreported = false;
    await end(() => done);
    return done;
  };
  generator.throw = async (error: unknown): Promise<Step> => {
    await generator.return();
    throw error;
  };
  return generator;
}
