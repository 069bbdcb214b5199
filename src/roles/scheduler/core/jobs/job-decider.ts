import { ErrorCode, isTaskdError } from '../../../../base/errors.js';
import { replayRulesDialects, replayRulesFullDisk } from '../../../../model/replay-rules.js';
import { FieldWriter, fieldBytesMax } from '../../../../net/wire/fields.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Decisions } from '../decisions.js';
import type { Owner } from '../owner.js';
import type { ShardState } from '../shard-state.js';
import type { Shortage } from '../shortage.js';
import type { Dependencies } from './dependencies.js';
import { FireRoom, overdueMs } from './fire-room.js';
import { HeldFires } from './held-fires.js';
import type { Fire, JobPlanner } from './job-planner.js';
import type { Job } from './job-table.js';
import { overlaps } from './overlap.js';
import { PlanReview } from './plan-review.js';
import { StrandedRuns } from './stranded-runs.js';

const { RecordType, Missed, Overlap, SkipReason } = taskd;

/** Makes the owner's decisions about jobs: answers to proposals, fires, new plans, and revised runs. */
export class JobDecider {
  readonly held: HeldFires;
  readonly #state: ShardState;
  readonly #owner: Owner;
  readonly #planner: JobPlanner;
  readonly #dependencies: Dependencies;
  readonly #decisions: Decisions;
  readonly #review: PlanReview;
  #room: FireRoom;
  readonly #stranded: StrandedRuns;
  /** Jobs whose planned fire is due. */
  readonly #dueJobs: Set<number> = new Set<number>();
  /**
   * Jobs that are catching up on missed fires. If such a job has too many runs (see `overlaps`), its fire is delayed
   * instead of skipped. A job leaves this set when a fire is on time and the job has no active run.
   */
  readonly #catchingUp = new WeakSet<Job>();
  readonly #fields = new FieldWriter();
  #wallMs = 0;

  constructor(state: ShardState, owner: Owner, planner: JobPlanner, dependencies: Dependencies) {
    this.#state = state;
    this.#owner = owner;
    this.#planner = planner;
    this.#dependencies = dependencies;
    this.#decisions = owner.decisions;
    this.#review = new PlanReview(state.jobs, planner);
    this.#room = new FireRoom(state);
    this.held = new HeldFires(state, owner.decisions);
    this.#stranded = new StrandedRuns(state, owner);
  }

  decide(wallMs: number, monoMs: number, shortage: Shortage | undefined): void {
    this.#wallMs = wallMs;
    this.#plan(shortage?.memory);
    this.#replan();
    this.#correctPlans(monoMs);
    // Older rules can't record a hold, so a held fire could be lost.
    if (
      this.#state.rules < replayRulesFullDisk ||
      this.held.mayFire(shortage !== undefined, this.#dueJobs.size > 0, wallMs)
    ) {
      this.#fire();
      this.#fireDownstream();
    }
    this.#stranded.decide(monoMs);
    if (this.#review.hasMore) this.#decisions.leaveWork();
  }

  /** Marks the job as due. Call this when the job's timer has expired. */
  due(index: number): void {
    this.#state.jobs.at(index).timer = 0;
    this.#dueJobs.add(index);
  }

  /**
   * Forgets which jobs are due, and what held up their last fires. Call this whenever `Owner.drop` is called. No fire is
   * lost, because `Owner.drop` sets new timers for these jobs.
   */
  drop(): void {
    this.#dueJobs.clear();
    this.held.drop();
    this.#room = new FireRoom(this.#state);
  }

  get #epoch(): number {
    return this.#state.ownership.epoch;
  }

  #add(job: Job, type: number, encoded: { finish(): Uint8Array }): void {
    job.isPending = true;
    this.#decisions.add(type, encoded.finish());
  }

