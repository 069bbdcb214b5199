/** The result of `runProcessor`. */
import type { RunStep } from '../../model/steps.js';
import type { Throttle } from '../attempts/run-error.js';
import type { TestPayment } from './test-payments.js';

/** What a run has done with its mailbox. A field is absent if there is nothing to show. */
export interface MailboxOutcome {
  /** The latest value of `setStatus`. */
  readonly status?: unknown;
  /**
   * The replies in their order. `signal` is an index in the option `signals`, and `name` is that signal's name. The signals
   * that `drive` sends get the next indexes. After `reject`, `error` is a copy of the error, and `value` is undefined.
   */
  readonly replies?: readonly {
    readonly signal: number;
    readonly name: string;
    readonly value: unknown;
    readonly error?: Error;
  }[];
  /** How many signals had been sent when the run ended, and were not read. */
  readonly unreadSignals?: number;
  /** How many signals were set aside, because the task's schema has refused their values. */
  readonly refusedSignals?: number;
  /** How often the run has restarted. `steps` has only the steps since then. */
  readonly restarts?: number;
}

/**
 * How the attempt ended. `error` is what the processor threw. `steps` is absent if it has stored none. Their times are
 * virtual. `payments` is absent if no step or batch has paid, and `used` was not called.
 */
export type AttemptOutcome<R> = MailboxOutcome & {
  readonly steps?: readonly RunStep[];
  readonly payments?: readonly TestPayment[];
  /**
   * Set if a run with an `undo` has ended for good without success, or if the `catch` of a cancelled run has failed for
   * good. If an undo has failed, or work without a result is left, `error` names the steps, and its `cause` is the run's own.
   */
  readonly isUndoIncomplete?: boolean;
  /** The number of the last attempt. Set only with `retries` or `drive`. */
  readonly attempt?: number;
} & (
    | { readonly outcome: 'succeeded'; readonly value: R }
    | {
        readonly outcome: 'failed';
        readonly error: unknown;
        /**
         * False if the error is a `NonRetryable`, or a `TaskdError` with the code INVALID. A real run would then become a
         * dead letter without further attempts.
         */
        readonly isRetryable: boolean;
        /**
         * The delay, if the processor threw `RetryAfter`. Otherwise undefined, and a real run would use the delay from
         * its retry policy.
         */
        readonly retryAfterMs: number | undefined;
      }
    /** The processor or one of its steps threw `Throttled`. A real run would wait, and use no attempt. */
    | ({ readonly outcome: 'throttled'; readonly error: unknown } & Throttle)
    | { readonly outcome: 'timed-out' | 'cancelled'; readonly error: unknown }
  );
