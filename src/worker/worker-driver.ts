/**
 * Starts and stops a worker. The work is done by one `LeaseDriver` for each shard of the app: see shard-drivers.ts.
 *
 * States: `IDLE ── start ──► WORKING ── drain ──► DRAINING ── all reported ──► STOPPED`. `handBack` drains without
 * waiting for the attempts. `stop` leads to STOPPED from any state.
 */

import { invalid } from '../base/errors.js';
import { outsideScope } from '../runtime/node/scope.js';
import { responsibleHandler, ShutdownPromise } from '../runtime/node/who-awaits.js';
import type { Runtime } from '../runtime/runtime.js';
import { Attempt } from './attempts/attempt.js';
import { type HeldLease, isRunning } from './lease-core.js';
import {
  type HomeEvents,
  LeaseDriver,
  type LeaseDriverOptions,
  type WorkerParts,
  type WorkerState,
} from './lease-driver.js';
import type { OwnJobs } from './own-jobs.js';
import type { OwnerLink } from './owner-link.js';
import type { WorkerSize } from './owner-session.js';
import { type Lifecycle, ManagedProcessors } from './processors/managed-processors.js';
import { ProcessorPool } from './processors/processor-pool.js';
import { ShardDrivers } from './shard-drivers.js';
import { SlotDeadlock } from './slot-deadlock.js';
import { Slots } from './slots.js';
import { StartNotices } from './start-notices.js';
import { StepCallers } from './steps/step-callers.js';

import { WaitReports } from './wait-reports.js';
import type { Waits } from './waits.js';
import { WorkerEmitter } from './worker-events.js';

/** `isConnected` becomes false after this long without a ping reply. A normal scheduler takeover is faster. */
const disconnectedMs = 10_000;
/** How long `handBack` waits for its reports to be on disk. That leaves time to append them, if the owner is away. */
export const handBackMs = 3_000;
/** A processor that awaits a drain may end the process next, so the reports of the other runs get this long. */
const lastReportsMs = 500;
/** A drain logs the runs that it still waits for after this long. By default, Kubernetes kills a pod after 30 s. */
const slowDrainMs = 20_000;
const loggedRunsMax = 10;
/** The attempts that await a drain. All workers share this, because their processors may drain each other's worker. */
const awaitingDrain = new WeakSet<object>();

export interface WorkerDriverOptions extends LeaseDriverOptions {
  /** The processors to start and close, with their names. */
  readonly managed?: ReadonlyMap<Lifecycle, string>;
  readonly ownJobs?: OwnJobs | undefined;
  /** The addresses that the program has given. With them, a start that waits logs what it waits for. */
  readonly servers?: string;
}

export class WorkerDriver {
  readonly events: WorkerEmitter;
  protected readonly shards: ShardDrivers<LeaseDriver>;
  readonly #parts: WorkerParts;
  readonly #link: OwnerLink;
  /** The home shard's waits. They are also checked when an attempt of another shard ends. */
  readonly #waits: Waits;
  readonly #managed: ManagedProcessors | undefined;
  readonly #ownJobs: OwnJobs | undefined;
  /** Settles the promise of `start`. Undefined once that is done. */
  #starting: { readonly resolve: () => void; readonly reject: (error: Error) => void } | undefined;
  readonly #servers: string | undefined;
  #notices: StartNotices | undefined;
  #drained: Promise<void> | undefined;
  /** When the first `timeoutMs` of a drain ends. */
  #drainEndMs = Number.POSITIVE_INFINITY;
  #closed: Promise<unknown> | undefined;

