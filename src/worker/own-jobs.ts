/** The jobs that a worker brings: the schedules of its tasks, and its `jobSet`. */
import type { Logger } from '../base/logger.js';
import { type DeclaredTask, jobsOfTasks, partsOf } from '../model/declared-task.js';
import { jobSetOf, withSchedules } from '../model/job-set.js';
import type { PayloadFormat } from '../model/payload.js';
import { scheduleWarnings } from '../model/schedule-warning.js';
import type { taskd } from '../net/wire/generated/messages.js';

type Declarations = readonly taskd.TaskDeclaration.$Properties[];

/** See `AttachRequest.tasks` and `AttachRequest.job_set`. */
export interface Brought {
  readonly declarations: Declarations;
  readonly jobSet: taskd.JobSet.$Properties | undefined;
}

/** Adds the schedules to the declarations. Rejects with INVALID or TOO_LARGE, and the task's name. */
export type OwnJobs = (declarations: Declarations) => Promise<Brought>;

/** Undefined if the worker has neither a schedule nor a set. */
export function ownJobs(
  tasks: readonly DeclaredTask[],
  set: string | undefined,
  logger: Logger,
  format: PayloadFormat,
): OwnJobs | undefined {
  const scheduled = tasks.filter((task) => partsOf(task).job !== undefined);
  if (set === undefined && scheduled.length === 0) return undefined;
  return async (declarations) => {
    const definitions = await jobsOfTasks(scheduled, format);
    const brought = {
      declarations: withSchedules(declarations, definitions, format),
      jobSet: set === undefined ? undefined : jobSetOf(set, definitions, format),
    };
    for (const warning of scheduleWarnings(definitions)) logger.warn({}, warning);
    return brought;
  };
}
