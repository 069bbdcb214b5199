import type { z } from 'zod';
import { ErrorCode, isTaskdError, Retry } from '../../base/errors.js';
import { IncompleteError } from '../../client/jobs/incomplete-error.js';
import { InputError } from '../../text/input-error.js';
import { typeError } from '../../text/type-errors.js';

/** A refused request. `code` is the name of an `ErrorCode`. */
export class HttpProblem extends Error {
  readonly status: number;
  readonly code: string;
  /** Additional headers of the answer. With the statuses 429 and 503, they always include `Retry-After`. */
  readonly headers: Readonly<Record<string, string>>;
  /** Further fields of the answer's `error`. */
  details: object = {};

  constructor(status: number, code: string, message: string, headers: Readonly<Record<string, string>> = {}) {
    super(message);
    this.status = status;
    this.code = code;
    this.headers = status === 429 || status === 503 ? { 'retry-after': '1', ...headers } : headers;
  }
}

/** The flow has rejected an ask. */
export class RejectionProblem extends HttpProblem {
  constructor(message: string, runId: string, errorFields: object) {
    super(422, 'REJECTED', message);
    this.details = { runId, errorFields };
  }
}

/** An erasure or a bulk action has left runs. `counts` has what the request has done. */
export class IncompleteProblem extends HttpProblem {
  constructor({ problem, left }: IncompleteError, counts: object = {}) {
    super(409, 'CONFLICT', problem);
    this.details = { left, ...counts };
  }
}

export function draining(): HttpProblem {
  return new HttpProblem(503, 'DRAINING', 'this server is shutting down: use another one, or try again');
}

const statuses: Readonly<Partial<Record<ErrorCode, number>>> = {
  [ErrorCode.INVALID]: 400,
  [ErrorCode.MALFORMED]: 400,
  [ErrorCode.UNAUTHENTICATED]: 401,
  [ErrorCode.FORBIDDEN]: 403,
  [ErrorCode.NOT_FOUND]: 404,
  [ErrorCode.ALREADY_EXISTS]: 409,
  [ErrorCode.CONFLICT]: 409,
  [ErrorCode.TOO_LARGE]: 413,
  [ErrorCode.BUSY]: 429,
  [ErrorCode.QUOTA]: 429,
  [ErrorCode.DEADLINE]: 504,
  [ErrorCode.OUTCOME_UNKNOWN]: 504,
  [ErrorCode.INTERNAL]: 500,
};

/** Converts any error to an HTTP error response. Server-side failures map to a 5xx status. */
export function problemOf(error: unknown): HttpProblem {
  if (error instanceof HttpProblem) return error;
  if (error instanceof IncompleteError) return new IncompleteProblem(error);
  if (error instanceof InputError) return new HttpProblem(400, 'INVALID', error.message);
  if (!isTaskdError(error)) return new HttpProblem(500, 'INTERNAL', 'a bug in taskd: see the server log');
  const retryAfter = String(Math.max(1, Math.ceil(error.retryAfterMs / 1_000)));
  const headers = error.retry === Retry.NEVER ? {} : { 'retry-after': retryAfter };
  return new HttpProblem(statuses[error.code] ?? 503, error.codeName, error.message, headers);
}

export interface Refused {
  readonly error: { readonly code: string; readonly message: string };
}

/** The outcome of an item that has failed, in a request whose other items go on. Rethrows a bug. */
export function refusedItem(error: unknown): Refused {
  if (!isTaskdError(error) && !(error instanceof HttpProblem)) throw error;
  const { code, message } = problemOf(error);
  return { error: { code, message } };
}

/** Checks `value` with `schema`. Throws an `HttpProblem` that lists all invalid fields. */
export function checked<T>(schema: z.ZodType<T>, value: unknown, what: string): T {
  const result = schema.safeParse(value, { reportInput: true, error: typeError });
  if (result.success) return result.data;
  throw new HttpProblem(400, 'INVALID', `${what} is invalid: ${result.error.issues.map(textOf).join('; ')}`);
}

function textOf(issue: z.core.$ZodIssue): string {
  const field = issue.path.join('.');
  if (issue.code === 'unrecognized_keys') return `there is no field ${issue.keys.join(' or ')}`;
  if (issue.code === 'invalid_type' && issue.input === undefined && field !== '') return `${field} is missing`;
  return field === '' ? issue.message : `${field}: ${issue.message}`;
}
