import { ErrorCode, isTaskdError } from '../../base/errors.js';
import type { NewRecord } from '../../batch/record.js';
import { taskd } from '../../wire/generated/messages.js';
import { HotWriter } from './hot-records.js';
import { overlaps } from './job-machine.js';
import type { Fire, JobPlanner } from './job-planner.js';
import type { Job } from './job-table.js';
import { leaseMs } from './lease-times.js';
import type { Owner } from './owner.js';
import { PlanReview } from './plan-review.js';
import type { App, ReadyQueue } from './ready-queue.js';
import { replayRulesBegun, replayRulesDialects } from './replay-rules.js';
import type { RunList } from './run-list.js';
import type { RunMachine } from './run-machine.js';
import { Flag, Mark } from './run-table.js';
import type { Session } from './session.js';
import { sessionPayload } from './session-table.js';
import type { ShardState } from './shard-state.js';

const { RecordType, RunState } = taskd;

/** Maximum number of records per call of `decide`. The next call returns the rest. */
const decisionsMax = 4_096;
/** Delay before rechecking a lease that can't be ended yet because a decision or report is pending. */
const checkAgainMs = 250;

/**
 * Makes the owner's decisions and returns them as records for the log. Until such a record has been read back from the
 * log, its run or job is marked as pending, so that nothing is decided twice. If the record gives a lease to a worker,
 * that lease already counts against the worker's credit, which is the number of leases that the worker may hold. These
 * marks and counts are called the pending overlay.
 */
export class Decider {
  readonly #state: ShardState;
  readonly #owner: Owner;
  readonly #machine: RunMachine;
  readonly #planner: JobPlanner;
  readonly #review: PlanReview;
  readonly #writer: HotWriter = new HotWriter();
  /** Jobs whose planned fire is due. */
  #dueJobs: Set<number> = new Set<number>();
  #records: NewRecord[] = [];
  #hasMore = false;
  #wallMs = 0;
  #monoMs = 0;
  #nextApp = 0;

  constructor(state: ShardState, owner: Owner, machine: RunMachine, planner: JobPlanner) {
    this.#state = state;
    this.#owner = owner;
    this.#machine = machine;
    this.#planner = planner;
    this.#review = new PlanReview(state.jobs, planner);
  }

