/**
 * Defines how the settings of jobs and runs are parsed and displayed. Flags, job files and text output all use the
 * table `jobSettings`. A setting's key in the table is its name in a job file. Its flag is that name in kebab case:
 * `afterEnd` becomes `--after-end`.
 */

import { jobEndMs } from '../base/option-values.js';
import { attemptsMax, priorityMax, retryDelayMsMax, timeoutMsMax } from '../model/job-definition.js';
import { newNameProblem } from '../model/name-rules.js';
import { type JobReference, missedNames, overlapNames, type Rate } from '../model/policy.js';
import {
  concurrencyMax,
  everyMsMin,
  idempotencyMsMax,
  jitterMsMax,
  jobStrategies,
  partsMax,
  periodMsMax,
  pluginPrefix,
  queueMaxMax,
  rateCountMax,
  ratePerMsMax,
  shareMax,
} from '../net/wire/policy-rules.js';
import { InputError } from './input-error.js';
import { type JobTime, type JobZone, jobInstant, parseJobTime } from './instants.js';
import { exactDuration, parseCount, parseDurationTo, parseRetryDelays } from './quantities.js';
import { shownInstant } from './shown-instants.js';
import {
  fileResidue,
  parseChoice,
  parseCronText,
  parseSwitch,
  parseZone,
  plainText,
  splitList,
  undamaged,
} from './typed-text.js';

/** The syntax of a setting's value. */
export interface Form {
  /** Stands for the value in the help text, such as `<duration>`. */
  readonly placeholder: string;
  /** Set if the value is a name or a key that users choose, or a list of these. */
  readonly isFreeText?: true;
  parse(text: string): unknown;
  /**
   * Replaces `parse` for flags. Job files can't use this stricter parser, because they must accept all that `jobs get`
   * prints.
   */
  parseFlag?(text: string): unknown;
  /** Only for lists: parses one entry of a YAML list. */
  parseEntry?(text: string): unknown;
  /** Builds the value, or an entry of the list, from a mapping in a job file. */
  fromFields?(fields: Readonly<Record<string, string>>): unknown;
  /**
   * Parses the value in the form that taskctl's JSON output uses: a plain number, such as the milliseconds in
   * `timeoutMs`. Job files accept this form too. For a list, parses one entry.
   */
  parsePrinted?(text: string): number;
  /** Formats the value for people. Default: `String`. */
  show?(value: never, nowMs: number): string;
}

export interface Setting extends Form {
  /** The setting's name in the client library, if it differs from its key in `jobSettings`. */
  readonly option?: string;
  /** Set if the setting exists only for jobs, or only for single runs. */
  readonly only?: 'job' | 'run';
  /** The heading under which the help text lists the setting. */
  readonly group: string;
  readonly help: string;
}

const anyCount = parseCount(0, Number.MAX_SAFE_INTEGER);

const count = (min: number, max: number): Form => ({ placeholder: '<n>', parse: parseCount(min, max) });
const choice = (names: readonly string[]): Form => ({ placeholder: '<name>', parse: parseChoice(names) });

function period(minMs: number, maxMs: number): Form {
  const parse = (text: string): number => {
    const ms = parseDurationTo(maxMs)(text);
    if (ms >= minMs) return ms;
    throw new InputError(`it is too short: at least ${exactDuration(minMs)}.`);
  };
  return { placeholder: '<duration>', parse, parsePrinted: anyCount, show: exactDuration };
}

const instant: Form = { placeholder: '<instant>', parse: parseJobTime, show: shownInstant };

/** Returns `text` unchanged. Throws if it is empty, or was decoded from bytes that are not valid UTF-8. */
export function parseText(text: string): string {
  if (text === '') throw new InputError('it is empty, perhaps because a variable is unset: give a value.');
  return undamaged(text);
}

/** Parses a key or a worker's id to search for. It may be any text, because the client library accepts any. */
export function parseKey(text: string): string {
  const problem = fileResidue(text);
  if (problem !== '') throw new InputError(`it ${problem}.`);
  return parseText(text);
}

