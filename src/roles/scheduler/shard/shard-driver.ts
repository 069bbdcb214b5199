/**
 * Drives one shard: replays its log in the core, acquires the shard, performs the core's effects, and writes the core's
 * decisions to the log.
 *
 * States: `READING ── caught up ──► FOLLOWING ── assigned ──► ACQUIRING ── read back ──► ACTIVE`. An ACTIVE driver
 * returns to FOLLOWING if another process acquires the shard, and to READING if an append fails. The driver enters
 * STOPPED when `stop` is called, and LOST if the log can't be read any further.
 *
 * Inputs (log batches, `caughtUp` notifications and worker messages) go to the core as they arrive. Each input
 * schedules a *turn*, a deferred call that handles all inputs so far. A turn has these steps:
 * 1. Perform the effects that the input caused. Messages to workers are collected by session. Answer the requests
 *    whose steps have been replayed.
 * 2. Append the workers' reports and steps and the core's decisions to the log, in one append.
 * 3. Perform the effects that the decisions caused.
 * 4. Send the collected messages of each session.
 *
 * In a standstill (see standstill.ts), the core gets no records and makes no decisions. The other steps go on.
 *
 * A run is sent to a worker only after its lease record has been written to the log and read back.
 */

import { smallReportBytes } from '../../../base/disk-pressure.js';
import { ErrorCode, isTaskdError, notReady, Retry, TaskdError } from '../../../base/errors.js';
import { loggedText } from '../../../base/logged-error.js';
import { MemoryPool } from '../../../base/memory-pool.js';
import { isAmple, poolBytes } from '../../../base/pool-sizes.js';
import type { OwnReason } from '../../../base/reason-sentences.js';
import { pickerNamed, pickerNames } from '../../../discovery/pickers/picker-names.js';
import { newerData, ownRelease, type Release } from '../../../model/releases.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import type { Timer } from '../../../runtime/clock.js';
import { type Address, formatAddress } from '../../../runtime/net.js';
import type { Runtime } from '../../../runtime/runtime.js';
import { runSlices } from '../../../runtime/slices.js';
import { elapse } from '../../../runtime/waiting.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { NewRecord } from '../../../storage/batch/record.js';
import { type CommittedBatch, needsRepair, type TaskLog } from '../../../storage/state-machine/task-log.js';
import { type BatchCheck, knownTypes, stopAtNewerData } from '../../../storage/state-machine/unknown-records.js';
import type { ShardAssignment } from '../assignment/shard-assignment.js';
import { noBytes, tryDecode } from '../core/formats/hot-records.js';
import type { DispatchEffect, Effect, WarningEffect } from '../core/owner/decisions/effects.js';
import type { Shortage } from '../core/owner/decisions/shortage.js';
import type { JobDirectory } from '../core/owner/jobs/dependencies.js';
import { planJob } from '../core/owner/jobs/job-planner.js';
import type { HomeTasks } from '../core/owner/tasks/task-copies.js';
import { ShardCore, type ShardCoreOptions } from '../core/shard-core.js';
import type { OtherShards } from '../core/tables/gates/gate-checks.js';
import { ReadBarrier } from '../queries/read-barrier.js';
import { StaleGuard } from '../queries/stale-guard.js';
import { Waiters } from '../queries/waiters.js';
import { DispatchSender, type InputReader } from '../sessions/dispatch-sender.js';
import { sendPreparation } from '../sessions/preparation-sender.js';
import { SessionService } from '../sessions/session-service.js';
import { type StepMemory, StepStore } from '../steps/step-store.js';
import { LazySubscription } from './lazy-subscription.js';
import type { LoadQueue } from './load-queue.js';
import { RecordReader } from './record-reader.js';
import { loadCheckpoint } from './shard-loader.js';
import { ShardWarnings } from './shard-warnings.js';
import { type ShardReader, Standstill } from './standstill.js';
import { WriteBlock } from './write-block.js';

/** Maximum number of appends in flight. At the limit, further decisions wait and are batched into one append. */
const appendsMax = 4;
/** The disk space to leave for each append that `log.pressure` may not count yet. */
const inFlightBytes = 4 * 1024 * 1024;
const reacquireMs = 500;
/** How often to check whether all schedulers now support newer replay rules. */
const rulesCheckMs = 1_000;

/** The shard's state is considered stale after this long without a `caughtUp` notification. */
const silentMs = 5_000;
/** While its shard assignment is unknown, this process acquires any shard that has had no owner for this long. */
const unassignedMs = 10_000;

type DriverState = 'reading' | 'following' | 'acquiring' | 'active' | 'lost' | 'stopped';

