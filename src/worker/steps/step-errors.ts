/** Turns what a step's function has thrown into an entry of the journal, and such an entry into an error. */

import { withoutStack } from '../../base/error-text.js';
import { shareErrorClass } from '../../base/package-copies.js';
import { describeThrown, failedInStep, framesOf } from '../../base/thrown.js';
import { copiedError, type ErrorCopy, type FindClass } from '../../model/copied-error.js';
import type { ThrownClasses } from '../../model/thrown-classes.js';
import type { Classes } from '../../model/values/classes.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { neverUnhandled } from '../../runtime/node/unhandled.js';
import { copyOfThrown } from '../attempts/error-copy.js';
import { AttemptStopped, errorTextMax } from '../attempts/run-error.js';
import type { Slot } from './core/slot.js';
import type { Step } from './journal-link.js';

/**
 * A step has used up its retries, or a child has not succeeded. The failure is stored, so if this error leaves the
 * processor, the run becomes a dead letter without further attempts. Its stack shows where its `cause` was thrown.
 */
export class StepFailed extends Error {
  override readonly name = 'StepFailed';
  /**
   * A copy of the error of the step or the child, with its name, message, stack, code, status, fields and causes. It has
   * its class if that is built in, taskd's own, among the `classes` of the task or of the called task, or if a step has
   * thrown one like it in this worker. If the child did
   * not catch a `StepFailed` of its own, this is a copy of that one. Above 8,192 characters of JSON, the largest fields are
   * shortened or left out. Fields with names like `password` or `apiKey` become "[redacted]". Of a request, only the method
   * and the URL without its query remain; of headers, only the content type, location, request id, rate limits and
   * `retry-after`.
   */
  declare readonly cause: Error;
  /** The name of the step or the call. */
  readonly step: string;
  /** The child's id. Undefined for a step, and for a child that could not be submitted. */
  readonly runId: string | undefined;

  constructor(step: string, cause: Error, runId?: string) {
    super(`step "${step}"${runId === undefined ? '' : ` (run ${runId})`} failed: ${cause.message}`, { cause });
    this.step = step;
    this.runId = runId;
  }
}
shareErrorClass('StepFailed', StepFailed);

/** What a step, call, sleep or wait rejects with after its `cancel()` has stopped it. It is never an unhandled rejection. */
export class StepCancelled extends Error {
  override readonly name = 'StepCancelled';
  /** The name of the step, call, sleep or wait. */
  readonly step: string;

  constructor(step: string) {
    super(`"${step}" was cancelled by the code`);
    this.step = step;
  }
}
shareErrorClass('StepCancelled', StepCancelled);

/** Returns the entry for `message.reject`. `wait` is the id of the entry that has opened the signal's wait. @internal */
export function rejectionStep(name: string, error: unknown, wait: number, classes: Classes): Step {
  return {
    ...failureStep(name, error, classes),
    kind: taskd.StepKind.STEP_KIND_RESULT,
    repliesTo: wait,
    isRejection: true,
  };
}

/** Returns the FAILURE that stands for a thrown value. @internal */
export function failureStep(name: string, thrown: unknown, classes: Classes, known?: ThrownClasses): Step {
  const errorCopy = copyOfThrown(thrown, classes, 'store', known);
  return {
    kind: taskd.StepKind.STEP_KIND_FAILURE,
    name,
    error: describeThrown(thrown, errorTextMax),
    errorName: String((JSON.parse(errorCopy) as ErrorCopy).fields['name'] ?? 'Error').slice(0, 256),
    errorCopy,
  };
}

/** Returns the error that a FAILURE stands for. @internal */
export function storedError({ error, errorName, errorCopy }: Step, classes: Classes, find?: FindClass): Error {
  const copy = errorCopy ? copiedError(errorCopy, error ?? '', classes, find) : undefined;
  if (copy !== undefined) return copy;
  const text = withoutStack(error ?? '');
  const [, name = errorName || 'Error', message = text] = /^([A-Z][\w$]*): (.*)$/s.exec(text) ?? [];
  return Object.assign(new Error(message), { name, stack: error ?? '' });
}

/** Returns what the step or call in `slot` rejects with after this FAILURE. @internal */
export function errorOfOutcome({ name, kind, stored }: Slot, failure: Step, classes: Classes, find?: FindClass): Error {
  if (failure.isOwnCancel) return neverUnhandled(new StepCancelled(name));
  if (failure.isCancel && !failure.errorCopy) return new AttemptStopped('cancelled');
  const error = storedError(failure, classes, find);
  if (failure.isCancel) return Object.assign(new AttemptStopped('cancelled'), { cause: error });
  if (failure.afterEntries != null) {
    if (kind === 'step') error.stack += `\n${failedInStep(error, name)}`;
    return error;
  }
  const failed = new StepFailed(name, error, stored?.childRun || undefined);
  // The frames of this call are all taskd's own.
  const frames = framesOf(error);
  if (frames.length > 0) failed.stack = [`${failed.name}: ${failed.message}`, ...frames].join('\n');
  return failed;
}
