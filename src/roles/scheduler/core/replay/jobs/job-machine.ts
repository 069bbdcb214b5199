/**
 * Applies the records of jobs during replay.
 *
 * JobPut, JobPause and JobResume are *proposals*: changes that the shard's owner must accept or refuse. Each job queues
 * its proposals. The owner answers the oldest proposal first, with JobPlanned or JobRefused. JobPlanned contains the
 * time of the next fire, so replay never evaluates a cron expression. JobDelete and JobRun need no answer: they take
 * effect when they are replayed. JobDelete also rejects all proposals of the job that are still waiting.
 */

import { ErrorCode } from '../../../../../base/errors.js';
import { addedLabelsProblem, type LabelList, mergedLabels } from '../../../../../model/labels.js';
import { lengthProblem } from '../../../../../model/policy-rules.js';
import {
  replayRulesCancels,
  replayRulesCentre,
  replayRulesDefaults,
  replayRulesDeploys,
  replayRulesFirst,
  replayRulesJobChanges,
  replayRulesTasks,
} from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { backfillEndMs } from '../../derived/backfills.js';
import { jobRunProblem, liveRunsMax, overlaps } from '../../derived/overlap.js';
import { isSkippedForSubmitted } from '../../derived/rivals.js';
import { noBytes } from '../../formats/hot-records.js';
import { editsAfter, noEdits } from '../../tables/jobs/job-edits.js';
import { isSameSchedule, jobPolicyOf } from '../../tables/jobs/job-schedule.js';
import type { Job, Proposal } from '../../tables/jobs/job-table.js';
import { encodedWithoutLabels } from '../../tables/runs/policy-labels.js';
import type { Tables } from '../../tables/shard-state.js';
import type { RunCreator } from '../creation/run-creator.js';
import type { RunMachine } from '../runs/run-machine.js';

const { SkipReason } = taskd;

/** Maximum number of waiting proposals per job. */
const proposalsMax = 1_000;
const noInputs: readonly taskd.Input[] = [];
const aheadProblem = "the job's schedule has not reached this fire yet: backfill only the times before its next fire";

/** True if `put` changes a text about a job that is in force, and not its schedule. */
function changesAbout(job: Job, put: taskd.JobPut, dialect: taskd.CronDialect): boolean {
  const isSameAbout =
    (put.description ?? job.description) === job.description &&
    (put.owner ?? job.owner) === job.owner &&
    (put.externalId ?? job.externalId) === job.externalId;
  if (isSameAbout || !job.isInForce) return false;
  return dialect === job.dialect && (put.paused || job.isHeld) === job.paused && isSameSchedule(put, job.put!);
}

function isOfSameJob({ of: a }: taskd.Input, { of: b }: taskd.Input.$Properties): boolean {
  return a?.app === b?.app && a?.job === b?.job;
}

type State = Tables<
  | 'runs'
  | 'queues'
  | 'jobs'
  | 'specs'
  | 'tasks'
  | 'journals'
  | 'budgets'
  | 'relations'
  | 'scheduledRivals'
  | 'rules'
  | 'observer'
  | 'accept'
  | 'refuse'
  | 'hasPolicies'
>;

export class JobMachine {
  readonly #state: State;
  readonly #runs: RunMachine;
  readonly #creator: RunCreator;

  constructor(state: State, runs: RunMachine, creator: RunCreator) {
    this.#creator = creator;
    this.#state = state;
    this.#runs = runs;
  }

  /**
   * JobPut, JobPause or JobResume: adds the proposal to the queue of its job. If that queue is full, refuses the
   * proposal with BUSY and returns false.
   */
  proposed(appId: number, name: string, proposal: Proposal): boolean {
    const { jobs } = this.#state;
    const job = jobs.ensure(appId, name);
    if (job.proposals.length >= proposalsMax) {
      const text = `${proposalsMax} changes to this job are already waiting`;
      return this.#state.refuse(proposal.offset, ErrorCode.BUSY, text);
    }
    jobs.propose(job, proposal);
    return true;
  }