/** What the driver of a shard needs to know about the scheduler process in which it runs. */
export interface SchedulerProcess {
  readonly nodeId: string;
  readonly address: () => Address;
  /** See `ShardCoreOptions.endedRunsMax`. */
  readonly endedRunsMax?: number | undefined;
  /**
   * Resolves with the replay rules for the next Acquire of a shard that has the rules `current`, or with undefined while
   * the cluster is below the floor. Never rejects.
   */
  readonly replayRules: (current: number) => Promise<number | undefined>;
  /** The scheduler stops at newer rules than those of this release. Default: `ownRelease`. */
  readonly release?: Release | undefined;
  readonly assignment: Pick<ShardAssignment, 'isInReserve' | 'isMine'>;
  /**
   * True while this process owns no shard, and acquires none. It then decides nothing, so no limit, dependency or call
   * depends on how recent its state is.
   */
  readonly mayLag: () => boolean;
  readonly loads?: LoadQueue | undefined;
  /** See cluster-jobs.ts. */
  readonly jobs: JobDirectory & InputReader & { passSuccesses(driver: ShardDriver): void };
  /** Carries changes between shards: see call-relay.ts and split/shared-throttles.ts. */
  readonly relay: { turn(driver: ShardDriver): void };
  readonly warnInRunLog: (driver: ShardDriver, warning: WarningEffect) => void;
  /** Returns how many leases the owner of `shard` is allowed to grant for the app now. See `SharedLimits.allowance`. */
  readonly allowance: (shard: number, appId: number) => number;
  /** See `ShardCoreOptions.deadlockOf`. */
  readonly deadlockOf?: (shard: number, run: number) => OwnReason | undefined;
  readonly homeBudget?: ShardCoreOptions['homeBudget'];
  readonly foreignLeases?: ShardCoreOptions['foreignLeases'];
  readonly foreignWork?: ShardCoreOptions['foreignWork'];
  /** See `ShardCoreOptions.otherShards`. */
  readonly otherShards?: (shard: number, appId: number) => OtherShards | undefined;
  /** See `ShardCoreOptions.homeTasks`. */
  readonly homeTasks?: (shard: number, appId: number) => ReturnType<HomeTasks>;
  readonly memory?: (StepMemory & { check(): void; replayed(records: readonly NewRecord[]): void }) | undefined;
  /** See `ShardCoreOptions.argumentsBytesMax`. */
  readonly argumentsBytesMax?: number | undefined;
  /** Undefined unless disk space or memory is low. */
  readonly shortage: (driver: ShardDriver) => Shortage | undefined;
  /** Returns the id for a new worker session. Each id is higher than the previous one. */
  readonly nextSessionId: () => number;
  /** Call this if a log was restored from an older copy and has lost records that were already read. */
  readonly logReplaced: () => void;
  /** Call this if another scheduler has trimmed records that this process has not read yet. */
  readonly logTrimmed: (shard: number) => void;
  /**
   * Call this if the broker can't find a shard's log. If the broker has switched to a different data folder, the
   * scheduler rebuilds its state. If the folder is unchanged, the scheduler calls the `onSameFolder` callback.
   */
  readonly logMissing: (onSameFolder: () => void) => void;
}

export class ShardDriver {
  readonly shard: number;
  readonly log: TaskLog;
  readonly core: ShardCore;
  readonly sessions: SessionService;
  readonly steps: StepStore;
  readonly waiters: Waiters = new Waiters();
  readonly staleGuard: StaleGuard;
  readonly barrier: ReadBarrier;
  readonly standstill: Standstill;
  /** Reads records that the core no longer keeps. */
  readonly records: RecordReader;
  /** On a small server, long pages of journals take turns here. */
  readonly journalPages: MemoryPool | undefined;
  readonly #runtime: Runtime;
  readonly #scheduler: SchedulerProcess;
  readonly #warnings: ShardWarnings;
  readonly #sender: DispatchSender;
  readonly #block: WriteBlock;
  readonly #release: Release;
  readonly #knowsTypes: BatchCheck;
  #subscription: LazySubscription | undefined;
  #state: DriverState = 'reading';
  #reports: NewRecord[] = [];
  /** Set if the log is damaged. An operator must repair the log before this process can acquire the shard. */
  #damage: TaskdError | undefined;
  /** The epoch in which an append failed because of damage. Undefined if the damage was found by reading. */
  #refusedEpoch: number | undefined;
  #appendsInFlight = 0;
  /** Acknowledged appends that end at or below `#unreadEnd`. A remote log's `pressure` counts them once they are read. */
  #unreadAppends = 0;
  #unreadEnd = 0;
  #isTurnPlanned = false;
  #wake: Timer | undefined;
  #wakeAtMs: number = Number.POSITIVE_INFINITY;
  #retry: Timer | undefined;
  #rulesCheckedMs: number = Number.NEGATIVE_INFINITY;
  /** When the end of the log was last checked. */
  #logReadMs = 0;
  /** The shard's epoch at the last call of `#mayAcquire`. */
  #seenEpoch = -1;
  /** When this process first saw `#seenEpoch`, that is, when it learned of the shard's current owner. */
  #seenMs: number;
  /** Every record that was committed before this time has been replayed. By the monotonic clock. */
  checkedMs: number = Number.NEGATIVE_INFINITY;
  /** Counters for metrics. */
  dispatchesTotal = 0;
  decisionsTotal = 0;
  /** Number of batches and parts read while loading a checkpoint. They don't advance `core.nextOffset`. */
  loadedBatches = 0;
  /** How much of the checkpoint has been loaded, from 0 to 1. */
  checkpointShare = 0;
  /** Called after each turn that has sent runs to workers. */
  onDispatched: () => void = () => {};
  /** True while the shard may have forgotten ended runs that are still on their way to the history. */
  isHistoryBehind: () => boolean = () => false;
  /** Like `isHistoryBehind`, but also true while nothing is written to the history, so that waiting may not help. */
  historyLacksRuns: () => boolean = () => false;

