/**
 * Performs the decisions of one shard's `LeaseCore`: receives runs from the shard's owner, starts a run when the core
 * allows it, and sends the reports. A run with only one attempt, or with a deadline, is *guarded*: it may start only
 * after the owner has recorded its start.
 *
 * Incoming messages go straight to the `LeaseCore`. At the end of the event-loop turn, the driver gives back the leases
 * that it won't use, and sends the waiting reports. Then it starts runs, and sends the reports of those that ended
 * immediately. If starting runs takes longer than `pumpMs`, the driver yields to the event loop. Otherwise processors
 * with long computations would delay pings, reports and timeouts.
 */

import { assert, ErrorCode } from '../base/errors.js';
import { taskd } from '../net/wire/generated/messages.js';
import { beginLeases, reports, returnLeases } from '../net/wire/methods.js';
import type { Clock, Timer } from '../runtime/clock.js';
import type { Runtime } from '../runtime/runtime.js';
import { Adopter, type Adoption } from './adoption.js';
import { Attempt } from './attempts/attempt.js';
import { AttemptArtifacts } from './attempts/attempt-artifacts.js';
import { type AttemptRules, AttemptRunner } from './attempts/attempt-runner.js';
import { restorePayloads } from './attempts/dispatched-payloads.js';
import { KeptFields } from './attempts/kept-fields.js';
import { inFrames, reportsCountMax } from './attempts/report.js';
import { RunLogs } from './attempts/run-logs.js';
import { OwnThrottles } from './attempts/throttles.js';
import { Batching } from './batching.js';
import { isRunning, isStuck, LeaseCore } from './lease-core.js';
import { LogFallback } from './log-fallback.js';
import { SessionOutput } from './output/session-output.js';
import type { AppLocation, OwnerLink } from './owner-link.js';
import { OwnerSession, type SessionEvents, type WorkerProfile } from './owner-session.js';
import { PaymentChannel } from './payments/payment-channel.js';
import { type Prepare, Preparer } from './preparer.js';
import type { Processor } from './processors/processor.js';
import { aheadTimeoutMsMin, inheritedGraceMs } from './proxy.js';
import type { ShardDrivers } from './shard-drivers.js';
import type { SlotDeadlock } from './slot-deadlock.js';
import { ownSlots, type Slots } from './slots.js';
import { StartPace } from './start-pace.js';
import { drainGraceMs, SessionSteps } from './steps/session-steps.js';
import type { StepCallers } from './steps/step-callers.js';
import type { WaitReports } from './wait-reports.js';
import { Waits } from './waits.js';
import type { WorkerEmitter } from './worker-events.js';

const tickMs = 250;
/** Maximum time spent starting runs before yielding to the event loop. */
const pumpMs = 20;
/**
 * How long a draining worker waits for each kind of server reply: permission to start its remaining guarded runs, and
 * acknowledgement of its last reports.
 */
const serverGraceMs = 5_000;
/** How long a draining worker waits for large arguments and results to be transferred. */
const transferGraceMs = 30_000;

const unreachable = { code: ErrorCode.DRAINING, message: 'the worker is stopping, and no scheduler answers' };

export interface LeaseDriverOptions
  extends Omit<WorkerProfile, 'processors' | 'processorSlots' | 'takesAny' | 'adopter'>,
    AttemptRules {
  /** The app's name. Without it, the worker detects no slot deadlock. */
  readonly app?: string;
  /** See `WorkerOptions.offlineMs`. */
  readonly offlineMs?: number | undefined;
  readonly processors: ReadonlyMap<string, Processor>;
  /**
   * Returns the processor for a name that is not in `processors`. With this option, the worker gets the runs of its app
   * for which no connected worker names the processor, except runs with stored steps. If it turns out to lack a
   * processor, it must report `unfit`: the run then waits for another worker, and no attempt counts.
   */
  readonly anyProcessor?: (name: string) => Processor;
  /**
   * While `mayStart` returns false, dispatched runs stay queued and may be reassigned to other workers. Call `wake`
   * when the result of `mayStart` changes.
   */
  readonly mayStart?: () => boolean;
  /**
   * Called when a session ends. `withdraw` forgets an attempt whose work hasn't begun, so that the next claim omits it.
   * It returns false for an attempt of another shard.
   */
  readonly sessionEnded?: (withdraw: (attempt: Attempt) => boolean) => void;
  /** Needed if one of `declarations` computes its key, labels or uses. */
  readonly prepare?: Prepare;
  /** For a worker outside this process. `incarnation` and `takesSteps` are then ignored. */
  readonly adoption?: Adoption;
}

