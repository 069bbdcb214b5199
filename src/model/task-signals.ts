/** Checks signals against the option `signals` of a task, for both the client and the worker. */
import { invalid } from '../base/errors.js';
import { nearestName, shown } from '../base/options.js';
import { withCompleted } from './completed-payload.js';
import { type DeclaredTask, formatOf, partsOf } from './declared-task.js';
import { encodePayload, forSchema, isRawBytes, jsonNote, type PayloadFormat, ways } from './payload.js';
import { isStandardSchema, withParsed } from './schema-check.js';
import type { StandardSchema } from './standard-schema.js';
import { stepNameLengthMax } from './steps.js';
import { asEncoded } from './values/encoded.js';

/** The option `signals` of a task: a schema for the value of each signal, by its name. */
export type SignalSchemas = Readonly<Record<string, StandardSchema<unknown>>>;

/** The types of the values of signals, by their names, if none are declared: any name, any value. */
// biome-ignore lint/suspicious/noExplicitAny: a task with signals must be assignable to a task without them
export type AnySignals = any;

type TypesOf<S> = S extends StandardSchema<unknown> ? NonNullable<S['~standard']['types']> : never;

/** What senders give for the schemas `S`, by the names of the signals. */
export type SignalInputs<S> = string extends keyof S ? AnySignals : { [N in keyof S]: TypesOf<S[N]>['input'] };

/** What `waitFor` gives for the schemas `S`, by the names of the signals. */
export type SignalOutputs<S> = string extends keyof S ? AnySignals : { [N in keyof S]: TypesOf<S[N]>['output'] };

/** Throws INVALID unless `given` is a valid option `signals`. @internal */
export function checkSignalSchemas(given: unknown): void {
  const example = 'as in { approve: z.object({ … }), stop: z.null() }';
  if (typeof given !== 'object' || given === null || Array.isArray(given) || isStandardSchema(given)) {
    const got = isStandardSchema(given) ? 'a single schema' : shown(given);
    throw invalid(`signals is ${got}: give a schema for each name, ${example}`);
  }
  for (const [name, schema] of Object.entries(given)) {
    if (name === '' || name.length > stepNameLengthMax) {
      throw invalid(`signals has a name of ${name.length} characters: give 1 to ${stepNameLengthMax}`);
    }
    if (!isStandardSchema(schema)) throw invalid(`signal ${shown(name)} has no Standard Schema: give one, ${example}`);
  }
}

/** The schema of a signal. Undefined if the task has no `signals`. Throws INVALID if these lack the name. @internal */
export function signalSchema(task: DeclaredTask, name: string): StandardSchema<unknown> | undefined {
  const signals = partsOf(task).processor['signals'] as SignalSchemas | undefined;
  if (signals === undefined || Object.hasOwn(signals, name)) return signals?.[name];
  const near = nearestName(String(name), Object.keys(signals));
  const remedy = near === undefined ? 'add it to the option signals of the task' : `did you mean ${shown(near)}?`;
  throw invalid(`task "${task.name}" has no signal ${shown(name)}: ${remedy}`);
}

/**
 * Encodes the value of a signal to a task, with the fields that its schema adds. Raw bytes stay a value. Fails with INVALID if the task doesn't list
 * the name, or if the value, as the worker will get it, doesn't match its schema.
 * The result is a promise only if that schema is asynchronous. @internal
 */
export function signalPayload(
  task: DeclaredTask,
  name: string,
  value: unknown,
  base?: PayloadFormat,
): Uint8Array | Promise<Uint8Array> {
  const schema = signalSchema(task, name);
  const what = `the contents of signal ${shown(name)}`;
  const own = formatOf(task, base);
  const format = schema === undefined ? own : forSchema(own);
  const bytes = encodePayload(value, what, format, ways.signal);
  const isRaw = isRawBytes(value, format);
  if (!isRaw) asEncoded(bytes);
  if (schema === undefined) return bytes;
  const refusal = (problem: string): Error => invalid(`task "${task.name}": ${problem}${jsonNote(value, own)}`);
  if (isRaw) return withParsed(schema, { value: bytes, plain: () => undefined, what }, () => bytes, refusal);
  return withCompleted({ schema, bytes, format, what }, (_, stored) => stored, refusal);
}