  /** JobDelete: cancels all waiting runs of the job. Leased runs continue. */
  deleted(appId: number, name: string, offset: number, appendMs: number): boolean {
    const { jobs } = this.#state;
    const job = jobs.find(appId, name);
    if (job === undefined) return this.#state.refuse(offset, ErrorCode.NOT_FOUND, `there is no job ${name}`);
    while (job.proposals.length > 0) {
      this.#state.refuse(jobs.takeProposal(job).offset, ErrorCode.SUPERSEDED, 'the job was deleted in the meantime');
    }
    this.#arm(job, undefined);
    const wasInForce = job.isInForce;
    // Cancel the newest run first. In the opposite order, each cancellation would needlessly make the job's next run
    // READY.
    for (const id of job.liveRuns()) this.#runs.stops.cancelWaiting(id, offset, appendMs);
    // A worker may bring the job back at once, and that must not end its pause.
    if (wasInForce && job.isDeclared && job.paused) this.retire(job);
    else {
      if (wasInForce) this.#release(job);
      jobs.delete(job);
    }
    if (wasInForce) this.#state.accept(offset);
    else this.#state.refuse(offset, ErrorCode.NOT_FOUND, `there is no job ${name}`);
    return true;
  }

  /** JobPlanned: the oldest proposal takes effect. */
  planned(message: taskd.JobPlanned, appendMs: number): boolean {
    const job = this.#oldest(message.appId, message.name, message.version);
    if (job === undefined) return false;
    const proposal = this.#state.jobs.takeProposal(job);
    const { edits } = job;
    const before = this.#isEdit(job, proposal.put) ? job.wholePut : undefined;
    this.accepted(job, proposal, message, appendMs);
    if (before !== undefined) {
      job.isDeclared = true;
      job.edits = editsAfter(edits, before, job.wholePut, this.#state.tasks.find(job.appId, job.name)?.current?.job);
      this.#state.observer?.declarations.schedules.review(job.appId, [job.name]);
    }
    this.#state.accept(proposal.offset);
    return true;
  }

  /** See job-edits.ts. An update and a restore are made from the job that they have read, so they copy its pause. */
  #isEdit(job: Job, put: taskd.JobPut | undefined): boolean {
    if (this.#state.rules < replayRulesCancels || !job.isInForce || !job.isDeclared || put === undefined) return false;
    return put.isPausedCopied && jobPolicyOf(put).set === '';
  }

  /** Makes a change that the owner has accepted and planned. */
  accepted(job: Job, proposal: Proposal, message: taskd.JobPlanned, appendMs: number): void {
    const wasPaused = job.isInForce && job.paused;
    const keepsFire = proposal.put !== undefined && changesAbout(job, proposal.put, message.dialect);
    if (proposal.put !== undefined) {
      const before = job.put;
      job.isDeclared = this.#givesToTask(job, proposal.put);
      job.edits = noEdits;
      if (job.isDeclared) this.#state.observer?.declarations.schedules.review(job.appId, [job.name]);
      this.#putInForce(job, proposal.put, proposal.offset);
      job.dialect = message.dialect;
      this.#runs.changes.changed(job, before);
    } else {
      job.isHeld = proposal.kind === 'pause';
      job.paused = job.isHeld;
    }
    if (!job.paused || !wasPaused) job.pausedMs = job.paused ? appendMs : 0;
    job.problem = '';
    job.inputs = message.inputs.length === 0 ? noInputs : (message.inputs as taskd.Input[]);
    if (job.policy.after.length > 0) this.#state.jobs.woken.add(job);
    // With `afterEndMs` or calendars, the next fire in this record can already be out of date. After the owner wrote
    // the record, a run of the job may have started or ended, or a calendar may have changed. So ask the owner to
    // compute the next fire again.
    const { afterEndMs, calendars } = job.policy;
    if (keepsFire) this.#arm(job, job.nextFireMs);
    else {
      if (afterEndMs > 0 || calendars.length > 0) this.#state.jobs.replan(job);
      this.#plan(job, message.nextFireMs ?? undefined, appendMs);
    }
  }

  /** True for an update that takes a job out of its set, if the task with the job's name has a schedule. */
  #givesToTask({ appId, name, policy }: Job, put: taskd.JobPut): boolean {
    const { tasks, rules } = this.#state;
    if (rules < replayRulesDefaults || !put.expectedVersion || put.processor !== name) return false;
    return policy.set !== '' && jobPolicyOf(put).set === '' && tasks.find(appId, name)?.current?.job != null;
  }

