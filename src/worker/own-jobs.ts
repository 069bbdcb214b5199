/** The option `jobSet`: the jobs that a worker brings. */
import type { Logger } from '../base/logger.js';
import type { JobDefinition } from '../model/job-definition.js';
import { jobSetOf } from '../model/job-set.js';
import type { PayloadCodec } from '../model/payload.js';
import { scheduleWarnings } from '../model/schedule-warning.js';
import type { taskd } from '../net/wire/generated/messages.js';

/** Makes the value of `AttachRequest.job_set`. Rejects with INVALID or TOO_LARGE, and the task's name. */
export type OwnJobs = () => Promise<taskd.JobSet.$Properties>;

export function ownJobs(
  set: string,
  definitionsOf: () => Promise<ReadonlyMap<string, JobDefinition>>,
  logger: Logger,
  codec?: PayloadCodec,
): OwnJobs {
  return async () => {
    const definitions = await definitionsOf();
    const declaration = jobSetOf(set, definitions, codec);
    for (const warning of scheduleWarnings(definitions)) logger.warn({ jobSet: set }, warning);
    return declaration;
  };
}
