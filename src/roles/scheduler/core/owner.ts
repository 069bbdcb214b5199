/**
 * The in-memory state of a shard's owner: pending decisions, and worker sessions with their leases and credit (how many
 * leases a worker may hold). This state is dropped when this process loses the shard or acquires it again.
 *
 * When the shard gets a new owner, the old owner may not know it yet. The following rules ensure that a run never
 * executes under both owners at the same time. test/roles/scheduler/core/simulation.long.test.ts tests each rule.
 * - A worker's ping is answered only after a check of the log has shown that no other process has acquired the shard.
 *   The check must have begun after the ping arrived.
 * - A lease expires 10 s after the last answered ping of any session that held it. After this process has acquired the
 *   shard, or was paused, no lease expires for 10 s. Once a lease has expired, the pings of its session are no longer
 *   answered.
 * - When a worker connects, it sends a claim: the list of leases that it wants to keep. The claim waits for such a
 *   check too, and until the worker's last acknowledged report has been replayed. If the worker has a lease that its
 *   claim omits, the run is sent to it again, with the same token. A restarted worker can't keep its earlier leases.
 * - A worker can hand back an unstarted run only on its newest session, and only while no report on the run is pending.
 * - All sessions end when the shard gets a new owner, or when the same owner acquires it again.
 */

import { eachOf, type Sliced } from '../../../base/sliced.js';
import { restoreGapMin } from '../../../model/run-id.js';
import { MemoryLevel } from '../../../model/state-growth.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { StoredRecord } from '../../../storage/batch/record.js';
import { BudgetTurns } from './budgets/budget-turns.js';
import { type ForeignLeases, PaymentDesk } from './budgets/payment-desk.js';
import { Decisions } from './decisions.js';
import { Avoidance } from './dispatch/avoidance.js';
import { AwaitedBatches } from './dispatch/awaited-batches.js';
import type { Allowance, Control } from './dispatch/control.js';
import { HeldRuns } from './dispatch/held-runs.js';
import { LeaseEnds } from './dispatch/lease-ends.js';
import { cutOffMs, killGraceMs } from './dispatch/lease-times.js';
import { PendingReports } from './dispatch/pending-reports.js';
import type { ReadyQueue } from './dispatch/ready-queue.js';
import { Recalls } from './dispatch/recalls.js';
import { type PickerSource, Router } from './dispatch/router.js';
import type { Claim, Report, Session } from './dispatch/session.js';
import { SessionTable } from './dispatch/session-table.js';
import type { StallReport } from './dispatch/stall.js';
import { Starts } from './dispatch/starts.js';
import type { Throttle } from './dispatch/throttle.js';
import { WorkerHeartbeats } from './dispatch/worker-heartbeats.js';
import { adoptionOf, dispatchOf, type EffectQueue, noteTrouble } from './effects.js';
import { noBytes, writtenOutcome } from './hot-records.js';
import type { Job } from './jobs/job-table.js';
import type { Replayer } from './replayer.js';
import { Flag, Mark } from './runs/run-table.js';
import { jobPayload, type Observer, type ShardState } from './shard-state.js';

const { Outcome, RecordType, RunState } = taskd;

/** Maximum time that a claim waits for replay to reach `Claim.acknowledgedOffset`. Replay normally needs far less. */
const behindMsMax = 5_000;
/** Limits `#pings` to an average of about this many pings per session. Beyond that, the oldest ping is dropped. */
const pingsMax = 16;
/** The time that workers need to reconnect after a takeover or an outage. */
const reconnectMs = 3_000;

interface WaitingPing {
  readonly session: Session;
  readonly sentMs: number;
  readonly arrivedMs: number;
}

interface WaitingClaim {
  readonly session: Session;
  readonly claim: Claim;
  readonly arrivedMs: number;
}

export class Owner implements Observer {
  readonly #state: ShardState;
  readonly #effects: EffectQueue;
  readonly decisions: Decisions;
  readonly sessions: SessionTable;
  readonly starts: Starts;
  readonly recalls: Recalls;
  readonly router: Router;
  readonly avoidance: Avoidance;
  readonly heldRuns: HeldRuns;
  readonly budgetTurns: BudgetTurns;
  readonly payments: PaymentDesk;
  readonly awaitedBatches: AwaitedBatches;
  readonly heartbeats: WorkerHeartbeats;
  readonly #reports: PendingReports;
  readonly #ends: LeaseEnds;
  #isActive = false;
  #activeSinceMs = 0;
  #logReadMs = 0;
  #monoMs = 0;
  #pings: WaitingPing[] = [];
  #claims: WaitingClaim[] = [];
  readonly #watchedProposals: Set<number> = new Set<number>();
  /** If the record that is being replayed has ended a lease, this is the session that held the lease. */
  #lastHolder: Session | undefined;