  constructor(runtime: Runtime, shard: number, log: TaskLog, owner: SchedulerProcess) {
    this.#runtime = runtime;
    this.#seenMs = runtime.clock.monotonicMs();
    this.shard = shard;
    this.log = log;
    this.staleGuard = new StaleGuard(runtime.clock, () => this.#subscription?.poke());
    this.barrier = new ReadBarrier(runtime.clock, {
      nextOffset: () => this.core.nextOffset,
      isAtEnd: () => this.#subscription?.isAtEnd() === true,
      isBusy: () => this.staleGuard.isBehind || this.staleGuard.isInRecord,
      check: () => this.#subscription?.poke(true),
    });
    this.standstill = new Standstill(runtime.clock, log, {
      nextOffset: () => this.core.nextOffset,
      isLoaded: () => !this.isLoading,
      began: () => this.staleGuard.fallsBehind(),
      lookedAhead: (beganMs) => this.#lookedAhead(beganMs),
      ended: () => this.#planTurn(),
    });
    this.#scheduler = owner;
    this.#warnings = new ShardWarnings(runtime, shard);
    this.#release = owner.release ?? ownRelease;
    this.#knowsTypes = knownTypes(runtime, `shard ${shard}`, taskd.RecordType);
    this.#block = new WriteBlock(runtime, shard);
    this.core = new ShardCore(runtime.clock.wallMs(), {
      planner: planJob,
      shard,
      endedRunsMax: owner.endedRunsMax,
      argumentsBytesMax: owner.argumentsBytesMax,
      directory: owner.jobs,
      homeBudget: owner.homeBudget,
      foreignLeases: owner.foreignLeases,
      foreignWork: owner.foreignWork,
      otherShards: (appId) => owner.otherShards?.(shard, appId),
      homeTasks: (appId) => owner.homeTasks?.(shard, appId) ?? 'here',
      deadlockOf: (run) => owner.deadlockOf?.(shard, run),
      allowance: (appId) => owner.allowance(shard, appId),
      pickers: (name) => (pickerNames().includes(name) ? pickerNamed(name, runtime) : undefined),
    });
    this.records = new RecordReader(log, runtime.clock, this.core.checkpoints.space, runtime);
    this.journalPages = isAmple(runtime) ? undefined : new MemoryPool(poolBytes(runtime, 'logReads'));
    this.sessions = new SessionService(runtime, this.core, {
      nextSessionId: () => owner.nextSessionId(),
      noSession: () => this.#noSession(),
      notOwner: () => this.notOwner(),
      changed: () => this.#planTurn(),
      checkLog: () => this.#subscription?.poke(),
      append: (records) => {
        for (const record of records) this.#reports.push(record);
      },
    });
    const append = (records: readonly NewRecord[]): void => {
      for (const record of records) this.#reports.push(record);
      this.#planTurn();
    };
    const monotonicMs = (): number => runtime.clock.monotonicMs();
    this.steps = new StepStore(this.core, {
      notOwner: () => this.notOwner(),
      monotonicMs,
      append,
      memory: owner.memory,
    });
    this.#sender = new DispatchSender(runtime, this, owner.jobs, append);
  }

  get state(): DriverState {
    return this.#state;
  }

  get pageSizeMax(): number | undefined {
    return this.#runtime.pageSizeMax;
  }

  /** True in the states FOLLOWING and ACTIVE: the core has caught up with the log, and replays new records. */
  get isFollowing(): boolean {
    return this.#state === 'active' || this.#state === 'following';
  }

  /** True if `isFollowing` is true and the driver has reached the end of the log within the last `silentMs`. */
  get isCurrent(): boolean {
    return this.isFollowing && this.#runtime.clock.monotonicMs() - this.#logReadMs < silentMs;
  }

  /** True if `isCurrent` is true, or only a standstill prevents that, also that of a takeover. */
  get isHealthy(): boolean {
    return this.isCurrent || ((this.isFollowing || this.#state === 'acquiring') && this.staleGuard.isBehind);
  }

  /** True until the driver has read the log to its end for the first time, unless damage prevents that. */
  get isLoading(): boolean {
    return !Number.isFinite(this.checkedMs) && !this.isDamaged;
  }

  /** True if the core is up to date, but our Acquire record can't be written. Queries are still answered then. */
  get isReadOnly(): boolean {
    if (!this.#block.isBlocked || this.isDamaged || this.staleGuard.isLogAway) return false;
    return this.#runtime.clock.monotonicMs() - this.#logReadMs < silentMs;
  }

  /** True if the shard can't be served until an operator has repaired its log. */
  get isDamaged(): boolean {
    return this.#damage !== undefined;
  }

  /** Why the shard is damaged. Empty if it isn't. */
  get damage(): string {
    return this.#damage?.message ?? '';
  }

  /** True while decisions or reports are being written. */
  get isWriting(): boolean {
    return this.#appendsInFlight > 0;
  }

  /** True if there is input that the next turn has yet to handle. */
  get isTurnPlanned(): boolean {
    return this.#isTurnPlanned;
  }

  /** For `first`, see `Standstill.read`. */
  start(first: readonly CommittedBatch[] = []): void {
    const subscription = this.standstill.read(this.core.nextOffset, this.#reader(), first);
    // While the disk is short of space, the owner trims the log without waiting for other readers.
    const mayLag = (): boolean =>
      this.#state === 'following' && this.log.pressure === undefined && this.#scheduler.mayLag();
    this.#subscription = new LazySubscription(this.#runtime.clock, subscription, mayLag);
  }

  /** Call this when shards were assigned to this process. */
  assignmentChanged(): void {
    if (this.#state === 'following') this.#subscription?.poke();
  }

  /** Makes the following `stop` write nothing. Used when the shard's log was replaced, for example by a backup. */
  abandon(): void {
    this.core.abandon();
    this.#reports = [];
  }

  /** If this process owns the shard, ends the epoch at once, and acquires the shard again. */
  endEpoch(): void {
    if (this.#state === 'active' || this.#state === 'acquiring') this.#reacquireIn(0);
  }

  /** Releases the shard and ends its sessions. Resolves once the Release is on disk or the write has failed. */
  async stop(): Promise<void> {
    if (this.#state === 'stopped') return;
    const release = this.core.release();
    const reports = this.#reports;
    this.#reports = [];
    this.#setState('stopped');
    this.#block.clear(false);
    this.#wake?.cancel();
    this.#retry?.cancel();
    this.steps.failAll(this.notOwner());
    this.sessions.endAll(this.notOwner());
    this.waiters.failAll(this.notOwner());
    this.staleGuard.isInRecord = false;
    this.staleGuard.release();
    this.barrier.close();
    const last = release === undefined ? reports : [...reports, release];
    try {
      if (last.length > 0) await this.log.append(last, BatchClass.OWNER);
    } catch (error) {
      this.#runtime.logger.warn(
        { shard: this.shard, error: loggedText(error) },
        'the release of a shard was not written',
      );
    }
    this.#subscription?.close();
    this.records.close();
  }

  /**
   * Returns the error that says why this process can't handle calls for the shard now. If another scheduler is known to
   * own the shard, the error includes that scheduler's address as a hint.
   */
  notOwner(): TaskdError {
    const isElsewhere = this.#state === 'following' || this.#state === 'stopped';
    const cause = isElsewhere ? undefined : this.#damage;
    const name = `shard ${this.shard}`;
    if (cause !== undefined) {
      return new TaskdError(ErrorCode.STORAGE_FAILED, `${name} is out of service: ${cause.message}`, { cause });
    }
    if (this.isReadOnly) {
      return notReady(`${name} is read-only, because its log accepts no records: ${this.#block.reason}`, 1_000);
    }
    if (this.#state === 'reading' && this.isLoading) {
      const percent = Math.floor(100 * this.checkpointShare);
      const progress = percent > 0 && percent < 100 ? `, and ${percent} % of its checkpoint is loaded` : '';
      const remedy = 'try again later, because that takes longer the more runs it has';
      return notReady(`${name} is loading, so its log is being read${progress}: ${remedy}`, 50);
    }
    if (this.#state === 'reading' || this.#state === 'acquiring') {
      return notReady(`${name} is being taken over: its log is being read`, 50);
    }
    const { owner } = this.core;
    const hint = owner === undefined || owner.owner === this.#scheduler.nodeId ? {} : { hint: formatAddress(owner) };
    return new TaskdError(ErrorCode.NOT_OWNER, `${name} is not owned here`, { retry: Retry.OTHER, ...hint });
  }

  /**
   * Schedules a turn. Call this after a core method that may add an effect, such as `watchRun`, because effects are
   * performed only in a turn.
   */
  planEffects(): void {
    this.#planTurn();
  }

  /** Schedules a turn and a check for new records. With a remote broker, the check costs a call. */
  checkLog(): void {
    this.#subscription?.poke();
    this.#planTurn();
  }

  #noSession(): TaskdError {
    if (this.#state !== 'active') return this.notOwner();
    return new TaskdError(ErrorCode.NOT_FOUND, 'this connection has no session on that shard: attach first');
  }

  /** A suspension of the host needs no timer of its own, because each periodic check of the log causes a turn. */
  #observeSuspensions(): void {
    this.core.observeSuspensions(this.#runtime.clock.suspendedMs?.() ?? 0);
  }

  // ---- the log

  #reader(): ShardReader {
    return {
      isSlow: true,
      batch: (batch) => {
        if (!this.#knowsRules(batch) || !this.#knowsTypes(batch)) return this.#stopReading();
        this.sessions.lastRead.offset = batch.baseOffset;
        this.sessions.lastRead.appendMs = batch.appendTimestampMs;
        this.#observeSuspensions();
        if (this.core.mayTakeLong(batch)) return this.#replayInSlices(batch);
        this.core.replay(batch, this.#runtime.clock.monotonicMs());
        this.#replayed(batch);
      },
      preview: (batch) => {
        this.#observeSuspensions();
        const isTaken = this.core.preview(batch, this.#runtime.clock.monotonicMs());
        if (!isTaken) return false;
        this.#scheduler.memory?.replayed(batch.records);
        this.#planTurn();
        return true;
      },
      caughtUp: (nextOffset, beganMs) => {
        this.#logReadMs = this.#runtime.clock.monotonicMs();
        this.core.caughtUp(nextOffset, beganMs, this.#logReadMs);
        this.checkedMs = beganMs;
        this.waiters.logChecked(beganMs);
        this.staleGuard.logChecked(beganMs);
        this.barrier.checked(beganMs);
        // The log can be read to its end, and any new epoch shows that it accepts records.
        if (this.core.epoch !== this.#refusedEpoch) this.#inService();
        if (this.#state === 'reading' && this.#retry === undefined) this.#setState('following');
        if (this.#state === 'following' && this.#mayAcquire()) void this.#acquire();
        else if (this.#state === 'active' && this.core.rules < this.#release.rules) void this.#renewRules();
        else if (this.#state === 'acquiring') this.#block.stillWaiting(this.log.appendProblem, beganMs);
        else if (this.#state === 'following') this.#block.clear(false);
        this.#subscription?.caughtUp(nextOffset, beganMs);
        this.#planTurn();
      },
      trouble: (error) => {
        this.staleGuard.logFailed();
        this.#block.readFailed();
        if (isTaskdError(error, ErrorCode.NOT_FOUND)) this.#scheduler.logMissing(() => this.#warnings.unknownLog());
        this.#damage = needsRepair(error) ? error : undefined;
        this.#refusedEpoch = undefined;
        if (this.#damage === undefined) return;
        this.#warnings.outOfService(error);
        this.waiters.failAll(this.notOwner());
      },
      lost: (logStart, error) => {
        this.#subscription?.close();
        if (!isTaskdError(error, ErrorCode.OFFSET_OUT_OF_RANGE)) this.#damaged(error);
        else if (logStart <= this.core.nextOffset) this.#scheduler.logReplaced();
        else if (this.core.nextOffset > 0) this.#scheduler.logTrimmed(this.shard);
        else void this.#load();
      },
    };
  }

  /** Begins a standstill unless the first slice is enough. */
  #replayInSlices(batch: CommittedBatch): void {
    const { clock } = this.#runtime;
    let isDone = false;
    const onDone = (): void => {
      isDone = true;
      this.#replayed(batch);
      if (!this.staleGuard.isInRecord) return;
      this.staleGuard.isInRecord = false;
      this.standstill.end();
    };
    const onError = (error: unknown): void => {
      if (this.#state !== 'stopped') throw error;
    };
    runSlices(clock, this.core.replaying(batch, clock.monotonicMs()), onDone, onError, () => {
      this.#assertRunning();
      this.#planTurn();
    });
    if (isDone) return;
    this.staleGuard.isInRecord = true;
    this.standstill.begin('record');
  }

  #assertRunning(): void {
    if (this.#state === 'stopped') throw this.notOwner();
  }

  #replayed(batch: CommittedBatch): void {
    this.#scheduler.memory?.replayed(batch.records);
    if (this.waiters.count > 0) this.records.keepReplayed(batch);
    this.#planTurn();
  }

  #lookedAhead(beganMs: number): void {
    this.staleGuard.lookedAhead();
    if (this.standstill.isAcquireAhead) return;
    this.core.ownershipChecked(beganMs, this.#runtime.clock.monotonicMs());
    this.#planTurn();
  }

  /** Loads the latest checkpoint, and resumes reading from there. Used when the start of the log has been trimmed. */
  async #load(): Promise<void> {
    this.#observeSuspensions();
    const onPart = (share: number): void => {
      this.checkpointShare = share;
      this.loadedBatches++;
      this.#scheduler.memory?.check();
    };
    let first: readonly CommittedBatch[] = [];
    const error = await loadCheckpoint(this.log, this.core, this.#runtime.clock, {
      onBatch: () => this.loadedBatches++,
      onPart,
      check: () => this.#assertRunning(),
      queue: this.#scheduler.loads,
    }).then(
      (batches) => void (first = batches),
      (cause: unknown) => cause,
    );
    if (this.state === 'stopped') return;
    // The rules are loaded first. If they are newer, the rest may have seemed malformed.
    if (!this.#knows({ name: '', rules: this.core.rules })) return this.#stopReading();
    if (isTaskdError(error, ErrorCode.DATA_LOSS)) return this.#damaged(error);
    if (error !== undefined) await elapse(this.#runtime.clock, reacquireMs);
    if (this.#state !== 'stopped') this.start(first);
  }

  /** Like `#knows`, for each Acquire in the batch. */
  #knowsRules({ batchClass, records }: CommittedBatch): boolean {
    if (batchClass !== BatchClass.OWNER) return true;
    return records.every(({ type, value = noBytes }) => {
      const acquire = type === taskd.RecordType.ACQUIRE ? tryDecode(taskd.Acquire, value) : undefined;
      return acquire === undefined || this.#knows({ name: acquire.release, rules: acquire.rules });
    });
  }

  /** If the shard needs newer rules than this server's, stops the server and returns false. */
  #knows(needed: Release): boolean {
    if (needed.rules <= this.#release.rules) return true;
    stopAtNewerData(this.#runtime, newerData(`shard ${this.shard}`, needed, this.#release));
    return false;
  }

  /** An embedded server takes a moment to stop, and must replay and write nothing more meanwhile. */
  #stopReading(): void {
    this.#subscription?.close();
    this.core.abandon();
    this.#loseShard('lost');
  }

  #damaged(error: TaskdError): void {
    this.#warnings.outOfService(error);
    this.#damage = error;
    // Stop making decisions, because they can no longer be read back.
    this.core.abandon();
    this.#loseShard('lost');
  }

  #inService(): void {
    this.#damage = undefined;
    this.#warnings.inService();
  }

  /** True if this process should own the shard. Call this only after catching up with the log. */
  #mayAcquire(): boolean {
    const { epoch, owner } = this.core;
    const now = this.#runtime.clock.monotonicMs();
    if (epoch !== this.#seenEpoch) {
      this.#seenEpoch = epoch;
      this.#seenMs = now;
    }
    // The log names this node as the owner, for example from before a restart. Acquire the shard again.
    if (owner?.owner === this.#scheduler.nodeId) return !this.#scheduler.assignment.isInReserve;
    const isMine = this.#scheduler.assignment.isMine(this.shard, owner === undefined ? 0 : this.#seenMs, owner);
    if (isMine !== undefined) return isMine;
    return epoch < 0 || (owner === undefined && now - this.#seenMs >= unassignedMs);
  }

  /** If all running schedulers support newer replay rules, writes a new Acquire that upgrades the shard to them. */
  async #renewRules(): Promise<void> {
    const now = this.#runtime.clock.monotonicMs();
    if (now - this.#rulesCheckedMs < rulesCheckMs) return;
    this.#rulesCheckedMs = now;
    const rules = await this.#scheduler.replayRules(this.core.rules);
    if (rules !== undefined && rules > this.core.rules && this.#state === 'active') await this.#acquire();
  }

  async #acquire(): Promise<void> {
    this.#setState('acquiring');
    const rules = await this.#scheduler.replayRules(this.core.rules);
    if (this.#state !== 'acquiring') return;
    // The next read that reaches the end of the log tries again.
    if (rules === undefined) return this.#setState('following');
    const from = this.core.owner?.owner;
    if (from !== undefined && from !== this.#scheduler.nodeId) {
      this.#runtime.logger.info({ shard: this.shard, from }, 'taking over a shard from another scheduler');
    }
    const { host, port } = this.#scheduler.address();
    const record = this.core.acquire(this.#scheduler.nodeId, host, port, this.#runtime.random.bytes(16), rules);
    this.log.append([record], BatchClass.OWNER).then(
      () => this.#subscription?.poke(),
      (error: unknown) => {
        if (this.#state === 'acquiring') this.#appendFailed(error);
      },
    );
  }

  /**
   * After a failed append, our last decisions may or may not be in the log. Reacquires the shard, so that the core
   * starts over from what was actually written.
   */
  #appendFailed(error: unknown): void {
    if (this.#state !== 'active' && this.#state !== 'acquiring') return;
    const isKnown = needsRepair(error) || this.#damage !== undefined || isTaskdError(error, ErrorCode.DATA_REPLACED);
    const level = isKnown ? 'debug' : 'error';
    this.#runtime.logger[level](
      { shard: this.shard, error: loggedText(error) },
      'append failed: taking the shard again',
    );
    if (needsRepair(error)) {
      this.#warnings.outOfService(error);
      this.#damage = error;
      this.#refusedEpoch = this.core.epoch;
    }
    this.#reacquireIn(reacquireMs);
  }

  #reacquireIn(delayMs: number): void {
    this.core.abandon();
    this.#loseShard('reading');
    this.#retry = this.#runtime.clock.timer(delayMs, () => {
      this.#retry = undefined;
      this.#subscription?.poke();
    });
  }

  #loseShard(state: DriverState): void {
    this.#setState(state);
    this.#reports = [];
    const reason = this.notOwner();
    this.steps.failAll(reason);
    this.sessions.endAll(reason);
    if (state !== 'reading') this.waiters.failAll(reason);
  }

  #setState(state: DriverState): void {
    if (this.#state === 'stopped') return;
    this.#state = state;
  }

  // ---- the turn

  #planTurn(): void {
    if (this.#isTurnPlanned) return;
    this.#isTurnPlanned = true;
    this.#runtime.clock.defer(this.#turn);
  }

  readonly #turn = (): void => {
    this.#isTurnPlanned = false;
    if (this.#state === 'stopped') return;
    this.#observeSuspensions();
    const { dispatchesTotal } = this;
    this.#scheduler.jobs.passSuccesses(this);
    this.#scheduler.relay.turn(this);
    this.core.drain(this.#perform);
    this.steps.answerReplayed();
    const { clock } = this.#runtime;
    this.#scheduler.memory?.check();
    const mayDecide = !this.standstill.isOn;
    if (mayDecide) this.core.releaseForApps(!this.#scheduler.memory?.isShort);
    const shortage = this.#scheduler.shortage(this);
    if (this.#appendsInFlight < appendsMax) {
      const records = this.#takeReports();
      if (mayDecide)
        for (const record of this.core.decide(clock.wallMs(), clock.monotonicMs(), shortage)) records.push(record);
      if (records.length > 0) this.#append(records);
      this.core.drain(this.#perform);
    }
    if (shortage !== undefined && this.#state !== 'following') this.core.sawLowDisk(clock.wallMs());
    this.sessions.flush();
    if (this.dispatchesTotal > dispatchesTotal) this.onDispatched();
    if (!this.staleGuard.isInRecord) this.waiters.applied(this.core.nextOffset);
    this.records.forgetReplayed();
    if (this.#state === 'active') this.#warnings.check(this.core);
    if (mayDecide) this.#arm();
  };

  /**
   * Takes the reports to append. While the disk is short of space, a large report waits until it fits, and so do those
   * behind it. Its lease stays valid, and its worker keeps the result until it is acknowledged.
   */
  #takeReports(): NewRecord[] {
    const reports = this.#reports;
    const { pressure } = this.log;
    this.#reports = [];
    if (this.core.nextOffset >= this.#unreadEnd) this.#unreadAppends = 0;
    if (pressure === undefined) return reports;
    const uncountedBytes = (this.#appendsInFlight + this.#unreadAppends) * inFlightBytes;
    let leftBytes = pressure.roomBytes - pressure.keptBytes - uncountedBytes;
    const waiting = reports.findIndex(
      ({ value }) => (leftBytes -= value!.length) < 0 && value!.length > smallReportBytes,
    );
    if (waiting >= 0) this.#reports = reports.splice(waiting);
    return reports;
  }

  #append(records: readonly NewRecord[]): void {
    this.decisionsTotal += records.length;
    this.#appendsInFlight++;
    this.log.append(records, BatchClass.OWNER).then(
      (offsets) => {
        this.#appendsInFlight--;
        this.#unreadAppends++;
        this.#unreadEnd = offsets.at(-1)! + 1;
        this.steps.appended(records, offsets);
        this.#planTurn();
      },
      (error: unknown) => {
        this.#appendsInFlight--;
        this.#appendFailed(error);
      },
    );
  }

  /** Sets a timer for the next turn, in case no input arrives. Keeps an earlier timer: early turns are harmless. */
  #arm(): void {
    if (this.#appendsInFlight >= appendsMax) return;
    const { clock } = this.#runtime;
    const now = clock.monotonicMs();
    const delayMs = this.core.nextWakeMs(clock.wallMs(), now);
    if (delayMs === undefined || (this.#wake !== undefined && this.#wakeAtMs <= now + delayMs)) return;
    this.#wake?.cancel();
    this.#wakeAtMs = now + delayMs;
    this.#wake = clock.timer(delayMs, () => {
      this.#wake = undefined;
      this.#planTurn();
    });
  }

  readonly #perform = (effect: Effect): void => {
    switch (effect.kind) {
      case 'dispatch':
        this.#dispatch(effect);
        break;
      case 'cancel':
        this.sessions.touch(effect.sessionId)?.cancel(effect.token, effect.isFinal);
        break;
      case 'recall':
        this.sessions.touch(effect.sessionId)?.recall();
        break;
      case 'hold':
        this.sessions.touch(effect.sessionId)?.hold(effect.token);
        break;
      case 'awaited': {
        const session = this.sessions.touch(effect.sessionId);
        if (session !== undefined) this.#sender.awaited(session, effect.token);
        break;
      }
      case 'keptSchemas':
        this.sessions.touch(effect.sessionId)?.keep(effect.kept);
        break;
      case 'payment':
        this.sessions.touch(effect.sessionId)?.answerPayment(effect.answer);
        break;
      case 'prepare':
        sendPreparation(this.sessions, this.records, effect);
        break;
      case 'begun':
        this.sessions.touch(effect.sessionId)?.begin(effect.token);
        break;
      case 'acknowledged':
        this.sessions.touch(effect.sessionId)?.acknowledge(effect.token, effect.offset);
        break;
      case 'pong':
        this.sessions.find(effect.sessionId)?.pong(effect.sentMs, effect.epoch);
        break;
      case 'claimed':
        this.sessions.find(effect.sessionId)?.claimed(effect, this.core.skips.areEnabled);
        break;
      case 'notOwner': {
        const session = this.sessions.find(effect.sessionId);
        if (session !== undefined) this.sessions.end(session, this.notOwner());
        break;
      }
      case 'active':
        this.#setState('active');
        this.#block.clear(true);
        this.#inService();
        this.#runtime.logger.debug({ shard: this.shard, epoch: effect.epoch }, 'shard acquired');
        break;
      case 'notAcquired':
        // Another Acquire reached the log before ours. If it has our node id, this node wrote it before a restart, so
        // try again.
        if (this.core.owner?.owner === this.#scheduler.nodeId) void this.#acquire();
        else this.#deposed();
        break;
      case 'deposed':
        this.#deposed();
        break;
      case 'notice':
      case 'hung':
      case 'heldBack':
      case 'skipped':
        this.#warnings.aboutApp(this.#scheduler.jobs.nameOf(effect.appId), effect);
        break;
      case 'unplannable':
      case 'setRefused':
        this.#warnings[effect.kind](effect.appId, effect.name, effect.problem);
        break;
      case 'warning':
        this.#scheduler.warnInRunLog(this, effect);
        break;
      case 'ended':
        this.waiters.ended(effect.run);
        break;
      case 'changed':
        this.waiters.changed(effect.run);
        break;
      case 'stepped':
        this.waiters.stepped(effect.run);
        break;
      case 'decided':
        this.waiters.decided(effect.offset);
        break;
    }
  };

  #deposed(): void {
    const owner = this.core.owner;
    this.#runtime.logger.info({ shard: this.shard, owner: owner?.owner }, 'another scheduler owns the shard now');
    this.#block.clear(false);
    this.#loseShard('following');
  }

  #dispatch(effect: DispatchEffect): void {
    const session = this.sessions.touch(effect.sessionId);
    if (session === undefined) return;
    this.dispatchesTotal++;
    this.#sender.dispatch(session, effect);
  }
}