/** Parses a key or a worker's id to store. Refuses invisible characters, and whitespace at either end. */
export function parseNewKey(text: string): string {
  const problem = newNameProblem(parseKey(text).normalize('NFC'));
  if (problem !== '') throw new InputError(`it ${problem}.`);
  return text;
}

const freeText = (placeholder: string, parse = parseText): Form => ({
  placeholder,
  isFreeText: true,
  parse,
  parseFlag: (text) => parse(parseNewKey(text)),
});

/** Parses the name of an app, job, processor or calendar. taskctl stores these in Unicode's composed form. */
export function parseName(text: string): string {
  return parseText(text).normalize('NFC');
}

/** Splits a list at commas, or parses it as a JSON array. Entries that contain a comma need the JSON form. */
function entriesOf(text: string, parse: (entry: string) => unknown, fromJson: (entry: unknown) => unknown): unknown[] {
  if (!text.trimStart().startsWith('[')) {
    const entries = splitList(text);
    if (entries.includes('')) throw new InputError('the list has an empty entry: remove the extra comma.');
    return entries.map(parse);
  }
  let entries: unknown[];
  try {
    entries = JSON.parse(text);
  } catch {
    throw new InputError(`it is not a JSON array: write a,b or '["a","b"]'.`);
  }
  return entries.map(fromJson);
}

function jsonString(entry: unknown): string {
  if (typeof entry === 'string') return entry;
  throw new InputError(`${JSON.stringify(entry)} is not a string: put it in double quotes.`);
}

const names = (parseEntry: (text: string) => string): Form => ({
  placeholder: '<list>',
  isFreeText: true,
  parse: (text) => entriesOf(text, parseEntry, (entry) => parseEntry(jsonString(entry))),
  parseEntry,
  show: (entries: readonly string[]) => entries.join(', '),
});

function checkFields(fields: object, expected: readonly string[], example: string): void {
  if (Object.keys(fields).sort().join() === expected.join()) return;
  throw new InputError(`give exactly ${expected.join(' and ')}, as in ${example}.`);
}

/**
 * The separator in `APP::JOB`, a reference to a job of another app. A slash wouldn't work, because job names often
 * contain slashes.
 */
const appSeparator = '::';

function parseReference(text: string): JobReference {
  const [app = '', job, ...rest] = text.split(appSeparator);
  if (job === undefined) return parseName(app);
  if (app !== '' && job !== '' && rest.length === 0) return { app: parseName(app), job: parseName(job) };
  throw new InputError(`write a job of another app as APP::JOB, or as '[{"app":"APP","job":"JOB"}]'.`);
}

function referenceFrom(fields: Readonly<Record<string, unknown>>): JobReference {
  checkFields(fields, ['app', 'job'], '{ "app": "billing", "job": "export" }');
  return { app: parseName(jsonString(fields['app'])), job: parseName(jsonString(fields['job'])) };
}

export function referenceText(reference: JobReference): string {
  return typeof reference === 'string' ? reference : `${reference.app}${appSeparator}${reference.job}`;
}

const references: Form = {
  placeholder: '<list>',
  isFreeText: true,
  parse: (text) =>
    entriesOf(text, parseReference, (entry) =>
      typeof entry === 'string' ? parseName(entry) : referenceFrom({ ...(entry as object) }),
    ),
  parseEntry: parseName,
  fromFields: referenceFrom,
  show: (entries: readonly JobReference[]) => entries.map(referenceText).join(', '),
};

const rateCount = parseCount(1, rateCountMax);

const rate: Form = {
  placeholder: '<count/period>',
  parse(text) {
    const [, starts, per] = /^([^/]+)\/ ?([^/]+)$/.exec(plainText(text)) ?? [];
    if (starts === undefined || per === undefined) {
      throw new InputError('a rate must be a count and a period, such as 10/1s or 500/h.');
    }
    return { count: rateCount(starts), perMs: period(1, ratePerMsMax).parse(/^[\dP]/.test(per) ? per : `1${per}`) };
  },
  fromFields(fields) {
    checkFields(fields, ['count', 'perMs'], '{ count: 10, perMs: 1000 }, or write 10/1s');
    return { count: rateCount(fields['count']!), perMs: parseCount(1, ratePerMsMax)(fields['perMs']!) };
  },
  show: (value: Rate) => `${value.count}/${exactDuration(value.perMs)}`,
};

