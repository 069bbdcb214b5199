/** Checks the arguments of a run against its processor's schema. */
import type { Path } from '../base/value-changes.js';
import { decodePayload, type PayloadFormat, type PlainDecoder, plainDecoder } from './payload.js';
import type { SchemaIssue, SchemaResult, StandardSchema } from './standard-schema.js';
import { checkWithZod, isZod } from './zod-check.js';

const shownIssuesMax = 10;
/** Messages can quote the arguments, which may be large. */
const issueLengthMax = 300;
/** A schema may name only one refused place at a time. After this many parses, it gets plain JSON everywhere. */
const parsesMax = 8;

export function isStandardSchema(given: unknown): given is StandardSchema {
  const standard = (given as Partial<StandardSchema> | null | undefined)?.['~standard'];
  return standard?.version === 1 && typeof standard.validate === 'function';
}

/** A decoded payload. */
export interface Arrival {
  readonly value: unknown;
  /** Returns undefined if the payload has no types. */
  readonly plain: () => PlainDecoder | undefined;
  /** Names the value, in the plural. */
  readonly what: string;
}

export function arrivalOf(payload: Uint8Array, what: string, format: PayloadFormat): Arrival {
  return { value: decodePayload(payload, what, format), plain: () => plainDecoder(payload, what, format), what };
}

/**
 * Gives the schema the restored value and, at the places where it refuses that, the plain JSON. If it then accepts, `use`
 * gets those places. With a synchronous schema, the call is synchronous too, so that the watchdog can tell which run blocks
 * the event loop.
 */
export function withChecked<R>(
  schema: StandardSchema<unknown>,
  { value, plain }: Omit<Arrival, 'what'>,
  use: (result: SchemaResult<unknown>, places?: readonly Path[]) => R,
): R | Promise<R> {
  return after(checkedBy(schema, value), (first) => {
    const decode = first.issues && plain();
    if (decode === undefined) return use(first);
    const tried = new Map<string, Path>();
    const again = (issues: readonly SchemaIssue[], parses: number): R | Promise<R> => {
      const next = parses < parsesMax ? issues.map((issue) => untriedPlace(pathOf(issue), tried)) : [[]];
      for (const path of next) tried.set(JSON.stringify(path), path);
      const places = [...tried.values()];
      return after(checkedBy(schema, decode(places)), (result) => {
        if (!result.issues) return use(result, places);
        return tried.has('[]') ? use(first) : again(result.issues, parses + 1);
      }) as R | Promise<R>;
    };
    return again(first.issues!, 1);
  }) as R | Promise<R>;
}

/** If the JSON at a place is refused too, the cause may be beside it, as with a rule that compares two fields. */
function untriedPlace(path: Path, tried: ReadonlyMap<string, Path>): Path {
  const depth = path.findIndex((_, i) => tried.has(JSON.stringify(path.slice(0, i + 1))));
  return depth < 0 ? path : path.slice(0, depth);
}

export function pathOf({ path = [] }: SchemaIssue): Path {
  return Array.from(path, (segment) => {
    const key = typeof segment === 'object' && segment !== null ? segment.key : segment;
    return typeof key === 'number' ? key : String(key);
  });
}

function after<R>(result: ReturnType<typeof checkedBy>, use: (result: SchemaResult<unknown>) => R): R | Promise<R> {
  // `instanceof` would miss a promise from another realm, as in Jest.
  return 'then' in result ? result.then(use) : use(result);
}

/** Like `withChecked`, but `use` gets the schema's output. Otherwise it fails with the error from `refusal`. */
export function withParsed<R>(
  schema: StandardSchema<unknown>,
  arrival: Arrival,
  use: (parsed: unknown, places?: readonly Path[]) => R,
  refusal: (problem: string) => Error,
): R | Promise<R> {
  return withChecked(schema, arrival, (result, places) => {
    if (result.issues) throw refusal(mismatchText(arrival.what, result.issues));
    return use(result.value, places);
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
  const texts = Array.from(issues.slice(0, shownIssuesMax), (issue) => {
    const [path, { message }] = [pathOf(issue), issue];
    const text = (path.length === 0 ? message : `${fieldName(path)}: ${message}`).replace(/\s*\n\s*/g, ' ');
    return text.length > issueLengthMax ? `${text.slice(0, issueLengthMax)}…` : text;
  });
  if (issues.length > shownIssuesMax) texts.push(`and ${issues.length - shownIssuesMax} more`);
  return texts.join('; ');
}

/** Writes a path as in JavaScript: `items[0].count`. */
function fieldName(path: Path): string {
  let name = '';
  for (const key of path) {
    if (typeof key === 'number') name += `[${key}]`;
    else name += `${name === '' ? '' : '.'}${key}`;
  }
  return name;
}
