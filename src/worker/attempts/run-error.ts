import { shareClass, shareErrorClass } from '../../base/package-copies.js';
import { retryErrorKey } from '../../base/thrown.js';
import { type Duration, durationInMs } from '../../base/time-options.js';
import { retryDelayMsMax } from '../../model/job-definition.js';
import { retryAfterMs } from '../../runtime/node/retry-after.js';

/**
 * Throw this in a processor if another attempt would fail too. The run becomes a dead letter without further attempts.
 */
export class NonRetryable extends Error {
  override readonly name = 'NonRetryable';
}
shareErrorClass('NonRetryable', NonRetryable);

/**
 * Throw this in a processor to set the delay until the next attempt; a delay above 7 days becomes 7 days. The attempt
 * counts towards `retry.attemptsMax`, but uses no entry of `retry.delaysMs`.
 *
 * `delay` is milliseconds, a duration, or the text of a `Retry-After` header: seconds or a date. If the header is
 * missing, invalid, 0 or in the past, the run waits as after any other error.
 */
export class RetryAfter extends Error {
  override readonly name = 'RetryAfter';
  /** How long the run waits before its next attempt. NaN if the header has named no time. */
  readonly delayMs: number;

  constructor(
    delay: Duration | string | null | undefined,
    message = 'the service asks to try again later',
    options?: { readonly cause?: unknown },
  ) {
    super(message, options);
    this.delayMs = delayMsOf(delay);
  }
}
shareErrorClass('RetryAfter', RetryAfter);

/**
 * Throw this in a processor or a step if a service says "not now". It uses no attempt, and no try of the step. For
 * `delay`, no worker starts this run, or one that uses the budget `name`. Without a name, that holds for the runs
 * with this run's key, or else with its processor. If the app has no such budget, the attempt fails.
 *
 * `delay` is milliseconds, a duration, or the text of a `Retry-After` header: seconds or a date. Above 7 days, it
 * becomes 7 days. A missing or invalid header, a past date, NaN, 0 or less becomes 5 s. The code around a step
 * doesn't get this error: the run leaves the worker, and calls the step's function again later. An error that has a
 * `Throttled` as its `cause` counts too.
 */
export class Throttled extends Error {
  override readonly name = 'Throttled';
  /** How long the service wants no calls. NaN if the header has named no time. */
  readonly delayMs: number;
  /** The `name` given to the constructor: the budget whose runs are held back. */
  readonly budget: string | undefined;

  constructor(delay: Duration | string | null | undefined, name?: string) {
    super('the service takes no calls now');
    this.delayMs = delayMsOf(delay);
    this.budget = name;
  }
}
shareErrorClass('Throttled', Throttled);

function delayMsOf(delay: Duration | string | null | undefined): number {
  if (delay != null && typeof delay !== 'string') return durationInMs(delay, 'the delay');
  return retryAfterMs(delay, retryDelayMsMax) ?? Number.NaN;
}

/** The throttle that a `Throttled` has caused. */
export interface Throttle {
  /** How long the affected runs are held back. */
  readonly delayMs: number;
  /** Undefined if the throttle is for the run's key or processor. */
  readonly budget: string | undefined;
}

Object.defineProperty(Throttled.prototype, retryErrorKey, { value: 'Throttled' });
Object.defineProperty(NonRetryable.prototype, retryErrorKey, { value: 'NonRetryable' });
Object.defineProperty(RetryAfter.prototype, retryErrorKey, { value: 'RetryAfter' });

/**
 * What `next` rejects with in a `Middleware` when a run with steps leaves the worker to wait or to restart. It is not a
 * failure: it lets the middleware release what it holds.
 */
export class Suspended extends Error {
  override readonly name = 'Suspended';

  constructor() {
    super('the run has left the worker between two steps, and resumes later');
  }
}
shareClass('Suspended', Suspended);

/** The `reason` of an aborted `context.signal`. */
export class AttemptStopped extends Error {
  override readonly name = 'AttemptStopped';
  /** Says whether the run was cancelled, the attempt timed out, the lease was lost, or the worker stops. */
  readonly stopCause: StopCause;

  constructor(cause: StopCause, reason: string = reasons[cause]) {
    super(reason);
    this.stopCause = cause;
  }
}
shareClass('AttemptStopped', AttemptStopped);

/**
 * Why an attempt was stopped: a client cancelled the run, the attempt timed out, the worker lost its lease, or the
 * worker is stopping.
 */
export type StopCause = 'cancelled' | 'timed-out' | 'lease-lost' | 'worker-stops';

const reasons: Readonly<Record<StopCause, string>> = {
  cancelled: 'the run was cancelled',
  'timed-out': "the attempt's time is over",
  'lease-lost': 'the lease of this attempt was lost; another attempt may run',
  'worker-stops': 'the worker is stopping',
};

/** The error of a processor that has returned after it had noticed `stopped`. @internal */
export function returnedEarly({ stopCause, message }: AttemptStopped): AttemptStopped {
  const problem = 'The processor returned after it had seen its aborted signal, so its work counts as unfinished';
  const remedy =
    stopCause === 'timed-out'
      ? 'raise timeoutMs, or split the work'
      : 'if the work is done, return without reading the signal';
  return new AttemptStopped(stopCause, `${message}. ${problem}: ${remedy}`);
}

/** Maximum length of an error's message and stack in a report, in characters. */
export const errorTextMax = 4_096;
