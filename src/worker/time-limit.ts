import { ErrorCode, TaskdError } from '../base/errors.js';
import type { Clock, Timer } from '../runtime/clock.js';

/** Waits for `work`. Rejects with DEADLINE if that takes over `limitMs`. `what` names the work in the error message. */
export async function timeLimit<T>(clock: Clock, limitMs: number, what: string, work: T | Promise<T>): Promise<T> {
  let timer: Timer | undefined;
  const late = new Promise<never>((_, reject) => {
    const message = `${what} did not end within ${limitMs} ms`;
    timer = clock.timer(limitMs, () => reject(new TaskdError(ErrorCode.DEADLINE, message)));
  });
  try {
    return await Promise.race([work, late]);
  } finally {
    timer?.cancel();
  }
}
