/**
 * Runs a worker: receives runs from the app's scheduler, starts a run when `LeaseCore` allows it, and sends the
 * reports. A run with only one attempt, or with a deadline, is *guarded*: it may start only after the shard's owner has recorded its start.
 *
 * States: `IDLE ── start ──► WORKING ── drain ──► DRAINING ── all reported ──► STOPPED`. `handBack` drains without
 * waiting for the attempts. `stop` leads to STOPPED from any state.
 *
 * Incoming messages go straight to the `LeaseCore`. At the end of the event-loop turn, the driver gives back the leases
 * that it won't use, and sends the waiting reports. Then it starts runs, and sends the reports of those that ended
 * immediately. If starting runs takes longer than `pumpMs`, the driver yields to the event loop. Otherwise processors
 * with long computations would delay pings, reports and timeouts.
 *
 * A driver serves one shard. If the app is split, the driver of the home shard creates a driver for each extra shard.
 * Draining or stopping the home driver does the same to those drivers. See shard-drivers.ts.
 */

import { assert, invalid } from '../base/errors.js';
import { callingHandler } from '../base/handler-calls.js';
import { taskd } from '../net/wire/generated/messages.js';
import { beginLeases, reports, returnLeases } from '../net/wire/methods.js';
import type { Clock, Timer } from '../runtime/clock.js';
import { asyncOrigin } from '../runtime/node/async-origin.js';
import type { Runtime } from '../runtime/runtime.js';
import { type Adoption, NotedAttempts } from './adoption.js';
import { Attempt } from './attempts/attempt.js';
import { AttemptArtifacts } from './attempts/attempt-artifacts.js';
import { type AttemptRules, AttemptRunner } from './attempts/attempt-runner.js';
import { inFrames, reportsCountMax } from './attempts/report.js';
import { RunLogs } from './attempts/run-logs.js';
import { ForkedPromise } from './drain-callers.js';
import { isStuck, LeaseCore, LeasePhase } from './lease-core.js';
import { LogFallback } from './log-fallback.js';
import type { AppLocation, OwnerLink } from './owner-link.js';
import { OwnerSession, type WorkerProfile } from './owner-session.js';
import { ManagedProcessors } from './processors/managed-processors.js';
import type { ManagedProcessor, Processor } from './processors/processor.js';
import { ProcessorPool } from './processors/processor-pool.js';
import { aheadTimeoutMsMin, inheritedGraceMs } from './proxy.js';
import { ShardDrivers } from './shard-drivers.js';
import { SlotDeadlock } from './slot-deadlock.js';
import { Slots } from './slots.js';
import { StartPace } from './start-pace.js';
import { SessionSteps } from './steps/session-steps.js';
import { StepCallers } from './steps/step-callers.js';
import { WorkerEmitter } from './worker-events.js';

/** `isConnected` becomes false after this long without a ping reply. A normal scheduler takeover is faster. */
const disconnectedMs = 10_000;
const confirmedMs = 2_000;
const tickMs = 250;
/** Maximum time spent starting runs before yielding to the event loop. */
const pumpMs = 20;
/**
 * How long a draining worker waits for each kind of server reply: permission to start its remaining guarded runs, and
 * acknowledgement of its last reports.
 */
const serverGraceMs = 5_000;
/** How long `handBack` waits for its reports to be on disk. That leaves time to append them, if the owner is away. */
const handBackMs = 3_000;
/** How long a draining worker waits for large arguments and results to be transferred. */
const transferGraceMs = 30_000;
/**
 * If a processor calls `drain` on its own worker and is still running after this long, assume that the processor is
 * waiting for `drain` to resolve.
 */
const callerGraceMs = 500;
/** The same for a processor whose timer or callback calls `drain`. That is weaker evidence. */
const originGraceMs = 15_000;
/** A drain logs the runs that it still waits for after this long. By default, Kubernetes kills a pod after 30 s. */
const slowDrainMs = 20_000;
const loggedRunsMax = 10;

export interface WorkerDriverOptions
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
  /** The processors to start and close, with their names. */
  readonly managed?: ReadonlyMap<ManagedProcessor, string>;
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
  /** For a worker outside this process. `incarnation` and `takesSteps` are then ignored. */
  readonly adoption?: Adoption;
}

type State = 'idle' | 'working' | 'draining' | 'stopped';

