import { ErrorCode, invalid, TaskdError } from '../../base/errors.js';
import { shown } from '../../base/options.js';
import { type Duration, durationInMs } from '../../base/time-options.js';
import { thrownLine, wrongReturn } from '../../base/user-code.js';
import type { AttemptInfo } from '../worker-events.js';

/**
 * A retry rule's result: the delay until the next attempt in milliseconds, false for no retry, or undefined to follow
 * the run's retry settings.
 */
export type RetryDecision = Duration | false | undefined;

/**
 * Decides whether and when to retry an attempt that has failed or timed out. After a timeout, `error` is an
 * `AttemptStopped`. The rule isn't called for `NonRetryable`, `Throttled`, or a `RetryAfter` that names a time. A run
 * never gets more attempts than its `retry.attemptsMax` setting allows, whatever the rule returns.
 *
 * Nor is the rule called for an attempt that was cancelled or lost, or that timed out while it blocked its worker.
 * taskd adds no jitter to the delay that it returns. If it throws or returns an invalid value, the run's own delays
 * apply, and the worker emits `error`.
 *
 * If the processor runs in its own thread or process, `error` is a copy of the thrown error. `instanceof` then works
 * only for built-in errors and the task's `classes`.
 */
export type RetryRule = (error: Error, run: AttemptInfo) => RetryDecision;

export function checkRetryRuleOption(given: unknown): void {
  if (given === undefined || typeof given === 'function') return;
  throw invalid(`retryRule is ${shown(given)}: give a function, (error, run) => delayMs`);
}

/** Calls the rule. Throws INVALID if the rule throws, or returns something that is not a decision. */
export function decideRetry(rule: RetryRule, error: Error, run: AttemptInfo): number | false | undefined {
  let decision: unknown;
  try {
    decision = rule(error, run);
  } catch (cause) {
    const message = `the retry rule threw ${thrownLine(cause)}; it must handle any error`;
    throw new TaskdError(ErrorCode.INVALID, message, { cause });
  }
  decision = durationInMs(decision, 'the delay of the retry rule');
  if (decision === undefined || decision === false) return decision;
  if (typeof decision === 'number' && Number.isFinite(decision) && decision >= 0) return Math.round(decision);
  const remedy = "return a delay in milliseconds, false for no retry, or undefined for the run's own delays";
  throw invalid(`the retry rule returned ${wrongReturn(decision)}: ${remedy}`);
}
