import { ErrorCode } from '../../../../../base/errors.js';
import { batchJobsMax } from '../../../../../model/job-set.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { returnMs } from '../../tables/jobs/job-batches.js';
import type { Job } from '../../tables/jobs/job-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { JobMachine } from './job-machine.js';

/** Maximum number of waiting JobsProposed of an app. */
const proposedMax = 1_000;
/** An app keeps the pauses of this many jobs that have left their sets, and as many fires. */
const keptMax = 1_000;

type State = Tables<'jobs' | 'jobBatches' | 'jobSets' | 'accept' | 'refuse'>;

/** Applies the records of batches during replay. See job-batches.ts. */
export class BatchMachine {
  readonly #state: State;
  readonly #jobs: JobMachine;

  constructor(state: State, jobs: JobMachine) {
    this.#state = state;
    this.#jobs = jobs;
  }

  proposed(message: taskd.JobsProposed, offset: number): boolean {
    const state = this.#state;
    const count = message.puts.length + message.removals.length;
    if (count > batchJobsMax)
      return state.refuse(
        offset,
        ErrorCode.TOO_LARGE,
        `the record changes ${count} jobs; at most ${batchJobsMax} are allowed`,
      );
    const { proposed } = state.jobBatches;
    if ([...proposed.values()].filter((each) => each.message.appId === message.appId).length >= proposedMax)
      return state.refuse(offset, ErrorCode.BUSY, `${proposedMax} changes to the app's jobs are already waiting`);
    proposed.set(offset, { message });
    return true;
  }

  /** JobsChanged. If it is void, the owner decides again. */
  changed(message: taskd.JobsChanged, offset: number, appendMs: number): boolean {
    const { jobs, jobBatches, jobSets } = this.#state;
    const { appId, removals, proposal, code, ofTasks } = message;
    const plans = message.plans as taskd.JobPlanned[];
    const versions = plans.map(({ name }) => jobBatches.staged.get(name));
    jobBatches.staged.clear();
    if (versions.some((staged) => staged?.put.appId !== appId)) return false;
    // A waiting proposal is older than these versions, so it must not take effect after them.
    if (namesIn(message).some((name) => jobs.find(appId, name)?.proposals.length)) return false;
    if (proposal != null && !jobBatches.proposed.delete(proposal)) return false;
    for (const [i, plan] of plans.entries()) {
      const { offset: version, put } = versions[i]!;
      const job = jobs.ensure(appId, plan.name);
      const { edits, isInForce } = job;
      this.#jobs.accepted(job, { offset: version, kind: 'put', put }, plan, appendMs);
      job.isDeclared ||= ofTasks;
      if (ofTasks && isInForce) job.edits = edits;
    }
    for (const name of removals) {
      const job = jobs.find(appId, name);
      if (!job?.isInForce) continue;
      if (proposal == null) this.#jobs.retire(job);
      else this.#jobs.deleted(appId, name, offset, appendMs);
    }
    if (proposal == null) {
      if (!ofTasks) jobSets.declared(message, offset, appendMs);
      this.#dropRetired(appId, appendMs);
    } else if (code === 0) this.#state.accept(proposal);
    else this.#state.refuse(proposal, code, message.message);
    return true;
  }

  appDeleted(appId: number): void {
    const { jobBatches, jobSets } = this.#state;
    for (const offset of jobBatches.offsets(appId)) {
      if (!jobBatches.proposed.delete(offset)) jobBatches.staged.clear();
      else this.#state.refuse(offset, ErrorCode.SUPERSEDED, 'the app was deleted in the meantime');
    }
    jobSets.appDeleted(appId);
  }

  /** A retired job stays only for its unfinished runs, its pause and its next fire. */
  #dropRetired(appId: number, appendMs: number): void {
    const { jobs } = this.#state;
    const idle = jobs.ofApp(appId).filter((job) => job.isRetired && job.liveCount + job.proposals.length === 0);
    const newest = (isKept: (job: Job) => boolean): Job[] =>
      idle
        .filter(isKept)
        .sort((a, b) => b.version - a.version)
        .slice(0, keptMax);
    const mayReturn = ({ keptFireMs }: Job): boolean => keptFireMs !== undefined && appendMs <= keptFireMs + returnMs;
    const kept = new Set([...newest((job) => job.paused), ...newest(mayReturn)]);
    for (const job of idle) if (!kept.has(job)) jobs.delete(job);
  }
}

/** The jobs that the record changes. */
export function namesIn({ plans, removals }: taskd.JobsChanged): string[] {
  return [...plans.map(({ name }) => name!), ...removals];
}
