/** Turns what a step's function has thrown into an entry of the journal, and such an entry into an error. */

import { withoutStack } from '../../base/error-text.js';
import { shareClass } from '../../base/package-copies.js';
import { describeThrown } from '../../base/thrown.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { type ErrorCopy, errorFromCopy, namedCopy } from '../attempts/error-copy.js';
import { errorTextMax } from '../attempts/run-error.js';
import type { Step } from './journal-link.js';

/**
 * A step has used up its retries, or a child has not succeeded. The failure is stored, so if this error leaves the
 * processor, the run becomes a dead letter without further attempts.
 */
export class StepFailed extends Error {
  override readonly name = 'StepFailed';
  /**
   * A copy of the error of the step or the child, with its name, message, code, status, plain fields and causes. If the
   * child did not catch a `StepFailed` of its own, this is a copy of that one. Above 8,192 characters of JSON, the largest
   * fields are shortened. Fields with names like `password` or `apiKey` become "[redacted]". Of a request, only the method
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
shareClass('StepFailed', StepFailed);

/** Returns the FAILURE that stands for a thrown value. @internal */
export function failureStep(name: string, thrown: unknown): Step {
  const copy = namedCopy(thrown);
  return {
    kind: taskd.StepKind.STEP_KIND_FAILURE,
    name,
    error: describeThrown(thrown, errorTextMax),
    errorName: String(copy.fields['name'] ?? 'Error').slice(0, 256),
    errorCopy: JSON.stringify(copy),
  };
}

/** Returns the error that a FAILURE stands for. @internal */
export function storedError({ error, errorName, errorCopy }: Step): Error {
  try {
    if (errorCopy) return errorFromCopy(JSON.parse(errorCopy) as ErrorCopy);
  } catch {
    // Another kind of worker has written it. The text is enough.
  }
  const text = withoutStack(error ?? '');
  const [, name = errorName || 'Error', message = text] = /^([A-Z][\w$]*): (.*)$/s.exec(text) ?? [];
  return Object.assign(new Error(message), { name });
}
