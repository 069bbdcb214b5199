/** Parses a run's arguments with its processor's schema, in each execution. */
import { plainDecoder } from '../../model/payload.js';
import type { StandardSchema } from '../../model/standard-schema.js';
import type { Attempt } from '../attempts/attempt.js';
import { refusalOfArguments } from '../attempts/report.js';
import { withReparsed } from '../steps/reparse.js';

const cannotGoOn =
  "This flow has begun, but can't go on with its stored arguments, because no earlier execution has parsed them without a change. " +
  'Remove the rule that now fails from the schema, or replay the run with other arguments. ' +
  'Check a rule that depends on the time in a step, or before you submit';

/** Like `withParsed`. A flow goes on with arguments that an earlier execution has accepted unchanged. */
export function withParsedArguments(
  attempt: Attempt,
  schema: StandardSchema,
  args: unknown,
  run: (parsed: unknown) => unknown,
): unknown {
  const start = attempt.journalStart;
  const wasAccepted = start?.hasAcceptedArguments === true;
  return withReparsed(attempt, schema, args, run, {
    what: 'the arguments',
    plain: () => attempt.typedArguments && plainDecoder(attempt.typedArguments, 'the arguments', attempt.format),
    wasAccepted,
    accept: () => (attempt.acceptsArguments = true),
    refusal: (problem) => refusalOfArguments(start?.length ? `${problem}. ${cannotGoOn}` : problem),
  });
}
