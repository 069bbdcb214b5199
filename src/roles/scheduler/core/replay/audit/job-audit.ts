/** What the audit trail gets of the records about jobs. See changes.ts. */
import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { authorIn } from '../../../../../model/audit.js';
import type { AuditAction } from '../../../../../model/audit-actions.js';
import { replayRulesErasure } from '../../../../../model/replay-rules.js';
import { attemptsDefault } from '../../../../../model/retry-defaults.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import type { Job } from '../../tables/jobs/job-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import { namesIn } from '../jobs/batch-machine.js';
import { type Change, type Changes, compared, isSame, payloadValue, type Value } from './changes.js';

/** A proposal changes nothing until the owner accepts it, so it only keeps its author. */
export function proposed(
  { jobs }: ShardState,
  { appId, name }: Pick<taskd.JobPut, 'appId' | 'name'>,
  { headers }: StoredRecord,
): Changes {
  return () => {
    jobs.find(appId, name)!.proposals.at(-1)!.author = authorIn(headers);
    return [];
  };
}

export function planned({ jobs }: ShardState, { appId, name }: taskd.JobPlanned): Changes | undefined {
  const job = jobs.find(appId, name);
  const proposal = job?.proposals[0];
  if (job === undefined || proposal === undefined) return undefined;
  const before = jobValue(job);
  return () => {
    const after = jobValue(job);
    if (isSame(before, after)) return [];
    const action = before === null ? 'job.create' : proposal.kind === 'put' ? 'job.change' : `job.${proposal.kind}`;
    return [{ action: action as AuditAction, author: proposal.author ?? null, appId, name, before, after }];
  };
}

export function batchProposed(
  { jobBatches }: ShardState,
  _batch: taskd.JobsProposed,
  { offset, headers }: StoredRecord,
): Changes {
  return () => {
    jobBatches.proposed.get(offset)!.author = authorIn(headers);
    return [];
  };
}

export function jobsChanged({ jobs }: ShardState, message: taskd.JobsChanged): Changes {
  const { appId, author = null } = message;
  const all = namesIn(message).map((name) =>
    compared(
      () => jobValue(jobs.find(appId, name)),
      (before, after) => {
        const action = before === null ? 'job.create' : after === null ? 'job.delete' : 'job.change';
        return { action, author, appId, name };
      },
    ),
  );
  return () => all.flatMap((changes) => changes());
}

export function jobDeleted({ jobs }: ShardState, { appId, name }: taskd.JobDelete): Changes {
  const changes = deletionOf(jobs.find(appId, name));
  return () => changes;
}

function deletionOf(job: Job | undefined): Change[] {
  return job?.isInForce ? [{ action: 'job.delete', appId: job.appId, name: job.name, before: jobValue(job) }] : [];
}

/** Each job of a deleted app gets its own entry, which has its last value unless it is erased. */
export function* jobDeletions(state: ShardState, { appId, erase }: taskd.AppDelete): Sliced<Change[]> {
  if (state.queues.apps.get(appId)?.isDeleted) return [];
  const dropped = erase && state.rules >= replayRulesErasure ? { before: null, valuesDropped: true } : {};
  const changes: Change[] = [];
  const jobs = state.jobs.ofApp(appId).sort((a, b) => a.generation - b.generation);
  yield* eachOf(jobs, (job) => {
    for (const change of deletionOf(job)) changes.push({ ...change, ...dropped });
  });
  return changes;
}

function jobValue(job: Job | undefined): Value | null {
  if (!job?.isInForce) return null;
  const { retry, policy, jobPolicy } = job.put!;
  // A setting that has its default must be encoded like an absent one. `jobs.update` spells out the attempts.
  const attemptsMax = retry?.attemptsMax === attemptsDefault ? 0 : (retry?.attemptsMax ?? 0);
  const delaysMs = retry?.delaysMs ?? [];
  const settings = {
    ...job.put,
    description: job.description || null,
    owner: job.owner || null,
    externalId: job.externalId || null,
    dialect: job.dialect,
    paused: job.paused,
    retry: attemptsMax + delaysMs.length > 0 ? { attemptsMax, delaysMs } : null,
    policy: policy && taskd.RunPolicy.encode(policy).len > 0 ? policy : null,
    jobPolicy: jobPolicy && taskd.JobPolicy.encode(jobPolicy).len > 0 ? jobPolicy : null,
  };
  return { job: settings, version: job.version, ...payloadValue(job.arguments) };
}
