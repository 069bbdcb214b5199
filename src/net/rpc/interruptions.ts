/** An *interruption* is a timeout or a lost connection. Unlike a refusal, it says nothing about the next try. */
import { ErrorCode, isTaskdError } from '../../base/errors.js';
import { causeChain } from '../../base/logged-error.js';
import type { Clock } from '../../runtime/clock.js';
import { NetError, type NetErrorCode } from '../../runtime/net.js';
import { elapse, failAfter } from '../../runtime/waiting.js';
import { HelloTimeout } from './connection.js';

const pauseMs = 100;

const causesOf = (error: unknown): unknown[] => (isTaskdError(error, ErrorCode.NOT_SENT) ? causeChain(error) : [error]);
const isNetError = (error: unknown, code: NetErrorCode): boolean => error instanceof NetError && error.code === code;

/** True if a server has accepted the connection, but has not answered in time. */
export function isSlowAnswer(error: unknown): boolean {
  return causesOf(error).some((each) => each instanceof HelloTimeout || isTaskdError(each, ErrorCode.DEADLINE));
}

export function isInterruption(error: unknown): boolean {
  const isLost = (each: unknown): boolean =>
    isTaskdError(each, ErrorCode.CONNECTION_LOST) || isNetError(each, 'ECONNRESET') || isNetError(each, 'ETIMEDOUT');
  return isSlowAnswer(error) || causesOf(error).some(isLost);
}

/**
 * Repeats `read` after interruptions, for up to `limitMs`, and then rejects with the last one. The first try is not cut
 * short, because a long list may need more time.
 */
export async function throughInterruptions<T>(
  clock: Clock,
  limitMs: number,
  read: () => Promise<T>,
  signal?: AbortSignal,
): Promise<T> {
  const endMs = clock.monotonicMs() + limitMs;
  for (let reading = read(); ;) {
    try {
      return await reading;
    } catch (error) {
      if (!isInterruption(error) || clock.monotonicMs() + pauseMs >= endMs) throw error;
      await elapse(clock, pauseMs, signal);
      reading = failAfter(clock, endMs - clock.monotonicMs(), read(), () => error as Error);
    }
  }
}
