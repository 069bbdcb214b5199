/**
 * The options of jobs and runs. The client checks them before it writes a record, so that the call with an invalid
 * option fails at once.
 */

import { BoundedMap } from '../base/bounded-map.js';
import { formatDigest, parseDigest } from '../base/digest.js';
import { invalid } from '../base/errors.js';
import { nameLengthMax } from '../base/limits.js';
import { checkBoolean, checkInteger, dueInstantMs } from '../base/option-values.js';
import { checkOptions, isBytes, type OptionNames, shown } from '../base/options.js';
import type { Duration, InMs, Time } from '../base/time-options.js';
import { dayMs } from '../base/typed-numbers.js';
import { taskd } from '../net/wire/generated/messages.js';
import type { Clock } from '../runtime/clock.js';
import { argumentsChecksum } from './arguments-checksum.js';
import { addDebounce, type Debounce } from './debounce.js';
import { checkedAbout, type JobAbout } from './job-about.js';
import { newNameProblem } from './name-rules.js';
import { encodePayload, type Payload, type PayloadFormat } from './payload.js';
import {
  checkedText,
  type JobPolicy,
  jobPolicyFor,
  jobPolicyNames,
  type RunPolicy,
  runPolicyNames,
  runPolicyOf,
} from './policy.js';
import { idempotencyMsMax, lengthProblem, runKeyBytesMax } from './policy-rules.js';
import { replayRulesNewest } from './replay-rules.js';
import { catalogue } from './setting-catalogue.js';
import { followsWholeTask, type Origins } from './setting-origins.js';
import type { ArgumentsOption, ProcessorName, TaskMap } from './tasks.js';
import { checkedTraceparent } from './trace-option.js';
import { lacksBody } from './values/detached.js';
import { payloadOf } from './values/encoded.js';
import { defaultBits, markedOrigins, switchesOff, withoutSwitchedOff } from './work-origins.js';

// Replay checks these limits too, so a change needs new replay rules.
export const priorityMax: number = catalogue.priority.max!;
export const attemptsMax: number = catalogue.attemptsMax.max!;
export const retryDelaysMax = 32;
/** Maximum delay before a retry. */
export const retryDelayMsMax: number = catalogue.delaysMs.max!;
export const timeoutMsMax: number = catalogue.timeoutMs.max!;
/** How far ahead a run may be scheduled. */
export const aheadMsMax: number = 10 * 366 * dayMs;

/** The option `retry` says how often a run or a step is tried, and how long it waits between the tries. */
export interface Retry {
  /** Total number of attempts, 1 to 100. Default 14. */
  readonly attemptsMax?: number;
  /**
   * Delays before successive retries, in milliseconds, each at most 7 days. The last delay is reused for any remaining
   * retries. By default, the delays grow from 1 s to 4 h.
   */
  readonly delaysMs?: readonly Duration[];
}

/** Options that jobs and single runs share. */
export interface Work extends RunPolicy<Duration> {
  /** Name of the processor, as the workers register it. */
  readonly processor: string;
  /** Bytes are passed unchanged, anything else as JSON. At most 64 MiB. Above 64 KiB, stored as an artifact. */
  readonly arguments?: Payload;
  /** Instead of `arguments`: the digest of an artifact whose content is the arguments. */
  readonly argumentsArtifact?: string;
  /** How often a failed run is tried, and the delays between its attempts. */
  readonly retry?: Retry;
  /** Time limit for one attempt, counted from its start; at most 7 days. Default: no limit. */
  readonly timeoutMs?: Duration;
  /** 0 to 9; higher priorities start first, except that every 16th start takes the oldest run. Default 0. */
  readonly priority?: number;
}

/** The syntax of a cron expression: that of Unix cron, of Quartz, or of Spring's `@Scheduled`. */
export type Dialect = 'cron' | 'quartz' | 'spring';

