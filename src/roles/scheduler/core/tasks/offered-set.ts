/** Checks the form of the job set in a worker's attach, and names it by a hash. */

import { digestOf } from '../../../../base/digest.js';
import { invalid } from '../../../../base/errors.js';
import { checkJobSet } from '../../../../model/job-set.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { withSortedTags } from './offered-tasks.js';
import type { Offered } from './ranks.js';

export interface OfferedSet extends Offered<taskd.JobSet> {
  /** For the audit trail. */
  readonly author: taskd.Author.$Properties | null;
  /** False if the worker only connects again. */
  readonly isStarting: boolean;
}

/** Undefined if the worker has no job set. Throws INVALID or TOO_LARGE. */
export function offeredSet(
  { jobSet, isReconnecting }: taskd.AttachRequest,
  author: OfferedSet['author'],
): OfferedSet | undefined {
  if (jobSet == null) return undefined;
  checkJobSet(jobSet);
  const jobs = (jobSet.jobs as taskd.JobPut[])
    .map((put) => definitionOf(put, ''))
    .sort((a, b) => (a.name < b.name ? -1 : 1));
  const twice = jobs.find(({ name }, i) => name === jobs[i + 1]?.name);
  if (twice !== undefined) throw invalid(`job ${twice.name}: the set has it twice: list it once`);
  const bytes = taskd.JobSet.encode({ name: jobSet.name!, jobs }).finish();
  const stable = jobs
    .map(meaningOf)
    .map((put) => withSortedTags(jobSet.argumentsDigest?.length ? { ...put, arguments: null } : put));
  const named = taskd.JobSet.encode({ ...jobSet, jobs: stable }).finish();
  const hash = Buffer.from(digestOf(named)).toString('hex', 0, 8);
  return { hash, declaration: taskd.JobSet.decode(bytes), author, isStarting: !isReconnecting };
}

/** What `put` says about its job, as a member of `set`. */
export function definitionOf(put: taskd.JobPut.$Properties, set: string): taskd.JobPut {
  const { retry, policy } = put;
  const jobPolicy = new taskd.JobPolicy({ ...put.jobPolicy, set });
  return new taskd.JobPut({
    ...put,
    appId: null,
    paused: null,
    expectedVersion: null,
    isPausedCopied: null,
    knowsRules: null,
    knowsLabels: true,
    description: put.description ?? '',
    owner: put.owner ?? '',
    externalId: put.externalId ?? '',
    dialect: put.dialect || taskd.CronDialect.CRON_DIALECT_CRON,
    isDialectUnnamed: put.isDialectUnnamed || !put.dialect,
    retry: retry && taskd.RetryPolicy.encode(retry).len > 0 ? retry : null,
    policy: policy && taskd.RunPolicy.encode(policy).len > 0 ? policy : null,
    jobPolicy: taskd.JobPolicy.encode(jobPolicy).len > 0 ? jobPolicy : null,
  });
}

/** A result of `definitionOf` without what only its check needs. Equal jobs then have equal encodings. */
export function meaningOf(definition: taskd.JobPut): taskd.JobPut.$Properties {
  return { ...definition, isDialectUnnamed: null };
}
