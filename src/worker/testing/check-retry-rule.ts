import { ErrorCode, TaskdError } from '../../base/errors.js';
import { checkOptions, type OptionNames } from '../../base/options.js';
import { thrownLine } from '../../base/user-code.js';
import { attemptsMax, retryDelayMsMax } from '../../model/job-definition.js';
import { copyOfError, errorFromCopy, errorOf } from '../attempts/error-copy.js';
import { decideRetry, type RetryDecision, type RetryRule } from '../attempts/retry-rule.js';
import { AttemptStopped } from '../attempts/run-error.js';

/** Adds to what `checkRetryRule` tests. */
export interface RetryRuleCases {
  /** Errors that your processors throw. They are tested in addition to some common errors. */
  readonly errors?: readonly unknown[];
}

const caseNames: OptionNames<RetryRuleCases> = { errors: true };

/**
 * Tests a retry rule with each error and each possible attempt number. Throws INVALID if the rule throws, returns an
 * invalid decision, or returns a delay above 7 days.
 *
 * If a processor runs in its own thread or process, the rule gets a copy of the error, not the original. This function
 * therefore also throws if the rule decides differently for an error and its copy. In this comparison, any two delays
 * count as the same decision.
 */
export function checkRetryRule(rule: RetryRule, cases: RetryRuleCases = {}): void {
  checkOptions(cases, 'checkRetryRule', caseNames);
  const common = [
    new Error(),
    new TypeError('fetch failed', { cause: Object.assign(new Error('refused'), { code: 'ECONNREFUSED' }) }),
    new AttemptStopped('timed-out'),
    'a string',
    undefined,
  ];
  for (const thrown of [...common, ...(cases.errors ?? [])]) {
    for (let attempt = 1; attempt <= attemptsMax; attempt++) {
      try {
        checkAttempt(rule, errorOf(thrown), attempt);
      } catch (cause) {
        const message = `${(cause as Error).message} (attempt ${attempt}, after ${thrownLine(thrown)})`;
        throw new TaskdError(ErrorCode.INVALID, message, { cause });
      }
    }
  }
}

function checkAttempt(rule: RetryRule, error: Error, attempt: number): void {
  const run = { id: '0:1', processor: 'checked', job: '', attempt, dueMs: 1_700_000_000_000, ranMs: 0 };
  const decision = decideRetry(rule, error, run);
  if (typeof decision === 'number' && decision > retryDelayMsMax) {
    throw new Error(`the retry rule returned ${decision} ms, which is more than 7 days: limit the delay`);
  }
  // The worker creates the error of a timeout itself, so the rule never gets a copy of it.
  if (error instanceof AttemptStopped) return;
  const forCopy = decideRetry(rule, errorFromCopy(copyOfError(error)), run);
  if (kindOf(forCopy) === kindOf(decision)) return;
  throw new Error(
    `the retry rule returned ${kindOf(decision)} for an error, but returned ${kindOf(forCopy)} for the same error from a thread or ` +
      "process: use the error's name, message, code or other simple fields, not its class",
  );
}

function kindOf(decision: RetryDecision): string {
  return typeof decision === 'number' ? 'a delay' : String(decision);
}