/** The settings of a job, for `jobs.put`. */
export interface JobDefinition extends Work, JobAbout, JobPolicy<Time, Duration> {
  /** A cron expression of 5 or 6 fields. A job without any schedule runs only when `jobs.run` is called. */
  readonly cron?: string;
  /** Syntax of `cron`. Default 'cron'. Required for a new expression that Spring would read differently. */
  readonly dialect?: Dialect;
  /** IANA time zone in which `cron` is evaluated. Default UTC. */
  readonly zone?: string;
  /** True: the job does not fire until `jobs.resume` is called. */
  readonly paused?: boolean;
  /**
   * The `version` of the job that you want to replace. If the job has a different version, the call rejects with
   * CONFLICT. 0: the job must not exist yet.
   */
  readonly expectedVersion?: number;
}

/** The settings of a single run, for `runs.submit`. */
export interface Submission extends Work {
  /**
   * Earliest start: milliseconds since 1970, or a Date. Give this or `delayMs`, not both. Either may be at most 3,660
   * days ahead. Default: now.
   */
  readonly runAtMs?: Time;
  /** Delay in milliseconds, counted from the moment when the submission is on disk. */
  readonly delayMs?: Duration;
  /**
   * The parent span for the run's tracing spans, as a W3C `traceparent` header value. Default: the active OpenTelemetry
   * span, if there is one.
   */
  readonly traceparent?: string;
  /**
   * If a run of the app already has this key, the call returns that run's id and creates no run. At most 256 bytes.
   * Unlike other submissions, one with a key needs an answer from the scheduler.
   */
  readonly idempotencyKey?: string;
  /**
   * How long `idempotencyKey` stays reserved, counted from the submission. The key is always reserved at least until
   * the run has ended. At most 366 days. Default: 24 hours.
   */
  readonly idempotencyMs?: Duration;
  /**
   * Merges the submissions with one key into one run, which starts when the key has been quiet. Until a worker gets the
   * run, a submission replaces its arguments and returns its id; the last one that is stored wins. If it has labels,
   * they replace the run's. The run keeps the other settings of its first submission.
   *
   * After that, the next submission creates one successor, which starts only
   * when the run has ended. A run that has a successor is cancelled instead of waiting for a retry, unless it has
   * stored steps.
   *
   * A submission whose `idempotencyKey` is known changes nothing. Cancelling a run drops all submissions merged into
   * it. A dead letter can't be replayed if its key has a newer run, unless that run was cancelled. One client stores its
   * `submit` calls for a key in the order in which they were made. Can't be combined with `runAtMs`, `delayMs`,
   * `startWithinMs`, `parts` or `broadcast`. The call needs an answer from the scheduler.
   *
   * Null switches off the `debounce` of the processor's task.
   */
  readonly debounce?: Debounce | null;
  /**
   * What happens if the app has unfinished runs with the same processor and `key`, whether or not they have `overlap`.
   * Runs that wait for their time or for a retry count too. Runs of jobs don't: they obey their job's `overlap`.
   *
   * - 'cancel-previous' cancels them, as `runs.cancel` does.
   * - 'skip' creates no run, and the call resolves with the newest of them and `isDuplicate`. Runs that have been
   *   cancelled cause no skip. The call needs an answer from the scheduler.
   *
   * A new run starts only when the earlier ones have ended. So does the replay of its dead letter, which cancels nothing
   * and is never skipped, but can be superseded: see `dead.replay`. A submission whose `idempotencyKey` is known changes
   * nothing. One client stores its submissions for a key in the order of its calls.
   * Can't be combined with `debounce`, `parts` or `broadcast`. Null switches off the `overlap` of the processor's task.
   */
  readonly overlap?: 'cancel-previous' | 'skip' | null;
}

/** `W` (a job or a submission) with the argument type of processor `P`. */
export type WorkFor<W, T extends TaskMap<T>, P extends ProcessorName<T>> = Omit<W, 'processor' | 'arguments'> & {
  readonly processor: P;
} & ArgumentsOption<T[P]['args']>;

