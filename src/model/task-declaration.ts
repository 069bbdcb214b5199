/** A *declaration* is what a worker tells the server about one of its tasks. See proto/tasks.proto. */
import { taskd } from '../net/wire/generated/messages.js';
import { computedNames, type DeclaredTask, partsOf, withSamples } from './declared-task.js';
import { checkRetry, type Retry, runSubmit } from './job-definition.js';
import { computables } from './lack-labels.js';

/** The values of `TaskDeclaration.computed`, in their order. @internal */
export const computableNames: readonly string[] = computables.toSorted();
/** @internal */
export const declarationBytesMax: number = 64 * 1024;
const schemaBytesMax = declarationBytesMax / 2;
const signalNamesBytesMax = declarationBytesMax / 4;
/** All declarations of a worker are in one message, which may have 1 MiB. */
const allSchemasBytesMax = 512 * 1024;

/** The part of Standard JSON Schema, version 1, that taskd uses. */
interface Convertible {
  readonly '~standard': { readonly jsonSchema?: { input(options: object): unknown } };
}

/** Empty if the schema's library can't convert it. */
function jsonSchemaOf(schema: unknown): string {
  // zod throws for a Date or a bigint, unless it may describe them as any value.
  const options = { target: 'draft-2020-12', libraryOptions: { unrepresentable: 'any' } };
  try {
    return JSON.stringify((schema as Convertible | undefined)?.['~standard'].jsonSchema?.input(options)) ?? '';
  } catch {
    return '';
  }
}

/** The text for `TaskDeclaration.signalSchemas`, or null if no signal has fields. */
function signalSchemasOf(signals: object = {}): string | null {
  const schemas = Object.entries(signals).map(([name, schema]) => [name, JSON.parse(jsonSchemaOf(schema) || 'null')]);
  const withFields = schemas.filter(([, schema]) => mayHaveFields(schema));
  return withFields.length === 0 ? null : JSON.stringify(Object.fromEntries(withFields));
}

const mayHaveFields = (schema: { readonly type?: unknown } | null): boolean =>
  schema !== null && !['null', 'boolean', 'integer', 'number', 'string'].includes(schema.type as string);

/** Leaves out the schemas that are too large, because they must not keep a worker from starting. @internal */
export function withFittingSchemas(
  declarations: readonly taskd.TaskDeclaration.$Properties[],
): taskd.TaskDeclaration.$Properties[] {
  let leftBytes = allSchemasBytesMax;
  return declarations.map((declaration) => {
    let roomBytes = Math.min(leftBytes, schemaBytesMax);
    const fits = (text: string | null | undefined): boolean => {
      const bytes = Buffer.byteLength(text ?? '');
      if (bytes > roomBytes) return false;
      roomBytes -= bytes;
      leftBytes -= bytes;
      return true;
    };
    const fitting = fits(declaration.schema) ? declaration : { ...declaration, schema: '' };
    return fits(declaration.signalSchemas) ? fitting : { ...fitting, signalSchemas: null };
  });
}

/** Empty if there are too many names to declare. The server then accepts any. @internal */
export function declaredSignals(
  names: readonly string[] | null | undefined,
): Pick<taskd.TaskDeclaration.$Properties, 'signals'> {
  if (names == null) return {};
  const signals = { names: [...new Set(names.map((name) => Buffer.from(name).toString()))].sort() };
  return taskd.SignalNames.encode(signals).len > signalNamesBytesMax ? {} : { signals };
}

/** @internal */
export function declarationOf(task: DeclaredTask): taskd.TaskDeclaration.$Properties {
  const { submission } = partsOf(task);
  const signals = partsOf(task).processor['signals'] as object | undefined;
  const computed = computedNames(submission);
  const record = runSubmit(0, withSamples(submission));
  const { timeoutMs, priority, policy, debounce, idempotencyKey, delayMs } = record;
  return new taskd.TaskDeclaration({
    name: task.name,
    retry: checkRetry(submission['retry'] as Retry | undefined),
    timeoutMs: timeoutMs!,
    priority: priority!,
    policy: policy ? { ...policy, ...(computed.includes('key') && { key: '' }) } : null,
    computed,
    schema: jsonSchemaOf(partsOf(task).processor['schema']),
    signalSchemas: signalSchemasOf(signals),
    idempotencyKey: computed.includes('idempotencyKey') ? '' : idempotencyKey!,
    idempotencyMs: idempotencyKey ? record.idempotencyMs! : null,
    debounce: debounce ? { ...debounce, ...(computed.includes('debounce') && { key: '' }) } : null,
    delayMs: delayMs ?? 0,
    ...declaredSignals(signals && Object.keys(signals)),
  });
}
