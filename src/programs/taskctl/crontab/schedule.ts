/** Translates the time fields of a crontab into a taskd expression that fires at the same times. */
import { createHash } from 'node:crypto';
import { nameLengthMax } from '../../../base/limits.js';
import { readCron } from '../../../timer/cron-reader.js';
import type { Finding } from '../import/draft.js';
import { Refusal } from '../import/row.js';
import { changingHours } from './clock-changes.js';
import { WrongLine } from './entries.js';

interface Field {
  readonly name: string;
  readonly min: number;
  readonly max: number;
  /** The largest step that taskd accepts. */
  readonly stepMax: number;
  readonly names: readonly string[];
}

const fields: readonly Field[] = [
  { name: 'minute', min: 0, max: 59, stepMax: 60, names: [] },
  { name: 'hour', min: 0, max: 23, stepMax: 24, names: [] },
  { name: 'day-of-month', min: 1, max: 31, stepMax: 31, names: [] },
  { name: 'month', min: 1, max: 12, stepMax: 12, names: 'jan feb mar apr may jun jul aug sep oct nov dec'.split(' ') },
  { name: 'day-of-week', min: 0, max: 7, stepMax: 7, names: 'sun mon tue wed thu fri sat'.split(' ') },
];

const macros: readonly string[] = ['@yearly', '@annually', '@monthly', '@weekly', '@daily', '@midnight', '@hourly'];

export interface Translation {
  readonly cron: string;
  readonly differences: readonly Finding[];
}

/**
 * Translates five time fields, or a macro such as `@daily`. In cronie (a cron implementation), `a~b` means a random
 * value from a to b. This function picks a fixed value in that range, derived from `seed`. Throws a Refusal if the
 * schedule is invalid, never fires, or is `@reboot`.
 */
export function translateSchedule(schedule: string, seed: string): Translation {
  if (macros.includes(schedule)) return { cron: schedule, differences: [] };
  if (schedule === '@reboot') {
    throw new Refusal('taskd has no @reboot', 'keep this line in cron, or make it a service of systemd');
  }
  if (schedule.startsWith('@')) throw new WrongLine(`cron has no ${schedule}`, `write one of ${macros.join(' ')}`);
  const ofFields = fields.map((): Finding[] => []);
  const texts = schedule.split(' ').map((text, at) => translateField(fields[at]!, text, seed, ofFields[at]!));
  // If neither the day of the month (`texts[2]`) nor the weekday (`texts[4]`) starts with `*`, cron fires when either
  // one matches. So if one of the two matches nothing, the other alone decides. taskd's syntax has no empty field, so
  // write `*` instead. This also lets the other field decide alone.
  if (texts[2] === '' && /^\w/.test(texts[4]!)) texts[2] = '*';
  if (texts[4] === '' && /^\w/.test(texts[2]!)) texts[4] = '*';
  if (!texts.includes('')) return { cron: texts.join(' '), differences: ofFields.flat() };
  const { reason, remedy } = ofFields[texts.indexOf('')]![0]!;
  throw new Refusal(`${reason}, so the line never fires`, remedy);
}

