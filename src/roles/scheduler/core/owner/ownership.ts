/**
 * Everything that only the owner of a shard knows: timers, sessions, and decisions that aren't read back. It lasts for one
 * epoch, and is then discarded whole. So no part needs a way to be reset.
 *
 * ```
 * new ──its Acquire is read back: activate──▶ active ──end──▶ discarded
 * ```
 *
 * A process that only follows the shard has a new one, in which queries find nothing.
 *
 * The ownership borrows three things from the state, and `end` gives them back: leases for its sessions, runs from
 * their queues, and shares of budgets. Replay reaches it only through observer.ts.
 *
 * A new owner is never laxer than the old one. This list says what it does for each part. Add each new part to it.
 *
 * - `decisions`, `reports`: needs none: late decisions are void, and workers report again.
 * - `sessions`, `leases`: rebuilds them from the workers' claims, with a suspect's isolation.
 * - `leaseEnds`, `heartbeats`: assumes that each lease was just renewed; workers enforce timeouts themselves.
 * - `starts`: rebuilds guarded starts, and assumes that other leases may have started.
 * - `recalls`: takes back the unstarted leases that have a control, a budget or a rate.
 * - `deadLetterWaits`: rebuilds them from the wind-downs, and looks at once.
 * - `appLimits`, `gateTimers`, `lateStarts`, `lateEnds`: rebuilds them from the leases and deadlines in the log.
 * - `grants`, `payments`, `startNotes`: rebuilds what is held, and assumes the latest start: holding.ts.
 * - `runTimers`, `waitTimers`, `throttleTimers`, `undoLimits`: rebuilds them; a wait can get longer.
 * - `jobs`, `splitter`: rebuilds fires and parts; a ready run without its job's turn requests it again.
 * - `router`, `avoidance`: assumes for 3 s that more workers connect, and that a retry's last worker fails.
 * - `mismatches`, `widerWorkers`: scans for their runs, and tries all workers again.
 * - `declarations`: assumes that each declaration's workers have just left, and compares their jobs.
 * - `preparations`: scans for the runs that lack fixed settings, and asks workers again.
 * - `lowMemory`: counts again, and holds runs again as they store steps.
 * - `timers`, `dispatcher`, `budgetTurns`, `keyPlaces`: needs none: clocks and turns start again.
 */

import type { OwnReason } from '../../../../base/reason-sentences.js';
import type { Sliced } from '../../../../base/sliced.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { BatchClass } from '../../../../storage/batch/header.js';
import type { NewRecord, StoredRecord } from '../../../../storage/batch/record.js';
import { timerStepsMax } from '../../../../timer/timing-wheel.js';
import type { Replayer } from '../replay/replayer.js';
import type { RunWaiting } from '../replay/waiting/run-waiting.js';
import type { Allowance } from '../tables/apps/control.js';
import type { ReadyQueue } from '../tables/apps/ready-queue.js';
import type { Observer } from '../tables/observer/observer.js';
import { cutOffMs } from '../tables/runs/lease-times.js';
import type { ShardState } from '../tables/shard-state.js';
import { Avoidance } from './avoidance/avoidance.js';
import { Mismatches } from './avoidance/mismatches.js';
import { WiderWorkers } from './avoidance/wider-workers.js';
import { BudgetTurns } from './budgets/budget-turns.js';
import { Grants } from './budgets/grants.js';
import { KeyPlaces } from './budgets/key-places.js';
import { type ForeignLeases, PaymentDesk } from './budgets/payment-desk.js';
import { StartNotes } from './budgets/start-notes.js';
import { Decisions } from './decisions/decisions.js';
import type { EffectQueue } from './decisions/effects.js';
import { noteTrouble } from './decisions/notices.js';
import type { Shortage } from './decisions/shortage.js';
import { Dispatcher } from './dispatch/dispatcher.js';
import { LeaseEnds } from './dispatch/lease-ends.js';
import { Leases } from './dispatch/leases.js';
import { holds, isClosed, waitReason } from './holds/holds.js';
import { BatchDecider } from './jobs/batch-decider.js';
import { JobDecider, type JobServices } from './jobs/job-decider.js';
import { AppLimits } from './leases/app-limits.js';
import { LateStarts } from './leases/late-starts.js';
import { LowMemory } from './leases/low-memory.js';
import { PendingReports } from './leases/pending-reports.js';
import { Recalls } from './leases/recalls.js';
import { Starts } from './leases/starts.js';
import { type PickerSource, Router } from './routing/router.js';
import { DeadLetterWaits, type ForeignWork } from './runs/dead-letter-waits.js';
import { LateEnds } from './runs/late-ends.js';
import { RunTimers } from './runs/run-timers.js';
import { Splitter } from './runs/splitter.js';
import { ThrottleTimers } from './runs/throttle-timers.js';
import { UndoLimits } from './runs/undo-limits.js';
import { WaitTimers } from './runs/wait-timers.js';
import { SessionTable } from './sessions/session-table.js';
import { WorkerHeartbeats } from './sessions/worker-heartbeats.js';
import type { Owner } from './shared/owner.js';
import { Declarations } from './tasks/declarations.js';
import { Preparations } from './tasks/preparations.js';
import type { HomeTasks } from './tasks/task-copies.js';
import type { NamedTimers } from './timers/timer-sets.js';
import { Timers } from './timers/timers.js';