  #plan(memory: Shortage['memory']): void {
    const hasDialects = this.#state.rules >= replayRulesDialects;
    for (const job of this.#state.jobs.proposed) {
      if (this.#decisions.room <= 0) return;
      if (job.isPending) continue;
      const proposal = job.proposals[0]!;
      const plan = this.#planner.judge(job, proposal, this.#wallMs, hasDialects);
      const about = { epoch: this.#epoch, appId: job.appId, name: job.name, version: proposal.offset };
      if (!plan.accepted) {
        this.#add(job, RecordType.JOB_REFUSED, taskd.JobRefused.encode({ ...about, ...plan }));
        continue;
      }
      // Programs put their jobs again when they start, so a change is accepted.
      if (memory !== undefined && !job.isInForce) {
        const refusal = { ...about, code: ErrorCode.STORAGE_FULL, message: memory.refusal().message };
        this.#add(job, RecordType.JOB_REFUSED, taskd.JobRefused.encode(refusal));
        continue;
      }
      const inputs =
        proposal.kind === 'pause' ? [...job.inputs] : this.#dependencies.judge(job, proposal.put ?? job.put!);
      if (inputs === 'unknown') continue;
      if ('problem' in inputs) {
        const refusal = { ...about, code: ErrorCode.INVALID, message: inputs.problem };
        this.#add(job, RecordType.JOB_REFUSED, taskd.JobRefused.encode(refusal));
      } else {
        const planned = { ...about, dialect: plan.dialect, nextFireMs: plan.nextFireMs ?? null, inputs };
        this.#add(job, RecordType.JOB_PLANNED, taskd.JobPlanned.encode(planned));
      }
    }
  }

  #replan(): void {
    for (const job of this.#state.jobs.unplanned) {
      if (this.#decisions.room <= 0) return;
      if (job.isPending || job.proposals.length > 0 || job.problem !== '') continue;
      const plan = this.#planned(job, () => ({ nextFireMs: this.#planner.replanned(job, this.#wallMs) ?? null }));
      if (plan === undefined) continue;
      this.#add(
        job,
        RecordType.FIRE_PLANNED,
        taskd.FirePlanned.encode({ ...this.#about(job), events: job.events, ...plan }),
      );
    }
  }

  /** Reschedules fires that were planned while the clock was wrong. */
  #correctPlans(monoMs: number): void {
    this.#review.observe(this.#epoch, this.#wallMs, monoMs);
    for (const { job, nextFireMs } of this.#review.corrections(this.#wallMs)) {
      const message = { ...this.#about(job), nextFireMs };
      if (job.nextFireMs !== undefined)
        this.#add(job, RecordType.FIRE_SKIPPED, taskd.FireSkipped.encode({ ...message, fireMs: job.nextFireMs }));
      else if (this.#state.hasPolicies)
        this.#add(job, RecordType.FIRE_PLANNED, taskd.FirePlanned.encode({ ...message, events: job.events }));
    }
  }

  /**
   * Fires due jobs. If a job has no room for another run (see `FireRoom`), its fire is skipped, unless the job is
   * catching up (see `#catchingUp`).
   */
  #fire(): void {
    const { jobs } = this.#state;
    if (jobs.unblocked.size > 0) {
      for (const { index } of jobs.unblocked) this.#dueJobs.add(index);
      jobs.unblocked.clear();
    }
    for (const index of this.#dueJobs) {
      if (this.#decisions.fireRoom <= 0) return;
      const job = jobs.at(index);
      // Ignore a job that was changed or deleted after its timer expired. Any newly planned fire has its own timer.
      if (job?.nextFireMs === undefined || job.timer !== 0) {
        this.#dueJobs.delete(index);
        continue;
      }
      if (job.isPending || job.proposals.length > 0) continue;
      this.#dueJobs.delete(index);
      const wasHeld = this.held.wasHeld(job);
      if (
        (wasHeld || job.policy.missed === Missed.MISSED_ALL) &&
        this.#isCatchingUp(job) &&
        overlaps(this.#state, job)
      ) {
        jobs.blocked.add(job);
        continue;
      }
      const fire = this.#planned(job, () => this.#planner.due(job, this.#wallMs, wasHeld));
      if (fire === undefined) continue;
      const noRoom = this.#room.skipReason(job, this.#wallMs);
      this.#fired(job, fire, fire.skip ?? noRoom);
    }
  }

  #isCatchingUp(job: Job): boolean {
    if (job.nextDueMs < this.#wallMs - overdueMs) this.#catchingUp.add(job);
    else if (job.occupancy === 0) this.#catchingUp.delete(job);
    return this.#catchingUp.has(job);
  }

  /** Fires the jobs whose upstream jobs have succeeded. */
  #fireDownstream(): void {
    const { woken, blocked } = this.#state.jobs;
    for (const job of woken) {
      if (this.#decisions.room <= 0) return;
      if (job.isPending || job.proposals.length > 0) continue;
      // If the overlap rule allows no further run now, delay the fire. The upstream jobs might never succeed again, so a
      // skipped fire could leave their latest results unprocessed. Skip it only if the job has OVERLAP_SKIP.
      const isFull = overlaps(this.#state, job);
      if (isFull && job.policy.overlap !== Overlap.OVERLAP_SKIP) {
        woken.delete(job);
        blocked.add(job);
        continue;
      }
      const trigger = job.paused ? undefined : this.#dependencies.trigger(job, this.#state.logClock.nowMs);
      if (trigger === 'unknown') continue;
      woken.delete(job);
      if (trigger === undefined) continue;
      const { inputs, merged, skip } = trigger;
      const fire = { fireMs: Math.floor(this.#wallMs), nextFireMs: undefined, merged, skip };
      this.#fired(job, fire, skip ?? (isFull ? SkipReason.SKIP_OVERLAP : undefined), inputs);
      // Another success may be waiting. The job is checked again when this fire has been read back.
      woken.add(job);
    }
  }

  #fired(
    job: Job,
    { fireMs, nextFireMs, merged }: Fire,
    reason: taskd.SkipReason | undefined,
    inputs?: taskd.Input.$Properties[],
  ): void {
    // Encode by hand, because the generated encoder is too slow for 100,000 fires at once. The same code serves
    // RunScheduled and FireSkipped: their fields are the same, except that only FireSkipped has `reason`.
    const fields = this.#fields;
    const rest = inputs === undefined ? undefined : taskd.RunScheduled.encode({ inputs }).finish();
    fields.begin(7 * fieldBytesMax);
    fields.number(0x08, this.#epoch);
    fields.number(0x10, job.generation);
    fields.number(0x18, job.version);
    fields.number(0x20, fireMs);
    if (nextFireMs !== undefined) fields.optional(0x28, nextFireMs);
    fields.number(0x30, merged);
    fields.number(0x38, reason ?? 0);
    const value = rest === undefined ? fields.finish() : Buffer.concat([fields.finish(), rest]);
    job.isPending = true;
    this.#decisions.add(reason === undefined ? RecordType.RUN_SCHEDULED : RecordType.FIRE_SKIPPED, value);
  }

  #about(job: Job): { epoch: number; job: number; version: number } {
    return { epoch: this.#epoch, job: job.generation, version: job.version };
  }

  /**
   * Returns the result of `plan`, or undefined if this process can't compute when the job fires next. In that case, the
   * job doesn't fire until the shard gets a new owner that can evaluate the schedule.
   */
  #planned<T>(job: Job, plan: () => T): T | undefined {
    try {
      return plan();
    } catch (error) {
      if (!isTaskdError(error)) throw error;
      job.problem = error.message;
      this.#owner.unplannable(job);
      return undefined;
    }
  }
}