/** Translates one field, and adds notes for the user to `differences`. Returns '' if the field matches nothing. */
function translateField(field: Field, text: string, seed: string, differences: Finding[]): string {
  const kept: string[] = [];
  for (const [at, item] of text.split(',').entries()) {
    const random = /^(\w*)~(\w*)$/.exec(item);
    if (random !== null) {
      const value = pick(field, random[1]!, random[2]!, seed);
      const reason = `cronie picks a random ${field.name} for ${item}; the job always uses ${value}`;
      differences.push({ reason, remedy: 'for another time, change the cron expression of the job' });
      kept.push(String(value));
      continue;
    }
    const match = /^(?:\*|(\w+)-(\w+))(?:\/(\d+))?$/.exec(item);
    if (match === null) {
      numberOf(field, item);
      kept.push(item);
      continue;
    }
    const [, first, last, stepText] = match;
    const [from, to] = first === undefined ? [field.min, field.max] : [numberOf(field, first), numberOf(field, last!)];
    const step = Number(stepText ?? 1);
    if (step === 0) throw new WrongLine(`its ${field.name} has the step 0`, 'write a step of at least 1');
    if (from > to && to === 0 && field.name === 'day-of-week') {
      // cronie reads a Sunday at the end of a range as 7.
      differences.push({
        reason: `the backward range ${item} matches nothing in Debian's cron (cronie differs: it reads the final Sunday as 7)`,
        remedy: `to fire on these days, write ${from}-7${stepText === undefined ? '' : `/${step}`}`,
      });
    } else if (from > to) {
      const remedy = `if it should wrap around, write ${from}-${field.max},${field.min}-${to}`;
      differences.push({ reason: `the backward range ${item} matches nothing, as in Debian's cron`, remedy });
    } else if (first === undefined && at === 0) {
      // Keep a leading `*`. It affects how the day fields are combined, and what happens when the clocks change.
      kept.push(step > field.stepMax ? `*/${field.stepMax}` : item);
    } else if (step > field.stepMax) kept.push(String(from));
    else kept.push(item.replace('*', `${from}-${to}`));
  }
  return kept.join(',');
}

function numberOf({ name, min, max, names }: Field, word: string): number {
  const named = names.indexOf(word.toLowerCase());
  const value = named >= 0 ? min + named : /^\d+$/.test(word) ? Number(word) : Number.NaN;
  if (value >= min && value <= max) return value;
  // Leave a long word out of the message. If the line lacks a time field, this word is the start of the command, and
  // could contain a secret.
  const shown = word.length <= 9 ? ` "${word}"` : '';
  const values = `${min} to ${max}${names.length > 0 ? ` or ${names[0]} to ${names.at(-1)}` : ''}`;
  throw new WrongLine(
    `its ${name}${shown} is not valid in a crontab`,
    `write five time fields; this one takes *, ${values}, lists, ranges, and steps after * or a range`,
  );
}

function pick(field: Field, first: string, last: string, seed: string): number {
  const from = first === '' ? field.min : numberOf(field, first);
  const to = last === '' ? field.max : numberOf(field, last);
  if (from > to) throw new WrongLine(`its ${field.name} has a backward random range`, `write ${to}~${from}`);
  const hash = createHash('sha256').update(`${seed}\n${field.name}`).digest().readUInt32BE();
  return from + (hash % (to - from + 1));
}

/**
 * True if taskd and Debian's cron treat the expression `cron` differently when the clocks of `zone` change. Both have
 * special rules for schedules with fixed times of day, but they disagree on which schedules those are:
 * - Debian's cron: neither the minute nor the hour begins with `*`.
 * - taskd: the minute and the hour are plain lists of numbers.
 */
export function differsAtClockChanges(cron: string, zone: string, nowMs: number): boolean {
  if (/^(?:\S+ )?\*/.test(cron)) return false;
  const { hours, isFixedTime } = readCron(cron, 'cron');
  if (isFixedTime || cron === '@hourly') return false;
  return changingHours(zone, nowMs).some((hour) => hours.includes(hour));
}

/**
 * Returns `cron` with its minutes and hours as lists of numbers, so that taskd treats them as fixed times of day.
 * Returns undefined if the result is too long for a job.
 */
export function withListedTimes(cron: string): string | undefined {
  const { minutes, hours } = readCron(cron, 'cron');
  const listed = [sortedSet(minutes).join(), sortedSet(hours).join(), ...cron.split(' ').slice(2)].join(' ');
  return listed.length > nameLengthMax ? undefined : listed;
}

export function sortedSet(values: readonly number[]): number[] {
  return [...new Set(values)].sort((a, b) => a - b);
}
