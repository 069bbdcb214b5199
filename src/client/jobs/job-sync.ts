/** `jobs.sync`: makes an app's jobs equal to those that a program declares. */
import { ErrorCode, invalid, isTaskdError, TaskdError } from '../../base/errors.js';
import { checkBoolean } from '../../base/option-values.js';
import { checkOptions, type OptionNames } from '../../base/options.js';
import type { Job } from '../../model/job.js';
import { checkName, type JobDefinition, jobPut } from '../../model/job-definition.js';
import type { PayloadCodec } from '../../model/payload.js';
import { attemptsDefault } from '../../model/retry-defaults.js';
import { taskd } from '../../net/wire/generated/messages.js';
import { changedJob } from './job-change.js';

/** The options of `jobs.sync`. */
export interface SyncOptions {
  /** A name for the jobs that this program declares, such as 'web'. Each job stores it. */
  readonly set?: string | undefined;
  /** True: also removes the jobs of `set` that are not declared, and cancels their waiting runs. Default: false. */
  readonly prune?: boolean | undefined;
}

/** The names of the jobs, by what `jobs.sync` has done to them. */
export interface Synced {
  /** The jobs that did not exist. */
  readonly created: readonly string[];
  /** The jobs that have got a new version. */
  readonly changed: readonly string[];
  /** The jobs that already were as declared. */
  readonly unchanged: readonly string[];
  /** The jobs that `prune` has removed. */
  readonly removed: readonly string[];
}

/** The jobs of one app. @internal */
export interface SyncTarget {
  readonly codec: PayloadCodec | undefined;
  get(name: string): Promise<Job>;
  list(): Promise<readonly Job[]>;
  put(record: taskd.JobPut.$Properties): Promise<unknown>;
  remove(name: string): Promise<void>;
}

const syncNames: OptionNames<SyncOptions> = { set: true, prune: true };
/** Maximum attempts for one job while other clients keep changing it. */
const triesMax = 10;
/** Maximum number of jobs that are read at the same time. */
const readsMax = 32;

/** @internal */
export async function syncJobs(
  target: SyncTarget,
  definitions: ReadonlyMap<string, JobDefinition>,
  options: SyncOptions,
): Promise<Synced> {
  checkOptions(options, 'jobs.sync', syncNames);
  const { set, prune } = options;
  if (set !== undefined) checkName(set, 'the set');
  checkBoolean(prune, 'prune');
  if (prune && set === undefined)
    throw invalid("prune removes the jobs of one set: give its name too, such as set: 'web'");
  const records = [...definitions].map(([name, job]) => jobPut(0, name, { ...job, ...(set && { set }) }, target.codec));
  const read = async ({ name }: taskd.JobPut.$Properties): Promise<Job | undefined> => {
    const job = await unlessMissing(target.get(name!));
    if (job?.set === undefined || job.set === set) return job;
    const remedy = `rename the task, or give set: '${job.set}', or move the job with jobs.update and its option set`;
    throw new TaskdError(ErrorCode.CONFLICT, `the job ${name} belongs to the set "${job.set}": ${remedy}`);
  };
  const before: (Job | undefined)[] = [];
  while (before.length < records.length) {
    before.push(...(await Promise.all(records.slice(before.length, before.length + readsMax).map(read))));
  }
  const done: Record<keyof Synced, string[]> = { created: [], changed: [], unchanged: [], removed: [] };
  for (const [i, record] of records.entries()) {
    done[await store(target, record, before[i], read)].push(record.name!);
  }
  for (const job of (prune && (await unlessMissing(target.list()))) || []) {
    if (job.set !== set || definitions.has(job.name)) continue;
    if (await unlessMissing(target.remove(job.name).then(() => true))) done.removed.push(job.name);
  }
  return done;
}

/** The put names the version that was compared, so of several processes only one stores a change. */
async function store(
  target: SyncTarget,
  record: taskd.JobPut.$Properties,
  job: Job | undefined,
  read: (record: taskd.JobPut.$Properties) => Promise<Job | undefined>,
): Promise<keyof Synced> {
  for (let tries = 1; ; tries++) {
    if (job !== undefined && isSame(record, job)) return 'unchanged';
    const kept = job && { paused: job.paused, isPausedCopied: true };
    try {
      await target.put({ ...record, ...kept, expectedVersion: job?.version ?? 0 });
      return job === undefined ? 'created' : 'changed';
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

function comparable({ retry, ...record }: taskd.JobPut.$Properties): Uint8Array {
  const explicit = { attemptsMax: retry?.attemptsMax || attemptsDefault, delaysMs: retry?.delaysMs ?? [] };
  return taskd.JobPut.encode({ ...record, retry: explicit, paused: false, expectedVersion: null }).finish();
}

function unlessMissing<T>(work: Promise<T>): Promise<T | undefined> {
  return work.catch((error: unknown) => (isTaskdError(error, ErrorCode.NOT_FOUND) ? undefined : Promise.reject(error)));
}
