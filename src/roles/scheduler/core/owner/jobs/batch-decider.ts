import { digestTextLength } from '../../../../../base/digest.js';
import { ErrorCode, invalid, TaskdError } from '../../../../../base/errors.js';
import { nameLengthMax } from '../../../../../base/limits.js';
import { levelFor, MemoryLevel } from '../../../../../model/state-growth.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { jobPolicyOf, noJobPolicy } from '../../tables/jobs/job-schedule.js';
import { Job } from '../../tables/jobs/job-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Shortage } from '../decisions/shortage.js';
import type { Owner } from '../shared/owner.js';
import { Follows } from '../timers/timers.js';
import type { JobServices } from './job-decider.js';

const { RecordType } = taskd;

type State = Tables<'jobs' | 'jobBatches' | 'ownership'>;
type OwnerParts = Pick<Owner, 'decisions' | 'timers'>;

export interface Batch {
  readonly appId: number;
  readonly puts: readonly taskd.JobPut[];
  readonly removals: readonly taskd.JobVersion[];
}

/** The owner's decisions about batches. See job-batches.ts. */
export class BatchDecider {
  readonly #state: State;
  readonly #owner: OwnerParts;
  readonly #services: JobServices;
  /** The apps with a JobsChanged that has not been read back. */
  readonly #pending = new Set<number>();

  constructor(state: State, owner: OwnerParts, services: JobServices) {
    this.#state = state;
    this.#owner = owner;
    this.#services = services;
  }

  /** Answers the proposals of clients. Call this before the jobs fire. */
  decide(memory: Shortage['memory']): void {
    const { jobs, jobBatches } = this.#state;
    for (const [proposal, { message, author = null }] of jobBatches.proposed) {
      const { appId } = message;
      if (this.#pending.has(appId)) continue;
      const batch = message as Batch;
      const isFull =
        memory !== undefined &&
        levelFor(memory, appId) !== MemoryLevel.ENOUGH &&
        batch.puts.some(({ name }) => !jobs.find(appId, name)?.isInForce);
      const refusal = isFull
        ? { code: ErrorCode.STORAGE_FULL, message: memory.refusal().message }
        : this.write(batch, { proposal, author });
      if (refusal !== undefined) this.#add({ appId, proposal, code: refusal.code, message: refusal.message });
    }
  }

  /**
   * Returns the reason if the batch must be refused. Otherwise adds its records, unless it must wait. Call this in each
   * round, before the jobs fire, until its JobsChanged has taken effect.
   */
  write(batch: Batch, about: taskd.JobsChanged.$Properties): TaskdError | undefined {
    const { decisions, timers } = this.#owner;
    const { appId, puts, removals } = batch;
    if (this.isPending(appId) || decisions.room === 0) return undefined;
    const plans = this.judge(batch);
    if (plans instanceof TaskdError) return plans;
    if (plans === 'unknown') {
      timers.lookAgainIn(100);
      return undefined;
    }
    const jobs = [...puts, ...removals].flatMap(({ name }) => this.#state.jobs.find(appId, name) ?? []);
    if (jobs.some((job) => decisions.isUnsettled(job))) {
      // Of many jobs that fire often, one would always have a pending fire.
      for (const job of jobs) decisions.postpone(job);
      return undefined;
    }
    const { epoch } = this.#state.ownership;
    for (const put of puts) {
      const argumentsArtifact = put.argumentsArtifact.slice(0, digestTextLength);
      const staged = { epoch, put: { ...put, appId, argumentsArtifact } };
      decisions.add(RecordType.JOB_STAGED, taskd.JobStaged.encode(staged).finish());
    }
    this.#add({ ...about, appId, plans, removals: removals.map(({ name }) => name) });
    return undefined;
  }

  /** Returns a plan for each put, or the reason to refuse the batch, or 'unknown' while another shard is being read. */
  judge({ appId, puts, removals }: Batch): taskd.JobPlanned.$Properties[] | TaskdError | 'unknown' {
    const { jobs } = this.#state;
    const { planner, dependencies } = this.#services;
    const policies = new Map(puts.map((put) => [put.name, jobPolicyOf(put)]));
    for (const { name } of removals) policies.set(name, noJobPolicy);
    if (policies.size < puts.length + removals.length) return invalid('a job is named twice: change each job once');
    if ([...policies.keys()].some((name) => name === '' || name.length > nameLengthMax))
      return invalid(`a job's name must have 1 to ${nameLengthMax} characters`);
    const refusal = (name: string, code: number, problem: string) =>
      new TaskdError(code as ErrorCode, `job ${name}: ${problem}`);
    for (const { name, version } of removals) {
      const job = jobs.find(appId, name);
      if (!job?.isInForce || job.version !== version)
        return refusal(name, ErrorCode.CONFLICT, 'it was changed or removed in the meantime: read it again');
    }
    const wallMs = this.#owner.timers.now(Follows.WALL);
    const plans: taskd.JobPlanned.$Properties[] = [];
    for (const put of puts) {
      const { name } = put;
      const job = jobs.find(appId, name) ?? new Job(0, appId, name);
      const plan = planner.judge(job, { offset: 0, kind: 'put', put }, wallMs, true);
      if (!plan.accepted) return refusal(name, plan.code, plan.message);
      const inputs = dependencies.judge(job, put, policies);
      if (inputs === 'unknown') return inputs;
      if ('problem' in inputs) return refusal(name, ErrorCode.INVALID, inputs.problem);
      plans.push({ name, dialect: plan.dialect, nextFireMs: plan.nextFireMs ?? null, inputs });
    }
    return plans;
  }

  isPending(appId: number): boolean {
    return this.#pending.has(appId);
  }

  /** Call this when a JobsChanged of this epoch is read back. */
  settled(appId: number): void {
    this.#pending.delete(appId);
  }

  #add(message: taskd.JobsChanged.$Properties): void {
    this.#pending.add(message.appId!);
    const value = taskd.JobsChanged.encode({ ...message, epoch: this.#state.ownership.epoch }).finish();
    this.#owner.decisions.add(RecordType.JOBS_CHANGED, value);
  }
}
