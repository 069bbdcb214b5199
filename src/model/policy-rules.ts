/**
 * Checks for the settings in job-policy.proto. Clients and schedulers apply the same checks. Schedulers also
 * apply them when they replay a log, and all schedulers must reach the same state. So any change to a check needs a new
 * version of the replay rules (see replay-rules.ts). Each `…Problem` function returns an error message,
 * or an empty string if the input is valid.
 */

import { nameLengthMax } from '../base/limits.js';
import { dayMs } from '../base/typed-numbers.js';
import { taskd } from '../net/wire/generated/messages.js';
import { costMax, usesProblem } from './budget-rules.js';
import type { SettingName } from './generated/settings.js';
import { catalogue, isSet, jobStrategies, type NamedSetting, settingsOf, strategies } from './setting-catalogue.js';

export const rateCountMax = 1_000_000;
export const ratePerMsMax: number = 31 * dayMs;
export const tagsMax: number = catalogue.tags.max!;
export const labelsMax: number = catalogue.labels.max!;
const labelNameBytesMax = 64;
const labelValueBytesMax = 128;
export const mapItemsMax = 1_000_000;
/** How long a map whose parts have all ended waits for its next item. */
export const itemsWaitMs = 60_000;
/** Maximum size of a run's key (`RunPolicy.key`), and of an idempotency key. */
export const runKeyBytesMax: number = catalogue.key.max!;
export const idempotencyMsMax: number = catalogue.idempotencyMs.max!;
export const debounceMsMax: number = 366 * dayMs;
export const queueMaxDefault = catalogue.queueMax.default as number;
export const lastDateMs: number = catalogue.endMs.max!;
export const calendarDaysMax = 10_000;
export const calendarsMax = 100;

/** Prefix of a strategy name that refers to a picker (a load-balancing strategy) registered by a scheduler plugin. */
export const pluginPrefix = 'plugin:';

const firstOf = (...problems: (string | false)[]): string =>
  problems.find((each) => each !== false && each !== '') || '';

function above(what: string, value: number, max: number): string {
  return value > max ? `${what} is ${value}; at most ${max} is allowed` : '';
}

export function lengthProblem(what: string, text: string, bytesMax: number = nameLengthMax): string {
  return fits(text, bytesMax) ? '' : `${what} has ${Buffer.byteLength(text)} bytes; at most ${bytesMax} are allowed`;
}

/** Checks one field of `message` against the maximum that the catalogue has for it. */
function tooLarge(message: object, name: SettingName): string {
  const value = (message as Record<string, unknown>)[name];
  if (!isSet(value)) return '';
  const { kind, max, choices } = catalogue[name];
  if (kind === 'labels') return labelsProblem(value as taskd.Label[]);
  if (kind === 'costs') return usesProblem(value as taskd.Use[]);
  if (typeof value === 'number') return above(name, value, choices === undefined ? max! : choices.length - 1);
  if (typeof value === 'string') return lengthProblem(name, value, max);
  return Array.isArray(value) ? namesProblem(name, value, max!) : '';
}

/**
 * Replay stores the first problem that it finds, so the order of the checks can't change. The settings of newer rules
 * are therefore checked last, in the order of the catalogue.
 */
function laterProblem(message: object, settings: readonly NamedSetting[]): string {
  let problem = '';
  for (const { name } of settings) problem ||= tooLarge(message, name);
  return problem;
}

/** The settings that came with `replayRulesPolicies`. Their checks are written by hand below. This list never changes. */
// biome-ignore format: a list of words
const firstSettings: readonly string[] = [
  'after', 'afterEndMs', 'afterWithinMs', 'broadcast', 'calendars', 'concurrency', 'endMs', 'everyMs', 'jitterMs', 'key',
  'missed', 'missedWithinMs', 'overlap', 'parts', 'queueMax', 'rate', 'share', 'sharedWith', 'startMs', 'strategy',
  'summary', 'tags', 'worker', 'workerZone',
];
const isLater = ({ name }: NamedSetting): boolean => !firstSettings.includes(name);
const runSettings = settingsOf('RunPolicy').filter(isLater);
const jobSettings = settingsOf('JobPolicy').filter(isLater);

/** Checks the texts about a job. */
export function aboutProblem(put: taskd.JobPut.$Properties): string {
  const { description, owner, externalId } = put;
  return firstOf(
    laterProblem(put, settingsOf('JobAbout')),
    /(?![\t\r\n])\p{Cc}/u.test(description ?? '') && 'description has a control character: use printable ones',
    /\p{Cc}/u.test(owner ?? '') && 'owner has a line break or a control character: write one line',
    /\p{Cc}/u.test(externalId ?? '') && 'externalId has a line break or a control character: write one line',
  );
}

