import { replayRulesBegun, replayRulesTasks } from '../../../model/replay-rules.js';
import { MemoryLevel } from '../../../model/state-growth.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import { timerStepsMax } from '../../../timer/timing-wheel.js';
import type { Decisions } from './decisions.js';
import type { Allowance } from './dispatch/control.js';
import { JobSpread } from './dispatch/external-ids.js';
import type { App, ReadyQueue } from './dispatch/ready-queue.js';
import type { Session } from './dispatch/session.js';
import { HotWriter } from './hot-records.js';
import type { JobDecider } from './jobs/job-decider.js';
import type { Owner } from './owner.js';
import { Flag, Mark } from './runs/run-table.js';
import type { RunWaiting } from './runs/run-waiting.js';
import { Splitter } from './runs/splitter.js';
import type { ShardState } from './shard-state.js';
import type { Shortage } from './shortage.js';

const { RecordType, RunState } = taskd;

/**
 * Makes the owner's decisions, in a fixed order, and returns them as records for the log. It refuses invalid runs and
 * grants leases itself, and delegates the other decisions. One call handles a bounded number of timers and runs. If it
 * leaves work, `nextWakeMs` is 0.
 */
export class Decider {
  readonly #state: ShardState;
  readonly #owner: Owner;
  readonly #decisions: Decisions;
  readonly #waiting: RunWaiting;
  readonly #jobs: JobDecider;
  readonly #splitter: Splitter;
  readonly #spread: JobSpread;
  readonly #allowance: Allowance;
  readonly #writer: HotWriter = new HotWriter();
  /** The earliest time at which a rate-limited app may get another lease. Monotonic clock. */
  #rateDueMs: number = Number.POSITIVE_INFINITY;
  #monoMs = 0;
  #nextApp = 0;
  /** How many more leases the disk has room for. */
  #leasesLeft = 0;

  constructor(state: ShardState, owner: Owner, waiting: RunWaiting, jobs: JobDecider, allowance: Allowance) {
    this.#state = state;
    this.#owner = owner;
    this.#decisions = owner.decisions;
    this.#waiting = waiting;
    this.#jobs = jobs;
    this.#splitter = new Splitter(state, owner);
    this.#spread = new JobSpread(state, owner.router);
    this.#allowance = allowance;
  }