const strategy: Form = {
  placeholder: '<name>',
  parse: (text) =>
    text.startsWith(pluginPrefix) ? parseText(text) : parseChoice([...jobStrategies, `${pluginPrefix}NAME`])(text),
};

const delays: Form = {
  placeholder: '<list>',
  parse: parseRetryDelays,
  parseEntry: parseDurationTo(retryDelayMsMax),
  parsePrinted: anyCount,
};

/** A label of a job. It may be empty. */
const label: Form = { placeholder: '<text>', isFreeText: true, parse: (text) => text, parseFlag: undamaged };

const about = { group: 'About the job:', only: 'job' } as const;
const when = { group: 'When the job fires:', only: 'job' } as const;
const late = { group: 'Overlap and missed fires:', only: 'job' } as const;
const tries = { group: 'Attempts:' };
const once = { group: 'Idempotency:', only: 'run' } as const;
const limits = { group: 'Keys and limits:' };
const where = { group: 'Choosing the worker:' };
const parts = { group: 'Parts:' };

// biome-ignore format: one setting a row
export const jobSettings: Readonly<Record<string, Setting>> = {
  description: { ...about, ...label, help: 'what the job does, for people' },
  owner: { ...about, ...label, help: 'the person or team to ask about the job' },
  externalId: { ...about, ...label, help: 'its id in the system from which it was imported' },
  cron: { ...when, placeholder: '<expression>', parse: parseCronText, help: 'when to run, in 5 or 6 fields' },
  dialect: { ...when, ...choice(['cron', 'quartz']), help: 'syntax of the cron expression: cron or quartz' },
  zone: { ...when, placeholder: '<name>', parse: parseZone, help: 'IANA time zone of the cron expression, the calendars, --start and --end (default: UTC)' },
  every: { ...when, ...period(everyMsMin, periodMsMax), option: 'everyMs', help: 'fire at this interval, counted from --start or from 1970' },
  afterEnd: { ...when, ...period(1, periodMsMax), option: 'afterEndMs', help: 'fire at once, and then this long after each run has ended' },
  after: { ...when, ...references, help: 'fire when each of these jobs has succeeded; APP::JOB is a job of another app' },
  afterAny: { ...when, placeholder: '[on|off]', parse: parseSwitch, show: () => 'yes', help: 'with --after: fire when any of these jobs has succeeded' },
  afterWithin: { ...when, ...period(1_000, periodMsMax), option: 'afterWithinMs', help: 'with --after: ignore successes that are older than this' },
  sharedWith: { ...when, ...names(parseName), help: 'other apps whose jobs may run after this job' },
  start: { ...when, ...instant, option: 'startMs', help: 'no fires before this time' },
  end: { ...when, ...instant, option: 'endMs', help: 'no fires after this time' },
  jitter: { ...when, ...period(0, jitterMsMax), option: 'jitterMs', help: 'delay each fire by up to this long' },
  calendars: { ...when, ...names(parseName), help: 'no fires on the days of these calendars; see "taskctl calendars"' },
  overlap: { ...late, ...choice(overlapNames), help: `what to do if the job fires while an earlier run is unfinished: ${overlapNames.join(', ')} (default: queue-one)` },
  queueMax: { ...late, ...count(1, queueMaxMax), help: 'maximum number of waiting runs (--overlap queue-all) or unfinished runs (--overlap allow) (default: 1000)' },
  missed: { ...late, ...choice(missedNames), help: `which late fires create a run: ${missedNames.join(', ')} (default: once)` },
  missedWithin: { ...late, ...period(1_000, periodMsMax), option: 'missedWithinMs', help: 'skip fires that are overdue by more than this' },
  timeout: { ...tries, ...period(0, timeoutMsMax), option: 'timeoutMs', help: 'time limit for one attempt' },
  startWithin: { ...tries, ...period(1, periodMsMax), option: 'startWithinMs', help: 'start no attempt later than this after the run was first due' },
  priority: { ...tries, ...count(0, priorityMax), help: '0 to 9; higher priorities start first' },
  attempts: { ...tries, ...count(1, attemptsMax), option: 'attemptsMax', parsePrinted: parseCount(0, attemptsMax), help: 'maximum number of attempts' },
  delays: { ...tries, ...delays, option: 'delaysMs', help: 'delays before the 2nd, 3rd … attempt, such as 1s,10s,1m' },
  idempotencyKey: { ...once, ...freeText('<key>'), help: 'create no new run if the app already has a run with this key' },
  idempotencyTime: { ...once, ...period(0, idempotencyMsMax), option: 'idempotencyMs', help: 'keep the idempotency key for this long, and at least until the run ends (default: 24h)' },
  key: { ...limits, ...freeText('<key>'), help: 'groups runs, for example by customer; runs with different keys take turns' },
  concurrency: { ...limits, ...count(1, concurrencyMax), help: 'maximum number of runs at the same time' },
  rate: { ...limits, ...rate, help: 'maximum number of attempts started per sliding window, such as 10/1s' },
  share: { ...limits, ...count(1, shareMax), help: 'number of runs with this key that start per turn (default: 1)' },
  strategy: { ...where, ...strategy, help: `${jobStrategies.join(', ')} or plugin:NAME (default: least-dispatched)` },
  tags: { ...where, ...names(parseText), help: 'only workers that have all these tags' },
  worker: { ...where, ...freeText('<id>'), help: 'only the worker with this id' },
  workerZone: { ...where, ...freeText('<name>'), help: 'prefer workers in this zone' },
  parts: { ...parts, ...count(1, partsMax), help: 'split each run into this many parts, and call the processor for each' },
  broadcast: { ...parts, placeholder: '[on|off]', parse: parseSwitch, show: () => 'yes', help: 'run one part on each connected worker' },
  summary: { ...parts, ...freeText('<processor>', parseName), help: 'the processor that runs when all parts have ended' },
};

