import { isRecord } from '../../base/objects.js';
import { checkBoolean } from '../../base/option-values.js';
import { checkOptions, copyOptions, type OptionNames } from '../../base/options.js';
import type { Duration, Time } from '../../base/time-options.js';
import type { DeclaredTask, TaskReferences } from '../../model/declared-task.js';
import { encodeArguments, isTask } from '../../model/declared-task.js';
import { type Job, originsOfJob, storedJob } from '../../model/job.js';
import { aboutOf, type JobAbout } from '../../model/job-about.js';
import {
  checkNewProcessor,
  type Dialect,
  type JobDefinition,
  jobNames,
  jobRemedies,
  type Retry,
  withFormat1,
} from '../../model/job-definition.js';
import { encodePayload, type Payload, type PayloadFormat } from '../../model/payload.js';
import { type JobPolicy, policyOf, type RunPolicy } from '../../model/policy.js';
import { Bit } from '../../model/setting-origins.js';
import { jobWithTask } from '../../model/task-work.js';
import type { ArgumentsOption, ProcessorName, TaskMap } from '../../model/tasks.js';
import { trailerOf } from '../../model/values/detached.js';
import { asEncoded, payloadOf } from '../../model/values/encoded.js';
import { changedOrigins, ownPart, withOrigins } from '../../model/work-origins.js';

type Resettable<T> = { readonly [K in keyof T]?: T[K] | null };

/** New settings for a job. Omitted settings stay as they are; null resets a setting to its default. */
export interface JobChange extends Resettable<JobAbout & RunPolicy<Duration> & JobPolicy<Time, Duration>> {
  /** The name of the processor that the job's runs call. */
  readonly processor?: string;
  /** The processor's arguments. They replace the old ones as a whole, also those in an artifact. */
  readonly arguments?: Payload | null;
  /** Instead of `arguments`: the digest of an artifact whose content is the arguments. */
  readonly argumentsArtifact?: string;
  /** A cron expression of 5 or 6 fields. Null removes it. */
  readonly cron?: string | null;
  /** The syntax of `cron`. Null: 'cron'. */
  readonly dialect?: Dialect | null;
  /** The IANA time zone in which `cron` is evaluated. Null: UTC. */
  readonly zone?: string | null;
  /** The retry settings. If you give only one of `attemptsMax` and `delaysMs`, the other keeps its current value. */
  readonly retry?: { readonly [K in keyof Retry]?: Retry[K] | null } | null;
  /** The time limit for one attempt, at most 7 days. Null: no limit. */
  readonly timeoutMs?: Duration | null;
  /** 0 to 9; runs with a higher priority start first. Null: 0. */
  readonly priority?: number | null;
  /** Pauses or resumes the job, like `jobs.pause` and `jobs.resume`. Applied after the other settings. */
  readonly paused?: boolean;
  /** The `version` that you expect the job to have. If it has a different one, the call rejects with CONFLICT. */
  readonly expectedVersion?: number;
}

/**
 * A `JobChange` whose `arguments` are type-checked against the task map `T`. If `processor` is omitted, the argument
 * type of any processor in `T` is accepted.
 */
export type JobChangeFor<T extends TaskMap<T>, P extends ProcessorName<T>> = Omit<
  JobChange,
  'processor' | 'arguments'
> & { readonly processor?: P; readonly arguments?: T[P]['args'] | null };

/** A job that runs a task. Its settings replace those of the task, as in `client.submit`. `A` is the type of the arguments. */
export type TaskJobDefinition<A = unknown> = Omit<JobDefinition, 'processor' | 'arguments' | keyof TaskReferences> &
  TaskReferences & { readonly processor: DeclaredTask<A> } & (
    | ArgumentsOption<NoInfer<A>>
    | { readonly argumentsArtifact: string }
  );

/** A `JobChange` with tasks. With a task as `processor`, the job drops what it has from its former task. */
export type TaskJobChange<A = unknown> = Omit<JobChange, 'processor' | 'arguments' | keyof TaskReferences> &
  Resettable<TaskReferences> & { readonly processor: DeclaredTask<A>; readonly arguments?: NoInfer<A> | null };

type DefinitionChange = Omit<JobChange, 'paused' | 'expectedVersion'>;

const changeNames: OptionNames<JobChange> = jobNames;

/**
 * Splits a change into `paused`, `expectedVersion` and the remaining settings (`definition`). `definition` is undefined
 * if there are no such settings. Throws INVALID for an unknown option. The result shares no objects with `change`, so
 * the caller can modify `change` as soon as this returns. @internal
 */