/** The time that workers need to reconnect after a takeover or an outage. */
const reconnectMs = 3_000;

/** What outlasts an ownership. */
export interface OwnerServices extends JobServices {
  readonly effects: EffectQueue;
  readonly pickers: PickerSource;
  readonly allowance: Allowance;
  readonly foreignLeases: ForeignLeases;
  readonly foreignWork: ForeignWork;
  readonly homeTasks: HomeTasks;
}

export class Ownership implements Owner, Observer {
  isActive = false;
  monoMs: number;
  activeSinceMs = 0;
  readonly effects: EffectQueue;
  readonly timers: Timers;
  readonly decisions: Decisions;
  readonly sessions: SessionTable;
  readonly declarations: Declarations;
  readonly jobBatches: BatchDecider;
  readonly preparations: Preparations;
  readonly reports: PendingReports;
  readonly heartbeats: WorkerHeartbeats;
  readonly lateStarts: LateStarts;
  readonly starts: Starts;
  readonly recalls: Recalls;
  readonly router: Router;
  readonly mismatches: Mismatches;
  readonly widerWorkers: WiderWorkers;
  readonly avoidance: Avoidance;
  readonly appLimits: AppLimits;
  readonly lowMemory: LowMemory;
  readonly grants: Grants;
  readonly keyPlaces: KeyPlaces;
  readonly budgetTurns: BudgetTurns;
  readonly payments: PaymentDesk;
  readonly startNotes: StartNotes;
  readonly leaseEnds: LeaseEnds;
  readonly leases: Leases;
  readonly dispatcher: Dispatcher;
  readonly jobs: JobDecider;
  readonly runTimers: RunTimers;
  readonly waitTimers: WaitTimers;
  readonly gateTimers: NamedTimers<string, string>;
  readonly throttleTimers: ThrottleTimers;
  readonly undoLimits: UndoLimits;
  readonly lateEnds: LateEnds;
  readonly deadLetterWaits: DeadLetterWaits;
  readonly #splitter: Splitter;
  readonly #state: ShardState;
  readonly #waiting: RunWaiting;
  #logReadMs: number;