/** The keys of the settings that say when a job fires. A job has at most one of them. */
export const scheduleNames: readonly string[] = ['cron', 'every', 'afterEnd', 'after'];

/** Returns the keys of the settings that apply to `kind`: a job, or a single run. */
export function settingNames(kind: 'job' | 'run'): string[] {
  return Object.keys(jobSettings).filter((name) => (jobSettings[name]!.only ?? kind) === kind);
}

export function optionName(name: string): string {
  return jobSettings[name]!.option ?? name;
}

/**
 * Returns the parsed settings with `start` and `end` as milliseconds since 1970. `label` names a setting in an error
 * message.
 */
export function withInstants<T extends object>(values: T, zone: JobZone, label: (name: string) => string): T {
  const instants = ['start', 'end'].flatMap((name) => {
    const time = Reflect.get(values, name) as JobTime | 'none' | undefined;
    if (typeof time !== 'object') return [];
    const ms = jobInstant(label(name), time, zone);
    return [[name, name === 'end' ? jobEndMs(ms) : ms]];
  });
  return { ...values, ...Object.fromEntries(instants) };
}

/**
 * Converts parsed settings to options of the client library. `values` uses the keys of `jobSettings`. Only the keys in
 * `names` are converted.
 */
export function clientOptions(values: object, names: readonly string[]): Record<string, unknown> {
  const options: Record<string, unknown> = {};
  for (const name of names) {
    const value: unknown = Reflect.get(values, name);
    if (value === undefined) continue;
    if (name !== 'attempts' && name !== 'delays') options[optionName(name)] = value;
    else options['retry'] = { ...(options['retry'] as object), [optionName(name)]: value };
  }
  return options;
}

/**
 * Formats settings for display. `options` uses the client library's names; the result uses the keys of `jobSettings`.
 */
export function shownSettings(options: object, nowMs: number): Record<string, string> {
  return Object.fromEntries(
    Object.entries(jobSettings).flatMap(([name, { show = String }]) => {
      const value: unknown = Reflect.get(options, optionName(name));
      return value === undefined ? [] : [[name, show(value as never, nowMs)]];
    }),
  );
}
