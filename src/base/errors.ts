/**
 * All error codes. Their numbers are part of the wire format: only add new ones, and never reuse a number. Clients must
 * act on `code` and `retry`, never on the text of a message.
 */
export const ErrorCode = {
  INTERNAL: 1,
  MALFORMED: 2,
  UNSUPPORTED_VERSION: 3,
  UNKNOWN_METHOD: 4,
  TOO_LARGE: 5,
  BUSY: 6,
  DEADLINE: 7,
  CANCELLED: 8,
  DRAINING: 9,
  CONNECTION_LOST: 10,
  NOT_SENT: 11,
  WRONG_NODE: 12,
  UNAUTHENTICATED: 13,
  FORBIDDEN: 14,
  NOT_READY: 15,
  NOT_FOUND: 16,
  ALREADY_EXISTS: 17,
  INVALID: 18,
  CONFLICT: 19,
  QUOTA: 20,
  NOT_LEADER: 30,
  OUTCOME_UNKNOWN: 31,
  STORAGE_FULL: 32,
  STORAGE_FAILED: 33,
  OFFSET_OUT_OF_RANGE: 34,
  OUT_OF_ORDER_SEQUENCE: 35,
  UNKNOWN_PRODUCER: 36,
  PRODUCER_FENCED: 37,
  DATA_LOSS: 38,
  SEQUENCE_OVERLAP: 39,
  UNKNOWN_MEMBER: 40,
  MEMBER_FENCED: 41,
  NOT_OWNER: 50,
  SUPERSEDED: 51,
  DUPLICATE_ID: 52,
  DATA_REPLACED: 53,
} as const;
export type ErrorCode = (typeof ErrorCode)[keyof typeof ErrorCode];

/**
 * What a caller may do after an error. NEVER: don't retry. SAME: retry on the same node. OTHER: look up the responsible
 * node again and retry there. AFTER: retry after `retryAfterMs`.
 */
export const Retry = { NEVER: 1, SAME: 2, OTHER: 3, AFTER: 4 } as const;
export type Retry = (typeof Retry)[keyof typeof Retry];

const NAMES = new Map<number, string>(Object.entries(ErrorCode).map(([name, code]) => [code, name]));

/** The name of an error code. A number that this version doesn't know becomes `CODE_n`. */
export function errorCodeName(code: number): string {
  return NAMES.get(code) ?? `CODE_${code}`;
}

/** A range of lost records, from offset `from` up to but excluding `to`. @internal */
export interface LostRange {
  readonly from: number;
  readonly to: number;
  /** True if an operator has accepted the loss. */
  readonly isGivenUp: boolean;
}

export interface TaskdErrorOptions {
  /** Default `NEVER`. */
  readonly retry?: Retry;
  /** Only with `retry: AFTER`. */
  readonly retryAfterMs?: number;
  /** Machine-readable detail, for example the leader's address. */
  readonly hint?: string;
  /** Only with DATA_LOSS. @internal */
  readonly lost?: LostRange | undefined;
  readonly cause?: unknown;
}

/**
 * An error caused by input, the network, a disk or another process. Its message says what was wrong, which limit or
 * state caused the refusal, and what to do about it. To detect bugs in taskd itself, use `assert`.
 */
export class TaskdError extends Error {
  override readonly name = 'TaskdError';
  readonly code: ErrorCode;
  readonly retry: Retry;
  readonly retryAfterMs: number;
  readonly hint: string;
  /** The lost offsets. Only set with DATA_LOSS, and only if they are known. @internal */
  declare readonly lost?: LostRange;

  constructor(code: ErrorCode, message: string, options: TaskdErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.code = code;
    this.retry = options.retry ?? Retry.NEVER;
    this.retryAfterMs = options.retryAfterMs ?? 0;
    this.hint = options.hint ?? '';
    if (options.lost !== undefined) this.lost = options.lost;
  }

  get codeName(): string {
    return errorCodeName(this.code);
  }
}

/** Returns an INVALID error. @internal */
export function invalid(message: string): TaskdError {
  return new TaskdError(ErrorCode.INVALID, message);
}

/** True for a `TaskdError`. If `codes` are given, its code must be one of them. */
export function isTaskdError(error: unknown, ...codes: ErrorCode[]): error is TaskdError {
  return error instanceof TaskdError && (codes.length === 0 || codes.includes(error.code));
}

/**
 * True if a retry may succeed, perhaps later or on another node. The failed request may already have taken effect, so
 * use this only for requests that are safe to execute twice.
 */
export function mayRepeat(error: unknown): error is TaskdError {
  if (!isTaskdError(error)) return false;
  if (error.retry !== Retry.NEVER) return true;
  return isTaskdError(error, ErrorCode.NOT_SENT, ErrorCode.CONNECTION_LOST, ErrorCode.DEADLINE);
}

/**
 * Adds the error of the previous try, `earlier`, to the message of a DEADLINE error. The last try often times out only
 * because little time was left, so `earlier` is more informative. Returns `error` unchanged if it has another code, or
 * if `earlier` is missing or a DEADLINE error too.
 */
export function withEarlierCause(error: TaskdError, earlier: TaskdError | undefined): TaskdError {
  if (error.code !== ErrorCode.DEADLINE || earlier === undefined || earlier.code === ErrorCode.DEADLINE) return error;
  const { code, message, retry } = error;
  return new TaskdError(code, `${message}. The try before it failed: ${earlier.message}`, { retry, cause: earlier });
}

/** Throws if `condition` is false, which means a bug in taskd. Never use it on bytes from the network or the disk. */
export function assert(condition: boolean, what: string): asserts condition {
  if (!condition) throw new Error(`taskd bug: ${what}`);
}
