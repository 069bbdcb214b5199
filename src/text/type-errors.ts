/** Replaces Zod's message for a value of the wrong type with one that gives a remedy. */
import type { z } from 'zod';

const expectations: Readonly<Record<string, string>> = {
  string: 'text',
  number: 'a number',
  int: 'a whole number',
  boolean: 'true or false',
  array: 'a list, such as […]',
  object: 'an object, such as { … }',
  record: 'an object, such as { … }',
};

/** Pass this as the `error` option of `safeParse`. A schema's own message takes precedence. */
export function typeError(issue: z.core.$ZodRawIssue): string | undefined {
  if (issue.code === 'invalid_union') return unionError(issue.errors);
  if (issue.code !== 'invalid_type' || issue.input === undefined) return undefined;
  const { expected, input } = issue;
  const wanted = expectations[expected];
  if (wanted === undefined) return undefined;
  if (input === null) return `it has no value: give ${wanted}, or leave it out`;
  if (expected === 'string' && typeof input !== 'object') return 'must be text: put the value in double quotes';
  const isQuoted =
    typeof input === 'string' &&
    (expected === 'boolean' ? /^(?:true|false)$/.test(input) : expected === 'number' && /^-?\d+$/.test(input));
  return `must be ${wanted}${isQuoted ? ': remove the quotes' : ''}`;
}

/** Names the types that a union allows, if the value has none of them. Zod would only say "Invalid input". */
function unionError(branches: readonly (readonly z.core.$ZodIssue[])[]): string | undefined {
  const wanted = branches.map(([first]) =>
    first?.code === 'invalid_type' && first.path.length === 0 ? expectations[first.expected] : undefined,
  );
  return wanted.length === 0 || wanted.includes(undefined) ? undefined : `must be ${[...new Set(wanted)].join(' or ')}`;
}

export function isMissing({ code, input }: z.core.$ZodRawIssue): boolean {
  return code === 'invalid_type' && input === undefined;
}
