/** Optional settings that control the timing, routing and concurrency of jobs and runs. */

import { ErrorCode, TaskdError } from '../base/errors.js';
import { checkBoolean, checkInteger, instantMs, jobEndMs } from '../base/option-values.js';
import { checkOptions, type OptionNames, shown } from '../base/options.js';
import { taskd } from '../net/wire/generated/messages.js';
import {
  concurrencyMax,
  everyMsMin,
  jitterMsMax,
  jobPolicyProblem,
  partsMax,
  periodMsMax,
  queueMaxMax,
  rateCountMax,
  ratePerMsMax,
  runPolicyProblem,
  shareMax,
} from '../net/wire/policy-rules.js';
import { replayRulesPolicies, replayRulesTiming } from './replay-rules.js';

/** A rate limit: at most `count` runs start in any window of `perMs`. */
export interface Rate {
  readonly count: number;
  readonly perMs: number;
}

/**
 * How a worker is chosen. `plugin:NAME` selects a strategy from one of the scheduler's plugins. 'failover-last' is only
 * for jobs.
 */
export type Strategy =
  | 'least-dispatched'
  | 'round-robin'
  | 'random'
  | 'consistent-hash'
  | 'failover'
  | 'failover-last'
  | `plugin:${string}`;

/** Settings that jobs and single runs share. */
export interface RunPolicy {
  /**
   * Groups related runs, for example by customer. The scheduler starts runs from the different keys in round-robin
   * order, and applies `concurrency` and `rate` to each key separately.
   */
  readonly key?: string;
  /**
   * Maximum number of concurrent runs with this key. For a job without a key, the limit applies to all of the job's
   * runs and their parts together.
   */
  readonly concurrency?: number;
  /** Limits how often runs start, including retries. Applies to the same runs as `concurrency`. */
  readonly rate?: Rate;
  /** The key's weight in the round-robin: how many of its runs start in each of its turns. 1 to 1,000. Default 1. */
  readonly share?: number;
  /** How the run's worker is chosen. Default 'least-dispatched'. */
  readonly strategy?: Strategy;
  /** Only workers with all these tags get the run. */
  readonly tags?: readonly string[];
  /** Only the worker with this id gets the run. */
  readonly worker?: string;
  /** Workers in this zone are preferred. */
  readonly workerZone?: string;
  /** Runs the processor this many times, each with its own `context.part`. At most 10,000. */
  readonly parts?: number;
  /**
   * Runs the processor once on each connected worker. If a worker is gone for 30 s, its part goes to a connected worker
   * that has no part of this run, or else becomes a dead letter. The replay of a part waits 3 s for the part's worker,
   * and then goes to any worker.
   */
  readonly broadcast?: boolean;
  /**
   * Name of a processor that runs once all parts have ended, whether or not they succeeded. It runs again when the replay
   * of the last dead part has succeeded.
   */
  readonly summary?: string;
  /**
   * No attempt starts later than this after the run was first due: neither the first one, nor a retry, nor one after a
   * lost worker. The run then ends as TIMED_OUT, with an `error` that begins with "expired:" and has the start of the
   * last attempt's error. An attempt that has started goes on, also after it has waited in a step.
   *
   * A run is first due at its `runAtMs`, after its `delayMs`, or at its job's fire plus jitter. Parts have the deadline
   * of their parent. A summary and a compensation have none. A replay has the full time again. A change of a job leaves
   * the deadlines of its runs as they are. Each start costs one more write to disk. Default: no limit.
   */
  readonly startWithinMs?: number;
}

export const overlapNames = ['queue-one', 'allow', 'skip', 'queue-all', 'cancel-previous'] as const;
export const missedNames = ['once', 'all', 'skip'] as const;

/** A job's name, for a job of the same app, or `{ app, job }` for a job of another app. */
export type JobReference = string | { readonly app: string; readonly job: string };

