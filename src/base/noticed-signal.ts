/**
 * Tells whether users' code has noticed the abort of its signal. If it has and then returns, it may have left work undone.
 *
 * The signal is a plain `AbortSignal`, and nothing is added to it before the abort. From then on, it is noticed by a
 * read of `aborted` or `reason`, or by `throwIfAborted()`, also in a listener or in a function that was given the signal.
 * Node.js's own dispatch reads neither property, so a read of a signal from `AbortSignal.any` can't be seen here.
 */

const noticed = new WeakSet<AbortSignal>();

/**
 * Like `controller.abort(reason)`, and begins to watch the signal. Does nothing if that is already aborted. `onNoticed`
 * is called in the async context of each read.
 */
export function abortAndWatch(controller: AbortController, reason: Error, onNoticed?: () => void): void {
  const { signal } = controller;
  if (peekReason(signal) !== undefined) return;
  // `fetch` leaves its listener on a signal after the response, until a garbage collection. That listener removes
  // itself and then reads `reason`. So during the dispatch, the read of `reason` that follows a removal doesn't count.
  let followsRemoval = false;
  const { removeEventListener } = signal;
  const notice = <V>(value: V): V => {
    noticed.add(signal);
    onNoticed?.();
    return value;
  };
  const readReason = (): Error => {
    if (!followsRemoval) return notice(reason);
    followsRemoval = false;
    return reason;
  };
  const throwIfAborted = (): never => {
    throw notice(reason);
  };
  const remove: typeof removeEventListener = (...given: Parameters<typeof removeEventListener>) => {
    followsRemoval = true;
    removeEventListener.apply(signal, given);
  };
  Object.defineProperties(signal, {
    // Deno's `abort` reads this first, and does nothing if it is true.
    aborted: { configurable: true, get: () => peekReason(signal) !== undefined && notice(true) },
    reason: { configurable: true, get: readReason },
    throwIfAborted: { configurable: true, writable: true, value: throwIfAborted },
    removeEventListener: { configurable: true, writable: true, value: remove },
  });
  controller.abort(reason);
  Reflect.deleteProperty(signal, 'removeEventListener');
  followsRemoval = false;
}

/** True if `abortAndWatch` has aborted the signal, and code has noticed that. */
export function wasNoticed(signal: AbortSignal | undefined): boolean {
  return signal !== undefined && noticed.has(signal);
}

/** The signal's reason, or undefined if it isn't aborted. For taskd's own reads: this one doesn't count. */
export function peekReason(signal: AbortSignal | undefined): unknown {
  return signal && Reflect.get(Object.getPrototypeOf(signal), 'reason', signal);
}
