import type { VNode } from 'preact';
import { durationMs } from '../../base/typed-numbers.js';
import { languageTag, text } from './texts.js';

const units = { ms: 1, s: 1_000, m: 60_000, h: 3_600_000, d: 86_400_000 } as const;

const { timeZone } = Intl.DateTimeFormat().resolvedOptions();
/** The browser's time zone. UTC if the browser can't tell. */
export const browserZone: string = !timeZone || timeZone === 'Etc/Unknown' ? 'UTC' : timeZone;

/** Formats a duration for display, for example `1.4 s`, `2 min 5 s` or `3 h 10 min`. */
export function shownDuration(ms: number): string {
  if (ms < 1_000) return `${ms} ms`;
  if (ms < units.m) return `${Number((ms / 1_000).toFixed(1))} s`;
  const parts = ms < units.h ? [ms / units.m, (ms % units.m) / 1_000] : [ms / units.h, (ms % units.h) / units.m];
  const names = ms < units.h ? ['min', 's'] : ['h', 'min'];
  return parts.map((part, i) => `${Math.floor(part)} ${names[i]}`).join(' ');
}

/**
 * Parses a duration such as `10s`, `1.5h` or `1h 30m` into milliseconds. Accepts full-width characters. On invalid
 * input, throws an error that explains the format.
 */
export function parseDuration(given: string): number {
  const refuse = (): never => {
    throw new Error(text('badDuration', given.trim()));
  };
  const ms = durationMs(given.normalize('NFKC').replaceAll('。', '.').replace(/ +/g, ' ').trim(), refuse);
  return Number.isSafeInteger(ms) ? ms : refuse();
}

/** The inverse of `parseDuration`. For example, 90,000 becomes `90s`. */
export function durationText(ms: number): string {
  const unit = (['d', 'h', 'm', 's'] as const).find((unit) => ms % units[unit] === 0 && ms > 0) ?? 'ms';
  return `${ms / units[unit]}${unit}`;
}

/** Converts a time to the value of a `datetime-local` input, which is in the browser's time zone. */
export function localTimeText(at: string): string {
  const time = new Date(at);
  return new Date(time.getTime() - time.getTimezoneOffset() * units.m).toISOString().replace(/\.\d+Z$/, '');
}

/** The inverse of `localTimeText`. */
export function parseLocalTime(given: string): string {
  return new Date(given).toISOString();
}

const distances = [
  ['day', units.d],
  ['hour', units.h],
  ['minute', units.m],
  ['second', units.s],
] as const;

function distance(ms: number): string {
  const [unit, size] = distances.find(([, size]) => Math.abs(ms) >= size) ?? ['second', units.s];
  return new Intl.RelativeTimeFormat(languageTag(), { numeric: 'auto', style: 'short' }).format(
    Math.trunc(ms / size),
    unit,
  );
}

const formats = new Map<string, Intl.DateTimeFormat>();

/**
 * Formats a timestamp. Formatters are cached because they are slow to create, and a log can show thousands of
 * timestamps.
 */
function formatted(at: string, options: Intl.DateTimeFormatOptions): string {
  const key = JSON.stringify([languageTag(), options]);
  if (!formats.has(key)) formats.set(key, new Intl.DateTimeFormat(languageTag(), options));
  return formats.get(key)!.format(new Date(at));
}

const timeOfDay = { hour: '2-digit', minute: '2-digit', second: '2-digit', hourCycle: 'h23' } as const;

function fullTime(at: string): string {
  return formatted(at, { dateStyle: 'medium', timeStyle: 'medium' });
}

/** The time of day, with milliseconds. */
export function clockTime(at: string): string {
  return formatted(at, { ...timeOfDay, fractionalSecondDigits: 3 });
}

/** The weekday, date and time in the time zone `zone`. */
export function wallTime(at: string, zone: string): string {
  const day = { weekday: 'short', year: 'numeric', month: 'short', day: 'numeric' } as const;
  return formatted(at, { ...day, ...timeOfDay, timeZone: zone });
}

/** The date and the minute of `fromMs`, followed by the end of the span unless `lengthMs` is 0. */
export function timeSpanText(fromMs: number, lengthMs: number): string {
  const minute = { hour: '2-digit', minute: '2-digit', hourCycle: 'h23' } as const;
  const from = formatted(new Date(fromMs).toISOString(), { month: 'short', day: 'numeric', ...minute });
  return lengthMs === 0 ? from : `${from}–${formatted(new Date(fromMs + lengthMs).toISOString(), minute)}`;
}

/** Shows a relative time, such as "5 min. ago", with the full date and time as a tooltip. */
export function Ago({ at }: { at: string | null }): VNode {
  if (at === null) return <span class="quiet">–</span>;
  return (
    <time dateTime={at} title={`${fullTime(at)} (${at})`}>
      {distance(Date.parse(at) - Date.now())}
    </time>
  );
}

/** Shows the full date and time, followed by the relative time. */
export function Instant({ at }: { at: string }): VNode {
  return (
    <time dateTime={at} title={at}>
      {fullTime(at)} <span class="quiet">{distance(Date.parse(at) - Date.now())}</span>
    </time>
  );
}

/** Shows the date and time without the year. */
export function ShortTime({ at }: { at: string }): VNode {
  return (
    <time dateTime={at} title={at}>
      {formatted(at, { month: 'short', day: 'numeric', ...timeOfDay })}
    </time>
  );
}
