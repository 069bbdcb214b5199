/**
 * Parses a run's arguments with its processor's schema, in each execution. If the schema adds defaults that neither a sender
 * nor a worker has stored, they are stored before the processor is called.
 */
import { isAddition } from '../../model/completed-payload.js';
import { decodePayload, forSchema, plainDecoder } from '../../model/payload.js';
import type { StandardSchema } from '../../model/standard-schema.js';
import { splitPayload } from '../../model/values/trailer.js';
import type { Attempt } from '../attempts/attempt.js';
import { refusalOfArguments } from '../attempts/report.js';
import { withReparsed } from '../steps/reparse.js';
import { CompletedArguments, type NewDefaults } from './completed-arguments.js';

const what = 'the arguments';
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
  const [start, format] = [attempt.journalStart, forSchema(attempt.format)];
  const kept = start?.defaults && completed(attempt, schema, start.defaults);
  const typed = attempt.typedArguments;
  // `args` may have stand-ins for the classes that only the sender lists.
  const bytes = kept?.bytes ?? (typed && splitPayload(typed).types.includes('"fromJSON"') ? typed : undefined);
  let found: NewDefaults;
  const use = (parsed: unknown): unknown =>
    found === undefined ? run(parsed) : store(attempt, found).then(() => run(parsed));
  return withReparsed(attempt, schema, bytes ? decodePayload(bytes, what, format) : args, use, {
    what,
    plain: () => {
      const stored = kept?.bytes ?? typed;
      return stored && plainDecoder(stored, what, format);
    },
    wasAccepted: start?.hasAcceptedArguments === true,
    accept: () => (attempt.acceptsArguments = true),
    refusal: (problem) => refusalOfArguments(start?.length ? `${problem}. ${cannotGoOn}` : problem),
    changed: (changes, output) => {
      const added = changes.filter(isAddition);
      if (added.length === 0) return undefined;
      found = (kept ?? completed(attempt, schema)).newDefaults(output, added);
      return async () =>
        decodePayload(completed(attempt, schema, (await found) ?? start?.defaults).bytes, what, format);
    },
  });
}

function completed(attempt: Attempt, schema: StandardSchema, defaults?: Uint8Array): CompletedArguments {
  const { storedArguments } = attempt;
  const bytes = typeof storedArguments === 'string' ? Buffer.from(storedArguments) : storedArguments;
  return new CompletedArguments({ schema, bytes, what, format: forSchema(attempt.format) }, defaults);
}

async function store(attempt: Attempt, found: NewDefaults): Promise<void> {
  const defaults = await found;
  const refusal = defaults && (await attempt.flow.link.storeDefaults(defaults));
  if (attempt.stopped !== undefined) throw attempt.stopped;
  if (refusal !== undefined) throw new Error(refusal.message);
}
