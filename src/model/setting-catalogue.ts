/**
 * The settings of runs and jobs. The library's types and checks, the checks of replay, taskctl's flags, job files, the
 * HTTP schemas and the console's form derive from this table. roles/scheduler/README.md says how to add a setting.
 *
 * Replay checks `max` and `choices` of the policies, so a change of these needs new replay rules. The console's bundle
 * contains this file, so it may import only plain data.
 *
 * An entry gives its setting all of this, here for `warmUpMs`:
 *
 * - the library: its option and checks. The build writes its type and doc comment: `scripts/build-steps/settings.cjs`.
 * - `taskctl`: the flag `--warm-up`, the name `warmUp` in job files, and a line in `jobs get`.
 * - HTTP and the console: the field `warmUpMs` in requests, jobs and OpenAPI, and an input in the form's section for
 *   its group.
 * - a run: the field in `run.settings`, a line in `runs get` and on the run's page, and a copy in "Run again".
 * - replay: the check of its maximum. Rules between settings are written by hand, in src/model/policy-rules.ts.
 * - older schedulers: a client waits until the upgrade is complete.
 *
 * A `jobs.update` of an older library would drop a new setting, so the scheduler refuses it by `JobPut.knows_rules`.
 */

import { dayMs, latestMs } from '../base/typed-numbers.js';
import type { SettingName } from './generated/settings.js';

/** A rate limit: at most `count` runs start in any window of `perMs`. */
export interface Rate<D = number> {
  /** Maximum number of starts in one window. For a budget, the maximum sum of their costs. */
  readonly count: number;
  /** The length of the sliding window, in milliseconds. */
  readonly perMs: D;
}

/**
 * How a worker is chosen.
 * - 'least-dispatched': the free worker that has had the fewest runs, relative to its `weight`.
 * - 'round-robin': the next free worker in turn. One with a higher `weight` gets more turns. Each job takes its own
 *   turns, so it visits all workers. Runs without a job share their turns if they have the same task and options. After
 *   another scheduler has taken over, the turns begin at a random worker.
 * - 'random': a random free worker. One with a higher `weight` is more likely.
 * - 'consistent-hash': always the same worker for the same `key` or job.
 * - 'failover': always the worker whose `workerId` sorts first.
 * - 'failover-last': always the worker whose `workerId` sorts last. Only for jobs.
 * - `plugin:NAME`: a strategy from one of the scheduler's plugins. It gets the list of all suitable workers for each
 *   run, so its cost grows with their number. The built-in strategies stay fast with thousands of workers.
 *
 * With 'consistent-hash', 'failover' and 'failover-last', a run waits while its worker is busy. When a scheduler starts
 * or takes over, such runs wait up to 3 s, so that all workers can reconnect first.
 */
export type Strategy =
  'least-dispatched' | 'round-robin' | 'random' | 'consistent-hash' | 'failover' | 'failover-last' | `plugin:${string}`;

/** Names with values that describe a run, such as `{ tenant: 'acme' }`. `runs.search` finds runs by them. */
export type Labels = Readonly<Record<string, string>>;

/** Names of budgets with what a run costs in each, such as `{ requests: 1, tokens: 500 }`. */
export type Costs = Readonly<Record<string, number>>;

/** A job's name, for a job of the same app, or `{ app, job }` for a job of another app. */
export type JobReference = string | { readonly app: string; readonly job: string };

/** A group decides where a setting is listed. Help texts and HTTP schemas of jobs list the groups in this order. */
// biome-ignore format: an order reads best in a row
const groups = [
  'about', 'schedule', 'after', 'sharing', 'period', 'overlap', 'attempts', 'idempotency', 'labels', 'limits', 'worker',
  'parts',
] as const;