/** Checks the `debounce` of a submission, and the settings that contradict it. */
export function debounceProblem({ debounce, runAtMs, delayMs, policy, parent }: taskd.RunSubmit.$Properties): string {
  const { key, delayMs: quietMs, maxDelayMs } = debounce!;
  if (!key) return 'debounce.key is missing: give the key whose submissions are merged';
  if (Math.max(quietMs ?? 0, maxDelayMs ?? 0) > debounceMsMax) return 'debounce can delay a run by at most 366 days';
  if (maxDelayMs != null && maxDelayMs < (quietMs ?? 0)) {
    return `debounce.maxDelayMs (${maxDelayMs} ms) is less than debounce.delayMs (${quietMs} ms): raise it, or leave it out`;
  }
  const start = runAtMs != null ? 'runAtMs' : delayMs != null ? 'delayMs' : '';
  if (start !== '') return `debounce and ${start} both set the start time: give one of them`;
  if (policy?.startWithinMs) return 'debounce never drops an update, but startWithinMs could: give one of them';
  const parts = policy?.broadcast ? 'broadcast' : policy?.map || policy?.parts || parent != null ? 'parts' : '';
  if (parts !== '') return `debounce and ${parts} are both given: let a debounced run submit the run with parts`;
  const rule = policy?.ordered ? 'ordered' : policy?.overlap ? 'overlap' : '';
  if (rule !== '') return `debounce and ${rule} both decide what follows an earlier run: give one of them`;
  return lengthProblem('debounce.key', key, runKeyBytesMax);
}

function namesProblem(what: string, names: readonly string[], countMax: number): string {
  if (names.length > countMax) return `${what} has ${names.length} entries; at most ${countMax} are allowed`;
  if (names.includes('')) return `${what} has an empty entry: remove it`;
  return firstOf(...names.map((name) => lengthProblem(`an entry of ${what}`, name)));
}

/** Control characters, and lone surrogates, which UTF-8 can't encode. */
const unprintable = /[\p{Cc}\p{Cs}]/u;
/** A UTF-16 code unit takes at most three bytes, so most texts need no count. */
const fits = (text: string, bytesMax: number): boolean =>
  text.length * 3 <= bytesMax || Buffer.byteLength(text) <= bytesMax;

/** True for the usual parts of a label, which pass all checks: printable ASCII without = and commas. */
function isPlain(text: string, bytesMax: number): boolean {
  if (text.length === 0 || text.length > bytesMax) return false;
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code < 0x20 || code > 0x7e || code === 0x3d || code === 0x2c) return false;
  }
  return true;
}

export function labelProblem(name: string, value: string): string {
  if (isPlain(name, labelNameBytesMax) && isPlain(value, labelValueBytesMax)) return '';
  if (name === '') return 'a label has no name: give it one';
  if (!fits(name, labelNameBytesMax)) return lengthProblem("a label's name", name, labelNameBytesMax);
  if (unprintable.test(name)) return "a label's name has a control character or a lone surrogate: use printable text";
  if (name.includes('=') || name.includes(',')) return `the label "${name}" has = or , in its name: leave them out`;
  if (value === '') return `the label "${name}" is empty: give it a value, or leave it out`;
  if (!fits(value, labelValueBytesMax)) return lengthProblem(`the label "${name}"`, value, labelValueBytesMax);
  if (!unprintable.test(value)) return '';
  return `the label "${name}" has a control character or a lone surrogate: use printable text`;
}

/** The `about` of a signal or a wait has the limits of a label's value. */
export function signalAboutProblem(about: string): string {
  if (about === '') return 'about is empty: give an id, or leave it out';
  if (!fits(about, labelValueBytesMax)) return lengthProblem('about', about, labelValueBytesMax);
  return unprintable.test(about) ? 'about has a control character or a lone surrogate: use printable text' : '';
}

/** Checks the labels of a run, a job or a search. The messages quote no value, because values may have to be erased. */
export function labelsProblem(labels: readonly taskd.Label.$Properties[]): string {
  if (labels.length > labelsMax) return `there are ${labels.length} labels; at most ${labelsMax} are allowed`;
  let before = '';
  for (const { name, value } of labels as readonly taskd.Label[]) {
    const problem = labelProblem(name, value);
    if (problem !== '') return problem;
    if (name <= before) return 'the labels are not in order: sort them by name, and give each name once';
    before = name;
  }
  return '';
}

