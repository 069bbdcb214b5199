import { errorLine } from '../../base/error-text.js';
import { shareErrorClass } from '../../base/package-copies.js';
import { copiedError } from '../../model/copied-error.js';
import { isJson, type PayloadFormat } from '../../model/payload.js';
import { noClasses } from '../../model/values/classes.js';
import type { taskd } from '../../net/wire/generated/messages.js';

/** `ask` rejects with this error if the flow has called the message's `reject`. It is no `TaskdError`: taskd has not failed. */
export class AskRejected extends Error {
  override readonly name = 'AskRejected';
  /** The id of the run that has rejected the signal. */
  readonly runId: string;

  /** A copy of the flow's error with its name, message and fields, like the `cause` of `StepFailed`. */
  declare readonly cause: Error;

  constructor(runId: string, cause: Error) {
    super(`run ${runId} has rejected the signal: ${cause.name}: ${cause.message}`, { cause });
    this.runId = runId;
  }
}
shareErrorClass('AskRejected', AskRejected);

/** The flow's error in a reply with `isRejection`. @internal */
export function rejectionOf({ error, errorCopy }: taskd.Step.$Properties, format: PayloadFormat): Error {
  const classes = (isJson(format) && format) || noClasses;
  return copiedError(errorCopy ?? '', error ?? '', classes) ?? new Error(errorLine(error ?? ''));
}