/** The kinds of values. In a policy, 0, false and empty stand for the default, and are not stored. */
type Values =
  /** An integer. A duration is in milliseconds, and its name ends in `Ms`. */
  | { readonly kind: 'count' | 'duration'; readonly min: number; readonly max: number }
  | { readonly kind: 'flag' }
  /** Stored as the index of the choice, so the first choice is the default. */
  | { readonly kind: 'choice'; readonly choices: readonly string[] }
  /** A string of at most `max` bytes, by default as many as a name has. taskctl composes the accents of a name. */
  | { readonly kind: 'text' | 'name' }
  /** A list of at most `max` of these. */
  | { readonly kind: 'texts' | 'names' | 'labels' | 'costs'; readonly max: number }
  /** These kinds are made for particular settings. */
  | { readonly kind: 'about' | 'cron' | 'zone' | 'start' | 'end' | 'jobs' | 'rate' | 'strategy' | 'delays' };

export type Setting = Values & {
  /**
   * The library's interface that has the setting. The build generates `RunPolicy` (runs and jobs) and `JobPolicy` (only
   * jobs). The settings of the others have their own fields in the records, with types and HTTP schemas written by hand.
   */
  readonly of: 'RunPolicy' | 'JobPolicy' | 'JobAbout' | 'JobDefinition' | 'Work' | 'Retry' | 'Submission';
  readonly group: (typeof groups)[number];
  readonly min?: number;
  readonly max?: number;
  readonly choices?: readonly string[];
  /** Help texts and forms show it. The code that acts on the setting applies it. */
  readonly default?: number | string;
  /** In lower case, without a full stop. A doc comment on the entry replaces it in the library's types. */
  readonly help: string;
  /** Replaces `help` in the OpenAPI description. */
  readonly httpHelp?: string;
  /** The name in flags and job files. Default: the setting's name without `Ms`. */
  readonly shortName?: string;
  /** Stands for a text in the help of its flag. */
  readonly placeholder?: string;
};

/** Maximum length of a job's intervals and time windows, such as `everyMs` and `missedWithinMs`. */
export const periodMsMax: number = 10 * 366 * dayMs;
const runKeyBytesMax = 256;

export const strategies = ['least-dispatched', 'round-robin', 'random', 'consistent-hash', 'failover'] as const;
/** The strategies of jobs. Replay checks the strategy of a single run, so that list can't grow without new rules. */
export const jobStrategies: readonly string[] = [...strategies, 'failover-last'];

