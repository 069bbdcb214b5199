/**
 * UNAUTHENTICATED has two possible causes: a server has refused our token, or we could not verify the server's
 * certificate. This file tells them apart. A bad certificate says nothing about our token or about other servers. A
 * process that is already running therefore treats it as an outage of that one server.
 */
import { ErrorCode, isTaskdError, TaskdError } from './errors.js';

const hint = 'unverified-server';

/** Returns the error for a server whose certificate could not be verified. */
export function unverifiedServer(message: string, cause?: unknown): TaskdError {
  return new TaskdError(ErrorCode.UNAUTHENTICATED, message, { hint, cause });
}

export function isUnverifiedServer(error: unknown): boolean {
  return isTaskdError(error, ErrorCode.UNAUTHENTICATED) && error.hint === hint;
}

/** True if a server's certificate has expired or is not valid yet. The usual cause is a wrong clock. */
export function isOutsideValidity(error: unknown): boolean {
  const { code } = (isUnverifiedServer(error) ? ((error as TaskdError).cause ?? {}) : {}) as { code?: string };
  return code === 'CERT_HAS_EXPIRED' || code === 'CERT_NOT_YET_VALID';
}

/** True if a server has refused our token, because the token is invalid or doesn't grant a required right. */
export function isTokenRefused(error: unknown): boolean {
  return isTaskdError(error, ErrorCode.UNAUTHENTICATED, ErrorCode.FORBIDDEN) && !isUnverifiedServer(error);
}
