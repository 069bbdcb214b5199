/**
 * The owner's dealings with workers about their leases: pings, claims, dispatches, cancels and reports.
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

import { restoreGapMin } from '../../../../../model/run-id.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../../../storage/batch/header.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import { noBytes, writtenOutcome } from '../../formats/hot-records.js';
import type { Replayer } from '../../replay/replayer.js';
import { isSuspect } from '../../tables/apps/ready-queue.js';
import { killGraceMs, overdueGraceMs } from '../../tables/runs/lease-times.js';
import { Flag } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import { adoptionOf, type DispatchEffect, dispatchOf, type EffectQueue } from '../decisions/effects.js';
import type { PendingReports } from '../leases/pending-reports.js';
import type { Claim, Report, Session } from '../sessions/session.js';
import type { SessionTable } from '../sessions/session-table.js';
import type { Owner } from '../shared/owner.js';
import type { LeaseEnds } from './lease-ends.js';

const { Outcome, RecordType, RunState } = taskd;

/** Maximum time that a claim waits for replay to reach `Claim.acknowledgedOffset`. Replay normally needs far less. */
const behindMsMax = 5_000;
/** Limits `#pings` to an average of about this many pings per session. Beyond that, the oldest ping is dropped. */
const pingsMax = 16;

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

export class Leases {
  readonly #state: ShardState;
  readonly #owner: Owner;
  readonly #effects: EffectQueue;
  readonly #sessions: SessionTable;
  readonly #reports: PendingReports;
  readonly #ends: LeaseEnds;
  #pings: WaitingPing[] = [];
  #claims: WaitingClaim[] = [];
  readonly #heldClaims = new Map<Session, Claim>();
  /** If the record that is being replayed has ended a lease, this is the session that held the lease. */
  #lastHolder: Session | undefined;

  constructor(state: ShardState, owner: Owner, ends: LeaseEnds) {
    this.#state = state;
    this.#owner = owner;
    this.#effects = owner.effects;
    this.#sessions = owner.sessions;
    this.#reports = owner.reports;
    this.#ends = ends;
  }

  // Changes that replay makes: see `Observer`.