// biome-ignore format: the facts of a setting stand in one row, and its texts below
export const catalogue: Readonly<Record<SettingName, Setting>> = {
  description: { of: 'JobAbout', group: 'about', kind: 'about', max: 1_024,
    help: 'what the job does, for people' },
  owner: { of: 'JobAbout', group: 'about', kind: 'about', max: 256,
    help: 'the person or team to ask about the job' },
  externalId: { of: 'JobAbout', group: 'about', kind: 'about', max: 64,
    help: 'its id in the system from which it was imported' },
  cron: { of: 'JobDefinition', group: 'schedule', kind: 'cron', help: 'when to run, in 5 or 6 fields' },
  dialect: { of: 'JobDefinition', group: 'schedule', kind: 'choice', choices: ['cron', 'quartz', 'spring'],
    help: 'syntax of the cron expression' },
  zone: { of: 'JobDefinition', group: 'schedule', kind: 'zone', default: 'UTC',
    help: 'IANA time zone of the cron expression, the calendars, --start and --end' },

  /**
   * What happens if the job fires while an earlier run is executing or waiting for its first attempt. Default
   * 'queue-one': the fire creates a run unless one waits already, whether for its turn or for a worker. Backfills don't
   * count. A fire that finds no room after an outage is counted as `missed`, not as `overlap`. 'cancel-previous' cancels
   * neither backfills nor replays of dead letters, and the runs that these hold up wait for their turn.
   *
   * A run that waits for a retry doesn't count. When the retry is due, it waits behind the runs that wait already. A
   * parent with all its parts is one run, which executes until all parts have ended, including their retries.
   */
  overlap: { of: 'JobPolicy', group: 'overlap', kind: 'choice', default: 'queue-one',
    choices: ['queue-one', 'allow', 'skip', 'queue-all', 'cancel-previous'],
    help: 'what to do if the job fires while an earlier run is unfinished',
    httpHelp: 'What happens if the job fires while an earlier run is unfinished' },
  /**
   * Limits how many of the job's runs can pile up. With overlap 'queue-all', only the runs that wait to start are
   * counted. With 'allow', running runs are counted too. Runs that wait for a retry are never counted. Default 1,000.
   * Changing `overlap` to another policy removes this setting.
   */
  queueMax: { of: 'JobPolicy', group: 'overlap', kind: 'count', min: 1, max: 100_000, default: 1_000,
    help: 'maximum number of waiting runs (--overlap queue-all) or unfinished runs (--overlap allow)',
    httpHelp: 'Maximum number of runs if "overlap" is queue-all or allow' },
  /**
   * What to do with missed fires: those that are more than a minute late, or whose successor is due too. Default 'once'.
   * With overlap 'cancel-previous', each late fire cancels the run of the one before it.
   */
  missed: { of: 'JobPolicy', group: 'overlap', kind: 'choice', choices: ['once', 'all', 'skip'], default: 'once',
    help: 'which late fires create a run',
    httpHelp: 'What happens to fires that are more than a minute late, or whose successor is due too' },
  /**
   * If the job would fire more than this many milliseconds late, that fire is skipped, regardless of `missed`. With
   * missed 'skip', this replaces the limit of one minute.
   */
  missedWithinMs: { of: 'JobPolicy', group: 'overlap', kind: 'duration', min: 1_000, max: periodMsMax,
    help: 'skip fires that are overdue by more than this',
    httpHelp: 'Skip fires that are late by more than this' },
  /** The job fires at this interval, counted from `startMs` or from 1970. At least 100 ms. */
  everyMs: { of: 'JobPolicy', group: 'schedule', kind: 'duration', min: 100, max: periodMsMax,
    help: 'fire at this interval, counted from --start or from 1970',
    httpHelp: 'Fire at this interval, counted from "start" or from 1970' },
  /** The job fires immediately, and then this long after each run has ended or has begun to wait for a retry. */
  afterEndMs: { of: 'JobPolicy', group: 'schedule', kind: 'duration', min: 1, max: periodMsMax,
    help: 'fire at once, and then this long after each run has ended' },
  /** The job doesn't fire before this time. 0: no limit. */
  startMs: { of: 'JobPolicy', group: 'period', kind: 'start', max: latestMs, help: 'no fires before this time' },
  /** The job doesn't fire after this time. 0: no limit. */
  endMs: { of: 'JobPolicy', group: 'period', kind: 'end', max: latestMs, help: 'no fires after this time' },
  /**
   * Delays the job's fires by up to this long, at most 1 day. The delay differs between jobs, but not between a job's
   * fires, so they keep their distance. Only `endMs` shortens it.
   */
  jitterMs: { of: 'JobPolicy', group: 'period', kind: 'duration', min: 0, max: dayMs,
    help: 'delay each fire by up to this long' },
  /** Names of calendars of this app. The job doesn't fire on their days off. */
  calendars: { of: 'JobPolicy', group: 'period', kind: 'names', max: 16,
    help: 'no fires on the days of these calendars; see "taskctl calendars"',
    httpHelp: 'No fires on the days of these calendars' },
  /**
   * The job fires only on working days: the `workdays` of its calendars, and the other days from Monday to Friday. It
   * never fires on a day that one of its calendars has off. Its schedule must include the weekend, as '0 9 * * *' does.
   */
  onlyWorkdays: { of: 'JobPolicy', group: 'period', kind: 'flag',
    help: 'fire only from Monday to Friday, and on the working days of its calendars',
    httpHelp: 'True: fire only from Monday to Friday, and on the "workdays" of its calendars' },
  // The results of all these jobs must fit into one dispatch, the message that sends a run to a worker.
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
  after: { of: 'JobPolicy', group: 'after', kind: 'jobs', max: 10,
    help: 'fire when each of these jobs has succeeded; APP::JOB is a job of another app',
    httpHelp: 'Fire when each of these jobs has succeeded since the last fire' },
  /**
   * The job fires when any job in `after` has succeeded, without waiting for the others. Each listed job counts as if
   * it were the only one, and `context.after` has only the job that caused the fire. If several have a success
   * waiting, they take turns.
   */
  afterAny: { of: 'JobPolicy', group: 'after', kind: 'flag',
    help: 'with --after: fire when any of these jobs has succeeded',
    httpHelp: 'Fire when any job in "after" has succeeded, without waiting for the others' },
  /** A successful run of a job listed in `after` is ignored once it is older than this. */
  afterWithinMs: { of: 'JobPolicy', group: 'after', kind: 'duration', min: 1_000, max: periodMsMax,
    help: 'with --after: ignore successes that are older than this',
    httpHelp: 'Successes that are older than this do not count for "after"' },
  /** Names of other apps. Their jobs are allowed to list this job in `after`, and to read this job's results. */
  sharedWith: { of: 'JobPolicy', group: 'sharing', kind: 'names', max: 100,
    help: 'other apps whose jobs may run after this job',
    httpHelp: 'Other apps whose jobs may run after this job and read its results' },
  /** The option `set` of the `jobs.sync` that has stored the job. A sync of that set with `prune` may remove the job. */
  set: { of: 'JobPolicy', group: 'about', kind: 'name', placeholder: '<name>',
    help: 'the set of declared jobs that it belongs to' },

  /**
   * Names with values, such as `{ tenant: 'acme' }`, by which `runs.search` and `bulk.runs` find runs. A budget with
   * `per` limits each value of one label. At most 8. A name has 1 to 64 bytes, without `=` or `,`, and a value has 1 to 128
   * bytes. Neither may have control characters.
   *
   * A job's runs, a run's parts and a dead letter's replay have the same labels. A child has its caller's labels, and
   * its own, which win; a call is refused if these are more than 8 together. A change of a job's labels applies only to
   * the runs created after it.
   */
  labels: { of: 'RunPolicy', group: 'labels', kind: 'labels', max: 8,
    help: 'a label to find runs by, such as tenant=acme; may be repeated',
    httpHelp: 'Up to 8 names with values, to find runs by. Children, parts and replays inherit them' },
  /**
   * Groups related runs, for example by customer. The scheduler starts runs from the different keys in round-robin
   * order, and applies `concurrency` and `rate` to each key separately.
   */
  key: { of: 'RunPolicy', group: 'limits', kind: 'text', max: runKeyBytesMax, placeholder: '<key>',
    help: 'groups runs, for example by customer; runs with different keys take turns',
    httpHelp: 'What the run is about, such as a customer. Keys take turns, and limits apply per key' },
  /**
   * The app's ordered runs with this `key` execute one at a time, in the order in which they were submitted, whatever
   * their processor, priority or start time. A run keeps its place until it has ended: also while it waits for a retry or
   * in a step, and while it compensates. A dead letter frees the key, and its replay joins at the back. Runs that have
   * the key but aren't ordered neither wait nor hold up the others.
   *
   * One client stores its submissions for a key in the order of its calls, even if you don't await them. A change of a
   * job's `ordered` applies only to the runs created after it, and an ordered run keeps its key. Can't be combined with
   * `concurrency` above 1, `debounce`, `parts`, `broadcast` or a map.
   */
  ordered: { of: 'RunPolicy', group: 'limits', kind: 'flag',
    help: 'execute the runs with this key one at a time, in the order of submission',
    httpHelp: 'True: the runs with this key execute one at a time, in the order of submission, also across retries' },
  /**
   * Maximum number of concurrent runs with this key. For a job without a key, the limit applies to all of the job's
   * runs and their parts together.
   */
  concurrency: { of: 'RunPolicy', group: 'limits', kind: 'count', min: 1, max: 1_000_000,
    help: 'maximum number of runs at the same time',
    httpHelp: 'Maximum number of runs with this key, or of this job, at the same time' },
  /**
   * Limits how often runs start, including retries. Applies to the same runs as `concurrency`. Say mails with 2 a
   * minute and syncs with 100 a second share a key. A mail then counts the last minute's mails, and the last
   * second's syncs.
   */
  rate: { of: 'RunPolicy', group: 'limits', kind: 'rate',
    help: 'maximum number of attempts started per sliding window, such as 10/1s',
    httpHelp: 'At most "count" attempts with this key, or of this job, in any period of "perMs"' },
  /** The key's weight in the round-robin: how many of its runs start in each of its turns. 1 to 1,000. Default 1. */
  share: { of: 'RunPolicy', group: 'limits', kind: 'count', min: 1, max: 1_000, default: 1,
    help: 'number of runs with this key that start per turn',
    httpHelp: 'How many runs the key starts in each of its turns' },
  /**
   * The budgets that the run needs, each with its cost, such as `{ openai: 500 }`. Create them first, with `budgets.put`.
   * At most 8. A cost is an integer from 1 up to the budget's limits. The run starts when all of them have room for it.
   *
   * Each attempt pays the cost of a `rate`, and holds that of a `concurrency` while it executes. A run that is suspended
   * between its steps holds nothing, and needs only the `concurrency` to go on. Each part of a run pays, and a summary
   * doesn't. A child doesn't inherit this setting. A change of a job applies to the next attempts of its runs.
   */
  uses: { of: 'RunPolicy', group: 'limits', kind: 'costs', max: 8,
    help: 'a budget that each attempt needs, with its cost, such as tokens=500; may be repeated',
    httpHelp: 'Up to 8 budgets of the app, with what each attempt costs in them' },
  /** How the run's worker is chosen. Default 'least-dispatched'. */
  strategy: { of: 'RunPolicy', group: 'worker', kind: 'strategy', default: 'least-dispatched',
    help: `${jobStrategies.join(', ')} or plugin:NAME`,
    httpHelp: `How a worker is chosen: ${strategies.join(', ')} or plugin:NAME; for a job also failover-last` },
  /** Only workers with all these tags get the run. */
  tags: { of: 'RunPolicy', group: 'worker', kind: 'texts', max: 32, help: 'only workers that have all these tags' },
  /** Only the worker with this id gets the run. */
  worker: { of: 'RunPolicy', group: 'worker', kind: 'text', placeholder: '<id>',
    help: 'only the worker with this id' },
  /** Workers in this zone are preferred. */
  workerZone: { of: 'RunPolicy', group: 'worker', kind: 'text', placeholder: '<name>',
    help: 'prefer workers in this zone',
    httpHelp: 'Workers in this zone come first' },
  /** Runs the processor this many times, each with its own `context.part`. At most 10,000. */
  parts: { of: 'RunPolicy', group: 'parts', kind: 'count', min: 1, max: 10_000,
    help: 'split each run into this many parts, and call the processor for each' },
  /**
   * Runs the processor once on each connected worker. If a worker is gone for 30 s, its part goes to a connected worker
   * that has no part of this run, or else becomes a dead letter. The replay of a part waits 3 s for the part's worker,
   * and then goes to any worker.
   */
  broadcast: { of: 'RunPolicy', group: 'parts', kind: 'flag',
    help: 'run one part on each connected worker',
    httpHelp: 'True: run one part on each connected worker' },
  /**
   * Name of a processor that runs once all parts have succeeded. If a part doesn't succeed, the parent becomes a dead
   * letter instead. Its replay runs the failed parts again, and then the summary.
   */
  summary: { of: 'RunPolicy', group: 'parts', kind: 'name', placeholder: '<processor>',
    help: 'the processor that runs when all parts have succeeded' },
  /**
   * The `summary` runs once all parts have ended, even if some have failed or were cancelled. `context.parts.failed` counts
   * those. The summary runs again when the replay of the last dead part has succeeded. Default: false.
   */
  allowFailures: { of: 'RunPolicy', group: 'parts', kind: 'flag',
    help: 'run the summary even if some parts have not succeeded',
    httpHelp: 'True: run the summary even if some parts have not succeeded' },

  timeoutMs: { of: 'Work', group: 'attempts', kind: 'duration', min: 0, max: 7 * dayMs,
    help: 'time limit for one attempt' },
  /**
   * No attempt starts later than this after the run was first due: neither the first one, nor a retry, nor one after a
   * lost worker. The run then ends as TIMED_OUT, with an `error` that begins with "expired:" and has the start of the
   * last attempt's error. An attempt that has started goes on, also after it has waited in a step.
   *
   * A run is first due at its `runAtMs`, after its `delayMs`, or at its job's fire plus jitter. Parts have the deadline
   * of their parent. A summary and a compensation have none. A replay has the full time again. A change of a job leaves
   * the deadlines of its runs as they are. Each start costs one more write to disk. Default: no limit.
   */
  startWithinMs: { of: 'RunPolicy', group: 'attempts', kind: 'duration', min: 1, max: periodMsMax,
    help: 'start no attempt later than this after the run was first due',
    httpHelp: 'No attempt starts later than this after the run was first due; it ends as TIMED_OUT' },
  /**
   * Limits the whole run, with its retries and waits. This long after it was first due, the run is stopped as by a cancel,
   * undoes its steps, and ends as TIMED_OUT. A step that executes then has 10 s to end. The undoing itself has no such limit.
   *
   * A run is first due as for `startWithinMs`, or after the last update if it is debounced. A replay and a restart have the
   * full time again. A parent's parts are stopped with it. A change of a job leaves the deadlines of its runs as they
   * are. Default: no limit.
   */
  finishWithinMs: { of: 'RunPolicy', group: 'attempts', kind: 'duration', min: 1, max: periodMsMax,
    help: 'stop the run this long after it was first due',
    httpHelp: 'The run is stopped this long after it was first due; it undoes its steps, and ends as TIMED_OUT' },
  priority: { of: 'Work', group: 'attempts', kind: 'count', min: 0, max: 9,
    help: '0 to 9; higher priorities start first' },
  attemptsMax: { of: 'Retry', group: 'attempts', kind: 'count', min: 1, max: 100, shortName: 'attempts',
    help: 'maximum number of attempts' },
  delaysMs: { of: 'Retry', group: 'attempts', kind: 'delays', min: 0, max: 7 * dayMs,
    help: 'delays before the 2nd, 3rd … attempt, such as 1s,10s,1m' },
  idempotencyKey: { of: 'Submission', group: 'idempotency', kind: 'text', max: runKeyBytesMax, placeholder: '<key>',
    help: 'create no new run if the app already has a run with this key' },
  idempotencyMs: { of: 'Submission', group: 'idempotency', kind: 'duration', min: 0, max: 366 * dayMs,
    shortName: 'idempotencyTime',
    help: 'keep the idempotency key for this long, and at least until the run ends (default: 24h)' },
};

