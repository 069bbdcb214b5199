import { ErrorCode, isTaskdError } from '../../../../../base/errors.js';
import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { levelFor, MemoryLevel } from '../../../../../model/state-growth.js';
import { FieldWriter, fieldBytesMax } from '../../../../../net/wire/fields.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { overlaps } from '../../derived/overlap.js';
import { isSkippedForSubmitted } from '../../derived/rivals.js';
import type { RunWaiting } from '../../replay/waiting/run-waiting.js';
import type { Job } from '../../tables/jobs/job-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { Shortage } from '../decisions/shortage.js';
import type { Owner } from '../shared/owner.js';
import type { IndexedTimers } from '../timers/timer-sets.js';
import { Follows } from '../timers/timers.js';
import type { Dependencies } from './dependencies.js';
import { FireRoom, overdueMs } from './fire-room.js';
import { HeldFires, type LowDisk } from './held-fires.js';
import type { Fire, JobPlanner } from './job-planner.js';
import { PlanReview } from './plan-review.js';
import { StrandedRuns } from './stranded-runs.js';

const { RecordType, Missed, Overlap, SkipReason } = taskd;

/** What the decisions about jobs need of their process. */
export interface JobServices {
  readonly planner: JobPlanner;
  readonly dependencies: Dependencies;
  readonly lowDisk: LowDisk;
  readonly waiting: RunWaiting;
}

type State = Tables<
  | 'runs'
  | 'queues'
  | 'jobs'
  | 'specs'
  | 'tasks'
  | 'journals'
  | 'logClock'
  | 'relations'
  | 'scheduledRivals'
  | 'rules'
  | 'ownership'
  | 'firesHeldUntilMs'
>;

/** Makes the owner's decisions about jobs: answers to proposals, fires, new plans, and revised runs. */
export class JobDecider {
  readonly #held: HeldFires;
  /** The timers of the planned fires, by the job's index. */
  readonly #timers: IndexedTimers;
  readonly #state: State;
  readonly #owner: Owner;
  readonly #waiting: RunWaiting;
  readonly #planner: JobPlanner;
  readonly #dependencies: Dependencies;
  readonly #decisions: Decisions;
  readonly #review: PlanReview;
  readonly #room: FireRoom;
  readonly #stranded: StrandedRuns;
  /** Jobs whose planned fire is due. */
  readonly #dueJobs: Set<number> = new Set<number>();
  /** Set while only these apps' fires are held back. Their due jobs then wait in `#heldJobs`, so that no round visits them. */
  #heldApps: ReadonlySet<number> | undefined;
  readonly #heldJobs = new Set<number>();
  /**
   * Jobs that are catching up on missed fires. If such a job has too many runs (see `overlaps`), its fire is delayed
   * instead of skipped. A job leaves this set when a fire is on time and the job has no active run.
   */
  readonly #catchingUp = new WeakSet<Job>();
  readonly #fields = new FieldWriter();
  #wallMs = 0;

  constructor(state: State, owner: Owner, { planner, dependencies, lowDisk, waiting }: JobServices) {
    this.#timers = owner.timers.indexed(Follows.WALL);
    this.#state = state;
    this.#owner = owner;
    this.#waiting = waiting;
    this.#planner = planner;
    this.#dependencies = dependencies;
    this.#decisions = owner.decisions;
    this.#review = new PlanReview(state.jobs, planner, owner.decisions);
    this.#room = new FireRoom(state);
    this.#held = new HeldFires(state, owner.decisions, lowDisk);
    this.#stranded = new StrandedRuns(state, owner);
  }