const workNames: OptionNames<Work> = {
  processor: true,
  arguments: true,
  argumentsArtifact: true,
  retry: true,
  timeoutMs: true,
  priority: true,
  ...runPolicyNames,
};
export const submissionNames: OptionNames<Submission> = {
  ...workNames,
  runAtMs: true,
  delayMs: true,
  traceparent: true,
  idempotencyKey: true,
  idempotencyMs: true,
  debounce: true,
  overlap: true,
};
export const jobNames: OptionNames<JobDefinition> = {
  ...workNames,
  description: true,
  owner: true,
  externalId: true,
  cron: true,
  dialect: true,
  zone: true,
  paused: true,
  expectedVersion: true,
  ...jobPolicyNames,
};
const retryNames: OptionNames<Retry> = { attemptsMax: true, delaysMs: true };

const inRetry = 'write retry: { attemptsMax }';
const workRemedies = {
  attempts: inRetry,
  attemptsMax: inRetry,
  maxAttempts: inRetry,
  retries: inRetry,
  delaysMs: 'write retry: { delaysMs }',
  backoff: 'write retry: { delaysMs }',
  data: 'did you mean arguments?',
  payload: 'did you mean arguments?',
  shards: 'did you mean parts?',
  limiter: 'did you mean rate?',
};
const onlyJobs = 'this option is only for jobs; see jobs.put';
export const submissionRemedies: Readonly<Record<string, string>> = {
  ...workRemedies,
  ...Object.fromEntries(Object.keys(jobPolicyNames).map((name) => [name, onlyJobs])),
  cron: onlyJobs,
  zone: onlyJobs,
  paused: onlyJobs,
  description: onlyJobs,
  owner: onlyJobs,
  externalId: onlyJobs,
  job: 'see jobs.run',
  jobId: 'did you mean idempotencyKey?',
  deduplication: 'did you mean debounce or idempotencyKey?',
};
const onlyRuns = 'jobs are scheduled with cron; for a single run see runs.submit';
export const jobRemedies: Readonly<Record<string, string>> = {
  ...workRemedies,
  delayMs: onlyRuns,
  runAtMs: onlyRuns,
  debounce: onlyRuns,
  schedule: 'did you mean cron?',
  timezone: 'did you mean zone?',
  tz: 'did you mean zone?',
};

/** Throws INVALID if `name` is not a valid name. `what` starts the error message, for example "the job". */
export function checkName(name: unknown, what: string): asserts name is string {
  if (name === undefined || name === '') throw invalid(`${what} is not specified: give a non-empty name`);
  if (typeof name !== 'string') throw invalid(`${what} is ${shown(name)}: give its name as a string`);
  // Count the bytes only if the name could be too long. Each UTF-16 code unit takes at most three bytes in UTF-8.
  if (name.length * 3 > nameLengthMax) {
    const bytes = Buffer.byteLength(name, 'utf8');
    if (bytes > nameLengthMax) throw invalid(`${what} has ${bytes} bytes; at most ${nameLengthMax} are allowed`);
  }
  // biome-ignore lint/suspicious/noControlCharactersInRegex: this check rejects control characters
  if (/[\u0000-\u001f\u007f]/.test(name)) throw invalid(`${what} has a control character: use printable ones`);
}

const goodProcessorsMax = 1_000;
/** Names of processors that passed the check, so that each name is checked only once. */
const goodProcessors = new BoundedMap<string, true>(goodProcessorsMax, 'clear');

/** Throws INVALID if `name` is not allowed as the processor name of a new run. */
export function checkNewProcessor(name: string): void {
  if (goodProcessors.has(name)) return;
  if (Object.hasOwn(Object(name), '~task')) {
    throw invalid(
      'the processor is a task, but this call takes a name: use the form that takes a task, such as client.submit(task, args)',
    );
  }
  checkName(name, 'the processor');
  const problem = newNameProblem(name);
  if (problem !== '') throw invalid(`the processor ${problem}`);
  goodProcessors.set(name, true);
}

