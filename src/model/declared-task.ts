/**
 * A *task* is one value with a processor's app, name, types and settings. worker/task.ts creates it. This file turns it into
 * the submission or the job that the other calls take. A task is plain data, so any copy of the library can use it.
 */

import { invalid, isTaskdError, TaskdError } from '../base/errors.js';
import { isRecord } from '../base/objects.js';
import { checkOptions, isBytes, type OptionNames, shown } from '../base/options.js';
import type { Duration, Time } from '../base/time-options.js';
import { checksumOfGiven, withChecksum } from './arguments-checksum.js';
import { withCompleted } from './completed-payload.js';
import type { Debounce } from './debounce.js';
import type { JobAbout } from './job-about.js';
import {
  type Dialect,
  type JobDefinition,
  jobNames,
  jobPut,
  type Retry,
  runSubmit,
  type Submission,
  submissionNames,
  submissionRemedies,
} from './job-definition.js';
import {
  argumentBytes,
  decodePayload,
  encodePayload,
  forSchema,
  isJson,
  jsonNote,
  type PayloadFormat,
  withClasses,
} from './payload.js';
import type { JobPolicy, JobReference, RunPolicy } from './policy.js';
import type { Submitted } from './run.js';
import { type Costs, type Labels, submissionOverlap } from './setting-catalogue.js';
import { switchable } from './setting-origins.js';
import type { StandardSchema } from './standard-schema.js';
import type { AnySends, Received, Receiving, Sent } from './task-sends.js';
import type { AnyTasks, ResultValue } from './tasks.js';
import type { Classes } from './values/classes.js';
import { asEncoded } from './values/encoded.js';
import { markedOrigins, overridden, taskOrigins, withOrigins } from './work-origins.js';

/**
 * What `task` returns. `A` is the type of the arguments that it is submitted with, and `R` that of its result. `S` has the
 * types of the values that its signals are sent with, by their names. `L` is the type of the instances of its `classes`.
 * `M` is the type argument of its `sends`.
 */
// biome-ignore lint/suspicious/noExplicitAny: a list of tasks has different arguments
export interface DeclaredTask<A = any, R = unknown, S = any, L = unknown, M = AnySends> {
  /** The app that the task's runs belong to. */
  readonly app: string;
  /** The name of its processor, and of its job if it has a schedule. */
  readonly name: string;
  /** For taskd's own use. */
  readonly '~task': {
    readonly types?: (args: A) => R;
    readonly signals?: S;
    readonly listed?: () => L;
    readonly sends?: M;
  };
}

/** A setting, or a function that computes it from the run's arguments. With a schema, it gets the schema's output. */
export type Computed<V, O> = V | ((args: O) => V | undefined);

/** The settings that name a processor or a job. They take a task too. */
export interface TaskReferences {
  /** As in `runs.submit`. A task must belong to the same app. */
  readonly summary?: string | DeclaredTask;
  /** As in `jobs.put`. A task stands for the job of its schedule, and may belong to another app. */
  readonly after?: readonly (JobReference | DeclaredTask)[];
}

/**
 * The settings of a task's runs, and of its job if it has a schedule. They mean the same as in `runs.submit` and `jobs.put`.
 * `O` is the type of the arguments that `run` gets, and `A` the type that is submitted.
 *
 * They also hold for a run that began by name.
 */
export interface TaskSettings<O = unknown, A = O>
  extends Omit<RunPolicy<Duration>, 'key' | 'labels' | 'uses' | 'summary'>,
    TaskReferences,
    Pick<Submission, 'priority' | 'delayMs' | 'idempotencyMs'>,
    Omit<JobPolicy<Time, Duration>, 'overlap' | 'set' | 'after'>,
    JobAbout {
  /** The attempts and delays of each run that doesn't set its own. */
  readonly retry?: Retry;
  /** The time limit for one attempt, of each run that has none of its own. Default: no limit. */
  readonly timeoutMs?: Duration;
  /**
   * The key of each run. Keys belong to the app, so tasks with the same key share its order and its limits.
   *
   * Default: the task's name if it has `concurrency`, `rate`, `share`, `ordered`, or the overlap 'skip' or
   * 'cancel-previous', so that these hold for all its runs together.
   */
  readonly key?: Computed<string, O>;
  /** The labels of each run. A submit can add more. */
  readonly labels?: Computed<Labels, O>;
  /** The budgets that each run needs, with its costs. A submit can add more. */
  readonly uses?: Computed<Costs, O>;
  /**
   * As in `runs.submit`, but two tasks never share a key: it is stored as `NAME:KEY`, with the task's name. Use that form
   * in `runs.withKey` and `runs.signal`. A key that you give to a submit is stored as it is. The task's job uses none.
   */
  readonly idempotencyKey?: Computed<string, O>;
  /** As in `runs.submit`. The task's job doesn't use it. */
  readonly debounce?: Omit<Debounce, 'key'> & { readonly key: Computed<string, O> };
  /** 'skip' and 'cancel-previous' hold for submitted runs and for the job. The other values need a schedule. */
  readonly overlap?: NonNullable<JobPolicy['overlap']>;
  /** A cron expression of 5 or 6 fields. With this, `everyMs`, `afterEndMs` or `after`, the task's worker stores a job. */
  readonly cron?: string;
  /** The syntax of `cron`. Default 'cron'. */
  readonly dialect?: Dialect;
  /** The IANA time zone in which `cron` is evaluated. Default UTC. */
  readonly zone?: string;
  /** The arguments of the runs that the schedule starts. */
  readonly arguments?: NoInfer<ScheduleArguments<A>>;
}

