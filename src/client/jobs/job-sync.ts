/** `jobs.sync`: makes an app's jobs equal to those that a program declares. */
import { ErrorCode, invalid, isTaskdError, TaskdError, unlessNotFound } from '../../base/errors.js';
import type { Logger } from '../../base/logger.js';
import { checkBoolean } from '../../base/option-values.js';
import { checkOptions, type OptionNames } from '../../base/options.js';
import type { Synced } from '../../model/generated/answers/outcomes.js';
import type { Job } from '../../model/job.js';
import { checkName, type JobDefinition, jobPut } from '../../model/job-definition.js';
import type { PayloadFormat } from '../../model/payload.js';
import { attemptsDefault } from '../../model/retry-defaults.js';
import { scheduleWarnings } from '../../model/schedule-warning.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { changedJob } from './job-change.js';

export type { Synced } from '../../model/generated/answers/outcomes.js';

/** The options of `jobs.sync`. */
export interface SyncOptions {
  /** A name for the jobs that this program declares, such as 'web'. Each job stores it. */
  readonly set?: string | undefined;
  /** True: also removes the jobs of `set` that are not declared, and cancels their waiting runs. Default: false. */
  readonly prune?: boolean | undefined;
}

type Done = Record<Exclude<keyof Synced, 'unscheduled' | 'warnings'>, string[]>;
type Read = (record: taskd.JobPut.$Properties) => Promise<Job | undefined>;

/** The jobs of one app. @internal */
export interface SyncTarget {
  readonly format: PayloadFormat;
  readonly logger: Pick<Logger, 'warn'>;
  get(name: string): Promise<Job>;
  list(): Promise<readonly Job[]>;
  put(record: taskd.JobPut.$Properties): Promise<unknown>;
  remove(name: string): Promise<void>;
  /** Makes all changes or none. False: the changes are too large for one record. */
  change(puts: taskd.JobPut.$Properties[], removals: taskd.JobVersion.$Properties[]): Promise<boolean>;
}

const syncNames: OptionNames<SyncOptions> = { set: true, prune: true };
/** Maximum attempts while other clients keep changing the jobs. */
const triesMax = 10;
/** Maximum number of jobs that are read at the same time. */
const readsMax = 32;

/** `unscheduled` has the names of the program's tasks without a schedule. @internal */
export async function syncJobs(
  target: SyncTarget,
  definitions: ReadonlyMap<string, JobDefinition>,
  options: SyncOptions,
  unscheduled: readonly string[],
): Promise<Synced> {
  checkOptions(options, 'jobs.sync', syncNames);
  const { set, prune } = options;
  if (set !== undefined) checkName(set, 'the set');
  checkBoolean(prune, 'prune');
  if (prune && set === undefined)
    throw invalid("prune removes the jobs of one set: give its name too, such as set: 'web'");
  const records = [...definitions].map(([name, job]) =>
    jobPut(0, name, { ...job, ...(set && { set }) }, target.format),
  );
  const read = async ({ name }: taskd.JobPut.$Properties): Promise<Job | undefined> => {
    const job = await unlessNotFound(target.get(name!));
    if (job?.set === undefined || job.set === set) return job;
    const remedy = `rename the task, or give set: '${job.set}', or move the job with jobs.update and its option set`;
    throw new TaskdError(ErrorCode.CONFLICT, `the job ${name} belongs to the set "${job.set}": ${remedy}`);
  };
  const readPruned = async (): Promise<Job[]> =>
    ((prune && (await unlessNotFound(target.list()))) || []).filter(
      (job) => job.set === set && !definitions.has(job.name),
    );
  const isLeft = (job: Job | undefined): job is Job =>
    job?.processor === job?.name && hasSchedule(job) && (job!.set === undefined || (job!.set === set && !prune));
  const left = (await inTurns(unscheduled, (name) => unlessNotFound(target.get(name))))
    .filter(isLeft)
    .map(({ name }) => name);
  const done =
    (await syncTogether(target, records, read, readPruned)) ?? (await syncSingly(target, records, read, readPruned));
  const warnings = scheduleWarnings(definitions);
  for (const warning of warnings) target.logger.warn({}, warning);
  const synced = warnings.length === 0 ? done : { ...done, warnings };
  if (left.length === 0) return synced;
  const problem = 'these tasks have no schedule, but their jobs keep firing';
  target.logger.warn({ jobs: left }, `${problem}: remove the jobs, or give jobs.sync a set and prune: true`);
  return { ...synced, unscheduled: left };
}

