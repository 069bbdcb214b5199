/** Turns what a step's function has thrown into an entry of the journal, and such an entry into an error. */
import { describeThrown, withoutStack } from '../../base/thrown.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { copyOfError, type ErrorCopy, errorFromCopy, errorOf } from '../attempts/error-copy.js';
import { errorTextMax } from '../attempts/run-error.js';
import type { Step } from './journal-link.js';

const copyLengthMax = 2 * errorTextMax;

/**
 * A step has used up its retries, or a child has not succeeded. `cause` has the name and the message of their error. The
 * failure is stored, so if this error leaves the processor, the run becomes a dead letter without further attempts.
 */
export class StepFailed extends Error {
  override readonly name = 'StepFailed';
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

/** A copy has no class, so an error that sets no name gets the name of its class. */
function namedCopy(error: Error): ErrorCopy {
  const copy = copyOfError(error);
  if (copy.fields['name'] !== 'Error') return copy;
  const name: unknown = error.constructor?.name;
  return typeof name === 'string' && name !== '' ? { ...copy, fields: { ...copy.fields, name } } : copy;
}

/** Returns the FAILURE that stands for a thrown value. @internal */
export function failureStep(name: string, thrown: unknown): Step {
  const copy = namedCopy(errorOf(thrown));
  const { name: errorName = 'Error', message = '' } = copy.fields;
  const whole = JSON.stringify(copy);
  return {
    kind: taskd.StepKind.STEP_KIND_FAILURE,
    name,
    error: describeThrown(thrown, errorTextMax),
    errorName: String(errorName).slice(0, 256),
    errorCopy: whole.length <= copyLengthMax ? whole : JSON.stringify({ fields: { name: errorName, message } }),
  };
}

/** Adds a line to the error of a run whose plain replay would get the same stored failure again. @internal */
export function withReplayAdvice(error: string, name: string, isChildCancelled: boolean): string {
  const advice = isChildCancelled
    ? `A plain replay keeps the failure of "${name}", because its child was cancelled. A new child repeats all its steps with new keys: to get one, replay with fromStep set to this call or an earlier step.`
    : `A plain replay keeps the failure of "${name}", because other steps began after it. To try again, replay with fromStep set to this step or to the first one whose work was undone.`;
  const text = error.slice(0, errorTextMax - advice.length - 1);
  const { length } = withoutStack(text);
  return `${text.slice(0, length)}\n${advice}${text.slice(length)}`;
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
