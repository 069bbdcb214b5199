/**
 * Makes a *control* hold at the workers. A control is a pause, or stricter limits of an app, a job, a task or a budget. It
 * *outdates* the leases that were granted without it.
 *
 * Only the worker knows which of its runs have started, so the owner *recalls* its session: it pushes `not_owner`.
 * The worker then stops starting runs, opens a new session, and claims the attempts that are running. So a
 * recall and a takeover lead to the same claim:
 * - The owner returns the controlled leases that the claim omits, which counts no attempt.
 * - Its answer names the running attempts that must *hold* their steps: they suspend instead of beginning another one.
 *   The worker confirms that in a ping.
 *
 * The pause of a worker outdates only that worker's leases, and makes no attempt hold its steps.
 *
 * The owner leaves it to the worker to close the session. If the worker's event loop is blocked, its watchdog can then
 * still report that on the session: see stall.ts.
 *
 * Throttles are frequent, and no client waits for them to hold. So the owner only names the leases that one covers, and
 * the worker keeps its session.
 */

import { coversWorker } from '../../../../../base/worker-name.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Allowance, Control } from '../../tables/apps/control.js';
import type { Throttle } from '../../tables/apps/throttle.js';
import type { RunList } from '../../tables/runs/run-list.js';
import type { Tables } from '../../tables/shard-state.js';
import { appliedLimitsOf, declaredPolicy, isLimiting } from '../../tables/tasks/applied-limits.js';
import type { Decisions } from '../decisions/decisions.js';
import type { EffectQueue } from '../decisions/effects.js';
import type { Session } from '../sessions/session.js';
import type { SessionTable } from '../sessions/session-table.js';
import type { PendingReports } from './pending-reports.js';
import type { Starts } from './starts.js';

/** The ids of the workers at which a control doesn't hold yet. See `CheckPauseResponse`. */
export interface Unconfirmed {
  readonly mayStart: string[];
  readonly mayStep: string[];
}

interface OwnerParts {
  readonly sessions: SessionTable;
  readonly starts: Starts;
  readonly decisions: Decisions;
  readonly reports: PendingReports;
  readonly effects: EffectQueue;
}

type State = Tables<
  'runs' | 'specs' | 'tasks' | 'relations' | 'queues' | 'jobs' | 'workers' | 'notes' | 'budgets' | 'throttles' | 'rules'
>;

export class Recalls {
  readonly #state: State;
  readonly #sessions: SessionTable;
  readonly #starts: Starts;
  readonly #decisions: Decisions;
  readonly #reports: PendingReports;
  readonly #effects: EffectQueue;
  readonly #allowance: Allowance;
  /** The runs on which a decision was on its way to the log when a control of theirs was replayed. */
  readonly #overtaken = new Set<number>();

  constructor(state: State, { sessions, starts, decisions, reports, effects }: OwnerParts, allowance: Allowance) {
    this.#reports = reports;
    this.#allowance = allowance;
    this.#state = state;
    this.#sessions = sessions;
    this.#starts = starts;
    this.#decisions = decisions;
    this.#effects = effects;
  }

  /** Recalls each session with a lease that a new control has outdated. */
  recall(control: Control): void {
    this.#decisions.each((run) => {
      const row = this.#state.runs.find(run);
      if (row !== 0 && this.#since(control, row) > 0) this.#overtaken.add(run);
    });
    for (const session of this.#sessions.all()) this.#recallIfOutdated(control, session);
  }

  /** A lease that is on its way to the log is returned when it is read back: see `Leases`. */
  workerPaused(session: Session): void {
    const { appId, workerId } = session.info;
    this.#recallIfOutdated({ appId, workerId }, session);
  }

  #recallIfOutdated(control: Control, session: Session): void {
    if (session.isRecalled || this.#outdated(control, session.leases).length === 0) return;
    session.isRecalled = true;
    this.#effects.add({ kind: 'recall', sessionId: session.info.sessionId });
  }

