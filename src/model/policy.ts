/** Converts the policies of runs and jobs between their options in the library and their fields in log records. */

import { ErrorCode, TaskdError } from '../base/errors.js';
import { checkBoolean, checkInteger, instantMs, jobEndMs } from '../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../base/options.js';
import type { Duration } from '../base/time-options.js';
import { taskd } from '../net/wire/generated/messages.js';
import { checkedUses, usesIn } from './budgets.js';
import { type VersionCheck, versionFields, versionNames } from './expected-version.js';
import type { JobPolicy, RunPolicy } from './generated/settings.js';
import { checkedLabels, hasOnlyLabels, labelsIn } from './labels.js';
import { jobPolicyProblem, rateCountMax, ratePerMsMax, runPolicyProblem } from './policy-rules.js';
import {
  isSet,
  type JobReference,
  type Rate,
  type Setting,
  type Strategy,
  settingsOf,
  submissionOverlap,
} from './setting-catalogue.js';

export type { JobPolicy, JobReference, Rate, RunPolicy, Strategy };

/** Converts one setting between its form in the API and its form in a log record. */
interface Codec {
  encode(value: unknown, name: string): unknown;
  decode?(field: never): unknown;
}

const invalid = (name: string, value: unknown, remedy: string): TaskdError =>
  new TaskdError(ErrorCode.INVALID, `${name} is ${shown(value)}: give ${remedy}`);

const integer = (min: number, max: number): Codec => ({
  encode(value, name) {
    checkInteger(value, name, min, max);
    return value;
  },
});

/** Throws INVALID unless `value` is a non-empty string without lone surrogates, which UTF-8 can't encode. */
export function checkedText(value: unknown, name: string): string {
  if (typeof value !== 'string' || value === '') throw invalid(name, value, 'a string that is not empty');
  if (/\p{Cs}/u.test(value)) throw invalid(name, value, 'text without a lone surrogate');
  return value;
}

const text: Codec = { encode: checkedText };

const flag: Codec = {
  encode(value, name) {
    checkBoolean(value, name);
    return value;
  },
};

const listOf = (entry: Codec): Codec => ({
  encode(value, name) {
    if (!Array.isArray(value)) throw invalid(name, value, 'an array');
    return value.map((each) => entry.encode(each, `an entry of ${name}`));
  },
  decode: (entries: never[]) => entries.map((each) => entry.decode?.(each) ?? each),
});

const choice = (names: readonly string[]): Codec => ({
  encode(value, name) {
    if (!names.includes(value as string)) throw invalid(name, value, `one of ${names.join(', ')}`);
    return names.indexOf(value as string);
  },
  decode: (index: number) => names[index],
});

const instant: Codec = { encode: (value, name) => Math.ceil(instantMs(value, name)) };
/** The number 0 means "no end", but a `Date` is always an end. */
const end: Codec = { encode: (value, name) => (value === 0 ? 0 : jobEndMs(Math.ceil(instantMs(value, name)))) };

const rate: Codec = {
  encode(value, name) {
    checkOptions(
      value,
      name,
      { count: true, perMs: true },
      { max: 'did you mean count?', duration: 'did you mean perMs?' },
    );
    const { count = null, perMs = null } = value as Partial<Rate>;
    checkInteger(count, `${name}.count`, 1, rateCountMax);
    checkInteger(perMs, `${name}.perMs`, 1, ratePerMsMax);
    return { count, perMs };
  },
  decode: ({ count, perMs }: Rate) => ({ count, perMs }),
};

const reference: Codec = {
  encode(value, name) {
    if (typeof value === 'string') return { app: '', job: checkedText(value, name) };
    checkOptions(value, name, { app: true, job: true });
    const { app, job } = value as Partial<taskd.JobReference>;
    return { app: checkedText(app, `the app in ${name}`), job: checkedText(job, `the job in ${name}`) };
  },
  decode: ({ app, job }: taskd.JobReference) => (app === '' ? job : { app, job }),
};

const labels: Codec = { encode: checkedLabels, decode: labelsIn };
const costs: Codec = { encode: checkedUses, decode: usesIn };

function codecOf(setting: Setting): Codec {
  const { kind } = setting;
  if (kind === 'count' || kind === 'duration') return integer(setting.min, setting.max);
  if (kind === 'choice') return choice(setting.choices);
  if (kind === 'texts' || kind === 'names') return listOf(text);
  const others: Record<string, Codec> = { flag, rate, labels, costs, start: instant, end, jobs: listOf(reference) };
  return others[kind] ?? text;
}

const codecsOf = (of: Setting['of']): Readonly<Record<string, Codec>> =>
  Object.fromEntries(settingsOf(of).map((setting) => [setting.name, codecOf(setting)]));