export type WorkerState = 'idle' | 'working' | 'draining' | 'stopped';

/** What the drivers of a worker's shards share. */
export interface WorkerParts {
  readonly runtime: Runtime;
  options: LeaseDriverOptions;
  readonly events: WorkerEmitter;
  readonly slots: Slots;
  readonly deadlock: SlotDeadlock;
  readonly callers: StepCallers;
  readonly waitReports: WaitReports;
  state: WorkerState;
}

/** The events of the home shard that concern the whole worker. */
export interface HomeEvents extends Pick<SessionEvents, 'extraShards' | 'standsBy' | 'refused' | 'startDelayed'> {
  claimed(): void;
  /** `abandon` has ended all attempts of this shard. */
  abandoned(): void;
}

export class LeaseDriver {
  readonly core: LeaseCore<Attempt>;
  readonly session: OwnerSession;
  readonly logs: RunLogs;
  readonly waits: Waits;
  /** Undefined without the option `adoption`. */
  readonly adopter: Adopter | undefined;
  /** True from the answer to a claim until another process is found to have the session. */
  isClaimed = false;
  readonly #worker: WorkerParts;
  readonly #clock: Clock;
  readonly #options: LeaseDriverOptions;
  readonly #slots: Slots;
  readonly #shards: ShardDrivers<LeaseDriver>;
  readonly #home: HomeEvents | undefined;
  readonly #fallback: LogFallback;
  readonly #kept: KeptFields;
  readonly #runner: AttemptRunner;
  readonly #steps: SessionSteps;
  readonly #output: SessionOutput;
  readonly #preparer: Preparer;
  readonly #pace = new StartPace();
  readonly #throttles: OwnThrottles;
  /** Only in the driver of the home shard, once the worker has paid for something. */
  #channel: PaymentChannel | undefined;
  /** Undefined if the worker has no batch processor. */
  readonly #batching: Batching | undefined;
  #isClosed = false;
  #tick: Timer | undefined;
  #isPumpPlanned = false;
  /** Attempts that have a slot and can start now: guarded ones whose start is confirmed, and those of a batch. */
  #begun: Attempt[] = [];
  #returned: Attempt[] = [];
  #offlineTicks = 0;