/** Makes all changes with one record. Returns undefined, and changes nothing, if the target can't do that. */
async function syncTogether(
  target: SyncTarget,
  records: readonly taskd.JobPut.$Properties[],
  read: Read,
  readPruned: () => Promise<Job[]>,
): Promise<Synced | undefined> {
  for (let tries = 1; ; tries++) {
    const before = await inTurns(records, read);
    const removals = (await readPruned()).map(({ name, version }) => ({ name, version }));
    const done: Done = { created: [], changed: [], unchanged: [], removed: removals.map(({ name }) => name) };
    const puts = records.flatMap((record, i) => {
      const outcome = outcomeOf(record, before[i]);
      done[outcome].push(record.name!);
      return outcome === 'unchanged' ? [] : replacing(record, before[i]);
    });
    try {
      return puts.length + removals.length === 0 || (await target.change(puts, removals)) ? done : undefined;
    } catch (error) {
      if (!isTaskdError(error, ErrorCode.CONFLICT) || tries === triesMax) throw error;
    }
  }
}

async function syncSingly(
  target: SyncTarget,
  records: readonly taskd.JobPut.$Properties[],
  read: Read,
  readPruned: () => Promise<Job[]>,
): Promise<Synced> {
  const before = await inTurns(records, read);
  const done: Done = { created: [], changed: [], unchanged: [], removed: [] };
  for (const [i, record] of records.entries()) done[await store(target, record, before[i], read)].push(record.name!);
  for (const { name } of await readPruned())
    if (await unlessNotFound(target.remove(name).then(() => true))) done.removed.push(name);
  return done;
}

/** Like `Promise.all(items.map(call))`, with a limited number of calls at a time. @internal */
export async function inTurns<T, R>(items: readonly T[], call: (item: T) => Promise<R>): Promise<R[]> {
  const results: R[] = [];
  while (results.length < items.length)
    results.push(...(await Promise.all(items.slice(results.length, results.length + readsMax).map(call))));
  return results;
}

const hasSchedule = (job: Job | undefined): boolean =>
  Boolean(job?.cron || job?.everyMs || job?.afterEndMs || job?.after?.length);

function outcomeOf(record: taskd.JobPut.$Properties, job: Job | undefined): keyof Done {
  if (job === undefined) return 'created';
  return isSame(record, job) ? 'unchanged' : 'changed';
}

/** The put names the version that was compared, so of several processes only one stores a change. */
function replacing(record: taskd.JobPut.$Properties, job: Job | undefined): taskd.JobPut.$Properties {
  return { ...record, ...(job && { paused: job.paused, isPausedCopied: true }), expectedVersion: job?.version ?? 0 };
}

async function store(
  target: SyncTarget,
  record: taskd.JobPut.$Properties,
  job: Job | undefined,
  read: Read,
): Promise<keyof Done> {
  for (let tries = 1; ; tries++) {
    const outcome = outcomeOf(record, job);
    try {
      if (outcome !== 'unchanged') await target.put(replacing(record, job));
      return outcome;
    } catch (error) {
      if (!isTaskdError(error)) throw error;
      if (error.code !== ErrorCode.CONFLICT || tries === triesMax) {
        const { code, message, retry, hint } = error;
        throw new TaskdError(code, `job ${record.name}: ${message}`, { cause: error, retry, hint });
      }
    }
    job = await read(record);
  }
}

function isSame(declared: taskd.JobPut.$Properties, job: Job): boolean {
  const stored = jobPut(0, job.name, changedJob(job, { arguments: job.arguments }));
  return Buffer.compare(comparable(declared), comparable(stored)) === 0;
}

function comparable({ retry, isDialectUnnamed: _, ...record }: taskd.JobPut.$Properties): Uint8Array {
  const explicit = { attemptsMax: retry?.attemptsMax || attemptsDefault, delaysMs: retry?.delaysMs ?? [] };
  return taskd.JobPut.encode({ ...record, retry: explicit, paused: false, expectedVersion: null }).finish();
}