export class WorkerDriver {
  readonly events: WorkerEmitter;
  readonly #runtime: Runtime;
  readonly #link: OwnerLink;
  readonly #options: WorkerDriverOptions;
  readonly #slots: Slots;
  readonly #shards: ShardDrivers<WorkerDriver>;
  readonly #isHome: boolean;
  readonly #core: LeaseCore<Attempt>;
  readonly #fallback: LogFallback;
  readonly #session: OwnerSession;
  readonly #runner: AttemptRunner;
  readonly #logs: RunLogs;
  readonly #steps: SessionSteps;
  readonly #pools: readonly ProcessorPool[];
  readonly #deadlock: SlotDeadlock;
  readonly #callers: StepCallers;
  readonly #managed: ManagedProcessors | undefined;
  #state: State = 'idle';
  #tick: Timer | undefined;
  #isPumpPlanned = false;
  #ownerLimitsPrefetch = false;
  readonly #pace = new StartPace();
  /** Guarded attempts whose start the owner has confirmed, so they can start now. */
  #begun: Attempt[] = [];
  #returned: Attempt[] = [];
  #attached: { readonly resolve: () => void; readonly reject: (error: Error) => void }[] = [];
  /** The conditions that `drain` and `reportStored` wait for. */
  readonly #waits: Waits;
  #drained: Promise<void> | undefined;
  #closed: Promise<unknown> | undefined;
  #offlineTicks = 0;
  /** Undefined without the option `adoption`. */
  readonly #noted: NotedAttempts | undefined;
  /** True from the answer to a claim until another process is found to have the session. */
  #hasAdopted = false;
  #isReleased = false;
  #knowsShards = false;

