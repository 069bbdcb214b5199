/**
 * If the record of a job's latest fire is lost, the job still has that fire planned, and would run for it again. The
 * history knows the fires whose runs have ended. For the others, a repair can only warn.
 */

import { referenceName } from '../../../model/policy-rules.js';
import type { taskd } from '../../../net/wire/generated/messages.js';
import { JobPlanner, planJob } from '../core/owner/jobs/job-planner.js';
import type { Job } from '../core/tables/jobs/job-table.js';
import type { Tables } from '../core/tables/shard-state.js';

/** What the history says about a run of a job. */
export interface PastRun {
  readonly endedMs: number;
  /** The time of the run's fire, if the record of that fire is lost. */
  readonly lostFireMs: number | undefined;
  readonly inputs: readonly taskd.Input[];
}

type State = Tables<'queues' | 'jobs' | 'logClock' | 'budgets' | 'rules' | 'hasPolicies'>;

export class LostFires {
  readonly #state: State;
  readonly #planner: JobPlanner;

  constructor(state: State) {
    this.#state = state;
    this.#planner = new JobPlanner(planJob, state);
  }

  /** Moves the job past the fire of `run`. Sets no timer, so the state is good only for saving a checkpoint. */
  pass(job: Job, { endedMs, lostFireMs, inputs }: PastRun): void {
    const { jobs, hasPolicies } = this.#state;
    if (job.policy.after.length > 0) {
      for (const input of inputs) {
        const used = usedOf(job, input.of!);
        if (input.cause > (used?.cause ?? -1)) job.inputs = [...job.inputs.filter((each) => each !== used), input];
      }
    } else if (job.policy.afterEndMs > 0) {
      if (endedMs <= (job.idleSinceMs ?? 0)) return;
      job.idleSinceMs = endedMs;
      job.nextFireMs = undefined;
      jobs.replan(job);
    } else if (lostFireMs !== undefined && job.nextFireMs !== undefined && job.nextFireMs <= lostFireMs) {
      job.handled.fired(lostFireMs, false, this.#state.rules);
      job.nextFireMs = this.#planner.next(job, lostFireMs);
      // This process may lack the job's time zone.
      if (job.nextFireMs === undefined && hasPolicies) jobs.replan(job);
    }
  }

  /** True if the job's next fire may have been in a gap that ended at `untilMs`. */
  mayRepeat(job: Job, untilMs: number): boolean {
    const { after, afterAny, afterEndMs } = job.policy;
    if (job.paused) return false;
    if (afterAny) return after.some((reference) => this.#mayHaveSuccess(job, reference));
    if (after.length > 0) return after.every((reference) => this.#mayHaveSuccess(job, reference));
    if (job.nextFireMs !== undefined) return job.nextDueMs <= untilMs;
    return afterEndMs > 0 && job.occupancy === 0 && (job.idleSinceMs ?? 0) + afterEndMs <= untilMs;
  }

  /** A job of another app may be in another shard, so its successes are unknown. */
  #mayHaveSuccess(job: Job, reference: taskd.JobReference.$Properties): boolean {
    if (reference.app) return true;
    const success = this.#state.jobs.find(job.appId, reference.job!)?.success;
    return success !== undefined && success.cause > (usedOf(job, reference)?.cause ?? -1);
  }
}

function usedOf(job: Job, reference: taskd.JobReference.$Properties): taskd.Input | undefined {
  return job.inputs.find(({ of }) => referenceName(of!) === referenceName(reference));
}
