/** The problems between a job and the schedule that the task with its name declares. See task-schedules.ts. */

import type { OwnReason } from '../../../../base/reason-sentences.js';
import type { ProblemKind } from '../../../../model/problem.js';
import { replayRulesDefaults } from '../../../../model/replay-rules.js';
import type { taskd } from '../../../../net/wire/generated/messages.js';
import type { Owner } from '../owner/shared/owner.js';
import { isSameSchedule, jobPolicyOf } from '../tables/jobs/job-schedule.js';
import type { Job } from '../tables/jobs/job-table.js';
import type { Tables } from '../tables/shard-state.js';

/** True if the job has runs, and its task had a schedule, but no worker declares the task any more. */
export function isOrphan({ tasks }: Tables<'tasks'>, { declarations }: Owner, job: Job): boolean {
  const { appId, name, put, liveCount } = job;
  const hadSchedule = tasks.find(appId, name)?.current?.job != null;
  return hadSchedule && put!.processor === name && liveCount > 0 && declarations.offered(appId, name) === undefined;
}

export function scheduleProblem(
  { tasks }: Tables<'tasks'>,
  owner: Owner,
  job: Job,
): { readonly kind: ProblemKind; readonly reason: OwnReason } | undefined {
  const { appId, name, policy } = job;
  const current = tasks.find(appId, name)?.current;
  if (current === undefined) return undefined;
  const task = owner.declarations.offered(appId, name);
  if (task === undefined || (job.isDeclared && job.edits.length === 0)) return undefined;
  const { set } = policy;
  const kind = 'scheduleDiffers';
  if (task.job == null) return isLeftInSet(owner, job) ? { kind, reason: { code: 'leftInSet', set } } : undefined;
  if (firesAsDeclared(job, task)) return undefined;
  return { kind, reason: set === '' ? { code: 'storedByHand' } : { code: 'storedBySet', set } };
}

/** True if the program has dropped its job set, and then the schedule. An older library declares no schedule in any case. */
function isLeftInSet({ declarations, sessions, router, monoMs }: Owner, { appId, name, policy }: Job): boolean {
  if (!declarations.sets.isVacant(appId, policy.set) || !router.isSettled(monoMs)) return false;
  return [...sessions.attached()].some(
    ({ info }) => info.appId === appId && info.tasks?.has(name) && (info.libraryRules ?? 0) >= replayRulesDefaults,
  );
}

/** Compares the task, the times, and the arguments if both have some that can be compared. */
function firesAsDeclared(job: Job, task: taskd.TaskDeclaration): boolean {
  const [stored, declared] = [job.put!, task.job as taskd.JobPut];
  const inZone = (put: taskd.JobPut) => ({ ...put, cron: put.cron, zone: put.zone || 'UTC' }) as taskd.JobPut;
  const hasArguments = job.argumentsBytes > 0 && declared.arguments.length > 0 && task.argumentsDigest.length === 0;
  return (
    stored.processor === declared.processor &&
    isSameSchedule(inZone(stored), inZone(declared)) &&
    (declared.cron === '' || job.dialect === declared.dialect) &&
    upstreamsOf(stored) === upstreamsOf(declared) &&
    (!hasArguments || Buffer.compare(job.arguments, declared.arguments) === 0)
  );
}

function upstreamsOf(put: taskd.JobPut): string {
  const { after, afterAny } = jobPolicyOf(put);
  return JSON.stringify([afterAny, after.map(({ app, job }) => `${app}/${job}`).sort()]);
}