const runSettings = codecsOf('RunPolicy');
const jobSettings = codecsOf('JobPolicy');
const overlap: Codec = {
  encode(value, name) {
    choice(submissionOverlap.choices).encode(value, name);
    return jobSettings['overlap']!.encode(value, name);
  },
  decode: (field) => jobSettings['overlap']!.decode!(field),
};
const submissionSettings = { ...runSettings, overlap };
const limitSettings = { concurrency: runSettings['concurrency']!, rate };

function namesOf<T>(settings: object): OptionNames<T> {
  return Object.fromEntries(Object.keys(settings).map((name) => [name, true])) as OptionNames<T>;
}

export const runPolicyNames: OptionNames<RunPolicy> = namesOf(runSettings);
export const jobPolicyNames: OptionNames<JobPolicy> = namesOf(jobSettings);

/**
 * Converts the settings in `options` to the fields of a log record. Omits settings that have their default value, and
 * returns undefined if no field remains.
 */
function encoded(options: object, settings: Readonly<Record<string, Codec>>): object | undefined {
  let fields: Record<string, unknown> | undefined;
  for (const name in options) {
    const setting = settings[name];
    const value: unknown = setting && (options as Record<string, unknown>)[name];
    const field = value === undefined ? undefined : setting!.encode(value, name);
    if (isSet(field)) (fields ??= {})[name] = field;
  }
  return fields;
}

/** Returns the settings in `message` that don't have their defaults. */
function decoded(message: object | null | undefined, settings: Readonly<Record<string, Codec>>): object {
  const options: Record<string, unknown> = {};
  // A decoded message has only the fields that were sent, which are far fewer than the settings.
  for (const name of Object.keys(message ?? options)) {
    const field = (message as Record<string, unknown>)[name];
    const setting = isSet(field) ? settings[name] : undefined;
    if (setting !== undefined) options[name] = setting.decode?.(field as never) ?? field;
  }
  return options;
}

function refuse(problem: string): void {
  if (problem !== '') throw new TaskdError(ErrorCode.INVALID, problem);
}

/**
 * Validates the options and returns their RunPolicy, or null if all have their defaults. `items` is the number of items
 * passed to `runs.map`. Throws INVALID.
 * @internal
 */
export function runPolicyOf(options: RunPolicy, user: 'run' | 'job', items?: number): taskd.RunPolicy | null {
  const fields = encoded(options, user === 'job' ? runSettings : submissionSettings);
  if (fields === undefined && items === undefined) return null;
  const policy = new taskd.RunPolicy(items === undefined ? fields : { ...fields, map: true, parts: items });
  // The codec of labels has checked them.
  if (!hasOnlyLabels(policy)) refuse(runPolicyProblem(policy, user === 'job'));
  return policy;
}

/** Returns the JobPolicy for the options, or null. Throws INVALID. @internal */
export function jobPolicyFor(options: JobPolicy<unknown>, cron: string, name: string): taskd.JobPolicy | null {
  const fields = encoded(options, jobSettings);
  if (fields === undefined) return null;
  const policy = new taskd.JobPolicy(fields);
  refuse(jobPolicyProblem(policy, cron, name));
  return policy;
}

/** @internal */
export function policyIn(view: taskd.JobView): RunPolicy & JobPolicy {
  return { ...decoded(view.policy, runSettings), ...decoded(view.jobPolicy, jobSettings) };
}

/** Returns the settings in the policy of a run, with the `overlap` of its submission. @internal */
export function runPolicyIn(policy: taskd.RunPolicy.$Properties): RunPolicy {
  // The `parts` of a map count its items.
  return decoded(policy.map ? { ...policy, parts: 0 } : policy, submissionSettings);
}

/** Returns only the job's `RunPolicy` and `JobPolicy` properties. */
export function policyOf(job: RunPolicy & JobPolicy): RunPolicy & JobPolicy {
  return Object.fromEntries(Object.entries(job).filter(([name]) => name in runSettings || name in jobSettings));
}

/** Limits for all runs of an app. */
export type AppLimits<D = number> = Pick<RunPolicy<D>, 'concurrency' | 'rate'>;

/** @internal */
export function limitFields(given: AppLimits<Duration> & VersionCheck): taskd.AppLimits.$Properties {
  const limits = checkOptions(given, 'the limits', { ...namesOf<AppLimits>(limitSettings), ...versionNames });
  return { ...encoded(limits, limitSettings), ...versionFields(limits) };
}

/** @internal */
export function limitsIn(message: taskd.AppLimits.$Properties | null | undefined): AppLimits {
  return decoded(message, limitSettings);
}