  released(row: number): boolean {
    const { runs, queues } = this.#state;
    const { heartbeats, lowMemory, starts, monoMs } = this.#owner;
    const session = this.#sessions.holderOf(row);
    if (session !== undefined) {
      this.#lastHolder = session;
      session.stall?.blockers.delete(runs.lease.get(row));
      this.#sessions.removeLease(session, row);
      if (!this.#reports.has(row)) this.#sessions.freeCredit(session, queues.of(row), false, monoMs);
      this.#sessions.removeIfUnused(session);
    }
    this.#ends.released(row);
    this.#reports.released(row);
    starts.released(row);
    heartbeats.forget(row);
    lowMemory.leaseEnds(row);
    return session !== undefined;
  }

  detached(row: number): void {
    this.#ends.watchDetached(row);
  }

  cancelling(row: number, how?: { isAgain: boolean }): void {
    const { runs, detached } = this.#state;
    if (detached.has(row)) this.#ends.watchDetached(row);
    const session = this.#sessions.holderOf(row);
    if (session === undefined) return;
    if (how?.isAgain) this.#ends.stopAwaitingStep(row);
    else if (this.#ends.isGraced(row)) this.#ends.setTimer(row, overdueGraceMs);
    else this.#ends.setTimer(row, session.stall === undefined || runs.isCancelledByCaller(row) ? killGraceMs : 0);
    this.#cancel(session, row);
  }

  withdrawn(row: number): void {
    const sessionId = this.#sessions.holderOf(row)?.info.sessionId;
    if (sessionId !== undefined) this.#effects.add({ kind: 'hold', sessionId, token: this.#state.runs.lease.get(row) });
  }

  begun(row: number): void {
    if (this.#sessions.holderOf(row)?.stall !== undefined) this.#ends.handBack(row);
    else if (!this.#owner.lateStarts.withholds(row)) this.#owner.starts.begun(row);
  }

  // Records that are read back.

  /** Call this after `replayer` has applied a record. */
  replayed(record: StoredRecord, writer: BatchClass, tookEffect: boolean, replayer: Replayer): void {
    const { decidedRun } = replayer.target;
    if (decidedRun >= 0) this.#settle(decidedRun, record.type === RecordType.RUN_LEASED, tookEffect);
    // A void report counts only if an owner wrote it. Other writers' records may be malformed or forbidden.
    if (record.type === RecordType.RUN_REPORT && (tookEffect || writer === BatchClass.OWNER)) {
      this.#reports.replayed(replayer.runs.report, record.offset, tookEffect, this.#lastHolder);
    } else if (record.type === RecordType.WORKER_ALIVE && tookEffect) {
      this.#owner.heartbeats.read(record.value ?? noBytes, this.#owner.monoMs);
    }
    this.#lastHolder = undefined;
  }

  /** A decision on `run` was read back from the log, so it is no longer pending. */
  #settle(run: number, isLease: boolean, tookEffect: boolean): void {
    if (!this.#owner.decisions.isNext(run)) return;
    const queue = this.#owner.decisions.nextQueue;
    const session = this.#owner.decisions.take();
    const isOvertaken = this.#owner.recalls.settled(run);
    this.#owner.grants.settled(run);
    this.#owner.decisions.settled(run);
    if (!isLease || session === undefined) return;
    session.fleet.leasing--;
    session.leasing--;
    if (tookEffect) this.#leased(this.#state.runs.find(run), session, isOvertaken);
    else this.#sessions.freeCredit(session, queue!, false, this.#owner.monoMs);
  }

  /**
   * Dispatches a run once its lease is on disk. If a control or a throttle has overtaken the lease, or the worker has
   * no usable session, queues a LeaseReturned.
   */
  #leased(row: number, picked: Session, isOvertaken: boolean): void {
    if (isOvertaken || this.#state.throttles.holds(row) || !this.#mayGet(row, picked)) {
      this.#sessions.freeCredit(picked, this.#state.queues.of(row), false, this.#owner.monoMs);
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
    const session = this.#sessions.current(appId, workerId);
    const isUsable = session?.isCurrent && session.stall === undefined && session.info.incarnation === incarnation;
    if (isUsable && this.#mayGet(row, session)) {
      this.#assign(row, session);
      this.#dispatch(row, session);
    } else {
      // This lease was never sent to a worker, so its attempt can't have started.
      this.#ends.handBack(row);
    }
  }

  /** False if the chosen worker has been paused since. */
  #mayGet(row: number, session: Session): boolean {
    return !session.isPaused || !session.isBarredFrom(this.#state.queues.of(row));
  }

  // Workers.

  ping(session: Session, sentMs: number, arrivedMs: number): void {
    if (this.#pings.length > pingsMax * (this.#sessions.size + 1)) this.#pings.shift();
    this.#pings.push({ session, sentMs, arrivedMs });
  }

  claim(session: Session, claim: Claim, arrivedMs: number): void {
    this.#claims = this.#claims.filter((each) => each.session !== session);
    this.#heldClaims.delete(session);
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
      else if (this.#owner.declarations.isAwaitedBy(session)) this.#heldClaims.set(session, claim);
      else this.#handleClaim(session, claim, nowMs);
    }
    this.#claims = later;
  }

  /** Answers the checked claims whose worker's new declarations are in force now. */
  answerHeldClaims(): void {
    for (const [session, claim] of this.#heldClaims) {
      if (!session.isClosed && this.#owner.declarations.isAwaitedBy(session)) continue;
      this.#heldClaims.delete(session);
      this.#handleClaim(session, claim, this.#owner.monoMs);
    }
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
    const wasResponsive = this.#sessions.isResponsive(session, nowMs);
    if (session.isCurrent && session.stall?.isHung(nowMs)) {
      session.isFenced = true;
      this.#effects.add({ kind: 'hung', appId: session.info.appId, worker: session.info.workerId });
    }
    if (session.isClosed || session.isSuperseded || session.isFenced) return;
    session.lastPongMs = nowMs;
    if (!wasResponsive && this.#sessions.isResponsive(session, nowMs)) this.#owner.widerWorkers.workersChanged();
    session.renewedMs = nowMs;
    const { sessionId } = session.info;
    this.#effects.add({ kind: 'pong', sessionId, sentMs, epoch: this.#state.ownership.epoch });
    this.#sessions.makeAvailable(session, nowMs);
  }

  #handleClaim(session: Session, claim: Claim, nowMs: number): void {
    if (session.isClosed || session.isSuperseded || session.isFenced) return;
    const { runs } = this.#state;
    session.isReady = true;
    this.#owner.widerWorkers.workersChanged();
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
      if (this.#owner.decisions.isEnding(row) || this.#ends.isHung(row)) continue;
      const token = runs.lease.get(row);
      const isCancelling = runs.state.get(row) === RunState.CANCELLING;
      const note = this.#state.notes.of(row);
      if (note !== undefined && adopter === undefined) continue;
      if (running.has(token) || unreported.has(token)) {
        this.#assign(row, session);
        this.#owner.starts.started(session, row);
        kept.push(token);
        if (inherited.has(token)) {
          const begun = { row, note: noBytes, begunMs: runs.started.get(row), logPosition: 0 };
          this.#effects.add(adoptionOf(this.#state, begun, this.#dispatchOf(row, session)));
        }
        if (running.has(token) && this.#owner.recalls.mustHold(row)) held.push(token);
        if (isCancelling && running.has(token)) cancels.push(row);
      } else if (note !== undefined && note.adopter === adopter && unstarted.has(token)) {
        // The only process that was allowed to start the attempt has not done so.
        this.#ends.handBack(row);
      } else if (note !== undefined) {
        this.#assign(row, session);
        this.#owner.starts.started(session, row);
        if (this.#reports.has(row)) continue;
        // Before the answer to the claim, so that the adopter knows what its worker is doing when it begins other leases.
        this.#effects.add(adoptionOf(this.#state, note, this.#dispatchOf(row, session)));
        if (isCancelling) cancels.push(row);
      } else if (adopter !== undefined && this.#owner.decisions.isPending(row)) {
        // A LeaseBegun with the note of an earlier session is being written.
        this.#ends.handBack(row);
      } else if (isCancelling || this.#state.journals.of(row)?.stored !== undefined) {
        // A second execution with the same token would number its steps like the first.
        this.#ends.handBack(row);
      } else if (this.#owner.lateStarts.applies(row) && !runs.hasFlag(row, Flag.UNBEGUN)) {
        // The worker would start this lease without asking again, however late.
        this.#ends.handBack(row);
      } else if (this.#owner.recalls.isControlled(row)) {
        this.#ends.handBack(row);
      } else if (this.#state.nextOffset - token >= restoreGapMin) {
        // The lease is from before a restore. Its attempt may have run since, and later ones too: take a new token.
        this.#ends.handBack(row);
      } else if (!this.#mayGet(row, session)) {
        this.#ends.handBack(row);
      } else {
        this.#assign(row, session);
        if (!this.#reports.has(row)) again.push(row);
      }
    }
    this.#keepIsolation(session, nowMs);
    const { sessionId } = session.info;
    session.isHoldRequested = held.length > 0;
    this.#effects.add({ kind: 'claimed', sessionId, epoch: this.#state.ownership.epoch, kept, held });
    for (const row of cancels) this.#cancel(session, row);
    for (const row of again) this.#dispatch(row, session);
    this.#sessions.makeAvailable(session, nowMs);
  }

  /** A suspect that has its worker to itself keeps it on the worker's new session. */
  #keepIsolation(session: Session, nowMs: number): void {
    const { runs } = this.#state;
    if (session.inUse === 1 && session.leases.rows(runs).some((row) => isSuspect(runs, row) && !this.#reports.has(row)))
      this.#sessions.isolate(session, nowMs);
  }

  /** Returns all leases of the session's worker in this app, including leases that its earlier sessions hold. */
  #leasesOf(session: Session): number[] {
    const { runs, workers, queues } = this.#state;
    const { appId } = session.info;
    const unclaimed = workers.at(session.worker).unclaimed.rows(runs);
    const sessions = this.#sessions
      .ofWorker(appId, session.info.workerId)
      .filter(({ worker }) => worker === session.worker);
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
    const hasWaitedForMemory = outcome === Outcome.OUTCOME_TIMED_OUT && this.#owner.lowMemory.hasRefused(row);
    if (hasWaitedForMemory && this.#isInApp(row, session) && runs.lease.get(row) === token) this.#ends.handBack(row);
    else if (this.#isInApp(row, session) && !(report.unfit === true && this.#passOn(row, session, report))) {
      const isCurrent = row !== 0 && runs.lease.get(row) === token;
      const isLeased = isCurrent && runs.isLeased(row);
      // Replay calls `released` only on an active owner. Before that, the mark could outlive the lease.
      if (isLeased && this.#owner.isActive && !detached.has(row) && !this.#reports.has(row)) {
        this.#reports.attemptEnded(row);
        const holder = this.#sessions.holderOf(row);
        if (holder !== undefined)
          this.#sessions.freeCredit(holder, this.#state.queues.of(row), true, this.#owner.monoMs);
        this.#owner.avoidance.reported(row, session, report, outcome);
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

  /** For a report that refuses arguments or a signal. Returns the report to take, which is final if no worker is left to try. */
  judgeRefusal(session: Session, report: Report): Report {
    const { runs } = this.#state;
    const row = runs.find(report.run ?? 0);
    const isLeased = row !== 0 && runs.isLeased(row) && runs.lease.get(row) === report.token;
    const isNew = isLeased && this.#owner.isActive && this.#isInApp(row, session) && !this.#reports.has(row);
    const signal = report.leftOff?.refusedSignal;
    const isLast =
      isNew && report.droppedField == null && !this.#owner.avoidance.refusals.passOn(row, session, signal?.wait ?? 0);
    if (signal == null) return isLast ? { ...report, refusesArguments: false } : report;
    return { ...report, leftOff: { ...report.leftOff, refusedSignal: { ...signal, isFinal: isLast } } };
  }

  /** If another worker can try a run for which this worker is unfit, queues a LeaseReturned and returns true. */
  #passOn(row: number, session: Session, report: Report): boolean {
    const { runs } = this.#state;
    if (row === 0 || runs.state.get(row) !== RunState.RUNNING || runs.lease.get(row) !== report.token) return false;
    if (!session.isCurrent || this.#sessions.holderOf(row) !== session || this.#reports.has(row)) return false;
    if (!this.#owner.avoidance.passOn(row, session, report, this.#owner.monoMs)) return false;
    this.#ends.handBack(row);
    return true;
  }

  /** Queues a LeaseReturned for a dispatch that the worker handed back unstarted. */
  returned(session: Session, run: number, token: number): void {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row === 0 || session.isSuperseded || session.isFenced || !runs.isLeased(row)) return;
    if (!this.#isInApp(row, session) || runs.lease.get(row) !== token || this.#reports.has(row)) return;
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
    if (this.#isInApp(this.#state.runs.find(run), session)) this.#owner.starts.request(session, run, token, note);
  }

  /** Marks runs as started. The worker identifies each run by the `number` that was sent in its dispatch. */
  started(session: Session, numbers: readonly number[]): void {
    for (const number of numbers) this.#owner.starts.started(session, session.started(number));
    if (session.stall !== undefined) this.#ends.returnUnstarted(session, session.stall);
  }

  // Leases and sessions.

  /** Moves the lease to this session. The move never shortens the lease. */
  #assign(row: number, session: Session): void {
    const { runs, workers } = this.#state;
    // From now on the worker could start the run, so its lease must not be returned.
    this.#ends.keep(row);
    const previous = this.#sessions.holderOf(row);
    if (previous === session) return;
    if (previous === undefined) {
      workers.at(runs.worker.get(row)).unclaimed.remove(runs, row);
    } else {
      session.renewedMs = Math.max(session.renewedMs, previous.renewedMs);
      this.#sessions.removeLease(previous, row);
      if (!this.#reports.has(row)) previous.freeCredit(this.#state.queues.of(row));
      this.#sessions.removeIfUnused(previous);
    }
    this.#sessions.addLease(session, row);
    if (!this.#reports.has(row)) session.useCredit(this.#state.queues.of(row));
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
    this.#effects.add(this.#dispatchOf(row, session));
  }

  #dispatchOf(row: number, session: Session): DispatchEffect {
    const effect = dispatchOf(this.#state, row, session, this.#owner.lateStarts.startByMs(row));
    this.#owner.starts.started(session, session.dispatched(row));
    return effect;
  }
}
