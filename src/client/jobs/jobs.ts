import { type AbortOptions, abortable } from '../../base/abortable.js';
import { ErrorCode, invalid, isTaskdError, TaskdError, unlessNotFound } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { checkInteger, countLimit, instantMs } from '../../base/option-values.js';
import { checkNotMisplaced, checkOptions, type OptionNames } from '../../base/options.js';
import type { Time } from '../../base/time-options.js';
import type { Deadline } from '../../link/deadline.js';
import { needing } from '../../link/needed-right.js';
import { type App, appFields, type Schedulers, type Stored } from '../../link/schedulers.js';
import {
  checkTasks,
  type DeclaredTask,
  isTask,
  jobsOfTasks,
  type TaskReferences,
  withTaskNames,
} from '../../model/declared-task.js';
import { type VersionCheck, versionFields } from '../../model/expected-version.js';
import { type Job, jobOf } from '../../model/job.js';
import { checkName, type JobDefinition, jobPut, type WorkFor } from '../../model/job-definition.js';
import { batchJobsMax } from '../../model/job-set.js';
import type { Labels } from '../../model/labels.js';
import type { PayloadFormat } from '../../model/payload.js';
import { formatRunId } from '../../model/run-id.js';
import { scheduleWarning } from '../../model/schedule-warning.js';
import { jobWithTask } from '../../model/task-work.js';
import type { AnyTasks, ProcessorName, TaskMap } from '../../model/tasks.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { findRun, getJob, getRun, jobFires, listJobs } from '../../net/wire/methods.js';
import { pageSize } from '../../runtime/paging.js';
import { type LargePayloads, needsArtifact } from '../artifacts/large-payloads.js';
import type { Controls } from './controls.js';
import {
  changedJob,
  changedToTask,
  type JobChange,
  type JobChangeFor,
  jobChange,
  type TaskJobChange,
  type TaskJobDefinition,
} from './job-change.js';
import { restoringPut } from './job-restore.js';
import { type JobPage, type JobSearch, searchPage } from './job-search.js';
import { inTurns, type Synced, type SyncOptions, type SyncTarget, syncJobs } from './job-sync.js';
import type { ShardLog } from './shard-log.js';
import { type StartFields, startFields } from './start-fields.js';

type FiresOptions = { readonly forBackfill?: boolean; readonly deadline?: Deadline | undefined };

const pageMax = 1_000;
/** Maximum attempts of `update` while other clients keep changing the same job. */
const updateTriesMax = 10;

/** Selects a page of `jobs.list`, which sorts the jobs by name. */
interface ListOptions extends AbortOptions {
  /** Only jobs whose names sort after this one. */
  readonly after?: string;
  /** Maximum number of jobs. Default: all. */
  readonly limit?: number;
}

/** The options of `jobs.run` and `jobs.backfill`. `A` is the type of the processor's arguments. */
interface RunOptions<A> {
  /** Arguments for this run, instead of the job's own. */
  readonly arguments?: A;
  /** Added to the job's labels. If both have a name, this value wins. At most 8 together. */
  readonly labels?: Labels | undefined;
  /** As in `runs.submit`. */
  readonly traceparent?: string | undefined;
}

/** The options of `jobs.run`. */
interface RunNowOptions<A> extends RunOptions<A> {
  /**
   * The id of the only worker that gets this run, its retries, its parts and its replay, even if that worker is paused.
   * It replaces the job's `strategy`, `tags`, `workerZone` and `worker`, and a broadcast has one part. While the worker
   * is not connected, the run waits, and so do the job's later runs as far as `overlap` says. The `name` of an HTTP or
   * Python worker stands for any worker with that name.
   */
  readonly worker?: string | undefined;
}

/** A change that was stored in the log of the app's shard. */
interface StoredChange extends Stored {
  readonly app: App;
  readonly deadline: Deadline;
}

/** A period, including both ends. Times are milliseconds since 1970, or a Date. */
export interface Period {
  /** The first moment that belongs to the period. */
  readonly fromMs: Time;
  /** The last moment that belongs to the period. */
  readonly toMs: Time;
}

/** Maximum number of runs that one call of `backfill` creates. */
const backfillMax = 10_000;
/** Each record of a backfill has the arguments, and all records are sent at once. */
const backfillBytesMax = 32 * 1024 * 1024;