/** The compiler checks the options once before it reads a `run` that has a parameter without a type. `A` is still void then. */
// biome-ignore lint/suspicious/noConfusingVoidType: arguments that may be undefined must still be checked
type ScheduleArguments<A> = A | (void extends A ? unknown : never);

/**
 * Settings for one run of a task. They replace the task's own. `labels`, `uses` and `retry` are merged with those of the
 * task, name by name.
 */
export type SubmitOptions = Omit<Submission, 'processor' | 'arguments' | 'argumentsArtifact'>;

/** `SubmitOptions`, in which `summary` may be a task, and null switches one of these three settings of the task off. */
export type TaskSubmitOptions = Omit<SubmitOptions, 'idempotencyKey' | 'debounce' | 'overlap' | 'summary'> &
  Pick<TaskReferences, 'summary'> & {
    /** As in `runs.submit`. With null, the run has none. */
    readonly idempotencyKey?: Submission['idempotencyKey'] | null;
    /** As in `runs.submit`. With null, the submission is not debounced. */
    readonly debounce?: Submission['debounce'] | null;
    /** As in `runs.submit`. With null, other runs don't matter. */
    readonly overlap?: Submission['overlap'] | null;
  };

/** The parameters that follow a task. Its arguments are optional if it accepts undefined. */
export type TaskArguments<A, Options> = undefined extends A
  ? [args?: NoInfer<A>, options?: Options]
  : [args: NoInfer<A>, options?: Options];

/** What arrives if a task returns `R`. `T` is the task map, and `L` is as in `DeclaredTask`. */
export type TaskValue<R, T = AnyTasks, L = never> = ResultValue<R, string extends keyof T ? unknown : T[keyof T], L>;

/** What arrives if a task that sends `M` replies to the signal `N`. */
export type TaskReply<M, N, T, L> = TaskValue<Sent<Sent<M, 'replies'>, N>, T, L>;

/** What arrives from a task that returns `R` and sends `M`. Unknown for a task without `sends`. */
export type ReceivedFrom<R, M, T, L> = ReceivedWith<R, M, string extends keyof T ? unknown : T[keyof T], L>;

// With the task map or more conditions in here, the compiler wouldn't accept the client of one package for that of the other.
type ReceivedWith<R, M, K, L> = 0 extends 1 & M ? unknown : Received<ResultValue<R, K, L>, M, K, L>;

/**
 * The id of a task's run. From it, `runs.result` infers `V`, the type of the result. For a task with `sends`, `D` gives
 * `runs.get`, `runs.result` and `runs.watch` the types of the status and the output.
 */
export type TaskRunId<V, D = unknown> = string & { readonly '~value': V } & Receiving<D>;

/**
 * The id of a run of the task `K`. If you have the id as a plain string, write `id as RunIdOf<typeof chat>`. `T` is the
 * client's task map, which says if it has a codec.
 */
export type RunIdOf<K, T = AnyTasks> =
  K extends DeclaredTask<never, infer R, unknown, infer L, infer M>
    ? TaskRunId<TaskValue<R, T, L>, ReceivedFrom<R, M, T, L>>
    : never;

/** The result of a submission of a task. */
export interface SubmittedTask<V, D = unknown> extends Submitted {
  /** The run's id. Pass it to `runs.result`, `runs.get` or `runs.cancel`. */
  readonly id: TaskRunId<V, D>;
}

