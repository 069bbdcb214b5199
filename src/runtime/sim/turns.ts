import { setImmediate } from '../node/real-timers.js';

const batchSize = 32;

/**
 * Returns a function that resolves after all pending promise continuations have run. Only one call may wait at a time.
 *
 * Node.js runs the continuations after each immediate, but polls for I/O only after all immediates that were scheduled
 * together. A poll costs more than most simulated events, so this schedules a batch ahead.
 */
export function batchedTurns(): () => Promise<void> {
  let scheduled = 0;
  let waiting: () => void;
  const turn = (): void => {
    scheduled--;
    waiting();
  };
  const wait = (resolve: () => void): void => {
    waiting = resolve;
    if (scheduled === 0) for (; scheduled < batchSize; scheduled++) setImmediate(turn);
  };
  return () => new Promise(wait);
}