  /** The job has left its set, or its task's declaration. Its runs go on. */
  retire(job: Job): void {
    if (this.#state.rules >= replayRulesDeploys) job.keptFireMs = job.nextFireMs;
    this.#arm(job, undefined);
    this.#release(job);
    this.#state.jobs.fired(job, 0);
    this.#state.jobs.retire(job);
  }

  /** FirePlanned: replaces the job's next fire. */
  firePlanned(message: taskd.FirePlanned, appendMs: number): boolean {
    const job = this.#state.jobs.byGeneration(message.job);
    if (job?.version !== message.version) return false;
    if (job.events === message.events) this.#state.jobs.unplanned.delete(job);
    const nextFireMs = message.nextFireMs ?? undefined;
    if (nextFireMs !== job.nextFireMs) this.#plan(job, nextFireMs, appendMs);
    return true;
  }

  /** JobRefused: the oldest proposal is dropped. */
  refused(message: taskd.JobRefused): boolean {
    const { jobs } = this.#state;
    const job = this.#oldest(message.appId, message.name, message.version);
    if (job === undefined) return false;
    jobs.takeProposal(job);
    if (job.proposals.length === 0 && !job.isInForce && !job.isRetired) jobs.delete(job);
    // A put that has lost a race says nothing about the job. Of many processes that sync it, all but one lose.
    if (message.code !== ErrorCode.CONFLICT || this.#state.rules < replayRulesTasks) {
      job.refusal = message.message;
      job.refusedVersion = message.version;
    }
    this.#state.refuse(message.version, message.code, message.message);
    return true;
  }

  /**
   * JobRun: creates a run with the given id. If the job has too many runs (see `overlaps`), the new run's state is
   * REFUSED. Returns false if the job doesn't exist, if the labels or the worker are refused, or if a backfill creates no run.
   */
  runRequested(message: taskd.JobRun, id: number, appendMs: number): boolean {
    const job = this.#state.jobs.find(message.appId, message.name);
    if (!job?.isInForce) return false;
    if (!this.#state.hasPolicies) message.fireMs = null;
    const isAhead = message.fireMs != null && message.fireMs > backfillEndMs(job, appendMs);
    if (isAhead && this.#state.rules >= replayRulesJobChanges) {
      return this.#state.refuse(id, ErrorCode.INVALID, aheadProblem);
    }
    if (this.#state.rules < replayRulesTasks) message.labels = [];
    if (this.#state.rules < replayRulesCentre) message.worker = '';
    const problem =
      lengthProblem('worker', message.worker) ||
      (message.labels.length === 0 ? '' : this.#labelsProblem(job, message.labels));
    if (problem !== '') return this.#state.refuse(id, ErrorCode.INVALID, problem);
    const isOverlapping =
      message.fireMs == null
        ? overlaps(this.#state, job) || isSkippedForSubmitted(this.#state, job, message.arguments != null)
        : job.liveCount >= liveRunsMax;
    return this.#creator.requested(job, id, message, jobRunProblem(message, isOverlapping), appendMs);
  }

  #labelsProblem({ appId, put }: Job, own: LabelList): string {
    const { budgets, queues } = this.#state;
    const inherited = put!.policy?.labels ?? [];
    return (
      addedLabelsProblem(inherited, own, 'job') ||
      budgets.problem(queues.app(appId), put!.policy?.uses, mergedLabels(inherited, own))
    );
  }

  /** RunScheduled: consumes the planned fire and creates a run with the given id. */
  scheduled(message: taskd.RunScheduled, id: number, appendMs: number): boolean {
    const job = this.#firing(message);
    if (job === undefined) return false;
    job.fires++;
    job.handled.fired(message.fireMs, message.merged > 0, this.#state.rules);
    job.skip(SkipReason.SKIP_MERGED, message.fireMs, message.merged);
    this.#state.jobs.fired(job, message.merged > 0 ? message.fireMs : 0);
    this.#arm(job, message.nextFireMs ?? undefined);
    this.#creator.fired(job, id, message.fireMs, appendMs);
    return true;
  }

  /**
   * FireSkipped: consumes the planned fire and creates no run. If `nextFireMs` is before `fireMs`, the clock was set
   * back, so the fire is rescheduled instead of skipped: see plan-review.ts.
   */
  skipped(message: taskd.FireSkipped, appendMs: number): boolean {
    const { fireMs, merged } = message;
    const nextFireMs = message.nextFireMs ?? undefined;
    const job = this.#firing(message);
    if (job === undefined) return false;
    if (nextFireMs !== undefined && nextFireMs < fireMs) {
      this.#plan(job, nextFireMs, appendMs);
      return true;
    }
    job.skip(Math.min(message.reason, SkipReason.SKIP_CLOCK), fireMs, 1 + merged);
    if (job.policy.afterEndMs > 0) this.#state.jobs.replan(job);
    this.#state.jobs.fired(job, fireMs);
    job.handled.fired(fireMs, merged > 0, this.#state.rules);
    this.#arm(job, nextFireMs);
    return true;
  }

  #oldest(appId: number, name: string, version: number): Job | undefined {
    const job = this.#state.jobs.find(appId, name);
    return job?.proposals[0]?.offset === version ? job : undefined;
  }

  /**
   * Returns the job that the record refers to, or undefined if the record is stale. The record must have the job's
   * current version, and its `fireMs` must be the job's next planned fire.
   *
   * A fire triggered by upstream jobs has no planned time, so only its version is checked. The record's `inputs` are
   * the upstream successes that triggered it. They are stored in the job, so that they don't trigger another fire.
   */
  #firing({ job: generation, version, fireMs, inputs }: taskd.RunScheduled | taskd.FireSkipped): Job | undefined {
    const job = this.#state.jobs.byGeneration(generation);
    if (job?.version !== version) return undefined;
    if (inputs.length === 0) return job.nextFireMs === fireMs ? job : undefined;
    const others = job.policy.afterAny ? job.inputs.filter((each) => !isOfSameJob(each, inputs[0]!)) : noInputs;
    job.inputs = [...others, ...(inputs as taskd.Input[])];
    return job;
  }

  #release(job: Job): void {
    const { queues, specs, runs } = this.#state;
    queues.release(job.queue);
    specs.release(job.spec);
    if (job.runPolicy !== 0) runs.policies.release(job.runPolicy);
  }

  #putInForce(job: Job, put: taskd.JobPut, version: number): void {
    const { jobs, queues, specs, runs } = this.#state;
    const policy = put.policy == null ? noBytes : encodedWithoutLabels(put.policy);
    const runPolicy = policy.length === 0 ? 0 : runs.policies.intern(policy, 0, policy.length, 1);
    const queue = queues.internName(job.appId, put.processor, put.argumentsArtifact !== '');
    const retry = put.retry == null ? new Uint8Array(0) : taskd.RetryPolicy.encode(put.retry).finish();
    const spec = specs.intern(retry, 0, retry.length, put.timeoutMs);
    if (job.isInForce) this.#release(job);
    else {
      jobs.create(job, version);
      job.handled.clear();
      // The log has not kept the result for a retired job.
      job.success = undefined;
      job.isRetired = false;
      job.keptFireMs = undefined;
    }
    job.queue = queue;
    job.spec = spec;
    job.runPolicy = runPolicy;
    jobs.define(job, put, version);
    // Wake downstream jobs, because the new version's `sharedWith` may let more apps see the job's last success.
    if (job.success !== undefined && job.policy.sharedWith.length > 0) jobs.succeeded.add(job);
    queues.at(queue).app.isDeleted = false;
    if (this.#state.rules === replayRulesFirst) job.isHeld = false;
    job.paused = put.paused || job.isHeld;
    job.refusal = '';
    job.refusedVersion = undefined;
  }

  #plan(job: Job, nextFireMs: number | undefined, appendMs: number): void {
    if (nextFireMs !== undefined) job.handled.planned(Math.min(appendMs, nextFireMs - 1), this.#state.rules);
    this.#arm(job, nextFireMs);
  }

  #arm(job: Job, nextFireMs: number | undefined): void {
    job.nextFireMs = nextFireMs;
    this.#state.observer?.jobs.planned(job);
  }
}