/** Settings of jobs. A job has at most one of `cron`, `everyMs`, `afterEndMs` and `after`. */
export interface JobPolicy<Time = number> {
  /**
   * What happens if the job fires while an earlier run is executing or waiting for its first attempt. Default
   * 'queue-one': the fire creates a run unless one waits already, whether for its turn or for a worker. Backfills don't
   * count. A fire that finds no room after an outage is counted as `missed`, not as `overlap`. 'cancel-previous' cancels
   * neither backfills nor replays of dead letters, and the runs that these hold up wait for their turn.
   *
   * A run that waits for a retry doesn't count. When the retry is due, it waits behind the runs that wait already. A
   * parent with all its parts is one run, which executes until all parts have ended, including their retries.
   */
  readonly overlap?: (typeof overlapNames)[number];
  /**
   * Limits how many of the job's runs can pile up. With overlap 'queue-all', only the runs that wait to start are
   * counted. With 'allow', running runs are counted too. Runs that wait for a retry are never counted. Default 1,000.
   * Changing `overlap` to another policy removes this setting.
   */
  readonly queueMax?: number;
  /**
   * What to do if the job fires more than a minute late. Default 'once'. With overlap 'cancel-previous', each late fire
   * cancels the run of the one before it.
   */
  readonly missed?: (typeof missedNames)[number];
  /**
   * If the job would fire more than this many milliseconds late, that fire is skipped, regardless of `missed`. With
   * missed 'skip', this replaces the limit of one minute.
   */
  readonly missedWithinMs?: number;
  /** The job fires at this interval, counted from `startMs` or from 1970. At least 100 ms. */
  readonly everyMs?: number;
  /** The job fires immediately, and then this long after each run has ended or has begun to wait for a retry. */
  readonly afterEndMs?: number;
  /** The job doesn't fire before this time. 0: no limit. */
  readonly startMs?: Time;
  /** The job doesn't fire after this time. 0: no limit. */
  readonly endMs?: Time;
  /**
   * Delays the job's fires by up to this long, at most 1 day. The delay differs between jobs, but not between a job's
   * fires, so they keep their distance. Only `endMs` shortens it.
   */
  readonly jitterMs?: number;
  /** Names of calendars of this app. The job doesn't fire on the days that they list. */
  readonly calendars?: readonly string[];
  /**
   * The job fires when each of the listed jobs has succeeded since this job's last fire. At most 10 jobs.
   *
   * With one listed job and the overlap `queue-all` or `allow`, each success gets a run. Otherwise only the newest result
   * counts: a retry, a replay or a slow run that succeeds after the run of a later fire doesn't fire this job. A backfill
   * does. Each success that gets no run is counted in `skippedBy.merged`.
   *
   * The job has a `problem` while a listed job doesn't exist, isn't shared with its app, or has had three runs in a row
   * cancelled by `cancel-previous`. It also has one if it is idle, and each of several listed jobs has succeeded three
   * times since its last fire.
   */
  readonly after?: readonly JobReference[];
  /**
   * The job fires when any job in `after` has succeeded, without waiting for the others. Each listed job counts as if
   * it were the only one, and `context.after` has only the job that caused the fire. If several have a success
   * waiting, they take turns.
   */
  readonly afterAny?: boolean;
  /** A successful run of a job listed in `after` is ignored once it is older than this. */
  readonly afterWithinMs?: number;
  /** Names of other apps. Their jobs are allowed to list this job in `after`, and to read this job's results. */
  readonly sharedWith?: readonly string[];
}

/** Converts one setting between its form in the API and its form in a log record. */
interface Setting {
  encode(value: unknown, name: string): unknown;
  decode?(field: never): unknown;
}

const invalid = (name: string, value: unknown, remedy: string): TaskdError =>
  new TaskdError(ErrorCode.INVALID, `${name} is ${shown(value)}: give ${remedy}`);

