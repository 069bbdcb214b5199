/** Parses a stored value, which each execution of its run parses again: the arguments, or a signal. */

import { type Change, changesBetween, placeName, snapshotOf } from '../../base/value-changes.js';
import { type Arrival, checkedBy, mismatchText, withChecked } from '../../model/schema-check.js';
import type { StandardSchema } from '../../model/standard-schema.js';
import type { StepHost } from './journal-link.js';

/** What a parse uses of its `Attempt`. */
export interface ParsingAttempt {
  readonly processorName: string;
  readonly stepHost: Pick<StepHost<never>, 'clock'> | undefined;
  note(text: string): void;
  warn(text: string, isLate?: boolean): void;
}

export interface StoredValue extends Omit<Arrival, 'value'> {
  /** An earlier execution's schema has accepted the value, and has left it unchanged. */
  readonly wasAccepted: boolean;
  /** Called if this execution is the first whose schema does that. */
  accept(): void;
  refusal(problem: string): Error;
  /** Called if the schema has changed the value. May return a function that gives the input of later executions. */
  changed?(changes: readonly Change[], output: unknown): (() => Promise<unknown>) | undefined;
}

/** Like `withParsed`. If the schema refuses a value that `wasAccepted`, `use` gets the value as it is stored. */
export function withReparsed<R>(
  attempt: ParsingAttempt,
  schema: StandardSchema<unknown>,
  value: unknown,
  use: (parsed: unknown) => R,
  stored: StoredValue,
): R | Promise<R> {
  const restored = snapshotOf(value);
  return withChecked(schema, { value, plain: stored.plain }, (result, places) => {
    const input = places === undefined ? restored : stored.plain()!(places);
    if (result.issues) {
      const problem = mismatchText(stored.what, result.issues);
      if (!stored.wasAccepted) throw stored.refusal(problem);
      attempt.note(`${problem}. The flow goes on with them, because they matched it in an earlier execution`);
      return use(input);
    }
    const changes = changesBetween(input, result.value);
    if (changes.length === 0) {
      if (!stored.wasAccepted && places === undefined) stored.accept();
    } else {
      const laterInput = stored.changed?.(changes, result.value) ?? (() => input);
      if (hasNewPlace(attempt, schema, changes))
        warnIfVarying(attempt, schema, laterInput, snapshotOf(result.value), stored);
    }
    return use(result.value);
  });
}

/** The places where each schema has changed a value. The first key is the clock, which stands for a worker or its thread. */
const changedPlaces = new WeakMap<object, WeakMap<object, Set<string>>>();
/** The keys of a record can differ in each run. */
const placesMax = 50;

function hasNewPlace({ stepHost }: ParsingAttempt, schema: object, changes: readonly Change[]): boolean {
  let bySchema = changedPlaces.get(stepHost!.clock);
  if (bySchema === undefined) changedPlaces.set(stepHost!.clock, (bySchema = new WeakMap()));
  let places = bySchema.get(schema);
  if (places === undefined) bySchema.set(schema, (places = new Set()));
  const known = places.size;
  // A field that the schema has dropped has no value that could vary.
  for (const { path, after } of changes)
    if (after !== undefined && places.size < placesMax) places.add(placeName(path));
  return places.size > known;
}

/** A default of `Date.now()` differs only after some time. */
const secondParseMs = 5;

function warnIfVarying(
  attempt: ParsingAttempt,
  schema: StandardSchema<unknown>,
  laterInput: () => unknown,
  output: unknown,
  { what }: StoredValue,
): void {
  const { clock } = attempt.stepHost!;
  const compare = async (): Promise<void> => {
    const result = await checkedBy(schema, await laterInput());
    const changes = result.issues ? [] : changesBetween(output, result.value);
    if (changes.length > 0) attempt.warn(varyingText(what, attempt.processorName, changes), true);
  };
  // A schema that throws will also fail an attempt, which reports that.
  clock.timer(secondParseMs, () => void compare().catch(() => {}));
}

const namedPlacesMax = 5;

function varyingText(what: string, processor: string, changes: readonly Change[]): string {
  const places = [...new Set(changes.map(({ path }) => placeName(path) || 'the whole value'))];
  const named = places.slice(0, namedPlacesMax).join(', ');
  const problem = `the schema for ${what} of "${processor}" gives another value for ${named} each time that it parses them`;
  const remedy =
    'pass the value yourself, generate it in a step, or make it the default of a field and use client.submit or client.signal, which store it';
  return `${problem}, so it changes within a run: ${remedy}`;
}