export function jobChange(
  asGiven: JobChange,
  format?: PayloadFormat,
): {
  readonly definition: DefinitionChange | undefined;
  readonly paused: boolean | undefined;
  readonly expectedVersion: number | undefined;
} {
  const change = checkOptions(asGiven, 'jobs.update', changeNames, jobRemedies);
  checkBoolean(change.paused, 'paused');
  const { paused, expectedVersion, arguments: given, ...settings } = change;
  const encoded =
    given == null
      ? given
      : asEncoded(
          isTask(change.processor)
            ? encodeArguments(change.processor, given, format)
            : encodePayload(given, 'the arguments', format),
        );
  const definition = { ...copyOptions(settings), arguments: encoded } as DefinitionChange;
  const isChanged = Object.values(definition).some((value) => value !== undefined);
  return { definition: isChanged ? definition : undefined, paused, expectedVersion };
}

/** Returns the job's arguments in the form that a `JobDefinition` takes: `arguments` or `argumentsArtifact`. */
export function argumentsOf(job: Job): Pick<JobDefinition, 'arguments' | 'argumentsArtifact'> {
  if (job.argumentsArtifact !== undefined) {
    const trailer = trailerOf(job.arguments);
    return { argumentsArtifact: job.argumentsArtifact, ...(trailer && { arguments: asEncoded(trailer) }) };
  }
  return (payloadOf(job.arguments) ?? job.arguments).length === 0 ? {} : { arguments: job.arguments };
}

/**
 * Returns the complete new definition of `job`: its current settings with `change` applied.
 *
 * Jobs from taskd's first release have the legacy dialect `format-1`. Such a job keeps that dialect unless `change`
 * sets `dialect`, or changes the cron expression or the time zone.
 */
export function changedJob(job: Job, change: DefinitionChange): JobDefinition {
  return withDialect(job, change, changedSettings(job, change));
}

/** Like `changedJob`, if the job is to run `task`. The job keeps its own settings, and takes the others from the task. @internal */
export async function changedToTask(
  job: Job,
  change: DefinitionChange,
  task: DeclaredTask,
  format: PayloadFormat,
): Promise<JobDefinition> {
  return withDialect(job, change, await jobWithTask(job.app, task, ownPart(changedSettings(job, change)), format));
}

function changedSettings(shown: Job, change: DefinitionChange): JobDefinition {
  const job = { ...storedJob(shown), arguments: shown.arguments };
  const { attemptsMax, delaysMs } = job;
  const now: JobDefinition = {
    ...aboutOf(job),
    ...policyOf(job),
    processor: job.processor,
    ...(change.arguments === undefined && change.argumentsArtifact === undefined ? argumentsOf(job) : {}),
    cron: job.cron,
    // `cron` may be only the default, so it doesn't count as named for a new expression.
    ...((job.dialect === 'quartz' || job.dialect === 'spring') && { dialect: job.dialect }),
    zone: job.zone,
    retry: { ...(attemptsMax === 0 ? {} : { attemptsMax }), ...(delaysMs.length === 0 ? {} : { delaysMs }) },
    timeoutMs: job.timeoutMs,
    priority: job.priority,
    paused: job.paused,
    expectedVersion: job.version,
  };
  // Only 'allow' and 'queue-all' support `queueMax`, so remove it when `overlap` changes to anything else.
  if (change.overlap !== undefined && change.overlap !== 'allow' && change.overlap !== 'queue-all') {
    Reflect.deleteProperty(now, 'queueMax');
  }
  const { retry } = change;
  // Merge `retry` only if it is an object. Pass any other value through, so that validation reports it.
  const isPartial = isRecord(retry);
  const definition = merged(now, isPartial ? { ...change, retry: merged(now.retry!, retry) } : change);
  return withOrigins(definition, changedOrigins(originsOfJob(shown), change, staleBits(job, change)));
}

/** The settings that don't fit the job any more if they are from its task: all for another task, and the computed ones for other arguments. */
function staleBits(
  job: Job,
  { processor = job.processor, arguments: given, argumentsArtifact }: DefinitionChange,
): number {
  if (processor !== job.processor) return ~0;
  const isSame =
    argumentsArtifact !== undefined
      ? argumentsArtifact === job.argumentsArtifact
      : given === undefined ||
        Buffer.compare((given as Uint8Array | null) ?? Buffer.of(), payloadOf(job.arguments) ?? job.arguments) === 0;
  return isSame ? 0 : Bit.key | Bit.labels | Bit.uses;
}

function withDialect(job: Job, change: DefinitionChange, definition: JobDefinition): JobDefinition {
  const { cron = '', zone = '', processor } = definition;
  const isSameSchedule = change.dialect === undefined && cron === job.cron && zone === job.zone;
  if (job.dialect !== 'format-1' || !isSameSchedule) return definition;
  // Check a new processor name here, because the scheduler doesn't check names in records with the legacy dialect.
  if (processor !== job.processor) checkNewProcessor(processor);
  return withFormat1(definition);
}

/** Returns a copy of `settings` with `change` applied. Null removes a setting, and undefined keeps it. */
function merged<T extends object>(settings: T, change: object): T {
  const result = { ...settings };
  for (const [name, value] of Object.entries(change)) {
    if (value === null) Reflect.deleteProperty(result, name);
    else if (value !== undefined) Reflect.set(result, name, value);
  }
  return result;
}