/** Throws INVALID for invalid settings. Returns null if there are none. @internal */
export function checkRetry(given: Retry | undefined, name = 'retry'): taskd.RetryPolicy.$Properties | null {
  if (given === undefined) return null;
  const retry = checkOptions(given, name, retryNames, { attempts: 'did you mean attemptsMax?' });
  checkInteger(retry.attemptsMax, `${name}.attemptsMax`, 1, attemptsMax);
  const delaysMs = retry.delaysMs ?? [];
  if (!Array.isArray(delaysMs)) {
    throw invalid(
      `${name}.delaysMs is ${shown(delaysMs)}: give an array of delays in milliseconds, such as [1000, 60000]`,
    );
  }
  if (delaysMs.length > retryDelaysMax) {
    throw invalid(`${name}.delaysMs has ${delaysMs.length} entries; at most ${retryDelaysMax} are allowed`);
  }
  for (const delay of delaysMs) checkInteger(delay, `an entry of ${name}.delaysMs`, 0, retryDelayMsMax);
  return { attemptsMax: retry.attemptsMax ?? 0, delaysMs: [...delaysMs] };
}

interface WorkFields {
  processor: string;
  arguments: Uint8Array;
  argumentsArtifact: string;
  retry: taskd.RetryPolicy.$Properties | null;
  timeoutMs: number;
  priority: number;
}

function checkedArtifact(work: Work): string {
  // A copy of a job or a run has the trailer of the artifact's bytes there.
  const payload = isBytes(work.arguments) ? payloadOf(work.arguments) : undefined;
  if (work.arguments !== undefined && !(payload && lacksBody(payload)))
    throw invalid('arguments and argumentsArtifact are both given: give one of them');
  return formatDigest(parseDigest(work.argumentsArtifact, 'argumentsArtifact'));
}

/** The record's RetryPolicy also has the origins of all settings. */
function retryOf(work: Work): taskd.RetryPolicy.$Properties | null {
  const retry = checkRetry(work.retry);
  const origins = markedOrigins(work);
  const inherited = origins?.inherited ?? 0;
  const explicit = origins?.explicit ?? defaultBits(work);
  if (inherited === 0 && explicit === 0) return retry;
  const { ownLabels = none, ownUses = none, outdated = 0 } = origins ?? noOrigins;
  const { attemptsMax, delaysMs } = retry ?? noRetry;
  return { attemptsMax: attemptsMax!, delaysMs: delaysMs!, inherited, explicit, ownLabels, ownUses, outdated };
}
const none: never[] = [];
const noOrigins: Origins = { inherited: 0, explicit: 0 };
const noRetry: taskd.RetryPolicy.$Properties = { attemptsMax: 0, delaysMs: none };

function workFields(work: InMs<Work>, format: PayloadFormat): WorkFields {
  checkInteger(work.timeoutMs, 'timeoutMs', 0, timeoutMsMax);
  checkInteger(work.priority, 'priority', 0, priorityMax);
  return {
    processor: work.processor,
    arguments: encodePayload(work.arguments, 'the arguments', format),
    argumentsArtifact: work.argumentsArtifact === undefined ? '' : checkedArtifact(work),
    retry: retryOf(work),
    timeoutMs: work.timeoutMs ?? 0,
    priority: work.priority ?? 0,
  };
}

const dialects: Readonly<Record<string, taskd.CronDialect>> = {
  cron: taskd.CronDialect.CRON_DIALECT_CRON,
  quartz: taskd.CronDialect.CRON_DIALECT_QUARTZ,
  spring: taskd.CronDialect.CRON_DIALECT_SPRING,
};

const format1 = Symbol('format-1');

/**
 * Returns a copy of `job` that `jobPut` stores with the legacy cron dialect, that of taskd's first release. Use this
 * only for jobs that already have that dialect.
 * @internal
 */
export function withFormat1(job: JobDefinition): JobDefinition {
  return { ...job, [format1]: true } as JobDefinition;
}

