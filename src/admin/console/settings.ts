/** The settings of a job: how forms show them, and how their text becomes a value of the HTTP API. */
import { argumentsText, readArguments } from './arguments.js';
import type { Job, JobReference, Rate } from './model.js';
import { type TextKey, text } from './texts.js';
import { durationText, localTimeText, parseDuration, parseLocalTime } from './times.js';

/**
 * A type of setting: its form control, and how to convert between its value and the text in the form. Empty text stands
 * for the default. `parse` is never called with empty text, and `format` is never called for an unset value.
 */
interface Kind {
  readonly control: 'text' | 'number' | 'datetime-local' | 'checkbox' | 'lines' | 'arguments' | 'jobs';
  format(value: never): string;
  parse(given: string): unknown;
}

export interface Setting {
  readonly title: TextKey;
  readonly kind: Kind;
  /** Placeholder for the empty field: an example value, or the default value. */
  readonly example?: string;
  /** A translated placeholder. If set, it is shown instead of `example`. */
  readonly hint?: TextKey;
  /** The values to choose from, with their titles. The first is the default. */
  readonly choices?: Readonly<Record<string, TextKey>>;
}

export function parseArguments(given: string): unknown {
  const reading = readArguments(given);
  if (reading.form === 'broken') throw new Error(text('brokenArguments', text('useAsText')));
  return reading.value;
}

/** Accepts only digits, because 1.000 is a thousand in many countries. */
function parseCount(given: string): number {
  const plain = given.normalize('NFKC').trim();
  if (/^\d+$/.test(plain)) return Number(plain);
  throw new Error(text('badCount', given.trim()));
}

function parseRate(given: string): Rate {
  const [, count, period = ''] = /^ *(\d+) *\/ *(\S.*)$/.exec(given.normalize('NFKC')) ?? [];
  if (count === undefined) throw new Error(text('badRate', given.trim()));
  return { count: Number(count), perMs: parseDuration(/^[a-z]/i.test(period) ? `1${period}` : period) };
}

/** Parses the list of job dependencies. Skips rows whose job name is empty. */
function parseReferences(given: string): JobReference[] {
  const references = JSON.parse(given) as JobReference[];
  return references.filter((each) => (typeof each === 'string' ? each : each.job) !== '');
}

/** The ASCII comma, the full-width comma and the Chinese enumeration comma. */
const commas = /[,，、]/;
const isQuoted = (line: string): boolean => /^".+"$/.test(line);

/** Splits a line at commas. A line in double quotes is one name, because a name may contain commas. */
function parseNames(line: string): string[] {
  if (isQuoted(line)) return [line.slice(1, -1)];
  return line.split(commas).flatMap((name) => name.trim() || []);
}

const exact: Kind = { control: 'text', format: String, parse: (given) => given };
const trimmed: Kind = { ...exact, parse: (given) => given.trim() };
const prose: Kind = { ...trimmed, control: 'lines' };
const number: Kind = { control: 'number', format: String, parse: parseCount };
const flag: Kind = { control: 'checkbox', format: String, parse: Boolean };
const duration: Kind = { control: 'text', format: durationText, parse: parseDuration };
const time: Kind = { control: 'datetime-local', format: localTimeText, parse: parseLocalTime };
const jsonOrText: Kind = { control: 'arguments', format: argumentsText, parse: parseArguments };
const jobs: Kind = { control: 'jobs', format: (value) => JSON.stringify(value), parse: parseReferences };
const rate: Kind = {
  control: 'text',
  format: ({ count, perMs }: Rate) => `${count}/${durationText(perMs)}`,
  parse: parseRate,
};
const durations: Kind = {
  // A one-line input would turn pasted lines into a single duration, such as `1m 10s`.
  control: 'lines',
  format: (values: number[]) => values.map(durationText).join(', '),
  parse: (given) =>
    given
      .trim()
      .replace(/[,，、]?\s*\n/g, ',')
      .split(commas)
      .map(parseDuration),
};
const names: Kind = {
  control: 'lines',
  format: (values: string[]) =>
    values.map((name) => (commas.test(name) || isQuoted(name) ? `"${name}"` : name)).join('\n'),
  parse: (given) => given.split('\n').flatMap((line) => parseNames(line.trim())),
};

