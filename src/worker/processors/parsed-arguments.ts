/**
 * Parses a run's arguments with its processor's schema, in each execution. If no sender has added the schema's defaults, the
 * run keeps those of this execution from its first step or failure on: see `Accepted.defaults`.
 */
import { type Change, snapshotOf } from '../../base/value-changes.js';
import { addedFields, type Field, isAddition, type Sending, withFields } from '../../model/completed-payload.js';
import { decodePayload, encodePayload, forSchema, plainDecoder } from '../../model/payload.js';
import type { StandardSchema } from '../../model/standard-schema.js';
import { defaultsBytesMax } from '../../model/steps.js';
import { splitPayload } from '../../model/values/trailer.js';
import type { Attempt } from '../attempts/attempt.js';
import { refusalOfArguments } from '../attempts/report.js';
import { withReparsed } from '../steps/reparse.js';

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
  const kept = start?.defaults && keptDefaults(attempt, start.defaults);
  const typed = attempt.typedArguments;
  // `args` may have stand-ins for the classes that only the sender lists.
  const bytes = kept?.bytes ?? (typed && splitPayload(typed).types.includes('"fromJSON"') ? typed : undefined);
  let hasAdded = false;
  const use = (parsed: unknown): unknown => (hasAdded ? keepingDefaults(attempt, () => run(parsed)) : run(parsed));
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
      hasAdded = changes.some(isAddition);
      return hasAdded ? offerDefaults(attempt, schema, kept, changes, output) : undefined;
    },
  });
}

/** The defaults of a run, and its arguments with them. */
interface Kept {
  readonly fields: readonly Field[];
  readonly bytes: Uint8Array;
}

function argumentsWith({ storedArguments, format }: Attempt, fields: readonly Field[]): Kept {
  const bytes = typeof storedArguments === 'string' ? Buffer.from(storedArguments) : storedArguments;
  return { fields, bytes: withFields({ bytes, what, format: forSchema(format) }, fields) };
}

function keptDefaults(attempt: Attempt, defaults: Uint8Array): Kept | undefined {
  try {
    return argumentsWith(attempt, decodePayload(defaults, what, attempt.format) as Field[]);
  } catch {
    // A worker in another language may have its own format.
    return undefined;
  }
}

/** Finding the defaults takes further parses, so it waits until they are needed. Returns `StoredValue.changed`'s function. */
function offerDefaults(
  attempt: Attempt,
  schema: StandardSchema,
  kept: Kept | undefined,
  changes: readonly Change[],
  parsed: unknown,
): () => Promise<unknown> {
  const format = forSchema(attempt.format);
  // The processor may change its arguments.
  const output = snapshotOf(parsed);
  const added = changes.filter(isAddition).map((each) => ({ ...each, after: snapshotOf(each.after) }));
  const find = async (): Promise<{ fields: readonly Field[]; defaults?: Uint8Array }> => {
    const before = kept ?? argumentsWith(attempt, []);
    const sending: Sending = { schema, bytes: before.bytes, format, what };
    const fields = [...before.fields, ...(await addedFields(sending, output, added))];
    if (fields.length === before.fields.length) return { fields };
    const defaults = encodePayload(fields, what, format);
    return defaults.length <= defaultsBytesMax ? { fields, defaults } : before;
  };
  let found: ReturnType<typeof find> | undefined;
  const { acceptance } = attempt.flow;
  acceptance.addDefaults = () =>
    (found ??= find()).then(
      ({ defaults }) => defaults && acceptance.add({ defaults }),
      // The arguments are valid without them.
      () => {},
    );
  return async () => decodePayload(argumentsWith(attempt, (await (found ??= find())).fields).bytes, what, format);
}

/** Calls the processor. If that fails, the report gets the defaults. */
function keepingDefaults(attempt: Attempt, run: () => unknown): Promise<unknown> {
  return new Promise((resolve) => resolve(run())).catch(async (error: unknown) => {
    await attempt.flow.acceptance.gather();
    throw error;
  });
}