/** The record that stores a job. Throws INVALID, or TOO_LARGE with the limit that was exceeded. @internal */
export function jobPut(
  appId: number,
  name: string,
  definition: JobDefinition,
  format?: PayloadFormat,
): taskd.JobPut.$Properties {
  checkName(name, 'the job');
  const job = checkOptions(definition, 'a job', jobNames, jobRemedies);
  checkName(job.processor, 'the processor');
  checkInteger(job.expectedVersion, 'expectedVersion', 0, Number.MAX_SAFE_INTEGER);
  checkBoolean(job.paused, 'paused');
  const { cron = '', zone = '', dialect = 'cron' } = job;
  if (typeof cron !== 'string') throw invalid(`cron is ${shown(cron)}: give an expression such as '0 3 * * *'`);
  if (cron.length > nameLengthMax) {
    throw invalid(`cron has ${cron.length} characters; at most ${nameLengthMax} are allowed`);
  }
  if (!Object.hasOwn(dialects, dialect))
    throw invalid(`dialect is ${shown(dialect)}: give 'cron', 'quartz' or 'spring'`);
  if (zone !== '') checkName(zone, 'the zone');
  return {
    appId,
    name,
    ...workFields(job, format),
    ...checkedAbout(job),
    cron,
    zone,
    dialect: format1 in job ? taskd.CronDialect.CRON_DIALECT_FORMAT_1 : dialects[dialect]!,
    ...(cron !== '' && job.dialect === undefined && { isDialectUnnamed: true }),
    paused: job.paused ?? false,
    expectedVersion: job.expectedVersion ?? null,
    policy: runPolicyOf(job, 'job'),
    jobPolicy: jobPolicyFor(job, cron, name),
    knowsLabels: true,
    knowsRules: replayRulesNewest,
  };
}

/**
 * Returns the record that submits a single run. Throws INVALID, or TOO_LARGE with the limit that was exceeded. `items`
 * is the number of items passed to `runs.map`.
 *
 * If `clock` is given, also throws INVALID when `runAtMs` is more than `aheadMsMax` in the future. Without this check
 * the submission would succeed, but the run would end as REFUSED.
 * @internal
 */
export function runSubmit(
  appId: number,
  options: Submission,
  clock?: Clock,
  format?: PayloadFormat,
  items?: number,
): taskd.RunSubmit.$Properties {
  let submission = checkOptions(options, 'a submission', submissionNames, submissionRemedies);
  if (switchesOff(submission)) submission = withoutSwitchedOff(submission);
  checkNewProcessor(submission.processor);
  const { delayMs } = submission;
  const runAtMs = submission.runAtMs === undefined ? undefined : Math.ceil(dueInstantMs(submission.runAtMs, 'runAtMs'));
  if (runAtMs !== undefined && delayMs !== undefined) {
    throw invalid('runAtMs and delayMs are both given: give one of them, or none to run now');
  }
  checkInteger(delayMs, 'delayMs', 0, aheadMsMax);
  const aheadMs = runAtMs === undefined || clock === undefined ? 0 : runAtMs - clock.wallMs();
  if (aheadMs > aheadMsMax) {
    const days = Math.ceil(aheadMs / dayMs);
    throw invalid(`runAtMs is ${days} days ahead: at most ${aheadMsMax / dayMs} days are allowed`);
  }
  const traceparent = checkedTraceparent(submission.traceparent);
  // Copy the fields explicitly, because object spread is much slower.
  const { processor, arguments: given, argumentsArtifact, retry, timeoutMs, priority } = workFields(submission, format);
  const record: taskd.RunSubmit.$Properties = {
    appId,
    processor,
    arguments: given,
    argumentsArtifact,
    retry,
    timeoutMs,
    priority,
    runAtMs: runAtMs ?? null,
    delayMs: delayMs ?? null,
    traceparent,
    policy: runPolicyOf(submission, 'run', items),
    idempotencyKey: checkedIdempotencyKey(submission),
    idempotencyMs: submission.idempotencyKey === undefined ? 0 : (submission.idempotencyMs ?? dayMs),
    followsTask: followsWholeTask,
    argumentsChecksum: submission.idempotencyKey === undefined ? null : argumentsChecksum(submission, format),
  };
  if (submission.debounce != null) addDebounce(record, submission.debounce);
  return record;
}

/** @internal */
export function checkedIdempotencyKey({
  idempotencyKey: key,
  idempotencyMs,
}: Pick<Submission, 'idempotencyKey' | 'idempotencyMs'>): string {
  if (key === undefined && idempotencyMs === undefined) return '';
  checkInteger(idempotencyMs, 'idempotencyMs', 0, idempotencyMsMax);
  const problem = lengthProblem('idempotencyKey', checkedText(key, 'idempotencyKey'), runKeyBytesMax);
  if (problem !== '') throw invalid(problem);
  return key!;
}
