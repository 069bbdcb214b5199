/** The schedules that a worker brings: each in its task's declaration, and all together as a *job set*. */
import { digestOf } from '../base/digest.js';
import { ErrorCode, invalid, isTaskdError, TaskdError } from '../base/errors.js';
import { runArgumentsBytesMax } from '../base/limits.js';
import { taskd } from '../net/wire/generated/messages.js';
import { checkName, type JobDefinition, jobPut } from './job-definition.js';
import { isJson, type PayloadFormat } from './payload.js';

/** Maximum number of jobs that one record changes. @internal */
export const batchJobsMax = 5_000;
/** A worker has no more tasks. */
const setJobsMax = 1_000;
/** A worker's set and its tasks are in one message, which may have 1 MiB. */
const setBytesMax = 256 * 1024;

/** Throws INVALID or TOO_LARGE. The scheduler checks the settings of the jobs. @internal */
export function checkJobSet(set: taskd.JobSet.$Properties): void {
  checkName(set.name, 'jobSet');
  checkSchedules(set.jobs ?? []);
}

/** Like `checkJobSet`, for all schedules of a worker. @internal */
export function checkSchedules(jobs: taskd.JobPut.$Properties[]): void {
  const remedy = 'keep large data elsewhere, or give the task no schedule and store the job with jobs.put';
  for (const { name, arguments: given, argumentsArtifact } of jobs) {
    checkName(name, 'a job of the set');
    if (argumentsArtifact)
      throw invalid(`job ${name}: a worker's schedule can't have arguments in an artifact: ${remedy}`);
    if ((given?.length ?? 0) <= runArgumentsBytesMax) continue;
    const problem = `its arguments have ${given!.length} bytes; a worker's schedule allows ${runArgumentsBytesMax}`;
    throw new TaskdError(ErrorCode.TOO_LARGE, `job ${name}: ${problem}: ${remedy}`);
  }
  const bytes = taskd.JobSet.encode({ jobs }).len;
  if (jobs.length <= setJobsMax && bytes <= setBytesMax) return;
  const size = (put: taskd.JobPut.$Properties): number => taskd.JobPut.encode(put).len;
  const largest = jobs.reduce((a, b) => (size(b) > size(a) ? b : a));
  const problem = `the worker has ${jobs.length} jobs with ${bytes} bytes, and its largest is ${largest.name}`;
  throw new TaskdError(
    ErrorCode.TOO_LARGE,
    `${problem}; ${setJobsMax} jobs and ${setBytesMax} bytes are allowed: ${remedy}`,
  );
}

/** The value of `AttachRequest.job_set`. Throws INVALID or TOO_LARGE, with the job's name. @internal */
export function jobSetOf(
  set: string,
  definitions: ReadonlyMap<string, JobDefinition>,
  format?: PayloadFormat,
): taskd.JobSet.$Properties {
  checkName(set, 'jobSet');
  const jobs = [...definitions].map(([name, job]) => namedPut(name, { ...job, set }, format));
  checkJobSet({ name: set, jobs });
  return { name: set, jobs, argumentsDigest: isJson(format) ? null : argumentsDigest(definitions) };
}

/** Gives each declaration the job with its name, if there is one. Throws like `jobSetOf`. @internal */
export function withSchedules(
  declarations: readonly taskd.TaskDeclaration.$Properties[],
  definitions: ReadonlyMap<string, JobDefinition>,
  format?: PayloadFormat,
): taskd.TaskDeclaration.$Properties[] {
  const scheduled = declarations.map((declaration) => {
    const name = declaration.name!;
    const definition = definitions.get(name);
    if (definition?.processor !== name) return declaration;
    const digest = isJson(format) ? null : argumentsDigest(new Map([[name, definition]]));
    return { ...declaration, job: namedPut(name, definition, format), argumentsDigest: digest };
  });
  checkSchedules(scheduled.flatMap(({ job }) => job ?? []));
  return scheduled;
}

function namedPut(name: string, job: JobDefinition, format: PayloadFormat): taskd.JobPut.$Properties {
  try {
    return jobPut(0, name, job, format);
  } catch (error) {
    throw isTaskdError(error) ? new TaskdError(error.code, `job ${name}: ${error.message}`, { cause: error }) : error;
  }
}

/** Covers what JSON shows of the arguments. Null for values with cycles. */
function argumentsDigest(definitions: ReadonlyMap<string, JobDefinition>): Uint8Array | null {
  const values = [...definitions.keys()].sort().map((name) => definitions.get(name)!.arguments);
  try {
    return digestOf(Buffer.from(JSON.stringify(values, (_, each) => (typeof each === 'bigint' ? `${each}` : each))));
  } catch {
    return null;
  }
}
