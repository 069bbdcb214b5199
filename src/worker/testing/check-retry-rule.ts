import { ErrorCode, TaskdError } from '../../base/errors.js';
import { checkOptions, type OptionNames } from '../../base/options.js';
import { thrownLine } from '../../base/user-code.js';
import { copiedError } from '../../model/copied-error.js';
import { attemptsMax, retryDelayMsMax } from '../../model/job-definition.js';
import { Classes, type ClassList } from '../../model/values/classes.js';
import { copyOfThrown, errorOf } from '../attempts/error-copy.js';
import { decideRetry, type RetryDecision, type RetryRule } from '../attempts/retry-rule.js';
import { AttemptStopped } from '../attempts/run-error.js';

/** Adds to what `checkRetryRule` tests. */
export interface RetryRuleCases {
  /** Errors that your processors throw. They are tested in addition to some common errors. */
  readonly errors?: readonly unknown[];
  /** The `classes` of your tasks. A copy of an error keeps these. */
  readonly classes?: ClassList;
}

const caseNames: OptionNames<RetryRuleCases> = { errors: true, classes: true };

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
  const classes = new Classes(cases.classes);
  const common = [
    new Error(),
    new TypeError('fetch failed', { cause: Object.assign(new Error('refused'), { code: 'ECONNREFUSED' }) }),
    new AttemptStopped('timed-out'),
    'a string',
    undefined,
  ];
  for (const thrown of [...common, ...(cases.errors ?? [])]) {
    const error = errorOf(thrown);
    const copy = copiedError(copyOfThrown(error, classes, 'worker'), '', classes)!;
    for (let attempt = 1; attempt <= attemptsMax; attempt++) {
      try {
        checkAttempt(rule, error, copy, attempt);
      } catch (cause) {
        const message = `${(cause as Error).message} (attempt ${attempt}, after ${thrownLine(thrown)})`;
        throw new TaskdError(ErrorCode.INVALID, message, { cause });
      }
    }
  }
}

function checkAttempt(rule: RetryRule, error: Error, copy: Error, attempt: number): void {
  const run = { id: '0:1', processor: 'checked', job: '', attempt, dueMs: 1_700_000_000_000, ranMs: 0 };
  const decision = decideRetry(rule, error, run);
  if (typeof decision === 'number' && decision > retryDelayMsMax) {
    throw new Error(`the retry rule returned ${decision} ms, which is more than 7 days: limit the delay`);
  }
  // The worker creates the error of a timeout itself, so the rule never gets a copy of it.
  if (error instanceof AttemptStopped) return;
  const forCopy = decideRetry(rule, copy, run);
  if (kindOf(forCopy) === kindOf(decision)) return;
  throw new Error(
    `the retry rule returned ${kindOf(decision)} for an error, but returned ${kindOf(forCopy)} for the same error from a thread or ` +
      "process: add its class to the classes of the task and of this check, or use the error's name, message or code",
  );
}

function kindOf(decision: RetryDecision): string {
  return typeof decision === 'number' ? 'a delay' : String(decision);
}
