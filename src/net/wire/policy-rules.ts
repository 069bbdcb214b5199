/**
 * Limits and checks for the settings in job-policy.proto. Clients and schedulers apply the same checks. Schedulers also
 * apply them when they replay a log, and all schedulers must reach the same state. So any change to a check needs a new
 * version of the replay rules (see model/replay-rules.ts). Each `…Problem` function returns an error message,
 * or an empty string if the input is valid.
 */

import { flatText } from '../../base/flat-text.js';
import { nameLengthMax } from '../../base/limits.js';
import { taskd } from './generated/messages.js';

const dayMs = 86_400_000;

export const concurrencyMax = 1_000_000;
export const rateCountMax = 1_000_000;
export const ratePerMsMax: number = 31 * dayMs;
export const shareMax = 1_000;
export const tagsMax = 32;
export const partsMax = 10_000;
export const mapItemsMax = 1_000_000;
/** Maximum size of a run's key (`RunPolicy.key`), and of an idempotency key. */
export const runKeyBytesMax = 256;
export const idempotencyMsMax: number = 366 * dayMs;
export const debounceMsMax: number = 366 * dayMs;
export const queueMaxDefault = 1_000;
export const queueMaxMax = 100_000;
export const everyMsMin = 100;
/** Maximum length of a job's intervals and time windows, such as `everyMs` and `missedWithinMs`. */
export const periodMsMax: number = 10 * 366 * dayMs;
export const jitterMsMax: number = dayMs;
/**
 * Maximum number of jobs in a job's `after` list. The results of all these jobs must fit into one dispatch, the message
 * that sends a run to a worker.
 */
const afterMax = 10;
const jobCalendarsMax = 16;
const sharedWithMax = 100;
export const calendarDaysMax = 10_000;
export const calendarsMax = 100;
/** Maximum sizes of a job's labels, in bytes. */
export const labelBytesMax = { description: 1_024, owner: 256, externalId: 64 } as const;

export const strategies = ['least-dispatched', 'round-robin', 'random', 'consistent-hash', 'failover'] as const;
/** The strategies of jobs. Replay checks the strategy of a single run, so that list can't grow without new rules. */
export const jobStrategies: readonly string[] = [...strategies, 'failover-last'];
/** Prefix of a strategy name that refers to a picker (a load-balancing strategy) registered by a scheduler plugin. */
export const pluginPrefix = 'plugin:';

const firstOf = (...problems: (string | false)[]): string =>
  problems.find((each) => each !== false && each !== '') || '';

function above(what: string, value: number, max: number): string {
  return value > max ? `${what} is ${value}; at most ${max} is allowed` : '';
}

export function lengthProblem(what: string, text: string, bytesMax: number = nameLengthMax): string {
  const bytes = Buffer.byteLength(text);
  return bytes > bytesMax ? `${what} has ${bytes} bytes; at most ${bytesMax} are allowed` : '';
}

