import { onAbort } from '../base/abortable.js';
import type { Clock } from './clock.js';

/** Resolves after `ms`. If `signal` is aborted, cancels the timer and rejects with the signal's reason. */
export function elapse(clock: Clock, ms: number, signal?: AbortSignal): Promise<void> {
  if (signal === undefined) return new Promise((resolve) => clock.timer(ms, resolve));
  if (signal.aborted) return Promise.reject(signal.reason);
  return new Promise((resolve, reject) => {
    const timer = clock.timer(ms, () => {
      forget();
      resolve();
    });
    const forget = onAbort(signal, () => {
      forget();
      timer.cancel();
      reject(signal.reason);
    });
  });
}

/** Settles like `work`. If that is still pending after `ms`, resolves with what `late` returns. The work goes on. */
export function orAfter<T, L>(clock: Clock, ms: number, work: Promise<T>, late: () => L | Promise<L>): Promise<T | L> {
  return new Promise((resolve, reject) => {
    const timer = clock.timer(Math.max(0, ms), () => resolve(late()));
    const cancel = (): void => timer.cancel();
    work.then(cancel, cancel);
    work.then(resolve, reject);
  });
}

/** Like `orAfter`, but rejects with the error that `late` returns. */
export function failAfter<T>(clock: Clock, ms: number, work: Promise<T>, late: () => Error): Promise<T> {
  return orAfter<T, never>(clock, ms, work, () => Promise.reject(late()));
}

/** Waits for `work`. If it is still pending at the monotonic time `untilMs`, resolves without it. */
export async function within(clock: Clock, untilMs: number, work: Promise<unknown>): Promise<void> {
  await orAfter(clock, untilMs - clock.monotonicMs(), work, () => {});
}

/** Resolves after `ms`, or when the function that `listen` gets is called. `listen` may return what stops listening. */
export async function wokenWithin(clock: Clock, ms: number, listen: (wake: () => void) => unknown): Promise<void> {
  let stop: unknown;
  await orAfter(clock, ms, new Promise<void>((wake) => (stop = listen(wake))), () => {});
  if (typeof stop === 'function') stop();
}