export function limitsProblem(concurrency: number, rate: taskd.Rate.$Properties | null | undefined): string {
  const { count = 0, perMs = 0 } = (rate ?? {}) as taskd.Rate;
  return firstOf(
    above('concurrency', concurrency, catalogue.concurrency.max!),
    rate != null && (count === 0 || perMs === 0) && 'a rate needs a count and a period above 0',
    above("the rate's count", count, rateCountMax),
    above("the rate's period in milliseconds", perMs, ratePerMsMax),
  );
}

export function budgetLimitsProblem(limits: taskd.BudgetLimits.$Properties | null | undefined): string {
  const { concurrency, rate, per } = limits ?? {};
  const ofLabel = per ? labelProblem(per, 'any') : '';
  if (ofLabel !== '') return `per must be the name of a label, but ${ofLabel}`;
  if (!concurrency && rate == null) return 'a budget needs a limit: give rate, concurrency or both';
  if (rate != null && !(rate.count && rate.perMs)) return 'a rate needs a count and a period above 0';
  if (Math.max(concurrency ?? 0, rate?.count ?? 0) > costMax) return `a budget's limits are at most ${costMax}`;
  return (rate?.perMs ?? 0) > ratePerMsMax ? "a rate's period is at most 31 days" : '';
}

/** True if runs with this policy are divided into parts. */
export function hasParts({ parts, broadcast, map }: taskd.RunPolicy): boolean {
  return parts > 0 || broadcast || map;
}

/** Checks `ordered` and the `overlap` of a submission, and the settings that contradict them. */
function orderProblem(policy: taskd.RunPolicy, isOfJob: boolean): string {
  const { ordered, overlap, key, concurrency, broadcast, map } = policy;
  if (!ordered && overlap === 0) return '';
  const rule = ordered ? 'ordered' : 'overlap';
  const parts = map ? 'a map' : broadcast ? 'broadcast' : 'parts';
  const isKnown = [0, taskd.Overlap.OVERLAP_SKIP, taskd.Overlap.OVERLAP_CANCEL_PREVIOUS].includes(overlap);
  return firstOf(
    overlap !== 0 && isOfJob && "a job's overlap is in its policy for runs: put it into job_policy",
    !isKnown && `overlap is ${overlap}: give OVERLAP_CANCEL_PREVIOUS or OVERLAP_SKIP`,
    key === '' && `${rule} applies to the runs with the same key: give a key too`,
    ordered &&
      concurrency > 1 &&
      `ordered runs execute one at a time, but concurrency is ${concurrency}: give one of them`,
    hasParts(policy) &&
      `${rule} can't be combined with ${parts}: submit a run for each item, or give ${rule} to a run that starts the parts and waits for them`,
  );
}

export function runPolicyProblem(policy: taskd.RunPolicy, isOfJob: boolean): string {
  const { key, concurrency, rate, share, strategy, worker, parts, broadcast, map, summary } = policy;
  const known: readonly string[] = isOfJob ? jobStrategies : strategies;
  const isKnown = strategy === '' || strategy.startsWith(pluginPrefix) || known.includes(strategy);
  const hasLimits = concurrency > 0 || rate != null;
  return firstOf(
    tooLarge(policy, 'key'),
    limitsProblem(concurrency, rate),
    hasLimits && key === '' && !isOfJob && 'concurrency and rate apply per key: give a key too',
    tooLarge(policy, 'share'),
    share > 0 && key === '' && 'share applies only to runs with a key: give a key too',
    tooLarge(policy, 'strategy'),
    !isKnown && `there is no strategy "${strategy}": give one of ${known.join(', ')}, or ${pluginPrefix}NAME`,
    tooLarge(policy, 'tags'),
    tooLarge(policy, 'worker'),
    tooLarge(policy, 'workerZone'),
    tooLarge(policy, 'summary'),
    // `laterProblem` checks this too, but release 0.2.0 has stored its problem before the next ones.
    tooLarge(policy, 'startWithinMs'),
    above(map ? 'the number of items' : 'parts', parts, map ? mapItemsMax : catalogue.parts.max!),
    broadcast && (parts > 0 || map) && 'a broadcast has one part for each worker: give parts or broadcast, not both',
    broadcast && (worker !== '' || strategy !== '') && 'a broadcast goes to all workers: omit worker and strategy',
    map && isOfJob && "a job can't be a map: call runs.map in its processor",
    summary !== '' && !hasParts(policy) && 'a summary runs after the parts of a run: give parts or broadcast too',
    policy.allowFailures &&
      summary === '' &&
      'allowFailures lets a summary run after failed parts: give it beside summary, or omit it',
    strategy === 'consistent-hash' && key === '' && !isOfJob && 'consistent-hash chooses by key: give a key too',
    laterProblem(policy, runSettings),
    orderProblem(policy, isOfJob),
  );
}