  /** `home` is given only for the driver of an extra shard. */
  constructor(runtime: Runtime, link: OwnerLink, options: WorkerDriverOptions, home?: WorkerDriver) {
    this.#runtime = runtime;
    this.#link = link;
    this.#options = options;
    this.#isHome = home === undefined;
    this.#slots = home ? home.#slots : new Slots(options.slots);
    this.#shards = home
      ? home.#shards
      : new ShardDrivers<WorkerDriver>(this, link, (to) => new WorkerDriver(runtime, to, options, this));
    this.events = home?.events ?? new WorkerEmitter(runtime.clock, runtime.logger);
    this.#waits = new Waits(runtime.clock, () => this.#state === 'stopped');
    this.#managed =
      this.#isHome && options.managed?.size
        ? new ManagedProcessors(runtime.clock, options.managed, (...details) => this.events.trouble(...details))
        : undefined;
    this.#logs = new RunLogs(
      runtime.clock,
      () => this.#session.logTarget,
      () => this.#waits.check(),
    );
    this.#core = new LeaseCore(this.#slots, runtime.clock.monotonicMs());
    this.#fallback = new LogFallback(link, this.#core, this.events, options, () => this.#waits.check());
    const artifacts = new AttemptArtifacts(runtime, link.payloads, () => this.#waits.check());
    const signals = (): OwnerSession['signals'] => this.#session.signals;
    this.#runner = new AttemptRunner(runtime, this.#core, this.events, artifacts, options, signals, (attempt) => {
      this.#logs.noteFailure(attempt, options.workerId);
      this.#logs.ended(attempt);
      this.#steps.ended(attempt);
      this.#callers.forget(attempt);
      this.#waits.check();
      if (home) home.#waits.check();
      this.#shards.inTurnAfter(this, WorkerDriver.#wake);
    });
    const held = (): Attempt[] => this.#shards.all.flatMap((driver) => [...driver.#core.held()]);
    this.#deadlock = home ? home.#deadlock : new SlotDeadlock(options, this.#slots, held, this.events);
    this.#callers = home ? home.#callers : new StepCallers(runtime.clock, () => this.#session);
    this.#steps = new SessionSteps(runtime, this.#core, () => this.#session, link.payloads, options.codec, {
      needsSlot: ({ ownSlots }) => this.#state !== 'working' || this.#slots.isFull || ownSlots?.isFull === true,
      awaitsInStep: (attempt, calls) => this.#callers.awaits(attempt, calls),
      suspended: (attempt, known, isReady) => this.#runner.suspend(attempt, known, isReady),
      leaseLost: (attempt) => this.#runner.stop(attempt, 'lease-lost'),
    });
    this.#pools = home ? [] : [...options.processors.values()].filter((each) => each instanceof ProcessorPool);
    this.#noted = options.adoption && new NotedAttempts(options.adoption);
    const adopter = options.adoption && 1 + Buffer.from(runtime.random.bytes(6)).readUIntBE(0, 6);
    const profile = {
      ...options,
      takesAny: options.anyProcessor !== undefined,
      ...(adopter === undefined ? {} : { adopter, incarnation: 0, takesSteps: false }),
      processors: [...options.processors.keys()],
      processorSlots: [...options.processors.values()].map((each) =>
        each instanceof ProcessorPool ? each.slots.limit : 0,
      ),
    };
    this.#session = new OwnerSession(runtime, link, this.#core, profile, {
      pushed: (push, location) => this.#pushed(push, location),
      claimed: (gone, takesArtifacts) => {
        artifacts.mayStore = takesArtifacts;
        this.#hasAdopted = true;
        this.#noted?.claimed();
        for (const attempt of gone) this.#runner.stop(attempt, 'lease-lost');
        const starts = this.#attached.splice(0);
        for (const { resolve } of starts) resolve();
        (home ?? this).#waits.check();
        this.#planPump();
        if (this.#isHome && starts.length > 0 && this.#state === 'working') this.events.ready();
      },
      replaced: (attempts) => {
        const text =
          'the broker was restored from an older copy of its data: dropping attempts that are newer than the copy';
        runtime.logger.warn({ worker: options.workerId, attempts: attempts.length }, text);
        this.#logs.discard();
        for (const attempt of attempts) if (isRunning(attempt)) this.#runner.stop(attempt, 'lease-lost');
        this.#waits.check();
      },
      changed: () => this.#planPump(),
      extraShards: (shards) => {
        if (this.#isHome && this.#state === 'working') this.#shards.follow(shards);
        this.#knowsShards = true;
        this.#waits.check();
      },
      ended: () => {
        // Forget the leases that were waiting to be returned. Returning them on the next session would be wrong,
        // because the owner may dispatch them again on that session.
        this.#returned = [];
        for (const attempt of this.#begun.splice(0)) this.#core.drop(attempt);
        options.sessionEnded?.((attempt) => this.#runner.withdraw(attempt));
        this.#noted?.sessionEnded();
      },
      standsBy: () => {
        // The process that has the home shard's session needs those of the extra shards too.
        if (this.#isHome) this.#shards.follow([]);
        for (const driver of this.#extra()) driver.#session.rest(true);
        for (const driver of [this, ...this.#extra()]) driver.#leave();
      },
      unstarted: () => this.#noted?.unstarted ?? [],
      inherited: (shard) => options.succession?.inherited(home && shard) ?? [],
      trouble: (error, message, fields) => this.events.trouble(error, message, fields),
      refused: home ? undefined : (error) => this.#failStart(error),
    });
  }

  get state(): State {
    return this.#state;
  }

  get runningCount(): number {
    return this.#slots.used;
  }

  /** True if `shard` is an extra shard of the app, and not its home shard. */
  isExtra(shard: number): boolean {
    return this.#shards.isExtra(shard);
  }

  /**
   * Connects to the scheduler that owns the app's shard, and retries until it succeeds. Resolves when this scheduler
   * can dispatch runs to the worker, or when the worker is stopped. If a managed processor can't start, or the
   * cluster refuses the worker's token, stops the worker and rejects.
   */
  start(): Promise<void> {
    if (this.#state !== 'idle') {
      return Promise.reject(invalid('a worker can be started only once: create a new one'));
    }
    this.#state = 'working';
    if (this.#managed === undefined) this.#connect();
    else
      this.#managed.start().then(
        () => this.#connect(),
        (error: Error) => this.#failStart(error),
      );
    return new Promise((resolve, reject) => this.#attached.push({ resolve, reject }));
  }

  #connect(): void {
    if (this.#state !== 'working') return;
    this.#planTick();
    this.#session.connect();
  }

  #failStart(error: Error): void {
    for (const { reject } of this.#attached.splice(0)) reject(error);
    void this.stop();
  }

  /**
   * Resolves with true once this attempt's report is on disk, or with false after `limitMs` or when the worker stops.
   */
  async reportStored(attempt: Attempt, limitMs: number): Promise<boolean> {
    const isStored = (): boolean => attempt.phase === LeasePhase.FORGOTTEN;
    await this.#shards.of(attempt.shard).#waits.until(isStored, limitMs);
    return isStored();
  }

  /**
   * Accepts no more runs, and waits until all running attempts have ended and their reports are on disk. Then stops the
   * worker. Waits at most `serverGraceMs` for the last reports. When called from a processor, doesn't wait for
   * the processors that have called `drain`, to avoid a deadlock. The worker then stops after they end. After
   * `timeoutMs`, calls `handBack`.
   */
  drain(timeoutMs?: number): Promise<void> {
    const caller = callingHandler();
    this.#drained ??= this.#drainAll();
    // The drain rejects too if the stop fails.
    if (timeoutMs !== undefined)
      void this.#waits.until(() => false, timeoutMs).then(() => this.handBack().catch(() => {}));
    if (caller instanceof Attempt) return this.#drainFor(caller);
    const origin = asyncOrigin();
    return new ForkedPromise(this.#drained, () => this.#drainForAwaiter(origin));
  }

  /** Waits for the drain, and looks in each tick whether a processor awaits this call. See drain-callers.ts. */
  async #drainForAwaiter(origin: object | undefined): Promise<void> {
    for (let waitedMs = 0; this.#state !== 'stopped' && this.runningCount > 0; waitedMs += tickMs) {
      await this.#waits.until(() => false, tickMs);
      const caller = callingHandler() ?? (waitedMs >= originGraceMs ? origin : undefined);
      if (caller instanceof Attempt && isRunning(caller)) return this.#drainFor(caller);
    }
    return this.#drained;
  }

  async #drainFor(caller: Attempt): Promise<void> {
    caller.hasCalledDrain = true;
    this.#waits.check();
    await this.#waits.until(() => this.#running().every(({ hasCalledDrain }) => hasCalledDrain));
    if (this.#running().length === 0) return this.#drained;
    // Usually the calling processor doesn't await `drain` and ends soon. The worker then stops, which ends this wait.
    // If the processor does await `drain`, the time limit ends the wait and prevents a deadlock.
    await this.#waits.until(() => false, callerGraceMs);
  }

  async #drainAll(): Promise<void> {
    if (this.#state === 'working') {
      this.#state = 'draining';
      this.#deadlock.isDraining = true;
      for (const waiting of this.#core.drain()) this.#returnLease(waiting);
      this.#session.drain();
      this.#planPump();
      if (this.#isHome) void this.#waits.until(() => false, slowDrainMs).then(() => this.#warnOfSlowDrain());
    }
    const extra = this.#extra().map((driver) => driver.#drainAll());
    const core = this.#core;
    const { artifacts } = this.#runner;
    const isComputing = (): boolean => core.runningCount > core.beginningCount + artifacts.count;
    do {
      await this.#waits.until(() => !isComputing());
      // The remaining attempts wait for a server: to confirm their starts, or for their arguments or results.
      await this.#waits.until(() => core.beginningCount === 0, serverGraceMs);
      await this.#waits.until(() => artifacts.count === 0 || isComputing(), transferGraceMs);
    } while (isComputing() && this.#state !== 'stopped');
    await this.#waits.until(() => core.isIdle && this.#logs.isEmpty, serverGraceMs);
    this.#warnOfUnreported();
    await Promise.all(extra);
    await this.stop();
  }

  /** The running attempts of all shards. */
  #running(): Attempt[] {
    return this.#shards.all.flatMap((driver) => [...driver.#core.held()].filter(isRunning));
  }

  #warnOfSlowDrain(): void {
    const running = this.#running();
    if (running.length === 0 || this.#state === 'stopped') return;
    const runs = running.slice(0, loggedRunsMax).map(({ runId }) => runId);
    const problem = `the worker has been draining for ${slowDrainMs / 1_000} s, and still waits for these runs`;
    const remedy =
      'to hand them back after a time, give drain() a timeoutMs. If their processor awaits drain() through a callback, await it directly';
    this.#runtime.logger.warn({ count: running.length, runs }, `${problem}: ${remedy}`);
  }

  #warnOfUnreported(): void {
    if (this.#core.unreportedCount === 0 || this.#state === 'stopped') return;
    const message =
      'the worker is stopping, but no server has acknowledged its last reports: these runs will be repeated';
    this.#runtime.logger.warn({ runs: this.#core.unreportedCount }, message);
  }

  /**
   * Aborts the running attempts, and gives all runs back. Stops the worker when the reports are on disk, or after
   * `handBackMs`. Without the reports, the runs would wait until their leases expire, and count as lost.
   */
  async handBack(): Promise<void> {
    const drivers = this.#shards.all;
    if (this.#state === 'stopped' || drivers.every((driver) => driver.#core.isIdle)) return this.stop();
    // Drain first, so that the owner doesn't send the same runs here again.
    this.#drained ??= this.#drainAll();
    for (const driver of drivers) driver.#abandon();
    await this.#waits.until(() => false, handBackMs);
    for (const driver of drivers) driver.#warnOfUnreported();
    await this.stop();
    await this.#drained;
  }

  /** Returns the leases whose processors were not called, and ends all other attempts. */
  #abandon(): void {
    const { artifacts } = this.#runner;
    const loading = [...this.#core.held()].filter((attempt) => attempt.isGuarded && artifacts.isLoading(attempt));
    for (const attempt of [...this.#begun.splice(0), ...loading]) {
      if (!this.#runner.withdraw(attempt)) continue;
      attempt.stop('worker-stops');
      if (artifacts.isLoading(attempt)) this.events.stopped(attempt, 'worker-stops');
      artifacts.ended(attempt);
      this.#returnLease(attempt);
    }
    for (const waiting of this.#core.stop()) this.#returnLease(waiting);
    this.#noted?.sweep();
    this.#steps.suspendLingering();
    this.#runner.abandonAll();
    for (const pool of this.#pools) pool.close();
    this.#flush();
    this.#waits.check();
  }

  /**
   * For the option `adoption`: stops the worker, and leaves its begun attempts to the next process. Waits at most
   * `handBackMs` for the last reports and log lines.
   */
  async release(): Promise<void> {
    const drivers = this.#shards.all;
    for (const driver of drivers) {
      driver.#isReleased = true;
      driver.#session.drain();
      driver.#leave();
      driver.#abandon();
    }
    const isSent = (driver: WorkerDriver): boolean => driver.#core.isIdle && driver.#logs.isEmpty;
    await Promise.all(drivers.map((driver) => driver.#waits.until(() => isSent(driver), handBackMs)));
    await this.stop();
  }

  /** For the option `succession`: resolves when the attempts in these extra shards have been claimed too. */
  claimedIn(shards: readonly number[]): Promise<void> {
    return this.#waits.until(() => this.#knowsShards && shards.every((shard) => this.#shards.of(shard).#hasAdopted));
  }

  /** True if the owner has just answered a ping, which it doesn't do for a proxy that was replaced. */
  get isConfirmed(): boolean {
    return this.#runtime.clock.monotonicMs() - this.#core.ownerHeardMs < confirmedMs;
  }

  /**
   * Like `release`, for the option `succession`. Holds the attempts while it waits up to `limitMs` for the last reports
   * and log lines, because a claim without them would start them again.
   */
  async passOn(limitMs: number): Promise<void> {
    const drivers = this.#shards.all;
    for (const driver of drivers) driver.#session.drain();
    const isSent = (driver: WorkerDriver): boolean => driver.#core.unreportedCount === 0 && driver.#logs.isEmpty;
    if (limitMs > 0) await Promise.all(drivers.map((driver) => driver.#waits.until(() => isSent(driver), limitMs)));
    for (const driver of drivers) driver.#leave();
    await this.stop();
  }

  /** Forgets the running attempts without reports, because another process adopts them. */
  #leave(): void {
    this.#hasAdopted = false;
    for (const attempt of [...this.#core.held()]) {
      if (this.#begun.includes(attempt) || !this.#runner.withdraw(attempt)) continue;
      attempt.isReleased = true;
      attempt.stop('worker-stops');
      this.#runner.artifacts.ended(attempt);
      this.#logs.ended(attempt);
    }
    this.#waits.check();
  }

  /**
   * For the option `adoption`: true while the attempt's session is valid. A process that was paused may have lost it to a
   * standby, so check this right before each request that starts or stops work.
   */
  holds(attempt: Attempt): boolean {
    return isRunning(attempt) && this.#shards.of(attempt.shard).#core.isValid(this.#runtime.clock.monotonicMs());
  }

  #extra(): readonly WorkerDriver[] {
    return this.#isHome ? this.#shards.all.slice(1) : [];
  }

  /** Like `handBack`, but disconnects at once, without knowing whether the reports have arrived. */
  async stop(): Promise<void> {
    if (this.#state === 'stopped') return;
    this.#state = 'stopped';
    for (const driver of this.#extra()) void driver.stop();
    this.#abandon();
    this.#logs.close();
    this.#tick?.cancel();
    this.#session.close();
    this.#waits.check();
    for (const { resolve } of this.#attached.splice(0)) resolve();
    this.#closed = Promise.all([this.#link.close(), this.#managed?.close()]);
    await this.#closed;
  }

  /** Resolves when the worker has stopped for any reason, and has closed its connections and processors. */
  async stopped(): Promise<void> {
    await this.#waits.until(() => false);
    await this.#closed;
  }

  #planTick(): void {
    const dueMs = this.#runtime.clock.monotonicMs() + tickMs;
    this.#tick = this.#runtime.clock.timer(tickMs, () => {
      const now = this.#runtime.clock.monotonicMs();
      this.#pace.timerFired(dueMs, now);
      const standsBy = this.#noted !== undefined && !this.#shards.all[0]!.#hasAdopted;
      this.#session.rest(!this.#shards.isWanted(this) && (standsBy || (this.#core.isIdle && this.#logs.isEmpty)));
      // A worker that may not start runs reports itself as full, so that the owner prefers other workers.
      const isBlocked = this.#options.mayStart?.() === false;
      this.#deadlock.tick(now);
      this.#session.isDeadlocked = this.#deadlock.isFound;
      this.#session.tick(now, isBlocked || (this.#slots.isFull && this.#shards.isSplit));
      if (this.#session.location !== undefined) this.#fallback.append(this.#session.location, now);
      if (this.#state === 'stopped') return;
      this.#checkOffline(now);
      // Return leases that have waited too long for a slot. Don't do this if the scheduler is of taskd's first release,
      // because it would immediately dispatch the same runs to this worker again.
      if (this.#ownerLimitsPrefetch) this.#returnStuck(now);
      this.#planTick();
      this.#planPump();
    });
  }

  #returnStuck(now: number): void {
    for (const stuck of this.#core.takeStuck(now)) this.#returnLease(stuck);
    if (this.#noted !== undefined) for (const unready of this.#core.takeUnready(now)) this.#returnLease(unready);
    // Keep the first, so that runs start even if each confirmation is slow.
    for (const attempt of this.#begun.splice(1).filter(isRunning)) {
      if (!isStuck(attempt, now)) this.#begun.push(attempt);
      else if (this.#runner.withdraw(attempt)) this.#returnLease(attempt);
    }
  }

  /** True if a scheduler has answered a ping recently. */
  get isConnected(): boolean {
    const silentMs = this.#runtime.clock.monotonicMs() - this.#core.ownerHeardMs;
    const isStarting = this.#attached.length > 0;
    return this.#state === 'working' && !isStarting && silentMs < disconnectedMs;
  }

  /**
   * Aborts the running attempts if no scheduler has answered for `offlineMs`. Counts ticks instead of elapsed time.
   * While this process is blocked, it can't receive an answer, so that time must not count.
   */
  #checkOffline(now: number): void {
    const { offlineMs = Number.POSITIVE_INFINITY } = this.#options;
    this.#offlineTicks = Math.min(this.#offlineTicks + 1, (now - this.#core.ownerHeardMs) / tickMs);
    if (this.#offlineTicks * tickMs < offlineMs) return;
    const running = [...this.#core.held()].filter(({ phase, stopCause }) => phase === LeasePhase.RUNNING && !stopCause);
    if (running.length === 0) return;
    const reason = `no scheduler has answered for ${offlineMs} ms (offlineMs)`;
    this.#runtime.logger.warn({ attempts: running.length }, `${reason}: aborting the running attempts`);
    for (const attempt of running) this.#runner.stop(attempt, 'lease-lost', `${reason}; another attempt may run`);
  }

  // ---- dispatches

  #pushed(push: taskd.SessionPush, { shard }: AppLocation): void {
    const now = this.#runtime.clock.monotonicMs();
    if (push.acknowledged.length > 0) this.#core.acknowledged(push.acknowledged, push.acknowledgedOffset);
    if (this.#noted !== undefined) this.#endedElsewhere(push.acknowledged);
    for (const dispatch of push.dispatches as taskd.Dispatch[]) {
      const processor =
        this.#options.processors.get(dispatch.processor) ?? this.#options.anyProcessor?.(dispatch.processor);
      // An owner of release 0.2 doesn't say so itself.
      if (this.#session.lacksSteps) dispatch.journal ??= { originMs: 0 };
      const attempt = new Attempt(dispatch, shard, processor, this.#logs, this.#options.codec);
      attempt.stepHost = this.#steps;
      attempt.app = this.#options.app ?? '';
      this.#ownerLimitsPrefetch = dispatch.number !== 0;
      if (dispatch.adopted != null) this.#adopt(attempt, dispatch.adopted as taskd.AdoptedLease, now);
      else if (this.#core.dispatched(attempt, dispatch.epoch, now) === 'return') this.#returnLease(attempt);
    }
    for (const token of push.begun) {
      const attempt = this.#core.lease(token);
      if (attempt !== undefined && this.#core.begun(attempt, now)) this.#begun.push(attempt);
    }
    for (const token of push.cancels) {
      const attempt = this.#core.lease(token);
      if (attempt === undefined) continue;
      if (isRunning(attempt) && !this.#begun.includes(attempt)) this.#runner.stop(attempt, 'cancelled');
      else {
        if (isRunning(attempt)) attempt.startedMs = now;
        const error = 'cancelled before it started';
        this.#runner.finish(attempt, { outcome: taskd.Outcome.OUTCOME_CANCELLED, error });
      }
    }
    for (const token of push.finalCancels) {
      const attempt = this.#core.lease(token);
      if (attempt !== undefined) this.#runner.cancelFinally(attempt);
    }
    this.#waits.check();
    this.#planPump();
  }

  #adopt(attempt: Attempt, { note, ranMs, logPosition, storedSteps }: taskd.AdoptedLease, now: number): void {
    if (this.#isReleased || !this.#core.adopted(attempt)) return;
    attempt.note = new Uint8Array(note);
    attempt.isAdopted = true;
    attempt.logPosition = logPosition;
    attempt.storedSteps = storedSteps;
    const { adoption } = this.#options;
    this.#runner.adopt(attempt, now, ranMs, adoption ? (adoption.reportDelayMs ?? 0) : inheritedGraceMs);
  }

  /** The owner also acknowledges the reports that other processes have appended. */
  #endedElsewhere(tokens: readonly number[]): void {
    for (const token of tokens) {
      const attempt = this.#core.lease(token);
      if (attempt === undefined) continue;
      attempt.hasEndedElsewhere = true;
      this.#runner.stop(attempt, 'lease-lost', 'the end of the attempt has been reported');
    }
  }

  /** An adopter begins nothing until it knows the worker's attempts in all shards. */
  readonly #mayBegin = (attempt: Attempt): boolean =>
    this.#shards.all.every((driver) => driver.#hasAdopted || !this.#shards.isWanted(driver)) &&
    this.#noted!.hasNote(attempt);

  #returnLease(attempt: Attempt): void {
    if (this.#session.connection !== undefined) this.#returned.push(attempt);
  }

  /** Returns the lease of a running attempt whose processor has done no work. Without a session, the next claim omits it. */
  giveBack(attempt: Attempt): void {
    const driver = this.#shards.of(attempt.shard);
    // An adopter would get an omitted lease back as begun.
    if ((this.#noted && driver.#session.connection === undefined) || !driver.#runner.withdraw(attempt)) return;
    driver.#returnLease(attempt);
    driver.#waits.check();
    this.wake();
  }

  /** True if the run's `startWithinMs` is over, so that the attempt must not start. */
  isLate({ startByMs }: Attempt): boolean {
    return startByMs !== undefined && this.#runtime.clock.monotonicMs() > startByMs;
  }

  /** Starts waiting runs if `mayStart` now allows it. */
  wake(): void {
    for (const driver of this.#shards.all) driver.#planPump();
  }

  static #awaitsServer(driver: WorkerDriver): boolean {
    return driver.#core.beginningCount + driver.#begun.length + driver.#runner.artifacts.count > 0;
  }

  static #wake(driver: WorkerDriver): void {
    driver.#planPump();
  }

  #planPump(): void {
    if (this.#isPumpPlanned) return;
    this.#isPumpPlanned = true;
    this.#runtime.clock.defer(this.#pump);
  }

  readonly #pump = (): void => {
    this.#isPumpPlanned = false;
    if (this.#state === 'stopped') return;
    const { clock } = this.#runtime;
    const beganMs = clock.monotonicMs();
    // The messages that `#flush` queues are sent together with the announcements of starts.
    this.#flush();
    for (let now = beganMs; now - beganMs < pumpMs; ) {
      const attempts = this.#next(now);
      if (attempts.length === 0) {
        this.#flush();
        for (const driver of this.#shards.all) driver.#steps.freeSlots();
        return;
      }
      const batchMs = now;
      if (!this.#start(attempts)) return;
      now = clock.monotonicMs();
      this.#pace.called(attempts.length, now - batchMs);
    }
    this.#flush();
    this.#session.connection?.flush();
    this.#planPump();
  };

  #next(now: number): Attempt[] {
    while (this.#begun.length > 0 && !isRunning(this.#begun[0]!)) this.#begun.shift();
    const burst = this.#pace.burst(now);
    const attempts = this.#begun.splice(0, burst).filter(isRunning);
    const isSerial = this.#pace.isSerial(now);
    if (isSerial && this.#shards.all.some(WorkerDriver.#awaitsServer)) return attempts;
    while (attempts.length < burst && this.#options.mayStart?.() !== false) {
      const attempt = this.#core.next(now, isSerial) ?? this.#nextAhead(now);
      if (attempt === undefined) break;
      attempts.push(attempt);
    }
    return attempts;
  }

  #nextAhead(now: number): Attempt | undefined {
    const { lookahead, slots } = this.#options;
    if (lookahead === undefined || this.#slots.used >= slots + lookahead.count()) return undefined;
    return this.#core.nextAhead(now, mayBeAhead);
  }

  /**
   * Calls the processors. Returns false if the event loop was blocked for so long that the session must be replaced.
   * The runs that didn't start then go back to the scheduler.
   */
  #start(attempts: readonly Attempt[]): boolean {
    const { signals } = this.#session;
    assert(signals !== undefined, 'runs start only while there is a session');
    const { clock } = this.#runtime;
    const beganMs = clock.monotonicMs();
    signals.heartbeat(beganMs);
    let isOpen = this.#session.announce(attempts);
    for (const attempt of attempts) {
      isOpen &&= signals.call();
      // All these attempts get the same start time. That is accurate enough, because only quick calls are grouped.
      if (!isOpen) this.#core.drop(attempt);
      else if (this.isLate(attempt)) this.giveBack(attempt);
      else if (this.#noted !== undefined && !this.holds(attempt)) this.giveBack(attempt);
      else {
        this.#noted?.started(attempt);
        this.#runner.start(attempt, beganMs);
      }
    }
    signals.called();
    if (!isOpen) this.#session.renew();
    return isOpen;
  }

  // ---- reports

  #flush(): void {
    const { connection, location } = this.#session;
    if (connection === undefined || location === undefined) return;
    const { shard } = location;
    // A claim that is still open would undo the return of a lease that it lists.
    const mayReturn = this.#options.lookahead === undefined || this.#session.logTarget !== undefined;
    if (mayReturn && this.#returned.length > 0)
      connection.send(returnLeases, leaseList(shard, this.#returned.splice(0)));
    this.#noted?.sweep();
    const beginning = this.#core.takeBeginning(this.#runtime.clock.monotonicMs(), this.#noted && this.#mayBegin);
    if (beginning.length > 0) {
      const leases = leaseList(shard, beginning);
      connection.send(beginLeases, this.#noted ? { ...leases, notes: beginning.map(({ note }) => note!) } : leases);
    }
    this.#logs.flushEnded();
    for (;;) {
      const taken = this.#core.takeReports(reportsCountMax);
      if (taken.length === 0) return;
      for (const part of inFrames(taken)) connection.send(reports, { shard, reports: part });
    }
  }
}

function isRunning({ phase }: Attempt): boolean {
  return phase === LeasePhase.RUNNING;
}

function mayBeAhead({ timeoutMs, argumentsArtifact }: Attempt): boolean {
  return argumentsArtifact === '' && (timeoutMs === 0 || timeoutMs >= aheadTimeoutMsMin);
}

interface Wait {
  readonly isOver: () => boolean;
  readonly done: () => void;
  timer: Timer | undefined;
}

/** Lets a worker wait until a condition holds, for example while draining. */
class Waits {
  readonly #clock: Clock;
  readonly #isStopped: () => boolean;
  #waits: Wait[] = [];

  constructor(clock: Clock, isStopped: () => boolean) {
    this.#clock = clock;
    this.#isStopped = isStopped;
  }

  /** Resolves when `isOver` returns true, when the worker has stopped, or after `limitMs`. */
  until(isOver: () => boolean, limitMs?: number): Promise<void> {
    if (this.#isStopped() || isOver()) return Promise.resolve();
    return new Promise((done) => {
      const wait: Wait = { isOver, done, timer: undefined };
      if (limitMs !== undefined) wait.timer = this.#clock.timer(limitMs, () => this.#end(wait));
      this.#waits.push(wait);
    });
  }

  /**
   * Ends the waits whose condition now holds. Call this after any change that a condition depends on, for example when
   * a report is created or acknowledged.
   */
  check(): void {
    // Calling `#end` during iteration is safe, because it replaces the array instead of mutating it.
    for (const wait of this.#waits) if (this.#isStopped() || wait.isOver()) this.#end(wait);
  }

  #end(wait: Wait): void {
    this.#waits = this.#waits.filter((each) => each !== wait);
    wait.timer?.cancel();
    wait.done();
  }
}

function leaseList(shard: number, leases: readonly Attempt[]): { shard: number; runs: number[]; tokens: number[] } {
  return { shard, runs: leases.map(({ run }) => run), tokens: leases.map(({ token }) => token) };
}