  /** Each part may use those above it in its constructor. */
  constructor(state: ShardState, services: OwnerServices, monoMs: number) {
    const effects = (this.effects = services.effects);
    const timers = (this.timers = new Timers(state));
    const decisions = (this.decisions = new Decisions(state));
    const sessions = (this.sessions = new SessionTable(state, (session) => this.leaseEnds.forgetSession(session)));
    this.#state = state;
    this.#waiting = services.waiting;
    this.monoMs = this.#logReadMs = monoMs;
    this.jobBatches = new BatchDecider(state, this, services);
    this.declarations = new Declarations(state, this, services.homeTasks, this.jobBatches);
    this.preparations = new Preparations(state, this, services.waiting);
    this.reports = new PendingReports(state, sessions, effects);
    this.heartbeats = new WorkerHeartbeats(state, sessions);
    this.lateStarts = new LateStarts(state, timers, decisions, this.reports);
    this.starts = new Starts(state, sessions, decisions, this.lateStarts, effects);
    this.recalls = new Recalls(state, this, services.allowance);
    this.router = new Router(state, sessions, services.pickers);
    this.mismatches = new Mismatches(state, this);
    this.widerWorkers = new WiderWorkers(state, this);
    this.avoidance = new Avoidance(state, this);
    this.appLimits = new AppLimits(state.logClock, sessions, services.allowance);
    this.lowMemory = new LowMemory(state, decisions);
    this.grants = new Grants(state);
    this.keyPlaces = new KeyPlaces(state, timers, decisions);
    this.budgetTurns = new BudgetTurns(state, this);
    this.payments = new PaymentDesk(state, this, effects, services.foreignLeases);
    this.startNotes = new StartNotes(state, this);
    this.leaseEnds = new LeaseEnds(state, this);
    this.leases = new Leases(state, this, this.leaseEnds);
    this.dispatcher = new Dispatcher(state, this);
    this.jobs = new JobDecider(state, this, services);
    this.#splitter = new Splitter(state, this);
    this.runTimers = new RunTimers(state, timers);
    this.waitTimers = new WaitTimers(state, timers, decisions);
    this.gateTimers = timers.named();
    this.throttleTimers = new ThrottleTimers(state, timers, decisions);
    this.undoLimits = new UndoLimits(state, timers, decisions);
    this.lateEnds = new LateEnds(state, timers, decisions);
    this.deadLetterWaits = new DeadLetterWaits(state, timers, decisions, services.foreignWork);
  }

  /** Sets the timers for what the log has begun. The shard must neither replay nor decide meanwhile. */
  *activate(): Sliced {
    const { leaseEnds, jobs, runTimers, undoLimits, lateStarts, throttleTimers, waitTimers } = this;
    this.#state.observer = this;
    this.#resume(this.monoMs);
    yield* this.#state.gates.admitAll();
    for (const part of [leaseEnds, jobs, runTimers, undoLimits, lateStarts, throttleTimers, waitTimers])
      yield* part.activate();
    for (const part of [this.lateEnds, this.deadLetterWaits, this.mismatches, this.widerWorkers])
      yield* part.activate();
    this.declarations.activate();
    this.preparations.activate();
    this.isActive = true;
  }

  /** Ends all sessions, and gives back what was borrowed from the state: leases, queued runs, and shares of budgets. */
  end(): void {
    this.#state.observer = undefined;
    for (const { info, isClosed } of this.sessions.all()) {
      if (!isClosed) this.effects.add({ kind: 'notOwner', sessionId: info.sessionId });
    }
    this.sessions.giveBack();
    this.decisions.each((run) => this.decisions.settled(run));
    for (const hold of holds) hold.giveBack?.(this);
  }

  // Time.

  get isCutOff(): boolean {
    return this.monoMs - this.#logReadMs > cutOffMs;
  }

  /** Call this when records were read, or when the end of the log was checked. */
  logRead(monoMs: number): void {
    if (monoMs - this.#logReadMs > cutOffMs) this.#resume(monoMs);
    this.#logReadMs = this.monoMs = monoMs;
  }

  #resume(monoMs: number): void {
    this.activeSinceMs = monoMs;
    this.router.settleAt(monoMs + reconnectMs);
  }

