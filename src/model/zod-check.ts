/**
 * Checks a value with a schema of zod. Its `~standard.validate` first tries a synchronous parse, and drops the promise of
 * an asynchronous check. That check would run twice, and its rejection would end the process.
 */
import type { SchemaIssue, SchemaResult } from './standard-schema.js';

interface Parsed {
  readonly value: unknown;
  readonly issues: readonly unknown[];
}

interface ZodSchema {
  readonly '~standard': { readonly vendor?: string };
  /** The core of zod 4. Unlike `safeParseAsync`, it returns a promise only if a check does. */
  readonly _zod?: { run?(input: Parsed, context: { async: true }): Parsed | Promise<Parsed> };
  safeParseAsync(value: unknown): Promise<{ data?: unknown; error?: { issues: readonly SchemaIssue[] } }>;
}

type Checked = SchemaResult<unknown> | Promise<SchemaResult<unknown>>;

export function isZod(schema: object): schema is ZodSchema {
  const { '~standard': standard, safeParseAsync } = schema as Partial<ZodSchema>;
  return standard?.vendor === 'zod' && typeof safeParseAsync === 'function';
}

/** With zod 4, the result is no promise if all checks are synchronous and pass. */
export function checkWithZod(schema: ZodSchema, value: unknown): Checked {
  const parse = (): Checked =>
    schema.safeParseAsync(value).then(({ data, error }) => (error ? { issues: error.issues } : { value: data }));
  const parsed = schema._zod?.run?.({ value, issues: [] }, { async: true });
  if (parsed === undefined) return parse();
  // The core's issues have no messages, so a refused value is parsed again.
  const resultOf = (found: Parsed): Checked => (found.issues.length === 0 ? { value: found.value } : parse());
  return 'then' in parsed ? parsed.then(resultOf) : resultOf(parsed);
}
