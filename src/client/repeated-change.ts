/**
 * Creating or deleting a topic is not idempotent. If the broker failed during the first attempt, the change may be
 * stored already, and the second attempt would fail because of it.
 */
import { ErrorCode, isTaskdError } from '../base/errors.js';
import type { Caller } from '../rpc/caller.js';
import { createTopic, deleteTopic, type Method } from '../wire/methods.js';

/** Repeats a call whose earlier attempt has an unknown outcome. */
export async function repeatCall<Q, A, QIn, AIn>(
  caller: Caller,
  method: Method<Q, A, QIn, AIn>,
  request: QIn,
  deadlineMs: number,
): Promise<A> {
  const again = method.id === createTopic.id ? { ...request, ifAbsent: true } : request;
  try {
    return (await caller.call(method, again, { deadlineMs })).message;
  } catch (error) {
    if (method.id === deleteTopic.id && isTaskdError(error, ErrorCode.NOT_FOUND)) return {} as A;
    throw error;
  }
}
