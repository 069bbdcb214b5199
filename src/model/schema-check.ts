/** Checks the arguments of a run against its processor's schema. */
import { decodePayload, type PayloadFormat, withoutTypes } from './payload.js';
import type { SchemaIssue, SchemaResult, StandardSchema } from './standard-schema.js';
import { checkWithZod, isZod } from './zod-check.js';

const shownIssuesMax = 10;
/** Messages can quote the arguments, which may be large. */
const issueLengthMax = 300;

export function isStandardSchema(given: unknown): given is StandardSchema {
  const standard = (given as Partial<StandardSchema> | null | undefined)?.['~standard'];
  return standard?.version === 1 && typeof standard.validate === 'function';
}

/** A decoded payload. */
export interface Arrival {
  readonly value: unknown;
  /** Returns the payload without its types, if it has any. */
  readonly plain: () => Uint8Array | undefined;
  /** Names the value, in the plural. */
  readonly what: string;
}

export function arrivalOf(payload: Uint8Array, what: string, format: PayloadFormat): Arrival {
  return { value: decodePayload(payload, what, format), plain: () => withoutTypes(payload, format), what };
}

/**
 * Gives the schema the restored value and, if it refuses that, the plain JSON. `use` gets the payload of that JSON if the
 * schema has accepted it. With a synchronous schema, the call is synchronous too, so that the watchdog can tell which run
 * blocks the event loop.
 */
export function withChecked<R>(
  schema: StandardSchema<unknown>,
  { value, plain, what }: Arrival,
  use: (result: SchemaResult<unknown>, plain?: Uint8Array) => R,
): R | Promise<R> {
  return after(checkedBy(schema, value), (first) => {
    const json = first.issues && plain();
    if (json === undefined) return use(first);
    return after(checkedBy(schema, decodePayload(json, what)), (second) =>
      second.issues ? use(first) : use(second, json),
    );
  }) as R | Promise<R>;
}

function after<R>(result: ReturnType<typeof checkedBy>, use: (result: SchemaResult<unknown>) => R): R | Promise<R> {
  // `instanceof` would miss a promise from another realm, as in Jest.
  return 'then' in result ? result.then(use) : use(result);
}

/** Like `withChecked`, but `use` gets the schema's output. Otherwise it fails with the error from `refusal`. */
export function withParsed<R>(
  schema: StandardSchema<unknown>,
  arrival: Arrival,
  use: (parsed: unknown, plain?: Uint8Array) => R,
  refusal: (problem: string) => Error,
): R | Promise<R> {
  return withChecked(schema, arrival, (result, plain) => {
    if (result.issues) throw refusal(mismatchText(arrival.what, result.issues));
    return use(result.value, plain);
  });
}

export function checkedBy(
  schema: StandardSchema<unknown>,
  value: unknown,
): SchemaResult<unknown> | Promise<SchemaResult<unknown>> {
  return isZod(schema) ? checkWithZod(schema, value) : schema['~standard'].validate(value);
}

export const mismatchText = (what: string, issues: readonly SchemaIssue[]): string =>
  `${what} don't match the schema: ${issuesText(issues)}`;

function issuesText(issues: readonly SchemaIssue[]): string {
  const texts = Array.from(issues.slice(0, shownIssuesMax), ({ path = [], message }) => {
    const text = (path.length === 0 ? message : `${fieldName(path)}: ${message}`).replace(/\s*\n\s*/g, ' ');
    return text.length > issueLengthMax ? `${text.slice(0, issueLengthMax)}…` : text;
  });
  if (issues.length > shownIssuesMax) texts.push(`and ${issues.length - shownIssuesMax} more`);
  return texts.join('; ');
}

/** Writes a path as in JavaScript: `items[0].count`. */
function fieldName(path: NonNullable<SchemaIssue['path']>): string {
  let name = '';
  for (const segment of path) {
    const key = typeof segment === 'object' && segment !== null ? segment.key : segment;
    if (typeof key === 'number') name += `[${key}]`;
    else name += `${name === '' ? '' : '.'}${String(key)}`;
  }
  return name;
}
