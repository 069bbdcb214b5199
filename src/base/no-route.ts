/**
 * Tells a server that is down from one to which this client has *no route*: the name servers say that it runs, but no
 * address that the client knows leads to it. Waiting helps only with the first. `discovery/cluster-dialer.ts` decides.
 */
import { ErrorCode, isTaskdError, Retry, TaskdError } from './errors.js';

const hint = 'no-route';

/** `isCertain`: the server has been unreachable for longer than the name servers need to detect a failure. */
export function noRoute(message: string, isCertain: boolean): TaskdError {
  return new TaskdError(ErrorCode.NOT_SENT, message, { hint, retry: isCertain ? Retry.NEVER : Retry.OTHER });
}

/** For callers that try only once. */
export function mayLackRoute(error: unknown): boolean {
  return isTaskdError(error, ErrorCode.NOT_SENT) && error.hint === hint;
}

/** True if a call that needs this server should fail now, and not at its deadline. */
export function lacksRoute(error: unknown): boolean {
  return mayLackRoute(error) && (error as TaskdError).retry === Retry.NEVER;
}