  decide(wallMs: number, monoMs: number): NewRecord[] {
    if (!this.#owner.isActive) return [];
    this.#records = [];
    this.#hasMore = false;
    this.#wallMs = wallMs;
    this.#monoMs = monoMs;
    this.#state.wheel.advance(wallMs, (payload) => {
      if ((payload & 1) === 0) this.#machine.due(payload / 2);
      else this.#jobDue((payload - 1) / 2);
    });
    this.#state.waits.advance(monoMs, (row) => this.#machine.due(row));
    this.#owner.wheel.advance(monoMs, (payload) => {
      if ((payload & 1) === 0) this.#attemptTimer(payload / 2);
      else this.#expire((payload - 1) / 2);
    });
    this.#returnLeases();
    this.#begin();
    this.#refuse();
    this.#plan();
    this.#correctPlans();
    this.#fire();
    this.#lease();
    return this.#records;
  }

  nextWakeMs(wallMs: number, monoMs: number): number | undefined {
    if (!this.#owner.isActive) return undefined;
    if (this.#hasMore) return 0;
    const wall = this.#state.wheel.nextDueMs();
    const wait = Math.min(
      wall === undefined ? Number.POSITIVE_INFINITY : wall - wallMs,
      (this.#owner.wheel.nextDueMs() ?? Number.POSITIVE_INFINITY) - monoMs,
      (this.#state.waits.nextDueMs() ?? Number.POSITIVE_INFINITY) - monoMs,
    );
    return wait === Number.POSITIVE_INFINITY ? undefined : Math.max(0, wait);
  }

  /**
   * Call this when this process no longer owns the shard. Forgets which jobs are due, because `Owner.drop` sets new
   * timers for them.
   */
  drop(): void {
    this.#dueJobs.clear();
    this.#hasMore = false;
  }

  get #isFull(): boolean {
    if (this.#records.length < decisionsMax) return false;
    this.#hasMore = true;
    return true;
  }

  #epoch(): number {
    return this.#state.ownership.epoch;
  }

  #decideOnRun(row: number, marks: number, type: number, value: Uint8Array, session?: Session): void {
    const { runs } = this.#state;
    runs.setMark(row, Mark.PENDING | marks);
    this.#owner.inFlight.add(runs.id.get(row), session);
    this.#records.push({ type, value });
  }

  #decideOnLease(row: number, type: number, marks: number): void {
    const { runs } = this.#state;
    const message = { epoch: this.#epoch(), run: runs.id.get(row), token: runs.lease.get(row) };
    this.#decideOnRun(row, marks, type, taskd.LeaseLost.encode(message).finish());
  }

  // Leases that end without a report.

  #returnLeases(): void {
    const { runs } = this.#state;
    for (const [run, token] of this.#owner.toReturn) {
      if (this.#isFull) return;
      const row = runs.find(run);
      // Wait until the pending decision has been read back, because that decision may be the LeaseBegun record for this
      // lease.
      if (row !== 0 && runs.hasMark(row, Mark.PENDING)) continue;
      this.#owner.toReturn.delete(run);
      if (row === 0 || !runs.isLeased(row) || runs.lease.get(row) !== token) continue;
      if (runs.hasMark(row, Mark.REPORTED)) continue;
      this.#decideOnLease(row, RecordType.LEASE_RETURNED, Mark.ENDING);
    }
  }

  /** Writes LeaseBegun for each single-attempt run that a worker has asked permission to start. See starts.ts. */
  #begin(): void {
    const { runs } = this.#state;
    for (const [run, token] of this.#owner.starts.requested) {
      if (this.#isFull) return;
      const row = runs.find(run);
      if (row !== 0 && runs.hasMark(row, Mark.PENDING)) continue;
      this.#owner.starts.requested.delete(run);
      if (row === 0 || runs.state.get(row) !== RunState.RUNNING || runs.lease.get(row) !== token) continue;
      if (runs.hasFlag(row, Flag.UNBEGUN)) this.#decideOnLease(row, RecordType.LEASE_BEGUN, 0);
      else this.#owner.starts.begun(row);
    }
  }

  /**
   * Called when the timer of an attempt fires. Either the attempt has timed out, or the worker was told to stop the
   * attempt and hasn't done so in time.
   */
  #attemptTimer(row: number): void {
    const { runs } = this.#state;
    runs.timer.set(row, 0);
    if (!runs.isLeased(row) || runs.hasMark(row, Mark.REPORTED)) return;
    if (this.#owner.isCutOff) {
      // Postpone the timeout while the log is unreachable, because the worker's report may be held up as well.
      runs.timer.set(row, this.#owner.wheel.add(this.#monoMs + leaseMs, row * 2));
    } else if (runs.hasMark(row, Mark.PENDING)) {
      runs.timer.set(row, this.#owner.wheel.add(this.#monoMs + checkAgainMs, row * 2));
    } else if (runs.state.get(row) === RunState.RUNNING) {
      this.#decideOnLease(row, RecordType.ATTEMPT_TIMED_OUT, 0);
    } else if (this.#owner.starts.isAnnounced(row)) {
      // The attempt has already started, so there is no risk that it starts after we end its lease. End only this
      // lease, and keep the session.
      this.#decideOnLease(row, RecordType.LEASE_LOST, Mark.ENDING);
    } else {
      runs.setMark(row, Mark.HUNG);
      const holder = runs.holder.get(row);
      // The worker may still start this attempt, so we must wait for the lease to expire. Fence the session (stop
      // answering its pings), so that none of its leases are renewed. The worker can reconnect and reclaim every lease
      // except this one.
      if (holder !== 0) this.#owner.sessions.at(holder)!.isFenced = true;
    }
  }

  /** Checks the leases of a session for expiry. Index 0 stands for the leases that no session holds. */
  #expire(index: number): void {
    const owner = this.#owner;
    let againMs: number | undefined;
    if (index === 0) {
      for (const { unclaimed } of this.#state.workers.values()) {
        if (unclaimed.size === 0) continue;
        againMs = earlier(againMs, this.#expireList(unclaimed, owner.activeSinceMs, undefined));
      }
      if (againMs !== undefined) owner.wheel.add(againMs, sessionPayload(0));
      return;
    }
    const session = owner.sessions.at(index);
    if (session === undefined) return;
    session.timer = 0;
    if (session.leases.size === 0) return;
    againMs = this.#expireList(session.leases, Math.max(owner.activeSinceMs, session.renewedMs), session);
    if (againMs !== undefined) session.timer = owner.wheel.add(againMs, sessionPayload(index));
  }

  /** Ends the leases that have expired. Returns when to check the list again, or undefined if it is empty. */
  #expireList(leases: RunList, renewedMs: number, session: Session | undefined): number | undefined {
    const owner = this.#owner;
    const { runs } = this.#state;
    if (this.#monoMs < renewedMs + leaseMs) return renewedMs + leaseMs;
    if (owner.isCutOff) return this.#monoMs + checkAgainMs;
    let againMs: number | undefined;
    for (let row = leases.head; row !== 0; row = runs.next.get(row)) {
      if (this.#isFull) return this.#monoMs;
      const heardMs = owner.workerHeartbeats.heardMs.get(runs.lease.get(row)) ?? Number.NEGATIVE_INFINITY;
      if (this.#monoMs < heardMs + leaseMs) {
        againMs = earlier(againMs, heardMs + leaseMs);
      } else if (runs.hasMark(row, Mark.PENDING | Mark.REPORTED)) {
        againMs = earlier(againMs, this.#monoMs + checkAgainMs);
      } else {
        if (session !== undefined) session.isFenced = true;
        const type = owner.starts.isNeverStarted(row, session) ? RecordType.LEASE_RETURNED : RecordType.LEASE_LOST;
        this.#decideOnLease(row, type, Mark.ENDING);
        againMs = earlier(againMs, this.#monoMs + checkAgainMs);
      }
    }
    return againMs;
  }

  // Client requests.

  #refuse(): void {
    const { runs, bad } = this.#state;
    for (const [run, message] of bad) {
      if (this.#isFull) return;
      const row = runs.find(run);
      if (runs.hasMark(row, Mark.PENDING)) continue;
      const refusal = { epoch: this.#epoch(), run, code: ErrorCode.INVALID, message };
      this.#decideOnRun(row, 0, RecordType.RUN_REFUSED, taskd.RunRefused.encode(refusal).finish());
    }
  }

  #plan(): void {
    const epoch = this.#epoch();
    const hasDialects = this.#state.rules >= replayRulesDialects;
    for (const job of this.#state.jobs.proposed) {
      if (this.#isFull) return;
      if (job.isPending) continue;
      const proposal = job.proposals[0]!;
      const plan = this.#planner.judge(job, proposal, this.#wallMs, hasDialects);
      const about = { epoch, appId: job.appId, name: job.name, version: proposal.offset };
      job.isPending = true;
      if (plan.accepted) {
        const { nextFireMs, dialect } = plan;
        const message = { ...about, dialect, ...(nextFireMs === undefined ? {} : { nextFireMs }) };
        this.#records.push({ type: RecordType.JOB_PLANNED, value: taskd.JobPlanned.encode(message).finish() });
      } else {
        const message = { ...about, code: plan.code, message: plan.message };
        this.#records.push({ type: RecordType.JOB_REFUSED, value: taskd.JobRefused.encode(message).finish() });
      }
    }
  }

  /** Reschedules fires that were planned while the clock was wrong. */
  #correctPlans(): void {
    const epoch = this.#epoch();
    this.#review.observe(epoch, this.#wallMs, this.#monoMs);
    for (const { job, nextFireMs } of this.#review.corrections(this.#wallMs)) {
      job.isPending = true;
      const message = { epoch, job: job.generation, version: job.version, fireMs: job.nextFireMs!, nextFireMs };
      this.#records.push({ type: RecordType.FIRE_SKIPPED, value: taskd.FireSkipped.encode(message).finish() });
    }
    this.#hasMore ||= this.#review.hasMore;
  }

  #jobDue(index: number): void {
    this.#state.jobs.at(index).timer = 0;
    this.#dueJobs.add(index);
  }

  /** Fires due jobs. If a job already has too many unfinished runs (see `overlaps`), its fire is skipped. */
  #fire(): void {
    const { jobs } = this.#state;
    for (const index of this.#dueJobs) {
      if (this.#isFull) return;
      const job = jobs.at(index);
      // Skip a job that was changed or deleted in the meantime. Any newly planned fire has its own timer.
      if (job?.nextFireMs === undefined || job.timer !== 0) {
        this.#dueJobs.delete(index);
        continue;
      }
      if (job.isPending || job.proposals.length > 0) continue;
      this.#dueJobs.delete(index);
      const fire = this.#fireOf(job);
      if (fire === undefined) continue;
      job.isPending = true;
      const { fireMs, nextFireMs, merged, isVoid } = fire;
      const about = { epoch: this.#epoch(), job: job.generation, version: job.version, fireMs, merged };
      const message = nextFireMs === undefined ? about : { ...about, nextFireMs };
      const value = taskd.RunScheduled.encode(message).finish();
      const type = isVoid || overlaps(job) ? RecordType.FIRE_SKIPPED : RecordType.RUN_SCHEDULED;
      this.#records.push({ type, value });
    }
  }

  /**
   * Returns undefined if this process can't compute when the job fires next. The current fire then waits for a new
   * owner that can evaluate the schedule.
   */
  #fireOf(job: Job): Fire | undefined {
    try {
      return this.#planner.due(job, this.#wallMs);
    } catch (error) {
      if (!isTaskdError(error)) throw error;
      job.problem = error.message;
      this.#owner.unplannable(job);
      return undefined;
    }
  }

  // Leases.

  /**
   * Gives leases to workers. Apps take turns. In each app, the run with the highest priority comes first, but every
   * 16th lease goes to the oldest run.
   */
  #lease(): void {
    const apps: App[] = [];
    for (const app of this.#state.queues.apps.values()) {
      if (app.suspectQueues.size > 0) this.#leaseAlone(app);
      else if (app.hasReserved) this.#owner.sessions.endReservations(app, this.#monoMs);
      if (app.busy.length === 0) continue;
      if (app.isolatedMs !== undefined) this.#owner.sessions.limitIsolation(app, this.#monoMs);
      // Leave out queues without a worker, so that the loop below doesn't check them again and again.
      app.open = app.busy.filter((queue) => queue.sessions !== undefined && queue.sessions.size > 0);
      if (app.open.length > 0) apps.push(app);
    }
    while (apps.length > 0 && !this.#isFull) {
      const at = this.#nextApp++ % apps.length;
      if (!this.#leaseOne(apps[at]!)) apps.splice(at, 1);
    }
  }

  /**
   * Gives each suspect run a worker to itself. This protects other runs if the suspect crashes its worker again.
   */
  #leaseAlone(app: App): void {
    for (const queue of app.suspectQueues) {
      while (queue.suspects.size > 0 && !this.#isFull) {
        const session = this.#owner.sessions.pickIdle(queue, this.#monoMs);
        if (session === undefined) break;
        if (this.#dequeueAndLease(queue, queue.suspects.head, session)) {
          session.isReserved = false;
          session.isAlone = true;
          app.isolatedMs = this.#monoMs;
        }
      }
    }
  }

  #leaseOne(app: App): boolean {
    const { runs } = this.#state;
    const wantsOldest = (app.picks & 15) === 15;
    for (;;) {
      const queue = wantsOldest ? oldestQueue(app, this.#state) : topQueue(app);
      if (queue === undefined) return false;
      const session = this.#owner.sessions.pick(queue, this.#monoMs);
      if (session === undefined) {
        app.open.splice(app.open.indexOf(queue), 1);
        continue;
      }
      app.picks++;
      this.#dequeueAndLease(queue, wantsOldest ? queue.oldest(runs) : queue.first(), session);
      if (queue.size === 0) app.open.splice(app.open.indexOf(queue), 1);
      return true;
    }
  }

  /**
   * Takes the run out of its queue and leases it to `session`. If a decision on the run is pending, the run is only
   * taken out of the queue, and the method returns false. The run is put back into the queue when that decision has
   * been read back.
   */
  #dequeueAndLease(queue: ReadyQueue, row: number, session: Session): boolean {
    const { runs } = this.#state;
    queue.remove(runs, row);
    const isPending = runs.hasMark(row, Mark.PENDING);
    runs.setMark(row, Mark.OFF_QUEUE);
    if (!isPending) this.#leaseTo(row, queue, session);
    return !isPending;
  }

  #leaseTo(row: number, queue: ReadyQueue, session: Session): void {
    const { runs, workers, specs } = this.#state;
    this.#owner.sessions.useCredit(session, queue);
    const { bytes, incarnation } = workers.at(session.worker);
    const { attemptsMax, timeoutMs } = specs.at(runs.spec.get(row));
    const isGuarded = attemptsMax === 1 && session.info.announces === true && this.#state.rules >= replayRulesBegun;
    const value = this.#writer.leased(
      this.#epoch(),
      runs.id.get(row),
      runs.attempts.get(row) + 1,
      runs.lost.get(row),
      bytes,
      incarnation,
      timeoutMs,
      isGuarded,
    );
    this.#decideOnRun(row, 0, RecordType.RUN_LEASED, value, session);
  }
}

/** Returns the queue whose first run has the highest priority. Queues with the same priority take turns. */
function topQueue(app: App): ReadyQueue | undefined {
  const { open } = app;
  let best: ReadyQueue | undefined;
  for (let i = 0; i < open.length; i++) {
    const queue = open[(app.picks + 1 + i) % open.length]!;
    if (best === undefined || queue.topPriority > best.topPriority) best = queue;
  }
  return best;
}

function oldestQueue(app: App, state: ShardState): ReadyQueue | undefined {
  const { runs } = state;
  let best: ReadyQueue | undefined;
  for (const queue of app.open) {
    if (best === undefined || runs.id.get(queue.oldest(runs)) < runs.id.get(best.oldest(runs))) best = queue;
  }
  return best;
}

const earlier = (a: number | undefined, b: number | undefined): number | undefined =>
  a === undefined ? b : b === undefined ? a : Math.min(a, b);