export type NamedSetting = Setting & { readonly name: SettingName };

/** The `overlap` of a submission. The entry with that name in `catalogue` is the setting of jobs. */
export const submissionOverlap: NamedSetting & { readonly choices: readonly ['cancel-previous', 'skip'] } = {
  name: 'overlap',
  of: 'Submission',
  group: 'overlap',
  kind: 'choice',
  choices: ['cancel-previous', 'skip'],
  help: 'what to do if a run with the same processor and key is unfinished',
  httpHelp: 'What happens if a run with the same processor and key is unfinished. Default: both run',
};

/** All settings, in the order of the catalogue. */
export const allSettings: readonly NamedSetting[] = Object.entries(catalogue).map(([name, setting]) => ({
  ...setting,
  name: name as SettingName,
}));

export const settingsOf = (of: Setting['of']): NamedSetting[] => allSettings.filter((setting) => setting.of === of);

export function inGroupOrder(settings: readonly NamedSetting[]): NamedSetting[] {
  return groups.flatMap((group) => settings.filter((setting) => setting.group === group));
}

/** The setting's name in JSON, where times are ISO strings instead of milliseconds. */
export const jsonName = ({ name, kind }: NamedSetting): string => (kind === 'start' || kind === 'end' ? kind : name);

/** False for a field that stands for the default. */
export const isSet = (field: unknown): boolean => (Array.isArray(field) ? field.length > 0 : Boolean(field));