const periodNames: OptionNames<Period> = { fromMs: true, toMs: true };
const listNames: OptionNames<ListOptions> = { after: true, limit: true, signal: true };
const runNames: OptionNames<RunOptions<unknown>> = { arguments: true, labels: true, traceparent: true };
const runRemedies = { args: 'did you mean arguments?' };

/** A record may have 4 MiB, and a checkpoint adds its own fields to a waiting one. */
const batchBytesMax = 3 * 1024 * 1024;

/**
 * Manages the jobs of an app. Each change resolves once the scheduler has applied it, so a later `get` shows it. Calls
 * that overlap may take effect in any order, so await one change of a job before you make the next.
 */
export class Jobs<T extends TaskMap<T> = AnyTasks> {
  readonly #schedulers: Schedulers;
  readonly #log: ShardLog;
  readonly #controls: Controls;
  readonly #payloads: LargePayloads;
  readonly #logger: Pick<Logger, 'warn'>;
  readonly #format: PayloadFormat;

  /** @internal */
  constructor(
    schedulers: Schedulers,
    log: ShardLog,
    controls: Controls,
    payloads: LargePayloads,
    logger: Pick<Logger, 'warn'>,
    format?: PayloadFormat,
  ) {
    this.#logger = logger;
    this.#format = format;
    this.#controls = controls;
    this.#payloads = payloads;
    this.#schedulers = schedulers;
    this.#log = log;
  }

  /**
   * Creates a job or replaces its definition. Omitted settings get their defaults, but a job that was paused by `pause`
   * stays paused. Rejects with INVALID if the cron expression or time zone is invalid, or needs a `dialect`, and with CONFLICT if the job's
   * version is not `expectedVersion`. If the schedule may not mean what you meant, the call logs a warning, and returns it
   * in the job's `warning`.
   *
   * A new `key`, `concurrency`, `rate`, `share` or `overlap` applies to the job's waiting runs and to later replays. A
   * run that is executing under another key keeps that key and its limits. A waiting run takes a new `processor`,
   * `summary` or choice of worker only if no connected worker can take it otherwise. With the processor it takes the
   * job's arguments, unless it is a replay or has its own. Runs keep their retries, timeout and priority.
   *
   * Stricter limits hold for prefetched runs too when the call resolves. It waits and rejects as `apps.pause` does.
   *
   * With a task as `processor`, the job has the settings of the task's runs, but not its schedule. The arguments must match
   * the task's schema.
   */
  put<A>(appName: string, name: string, definition: TaskJobDefinition<A>): Promise<Job>;
  put<P extends ProcessorName<T>>(
    appName: string,
    name: string,
    definition: WorkFor<Omit<JobDefinition, keyof TaskReferences> & TaskReferences, T, P>,
    misplaced?: never,
  ): Promise<Job>;
  async put(appName: string, name: string, given: object, misplaced?: never): Promise<Job> {
    checkNotMisplaced(misplaced, 'jobs.put', 'three', 'put all settings into the third argument, beside processor');
    const definition = withTaskNames(appName, given) as JobDefinition;
    const task: unknown = definition?.processor;
    if (!isTask(task)) return this.#define(appName, name, definition);
    const checking = jobWithTask(appName, task, { ...definition }, this.#format);
    return this.#schedulers.command(checking.then((job) => this.#define(appName, name, job)));
  }

  async #define(appName: string, name: string, definition: JobDefinition): Promise<Job> {
    const record = jobPut(0, name, definition, this.#format);
    const warning = scheduleWarning(definition);
    return this.#warned(await this.#store(appName, record), warning);
  }

  /** Logs `warning`, and adds it to the job that a change returns. */
  #warned(job: Job, warning: string): Job {
    if (warning === '') return job;
    this.#logger.warn({ app: job.app, job: job.name }, warning);
    return Object.assign(job, { warning: job.warning === '' ? warning : `${warning}; ${job.warning}` });
  }