/** @internal */
export type Fields = Record<string, unknown>;

/** The value of `DeclaredTask['~task']`. Copies of other releases read it, so fields may only be added. @internal */
export interface TaskParts {
  /** The settings of a submission. Some may be functions. */
  readonly submission: Fields;
  /** Likewise for the job. Undefined without a schedule. */
  readonly job: Fields | undefined;
  readonly isComputed: boolean;
  /** The options of a processor, such as `schema` and `run`. */
  readonly processor: Fields;
  readonly classes?: Classes | undefined;
}

/** @internal */
export const partsOf = (task: DeclaredTask): TaskParts => task['~task'] as TaskParts;

/** The format of a task's payloads. `base` is that of its client or worker. @internal */
export const formatOf = (task: DeclaredTask, base: PayloadFormat): PayloadFormat =>
  withClasses(base, partsOf(task).classes);

/** @internal */
export const isTask = (given: unknown): given is DeclaredTask =>
  typeof given === 'object' && given !== null && '~task' in given;

const { processor: _processor, argumentsArtifact: _artifact, ...ofBoth } = { ...jobNames, ...submissionNames };
const { paused: _paused, expectedVersion: _version, set: _set, runAtMs: _at, traceparent: _trace, ...ofTasks } = ofBoth;
/** @internal */
export const taskSettingNames: OptionNames<TaskSettings> = ofTasks;

const { processor: _name, arguments: _arguments, argumentsArtifact: _digest, ...ofSubmits } = submissionNames;
/** @internal */
export const submitNames: OptionNames<SubmitOptions> = ofSubmits;
const submitRemedies = { ...submissionRemedies, arguments: 'give the arguments directly after the task' };

/** For each setting that may be a function, a valid value. It stands in for the function in the check of a declaration. */
const samples: Fields = { key: 'key', labels: {}, uses: {}, idempotencyKey: 'key' };
const computable = Object.keys(samples);

/** Throws INVALID unless `task` belongs to `app`. `owner` names what is for that app. @internal */
export function checkApp(task: DeclaredTask, app: string, owner: string): void {
  if (task.app === app) return;
  const remedy = 'give it only the tasks of that app';
  throw invalid(`task "${task.name}" belongs to the app "${task.app}", but ${owner} is for "${app}": ${remedy}`);
}

/** Returns the settings of a run or a job of `app`, with names for the tasks in its `TaskReferences`. @internal */
export function withTaskNames<S extends object>(app: string, settings: S): S {
  const { summary, after } = (settings ?? {}) as TaskReferences;
  let named = settings;
  if (isTask(summary)) {
    checkApp(summary, app, 'the summary');
    named = { ...named, summary: summary.name };
  }
  if (!Array.isArray(after) || !after.some(isTask)) return named;
  return { ...named, after: after.map((each) => (isTask(each) ? jobReference(app, each) : each)) };
}

function jobReference(app: string, task: DeclaredTask): JobReference {
  if (partsOf(task).job !== undefined) return task.app === app ? task.name : { app: task.app, job: task.name };
  const problem = `after has the task "${task.name}", which has no schedule and so no job`;
  throw invalid(`${problem}: give it a schedule, or list the name of a job that runs it`);
}

/** Divides checked names between the submission and the job. Throws INVALID for an invalid value. @internal */
export function settingParts(name: string, given: TaskSettings): Omit<TaskParts, 'processor'> {
  const settings = Object.entries(given).filter(([, value]) => value !== undefined);
  const among = (names: object): Fields => Object.fromEntries(settings.filter(([setting]) => setting in names));
  const submission: Fields = { ...among(submitNames), processor: name };
  const job: Fields = { ...among(jobNames), processor: name };
  if (!(submissionOverlap.choices as readonly unknown[]).includes(given.overlap)) delete submission['overlap'];
  if (given.key === undefined) {
    if (given.concurrency || given.rate || given.share || given.ordered) job['key'] = name;
    if ('key' in job || 'overlap' in submission) submission['key'] = name;
  }
  const { idempotencyKey } = given;
  const scoped = (key: unknown): unknown => (typeof key === 'string' && key !== '' ? `${name}:${key}` : key);
  if (idempotencyKey !== undefined) {
    submission['idempotencyKey'] = isFunction(idempotencyKey)
      ? (args: unknown) => scoped(idempotencyKey(args))
      : scoped(idempotencyKey);
  }
  const hasSchedule = (given.cron ?? given.everyMs ?? given.afterEndMs ?? given.after) !== undefined;
  const needsSchedule = Object.keys(job).find((setting) => !(setting in submission));
  if (hasSchedule) jobPut(0, name, { ...withSamples(job), arguments: undefined } as JobDefinition);
  else if (needsSchedule !== undefined) {
    const what = needsSchedule === 'overlap' ? `overlap ${shown(given.overlap)}` : needsSchedule;
    throw invalid(
      `${what} is only for a task with a schedule: add cron, everyMs, afterEndMs or after, or leave it out`,
    );
  }
  runSubmit(0, withSamples(submission));
  const isComputed = [...settings.map(([, value]) => value), given.debounce?.key].some(isFunction);
  return { submission, job: hasSchedule ? job : undefined, isComputed };
}

