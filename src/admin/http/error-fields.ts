/** The fields of an error, as HTTP workers send and get them. They are stored like those of the library's errors. */
import { z } from 'zod';
import type { ErrorCopy } from '../../model/copied-error.js';
import { noClasses } from '../../model/values/classes.js';
import { parseExactly } from '../../model/values/exact-json.js';
import { jsonText } from '../../text/json.js';
import { copyOfThrown } from '../../worker/attempts/error-copy.js';
import type { Step } from '../../worker/steps/journal-link.js';
import { storedError } from '../../worker/steps/step-errors.js';

export type ErrorFields = Record<string, unknown>;

const causesMax = 16;

export const errorFields: z.ZodType<ErrorFields | undefined> = z
  .record(z.string(), z.unknown())
  .optional()
  .describe(
    'Only with "error": its "name", its "message", other fields, and its "cause" in the same form. Credentials are removed, and above 8,192 characters the largest fields are shortened',
  );

/** Returns the `errorCopy` of a step or a report. */
export function errorCopyOf(fields: ErrorFields | undefined): string {
  if (fields === undefined) return '';
  // The body's parser keeps a long integer as an object. A copy needs a `bigint`.
  const exact = parseExactly(jsonText(fields), true) as ErrorFields;
  return copyOfThrown(errorWith(exact, causesMax), noClasses, 'store');
}

export function errorFieldsOf(failure: Step): ErrorFields {
  const copy = copyOfThrown(storedError(failure, noClasses.takingJson), noClasses, 'store');
  return flattened(parseExactly(copy, true) as ErrorCopy);
}

function errorWith({ cause, ...fields }: ErrorFields, causesLeft: number): Error {
  const isError = typeof cause === 'object' && cause !== null && 'message' in cause && causesLeft > 0;
  const error = new Error('failed without a message', { cause: isError ? errorWith(cause, causesLeft - 1) : cause });
  return Object.defineProperties(error, Object.getOwnPropertyDescriptors(fields));
}

function flattened({ fields, cause }: ErrorCopy): ErrorFields {
  return cause === undefined ? fields : { ...fields, cause: flattened(cause) };
}
