import { setImmediate } from './real-timers.js';

/** Resolves in a later turn of the event loop, after all pending promise continuations have run. */
export function nextTurn(): Promise<void> {
  return new Promise((resolve) => {
    setImmediate(resolve);
  });
}