const isFunction = (value: unknown): value is (args: unknown) => unknown => typeof value === 'function';

/** Returns a copy of `settings` in which `result` has replaced the functions. */
function computed(settings: Fields, result: (setting: string, compute: (args: unknown) => unknown) => unknown): Fields {
  const values = { ...settings };
  for (const name of computable) if (isFunction(values[name])) values[name] = result(name, values[name]);
  const debounce = settings['debounce'] as Fields | null | undefined;
  if (isFunction(debounce?.['key'])) values['debounce'] = { ...debounce, key: result('key', debounce['key']) };
  return values;
}

/** The settings with a valid value in the place of each function. @internal */
export const withSamples = (settings: Fields): Submission =>
  computed(settings, (setting) => samples[setting]) as unknown as Submission;

/** The names for `TaskDeclaration.computed`. @internal */
export function computedNames(settings: Fields): string[] {
  const names = computable.filter((name) => isFunction(settings[name]));
  return (isFunction((settings['debounce'] as Fields | undefined)?.['key']) ? [...names, 'debounce'] : names).sort();
}

const markedSettings = new WeakMap<Fields, Fields>();

/** A task's settings with their origins. These are not in `TaskParts`, because another release may have made the task. */
function marked(settings: Fields): Fields {
  let copy = markedSettings.get(settings);
  if (copy === undefined) markedSettings.set(settings, (copy = withOrigins({ ...settings }, taskOrigins(settings))));
  return copy;
}

/** See `Sending.isJob`. */
type WorkKind = 'run' | 'job';

/** Returns `settings` for work with these arguments. It is a promise only if the task's schema is asynchronous. */
function workOf(
  task: DeclaredTask,
  kind: WorkKind,
  settings: Fields,
  args: unknown,
  base?: PayloadFormat,
): Fields | Promise<Fields> {
  const { processor, isComputed, classes } = partsOf(task);
  const schema = processor['schema'] as StandardSchema | undefined;
  if (kind === 'run' && !isJson(base) && args !== undefined)
    settings = withChecksum({ ...settings }, () => checksumOfGiven(args));
  // Object spread with a further field is several times slower.
  if (schema === undefined && !isComputed) {
    return Object.assign({}, settings, { arguments: classes ? encodeArguments(task, args, base) : args });
  }
  const finish = (parsed: unknown, payload: unknown): Fields => {
    const work = computed(settings, (_, compute) => compute(parsed));
    work['arguments'] = payload;
    return work;
  };
  if (schema === undefined && !isBytes(args)) return finish(args, classes ? encodeArguments(task, args, base) : args);
  const bytes = encodeArguments(task, args, base);
  const [format, what] = [formatOfArguments(task, base), 'the arguments'];
  if (schema === undefined) {
    return finish(
      processor['bytes'] === true ? argumentBytes(bytes, format) : decodePayload(bytes, what, format),
      bytes,
    );
  }
  const refusal = (problem: string): Error =>
    invalid(`task "${task.name}": ${problem}${jsonNote(args, formatOf(task, base))}`);
  const complete = (parsed: unknown, payload: Uint8Array): Fields => {
    const work = finish(parsed, payload);
    return payload === bytes || !isJson(base) ? work : withChecksum(work, () => checksumOfGiven(bytes));
  };
  // The schema checks what the worker will get.
  return withCompleted({ schema, bytes, format, what, isJob: kind === 'job' }, complete, refusal);
}

/** Returns a payload that may be given as arguments again. @internal */
export function encodeArguments(task: DeclaredTask, args: unknown, base: PayloadFormat): Uint8Array {
  return asEncoded(encodePayload(args, 'the arguments', formatOfArguments(task, base)));
}

