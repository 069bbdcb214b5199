import { eachOf, type Sliced } from '../../../../../base/sliced.js';
import { adoptedGraceMs } from '../../../../../model/adoption.js';
import { compensationMsMax } from '../../../../../model/steps.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { RowSet } from '../../containers/columns.js';
import { isLate } from '../../derived/run-stop.js';
import { stopOf } from '../../derived/stored-stop.js';
import { HotWriter } from '../../formats/hot-records.js';
import { remainingMs } from '../../tables/log/log-clock.js';
import {
  blockedGraceMs,
  killGraceMs,
  leaseMs,
  orphanedMs,
  overdueGraceMs,
  timeoutGraceMs,
} from '../../tables/runs/lease-times.js';
import type { RunList } from '../../tables/runs/run-list.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Session } from '../sessions/session.js';
import { Stall, type StallReport } from '../sessions/stall.js';
import type { Owner } from '../shared/owner.js';
import type { IndexedTimers } from '../timers/timer-sets.js';
import { Follows } from '../timers/timers.js';

const { Outcome, RecordType, RunState } = taskd;

/** Delay before rechecking a lease that waits for a pending decision or report, or for an unreachable log. */
const checkAgainMs = 250;

type State = Tables<
  'runs' | 'queues' | 'specs' | 'workers' | 'detached' | 'notes' | 'journals' | 'logClock' | 'ageMs' | 'stopFacts'
>;

/** Ends the leases that no worker's report ends: those that expire, time out, or are handed back unstarted. */
export class LeaseEnds {
  readonly #state: State;
  readonly #owner: Owner;
  readonly #writer = new HotWriter();
  /** When to look for expired leases, by the session's index. Index 0 stands for the unclaimed leases. */
  readonly #expiries: IndexedTimers;
  /** By row. `#attemptTimer` says what happens when one fires. */
  readonly #attempts: IndexedTimers;
  /** The rows of the detached leases that need a timer. */
  readonly #unplanned = new Set<number>();
  readonly #hung = new RowSet();
  /** Leases whose attempts never started, and which need a LeaseReturned: run id → its fields. */
  readonly #toReturn = new Map<number, { readonly token: number; readonly libraryRules: number | undefined }>();
  /** The rows of the cancelled runs whose timers were prolonged for the function of a step. */
  readonly #awaitingStep = new Set<number>();

  /** The rows of the overdue runs whose workers were told to wait for no step any longer. */
  readonly #hurried = new RowSet();

  constructor(state: State, owner: Owner) {
    this.#state = state;
    this.#owner = owner;
    this.#expiries = owner.timers.indexed(Follows.MONO);
    this.#attempts = owner.timers.indexed(Follows.MONO);
  }

  activate(): Sliced {
    const { runs, detached } = this.#state;
    this.#expiries.set(0, this.#owner.monoMs + leaseMs);
    return eachOf(detached.all.rows(runs), (row) => this.watchDetached(row));
  }

  decide(): void {
    if (this.#unplanned.size > 0) this.#planDetached();
    this.#expiries.fire((index) => this.#expire(index), Number.POSITIVE_INFINITY);
    this.#attempts.fire((row) => this.#attemptTimer(row), Number.POSITIVE_INFINITY);
    this.#returnLeases();
  }

  /** See `TimeSkips.keepLeases`. */
  stopExpiring(): void {
    this.#expiries.isPaused = true;
  }

  /** True if the worker didn't stop the attempt in time. If it reconnects, it may not reclaim this lease. */
  isHung(row: number): boolean {
    return this.#hung.has(row);
  }

  /** True if the run's deadline has stopped its attempt, whose steps may still end. */
  isGraced(row: number): boolean {
    return this.#isOverdue(row) && !this.#hurried.has(row);
  }

  #isOverdue(row: number): boolean {
    return this.#state.runs.isFirstCancel(row) && isLate(stopOf(this.#state, row));
  }

