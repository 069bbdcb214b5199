/**
 * Defines how the settings of jobs and runs are parsed and displayed. Flags, job files and text output all use the
 * table `jobSettings`, which gives each setting of the catalogue the form of its kind. A setting's key in the table is
 * its name in a job file. Its flag is that name in kebab case: `afterEnd` becomes `--after-end`.
 */

import { jobEndMs } from '../base/option-values.js';
import { costMax } from '../model/budget-rules.js';
import type { Labels } from '../model/labels.js';
import { newNameProblem } from '../model/name-rules.js';
import type { JobReference, Rate } from '../model/policy.js';
import { pluginPrefix, rateCountMax, ratePerMsMax } from '../model/policy-rules.js';
import { allSettings, type Costs, inGroupOrder, jobStrategies, type NamedSetting } from '../model/setting-catalogue.js';
import { InputError } from './input-error.js';
import { type JobTime, type JobZone, jobInstant, parseJobTime } from './instants.js';
import { jsonText } from './json.js';
import { exactDuration, parseCount, parseDurationTo, parseRetryDelays } from './quantities.js';
import { shownInstant } from './shown-instants.js';
import {
  fileResidue,
  parseChoice,
  parseFilledText,
  parseSwitch,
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
  /** Only for a flag that may be repeated: its name, which is in the singular, and how it adds to the earlier values. */
  readonly repeated?: { readonly flag: string; parse(text: string, before: never): unknown };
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

export interface Setting extends Form, Pick<NamedSetting, 'name' | 'of'> {
  /** The heading under which the help text lists the setting. */
  readonly heading: string;
  readonly help: string;
}

const anyCount = parseCount(0, Number.MAX_SAFE_INTEGER);

export function period(minMs: number, maxMs: number): Form {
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

export const rateForm = (countMax: number): Form => ({
  placeholder: '<count/period>',
  parse(text) {
    const [, starts, per] = /^([^/]+)\/ ?([^/]+)$/.exec(plainText(text)) ?? [];
    if (starts === undefined || per === undefined) {
      throw new InputError('a rate must be a count and a period, such as 10/1s or 500/h.');
    }
    return {
      count: parseCount(1, countMax)(starts),
      perMs: period(1, ratePerMsMax).parse(/^[\dP]/.test(per) ? per : `1${per}`),
    };
  },
  fromFields(fields) {
    checkFields(fields, ['count', 'perMs'], '{ count: 10, perMs: 1000 }, or write 10/1s');
    return { count: parseCount(1, countMax)(fields['count']!), perMs: parseCount(1, ratePerMsMax)(fields['perMs']!) };
  },
  show: (value: Rate) => `${value.count}/${exactDuration(value.perMs)}`,
});

/**
 * Parses `name=value` or a JSON object, and adds it to the labels of the flags before it. Text that looks like a mistake
 * is allowed only in JSON. The client library checks the limits.
 */
export function parseLabel(text: string, before: Labels = {}): Labels {
  const entries = /^\s*\{/.test(text) ? jsonLabels(text) : [plainLabel(parseKey(text))];
  for (const [name, value] of entries) {
    if (Object.hasOwn(before, name) && before[name] !== value) {
      throw new InputError(`the label ${name} is given twice: give it one value.`);
    }
  }
  return { ...before, ...Object.fromEntries(entries) };
}

const jsonLabelExample = `'{"tenant":"acme"}'`;

function plainLabel(text: string): [string, string] {
  const [, name, value] = /^([^=]+)=(.*)$/s.exec(text) ?? [];
  if (name === undefined || value === undefined)
    throw new InputError('write a label as name=value, such as tenant=acme.');
  if (/[,\uff0c].*=/s.test(value)) {
    throw new InputError(
      `it looks like several labels: give each on its own, or write JSON such as ${jsonLabelExample}.`,
    );
  }
  for (const [what, part] of Object.entries({ name, value: parseText(value) })) {
    const problem = newNameProblem(part.normalize('NFC'));
    if (problem !== '') throw new InputError(`its ${what} ${problem}.`);
  }
  return [name, value];
}

function jsonLabels(text: string): [string, string][] {
  return jsonEntries(text, 'tenant=acme', jsonLabelExample).map(([name, value]) => [name, jsonString(value)]);
}

function jsonEntries(text: string, ...examples: string[]): [string, unknown][] {
  try {
    return Object.entries(JSON.parse(text));
  } catch {
    throw new InputError(`it is not a JSON object: write ${examples.join(' or ')}.`);
  }
}

/** Formats labels or costs for people. Text that could pass for a further entry, or has invisible characters, gets quotes. */
export function labelsText(all: Labels | Costs): string {
  const quoted = (text: string): string => (/[,"\p{C}]|^\s|\s$/u.test(text) ? jsonText(text) : text);
  return Object.entries(all)
    .map(([name, value]) => `${quoted(name)}=${quoted(String(value))}`)
    .join(', ');
}

const labels: Form = {
  placeholder: '<name=value>',
  parse: parseLabel,
  repeated: { flag: 'label', parse: parseLabel },
  fromFields: (fields) => fields,
  show: labelsText,
};

const parseCost = parseCount(1, costMax);
const costExample = 'tokens=500';

/**
 * Parses `budget=cost`, a list of these, or a JSON object, and adds it to the costs of the flags before it. The client
 * library checks the limits.
 */
function parseCosts(text: string, before: Costs = {}): Costs {
  const entries = /^\s*\{/.test(text)
    ? jsonEntries(text, costExample, `'{"tokens":500}'`).map(([name, cost]) => [name, JSON.stringify(cost)] as const)
    : splitList(parseKey(text)).map(plainCost);
  return withCosts(before, entries);
}

function plainCost(text: string): [string, string] {
  const [, name, cost] = /^(.*\S)\s*=\s*([^=]+)$/s.exec(text) ?? [];
  if (name !== undefined) return [name, cost!];
  throw new InputError(`write each budget with its cost, such as ${costExample}, without separators in the number.`);
}

function withCosts(before: Costs, entries: readonly (readonly [name: string, cost: string])[]): Costs {
  const all = new Map(Object.entries(before));
  for (const [typed, cost] of entries) {
    const name = parseName(typed);
    if (all.has(name)) throw new InputError(`the budget ${name} is given twice: give it one cost.`);
    all.set(name, parseCost(cost));
  }
  return Object.fromEntries(all);
}

const costs: Form = {
  placeholder: '<budget=cost>',
  parse: parseCosts,
  repeated: { flag: 'uses', parse: parseCosts },
  fromFields: (fields) => withCosts({}, Object.entries(fields)),
  show: labelsText,
};

const strategy: Form = {
  placeholder: '<name>',
  parse: (text) =>
    text.startsWith(pluginPrefix) ? parseText(text) : parseChoice([...jobStrategies, `${pluginPrefix}NAME`])(text),
};

const forms: Readonly<Record<NamedSetting['kind'], (setting: Required<NamedSetting>) => Form>> = {
  // In JSON output, a count with a second name is 0 if it has its default.
  count: ({ min, max, shortName }) => ({
    placeholder: '<n>',
    parse: parseCount(min, max),
    ...(shortName && { parsePrinted: parseCount(0, max) }),
  }),
  duration: ({ min, max }) => period(min, max),
  flag: () => ({ placeholder: '[on|off]', parse: parseSwitch, show: () => 'yes' }),
  choice: ({ choices }) => ({ placeholder: '<name>', parse: parseChoice(choices) }),
  text: ({ placeholder = '<text>' }) => freeText(placeholder),
  name: ({ placeholder = '<name>' }) => freeText(placeholder, parseName),
  texts: () => names(parseText),
  names: () => names(parseName),
  labels: () => labels,
  costs: () => costs,
  // These texts may be empty.
  about: () => ({ placeholder: '<text>', isFreeText: true, parse: (text) => text, parseFlag: undamaged }),
  cron: () => ({ placeholder: '<expression>', parse: parseFilledText }),
  zone: () => ({ placeholder: '<name>', parse: parseFilledText }),
  start: () => instant,
  end: () => instant,
  jobs: () => references,
  rate: () => rateForm(rateCountMax),
  strategy: () => strategy,
  delays: ({ max }) => ({
    placeholder: '<list>',
    parse: parseRetryDelays,
    parseEntry: parseDurationTo(max),
    parsePrinted: anyCount,
  }),
};

const when = 'When the job fires:';
const headings: Readonly<Record<NamedSetting['group'], string>> = {
  about: 'About the job:',
  ...{ schedule: when, after: when, sharing: when, period: when },
  overlap: 'Overlap and missed fires:',
  attempts: 'Attempts:',
  idempotency: 'Idempotency:',
  labels: 'Labels:',
  limits: 'Keys and limits:',
  worker: 'Choosing the worker:',
  parts: 'Parts:',
};

function entryOf(setting: NamedSetting): [string, Setting] {
  const { name, of, choices, default: usual } = setting;
  const form = forms[setting.kind](setting as Required<NamedSetting>);
  const listed = choices === undefined ? '' : `: ${choices.join(choices.length === 2 ? ' or ' : ', ')}`;
  const note = usual === undefined ? '' : ` (default: ${(form.show ?? String)(usual as never, 0)})`;
  const entry = { ...form, name, of, heading: headings[setting.group], help: setting.help + listed + note };
  return [setting.shortName ?? name.replace(/Ms$/, ''), entry];
}

export const jobSettings: Readonly<Record<string, Setting>> = Object.fromEntries(
  inGroupOrder(allSettings).map(entryOf),
);

/** The keys of the settings that say when a job fires. A job has at most one of them. */
export const scheduleNames: readonly string[] = ['cron', 'every', 'afterEnd', 'after'];

/** Returns the keys of the settings that apply to `kind`: a job, or a single run. */
export function settingNames(kind: 'job' | 'run'): string[] {
  const foreign = kind === 'job' ? ['Submission'] : ['JobPolicy', 'JobAbout', 'JobDefinition'];
  return Object.keys(jobSettings).filter((name) => !foreign.includes(jobSettings[name]!.of));
}

export function optionName(name: string): string {
  return jobSettings[name]!.name;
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
    if (jobSettings[name]!.of !== 'Retry') options[optionName(name)] = value;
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