/** Checks a job's labels. */
export function labelsProblem({ description, owner, externalId }: taskd.JobPut.$Properties): string {
  return firstOf(
    lengthProblem('description', description ?? '', labelBytesMax.description),
    lengthProblem('owner', owner ?? '', labelBytesMax.owner),
    lengthProblem('externalId', externalId ?? '', labelBytesMax.externalId),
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
  return lengthProblem('debounce.key', key, runKeyBytesMax);
}

function namesProblem(what: string, names: readonly string[], countMax: number): string {
  if (names.length > countMax) return `${what} has ${names.length} entries; at most ${countMax} are allowed`;
  if (names.includes('')) return `${what} has an empty entry: remove it`;
  return firstOf(...names.map((name) => lengthProblem(`an entry of ${what}`, name)));
}

export function limitsProblem(concurrency: number, rate: taskd.Rate.$Properties | null | undefined): string {
  const { count = 0, perMs = 0 } = (rate ?? {}) as taskd.Rate;
  return firstOf(
    above('concurrency', concurrency, concurrencyMax),
    rate != null && (count === 0 || perMs === 0) && 'a rate needs a count and a period above 0',
    above("the rate's count", count, rateCountMax),
    above("the rate's period in milliseconds", perMs, ratePerMsMax),
  );
}

/** True if runs with this policy are divided into parts. */
export function hasParts({ parts, broadcast, map }: taskd.RunPolicy): boolean {
  return parts > 0 || broadcast || map;
}

export function runPolicyProblem(policy: taskd.RunPolicy, isOfJob: boolean): string {
  const { key, concurrency, rate, share, strategy, worker, parts, broadcast, map, summary } = policy;
  const known: readonly string[] = isOfJob ? jobStrategies : strategies;
  const isKnown = strategy === '' || strategy.startsWith(pluginPrefix) || known.includes(strategy);
  const hasLimits = concurrency > 0 || rate != null;
  return firstOf(
    lengthProblem('key', key, runKeyBytesMax),
    limitsProblem(concurrency, rate),
    hasLimits && key === '' && !isOfJob && 'concurrency and rate apply per key: give a key too',
    above('share', share, shareMax),
    share > 0 && key === '' && 'share applies only to runs with a key: give a key too',
    lengthProblem('strategy', strategy),
    !isKnown && `there is no strategy "${strategy}": give one of ${known.join(', ')}, or ${pluginPrefix}NAME`,
    namesProblem('tags', policy.tags, tagsMax),
    lengthProblem('worker', worker),
    lengthProblem('workerZone', policy.workerZone),
    lengthProblem('summary', summary),
    above('startWithinMs', policy.startWithinMs, periodMsMax),
    above(map ? 'the number of items' : 'parts', parts, map ? mapItemsMax : partsMax),
    broadcast && (parts > 0 || map) && 'a broadcast has one part for each worker: give parts or broadcast, not both',
    broadcast && (worker !== '' || strategy !== '') && 'a broadcast goes to all workers: omit worker and strategy',
    map && isOfJob && "a job can't be a map: call runs.map in its processor",
    summary !== '' && !hasParts(policy) && 'a summary runs after the parts of a run: give parts or broadcast too',
    strategy === 'consistent-hash' && key === '' && !isOfJob && 'consistent-hash chooses by key: give a key too',
  );
}

/** Checks a job's policy. `cron` is the job's cron expression, and `name` is the job's name. */
export function jobPolicyProblem(policy: taskd.JobPolicy, cron: string, name: string): string {
  const { overlap, queueMax, everyMs, afterEndMs, startMs, endMs, jitterMs, calendars, after } = policy;
  const triggers = Object.entries({ cron: cron.length, everyMs, afterEndMs, after: after.length })
    .filter(([, value]) => value > 0)
    .map(([trigger]) => trigger);
  const isBounded = overlap === taskd.Overlap.OVERLAP_ALLOW || overlap === taskd.Overlap.OVERLAP_QUEUE_ALL;
  const references = after as taskd.JobReference[];
  return firstOf(
    triggers.length > 1 &&
      `${triggers.join(' and ')} each say when the job fires: give only one of them; in an update, set the other to null`,
    above('overlap', overlap, taskd.Overlap.OVERLAP_CANCEL_PREVIOUS),
    above('missed', policy.missed, taskd.Missed.MISSED_SKIP),
    above('queueMax', queueMax, queueMaxMax),
    queueMax > 0 && !isBounded && "queueMax applies only if overlap is 'queue-all' or 'allow'",
    everyMs > 0 && everyMs < everyMsMin && `everyMs is ${everyMs}; the minimum is ${everyMsMin}`,
    above('everyMs', everyMs, periodMsMax),
    above('afterEndMs', afterEndMs, periodMsMax),
    above('missedWithinMs', policy.missedWithinMs, periodMsMax),
    above('afterWithinMs', policy.afterWithinMs, periodMsMax),
    above('startMs', startMs, lastDateMs),
    above('endMs', endMs, lastDateMs),
    endMs > 0 && endMs < startMs && 'endMs is before startMs: swap them',
    above('jitterMs', jitterMs, jitterMsMax),
    everyMs > 0 && jitterMs > everyMs && 'jitterMs is longer than everyMs: shorten it',
    namesProblem('calendars', calendars, jobCalendarsMax),
    namesProblem('sharedWith', policy.sharedWith, sharedWithMax),
    namesProblem(
      'after',
      references.map(({ job }) => job),
      afterMax,
    ),
    ...references.map(({ app }) => lengthProblem('an app in after', app)),
    new Set(references.map(referenceName)).size < after.length && 'after lists a job twice: remove one entry',
    references.some(({ app, job }) => app === '' && job === name) && "a job can't run after itself: use afterEndMs",
    after.length > 0 &&
      startMs + endMs + jitterMs + calendars.length > 0 &&
      "startMs, endMs, jitterMs and calendars can't be combined with after: set them on the jobs listed in after",
    policy.afterWithinMs > 0 && after.length === 0 && 'afterWithinMs applies only with after',
    policy.afterAny && after.length === 0 && 'afterAny applies only with after',
  );
}

/** Names a setting of the job that needs replay rules 18, or returns an empty string. */
export function gatewaySettingOf({ policy, jobPolicy }: taskd.JobPut.$Properties): string {
  return firstOf(
    jobPolicy?.afterAny === true && 'afterAny',
    policy?.strategy === 'failover-last' && "the strategy 'failover-last'",
  );
}

/** The end of the year 9999. */
export const lastDateMs = 253_402_300_799_999;

/** Formats a reference to a job as `job`, or as `app/job` if the job belongs to another app. */
export function referenceName({ app, job }: taskd.JobReference.$Properties): string {
  return app ? `${app}/${job}` : job!;
}

export function calendarProblem({ name, days }: taskd.Calendar): string {
  return firstOf(
    name === '' && 'the calendar has no name: give it one',
    lengthProblem("the calendar's name", name),
    days.length > calendarDaysMax && `the calendar has ${days.length} days; at most ${calendarDaysMax} are allowed`,
  );
}

/**
 * A decoded run policy and the result of its check. `problem` is empty if the policy is valid. Runs with equal policies
 * share one such object.
 */
export interface CheckedPolicy {
  readonly policy: taskd.RunPolicy;
  readonly problem: string;
}

/** Decodes and checks a RunPolicy. `isOfJob` is 1 for the policy of a job, otherwise 0. Never throws. */
export function checkedPolicy(bytes: Uint8Array, isOfJob: number): CheckedPolicy {
  try {
    const policy = taskd.RunPolicy.decode(bytes);
    if (policy.key !== '') policy.key = flatText(policy.key);
    return { policy, problem: runPolicyProblem(policy, isOfJob === 1) };
  } catch {
    return { policy: new taskd.RunPolicy(), problem: 'the policy is malformed' };
  }
}