/** Checks a job's policy. `cron` is the job's cron expression, and `name` is the job's name. */
export function jobPolicyProblem(policy: taskd.JobPolicy, cron: string, name: string): string {
  const { overlap, queueMax, everyMs, afterEndMs, startMs, endMs, jitterMs, calendars, after } = policy;
  const triggers = Object.entries({ cron: cron.length, everyMs, afterEndMs, after: after.length })
    .filter(([, value]) => value > 0)
    .map(([trigger]) => trigger);
  const isBounded = overlap === taskd.Overlap.OVERLAP_ALLOW || overlap === taskd.Overlap.OVERLAP_QUEUE_ALL;
  const everyMsMin = catalogue.everyMs.min!;
  const references = after as taskd.JobReference[];
  return firstOf(
    triggers.length > 1 &&
      `${triggers.join(' and ')} each say when the job fires: give only one of them; in an update, set the other to null`,
    tooLarge(policy, 'overlap'),
    tooLarge(policy, 'missed'),
    tooLarge(policy, 'queueMax'),
    queueMax > 0 && !isBounded && "queueMax applies only if overlap is 'queue-all' or 'allow'",
    everyMs > 0 && everyMs < everyMsMin && `everyMs is ${everyMs}; the minimum is ${everyMsMin}`,
    tooLarge(policy, 'everyMs'),
    tooLarge(policy, 'afterEndMs'),
    tooLarge(policy, 'missedWithinMs'),
    tooLarge(policy, 'afterWithinMs'),
    tooLarge(policy, 'startMs'),
    tooLarge(policy, 'endMs'),
    endMs > 0 && endMs < startMs && 'endMs is before startMs: swap them',
    tooLarge(policy, 'jitterMs'),
    everyMs > 0 && jitterMs > everyMs && 'jitterMs is longer than everyMs: shorten it',
    tooLarge(policy, 'calendars'),
    tooLarge(policy, 'sharedWith'),
    namesProblem(
      'after',
      references.map(({ job }) => job),
      catalogue.after.max!,
    ),
    ...references.map(({ app }) => lengthProblem('an app in after', app)),
    new Set(references.map(referenceName)).size < after.length && 'after lists a job twice: remove one entry',
    references.some(({ app, job }) => app === '' && job === name) && "a job can't run after itself: use afterEndMs",
    after.length > 0 &&
      startMs + endMs + jitterMs + calendars.length > 0 &&
      "startMs, endMs, jitterMs and calendars can't be combined with after: set them on the jobs listed in after",
    after.length > 0 &&
      policy.onlyWorkdays &&
      "onlyWorkdays can't be combined with after: set it on the jobs listed in after",
    policy.afterWithinMs > 0 && after.length === 0 && 'afterWithinMs applies only with after',
    policy.afterAny && after.length === 0 && 'afterAny applies only with after',
    laterProblem(policy, jobSettings),
  );
}

/** Formats a reference to a job as `job`, or as `app/job` if the job belongs to another app. */
export function referenceName({ app, job }: taskd.JobReference.$Properties): string {
  return app ? `${app}/${job}` : job!;
}

export function calendarProblem({ name, days, workdays }: Pick<taskd.Calendar, 'name' | 'days' | 'workdays'>): string {
  return firstOf(
    name === '' && 'the calendar has no name: give it one',
    lengthProblem("the calendar's name", name),
    days.length > calendarDaysMax && `the calendar has ${days.length} days; at most ${calendarDaysMax} are allowed`,
    workdays.length > calendarDaysMax &&
      `the calendar has ${workdays.length} working days; at most ${calendarDaysMax} are allowed`,
  );
}

/** A decoded run policy and the result of its check. `problem` is empty if the policy is valid. */
export interface CheckedPolicy {
  readonly policy: taskd.RunPolicy;
  readonly problem: string;
}

/** Decodes and checks a RunPolicy. `isOfJob` is 1 for the policy of a job, otherwise 0. Never throws. */
export function checkedPolicy(bytes: Uint8Array, isOfJob: number): CheckedPolicy {
  try {
    const policy = taskd.RunPolicy.decode(bytes);
    return { policy, problem: runPolicyProblem(policy, isOfJob === 1) };
  } catch {
    return { policy: new taskd.RunPolicy(), problem: 'the policy is malformed' };
  }
}