  decide(wallMs: number, monoMs: number, shortage: Shortage | undefined): void {
    this.#wallMs = wallMs;
    this.#timers.fire((index) => this.#dueJobs.add(index), this.#decisions.fireRoom);
    this.#plan(shortage?.memory);
    this.#replan();
    this.#correctPlans();
    this.#holdOnly(shortage?.isDiskLow ? undefined : shortage?.memory?.heavyApps);
    const isRecorded = this.#held.record(shortage !== undefined, this.#dueJobs.size > 0, wallMs);
    if (isRecorded && (shortage === undefined || this.#heldApps !== undefined)) {
      this.#fire();
      this.#fireDownstream();
    }
    this.#stranded.decide(monoMs);
    if (this.#review.hasMore) this.#decisions.leaveWork();
  }

  #holdOnly(apps: ReadonlySet<number> | undefined): void {
    if (apps === this.#heldApps) return;
    this.#heldApps = apps;
    for (const index of this.#heldJobs) this.#dueJobs.add(index);
    this.#heldJobs.clear();
  }

  activate(): Sliced {
    const { jobs } = this.#state;
    return eachOf(jobs.all(), (job) => {
      job.problem = '';
      this.planned(job);
      if (job.isInForce && job.policy.after.length > 0) jobs.woken.add(job);
      if (job.isInForce && job.liveCount > 0) jobs.outdated.add(job);
      if (job.limitedAt > 0 && job.liveCount > 1)
        for (const row of this.#waiting.turns.dropUnleased(job)) this.#waiting.requestTurn(row);
    });
  }

  planned(job: Job): void {
    if (job.nextFireMs === undefined) this.#timers.cancel(job.index);
    else this.#timers.set(job.index, job.nextDueMs);
  }

  get #epoch(): number {
    return this.#state.ownership.epoch;
  }

  #add(job: Job, type: number, encoded: { finish(): Uint8Array }): void {
    this.#decisions.addOnJob(job, type, encoded.finish());
  }

  #plan(memory: Shortage['memory']): void {
    for (const job of this.#state.jobs.proposed) {
      if (this.#decisions.room <= 0) return;
      if (this.#decisions.isJobPending(job)) continue;
      const proposal = job.proposals[0]!;
      const plan = this.#planner.judge(job, proposal, this.#wallMs, true);
      const about = { epoch: this.#epoch, appId: job.appId, name: job.name, version: proposal.offset };
      if (!plan.accepted) {
        this.#add(job, RecordType.JOB_REFUSED, taskd.JobRefused.encode({ ...about, ...plan }));
        continue;
      }
      // Programs put their jobs again when they start, so a change is accepted.
      if (memory !== undefined && !job.isInForce && levelFor(memory, job.appId) !== MemoryLevel.ENOUGH) {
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
      if (this.#decisions.isUnsettled(job) || job.problem !== '') continue;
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
  #correctPlans(): void {
    this.#review.observe(this.#owner.timers.isWallSetBack);
    for (const { job, nextFireMs } of this.#review.corrections(this.#wallMs)) {
      const message = { ...this.#about(job), nextFireMs };
      if (job.nextFireMs !== undefined)
        this.#add(job, RecordType.FIRE_SKIPPED, taskd.FireSkipped.encode({ ...message, fireMs: job.nextFireMs }));
      else this.#add(job, RecordType.FIRE_PLANNED, taskd.FirePlanned.encode({ ...message, events: job.events }));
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
      if (job?.nextFireMs === undefined || this.#timers.has(index)) {
        this.#dueJobs.delete(index);
        continue;
      }
      if (this.#decisions.isUnsettled(job)) continue;
      this.#dueJobs.delete(index);
      if (this.#heldApps?.has(job.appId)) {
        this.#heldJobs.add(index);
        continue;
      }
      const wasHeld = this.#held.wasHeld(job);
      const isCatchingUp = (wasHeld || job.policy.missed === Missed.MISSED_ALL) && this.#isCatchingUp(job);
      if (isCatchingUp && overlaps(this.#state, job)) {
        jobs.blocked.add(job);
        continue;
      }
      const fire = this.#planned(job, () => this.#planner.due(job, this.#wallMs, wasHeld));
      if (fire === undefined) continue;
      const noRoom = this.#room.skipReason(job, this.#wallMs);
      // A fire that catches up gets its run, which waits for the submitted one.
      const isSkipped = !isCatchingUp && isSkippedForSubmitted(this.#state, job);
      this.#fired(job, fire, fire.skip ?? noRoom ?? (isSkipped ? SkipReason.SKIP_OVERLAP : undefined));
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
      if (this.#decisions.isUnsettled(job) || this.#heldApps?.has(job.appId)) continue;
      // If the overlap rule allows no further run now, delay the fire. The upstream jobs might never succeed again, so a
      // skipped fire could leave their latest results unprocessed. Skip it only if the job has OVERLAP_SKIP.
      const isFull = overlaps(this.#state, job) || isSkippedForSubmitted(this.#state, job);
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
    this.#decisions.addOnJob(job, reason === undefined ? RecordType.RUN_SCHEDULED : RecordType.FIRE_SKIPPED, value);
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
      this.#owner.effects.add({ kind: 'unplannable', appId: job.appId, name: job.name, problem: job.problem });
      return undefined;
    }
  }
}