  constructor(
    state: ShardState,
    effects: EffectQueue,
    pickers: PickerSource,
    allowance: Allowance,
    foreignLeases: ForeignLeases,
  ) {
    this.#state = state;
    this.#effects = effects;
    this.decisions = new Decisions(state);
    this.sessions = new SessionTable(state, (session) => this.#ends.forgetSession(session));
    this.starts = new Starts(state, this.sessions, this.decisions, effects);
    this.recalls = new Recalls(state, this.sessions, this.starts, this.decisions, effects, allowance);
    this.router = new Router(state, this.sessions, pickers);
    this.heldRuns = new HeldRuns(state);
    this.budgetTurns = new BudgetTurns(state, this.router, this.decisions);
    this.payments = new PaymentDesk(state, this, effects, foreignLeases);
    this.awaitedBatches = new AwaitedBatches(state, this.sessions, this.starts, this.budgetTurns, effects);
    this.avoidance = new Avoidance(state, this.sessions, this.router, effects);
    this.heartbeats = new WorkerHeartbeats(state, this.sessions);
    this.#reports = new PendingReports(state, this.sessions, effects);
    this.#ends = new LeaseEnds(state, this);
  }

  get isActive(): boolean {
    return this.#isActive;
  }

  /** When this process acquired the shard, or last recovered from `isCutOff`. No lease expires in the next 10 s. */
  get activeSinceMs(): number {
    return this.#activeSinceMs;
  }

  /** The monotonic time that the driver last passed to the core. */
  get monoMs(): number {
    return this.#monoMs;
  }

  /** True if the log can't be read now. Pings then go unanswered, so live and dead workers look the same. */
  get isCutOff(): boolean {
    return this.#monoMs - this.#logReadMs > cutOffMs;
  }

  observeTime(monoMs: number): void {
    this.#monoMs = monoMs;
  }

  /** A test server has skipped this much time. Neither the log nor a worker has been silent for it. */
  skipped(ms: number): void {
    this.#logReadMs += ms;
    this.#monoMs += ms;
    for (const session of this.sessions.all()) {
      session.lastPongMs += ms;
      session.renewedMs += ms;
    }
  }

  /** Call this when records were read, or when the end of the log was checked. */
  logRead(monoMs: number): void {
    if (monoMs - this.#logReadMs > cutOffMs) this.#resume(monoMs);
    this.#logReadMs = this.#monoMs = monoMs;
  }

  /** Call this when this process has acquired the shard. `appendMs` is the append time of its Acquire. */
  *activate(appendMs: number): Sliced {
    const { gates, jobs, waits, waitTimers } = this.#state;
    this.#resume(this.#monoMs);
    this.#ends.activate(this.#monoMs);
    const elapsedMs = this.#state.logClock.elapsedAt(this.#monoMs);
    yield* gates.activate(elapsedMs);
    yield* eachOf(jobs.all(), (job) => {
      if (job.isInForce && job.policy.after.length > 0) jobs.woken.add(job);
      if (job.isInForce && job.liveCount > 0) jobs.outdated.add(job);
    });
    yield* waits.activate(elapsedMs, appendMs);
    yield* this.#state.compensations.activate(this.#monoMs, appendMs);
    yield* this.#state.windDowns.activate(this.#monoMs, appendMs);
    yield* this.#state.deadlines.activate();
    this.#state.throttles.activate(elapsedMs, appendMs);
    this.#state.payments.activate();
    yield* waitTimers.activate(elapsedMs, appendMs);
    this.#isActive = true;
  }

  #resume(monoMs: number): void {
    this.#activeSinceMs = monoMs;
    // Give workers time to reconnect. Skip that for a new shard: it has had no earlier owner and no worker.
    const isNew = this.#state.ownership.generation === 1 && this.sessions.version === 0;
    this.router.settleAt(isNew ? 0 : monoMs + reconnectMs);
  }

  /** Drops everything that isn't in the log, and ends all sessions. */
  drop(): void {
    const { runs, jobs, wheel, workers } = this.#state;
    this.#isActive = false;
    this.#pings = [];
    this.#claims = [];
    this.#ends.drop();
    this.starts.clear();
    this.recalls.clear();
    this.#reports.clear();
    this.heartbeats.clear();
    this.avoidance.clear();
    this.sessions.clear((session) => this.#effects.add({ kind: 'notOwner', sessionId: session.info.sessionId }));
    for (const { unclaimed } of workers.values()) {
      for (let row = unclaimed.head; row !== 0; row = runs.next.get(row)) runs.clearMark(row, Mark.REPORTED);
    }
    this.decisions.clear((run) => this.#clearPending(run));
    this.heldRuns.releaseForApps(true);
    this.heldRuns.review(MemoryLevel.ENOUGH, this.#monoMs);
    this.#state.gates.drop();
    this.#state.budgets.drop();
    this.#state.payments.drop();
    this.budgetTurns.clear();
    this.payments.clear();
    this.awaitedBatches.clear();
    for (const app of this.#state.queues.apps.values()) app.leasing = 0;
    for (const job of jobs.all()) {
      job.isPending = false;
      job.problem = '';
      if (job.nextFireMs !== undefined && job.timer === 0) job.timer = wheel.add(job.nextDueMs, jobPayload(job.index));
    }
    this.#state.waits.drop();
    this.#state.waitTimers.drop();
    this.#state.compensations.limits.drop();
    this.#state.windDowns.limits.drop();
    this.#state.deadlines.drop();
    this.#state.throttles.drop();
  }

  // Changes that replay makes: see `Observer`.

  leaseEnds(row: number): void {
    const { runs } = this.#state;
    this.#ends.cancelTimer(row);
    this.heartbeats.forget(row);
    this.heldRuns.leaseEnds(row);
    const holder = runs.holder.get(row);
    if (holder !== 0) {
      const session = this.sessions.at(holder)!;
      this.#lastHolder = session;
      session.stall?.blockers.delete(runs.lease.get(row));
      session.leases.remove(runs, row);
      if (!runs.hasMark(row, Mark.REPORTED))
        this.sessions.freeCredit(session, this.#state.queues.of(row), false, this.#monoMs);
      this.sessions.removeIfUnused(session);
    }
    runs.clearMark(row, Mark.REPORTED | Mark.HUNG | Mark.STARTED);
  }

  cancelling(row: number, how?: { isAgain: boolean }): void {
    const { runs } = this.#state;
    const holder = runs.holder.get(row);
    if (holder === 0) return;
    const session = this.sessions.at(holder)!;
    if (how?.isAgain) this.#ends.stopAwaitingStep(row);
    else this.#ends.setTimer(row, session.stall === undefined || runs.isCancelledByCaller(row) ? killGraceMs : 0);
    this.#cancel(session, row);
  }

  begun(row: number): void {
    const { runs } = this.#state;
    runs.touch(row);
    const session = this.sessions.at(runs.holder.get(row));
    if (session?.stall !== undefined) this.#ends.handBack(row);
    else if (!this.#state.deadlines.withholds(row)) this.starts.begun(row);
  }

  ended(row: number): void {
    const { runs } = this.#state;
    this.avoidance.ended(row);
    this.stepped(row);
    if (!runs.hasMark(row, Mark.WATCHED)) return;
    runs.clearMark(row, Mark.WATCHED);
    this.#effects.add({ kind: 'ended', run: runs.id.get(row) });
  }

  stepped(row: number): void {
    const { runs } = this.#state;
    if (!runs.hasMark(row, Mark.JOURNAL_WATCHED)) return;
    runs.clearMark(row, Mark.JOURNAL_WATCHED);
    this.#effects.add({ kind: 'stepped', run: runs.id.get(row) });
  }

  decided(offset: number): void {
    if (this.#watchedProposals.delete(offset)) this.#effects.add({ kind: 'decided', offset });
  }

  controlled(control: Control): void {
    this.recalls.recall(control);
  }

  throttled(throttle: Throttle): void {
    this.recalls.throttled(throttle);
  }

  warned(row: number, text: string): void {
    const { runs } = this.#state;
    if (!this.isActive || runs.isErased(row)) return;
    this.#effects.add({ kind: 'warning', run: runs.id.get(row), attempt: runs.attempts.get(row) + 1, text });
  }

  watchProposal(offset: number): void {
    this.#watchedProposals.add(offset);
  }

  unplannable({ appId, name, problem }: Job): void {
    this.#effects.add({ kind: 'unplannable', appId, name, problem });
  }

  // Decisions.

  /** Ends the leases that are over, and lets guarded leases begin. */
  decideOnLeases(): void {
    this.#ends.decide();
    this.starts.decide();
  }

  /** The monotonic time at which `decideOnLeases` must be called next. */
  nextDueMs(): number | undefined {
    return this.#ends.nextDueMs();
  }

  /** Adds a RunLeased. The lease counts against the limits of the worker and the app before it is read back. */
  grant(row: number, queue: ReadyQueue, session: Session, value: Uint8Array): void {
    const batch = session.batchOf(queue);
    if (batch !== undefined) {
      batch.granted(this.#monoMs);
      this.awaitedBatches.granted(row, queue.app);
    }
    this.sessions.useCredit(session, queue);
    queue.app.leasing++;
    session.leasing++;
    if (queue.route?.budgets !== undefined) this.budgetTurns.leased(queue, row);
    this.decisions.addOnRun(row, RecordType.RUN_LEASED, value, session, queue);
  }

  /** Call this after `replayer` has applied a record, while this process owns the shard. */
  replayed(record: StoredRecord, writer: BatchClass, tookEffect: boolean, replayer: Replayer): void {
    const { decidedRun, decidedJob, isPayment } = replayer.target;
    if (isPayment) this.payments.settled(tookEffect);
    if (decidedRun >= 0) this.#settle(decidedRun, record.type === RecordType.RUN_LEASED, tookEffect);
    if (decidedJob !== undefined) decidedJob.isPending = false;
    if (tookEffect) noteTrouble(record, this.#state, replayer, this.#effects);
    // A void report counts only if an owner wrote it. Other writers' records may be malformed or forbidden.
    if (record.type === RecordType.RUN_REPORT && (tookEffect || writer === BatchClass.OWNER)) {
      this.#reports.replayed(replayer.runs.report, record.offset, tookEffect, this.#lastHolder);
    } else if (record.type === RecordType.WORKER_ALIVE && tookEffect) {
      this.heartbeats.read(record.value ?? noBytes, this.#monoMs);
    }
    this.#lastHolder = undefined;
  }

  /** A decision on `run` was read back from the log, so it is no longer pending. */
  #settle(run: number, isLease: boolean, tookEffect: boolean): void {
    if (!this.decisions.isNext(run)) return;
    const queue = this.decisions.nextQueue;
    const session = this.decisions.take();
    const isOvertaken = this.recalls.settled(run);
    this.#clearPending(run);
    if (!isLease || session === undefined) return;
    queue!.app.leasing--;
    session.leasing--;
    if (tookEffect) this.#leased(this.#state.runs.find(run), session, isOvertaken);
    else this.sessions.freeCredit(session, queue!, false, this.#monoMs);
  }

  /** Clears the run's pending marks, and requeues the run if it was taken off its ready queue. */
  #clearPending(run: number): void {
    const { runs, queues, budgets } = this.#state;
    budgets.settled(run);
    const row = runs.find(run);
    if (row === 0) return;
    const isOffQueue = runs.hasMark(row, Mark.OFF_QUEUE);
    runs.clearMark(row, Mark.PENDING | Mark.ENDING | Mark.OFF_QUEUE);
    if (isOffQueue) queues.of(row).push(runs, row);
  }

  /**
   * Dispatches a run once its lease is on disk. If a control or a throttle has overtaken the lease, or the worker has
   * no usable session, queues a LeaseReturned.
   */
  #leased(row: number, picked: Session, isOvertaken: boolean): void {
    if (isOvertaken || this.#state.throttles.holds(row) || !this.#canRead(row, picked)) {
      this.sessions.freeCredit(picked, this.#state.queues.of(row), false, this.#monoMs);
      this.#ends.handBack(row);
      return;
    }
    if (picked.isCurrent && picked.stall === undefined) {
      picked.freeCredit(this.#state.queues.of(row));
      this.#assign(row, picked);
      this.#dispatch(row, picked);
      return;
    }
    const { appId, workerId, incarnation } = picked.info;
    const session = this.sessions.current(appId, workerId);
    if (session?.isCurrent && session.stall === undefined && session.info.incarnation === incarnation) {
      this.#assign(row, session);
      this.#dispatch(row, session);
    } else {
      // This lease was never sent to a worker, so its attempt can't have started.
      this.#ends.handBack(row);
    }
  }

  /** False if an update (see debounces.ts) has made the arguments an artifact after the worker was chosen. */
  #canRead(row: number, { info }: Session): boolean {
    return info.readsArtifacts === true || !this.#state.queues.of(row).needsArtifacts;
  }

  // Workers.

  ping(session: Session, sentMs: number, arrivedMs: number): void {
    if (this.#pings.length > pingsMax * (this.sessions.size + 1)) this.#pings.shift();
    this.#pings.push({ session, sentMs, arrivedMs });
  }

  claim(session: Session, claim: Claim, arrivedMs: number): void {
    this.#claims = this.#claims.filter((each) => each.session !== session);
    this.#claims.push({ session, claim, arrivedMs });
  }

  /** Call this when a log check begun at `beganMs` confirms our ownership. Answers older pings and claims. */
  logChecked(beganMs: number, nowMs: number): void {
    this.answerPings(beganMs, nowMs);
    if (this.#claims.length === 0) return;
    const later: WaitingClaim[] = [];
    for (const waiting of this.#claims) {
      const { claim, session, arrivedMs } = waiting;
      if (session.isClosed) continue;
      // Stop waiting after `behindMsMax`: if an operator restored an older log, the offset may never appear.
      const isBehind = (claim.acknowledgedOffset ?? -1) >= this.#state.nextOffset && nowMs - arrivedMs < behindMsMax;
      if (arrivedMs > beganMs || isBehind) later.push(waiting);
      else this.#handleClaim(session, claim, nowMs);
    }
    this.#claims = later;
  }

  answerPings(beganMs: number, nowMs: number): void {
    if (this.#pings.length === 0) return;
    const later: WaitingPing[] = [];
    for (const ping of this.#pings) {
      if (ping.arrivedMs > beganMs) later.push(ping);
      else this.#answer(ping, nowMs);
    }
    this.#pings = later;
  }

  #answer({ session, sentMs }: WaitingPing, nowMs: number): void {
    if (session.isCurrent && session.stall?.isHung(nowMs)) {
      session.isFenced = true;
      this.#effects.add({ kind: 'hung', appId: session.info.appId, worker: session.info.workerId });
    }
    if (session.isClosed || session.isSuperseded || session.isFenced) return;
    session.lastPongMs = nowMs;
    session.renewedMs = nowMs;
    const { sessionId } = session.info;
    this.#effects.add({ kind: 'pong', sessionId, sentMs, epoch: this.#state.ownership.epoch });
    this.sessions.makeAvailable(session, nowMs);
  }

  #handleClaim(session: Session, claim: Claim, nowMs: number): void {
    if (session.isClosed || session.isSuperseded || session.isFenced) return;
    const { runs } = this.#state;
    session.isReady = true;
    const inherited = new Set(claim.inherited);
    const running = new Set([...claim.running, ...inherited]);
    const unreported = new Set(claim.unreported);
    const unstarted = new Set(claim.unstarted);
    const { adopter } = session.info;
    const kept: number[] = [];
    const held: number[] = [];
    const again: number[] = [];
    const cancels: number[] = [];
    // If the claim and the session have different incarnations, the worker keeps no leases.
    const leases = claim.incarnation === session.info.incarnation ? this.#leasesOf(session) : [];
    for (const row of leases) {
      if (runs.hasMark(row, Mark.ENDING | Mark.HUNG)) continue;
      const token = runs.lease.get(row);
      const isCancelling = runs.state.get(row) === RunState.CANCELLING;
      const note = this.#state.notes.of(row);
      if (note !== undefined && adopter === undefined) continue;
      if (running.has(token) || unreported.has(token)) {
        this.#assign(row, session);
        runs.markStarted(row);
        kept.push(token);
        if (inherited.has(token)) {
          const begun = { row, note: noBytes, begunMs: runs.started.get(row), logPosition: 0 };
          this.#effects.add(adoptionOf(this.#state, begun, session));
        }
        if (running.has(token) && this.recalls.mustHold(row)) held.push(token);
        if (isCancelling && running.has(token)) cancels.push(row);
      } else if (note !== undefined && note.adopter === adopter && unstarted.has(token)) {
        // The only process that was allowed to start the attempt has not done so.
        this.#ends.handBack(row);
      } else if (note !== undefined) {
        this.#assign(row, session);
        runs.markStarted(row);
        if (runs.hasMark(row, Mark.REPORTED)) continue;
        // Before the answer to the claim, so that the adopter knows what its worker is doing when it begins other leases.
        this.#effects.add(adoptionOf(this.#state, note, session));
        if (isCancelling) cancels.push(row);
      } else if (adopter !== undefined && runs.hasMark(row, Mark.PENDING)) {
        // A LeaseBegun with the note of an earlier session is being written.
        this.#ends.handBack(row);
      } else if (isCancelling || this.#state.journals.of(row)?.stored !== undefined) {
        // A second execution with the same token would number its steps like the first.
        this.#ends.handBack(row);
      } else if (this.#state.deadlines.applies(row) && !runs.hasFlag(row, Flag.UNBEGUN)) {
        // The worker would start this lease without asking again, however late.
        this.#ends.handBack(row);
      } else if (this.recalls.isControlled(row)) {
        this.#ends.handBack(row);
      } else if (this.#state.nextOffset - token >= restoreGapMin) {
        // The lease is from before a restore. Its attempt may have run since, and later ones too: take a new token.
        this.#ends.handBack(row);
      } else if (!this.#canRead(row, session)) {
        this.#ends.handBack(row);
      } else {
        this.#assign(row, session);
        if (!runs.hasMark(row, Mark.REPORTED)) again.push(row);
      }
    }
    const { sessionId } = session.info;
    if (claim.holdsSteps === true) session.hold = held.length > 0 ? 'requested' : 'confirmed';
    this.#effects.add({ kind: 'claimed', sessionId, epoch: this.#state.ownership.epoch, kept, held });
    for (const row of cancels) this.#cancel(session, row);
    for (const row of again) this.#dispatch(row, session);
    this.sessions.makeAvailable(session, nowMs);
  }

  /** Returns all leases of the session's worker in this app, including leases that its earlier sessions hold. */
  #leasesOf(session: Session): number[] {
    const { runs, workers, queues } = this.#state;
    const { appId } = session.info;
    const unclaimed = workers.at(session.worker).unclaimed.rows(runs);
    const sessions = [...this.sessions.all()].filter(
      ({ worker, info }) => worker === session.worker && info.appId === appId,
    );
    return unclaimed
      .filter((row) => queues.of(row).app.id === appId)
      .concat(sessions.flatMap(({ leases }) => leases.rows(runs)));
  }

  /**
   * Handles a worker's report of an ended attempt. Returns true if the caller must write it to the log. The attempt's
   * credit is freed before that write. A report that comes too late to have an effect is acknowledged, but not written.
   */
  takeReport(session: Session, report: Report): boolean {
    const { runs, detached, nextOffset, committedEnd } = this.#state;
    const { sessionId } = session.info;
    const run = report.run ?? 0;
    const token = report.token ?? 0;
    const outcome = writtenOutcome(report);
    const row = runs.find(run);
    const hasWaitedForMemory = outcome === Outcome.OUTCOME_TIMED_OUT && this.heldRuns.hasRefused(row);
    if (hasWaitedForMemory && this.#isInApp(row, session) && runs.lease.get(row) === token) this.#ends.handBack(row);
    else if (this.#isInApp(row, session) && !(report.unfit === true && this.#passOn(row, session, report))) {
      const isCurrent = row !== 0 && runs.lease.get(row) === token;
      const isLeased = isCurrent && runs.isLeased(row);
      if (isLeased && !detached.has(row) && !runs.hasMark(row, Mark.REPORTED)) {
        runs.setMark(row, Mark.REPORTED);
        const holder = runs.holder.get(row);
        if (holder !== 0)
          this.sessions.freeCredit(this.sessions.at(holder)!, this.#state.queues.of(row), true, this.#monoMs);
        this.avoidance.reported(row, session, report, outcome);
      }
      const mayTakeEffect = isLeased
        ? outcome !== Outcome.OUTCOME_DETACHED || !detached.has(row)
        : isCurrent && runs.isWaiting(row) && outcome === Outcome.OUTCOME_SUCCEEDED;
      // If we haven't replayed the lease yet, another owner might have granted it. Then replay must decide.
      if (mayTakeEffect || token >= nextOffset) return this.#reports.add(sessionId, run, token, outcome);
      if (row !== 0 && this.#reports.join(sessionId, run, token)) return false;
    }
    this.#effects.add({ kind: 'acknowledged', sessionId, token, offset: committedEnd - 1 });
    return false;
  }

  /** If another worker can try a run for which this worker is unfit, queues a LeaseReturned and returns true. */
  #passOn(row: number, session: Session, report: Report): boolean {
    const { runs } = this.#state;
    if (row === 0 || runs.state.get(row) !== RunState.RUNNING || runs.lease.get(row) !== report.token) return false;
    if (!session.isCurrent || runs.holder.get(row) !== session.index || runs.hasMark(row, Mark.REPORTED)) return false;
    if (!this.avoidance.passOn(row, session, report, this.#monoMs)) return false;
    this.#ends.handBack(row);
    return true;
  }

  /** Queues a LeaseReturned for a dispatch that the worker handed back unstarted. */
  returned(session: Session, run: number, token: number): void {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row === 0 || session.isSuperseded || session.isFenced || !runs.isLeased(row)) return;
    if (!this.#isInApp(row, session) || runs.lease.get(row) !== token || runs.hasMark(row, Mark.REPORTED)) return;
    session.gaveBack();
    this.#ends.handBack(row);
  }

  /** True if the run belongs to the session's app, or is unknown. A worker can't change runs of other apps. */
  #isInApp(row: number, session: Session): boolean {
    const { queues } = this.#state;
    return row === 0 || queues.of(row).app.id === session.info.appId;
  }

  /** The worker asks for permission to start a run that has only one attempt. See starts.ts. */
  begin(session: Session, run: number, token: number, note?: Uint8Array): void {
    if (this.#isInApp(this.#state.runs.find(run), session)) this.starts.request(session, run, token, note);
  }

  /** Marks runs as started. The worker identifies each run by the `number` that was sent in its dispatch. */
  started(session: Session, numbers: readonly number[]): void {
    for (const number of numbers) session.started(this.#state.runs, number);
    if (session.stall !== undefined) this.#ends.returnUnstarted(session, session.stall);
  }

  stalled(session: Session, report: StallReport): number | undefined {
    return this.#ends.stalled(session, report);
  }

  /** Stops granting leases to the session. */
  draining(session: Session): void {
    session.isDraining = true;
  }

  // Leases and sessions.

  /** Moves the lease to this session. The move never shortens the lease. */
  #assign(row: number, session: Session): void {
    const { runs, workers } = this.#state;
    // From now on the worker could start the run, so its lease must not be returned.
    this.#ends.keep(row);
    const holder = runs.holder.get(row);
    if (holder === session.index) return;
    if (holder === 0) {
      workers.at(runs.worker.get(row)).unclaimed.remove(runs, row);
    } else {
      const previous = this.sessions.at(holder)!;
      session.renewedMs = Math.max(session.renewedMs, previous.renewedMs);
      previous.leases.remove(runs, row);
      if (!runs.hasMark(row, Mark.REPORTED)) previous.freeCredit(this.#state.queues.of(row));
      this.sessions.removeIfUnused(previous);
    }
    runs.holder.set(row, session.index);
    session.leases.push(runs, row);
    if (!runs.hasMark(row, Mark.REPORTED)) session.useCredit(this.#state.queues.of(row));
    this.#ends.watch(row, session);
  }

  #cancel(session: Session, row: number): void {
    if (!session.isCurrent) return;
    const { runs } = this.#state;
    const { sessionId, takesSteps } = session.info;
    const cancel = { kind: 'cancel', sessionId, token: runs.lease.get(row) } as const;
    this.#effects.add(takesSteps && !runs.isFirstCancel(row) ? { ...cancel, isFinal: true } : cancel);
  }

  #dispatch(row: number, session: Session): void {
    this.#effects.add(dispatchOf(this.#state, row, session));
  }
}
