/**
 * Tells whether users' code has noticed the abort of its signal. If it has and then returns, it may have left work undone.
 *
 * The signal is a plain `AbortSignal`, and nothing is added to it before the abort. From then on, it is noticed by a
 * read of `aborted` or `reason`, or by `throwIfAborted()`, also in a listener or in a function that was given the signal.
 *
 * A signal from `AbortSignal.any` counts like its source, and so does making one after the abort. No public interface
 * leads to such signals, so this uses two private fields of Node.js. In an engine without them, those signals don't count.
 */

const noticed = new WeakSet<AbortSignal>();
const reasons = new WeakMap<AbortSignal, Error>();

/**
 * Like `controller.abort(reason)`, and begins to watch the signal. Does nothing if that is already aborted. `onNoticed`
 * is called in the async context of each read.
 */
export function abortAndWatch(controller: AbortController, reason: Error, onNoticed?: () => void): void {
  const { signal } = controller;
  if (peekReason(signal) !== undefined) return;
  const notice = <V>(value: V): V => {
    noticed.add(signal);
    onNoticed?.();
    return value;
  };
  const dispatchEnds = [signal, ...followersOf(signal)].map((each) => watch(each, reason, notice));
  controller.abort(reason);
  for (const end of dispatchEnds) end();
}

function privateField(signal: AbortSignal, name: string): symbol | undefined {
  return Object.getOwnPropertySymbols(signal).find(({ description }) => description === name);
}

/** The signals from `AbortSignal.any` that the abort of this one will abort, also through others. */
function followersOf(signal: AbortSignal): AbortSignal[] {
  const field = privateField(signal, 'kDependantSignals');
  const references: Iterable<WeakRef<AbortSignal>> = (field && Reflect.get(signal, field)) ?? [];
  return [...references].flatMap((each) => each.deref() ?? []).filter((each) => peekReason(each) === undefined);
}

/** Call this just before the signal is aborted, and its result when the listeners have been called. */
function watch(signal: AbortSignal, reason: Error, notice: <V>(value: V) => V): () => void {
  // `fetch` leaves its listener on a signal after the response, until a garbage collection. That listener removes
  // itself and then reads `reason`. So during the dispatch, the read of `reason` that follows a removal doesn't count.
  let followsRemoval = false;
  const { removeEventListener } = signal;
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
  return () => {
    Reflect.deleteProperty(signal, 'removeEventListener');
    followsRemoval = false;
    reasons.set(signal, reason);
    // `AbortSignal.any` reads the reason of an aborted source from this field.
    const field = privateField(signal, 'kReason');
    if (field) Object.defineProperty(signal, field, { get: () => notice(reason) });
  };
}

/** True if `abortAndWatch` has aborted the signal, and code has noticed that. */
export function wasNoticed(signal: AbortSignal | undefined): boolean {
  return signal !== undefined && noticed.has(signal);
}

/** The signal's reason, or undefined if it isn't aborted. For taskd's own reads: this one doesn't count. */
export function peekReason(signal: AbortSignal | undefined): unknown {
  return signal && (reasons.get(signal) ?? Reflect.get(Object.getPrototypeOf(signal), 'reason', signal));
}
