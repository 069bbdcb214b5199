/** A decision about a run, a job or a payment is pending until the owner reads it back, whether it takes effect or not. */
import type { Job } from '../../tables/jobs/job-table.js';
import type { Tables } from '../../tables/shard-state.js';

/** What the last replayed record has settled. It is empty unless that was a decision of the current owner. */
export interface DecisionTarget {
  /** The id of the run, or -1. */
  decidedRun: number;
  decidedJob: Job | undefined;
  isPayment: boolean;
}

/** `nothing` is for a record that the owner writes with `Decisions.add`, or outside the core. */
export type Settles<Message> = 'nothing' | ((target: DecisionTarget, message: Message, state: Tables<'jobs'>) => void);

/** For `Decisions.addOnRun` and `Decisions.addOnLease`. */
export const itsRun: Settles<{ readonly run: number }> = (target, { run }) => {
  target.decidedRun = run;
};

/** For `Decisions.addOnJob`, as is the next one. */
export const jobByName: Settles<{ readonly appId: number; readonly name: string }> = (target, message, { jobs }) => {
  target.decidedJob = jobs.find(message.appId, message.name);
};

export const jobByGeneration: Settles<{ readonly job: number }> = (target, { job }, { jobs }) => {
  target.decidedJob = jobs.byGeneration(job);
};

export const oldestPayment: Settles<unknown> = (target) => {
  target.isPayment = true;
};
