/** The values of `Temporal`. Not every runtime has it, and a polyfill's values are sent too. */

const kinds = [
  'Duration',
  'Instant',
  'PlainDate',
  'PlainDateTime',
  'PlainMonthDay',
  'PlainTime',
  'PlainYearMonth',
  'ZonedDateTime',
];

/** The tags of their classes, which are also their names among the types of a payload. */
export const temporalNames: ReadonlySet<string> = new Set(kinds.map((kind) => `Temporal.${kind}`));

type Classes = Record<string, { from(text: string, options?: object): object }>;

/** Returns undefined if the runtime has no `Temporal`. */
export function temporalOf(name: string, text: string): object | undefined {
  const made = (globalThis as { Temporal?: Classes }).Temporal?.[name.slice('Temporal.'.length)];
  try {
    return made?.from(text);
  } catch (error) {
    if (name !== 'Temporal.ZonedDateTime') throw error;
    // The rules of its zone have changed since it was written. It stays the same instant.
    return made!.from(text, { offset: 'use' });
  }
}
