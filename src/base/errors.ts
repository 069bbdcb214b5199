import { shareErrorClass } from './package-copies.js';

/**
 * All error codes. Their numbers are part of the wire format: only add new ones, and never reuse a number. Clients must
 * act on `code` and `retry`, never on the text of a message.
 */
export const ErrorCode = {
  /** A bug in taskd. The server's log has the cause, with the id in `hint`. */
  INTERNAL: 1,
  /** A message or a batch of records can't be decoded. */
  MALFORMED: 2,
  /** The two sides have no version of the protocol in common. */
  UNSUPPORTED_VERSION: 3,
  /** The server doesn't have this method, usually because it runs an older release. */
  UNKNOWN_METHOD: 4,
  /** A value or a request exceeds a size limit. */
  TOO_LARGE: 5,
  /** The server or the client is overloaded, or a rate is used up. Try again later. */
  BUSY: 6,
  /** The time limit has passed. */
  DEADLINE: 7,
  /** The caller has cancelled the call, or closed the client. */
  CANCELLED: 8,
  /** The server is stopping, and has not executed the request. */
  DRAINING: 9,
  /** The connection broke after the request was sent, so the request may have taken effect. */
  CONNECTION_LOST: 10,
  /** No server could be reached. The request had no effect. */
  NOT_SENT: 11,
  /** The server at this address is not the expected one, or lacks the role. */
  WRONG_NODE: 12,
  /** The token is missing or invalid, or the server's certificate can't be verified. */
  UNAUTHENTICATED: 13,
  /** The token doesn't allow the call. */
  FORBIDDEN: 14,
  /** A server is missing, still starting, or too old for the feature. Try again later. */
  NOT_READY: 15,
  /** There is no such app, job, run, topic or other object; or the run ended too long ago. */
  NOT_FOUND: 16,
  /** An object with this name exists already. */
  ALREADY_EXISTS: 17,
  /** An option or a value is invalid, such as a cron expression or a zone. */
  INVALID: 18,
  /** The state forbids it: for example, the job has another version, the run has ended, or runs would overlap. */
  CONFLICT: 19,
  /** A limit on the number or the total size of objects is reached. */
  QUOTA: 20,
  /** This broker is not the leader. */
  NOT_LEADER: 30,
  /** The write may or may not take effect. If you repeat it, it may take effect twice. */
  OUTCOME_UNKNOWN: 31,
  /** The broker's disk or a scheduler's memory is full. */
  STORAGE_FULL: 32,
  /** A write has failed, or a log is damaged. `taskctl topics describe` shows the reason. */
  STORAGE_FAILED: 33,
  /** The offset was deleted, or lies beyond the end of the partition. */
  OFFSET_OUT_OF_RANGE: 34,
  /** A producer's batch doesn't follow its last stored one. */
  OUT_OF_ORDER_SEQUENCE: 35,
  /** The broker doesn't know the producer's id. */
  UNKNOWN_PRODUCER: 36,
  /** The producer's id is already used with a higher epoch. */
  PRODUCER_FENCED: 37,
  /** The requested records are lost, because their log is damaged. */
  DATA_LOSS: 38,
  /** Between brokers: some of the forwarded delayed records are stored already. */
  SEQUENCE_OVERLAP: 39,
  /** The consumer was removed from its group. */
  UNKNOWN_MEMBER: 40,
  /** The partition belongs to another consumer, or another process has taken over this one's instance id. */
  MEMBER_FENCED: 41,
  /** This scheduler doesn't own the app's shard. */
  NOT_OWNER: 50,
  /** A newer session or registration has replaced this one. */
  SUPERSEDED: 51,
  /** Another process or registration uses the same id. */
  DUPLICATE_ID: 52,
  /** The run or change is lost, because the broker uses another data folder, or an older copy of its own. */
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

/** The optional fields of a new `TaskdError`. */
export interface TaskdErrorOptions {
  /** Whether and where the failed call may be repeated. Default: `NEVER`. */
  readonly retry?: Retry;
  /** Only with `retry: AFTER`. */
  readonly retryAfterMs?: number;
  /** Machine-readable detail, for example the leader's address. */
  readonly hint?: string;
  /** Only with DATA_LOSS. @internal */
  readonly lost?: LostRange | undefined;
  /** The error that led to this one. It becomes the standard property `cause`. */
  readonly cause?: unknown;
}

/**
 * An error caused by input, the network, a disk or another process. Its message says what was wrong, which limit or
 * state caused the refusal, and what to do about it. To detect bugs in taskd itself, use `assert`.
 */
export class TaskdError extends Error {
  override readonly name = 'TaskdError';
  /** What went wrong, as a value of `ErrorCode`. Decide by this, never by the message. */
  readonly code: ErrorCode;
  /** Whether and where the call may be repeated, as a value of `Retry`. */
  readonly retry: Retry;
  /** With `retry: AFTER`: how long to wait before you repeat the call. Otherwise 0. */
  readonly retryAfterMs: number;
  /** A detail for programs, such as the leader's address. Empty if there is none. */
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

  /** The name of `code`, such as 'NOT_FOUND'. A code that this release doesn't know gives `CODE_n`. */
  get codeName(): string {
    return errorCodeName(this.code);
  }
}
shareErrorClass('TaskdError', TaskdError);

/** Returns an INVALID error. @internal */
export function invalid(message: string): TaskdError {
  return new TaskdError(ErrorCode.INVALID, message);
}

export function busy(message: string, retryAfterMs: number): TaskdError {
  return new TaskdError(ErrorCode.BUSY, message, { retry: Retry.AFTER, retryAfterMs });
}

export function notReady(message: string, retryAfterMs: number): TaskdError {
  return new TaskdError(ErrorCode.NOT_READY, message, { retry: Retry.AFTER, retryAfterMs });
}

/** True for a `TaskdError`. If `codes` are given, its code must be one of them. */
export function isTaskdError(error: unknown, ...codes: ErrorCode[]): error is TaskdError {
  return error instanceof TaskdError && (codes.length === 0 || codes.includes(error.code));
}

/** Resolves with undefined if `work` rejects with NOT_FOUND. @internal */
export function unlessNotFound<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error: unknown) => (isTaskdError(error, ErrorCode.NOT_FOUND) ? undefined : Promise.reject(error)));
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

