/** Lets taskctl wait for a server that is starting or slow, for example directly after `systemctl start taskd`. */
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { isInterruption } from '../../net/rpc/interruptions.js';
import type { Clock } from '../../runtime/clock.js';
import { NetError } from '../../runtime/net.js';
import { elapse } from '../../runtime/waiting.js';

const waitMsMax = 15_000;
const pauseMs = 200;

/**
 * Makes a request, and retries it while the server is starting, and after a timeout or a lost connection before it was
 * sent. With `isRepeatable`, also after it was sent. Rejects with the error of the last attempt.
 */
export type Patience = <T>(ask: () => Promise<T>, isRepeatable?: boolean) => Promise<T>;

export const noPatience: Patience = (ask) => ask();

/**
 * Creates a `Patience`. All requests made through it share one deadline: 15 s after the first retryable failure of any
 * of them. `note` is called only at that first failure, with a message for the user.
 */
export function newPatience(clock: Clock, note: (text: string) => void): Patience {
  let endMs: number | undefined;
  return async (ask, isRepeatable = false) => {
    for (;;) {
      try {
        return await ask();
      } catch (error) {
        const isSafe = isRepeatable || isTaskdError(error, ErrorCode.NOT_SENT);
        const reason = whyNotYet(error) ?? (isSafe && isInterruption(error) ? (error as Error).message : undefined);
        const nowMs = clock.monotonicMs();
        if (reason === undefined || nowMs >= (endMs ?? Number.POSITIVE_INFINITY)) throw error;
        if (endMs === undefined) {
          endMs = nowMs + waitMsMax;
          note(`no server is ready (${reason}): trying again for ${waitMsMax / 1_000} s`);
        }
        await elapse(clock, pauseMs);
      }
    }
  };
}

/**
 * Returns the error message if `error` suggests that the server is still starting: ECONNREFUSED, ECONNRESET or
 * NOT_READY. Returns undefined otherwise.
 */
function whyNotYet(error: unknown): string | undefined {
  if (!isTaskdError(error, ErrorCode.NOT_SENT, ErrorCode.NOT_READY)) return undefined;
  for (let cause: unknown = error; cause instanceof Error; cause = cause.cause) {
    const isClosed = cause instanceof NetError && (cause.code === 'ECONNREFUSED' || cause.code === 'ECONNRESET');
    if (isClosed || isTaskdError(cause, ErrorCode.NOT_READY)) return cause.message;
  }
  return undefined;
}