  decide(wallMs: number, monoMs: number, shortage: Shortage | undefined): NewRecord[] {
    if (!this.#owner.isActive) return [];
    const records = this.#decisions.begin();
    this.#monoMs = this.#state.logClock.monoMs = monoMs;
    const { elapsedMs } = this.#state.logClock;
    this.#advanceWheel(wallMs);
    this.#state.waits.advance(elapsedMs, (row) => this.#waiting.due(row));
    this.#state.gates.advance(elapsedMs);
    this.#expireRuns(wallMs, elapsedMs);
    this.#owner.decideOnLeases();
    this.#refuse();
    this.#closeWaits(wallMs, elapsedMs);
    this.#expireCompensations(monoMs);
    this.#endThrottles(elapsedMs);
    this.#jobs.decide(wallMs, monoMs, shortage);
    this.#splitter.decide(monoMs, shortage);
    this.#leasesLeft = shortage?.leases ?? Number.POSITIVE_INFINITY;
    this.#owner.heldRuns.review(shortage?.memory?.level ?? MemoryLevel.ENOUGH, monoMs);
    this.#owner.avoidance.health.review(monoMs);
    this.#state.budgets.noteStarts((row) => this.#holdsRates(row));
    this.#owner.budgetTurns.review();
    this.#owner.payments.decide();
    this.#lease();
    this.#owner.awaitedBatches.review();
    return records;
  }

  nextWakeMs(wallMs: number, monoMs: number): number | undefined {
    if (!this.#owner.isActive) return undefined;
    if (this.#decisions.hasMore) return 0;
    const elapsedMs = this.#state.logClock.elapsedAt(monoMs);
    const wait = Math.min(
      (this.#state.wheel.nextDueMs() ?? Number.POSITIVE_INFINITY) - wallMs,
      (this.#owner.nextDueMs() ?? Number.POSITIVE_INFINITY) - monoMs,
      this.#state.waitTimers.nextWakeMs(wallMs, elapsedMs),
      this.#state.compensations.limits.nextDueMs - monoMs,
      this.#state.windDowns.limits.nextDueMs - monoMs,
      this.#state.throttles.nextDueMs - elapsedMs,
      this.#state.deadlines.nextWakeMs(wallMs, elapsedMs),
      this.#owner.budgetTurns.dueMs - elapsedMs,
      this.#owner.payments.waitMs,
      (this.#state.waits.nextDueMs() ?? Number.POSITIVE_INFINITY) - elapsedMs,
      Math.min(this.#state.gates.nextDueMs() ?? Number.POSITIVE_INFINITY, this.#rateDueMs) - elapsedMs,
    );
    return wait === Number.POSITIVE_INFINITY ? undefined : Math.max(0, wait);
  }

  /** Call this when this process no longer owns the shard. */
  drop(): void {
    this.#jobs.drop();
    this.#splitter.drop();
  }

  /**
   * True if the lease's rates still count as starting. Those of a batch that waits to pay don't, because the batch could
   * wait for ever for the room that they take.
   */
  #holdsRates(row: number): boolean {
    const { runs, queues } = this.#state;
    const { starts, sessions } = this.#owner;
    return starts.isWaiting(row) && !sessions.at(runs.holder.get(row))?.batchOf(queues.of(row))?.isWaiting;
  }

  /** Jobs get as many steps as a batch has room for their fires. */
  #advanceWheel(wallMs: number): void {
    const { wheel } = this.#state;
    let jobs = 0;
    const fire = (payload: number): void => {
      if ((payload & 1) === 0) this.#waiting.due(payload / 2);
      else {
        jobs++;
        this.#jobs.due((payload - 1) / 2);
      }
    };
    for (let steps = 0; steps <= 2 * jobs && jobs < this.#decisions.fireRoom; steps += timerStepsMax) {
      wheel.advance(wallMs, fire, timerStepsMax);
    }
  }

  /** Writes a StepDue for each wait whose time has come. */
  #closeWaits(wallMs: number, elapsedMs: number): void {
    const { waitTimers, ownership } = this.#state;
    waitTimers.advance(wallMs, elapsedMs);
    while (waitTimers.hasDue && this.#decisions.room > 0) {
      const message = { epoch: ownership.epoch, ...waitTimers.takeDue() };
      this.#decisions.add(RecordType.STEP_DUE, taskd.StepDue.encode(message).finish());
    }
  }

  #expireCompensations(monoMs: number): void {
    const { compensations, windDowns, ownership } = this.#state;
    while (compensations.limits.nextDueMs <= monoMs && this.#decisions.room > 0) {
      const run = compensations.limits.takeNext();
      if (run === undefined) continue;
      const message = { epoch: ownership.epoch, run };
      this.#decisions.add(RecordType.COMPENSATION_EXPIRED, taskd.CompensationExpired.encode(message).finish());
    }
    while (windDowns.limits.nextDueMs <= monoMs && this.#decisions.room > 0) {
      const id = windDowns.takeExpired();
      if (id === undefined) continue;
      const message = { epoch: ownership.epoch, id };
      this.#decisions.add(RecordType.WIND_DOWN_CHANGED, taskd.WindDownChanged.encode(message).finish());
    }
  }

  #endThrottles(elapsedMs: number): void {
    const { throttles, ownership } = this.#state;
    while (throttles.nextDueMs <= elapsedMs && this.#decisions.room > 0) {
      const message = { epoch: ownership.epoch, version: throttles.takeDue() };
      this.#decisions.add(RecordType.THROTTLE_ENDED, taskd.ThrottleEnded.encode(message).finish());
    }
  }

  /** Ends the runs that are too late to start. Must come before the decisions that grant leases and confirm starts. */
  #expireRuns(wallMs: number, elapsedMs: number): void {
    const { runs, deadlines } = this.#state;
    const overdue = deadlines.advance(wallMs, elapsedMs);
    if (overdue === undefined) return;
    for (const row of overdue) {
      if (this.#decisions.room === 0) return;
      if (runs.hasMark(row, Mark.PENDING | Mark.REPORTED)) continue;
      const isUnbegun =
        runs.state.get(row) === RunState.RUNNING && (runs.hasFlag(row, Flag.UNBEGUN) || deadlines.isWithheld(row));
      if (!deadlines.applies(row) || !(runs.isWaiting(row) || isUnbegun)) {
        // The end of its lease brings the run back.
        overdue.delete(row);
        continue;
      }
      this.#expire(row, isUnbegun ? runs.lease.get(row) : null);
    }
  }

  #expire(row: number, token: number | null): void {
    const { runs, deadlines, ownership } = this.#state;
    const message = { epoch: ownership.epoch, run: runs.id.get(row), token, ...deadlines.reason(row) };
    this.#decisions.addOnRun(row, RecordType.RUN_EXPIRED, taskd.RunExpired.encode(message).finish());
  }

  /** Refuses invalid runs. */
  #refuse(): void {
    const { runs, bad, ownership } = this.#state;
    for (const [run, { code, message }] of bad) {
      if (this.#decisions.room === 0) return;
      const row = runs.find(run);
      if (runs.hasMark(row, Mark.PENDING)) continue;
      const refusal = { epoch: ownership.epoch, run, code, message };
      this.#decisions.addOnRun(row, RecordType.RUN_REFUSED, taskd.RunRefused.encode(refusal).finish());
    }
  }

  /**
   * Gives leases to workers. Apps take turns. In each app, the run with the highest priority comes first, but every
   * 16th lease goes to the oldest run.
   */
  #lease(): void {
    const { heldRuns } = this.#owner;
    const apps: App[] = [];
    this.#rateDueMs = Number.POSITIVE_INFINITY;
    for (const appId of this.#owner.sessions.appIds()) {
      const app = this.#state.queues.apps.get(appId);
      if (app === undefined) continue;
      if (app.busy.length + app.suspectQueues.size > 0) app.allowance = this.#allowance(app.id);
      if (app.suspectQueues.size > 0 && [...app.suspectQueues].some((queue) => this.#findSuspect(queue)))
        this.#leaseAlone(app);
      else if (app.hasReserved) this.#owner.sessions.endReservations(app, this.#monoMs);
      if (app.busy.length === 0 || app.allowance <= 0) continue;
      if (app.isolatedMs !== undefined) this.#owner.sessions.limitIsolation(app, this.#monoMs);
      // Leave out queues without a worker, so that the loop below doesn't check them again and again.
      app.open = app.busy.filter((queue) =>
        !this.#owner.router.isNeededFor(queue)
          ? this.#owner.sessions.candidates(queue) > 0
          : !queue.lacksBudget &&
            (this.#owner.router.hasRoom(queue, this.#monoMs) || this.#owner.avoidance.applies(queue, queue.first())),
      );
      if (app.pauses !== undefined || app.throttles !== undefined) app.open = app.open.filter(isOpen);
      if (!heldRuns.isEmpty) app.open = app.open.filter((queue) => !heldRuns.covers(queue));
      if (app.open.length > 0) apps.push(app);
    }
    while (apps.length > 0 && this.#leasesLeft > 0 && this.#decisions.room > 0) {
      const at = this.#nextApp++ % apps.length;
      if (!this.#leaseOne(apps[at]!)) apps.splice(at, 1);
    }
  }

  /** Leases each suspect (see `isSuspect`) to an idle worker, so that another crash affects no other runs. */
  #leaseAlone(app: App): void {
    for (const queue of app.suspectQueues) {
      while (this.#findSuspect(queue) && this.#leasesLeft > 0 && this.#decisions.room > 0 && !this.#isLimited(app)) {
        if (!this.#state.gates.mayLease(queue.suspects.head)) {
          if (this.#decisions.countSkip()) continue;
          return;
        }
        const { avoidance, sessions } = this.#owner;
        const row = queue.suspects.head;
        const isNarrowed = avoidance.applies(queue, row) || sessions.takesAny(app);
        const among = isNarrowed ? avoidance.workersFor(queue, row, this.#monoMs) : undefined;
        const session = sessions.pickIdle(queue, this.#monoMs, among);
        if (session === undefined) break;
        if (among !== undefined) avoidance.leased(queue, session, this.#monoMs);
        if (this.#dequeueAndLease(queue, row, session)) sessions.isolate(session, app, this.#monoMs);
      }
    }
  }

  /** Moves the first suspect that no pause, throttle or account holds to the front. Returns false if there is none, or it lacks a budget. */
  #findSuspect(queue: ReadyQueue): boolean {
    const { isClosed, suspects, route } = queue;
    const { runs, throttles } = this.#state;
    const isHeld = (row: number): boolean =>
      throttles.holds(row) || (route?.budgets !== undefined && !this.#owner.budgetTurns.accountsAllow(queue, row));
    let row = isClosed ? 0 : suspects.head;
    while (row !== 0 && isHeld(row)) row = runs.next.get(row);
    if (row === 0) return false;
    suspects.remove(runs, row);
    suspects.insertBefore(runs, row, suspects.head);
    return route?.budgets === undefined || this.#owner.budgetTurns.next(queue, suspects) !== 0;
  }

  /** If a limit, a throttle or low memory forbids the lease, the run leaves its place in the queue. */
  #mayLease(row: number): boolean {
    return this.#state.throttles.mayLease(row) && this.#state.gates.mayLease(row) && this.#owner.heldRuns.mayLease(row);
  }

  #leaseOne(app: App): boolean {
    const { runs } = this.#state;
    const { avoidance, budgetTurns } = this.#owner;
    if (app.limits !== undefined && this.#isLimited(app)) {
      // A rate doesn't hold up runs that go on after a suspension.
      if (app.allowance <= 0 || app.limitReached(this.#state.logClock.nowMs) !== 'rate') return false;
      app.open = app.open.filter(({ route }) => route?.steps === 'resumed');
    }
    const wantsOldest = (app.picks & 15) === 15;
    for (;;) {
      const queue = wantsOldest ? oldestQueue(app, this.#state) : topQueue(app);
      if (queue === undefined) return false;
      const hasBudgets = queue.route?.budgets !== undefined;
      let row = hasBudgets ? budgetTurns.next(queue) : wantsOldest ? queue.oldest(runs) : queue.first();
      if (row === 0) {
        app.open.splice(app.open.indexOf(queue), 1);
        continue;
      }
      if (!this.#mayLease(row)) {
        if (!this.#decisions.countSkip()) return false;
        if (queue.size === 0) app.open.splice(app.open.indexOf(queue), 1);
        continue;
      }
      let session: Session | undefined;
      if (avoidance.applies(queue, row)) {
        const placed = avoidance.place(queue, row, this.#monoMs);
        if (placed !== undefined && (!hasBudgets || budgetTurns.hasRoomFor(placed.row))) {
          if (placed.row !== row && !this.#mayLease(placed.row)) {
            if (this.#decisions.countSkip()) continue;
            return false;
          }
          ({ row, session } = placed);
          avoidance.leased(queue, session, this.#monoMs);
        }
      } else if (this.#owner.sessions.takesAny(app)) session = this.#spread.pick(queue, row, this.#monoMs);
      else if (queue.route === undefined) session = this.#owner.sessions.pick(queue, this.#monoMs);
      else session = this.#owner.router.pick(queue, runs.policyOf(row)?.key ?? '', this.#monoMs);
      if (session === undefined) {
        app.open.splice(app.open.indexOf(queue), 1);
        continue;
      }
      app.picks++;
      this.#dequeueAndLease(queue, row, session);
      if (queue.size === 0) app.open.splice(app.open.indexOf(queue), 1);
      return true;
    }
  }

  /** True if the app's limits forbid another lease now. */
  #isLimited(app: App): boolean {
    const { nowMs, elapsedMs } = this.#state.logClock;
    const limit = app.limitReached(nowMs);
    // Leases that haven't been read back count towards the rate limit, but aren't in `app.window` yet. So the limit can
    // be reached while the window is empty. In that case, `waitMs` is undefined.
    const waitMs = limit === 'rate' ? app.window.waitMs(nowMs) : undefined;
    if (waitMs !== undefined) this.#rateDueMs = Math.min(this.#rateDueMs, elapsedMs + Math.ceil(waitMs));
    return limit !== undefined || app.allowance <= 0;
  }

  /**
   * Takes the run out of its queue and leases it to `session`. If a decision on the run is pending, grants no lease and
   * returns false. The run then stays out of the queue until that decision has been read back.
   */
  #dequeueAndLease(queue: ReadyQueue, row: number, session: Session): boolean {
    const { runs } = this.#state;
    queue.take(runs, row);
    // The timer of its deadline may still wait behind many others.
    if (this.#state.deadlines.hasPassed(row) && !runs.hasMark(row, Mark.PENDING)) this.#expire(row, null);
    const isPending = runs.hasMark(row, Mark.PENDING);
    runs.setMark(row, Mark.OFF_QUEUE);
    if (!isPending) this.#leaseTo(row, queue, session);
    return !isPending;
  }

  #leaseTo(row: number, queue: ReadyQueue, session: Session): void {
    const { runs, workers, specs, ownership } = this.#state;
    queue.app.allowance--;
    this.#leasesLeft--;
    const { bytes, incarnation } = workers.at(session.worker);
    const own = specs.at(runs.spec.get(row));
    const takesDefaults = runs.attempts.get(row) === 0 && this.#state.rules >= replayRulesTasks;
    const completed = takesDefaults ? session.info.defaults?.get(queue.processor)?.complete(own) : undefined;
    const { attemptsMax, timeoutMs } = completed ?? own;
    const needsGuard = attemptsMax === 1 || session.info.adopter !== undefined || this.#state.deadlines.applies(row);
    const isGuarded = needsGuard && session.info.announces === true && this.#state.rules >= replayRulesBegun;
    const value = this.#writer.leased(
      ownership.epoch,
      runs.id.get(row),
      runs.attempts.get(row) + 1,
      runs.lost.get(row),
      bytes,
      incarnation,
      timeoutMs,
      isGuarded,
      completed?.retry,
    );
    session.lacks?.leased(queue.processor, this.#monoMs);
    this.#owner.grant(row, queue, session, value);
  }
}

const isOpen = (queue: ReadyQueue): boolean => !queue.isClosed;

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