  /** `home` is given only for the driver of the home shard. */
  constructor(worker: WorkerParts, shards: ShardDrivers<LeaseDriver>, link: OwnerLink, home?: HomeEvents) {
    const { runtime, options, events, callers } = worker;
    this.#worker = worker;
    this.#clock = runtime.clock;
    this.#options = options;
    this.#slots = worker.slots;
    this.#shards = shards;
    this.#home = home;
    this.waits = new Waits(runtime.clock, () => this.#isStopped);
    const checkWaits = (): void => this.waits.check();
    this.logs = new RunLogs(runtime.clock, () => this.session.logTarget, checkWaits);
    this.core = new LeaseCore(this.#slots, runtime.clock.monotonicMs());
    this.#throttles = new OwnThrottles(runtime.clock, this.core, (thrower) => this.#holdOthers(thrower));
    this.#fallback = new LogFallback(link, this.core, events, options, checkWaits);
    const artifacts = new AttemptArtifacts(runtime, link.payloads, checkWaits);
    const signals = (): OwnerSession['signals'] => this.session.signals;
    const kept = (this.#kept = new KeptFields(options.declarations ?? [], options.format));
    this.#runner = new AttemptRunner(runtime, this.core, events, artifacts, kept, options, signals, (attempt) => {
      this.#throttles.reported(attempt);
      this.logs.noteFailure(attempt, options.workerId);
      this.logs.ended(attempt);
      this.#steps.ended(attempt);
      callers.forget(attempt);
      this.waits.check();
      if (home === undefined) shards.home.waits.check();
      shards.inTurnAfter(this, wake);
    });
    const payments = (): PaymentChannel => shards.home.#openChannel();
    this.#steps = new SessionSteps(runtime, this.core, () => this.session, link.payloads, options, kept, {
      needsSlot: (lease) => worker.state !== 'working' || this.#slots.isFull || lease.ownSlots?.isFull === true,
      awaitsInStep: (attempt, calls) => callers.awaits(attempt, calls),
      throttle: (attempt, budget, delayMs) => {
        this.wake();
        return this.#throttles.thrown(attempt, budget, delayMs);
      },
      suspended: (attempt, known, isReady, awaited) => this.#runner.suspend(attempt, known, isReady, awaited),
      payments,
      leaseLost: (attempt) => this.#runner.stop(attempt, 'lease-lost'),
      wakesEnded: checkWaits,
    });
    this.#batching = options.batches?.size
      ? new Batching(runtime.clock, options.batches, payments, () => this.wake())
      : undefined;
    this.#output = new SessionOutput(runtime, this.core, () => this.session, {
      leaseLost: (attempt) => this.#runner.stop(attempt, 'lease-lost'),
      stalled: (attempt) => {
        attempt.stop('worker-stops');
        this.#runner.suspend(attempt);
      },
    });
    this.#preparer = new Preparer(runtime.clock, options.prepare, link.payloads, () => this.wake());
    this.adopter = options.adoption && new Adopter(options.adoption, runtime.random);
    const profile = {
      ...options,
      takesAny: options.anyProcessor !== undefined,
      ...(this.adopter && { adopter: this.adopter.id, incarnation: 0, takesSteps: false }),
      processors: [...options.processors.keys()],
      processorSlots: [...options.processors.values()].map((each) => ownSlots(each)?.limit ?? 0),
    };
    this.session = new OwnerSession(runtime, link, this.core, profile, {
      pushed: (push, location) => this.#pushed(push, location),
      claimed: (gone) => {
        this.isClaimed = true;
        this.adopter?.claimed();
        for (const attempt of gone) this.#runner.stop(attempt, 'lease-lost');
        this.#channel?.claimed();
        shards.home.waits.check();
        this.wake();
        home?.claimed();
      },
      replaced: (attempts) => {
        const text =
          'the broker was restored from an older copy of its data: dropping attempts that are newer than the copy';
        runtime.logger.warn({ worker: options.workerId, attempts: attempts.length }, text);
        this.logs.discard();
        for (const attempt of attempts) if (isRunning(attempt)) this.#runner.stop(attempt, 'lease-lost');
        this.waits.check();
      },
      changed: () => this.wake(),
      extraShards: (extra) => {
        home?.extraShards(extra);
        this.waits.check();
      },
      ended: () => {
        // Forget the leases that were waiting to be returned. Returning them on the next session would be wrong,
        // because the owner may dispatch them again on that session.
        this.#returned = [];
        this.#preparer.sessionEnded();
        kept.clear();
        for (const attempt of this.#begun.splice(0)) this.core.drop(attempt);
        options.sessionEnded?.((attempt) => this.#runner.withdraw(attempt));
        this.adopter?.sessionEnded();
      },
      standsBy: () => (home ? home.standsBy() : this.leave()),
      unstarted: () => this.adopter?.unstarted ?? [],
      inherited: (shard) => options.succession?.inherited(home ? undefined : shard) ?? [],
      trouble: (error, message, fields) => events.trouble(error, message, fields),
      refused: home?.refused,
      startDelayed: home?.startDelayed,
    });
  }

  /** The driver of an extra shard stops before the worker if its drain ends first. */
  get #isStopped(): boolean {
    return this.#isClosed || this.#worker.state === 'stopped';
  }

  #openChannel(): PaymentChannel {
    return (this.#channel ??= new PaymentChannel(
      this.#clock,
      this.session,
      ({ shard, folder }) => folder === this.#shards.of(shard).core.folder,
    ));
  }

  start(): void {
    this.#planTick();
    this.session.connect();
  }

  // ---- stopping

  /** Accepts no more runs, and returns those that wait. */
  beginDrain(): void {
    for (const waiting of this.core.drain()) this.#returnLease(waiting);
    this.session.drain();
    this.#steps.holdUnpaid();
    // Only a suspension that is on disk can be woken.
    const isReported = (): boolean => this.core.unreportedCount === 0;
    if (this.mayLoseBranches) void this.waits.until(isReported, serverGraceMs).then(() => this.#steps.wakeUnfinished());
    this.wake();
  }

  /** Waits until the attempts have ended, and at most `serverGraceMs` until their reports are on disk. */
  async drained(): Promise<void> {
    const { core } = this;
    const { artifacts } = this.#runner;
    const isComputing = (): boolean => core.runningCount > core.beginningCount + artifacts.count;
    do {
      await this.waits.until(() => !isComputing());
      // The remaining attempts wait for a server: to confirm their starts, or for their arguments or results.
      await this.waits.until(() => core.beginningCount === 0, serverGraceMs);
      await this.waits.until(() => artifacts.count === 0 || isComputing(), transferGraceMs);
    } while (isComputing() && !this.#isStopped);
    await this.waits.until(() => this.isIdle, serverGraceMs);
    this.warnOfUnreported();
    // Again, for the runs that the drain has suspended.
    this.#steps.wakeUnfinished();
    if (this.mayLoseBranches) await this.waits.until(() => !this.mayLoseBranches, serverGraceMs);
  }

  /** See `SessionSteps.mayLoseBranches`. */
  get mayLoseBranches(): boolean {
    return this.#steps.mayLoseBranches;
  }

  /** True if the driver has no lease and no unsent log line. */
  get isIdle(): boolean {
    return this.core.isIdle && this.logs.isEmpty;
  }

  warnOfUnreported(): void {
    if (this.core.unreportedCount === 0 || this.#isStopped) return;
    const message =
      'the worker is stopping, but no server has acknowledged its last reports: these runs will be repeated';
    this.#worker.runtime.logger.warn({ runs: this.core.unreportedCount }, message);
  }

  /** Returns the leases whose processors were not called, and ends all other attempts. */
  abandon(): void {
    const { artifacts } = this.#runner;
    const loading = [...this.core.held()].filter((attempt) => attempt.isGuarded && artifacts.isLoading(attempt));
    for (const attempt of [...this.#begun.splice(0), ...loading]) {
      if (!this.#runner.withdraw(attempt)) continue;
      attempt.stop('worker-stops');
      if (artifacts.isLoading(attempt)) this.#worker.events.stopped(attempt, 'worker-stops');
      artifacts.ended(attempt);
      this.#returnLease(attempt);
    }
    for (const waiting of this.core.stop()) this.#returnLease(waiting);
    this.adopter?.sweep();
    this.#steps.suspendLingering();
    this.#runner.abandonAll();
    this.#home?.abandoned();
    this.#flush();
    this.waits.check();
  }

  /** Forgets the running attempts without reports, because another process adopts them. */
  leave(): void {
    this.isClaimed = false;
    for (const attempt of [...this.core.held()]) {
      attempt.batch?.payment?.passOn();
      if (this.#begun.includes(attempt) || !this.#runner.withdraw(attempt)) continue;
      attempt.stop('worker-stops');
      this.#runner.artifacts.ended(attempt);
      this.logs.ended(attempt);
    }
    this.waits.check();
  }

  /** Abandons the attempts, and disconnects at once. */
  stop(): void {
    if (this.#isClosed) return;
    this.#isClosed = true;
    this.abandon();
    this.logs.close();
    this.#preparer.sessionEnded();
    this.#tick?.cancel();
    this.#batching?.wakeAt(Number.POSITIVE_INFINITY);
    this.session.close();
    this.waits.check();
  }

  // ---- ticks

  #planTick(): void {
    const dueMs = this.#clock.monotonicMs() + tickMs;
    this.#tick = this.#clock.timer(tickMs, () => {
      const now = this.#clock.monotonicMs();
      this.#pace.timerFired(dueMs, now);
      const standsBy = this.adopter !== undefined && !this.#shards.home.isClaimed;
      this.session.rest(!this.#shards.isWanted(this) && (standsBy || this.isIdle));
      // A worker that may not start runs reports itself as full, so that the owner prefers other workers.
      const isBlocked = this.#options.mayStart?.() === false;
      this.#worker.waitReports.tick(now);
      this.#worker.deadlock.tick(now);
      this.session.isDeadlocked = this.#worker.deadlock.isFound;
      // The owner can't count the used slots of a worker that serves other shards too, or runs incomplete batches.
      const isUncounted = this.#shards.isSplit || this.#batching !== undefined;
      this.session.tick(now, isBlocked || (this.#slots.isFull && isUncounted));
      if (this.session.location !== undefined) this.#fallback.append(this.session.location, now);
      if (this.#isStopped) return;
      this.#checkOffline(now);
      if (this.core.isDraining && now - this.core.ownerHeardMs >= drainGraceMs) this.#channel?.refuseAll(unreachable);
      this.#returnStuck(now);
      this.#planTick();
      this.wake();
    });
  }

  /** Returns the leases that have waited too long for a slot. */
  #returnStuck(now: number): void {
    for (const stuck of this.core.takeStuck(now)) this.#returnLease(stuck);
    // A throttled run would be returned only when its batch starts, and would then have to wait for another.
    // A run's deadline can pass while its batch waits to pay.
    if (this.#batching !== undefined) {
      const mayNotStart = (attempt: Attempt): boolean =>
        attempt.isHeld === true || this.isLate(attempt) || this.#batching!.isOverdue(attempt, now);
      for (const each of this.core.takeQueued(mayNotStart)) this.#returnLease(each);
    }
    if (this.adopter !== undefined) for (const unready of this.core.takeUnready(now)) this.#returnLease(unready);
    // Keep the first, so that runs start even if each confirmation is slow.
    for (const attempt of this.#begun.splice(1).filter(isRunning)) {
      if (!isStuck(attempt, now)) this.#begun.push(attempt);
      else if (this.#runner.withdraw(attempt)) this.#returnLease(attempt);
    }
  }

  /**
   * Aborts the running attempts if no scheduler has answered for `offlineMs`. Counts ticks instead of elapsed time.
   * While this process is blocked, it can't receive an answer, so that time must not count.
   */
  #checkOffline(now: number): void {
    const { offlineMs = Number.POSITIVE_INFINITY } = this.#options;
    this.#offlineTicks = Math.min(this.#offlineTicks + 1, (now - this.core.ownerHeardMs) / tickMs);
    if (this.#offlineTicks * tickMs < offlineMs) return;
    const running = [...this.core.held()].filter((attempt) => isRunning(attempt) && !attempt.stopCause);
    if (running.length === 0) return;
    const reason = `no scheduler has answered for ${offlineMs} ms (offlineMs)`;
    this.#worker.runtime.logger.warn({ attempts: running.length }, `${reason}: aborting the running attempts`);
    for (const attempt of running) this.#runner.stop(attempt, 'lease-lost', `${reason}; another attempt may run`);
  }

  // ---- dispatches

  #pushed(push: taskd.SessionPush, { shard }: AppLocation): void {
    const now = this.#clock.monotonicMs();
    if (push.keptSchemas != null) this.#kept.told(push.keptSchemas as taskd.KeptSchemas);
    if (push.acknowledged.length > 0) this.core.acknowledged(push.acknowledged, push.acknowledgedOffset);
    // The owner also acknowledges the reports that other processes have appended.
    if (this.adopter !== undefined) for (const token of push.acknowledged) this.#runner.endedElsewhere(token);
    for (const dispatch of push.dispatches as taskd.Dispatch[]) {
      const processor =
        this.#options.processors.get(dispatch.processor) ?? this.#options.anyProcessor?.(dispatch.processor);
      restorePayloads(dispatch);
      const attempt = new Attempt(dispatch, shard, processor, this.logs);
      attempt.stepHost = this.#steps;
      attempt.outputHost = this.#output;
      attempt.app = this.#options.app ?? '';
      for (const driver of this.#shards.all) if (driver.#throttles.covers(attempt)) void attempt.flow.hold();
      const terms = this.#batching?.termsOf(dispatch, now, this.session.skipsTime);
      if (dispatch.adopted != null) this.#adopt(attempt, dispatch.adopted as taskd.AdoptedLease, now);
      else if (this.core.dispatched(attempt, dispatch.epoch, now, terms) === 'return') this.#returnLease(attempt);
      else if (attempt.batch !== undefined) this.#batching!.queued(attempt);
    }
    for (const token of push.held) void this.core.lease(token)?.flow.hold();
    for (const token of push.awaited) this.core.lease(token)?.batch?.stopCollecting(now);
    for (const token of push.begun) {
      const attempt = this.core.lease(token);
      if (attempt !== undefined && this.core.begun(attempt, now)) this.#begun.push(attempt);
    }
    for (const token of push.cancels) {
      const attempt = this.core.lease(token);
      if (attempt === undefined) continue;
      if (isRunning(attempt) && !this.#begun.includes(attempt)) this.#runner.stop(attempt, 'cancelled');
      else {
        if (isRunning(attempt)) attempt.startedMs = now;
        const error = 'cancelled before it started';
        this.#runner.finish(attempt, { outcome: taskd.Outcome.OUTCOME_CANCELLED, error, unstarted: true });
      }
    }
    for (const token of push.finalCancels) {
      const attempt = this.core.lease(token);
      if (attempt !== undefined) this.#runner.cancelFinally(attempt);
    }
    if (push.preparations.length > 0) this.#preparer.asked(push.preparations as taskd.Preparation[]);
    this.#channel?.received(push.payments as taskd.PaymentAnswer[]);
    this.waits.check();
    this.wake();
  }

  #holdOthers(thrower: Attempt): void {
    for (const { core } of this.#shards.all) {
      for (const each of core.held()) {
        const mayGoOn = each !== thrower && !each.isHeld && each.report === undefined;
        if (mayGoOn && this.#throttles.covers(each)) void each.flow.hold();
      }
    }
  }

  #adopt(attempt: Attempt, lease: taskd.AdoptedLease, now: number): void {
    if (this.adopter?.isReleased || !this.core.adopted(attempt)) return;
    const { adoption } = this.#options;
    this.#runner.adopt(attempt, lease, now, adoption ? (adoption.reportDelayMs ?? 0) : inheritedGraceMs);
  }

  /** An adopter begins nothing until it knows the worker's attempts in all shards. */
  readonly #mayBegin = (attempt: Attempt): boolean =>
    this.#shards.all.every((driver) => driver.isClaimed || !this.#shards.isWanted(driver)) &&
    this.adopter!.hasNote(attempt);

  #returnLease(attempt: Attempt): void {
    if (this.session.connection !== undefined) this.#returned.push(attempt);
  }

  /** Returns the lease of a running attempt whose processor has done no work. Without a session, the next claim omits it. */
  giveBack(attempt: Attempt): void {
    // An adopter would get an omitted lease back as begun.
    if ((this.adopter && this.session.connection === undefined) || !this.#runner.withdraw(attempt)) return;
    this.#returnLease(attempt);
    this.waits.check();
    this.#shards.all.forEach(wake);
  }

  /** True if the run's `startWithinMs` is over, so that the attempt must not start. */
  isLate({ startByMs }: Attempt): boolean {
    return startByMs !== undefined && this.#clock.monotonicMs() > startByMs;
  }

  /** True if the attempt runs, and its session is valid. */
  holds(attempt: Attempt): boolean {
    return isRunning(attempt) && this.core.isValid(this.#clock.monotonicMs());
  }

  static #awaitsServer(driver: LeaseDriver): boolean {
    return driver.core.beginningCount + driver.#begun.length + driver.#runner.artifacts.count > 0;
  }

  /** Sends the reports and starts runs at the end of this turn. */
  wake(): void {
    if (this.#isPumpPlanned) return;
    this.#isPumpPlanned = true;
    this.#clock.defer(this.#pump);
  }

  readonly #pump = (): void => {
    this.#isPumpPlanned = false;
    if (this.#isStopped) return;
    const beganMs = this.#clock.monotonicMs();
    const payMs = this.#batching?.payDue(beganMs);
    // The messages that `#flush` queues are sent together with the announcements of starts.
    this.#flush();
    for (let now = beganMs; now - beganMs < pumpMs;) {
      const attempts = this.#next(now);
      if (attempts.length === 0) {
        this.#flush();
        for (const driver of this.#shards.all) driver.#steps.freeSlots();
        this.#batching?.wakeAt(Math.min(payMs!, this.core.nextBatchMs(now)));
        return;
      }
      const batchMs = now;
      if (!this.#start(attempts)) return;
      now = this.#clock.monotonicMs();
      this.#pace.called(attempts.length, now - batchMs);
    }
    this.#flush();
    this.session.connection?.flush();
    this.wake();
  };

  #next(now: number): Attempt[] {
    while (this.#begun.length > 0 && !isRunning(this.#begun[0]!)) this.#begun.shift();
    const burst = this.#pace.burst(now);
    const attempts = this.#begun.splice(0, burst).filter(isRunning);
    const isSerial = this.#pace.isSerial(now);
    if (isSerial && this.#shards.all.some(LeaseDriver.#awaitsServer)) return attempts;
    while (attempts.length < burst && this.#options.mayStart?.() !== false) {
      const attempt = this.core.next(now, isSerial) ?? this.#nextAhead(now);
      if (attempt === undefined) break;
      if (attempt.batch === undefined) attempts.push(attempt);
      else {
        this.#begun.push(...([...attempt.batch.leases] as Attempt[]).filter(isRunning));
        // The batch's call may take long, so no later run is announced with it.
        return attempts.concat(this.#begun.splice(0, burst - attempts.length));
      }
    }
    return attempts;
  }

  #nextAhead(now: number): Attempt | undefined {
    const { lookahead, slots } = this.#options;
    if (lookahead === undefined || this.#slots.used >= slots + lookahead.count()) return undefined;
    return this.core.nextAhead(now, mayBeAhead);
  }

  /**
   * Calls the processors. Returns false if the event loop was blocked for so long that the session must be replaced.
   * The runs that didn't start then go back to the scheduler.
   */
  #start(attempts: readonly Attempt[]): boolean {
    const { signals } = this.session;
    assert(signals !== undefined, 'runs start only while there is a session');
    const beganMs = this.#clock.monotonicMs();
    signals.heartbeat(beganMs);
    let isOpen = this.session.announce(attempts);
    for (const attempt of attempts) {
      isOpen &&= signals.call();
      // All these attempts get the same start time. That is accurate enough, because only quick calls are grouped.
      if (!isOpen) this.core.drop(attempt);
      else if (attempt.isHeld || this.isLate(attempt)) this.giveBack(attempt);
      else if (this.adopter !== undefined && !this.holds(attempt)) this.giveBack(attempt);
      else {
        this.adopter?.started(attempt);
        this.#runner.start(attempt, beganMs);
      }
    }
    signals.called();
    if (!isOpen) this.session.renew();
    return isOpen;
  }

  // ---- reports

  #flush(): void {
    this.#shards.home.#channel?.flush();
    const { connection, location } = this.session;
    if (connection === undefined || location === undefined) return;
    const { shard } = location;
    // A claim that is still open would undo the return of a lease that it lists.
    const mayReturn = this.#options.lookahead === undefined || this.session.logTarget !== undefined;
    if (mayReturn && this.#returned.length > 0)
      connection.send(returnLeases, leaseList(shard, this.#returned.splice(0)));
    this.adopter?.sweep();
    const beginning = this.core.takeBeginning(this.#clock.monotonicMs(), this.adopter && this.#mayBegin);
    if (beginning.length > 0) {
      const leases = leaseList(shard, beginning);
      connection.send(
        beginLeases,
        this.adopter ? { ...leases, notes: beginning.map((each) => each.adoption!.note) } : leases,
      );
    }
    this.logs.flushEnded();
    this.#throttles.flush(connection, shard);
    this.#preparer.flush(connection, shard);
    for (;;) {
      const taken = this.core.takeReports(reportsCountMax);
      if (taken.length === 0) return;
      for (const part of inFrames(taken)) connection.send(reports, { shard, reports: part });
    }
  }
}

function wake(driver: LeaseDriver): void {
  driver.wake();
}

function mayBeAhead({ timeoutMs, needsLoad }: Attempt): boolean {
  return !needsLoad && (timeoutMs === 0 || timeoutMs >= aheadTimeoutMsMin);
}

function leaseList(shard: number, leases: readonly Attempt[]): { shard: number; runs: number[]; tokens: number[] } {
  return { shard, runs: leases.map(({ run }) => run), tokens: leases.map(({ token }) => token) };
}