/** @internal */
export function formatOfArguments(task: DeclaredTask, base: PayloadFormat): PayloadFormat {
  const format = formatOf(task, base);
  return partsOf(task).processor['schema'] === undefined ? format : forSchema(format);
}

/** Throws INVALID unless `given` is a task. `what` names the call. @internal */
export function checkTask(given: unknown, what: string, remedy: string): asserts given is DeclaredTask {
  if (!isTask(given)) throw invalid(`${what} got ${shown(given)} instead of a task: ${remedy}`);
}

/** Throws INVALID for an unknown option. @internal */
export function checkSubmitOptions(
  options: unknown,
  what: string,
  names: OptionNames<SubmitOptions> = submitNames,
): void {
  if (options !== undefined) checkOptions(options, `the options of ${what}`, names, submitRemedies);
}

/** The submission for one run of a task. Fails with INVALID if the arguments don't match the schema. @internal */
export function submissionOf(
  task: DeclaredTask,
  args: unknown,
  options: object | undefined,
  base?: PayloadFormat,
): Submission | Promise<Submission> {
  return workWith(task, 'run', partsOf(task).submission, args, options, base) as unknown as
    | Submission
    | Promise<Submission>;
}

/** Like `submissionOf`, with only these `settings` of the task. @internal */
export function workWith(
  task: DeclaredTask,
  kind: WorkKind,
  settings: Fields,
  args: unknown,
  options: object | undefined,
  base?: PayloadFormat,
): Fields | Promise<Fields> {
  const named = options && withTaskNames(task.app, options);
  const work = workOf(task, kind, marked(settings), args, base);
  if (named === undefined) return work;
  if (!(work instanceof Promise)) return withOptions(work, named);
  const copy = { ...named };
  return work.then((checked) => withOptions(checked, copy));
}

/** The constant `settings` of a task, overridden by `options`. @internal */
export const withSettings = (settings: Fields, options: object): Fields =>
  withOptions({ ...marked(settings) }, options);

function withOptions(work: Fields, options: object): Fields {
  if ((options as SubmitOptions).runAtMs !== undefined) delete work['delayMs'];
  for (const [name, value] of Object.entries(options)) {
    if (value === undefined || name === 'signal') continue;
    if (value === null && (switchable as readonly string[]).includes(name)) {
      delete work[name];
      if (name === 'idempotencyKey') delete work['idempotencyMs'];
      continue;
    }
    const own = work[name];
    const isMerged = (name === 'labels' || name === 'uses' || name === 'retry') && isRecord(own) && isRecord(value);
    if (!isMerged) work[name] = value;
    else work[name] = { ...own, ...Object.fromEntries(Object.entries(value).filter(([, each]) => each !== undefined)) };
  }
  return withOrigins(work, overridden(markedOrigins(work)!, options));
}

/** The job of a task. Undefined without a schedule. Rejects with INVALID if its arguments don't match the schema. */
async function jobOfTask(task: DeclaredTask, base?: PayloadFormat): Promise<JobDefinition | undefined> {
  const { job } = partsOf(task);
  try {
    return job && ((await workOf(task, 'job', marked(job), job['arguments'], base)) as unknown as JobDefinition);
  } catch (error) {
    if (!isTaskdError(error)) throw error;
    throw new TaskdError(
      error.code,
      `${error.message} (these are the arguments of its schedule: set them in the option arguments)`,
      { cause: error },
    );
  }
}

/** The jobs of the tasks that have a schedule, by name. Rejects like `jobOfTask`. @internal */
export async function jobsOfTasks(
  tasks: readonly DeclaredTask[],
  base?: PayloadFormat,
): Promise<Map<string, JobDefinition>> {
  const definitions = new Map<string, JobDefinition>();
  for (const task of [...tasks]) {
    const job = await jobOfTask(task, base);
    if (job !== undefined) definitions.set(task.name, job);
  }
  return definitions;
}

/** Throws INVALID unless `tasks` are tasks of one app, with different names. Returns that app. @internal */
export function checkTasks(tasks: unknown, app: string | undefined, owner: string): string | undefined {
  if (!Array.isArray(tasks)) throw invalid(`the tasks of ${owner} are ${shown(tasks)}: give an array, such as [send]`);
  const names = new Set<string>();
  for (const task of tasks) {
    checkTask(task, owner, 'give what task({ app, name }) returns');
    app ??= task.app;
    checkApp(task, app, owner);
    if (names.has(task.name))
      throw invalid(`${owner} has two tasks with the name "${task.name}": rename one, or list it once`);
    names.add(task.name);
  }
  return app;
}