const integer = (min: number, max: number): Setting => ({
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

const text: Setting = { encode: checkedText };

const flag: Setting = {
  encode(value, name) {
    checkBoolean(value, name);
    return value;
  },
};

const listOf = (entry: Setting): Setting => ({
  encode(value, name) {
    if (!Array.isArray(value)) throw invalid(name, value, 'an array');
    return value.map((each) => entry.encode(each, `an entry of ${name}`));
  },
  decode: (entries: never[]) => entries.map((each) => entry.decode?.(each) ?? each),
});

const choice = (names: readonly string[]): Setting => ({
  encode(value, name) {
    if (!names.includes(value as string)) throw invalid(name, value, `one of ${names.join(', ')}`);
    return names.indexOf(value as string);
  },
  decode: (index: number) => names[index],
});

const instant: Setting = { encode: (value, name) => Math.ceil(instantMs(value, name)) };
/** The number 0 means "no end", but a `Date` is always an end. */
const end: Setting = { encode: (value, name) => (value === 0 ? 0 : jobEndMs(Math.ceil(instantMs(value, name)))) };

const rate: Setting = {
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

const reference: Setting = {
  encode(value, name) {
    if (typeof value === 'string') return { app: '', job: checkedText(value, name) };
    checkOptions(value, name, { app: true, job: true });
    const { app, job } = value as Partial<taskd.JobReference>;
    return { app: checkedText(app, `the app in ${name}`), job: checkedText(job, `the job in ${name}`) };
  },
  decode: ({ app, job }: taskd.JobReference) => (app === '' ? job : { app, job }),
};

const limitSettings: Readonly<Record<'concurrency' | 'rate', Setting>> = {
  concurrency: integer(1, concurrencyMax),
  rate,
};

const runSettings: Readonly<Record<keyof RunPolicy, Setting>> = {
  key: text,
  ...limitSettings,
  share: integer(1, shareMax),
  strategy: text,
  tags: listOf(text),
  worker: text,
  workerZone: text,
  parts: integer(1, partsMax),
  broadcast: flag,
  summary: text,
  startWithinMs: integer(1, periodMsMax),
};

const jobSettings: Readonly<Record<keyof JobPolicy, Setting>> = {
  overlap: choice(overlapNames),
  queueMax: integer(1, queueMaxMax),
  missed: choice(missedNames),
  missedWithinMs: integer(1_000, periodMsMax),
  everyMs: integer(everyMsMin, periodMsMax),
  afterEndMs: integer(1, periodMsMax),
  startMs: instant,
  endMs: end,
  jitterMs: integer(0, jitterMsMax),
  calendars: listOf(text),
  after: listOf(reference),
  afterAny: flag,
  afterWithinMs: integer(1_000, periodMsMax),
  sharedWith: listOf(text),
};

function namesOf<T>(settings: object): OptionNames<T> {
  return Object.fromEntries(Object.keys(settings).map((name) => [name, true])) as OptionNames<T>;
}

export const runPolicyNames: OptionNames<RunPolicy> = namesOf(runSettings);
export const jobPolicyNames: OptionNames<JobPolicy> = namesOf(jobSettings);

const isDefault = (field: unknown): boolean => !field || (Array.isArray(field) && field.length === 0);

/**
 * Converts the settings in `options` to the fields of a log record. Omits settings that have their default value, and
 * returns undefined if no field remains.
 */
function encoded(options: object, settings: Readonly<Record<string, Setting>>): object | undefined {
  let fields: Record<string, unknown> | undefined;
  for (const name in options) {
    const setting = settings[name];
    const value: unknown = setting && Reflect.get(options, name);
    const field = value === undefined ? undefined : setting!.encode(value, name);
    if (!isDefault(field)) (fields ??= {})[name] = field;
  }
  return fields;
}

/** Returns the settings in `message` that don't have their defaults. */
function decoded(message: object | null | undefined, settings: Readonly<Record<string, Setting>>): object {
  const given = Object.entries(settings).map(
    ([name, setting]) => [name, setting, Reflect.get(message ?? {}, name)] as const,
  );
  const changed = given.filter(([, , field]) => !isDefault(field));
  return Object.fromEntries(changed.map(([name, setting, field]) => [name, setting.decode?.(field as never) ?? field]));
}

function refuse(problem: string): void {
  if (problem !== '') throw new TaskdError(ErrorCode.INVALID, problem);
}

/**
 * Validates the options and returns their RunPolicy, or null if all have their defaults. `items` is the number of items
 * passed to `runs.map`. Throws INVALID.
 * @internal
 */
export function runPolicyOf(options: RunPolicy, isOfJob: boolean, items?: number): taskd.RunPolicy | null {
  const fields = encoded(options, runSettings);
  if (fields === undefined && items === undefined) return null;
  const policy = new taskd.RunPolicy(items === undefined ? fields : { ...fields, map: true, parts: items });
  refuse(runPolicyProblem(policy, isOfJob));
  return policy;
}

/** The version of the replay rules that a run or job with this policy needs. @internal */
export function rulesFor(policy: taskd.RunPolicy.$Properties | null | undefined): number {
  return policy?.startWithinMs ? replayRulesTiming : replayRulesPolicies;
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

/** Returns only the job's `RunPolicy` and `JobPolicy` properties. */
export function policyOf(job: RunPolicy & JobPolicy): RunPolicy & JobPolicy {
  return Object.fromEntries(Object.entries(job).filter(([name]) => name in runSettings || name in jobSettings));
}

/** Limits for all runs of an app. */
export type AppLimits = Pick<RunPolicy, 'concurrency' | 'rate'>;

/** @internal */
export function limitFields(limits: AppLimits): taskd.AppLimits.$Properties {
  checkOptions(limits, 'the limits', namesOf<AppLimits>(limitSettings));
  return encoded(limits, limitSettings) ?? {};
}

/** @internal */
export function limitsIn(message: taskd.AppLimits.$Properties | null | undefined): AppLimits {
  return decoded(message, limitSettings);
}