  constructor(runtime: Runtime, link: OwnerLink, options: WorkerDriverOptions) {
    const events = new WorkerEmitter(runtime.clock, runtime.logger);
    const slots = new Slots(options.slots);
    const deadlock = new SlotDeadlock(options, slots, () => this.#held(), events);
    const callers = new StepCallers(runtime.clock, () => this.shards.home.session);
    const waitReports = new WaitReports(
      () => this.#running(),
      () => this.shards.all.map(({ session }) => session),
    );
    const home: HomeEvents = {
      claimed: () => {
        if (this.#endStart() && this.state === 'working') events.ready();
      },
      refused: (error) => this.#failStart(error),
      startDelayed: options.servers === undefined ? undefined : (error) => events.error(error),
      extraShards: (shards) => {
        if (this.state === 'working') this.shards.follow(shards);
        this.shards.areKnown = true;
      },
      standsBy: () => this.shards.standBy(),
      abandoned: () => {
        for (const each of options.processors.values()) if (each instanceof ProcessorPool) each.close();
      },
    };
    this.events = events;
    this.#link = link;
    this.#ownJobs = options.ownJobs;
    this.#servers = options.servers;
    this.#parts = { runtime, options, events, slots, deadlock, callers, waitReports, state: 'idle' };
    this.shards = new ShardDrivers(
      link,
      (all, to) => new LeaseDriver(this.#parts, all, to, to === link ? home : undefined),
    );
    this.#waits = this.shards.home.waits;
    if (options.managed?.size) {
      this.#managed = new ManagedProcessors(runtime.clock, options.managed, (...details) => events.trouble(...details));
    }
  }

  get state(): WorkerState {
    return this.#parts.state;
  }

  get runningCount(): number {
    return this.shards.all.reduce((sum, { core }) => sum + core.runningCount, 0);
  }

  /** True if a scheduler has answered a ping recently. */
  get isConnected(): boolean {
    return this.state === 'working' && this.#starting === undefined && this.silentMs < disconnectedMs;
  }

  /** The time since the owner of the home shard has last answered. */
  protected get silentMs(): number {
    return this.#parts.runtime.clock.monotonicMs() - this.shards.home.core.ownerHeardMs;
  }

  /**
   * Connects to the scheduler that owns the app's shard, and retries until it succeeds. Resolves when this scheduler
   * can dispatch runs to the worker, or when the worker is stopped. If a managed processor can't start, or the
   * cluster refuses the worker's token, stops the worker and rejects. Calls `connecting` when all that needs no server is done.
   */
  start(connecting?: () => void): Promise<void> {
    if (this.state !== 'idle') return Promise.reject(invalid('a worker can be started only once: create a new one'));
    this.#parts.state = 'working';
    let isPrepared = false;
    const connect = (): void => {
      isPrepared = true;
      if (this.state === 'working') outsideScope(() => this.shards.home.start());
      connecting?.();
    };
    const cause = (): string =>
      isPrepared ? this.shards.home.session.delayCause : "a processor's start() or the codec has not returned";
    if (this.#servers !== undefined) {
      const { runtime, options } = this.#parts;
      const fields = { worker: options.workerId, servers: this.#servers };
      this.#notices = outsideScope(() => new StartNotices(runtime, fields, cause));
    }
    const declared = this.#ownJobs?.(this.#parts.options.declarations ?? []).then((brought) => {
      // The sessions with extra shards are made later, from these options.
      this.#parts.options = { ...this.#parts.options, declarations: brought.declarations };
      this.shards.home.session.bring(brought);
    });
    if (this.#managed === undefined && declared === undefined) connect();
    else Promise.all([declared, this.#managed?.start()]).then(connect, (error: Error) => this.#failStart(error));
    return new Promise((resolve, reject) => (this.#starting = { resolve, reject }));
  }

  /** Like `start`, but resolves when the worker begins to connect. A later error becomes the event `fatal`. */
  startInBackground(): Promise<void> {
    return new Promise((resolve, reject) => {
      let fail: (error: Error) => void = reject;
      const connecting = (): void => {
        fail = (error) => this.events.fatal(error);
        resolve();
      };
      this.start(connecting).then(resolve, (error: Error) => fail(error));
    });
  }

  resize(size: WorkerSize): void {
    const parts = this.#parts;
    if (size.slots === parts.slots.limit) return;
    parts.slots.limit = size.slots;
    parts.options = { ...parts.options, ...size };
    for (const { session } of this.shards.all) outsideScope(() => session.resize(size));
  }

  /** Resolves the promise of `start`. Returns false if that wasn't pending. */
  #endStart(): boolean {
    const starting = this.#starting;
    this.#starting = undefined;
    if (starting !== undefined) this.#notices?.end(this.state === 'working');
    starting?.resolve();
    return starting !== undefined;
  }

  #failStart(error: Error): void {
    this.#starting?.reject(error);
    void this.stop();
  }

  /**
   * Accepts no more runs, and waits until all running attempts have ended and their reports are on disk. Then stops the
   * worker. Waits only a few seconds for the last reports. A processor that awaits the result waits only for the other
   * processors, and the worker stops after it has ended. After `timeoutMs`, calls `handBack`. For `waitForCaller`, see
   * `DrainOptions`.
   */
  drain(timeoutMs?: number, waitForCaller?: boolean): Promise<void> {
    const { runtime } = this.#parts;
    const nowMs = runtime.clock.monotonicMs();
    this.#drained ??= outsideScope(() => this.#drainAll());
    if (timeoutMs !== undefined) {
      this.#drainEndMs = Math.min(this.#drainEndMs, nowMs + timeoutMs);
      // The drain rejects too if the stop fails.
      void this.#waits.untilStopped(timeoutMs).then(() => this.handBack().catch(() => {}));
    }
    if (waitForCaller === true) return this.#drained;
    if (waitForCaller === false)
      return Promise.race([this.#drained, this.#waitForOthers(responsibleHandler()) ?? this.#drained]);
    return new ShutdownPromise(runtime, {
      ended: this.#drained,
      hasLimit: Number.isFinite(this.#drainEndMs),
      abortMs: (handler) =>
        handler instanceof Attempt && handler.timeoutMs > 0
          ? Math.min(this.#drainEndMs, handler.startedMs + handler.timeoutMs)
          : this.#drainEndMs,
      // A guarded run has only one attempt, or a deadline for its next one.
      isRepeatable: (handler) => !leasesOf(handler).some(({ isGuarded }) => isGuarded),
      waitForOthers: (handler) => this.#waitForOthers(handler),
    });
  }

  /** See `Shutdown.waitForOthers`. */
  #waitForOthers(handler: object | undefined): Promise<void> | undefined {
    const own = leasesOf(handler);
    return own.some(isRunning) ? this.#untilOthersEnd(own) : undefined;
  }

  async #untilOthersEnd(own: readonly object[]): Promise<void> {
    for (const attempt of own) awaitingDrain.add(attempt);
    this.#waits.check();
    await this.#waits.until(() => this.#running().every((attempt) => awaitingDrain.has(attempt)));
    await (this.#running().length === 0 ? this.#drained : this.#waits.untilStopped(lastReportsMs));
  }

  /** Takes no more runs, but stays connected until `drain` or `stop`. */
  beginDrain(): void {
    if (this.state !== 'working') return;
    this.#parts.state = 'draining';
    this.#parts.deadlock.isDraining = true;
    for (const driver of this.shards.all) driver.beginDrain();
    void this.#waits.untilStopped(slowDrainMs).then(() => this.#warnOfSlowDrain());
  }

  async #drainAll(): Promise<void> {
    this.beginDrain();
    const extra = this.shards.extra.map((driver) => driver.drained().then(() => driver.stop()));
    await this.shards.home.drained();
    await Promise.all(extra);
    await this.stop();
  }

  /** The attempts of all shards, including prefetched ones. */
  #held(): Attempt[] {
    return this.shards.all.flatMap((driver) => [...driver.core.held()]);
  }

  #running(): Attempt[] {
    return this.#held().filter(isRunning);
  }

  #warnOfSlowDrain(): void {
    const running = this.#running();
    if (running.length === 0 || this.state === 'stopped') return;
    const runs = running.slice(0, loggedRunsMax).map(({ runId }) => runId);
    const problem = `the worker has been draining for ${slowDrainMs / 1_000} s, and still waits for these runs`;
    const remedy =
      'to hand them back after a time, give drain() a timeoutMs. If their processor awaits drain() through a callback, give it waitForCaller: false';
    this.#parts.runtime.logger.warn({ count: running.length, runs }, `${problem}: ${remedy}`);
  }

  /**
   * Aborts the running attempts, and gives all runs back. Stops the worker when the reports are on disk, or after
   * `handBackMs`. Without the reports, the runs would wait until their leases expire, and count as lost.
   */
  async handBack(): Promise<void> {
    const drivers = this.shards.all;
    if (this.state === 'stopped' || drivers.every((driver) => driver.core.isIdle && !driver.mayLoseBranches))
      return this.stop();
    // Drain first, so that the owner doesn't send the same runs here again.
    this.#drained ??= outsideScope(() => this.#drainAll());
    for (const driver of drivers) outsideScope(() => driver.abandon());
    await this.#waits.untilStopped(handBackMs);
    for (const driver of drivers) driver.warnOfUnreported();
    await this.stop();
    await this.#drained;
  }

  /** Like `handBack`, but disconnects at once, without knowing whether the reports have arrived. */
  async stop(): Promise<void> {
    if (this.state === 'stopped') return;
    this.#parts.state = 'stopped';
    for (const driver of [...this.shards.extra, this.shards.home]) driver.stop();
    this.#endStart();
    this.#closed = Promise.all([this.#link.close(), this.#managed?.close()]);
    await this.#closed;
  }

  /** Resolves when the worker has stopped for any reason, and has closed its connections and processors. */
  async stopped(): Promise<void> {
    await this.#waits.untilStopped();
    await this.#closed;
  }
}

/** The leases for which a processor was called. Empty if `handler` is no attempt. */
function leasesOf(handler: object | undefined): HeldLease[] {
  return handler instanceof Attempt ? [...(handler.batch?.leases ?? [handler])] : [];
}