  #store(appName: string, record: taskd.JobPut.$Properties): Promise<Job> {
    return this.#schedulers.changeApp(appName, { verb: 'manage', create: true }, (app, deadline) =>
      this.#put(app, record.name!, record, deadline),
    );
  }

  /**
   * Stores a job for each task that has a schedule, under the task's name. A job that is as declared gets no new version,
   * and a paused job stays paused. Any other change to such a job, as in the console, is undone. Many processes may call
   * this at the same time.
   *
   * It makes all changes or none. It rejects with INVALID if two tasks have one name, if a task belongs to another app, or if
   * the `arguments` of a schedule don't match the schema. It rejects with CONFLICT if a job with a task's name belongs to
   * another set. A job without a set is taken over. The errors of `put` apply too.
   *
   * More than 5,000 changes or 3 MiB are stored one by one. The jobs before a failed one are then stored, and none is
   * removed.
   */
  async sync(appName: string, tasks: readonly DeclaredTask[], options: SyncOptions = {}): Promise<Synced> {
    checkName(appName, 'the app');
    checkTasks(tasks, appName, 'jobs.sync');
    const names = tasks.map(({ name }) => name);
    const definitions = await jobsOfTasks(tasks, this.#format);
    return this.syncDefinitions(
      appName,
      definitions,
      options,
      names.filter((name) => !definitions.has(name)),
    );
  }

  /** Like `sync`, for jobs by their names. They must have no `set`, `paused` or `expectedVersion`. @internal */
  syncDefinitions(
    appName: string,
    definitions: ReadonlyMap<string, JobDefinition>,
    options: SyncOptions,
    unscheduled: readonly string[] = [],
  ): Promise<Synced> {
    return syncJobs(this.#syncTarget(appName), definitions, options, unscheduled);
  }

  /**
   * Like `put` for each of the jobs, but makes all changes or none. Returns the jobs in the same order. Returns
   * undefined, and changes nothing, if they are too large for one record. @internal
   */
  async putAll(appName: string, definitions: ReadonlyMap<string, JobDefinition>): Promise<Job[] | undefined> {
    const records = [...definitions].map(([name, job]) => jobPut(0, name, job, this.#format));
    const jobs = await this.#changeAll(appName, records, []);
    return jobs?.map((job, i) => {
      const name = records[i]!.name!;
      if (job === undefined) throw new TaskdError(ErrorCode.SUPERSEDED, `job ${name} was removed in the meantime`);
      return this.#warned(job, scheduleWarning(definitions.get(name)!));
    });
  }

  #syncTarget(appName: string): SyncTarget {
    return {
      format: this.#format,
      logger: this.#logger,
      get: (name) => needing('manage', this.get(appName, name)),
      list: () => needing('manage', this.list(appName)),
      put: (record) => this.#store(appName, record),
      remove: (name) => this.remove(appName, name),
      change: async (puts, removals) => (await this.#changeAll(appName, puts, removals)) !== undefined,
    };
  }

  /** Like `SyncTarget.change`, but returns the job of each record, if it still exists, or undefined instead of false. */
  async #changeAll(
    appName: string,
    records: taskd.JobPut.$Properties[],
    removals: taskd.JobVersion.$Properties[],
  ): Promise<(Job | undefined)[] | undefined> {
    if (records.length + removals.length > batchJobsMax) return undefined;
    return this.#schedulers.changeApp(appName, { verb: 'manage', create: true }, async (app, deadline) => {
      const puts = await inTurns(records, async (record) =>
        needsArtifact(record) ? needing('manage', this.#payloads.stored(app, record, deadline)) : record,
      );
      const value = taskd.JobsProposed.encode({ appId: app.appId, puts, removals }).finish();
      if (value.length > batchBytesMax) return undefined;
      const stored = {
        app,
        deadline,
        ...(await this.#log.append(app, taskd.RecordType.JOBS_PROPOSED, value, deadline)),
      };
      // Each of these calls waits for the answer to the whole record, and then for the workers that its job's limits concern.
      const jobs = await inTurns([...puts, ...removals.slice(0, 1)], async ({ name }) => {
        const job = await unlessNotFound(this.#decided(name!, stored));
        deadline.renew();
        return job;
      });
      return jobs.slice(0, puts.length);
    });
  }

  /**
   * Changes the given settings and keeps all others, even if other clients change the job at the same time. Rejects
   * with NOT_FOUND if there is no such job, and with CONFLICT if the job is not at `expectedVersion`. The errors of
   * `put` apply too.
   *
   * In the job of a task, the changed settings override the task's. All others keep following it.
   */
  update<A>(appName: string, name: string, change: TaskJobChange<A>): Promise<Job>;
  update<P extends ProcessorName<T>>(
    appName: string,
    name: string,
    change: Omit<JobChangeFor<T, P>, keyof TaskReferences> & {
      readonly [K in keyof TaskReferences]?: TaskReferences[K] | null;
    },
    misplaced?: never,
  ): Promise<Job>;
  async update(appName: string, name: string, given: object, misplaced?: never): Promise<Job> {
    checkNotMisplaced(misplaced, 'jobs.update', 'three', 'put all settings into the third argument');
    const change = withTaskNames(appName, given) as JobChange;
    const task = isTask(change?.processor) ? change.processor : undefined;
    const named = task === undefined ? change : { ...change, processor: task.name };
    const { definition, paused, expectedVersion } = jobChange(named, this.#format);
    checkName(name, 'the job');
    const deadline = this.#schedulers.changeDeadline();
    let warning = '';
    const updated = await this.#schedulers.changeApp(appName, { verb: 'manage', deadline }, async (app) => {
      for (let tries = 1; ; tries++) {
        const job = await this.#find(appName, name, deadline);
        if (expectedVersion !== undefined && expectedVersion !== job.version) {
          const message = `job ${name} is at version ${job.version}, not ${expectedVersion}: read it again`;
          throw new TaskdError(ErrorCode.CONFLICT, message);
        }
        if (definition === undefined) return job;
        // A write would take the job from its task, which the first such update has given it to.
        if (
          !job.set &&
          Object.entries(definition).every(
            ([setting, value]) => value === undefined || (setting === 'set' && value === null),
          )
        )
          return job;
        try {
          const changed = task ? await changedToTask(job, definition, task, this.#format) : changedJob(job, definition);
          const record = jobPut(0, name, changed, this.#format);
          warning = scheduleWarning(changed);
          return await this.#put(app, name, { ...record, isPausedCopied: true }, deadline);
        } catch (error) {
          if (!isTaskdError(error, ErrorCode.CONFLICT) || tries === updateTriesMax) throw error;
        }
      }
    });
    const job = paused === undefined ? updated : await this.#setPaused(appName, name, { paused }, deadline);
    return this.#warned(job, warning);
  }

  /**
   * Gives the job the settings of an earlier version, which `audit.list` shows. The result is a new version. A paused
   * job stays paused, and a running one keeps running. A deleted job comes back as it was, without its runs.
   *
   * Rejects with NOT_FOUND if the audit trail doesn't have the version. Rejects with CONFLICT if the job is not at
   * `expectedVersion`, which is 0 for a deleted job, or if the version had other arguments than the job, of more than
   * 16 KiB. The errors of `put` apply too.
   */
  async restore(appName: string, name: string, version: number, options: VersionCheck = {}): Promise<Job> {
    checkName(name, 'the job');
    const check = versionFields(checkOptions(options, 'jobs.restore', { expectedVersion: true }));
    checkInteger(version ?? null, 'version', 1, Number.MAX_SAFE_INTEGER);
    return this.#schedulers.changeApp(appName, { verb: 'manage' }, async (app, deadline) => {
      const current = await unlessNotFound(this.#find(appName, name, deadline));
      const record = await restoringPut(this.#schedulers, { app: appName, name, version }, current, deadline);
      // An artifact that nothing refers to is deleted after a while.
      if (
        record.argumentsArtifact &&
        (await this.#payloads.load(appName, record.argumentsArtifact, deadline.leftMs)) === undefined
      ) {
        const cause = `the arguments of version ${version} were in the artifact ${record.argumentsArtifact}, which is gone`;
        throw new TaskdError(ErrorCode.NOT_FOUND, `${cause}: put the job with its arguments again`);
      }
      return this.#put(app, name, { ...record, ...check }, deadline);
    });
  }

  /**
   * Runs the job now, even if it is paused or has no cron expression. Resolves once the run exists. Rejects with
   * NOT_FOUND if there is no such job, and with CONFLICT if the job's `overlap` allows no further run.
   */
  async run(
    appName: string,
    name: string,
    options: RunNowOptions<T[ProcessorName<T>]['args']> = {},
  ): Promise<{ readonly id: string }> {
    checkName(name, 'the job');
    checkOptions(options, 'jobs.run', { ...runNames, worker: true }, runRemedies);
    const { worker } = options;
    if (worker !== undefined) checkName(worker, 'the worker id');
    const given = startFields(options, this.#format);
    const deadline = this.#schedulers.changeDeadline();
    const { app, stored } = await this.#schedulers.changeApp(appName, { verb: 'submit', deadline }, async (app) => {
      const record = await this.#jobRun(app, name, given, deadline);
      const value = taskd.JobRun.encode({ ...record, worker: worker ?? null }).finish();
      return { app, stored: await this.#log.append(app, taskd.RecordType.JOB_RUN, value, deadline) };
    });
    const { shard, jobsTopicId } = app;
    const run = stored.offset;
    let view: taskd.RunView;
    try {
      const request = { shard, run, atLeast: run, jobsTopicId };
      view = (
        await this.#schedulers.confirm(`run ${formatRunId(shard, run)}`, request, stored, getRun, request, deadline)
      ).run as taskd.RunView;
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.NOT_FOUND)) throw error;
      // This call rejects with the scheduler's reason, if it has refused the labels.
      if (given.labels.length > 0) await this.#log.applied(app, `the run of job ${name}`, stored, deadline);
      throw new TaskdError(ErrorCode.NOT_FOUND, `there is no job ${name} in app ${appName}`);
    }
    if (view.state === taskd.RunState.REFUSED) throw new TaskdError(ErrorCode.CONFLICT, view.error);
    return { id: formatRunId(shard, run) };
  }

  /** Uploads large arguments. */
  async #jobRun(app: App, name: string, given: StartFields, deadline: Deadline): Promise<taskd.JobRun.$Properties> {
    const record = { ...given, appId: app.appId, name };
    return needsArtifact(record) ? this.#payloads.stored(app, record, deadline) : record;
  }

  /**
   * Returns the job's scheduled times within a period, which can be in the past or the future. Rejects with INVALID if
   * the schedule has no fixed times, for example because it uses `afterEndMs`.
   */
  async fires(appName: string, name: string, period: Period & { readonly limit?: number }): Promise<number[]> {
    checkOptions(period, 'the period', { ...periodNames, limit: true });
    return this.#fires(appName, name, period, countLimit(period.limit ?? pageMax, 'limit'));
  }

  /**
   * Returns the times for which `backfill` would create or find runs.
   * @internal
   */
  async backfillFires(appName: string, name: string, period: Period, deadline?: Deadline): Promise<number[]> {
    checkOptions(period, 'the period', periodNames);
    const fires = await this.#fires(appName, name, period, backfillMax + 1, { forBackfill: true, deadline });
    if (fires.length <= backfillMax) return fires;
    const message = `the period has more than ${backfillMax} fires, which is the limit: give a shorter one`;
    throw new TaskdError(ErrorCode.TOO_LARGE, message);
  }

  async #fires(
    appName: string,
    name: string,
    period: Period,
    limit: number,
    { forBackfill = false, deadline = this.#schedulers.queryDeadline() }: FiresOptions = {},
  ): Promise<number[]> {
    checkName(name, 'the job');
    const toMs = Math.floor(instantMs(period.toMs, 'toMs'));
    const firstMs = Math.ceil(instantMs(period.fromMs, 'fromMs'));
    if (toMs < firstMs) throw invalid('the period ends before it begins: swap the two times');
    return this.#schedulers.queryApp(
      appName,
      async (app) => {
        const fires: number[] = [];
        while (fires.length < limit) {
          const countMax = Math.min(limit - fires.length, pageSize(this.#schedulers, pageMax));
          const request = {
            ...appFields(app),
            name,
            fromMs: (fires.at(-1) ?? firstMs - 1) + 1,
            toMs,
            countMax,
            forBackfill,
          };
          const { firesMs } = await this.#schedulers.ask(app.shard, jobFires, request, deadline);
          fires.push(...firesMs);
          if (firesMs.length < countMax) break;
          deadline.renew();
        }
        return fires;
      },
      deadline,
    );
  }

  /**
   * Creates a run for each past time of the job's schedule in the period, even if the job already ran at that time.
   * Times that the schedule has yet to reach are left out. If a time has an unfinished run, the result names that run,
   * and no second one is created. So repeating the call doesn't duplicate unfinished runs. Only the new runs get the
   * `arguments` and `labels`.
   *
   * The runs execute one at a time, oldest first, and the job's regular runs take precedence. They don't count for the
   * job's `overlap`: up to 1,000 fires that a backfill holds up create runs that wait, even with 'skip'.
   *
   * Rejects with CONFLICT if the job reaches its limit of unfinished runs. The runs for the earlier times stay.
   */
  async backfill(
    appName: string,
    name: string,
    period: Period,
    options: RunOptions<T[ProcessorName<T>]['args']> = {},
  ): Promise<{ readonly id: string; readonly fireMs: number }[]> {
    checkOptions(options, 'jobs.backfill', runNames, runRemedies);
    const given = startFields(options, this.#format);
    const deadline = this.#schedulers.changeDeadline();
    const fires = await needing('submit', this.backfillFires(appName, name, period, deadline));
    return this.#schedulers.changeApp(appName, { verb: 'submit', deadline }, async (app) => {
      const record = await this.#jobRun(app, name, given, deadline);
      if (fires.length * (record.arguments?.length ?? 0) > backfillBytesMax) {
        const problem = `the arguments of the ${fires.length} runs have more than ${backfillBytesMax} bytes together`;
        throw new TaskdError(ErrorCode.TOO_LARGE, `${problem}: give a shorter period`);
      }
      const stored = await Promise.all(
        fires.map((fireMs) =>
          this.#log.append(
            app,
            taskd.RecordType.JOB_RUN,
            taskd.JobRun.encode({ ...record, fireMs }).finish(),
            deadline,
          ),
        ),
      );
      const runs = [];
      for (const [i, { offset: atLeast }] of stored.entries()) {
        const request = { ...appFields(app), atLeast };
        const found = await this.#schedulers.confirm('the backfill', app, stored.at(-1)!, findRun, request, deadline);
        runs.push({ id: formatRunId(app.shard, found.run), fireMs: fires[i]! });
        deadline.renew();
      }
      return runs;
    });
  }

  /** Returns a job. Rejects with NOT_FOUND if there is no such job. */
  async get(appName: string, name: string): Promise<Job> {
    return this.#payloads.job(await this.#find(appName, name, this.#schedulers.queryDeadline()));
  }

  async #find(appName: string, name: string, deadline: Deadline): Promise<Job> {
    checkName(name, 'the job');
    return this.#schedulers.queryApp(
      appName,
      async (app) => {
        const { job } = await this.#schedulers.ask(app.shard, getJob, { ...appFields(app), name }, deadline);
        return jobOf(job as taskd.JobView);
      },
      deadline,
    );
  }

  /** The jobs of an app, sorted by name. */
  async list(appName: string, options: ListOptions = {}): Promise<readonly Job[]> {
    return (await abortable(options?.signal, () => this.page(appName, options, Number.POSITIVE_INFINITY))).jobs;
  }

  /**
   * Like `list`, but ends early once the jobs have `bytesMax` of arguments. `hasMore` is true if further jobs exist.
   * @internal
   */
  async page(appName: string, options: ListOptions, bytesMax: number): Promise<JobPage> {
    checkOptions(options, 'jobs.list', listNames);
    const limit = countLimit(options.limit ?? Number.POSITIVE_INFINITY, 'limit');
    const first = options.after ?? '';
    const { signal } = options;
    return this.#schedulers.queryApp(appName, async (app, deadline) => {
      const jobs: Job[] = [];
      let after = first;
      let bytes = 0;
      while (jobs.length < limit && bytes < bytesMax) {
        if (signal?.aborted) throw signal.reason;
        const countMax = Math.min(limit - jobs.length, pageMax);
        const request = { ...appFields(app), countMax, after, withArguments: true };
        const answer = await this.#schedulers.ask(app.shard, listJobs, request, deadline);
        for (const view of answer.jobs as taskd.JobView[]) {
          jobs.push(jobOf(view));
          bytes += view.arguments.length;
        }
        if (!answer.more || answer.jobs.length === 0) return { jobs, hasMore: false };
        after = jobs.at(-1)!.name;
        deadline.renew();
      }
      return { jobs, hasMore: true };
    });
  }

  /** Finds jobs in all apps that the token may see, or in one app. They are sorted by app, then by name. */
  async search(search: JobSearch = {}): Promise<readonly Job[]> {
    return (await abortable(search?.signal, () => this.searchPage(search, Number.POSITIVE_INFINITY))).jobs;
  }

  /**
   * Like `search`, but ends early as `page` does.
   * @internal
   */
  searchPage(search: JobSearch, bytesMax: number): Promise<JobPage> {
    return searchPage(this.#schedulers, search, bytesMax);
  }

  /**
   * Stops the job from firing until `resume` is called. Scheduled times during the pause get no runs, even later.
   * Existing runs continue.
   */
  async pause(appName: string, name: string): Promise<Job> {
    return this.#setPaused(appName, name, { paused: true });
  }

  /** Lets a paused job fire again, from its next scheduled time on. Returns the job. */
  async resume(appName: string, name: string): Promise<Job> {
    return this.#setPaused(appName, name, { paused: false });
  }

  async #setPaused(appName: string, name: string, { paused }: { paused: boolean }, deadline?: Deadline): Promise<Job> {
    const type = paused ? taskd.RecordType.JOB_PAUSE : taskd.RecordType.JOB_RESUME;
    const codec = paused ? taskd.JobPause : taskd.JobResume;
    return this.#decided(name, await this.#change(appName, name, type, codec, deadline));
  }

  /**
   * Deletes the job. Its waiting runs are cancelled; running ones continue, also those that wait between two
   * steps. Rejects with NOT_FOUND if there is no such job, and with CONFLICT if it is not at `expectedVersion`.
   */
  async remove(appName: string, name: string, options: VersionCheck = {}): Promise<void> {
    const check = versionFields(checkOptions(options, 'jobs.remove', { expectedVersion: true }));
    const stored = await this.#change(appName, name, taskd.RecordType.JOB_DELETE, taskd.JobDelete, undefined, check);
    await unlessNotFound(this.#decided(name, stored));
  }

  /** Appends a pause, resume or delete record for the job. Rejects with NOT_FOUND if there is no such job. */
  async #change(
    appName: string,
    name: string,
    type: taskd.RecordType,
    codec: typeof taskd.JobPause | typeof taskd.JobResume | typeof taskd.JobDelete,
    deadline: Deadline = this.#schedulers.changeDeadline(),
    check: { readonly expectedVersion?: number } = {},
  ): Promise<StoredChange> {
    checkName(name, 'the job');
    return this.#schedulers.changeApp(appName, { verb: 'manage', deadline }, async (app) => {
      await this.#find(appName, name, deadline);
      const value = codec.encode({ appId: app.appId, name, ...check }).finish();
      return { app, deadline, ...(await this.#log.append(app, type, value, deadline)) };
    });
  }

  async #put(app: App, name: string, record: taskd.JobPut.$Properties, deadline: Deadline): Promise<Job> {
    record.appId = app.appId;
    const value = taskd.JobPut.encode(
      needsArtifact(record) ? await needing('manage', this.#payloads.stored(app, record, deadline)) : record,
    ).finish();
    return this.#decided(name, {
      app,
      deadline,
      ...(await this.#log.append(app, taskd.RecordType.JOB_PUT, value, deadline)),
    });
  }

  /**
   * Waits until the scheduler has accepted or refused the change `stored`. Returns the updated job, or rejects if the
   * change was refused.
   */
  async #decided(name: string, stored: StoredChange): Promise<Job> {
    const { app, offset, deadline } = stored;
    const { shard, appId, jobsTopicId } = app;
    const request = { shard, appId, jobsTopicId, name, atLeast: offset, decided: offset };
    const what = `the change of job ${name}`;
    const { job, mayRecall } = await this.#schedulers.confirm(what, app, stored, getJob, request, deadline);
    if (mayRecall) await this.#controls.confirm({ job: name }, what, app, stored, deadline);
    return jobOf(job as taskd.JobView);
  }
}