  /** Takes back the unstarted leases that a new throttle covers, and makes the others hold their steps. */
  throttled(throttle: Throttle): void {
    const { runs, throttles } = this.#state;
    for (const session of this.#sessions.all()) {
      const { appId, sessionId } = session.info;
      if (appId !== throttle.appId) continue;
      for (let row = session.leases.head; row !== 0 && !session.isRecalled; row = runs.next.get(row)) {
        if (this.#reports.has(row) || !throttles.covers(throttle, row)) continue;
        this.#effects.add({ kind: 'hold', sessionId, token: runs.lease.get(row) });
      }
    }
  }

  /** Call this when a decision on the run was read back. Returns true if a control has overtaken it. */
  settled(run: number): boolean {
    return this.#overtaken.size > 0 && this.#overtaken.delete(run);
  }

  /**
   * True if an unstarted lease must be returned instead of being sent again. Its token doesn't decide that: an earlier
   * owner may have granted the lease before it had read the control. And a rate counts only new leases.
   */
  isControlled(row: number): boolean {
    const { runs, queues, jobs, tasks } = this.#state;
    const { app, processor, isPaused } = queues.of(row);
    if (isLimiting(declaredPolicy(tasks.find(app.id, processor)))) return true;
    if (this.#state.budgets.usesOf(row).length > 0 || this.#state.budgets.stakeOf(row).length > 0) return true;
    if (this.#state.throttles.holds(row) || appliedLimitsOf(this.#state, row).rate != null) return true;
    return isPaused || app.limitedAt > 0 || (runs.job.get(row) !== 0 && jobs.at(runs.job.get(row)).limitedAt > 0);
  }

  /** True if a running attempt must hold its steps. Rates and the limits of jobs don't delay a suspended run. */
  mustHold(row: number): boolean {
    const { app, isPaused } = this.#state.queues.of(row);
    if (isPaused || this.#state.throttles.holds(row)) return true;
    if (this.#state.runs.lease.get(row) >= app.limitedAt || app.limits!.concurrency === 0) return false;
    const leases = app.counts[taskd.RunState.RUNNING]! + app.counts[taskd.RunState.CANCELLING]!;
    // If other shards have runs of the app too, this one can't be sure that all of them fit into the limit.
    return leases > app.limits!.concurrency || Number.isFinite(this.#allowance(app.id));
  }

  unconfirmed(control: Control): Unconfirmed {
    const mayStart = new Set<string>();
    const mayStep = new Set<string>();
    for (const { workerId, unclaimed } of this.#state.workers.values()) {
      if (this.#outdated(control, unclaimed).length > 0) mayStart.add(workerId);
    }
    for (const session of this.#sessions.all()) {
      if (session.info.appId !== control.appId) continue;
      for (const row of this.#outdated(control, session.leases)) {
        if (isUnanswered(session) || this.#starts.isWaiting(row)) mayStart.add(session.info.workerId);
        else if (!control.workerId && this.#mayStep(session, row)) mayStep.add(session.info.workerId);
      }
    }
    return { mayStart: [...mayStart], mayStep: [...mayStep] };
  }

  #mayStep({ info, isRecalled, isHoldRequested }: Session, row: number): boolean {
    return info.takesSteps === true && (isRecalled || isHoldRequested) && this.mustHold(row);
  }

  #outdated(control: Control, leases: RunList): number[] {
    const { runs, notes } = this.#state;
    return leases
      .rows(runs)
      .filter((row) => runs.lease.get(row) < this.#since(control, row))
      .filter((row) => !this.#reports.has(row) && notes.of(row) === undefined);
  }

  /** The control outdates the run's leases below this offset. 0 if it doesn't apply to the run. */
  #since({ appId, workerId, limits, job: name, task, budget }: Control, row: number): number {
    const { runs, queues, jobs, workers } = this.#state;
    const { app, processor, isPaused } = queues.of(row);
    if (app.id !== appId) return 0;
    if (workerId) {
      const holder = workers.at(runs.worker.get(row)).workerId;
      return coversWorker(workerId, holder) && queues.of(row).bars(holder) ? Number.POSITIVE_INFINITY : 0;
    }
    // No client waits for this control, so it is asked for only while its record is replayed.
    if (task) return processor === task ? Number.POSITIVE_INFINITY : 0;
    if (!limits) return isPaused ? Number.POSITIVE_INFINITY : 0;
    if (budget)
      return this.#state.budgets.stakeOf(row).find((each) => each.budget.name === budget)?.budget.limitedAt ?? 0;
    if (!name) return app.limitedAt;
    const job = runs.job.get(row) === 0 ? undefined : jobs.at(runs.job.get(row));
    return job?.name === name ? job.limitedAt : 0;
  }
}

/** True until the worker has acted on the recall, by closing the session or reporting a stall. */
function isUnanswered({ isRecalled, isClosed, stall }: Session): boolean {
  return isRecalled && stall === undefined && !isClosed;
}