  /** A test server has skipped this much time. Neither the log nor a worker has been silent for it. */
  skipped(ms: number): void {
    this.#logReadMs += ms;
    this.monoMs += ms;
    for (const session of this.sessions.all()) {
      session.lastPongMs += ms;
      session.renewedMs += ms;
    }
  }

  // Decisions.

  /** One *round of decisions*. It handles a bounded number of timers and runs. If it leaves work, `nextWakeMs` is 0. */
  decide(wallMs: number, monoMs: number, shortage: Shortage | undefined): NewRecord[] {
    this.monoMs = monoMs;
    if (!this.isActive) return [];
    const records = this.decisions.begin();
    this.timers.observe(wallMs, monoMs);
    this.declarations.decide();
    this.leases.answerHeldClaims();
    this.runTimers.fire((row) => this.#waiting.due(row));
    this.#wakeGates();
    this.lateStarts.decide();
    this.lateEnds.decide();
    this.leaseEnds.decide();
    this.starts.decide();
    this.#refuseInvalidRuns();
    this.waitTimers.decide();
    this.mismatches.decide();
    this.widerWorkers.decide();
    this.undoLimits.decide();
    this.deadLetterWaits.decide();
    this.throttleTimers.decide();
    this.jobBatches.decide(shortage?.memory);
    this.jobs.decide(wallMs, monoMs, shortage);
    this.preparations.decide(shortage);
    this.#splitter.decide(monoMs, shortage);
    this.dispatcher.decide(shortage);
    return records;
  }

  nextWakeMs(wallMs: number, monoMs: number): number | undefined {
    if (!this.isActive) return undefined;
    return this.decisions.hasMore ? 0 : this.timers.nextWakeMs(wallMs, monoMs);
  }

  isClosed(queue: ReadyQueue): boolean {
    return isClosed(this.#state, this, queue);
  }

  waitReason(row: number): OwnReason | undefined {
    return waitReason(this.#state, this, row);
  }

  #wakeGates(): void {
    for (let steps = 0, name: string | undefined; steps < timerStepsMax && (name = this.gateTimers.takeDue());) {
      steps += 1 + this.#state.gates.wake(name);
    }
  }

  #refuseInvalidRuns(): void {
    const { runs, bad, ownership } = this.#state;
    for (const [run, { code, message }] of bad) {
      if (this.decisions.room === 0) return;
      const row = runs.find(run);
      if (this.decisions.isPending(row)) continue;
      const refusal = { epoch: ownership.epoch, run, code, message };
      this.decisions.addOnRun(row, taskd.RecordType.RUN_REFUSED, taskd.RunRefused.encode(refusal).finish());
    }
  }

  // Replay.

  /** Call this after `replayer` has applied a record. */
  replayed(record: StoredRecord, writer: BatchClass, tookEffect: boolean, replayer: Replayer): void {
    const { decidedJob, isPayment } = replayer.target;
    if (isPayment) this.payments.settled(tookEffect);
    if (decidedJob !== undefined) this.decisions.jobSettled(decidedJob);
    this.leases.replayed(record, writer, tookEffect, replayer);
    if (tookEffect) noteTrouble(record, this.#state, replayer, this.effects);
  }

  workerPausesChanged(appId: number): void {
    for (const session of this.sessions.followPauses(appId, this.monoMs)) this.recalls.workerPaused(session);
    this.widerWorkers.workersChanged();
  }

  ended(row: number): void {
    this.avoidance.ended(row);
    this.keyPlaces.forget(row);
    this.undoLimits.ended(row);
  }

  warned(row: number, text: string): void {
    const { runs } = this.#state;
    if (!runs.isErased(row))
      this.effects.add({ kind: 'warning', run: runs.id.get(row), attempt: runs.attempts.get(row) + 1, text });
  }
}