const table = {
  processor: { title: 'processor', kind: exact },
  description: { title: 'jobDescription', kind: prose },
  owner: { title: 'jobOwner', kind: trimmed, hint: 'ownerNote' },
  arguments: { title: 'arguments', kind: jsonOrText },
  attemptsMax: { title: 'attemptsMax', kind: number, example: '14' },
  delaysMs: { title: 'delays', kind: durations, hint: 'delaysNote' },
  timeoutMs: { title: 'timeout', kind: duration, hint: 'noTimeout' },
  priority: { title: 'priority', kind: number },
  cron: { title: 'cron', kind: trimmed, example: '0 3 * * *' },
  zone: { title: 'zone', kind: trimmed, example: 'UTC' },
  dialect: { title: 'dialect', kind: exact, choices: { cron: 'dialectCron', quartz: 'dialectQuartz' } },
  everyMs: { title: 'everyMs', kind: duration, example: '15m' },
  afterEndMs: { title: 'afterEndMs', kind: duration, example: '30s' },
  after: { title: 'after', kind: jobs },
  afterAny: { title: 'afterAny', kind: flag },
  afterWithinMs: { title: 'afterWithinMs', kind: duration, hint: 'noLimit' },
  start: { title: 'start', kind: time },
  end: { title: 'end', kind: time },
  jitterMs: { title: 'jitterMs', kind: duration, example: '0s' },
  calendars: { title: 'exceptCalendars', kind: names, hint: 'namesNote' },
  overlap: {
    title: 'overlap',
    kind: exact,
    choices: {
      'queue-one': 'overlapQueueOne',
      'queue-all': 'overlapQueueAll',
      skip: 'overlapSkip',
      'cancel-previous': 'overlapCancel',
      allow: 'overlapAllow',
    },
  },
  queueMax: { title: 'queueMax', kind: number, example: '1000' },
  missed: { title: 'missed', kind: exact, choices: { once: 'missedOnce', all: 'missedAll', skip: 'missedSkip' } },
  missedWithinMs: { title: 'missedWithinMs', kind: duration, hint: 'noLimit' },
  startWithinMs: { title: 'startWithinMs', kind: duration, hint: 'noLimit' },
  key: { title: 'key', kind: exact, hint: 'none' },
  concurrency: { title: 'concurrency', kind: number, hint: 'noLimit' },
  rate: { title: 'rate', kind: rate, hint: 'rateNote' },
  share: { title: 'share', kind: number, example: '1' },
  strategy: { title: 'strategy', kind: trimmed, example: 'least-dispatched' },
  worker: { title: 'onlyWorker', kind: exact },
  workerZone: { title: 'workerZone', kind: exact },
  tags: { title: 'tags', kind: names, hint: 'namesNote' },
  parts: { title: 'parts', kind: number },
  summary: { title: 'summary', kind: exact },
  broadcast: { title: 'broadcast', kind: flag },
  sharedWith: { title: 'sharedWith', kind: names, hint: 'namesNote' },
} satisfies Partial<Record<keyof Job, Setting>>;

export type SettingName = keyof typeof table;
export const settings: Readonly<Record<SettingName, Setting>> = table;
const settingNames = Object.keys(table) as SettingName[];

/** A form's raw input. An empty string selects the default. */
export type Fields = Readonly<Record<SettingName, string>>;

/** Advanced settings, grouped into the collapsible sections of the job form. */
export const groups: readonly { title: TextKey; note: TextKey; names: readonly SettingName[] }[] = [
  { title: 'groupPeriod', note: 'groupPeriodNote', names: ['start', 'end', 'jitterMs', 'calendars'] },
  {
    title: 'groupOverlap',
    note: 'groupOverlapNote',
    names: ['overlap', 'queueMax', 'missed', 'missedWithinMs', 'startWithinMs'],
  },
  { title: 'groupLimits', note: 'groupLimitsNote', names: ['key', 'concurrency', 'rate', 'share'] },
  { title: 'groupWorker', note: 'groupWorkerNote', names: ['strategy', 'worker', 'workerZone', 'tags'] },
  { title: 'groupParts', note: 'groupPartsNote', names: ['parts', 'summary', 'broadcast'] },
  { title: 'groupSharing', note: 'groupSharingNote', names: ['sharedWith'] },
];

export function fieldsOf(values: Partial<Job>): Fields {
  const textOf = (name: SettingName): string =>
    values[name] == null ? '' : settings[name].kind.format(values[name] as never);
  return {
    ...(Object.fromEntries(settingNames.map((name) => [name, textOf(name)])) as Fields),
    attemptsMax: String(values.attemptsMax || ''),
    dialect: values.dialect === 'quartz' ? 'quartz' : 'cron',
    priority: String(values.priority ?? 0),
  };
}

/**
 * Returns the value for a field's text, or null for the default. If the text is invalid, throws an error that names the
 * field.
 */
export function parseField(name: SettingName, given: string): unknown {
  const { title, kind } = settings[name];
  try {
    return given.trim() === '' ? null : kind.parse(given);
  } catch (error) {
    throw new Error(`${text(title)}: ${(error as Error).message}`);
  }
}

export function changedNames(fields: Fields, before: Fields): SettingName[] {
  return settingNames.filter((name) => fields[name] !== before[name]);
}

/** Builds a request body from only the fields that differ from `before`, so that other settings stay unchanged. */
export function changedSettings(fields: Fields, before: Fields): Record<string, unknown> {
  const changed = changedNames(fields, before);
  return Object.fromEntries(changed.map((name) => [name, parseField(name, fields[name])]));
}