/** The `hint` of a refusal by a server that stands by for another one. The other server's error says more. @internal */
export const standbyHint = 'standby';

/** The `hint` of a DEADLINE error that a scheduler sends, because it knows why its answer will be late. @internal */
export const pausedHint = 'paused';

/** True for a DEADLINE error that names no cause of its own. @internal */
export const isBareTimeout = ({ code, hint }: TaskdError): boolean =>
  code === ErrorCode.DEADLINE && hint !== pausedHint;

/**
 * Adds the error of the previous try, `earlier`, to the message of a DEADLINE error. The last try often times out only
 * because little time was left, so `earlier` is more informative. Returns `error` unchanged unless it is a bare timeout,
 * and `earlier` is none.
 */
export function withEarlierCause(error: TaskdError, earlier: TaskdError | undefined): TaskdError {
  if (!isBareTimeout(error) || earlier === undefined || isBareTimeout(earlier)) return error;
  const { code, message, retry } = error;
  return new TaskdError(code, `${message}. The try before it failed: ${earlier.message}`, { retry, cause: earlier });
}

/** Throws if `condition` is false, which means a bug in taskd. Never use it on bytes from the network or the disk. */
export function assert(condition: boolean, what: string): asserts condition {
  if (!condition) throw new Error(`taskd bug: ${what}`);
}

/** The codes with which one shard may fail to answer while the others do. */
export const shardUnavailable: readonly ErrorCode[] = [
  ErrorCode.STORAGE_FAILED,
  ErrorCode.NOT_READY,
  ErrorCode.NOT_OWNER,
  ErrorCode.DEADLINE,
  ErrorCode.NOT_SENT,
  ErrorCode.CONNECTION_LOST,
];
