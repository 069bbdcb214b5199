/** Checks the form of the job set in a worker's attach, and names it by a hash. */

import { digestOf } from '../../../../../base/digest.js';
import { invalid } from '../../../../../base/errors.js';
import { checkJobSet } from '../../../../../model/job-set.js';
import { attemptsDefault } from '../../../../../model/retry-defaults.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Job } from '../../tables/jobs/job-table.js';
import type { Offered } from '../../tables/tasks/ranks.js';

export interface OfferedSet extends Offered<taskd.JobSet> {
  /** For the audit trail. */
  readonly author: taskd.Author.$Properties | null;
}

/** Undefined if the worker has no job set. Throws INVALID or TOO_LARGE. */
export function offeredSet({ jobSet }: taskd.AttachRequest, author: OfferedSet['author']): OfferedSet | undefined {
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
  return { hash, declaration: taskd.JobSet.decode(bytes), author };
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
function meaningOf(definition: taskd.JobPut.$Properties): taskd.JobPut.$Properties {
  return { ...definition, isDialectUnnamed: null };
}

/** True if the job is as `definition` says, which is a result of `definitionOf`. */
export function isStoredAs(job: Job, definition: taskd.JobPut.$Properties): boolean {
  const stored = definitionOf({ ...job.wholePut, name: job.name }, job.policy.set);
  const [a, b] = [stored, definition].map((each) => {
    // An update writes the default number of attempts back.
    const retry = { ...each.retry, attemptsMax: each.retry?.attemptsMax || attemptsDefault };
    return taskd.JobPut.encode({ ...meaningOf(each), retry }).finish();
  });
  return Buffer.compare(a!, b!) === 0;
}

/** For a hash. The order of tags means nothing, and differs in each Python process if they come from a set. */
export function withSortedTags<T extends { readonly policy?: taskd.RunPolicy.$Properties | null }>(work: T): T {
  const { policy } = work;
  return policy?.tags?.length ? { ...work, policy: { ...policy, tags: [...policy.tags].sort() } } : work;
}
