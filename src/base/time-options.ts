/**
 * Converts the `Temporal` values in options to milliseconds. A value is recognized by its tag, so that those of a polyfill
 * work, and nothing here needs the global `Temporal` or its types.
 */
import { invalid } from './errors.js';
import { dayMs, hourMs, minuteMs } from './typed-numbers.js';

/** A `Date`, including one from another realm (`node:vm`). */
export interface DateLike {
  getTime(): number;
}

/** A `Temporal.Instant` or a `Temporal.ZonedDateTime`. */
export interface InstantLike {
  readonly epochMilliseconds: number;
  readonly epochNanoseconds: bigint;
}

/** A `Temporal.Duration`. */
export interface DurationLike {
  readonly [Symbol.toStringTag]: 'Temporal.Duration';
}

/** A `Temporal.PlainDate`. */
export interface PlainDateLike {
  readonly [Symbol.toStringTag]: 'Temporal.PlainDate';
}

/** A point in time. A number is in milliseconds since 1970. */
export type Time = number | DateLike | InstantLike;

/** A length of time. A number is in milliseconds. */
export type Duration = number | DurationLike;

/** Options that contain options with a duration. */
const groups = ['retry', 'stepRetry', 'undoRetry', 'rate', 'debounce', 'batch'] as const;
const groupNames = new Set<string>(groups);

/** The options `O` with a number in place of each `Temporal.Duration`. */
export type InMs<O> = {
  [K in keyof O]: K extends `${string}Ms` | `${string}MsMax`
    ? Numbers<O[K]>
    : K extends (typeof groups)[number]
      ? InMs<O[K]>
      : O[K];
};
type Numbers<V> = V extends DurationLike ? number : V extends readonly Duration[] ? readonly number[] : V;

/** These options are points in time, which `instantMs` converts. Each other name with `Ms` is a duration. */
const timeName = /^(?:start|end|since|until|from|to|before|time|timestamp|due|created|fire|\w+(?:At|Since|Until))Ms$/;

/** Returns the class of a `Temporal` value, such as `Duration`. Returns undefined for any other value. */
export function temporalClass(value: unknown): string | undefined {
  if (typeof value !== 'object' || value === null) return undefined;
  const tag = (value as Record<symbol, unknown>)[Symbol.toStringTag];
  return typeof tag === 'string' && tag.startsWith('Temporal.') ? tag.slice('Temporal.'.length) : undefined;
}

/** Returns `options` itself if it has no `Temporal.Duration`, and otherwise a copy with numbers. */
export function inMs<O>(options: O): InMs<O> {
  let copy: Record<string, unknown> | undefined;
  for (const name in options) {
    const value = options[name];
    if (typeof value !== 'object' || value === null) continue;
    const converted = groupNames.has(name)
      ? inMs(value)
      : /Ms(?:Max)?$/.test(name)
        ? durationsInMs(value, name)
        : value;
    if (converted === value) continue;
    copy ??= Object.assign(Object.create(Object.getPrototypeOf(options)), options);
    copy![name] = converted;
  }
  return (copy ?? options) as InMs<O>;
}

function durationsInMs(value: object, name: string): unknown {
  if (!Array.isArray(value)) return timeName.test(name) ? value : durationInMs(value, name);
  return value.some(temporalClass) ? value.map((each) => durationInMs(each, `an entry of ${name}`)) : value;
}

/**
 * Converts a `Temporal.Duration` to whole milliseconds, and rounds up. Throws INVALID if it has no fixed length, or for
 * another `Temporal` value. Returns all other values unchanged, for the caller to check.
 */
export function durationInMs<V>(value: V, what: string): Exclude<V, DurationLike> | number {
  const kind = temporalClass(value);
  if (kind === undefined) return value as Exclude<V, DurationLike>;
  const refuse = (problem: string): never => {
    throw invalid(`${what} is the Temporal.${kind} ${value}, which ${problem}`);
  };
  if (kind !== 'Duration') refuse('is no duration: give milliseconds or a Temporal.Duration');
  const part = (unit: string): number => (value as Record<string, number>)[unit]!;
  if (part('years') !== 0 || part('months') !== 0) {
    refuse('has no fixed length: give weeks or days instead of years and months');
  }
  if (part('sign') < 0) refuse('is negative: give a duration of zero or more');
  const days = 7 * part('weeks') + part('days');
  const seconds = days * dayMs + part('hours') * hourMs + part('minutes') * minuteMs + part('seconds') * 1_000;
  return seconds + part('milliseconds') + Math.ceil((part('microseconds') * 1_000 + part('nanoseconds')) / 1_000_000);
}

/**
 * Converts a `Temporal` value to milliseconds since 1970. The result has a fraction if the value has one, because a start
 * rounds up and an end rounds down. Throws INVALID unless it is an instant since 1970.
 */
export function temporalMs(value: unknown, what: string): number {
  const kind = temporalClass(value);
  const given = `${what} is the Temporal.${kind} ${value}`;
  if (kind === 'Duration') {
    throw invalid(
      `${given}, which is no point in time: give a Temporal.Instant, such as Temporal.Now.instant().add(…)`,
    );
  }
  if (kind !== 'Instant' && kind !== 'ZonedDateTime') {
    throw invalid(`${given}, which has no time zone: give a Temporal.ZonedDateTime, as from toZonedDateTime(zone)`);
  }
  const { epochMilliseconds, epochNanoseconds } = value as InstantLike;
  if (epochMilliseconds < 0) throw invalid(`${given}, which is before 1970: give a later time`);
  return epochNanoseconds % 1_000_000n === 0n ? epochMilliseconds : epochMilliseconds + 0.5;
}
