/** What the built-in processors share: checking a run's arguments, and building its error or result. */
import type { z } from 'zod';
import { taskd } from '../net/wire/generated/messages.js';
import { withSpelling } from '../text/json-numbers.js';
import { isMissing } from '../text/type-errors.js';
import { ReportedFailure } from '../worker/attempts/report.js';
import { errorTextMax } from '../worker/attempts/run-error.js';

/**
 * Returns an error that fails the attempt. `text` becomes the run's error, without a stack trace. If the run has
 * attempts left, it is retried, after `retryAfterMs` if that is given.
 */
export function failure(text: string, retryAfterMs?: number): Error {
  const error = text.slice(0, errorTextMax);
  return new ReportedFailure({ outcome: taskd.Outcome.OUTCOME_FAILED, error, retryAfterMs: retryAfterMs ?? null });
}

/** Like `failure`, but the run becomes a dead letter at once. */
export function finalFailure(text: string): Error {
  const error = text.slice(0, errorTextMax);
  return new ReportedFailure({ outcome: taskd.Outcome.OUTCOME_FAILED, error, nonRetryable: true });
}

/**
 * Like `finalFailure`, for a run that another worker may be able to execute. The run becomes a dead letter only when no
 * other worker is left to try. Use this only if nothing of the run has been executed.
 */
export function unfitWorker(text: string): Error {
  const error = text.slice(0, errorTextMax);
  return new ReportedFailure({ outcome: taskd.Outcome.OUTCOME_FAILED, error, nonRetryable: true, unfit: true });
}

/** Returns the checked value, or a text that names the first fault. */
export function checkFields<S extends z.ZodObject>(schema: S, value: unknown): z.output<S> | string {
  const found = schema.safeParse(value, { error: (issue) => (isMissing(issue) ? 'is missing' : undefined) });
  if (found.success) return found.data;
  const { issues } = found.error;
  // Report an unknown field first, because a misspelt field also causes a "missing field" error.
  const issue = issues.find(({ code }) => code === 'unrecognized_keys') ?? issues[0]!;
  if (issue.code === 'unrecognized_keys') {
    return `there is no field ${issue.keys[0]}: use ${Object.keys(schema.shape).join(', ')}`;
  }
  if (issue.path.length === 0) return 'it is not a JSON object';
  return `${issue.path.join('.')} ${issue.message}`;
}

/**
 * Parses the arguments of a run. The lists or objects named in `textFields` hold text. A whole number in them becomes
 * text as it was written, so 2.0 doesn't become 2.
 */
export function parseRunArguments(json: string, textFields: readonly string[]): unknown {
  type Fields = Record<string, Record<string, unknown> | undefined>;
  let value: Fields | undefined;
  try {
    value = json === '' ? undefined : (JSON.parse(json) as Fields);
  } catch {
    throw finalFailure('the arguments are not JSON: submit them as a JSON object');
  }
  for (const name of textFields) {
    const field = value?.[name];
    if (typeof field !== 'object' || field === null) continue;
    const keys = Object.keys(field).filter((key) => Number.isInteger(field[key]));
    if (keys.length === 0) continue;
    const written = withSpelling(json, { [name]: Array.isArray(field) ? [...field] : { ...field } }) as Fields;
    for (const key of keys) field[key] = String(written[name]![key]);
  }
  return value;
}

/** Returns the arguments of a run, or throws a final failure that shows `example`. */
export function checkArguments<S extends z.ZodObject>(schema: S, value: unknown, example: string): z.output<S> {
  const checked = checkFields(schema, value);
  if (typeof checked !== 'string') return checked;
  throw finalFailure(`the arguments are invalid (${checked}). Example: ${example}`);
}

/**
 * Returns Zod options that report a wrong value as "must be", followed by `be`. A missing field keeps Zod's default
 * message, which `checkFields` replaces with "is missing".
 */
export function must(be: string): { error: (issue: { readonly input?: unknown }) => string | undefined } {
  return { error: ({ input }) => (input === undefined ? undefined : `must be ${be}`) };
}

/**
 * Shortens `text` until its JSON has at most `bytesMax` bytes. `keep` says which part remains. Processors use this
 * function to keep a result small enough for the log. A larger result would be stored as an artifact.
 */
export function fitted(text: string, bytesMax: number, keep: 'start' | 'end'): string {
  let kept = text;
  while (Buffer.byteLength(JSON.stringify(kept)) > bytesMax) {
    const cut = Math.ceil(kept.length / 4);
    kept = keep === 'start' ? kept.slice(0, -cut) : kept.slice(cut);
  }
  return kept;
}