  #hurry(row: number): void {
    const { sessions, effects } = this.#owner;
    const session = sessions.holderOf(row);
    this.#hurried.add(row);
    this.setTimer(row, killGraceMs);
    if (!session?.isCurrent || !session.info.takesSteps) return;
    const token = this.#state.runs.lease.get(row);
    effects.add({ kind: 'cancel', sessionId: session.info.sessionId, token, isFinal: true });
  }

  // Timers.

  /** Call this when a lease has moved to `session`. Sets the timers of both, unless they are set already. */
  watch(row: number, session: Session): void {
    const { runs } = this.#state;
    if (!this.#expiries.has(session.index)) {
      const dueMs = Math.max(this.#owner.activeSinceMs, session.renewedMs, this.#owner.monoMs) + leaseMs;
      this.#expiries.set(session.index, dueMs);
    }
    const note = this.#state.notes.of(row);
    if (this.#attempts.has(row) && note === undefined) return;
    if (runs.state.get(row) === RunState.CANCELLING)
      this.setTimer(row, this.isGraced(row) ? overdueGraceMs : killGraceMs);
    else if (note === undefined) this.#setTimeoutTimer(row, timeoutGraceMs + this.#collectMs(row, session));
    else {
      // The attempt may have ended in time, with its report held up for want of an adopter.
      const { timeoutMs } = this.#state.specs.at(runs.spec.get(row));
      const leftMs = timeoutMs + timeoutGraceMs - this.#state.ageMs(note.begunMs);
      if (timeoutMs !== 0) this.setTimer(row, Math.max(leftMs, adoptedGraceMs));
    }
  }

  /** How long the lease may wait for its batch, before its attempt and its timeout begin. */
  #collectMs(row: number, session: Session): number {
    return session.info.batches?.length ? (session.batchOf(this.#state.queues.of(row))?.settings.waitMs ?? 0) : 0;
  }

  /** Call this when a lease is detached, and when its run is cancelled. */
  watchDetached(row: number): void {
    this.#unplanned.add(row);
  }

  forgetSession(session: Session): void {
    this.#expiries.cancel(session.index);
  }

  released(row: number): void {
    this.#attempts.cancel(row);
    this.#hung.delete(row);
    this.#hurried.delete(row);
    if (this.#unplanned.size > 0) this.#unplanned.delete(row);
    if (this.#awaitingStep.size > 0) this.#awaitingStep.delete(row);
  }

  /** Call this when the run's cancel has become final. */
  stopAwaitingStep(row: number): void {
    if (this.#awaitingStep.has(row)) this.setTimer(row, killGraceMs);
  }

  /** Replaces the attempt's timer. `#attemptTimer` says what happens when it fires. */
  setTimer(row: number, delayMs: number): void {
    this.#setTimerAt(row, this.#owner.monoMs + delayMs);
  }

  #setTimerAt(row: number, dueMs: number): void {
    if (this.#awaitingStep.size > 0) this.#awaitingStep.delete(row);
    this.#attempts.set(row, dueMs);
  }

  #setTimeoutTimer(row: number, graceMs: number): void {
    const { runs, specs } = this.#state;
    const { timeoutMs } = specs.at(runs.spec.get(row));
    if (timeoutMs !== 0) this.setTimer(row, timeoutMs + graceMs);
  }

  // Timeouts and expiry.

  /**
   * Called when the timer of an attempt fires. Either the attempt has timed out, or the worker was told to stop the
   * attempt and hasn't done so in time.
   */
  #attemptTimer(row: number): void {
    const { runs } = this.#state;
    if (!runs.isLeased(row) || this.#owner.reports.has(row)) return;
    if (this.#owner.isCutOff) {
      // Postpone the timeout while the log is unreachable, because the worker's report may be held up as well.
      this.setTimer(row, leaseMs);
    } else if (this.#isOrphaned(row)) {
      // Only an adopter can stop the attempt.
      this.setTimer(row, leaseMs);
    } else if (this.#owner.decisions.isPending(row)) {
      this.setTimer(row, checkAgainMs);
    } else if (this.#state.detached.has(row)) {
      this.#endDetached(row);
    } else if (runs.state.get(row) === RunState.RUNNING) {
      this.#owner.decisions.addOnLease(row, RecordType.ATTEMPT_TIMED_OUT);
    } else if (this.isGraced(row)) {
      this.#hurry(row);
    } else if (!this.#awaitingStep.has(row) && this.#mayBeInStep(row)) {
      this.setTimer(row, compensationMsMax);
      this.#awaitingStep.add(row);
    } else if (this.#owner.starts.isAnnounced(row)) {
      // The worker didn't stop the attempt in time. It has announced the start, so there is no risk that it starts the
      // attempt after the lease has ended. End this lease now, and keep the session.
      this.#owner.sessions.holderOf(row)?.stall?.gaveUp(runs.lease.get(row), this.#owner.monoMs);
      this.#owner.decisions.addOnLease(row, RecordType.LEASE_LOST);
    } else {
      this.#hung.add(row);
      const holder = this.#owner.sessions.holderOf(row);
      // The worker didn't stop the attempt in time, and hasn't announced its start. It might still start the attempt,
      // so we must wait for the lease to expire. Pings renew all leases of a session, so fence the session: stop
      // answering its pings. The worker can reconnect and reclaim every lease except this one.
      if (holder !== undefined) holder.isFenced = true;
    }
  }

  /**
   * True if the worker of a cancelled run may be waiting for the function of a step, whose work must end before it is
   * undone. A worker that takes steps reports any other attempt within `killGraceMs`, unless its event loop is blocked.
   */
  #mayBeInStep(row: number): boolean {
    const { runs, journals } = this.#state;
    const session = this.#owner.sessions.holderOf(row);
    if (!session?.info.takesSteps || !runs.isFirstCancel(row) || this.#isOverdue(row)) return false;
    return this.#owner.starts.hasStarted(row) && (session.stall === undefined || journals.hasEntries(row));
  }

  #isOrphaned(row: number): boolean {
    const { notes } = this.#state;
    const { sessions, monoMs } = this.#owner;
    return notes.of(row) !== undefined && !sessions.isHeard(sessions.holderOf(row), monoMs);
  }

  /**
   * Sets the timeout timers of detached leases (see detached-leases.ts). After a takeover or an outage, no such lease
   * times out until a grace period has passed, because callbacks may have been held up.
   */
  #planDetached(): void {
    const { runs, specs, logClock } = this.#state;
    const { monoMs, activeSinceMs } = this.#owner;
    for (const row of this.#unplanned) {
      const { timeoutMs } = specs.at(runs.spec.get(row));
      const leftMs = remainingMs(runs.started.get(row), runs.started.get(row) + timeoutMs, logClock.nowMs);
      const timeoutAtMs = Math.max(monoMs + leftMs, activeSinceMs + Math.min(timeoutMs, timeoutGraceMs));
      this.#setTimerAt(row, runs.state.get(row) === RunState.CANCELLING ? monoMs : Math.ceil(timeoutAtMs));
    }
    this.#unplanned.clear();
  }

  /** Adds the RunReport that ends a detached attempt which was cancelled or has timed out. */
  #endDetached(row: number): void {
    const { runs, specs } = this.#state;
    if (this.#owner.decisions.room === 0) {
      this.#unplanned.add(row);
      return;
    }
    const { timeoutMs } = specs.at(runs.spec.get(row));
    const [outcome, error] = runs.isCancelledByCaller(row)
      ? [Outcome.OUTCOME_CANCELLED, 'cancelled while it waited for its callback; the HTTP service was not notified']
      : [Outcome.OUTCOME_TIMED_OUT, `no callback arrived within the run's timeout of ${timeoutMs} ms`];
    this.#owner.reports.attemptEnded(row);
    const report = { run: runs.id.get(row), token: runs.lease.get(row), outcome, error };
    this.#owner.decisions.add(RecordType.RUN_REPORT, this.#writer.workerReport(report));
  }

  /** Ends the expired leases of the session with this index. Index 0 stands for the leases that no session holds. */
  #expire(index: number): void {
    const owner = this.#owner;
    let againMs: number | undefined;
    if (index === 0) {
      for (const { unclaimed } of this.#state.workers.values()) {
        if (unclaimed.size === 0) continue;
        againMs = earlier(againMs, this.#expireList(unclaimed, owner.activeSinceMs));
      }
      if (againMs !== undefined) this.#expiries.set(0, againMs);
      return;
    }
    const session = owner.sessions.at(index);
    if (session === undefined) return;
    if (session.leases.size === 0) return;
    againMs = this.#expireList(session.leases, Math.max(owner.activeSinceMs, session.renewedMs), session);
    if (againMs !== undefined) this.#expiries.set(index, againMs);
  }

  /** Ends the leases that have expired. Returns when to check the list again, or undefined if it is empty. */
  #expireList(leases: RunList, renewedMs: number, session?: Session): number | undefined {
    const owner = this.#owner;
    const { monoMs } = owner;
    const { runs } = this.#state;
    if (monoMs < renewedMs + leaseMs) return renewedMs + leaseMs;
    if (owner.isCutOff) return monoMs + checkAgainMs;
    let againMs: number | undefined;
    for (let row = leases.head; row !== 0; row = runs.next.get(row)) {
      if (this.#owner.decisions.room === 0) return monoMs;
      const heardMs = owner.heartbeats.heardMs(runs.lease.get(row));
      if (this.#state.notes.of(row) !== undefined && monoMs < renewedMs + orphanedMs) {
        againMs = earlier(againMs, monoMs + leaseMs);
      } else if (monoMs < heardMs + leaseMs) {
        againMs = earlier(againMs, heardMs + leaseMs);
      } else if (this.#isUnsettled(row)) {
        againMs = earlier(againMs, monoMs + checkAgainMs);
      } else {
        if (session !== undefined) session.isFenced = true;
        const type = owner.starts.isNeverStarted(row, session) ? RecordType.LEASE_RETURNED : RecordType.LEASE_LOST;
        this.#owner.decisions.addOnLease(row, type);
        againMs = earlier(againMs, monoMs + checkAgainMs);
      }
    }
    return againMs;
  }

  /** True if a decision or a report on the run is on its way to the log. */
  #isUnsettled(row: number): boolean {
    return this.#owner.decisions.isPending(row) || this.#owner.reports.has(row);
  }

  // Leases whose attempts never started.

  /** Queues a LeaseReturned for the run's current lease. */
  handBack(row: number, libraryRules?: number): void {
    const { runs } = this.#state;
    this.#toReturn.set(runs.id.get(row), { token: runs.lease.get(row), libraryRules });
  }

  /** Withdraws a queued LeaseReturned. */
  keep(row: number): void {
    if (this.#toReturn.size > 0) this.#toReturn.delete(this.#state.runs.id.get(row));
  }

  #returnLeases(): void {
    const { runs } = this.#state;
    for (const [run, { token, libraryRules }] of this.#toReturn) {
      if (this.#owner.decisions.room === 0) return;
      const row = runs.find(run);
      // Leave the run in `#toReturn` until its pending decision has been read back. If that decision is a LeaseBegun,
      // it doesn't end the lease, and we must still return the lease afterwards.
      if (row !== 0 && this.#owner.decisions.isPending(row)) continue;
      this.#toReturn.delete(run);
      if (row === 0 || !runs.isLeased(row) || runs.lease.get(row) !== token) continue;
      if (this.#owner.reports.has(row)) continue;
      this.#owner.decisions.addOnLease(row, RecordType.LEASE_RETURNED, libraryRules);
    }
  }

  /** Handles a worker whose event loop is blocked: see stall.ts. Returns the id of the blocking run, if it is known. */
  stalled(session: Session, report: StallReport): number | undefined {
    const { runs } = this.#state;
    const rows = session.leases.rows(runs);
    const inline = rows.filter((row) => session.isInline(this.#state.queues.of(row))).map((row) => runs.lease.get(row));
    const stall = (session.stall = new Stall(report, inline, this.#owner.monoMs));
    this.returnUnstarted(session, stall);
    const graceMs = stall.blockers.size === 1 ? 0 : timeoutGraceMs;
    let run: number | undefined;
    for (const row of rows) {
      const mayBlock = stall.blockers.has(runs.lease.get(row));
      if (runs.lease.get(row) === report.blocking) run = runs.id.get(row);
      if (runs.state.get(row) === RunState.RUNNING) this.#setTimeoutTimer(row, mayBlock ? graceMs : blockedGraceMs);
      else if (mayBlock && !runs.isCancelledByCaller(row)) this.setTimer(row, 0);
    }
    return run;
  }

  /** Takes back a blocked worker's unstarted leases. Does nothing while a start announcement is still in transit. */
  returnUnstarted(session: Session, { starts, unstarted, blockers }: Stall): void {
    const { runs } = this.#state;
    if (session.startsTotal < starts) return;
    for (let row = session.leases.head; row !== 0; row = runs.next.get(row)) {
      const token = runs.lease.get(row);
      const hasStarted = this.#owner.starts.hasStarted(row) && !unstarted.has(token);
      if (hasStarted || this.#isUnsettled(row)) continue;
      if (this.#toReturn.get(runs.id.get(row))?.token === token) continue;
      this.handBack(row);
      blockers.delete(token);
      session.leaseReturned(this.#state.queues.of(row));
    }
  }
}

const earlier = (a: number | undefined, b: number | undefined): number | undefined =>
  a === undefined ? b : b === undefined ? a : Math.min(a, b);
