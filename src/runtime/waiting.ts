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

/** Waits for `work`. If it is still pending at the monotonic time `untilMs`, resolves without it. */
export function within(clock: Clock, untilMs: number, work: Promise<unknown>): Promise<void> {
  return new Promise((resolve, reject) => {
    const timer = clock.timer(Math.max(0, untilMs - clock.monotonicMs()), resolve);
    work.then(() => resolve(), reject).finally(() => timer.cancel());
  });
}
