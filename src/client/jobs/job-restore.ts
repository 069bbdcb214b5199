/** Finds an earlier version of a job in the audit trail, for `jobs.restore`. */
import { digestOf } from '../../base/digest.js';
import { ErrorCode, TaskdError } from '../../base/errors.js';
import type { Deadline } from '../../link/deadline.js';
import type { Schedulers } from '../../link/schedulers.js';
import type { Job } from '../../model/job.js';
import { replayRulesNewest } from '../../model/replay-rules.js';
import type { taskd } from '../../net/wire/generated/messages.js';
import { askAudit } from '../audit/audit.js';

/** Returns the record that puts `version` in force again. `current` is the job as it is, unless it was deleted. */
export async function restoringPut(
  schedulers: Schedulers,
  { app, name, version }: Pick<Job, 'app' | 'name' | 'version'>,
  current: Job | undefined,
  deadline: Deadline,
): Promise<taskd.JobPut.$Properties> {
  const { job, payload, omittedBytes, omittedDigest } = await findVersion(schedulers, app, name, version, deadline);
  const isKept = omittedBytes === 0;
  if (!isKept && (current === undefined || Buffer.compare(digestOf(current.arguments), omittedDigest) !== 0)) {
    const cause = `the arguments of version ${version} had ${omittedBytes} bytes, which is more than the audit trail keeps`;
    throw new TaskdError(ErrorCode.CONFLICT, `${cause}: put the job with these arguments first`);
  }
  return {
    ...job,
    name,
    // If these were absent, the job would keep its current ones.
    description: job!.description ?? '',
    owner: job!.owner ?? '',
    externalId: job!.externalId ?? '',
    knowsLabels: true,
    // Without this, the scheduler refuses to drop newer settings such as `uses`.
    knowsRules: replayRulesNewest,
    arguments: isKept ? payload : current!.arguments,
    expectedVersion: current?.version ?? 0,
    ...(current && { paused: current.paused, isPausedCopied: true }),
  };
}

async function findVersion(
  schedulers: Schedulers,
  app: string,
  name: string,
  version: number,
  deadline: Deadline,
): Promise<taskd.AuditValue> {
  for (let before: taskd.IAuditPosition | null = null; ;) {
    const { entries, more, gaps } = await askAudit(schedulers, { app, kind: 'job', name, before }, deadline);
    for (const { source, entry } of entries as taskd.ListedAuditEntry[]) {
      const found = [entry!.after, entry!.before].find((value) => value?.version === version);
      if (found != null) return found as taskd.AuditValue;
      before = { timeMs: entry!.timeMs!, source, sequence: entry!.sequence! };
    }
    deadline.renew();
    if (more) continue;
    const remedy = gaps.join('; ') || `"taskctl jobs versions ${app} ${name}" lists those that it has`;
    throw new TaskdError(ErrorCode.NOT_FOUND, `the audit trail has no version ${version} of job ${name}: ${remedy}`);
  }
}
