import { sameBytes } from '../../../base/bytes.js';
import { atOnce, isBreak, type Sliced } from '../../../base/sliced.js';
import type { LabelList } from '../../../model/labels.js';
import { releaseFor } from '../../../model/releases.js';
import { replayRulesNewest } from '../../../model/replay-rules.js';
import type { LowMemoryState } from '../../../model/state-growth.js';
import { taskd } from '../../../net/wire/generated/messages.js';
import { BatchClass } from '../../../storage/batch/header.js';
import type { NewRecord, StoredRecord } from '../../../storage/batch/record.js';
import type { CommittedBatch } from '../../../storage/state-machine/task-log.js';
import { Checkpoints } from './checkpoints/checkpoints.js';
import { overlapOf } from './derived/rivals.js';
import { HotWriter, newSubmitFields, noBytes, readSubmit, tryDecode } from './formats/hot-records.js';
import { isFailedTry } from './owner/avoidance/avoidance.js';
import { type ForeignLeases, type LeaseFacts, leaseFacts } from './owner/budgets/payment-desk.js';
import { type Effect, EffectQueue } from './owner/decisions/effects.js';
import type { Shortage } from './owner/decisions/shortage.js';
import type { ToldWait } from './owner/holds/blockers.js';
import type { JobDirectory } from './owner/jobs/dependencies.js';
import { Dependencies } from './owner/jobs/dependencies.js';
import { JobPlanner, type Planner } from './owner/jobs/job-planner.js';
import { type OwnerServices, Ownership } from './owner/ownership.js';
import type { PickerSource } from './owner/routing/router.js';
import type { ForeignWork } from './owner/runs/dead-letter-waits.js';
import { lendPlaces } from './owner/runs/lend-places.js';
import {
  type CheckedSteps,
  checkDefaults,
  checkSteps,
  checkWake,
  isForDefaults,
  leasedRow,
  storedSteps,
} from './owner/runs/step-requests.js';
import { type CheckedThrottles, checkThrottles, throttledBudget } from './owner/runs/throttle-requests.js';
import type { BlockedWorker } from './owner/sessions/blocked-workers.js';
import { bringsSchedules, type Claim, type Report, type SessionInfo } from './owner/sessions/session.js';
import type { StallReport } from './owner/sessions/stall.js';
import type { HomeTasks } from './owner/tasks/task-copies.js';
import { TimeSkips } from './owner/time-skips.js';
import { AlarmFacts } from './queries/alarm-facts.js';
import { AppEnds } from './queries/app-ends.js';
import { FailureGroups } from './queries/failure-groups.js';
import { RunSearch } from './queries/run-search.js';
import { ShardProblems } from './queries/shard-problems.js';
import { SlotFacts } from './queries/slot-facts.js';
import { type DeadlockOf, Views } from './queries/views.js';
import { isAudited } from './replay/records/record-types.js';
import { Replayer } from './replay/replayer.js';
import { ShardMemory } from './shard-memory.js';
import type { Allowance } from './tables/apps/control.js';
import type { Hurried, Throttles } from './tables/budgets/throttles.js';
import { deadLettersMax } from './tables/ended/dead-letters.js';
import { endedRunsMaxDefault, type UnwrittenRuns } from './tables/ended/ended-runs.js';
import type { Erasures } from './tables/ended/erasures.js';
import type { GateChecks } from './tables/gates/gate-checks.js';
import type { GateTable } from './tables/gates/gate-table.js';
import type { Refusal } from './tables/journals/step-rules.js';
import type { AuditTrail } from './tables/log/audit-trail.js';
import type { Calls } from './tables/relations/calls.js';
import type { RunOutputs } from './tables/relations/run-outputs.js';
import type { WindDowns } from './tables/relations/wind-downs.js';
import { ShardState } from './tables/shard-state.js';
import type { TaskTable } from './tables/tasks/task-table.js';

/** An owner that writes a decision is assumed to have logged the audit entries that are older than this. */
const ownerLagMsMax = 60_000;

const { RecordType } = taskd;

export const argumentsBytesDefault: number = 16 * 1024 * 1024;
const noNames: readonly string[] = [];

export interface ShardCoreOptions {
  readonly planner: Planner;
  /** The shard's number, for the ids of runs in refusals; default 0. */
  readonly shard?: number;
  /** How many ended runs the shard keeps in memory for queries; default 100,000. */
  readonly endedRunsMax?: number | undefined;
  /**
   * Maximum number of dead letters. Set this only in tests. In production, every scheduler must use the same limit, or
   * replaying the same log would give different results. See `deadLettersMax` in dead-letters.ts.
   */
  readonly deadLettersMax?: number;
  /**
   * Size of the cache for arguments of runs that haven't ended; default 16 MiB. Arguments that aren't in it are read
   * from the log.
   */
  readonly argumentsBytesMax?: number | undefined;
  /** Looks up the upstream jobs named in a job's `after`. If omitted, a job with `after` is never accepted. */
  readonly directory?: JobDirectory;
  /** Creates the strategies of plugins. If omitted, runs that use one never start. */
  readonly pickers?: PickerSource;
  /** If omitted, only the limits stored in this shard's own log apply. */
  readonly allowance?: Allowance;
  /** Searches all shards for the deadlock in or behind which a run is stuck. If omitted, no run reports one. */
  readonly deadlockOf?: DeadlockOf;
  /** The `per` of a budget that the app's home shard may have. If omitted, only the budgets of this shard exist. */
  readonly homeBudget?: ((appId: number, name: string) => string | undefined) | undefined;
  /** If omitted, only the leases of this shard can pay. */
  readonly foreignLeases?: ForeignLeases | undefined;
  /** If omitted, no run of another shard counts as busy. */
  readonly foreignWork?: ForeignWork | undefined;
  /** If omitted, this is the home shard of each app. */
  readonly homeTasks?: HomeTasks | undefined;
  /** If omitted, only the runs of this shard count for the limits of keys. */
  readonly otherShards?: GateChecks['otherShards'] | undefined;
}

/**
 * One shard of the scheduler, as a pure, synchronous state machine.
 *
 * Inputs are committed batches (`replay`), messages from workers (the methods from `attach` to `draining`), notices
 * that the log was read to its end (`caughtUp`), and the time (`decide`). Outputs are effects and records to append. In
 * each turn of the event loop, the driver passes all inputs to the core and then calls `decide`. The driver appends the
 * records from `report` and then those from `decide`, in a single append with batch class OWNER. Then it performs the
 * effects (`drain`).
 *
 * This process owns the shard once the core emits the effect `active`. Ownership ends with the effect `deposed`, or
 * with a call of `release` or `abandon`. Without ownership, the core still replays the log and answers queries, but
 * decides nothing.
 */
export class ShardCore {
  readonly #effects: EffectQueue = new EffectQueue();
  readonly #state: ShardState;
  #owner: Ownership;
  readonly #services: OwnerServices;
  readonly #replayer: Replayer;
  /** Read-only queries. The answers are correct as of `nextOffset`. */
  readonly views: Views;
  readonly search: RunSearch;
  /** Read-only queries for alarms. */
  readonly facts: AlarmFacts;
  readonly problems: ShardProblems;
  readonly slots: SlotFacts;
  /** The dead letters, grouped by their errors. */
  readonly failures: FailureGroups;
  /** For the readers of events. */
  readonly appEnds: AppEnds;
  /** Who has changed what. Only replay changes it. */
  readonly audit: AuditTrail;
  /** The append time of the last decision that an earlier owner has written. */
  #otherOwnerMs = 0;
  /** For the history writer. */
  readonly unwritten: UnwrittenRuns;
  /** For the cleaner and the loader. */
  readonly checkpoints: Checkpoints;
  /** For the relay of remote calls. Only replay changes them. */
  readonly calls: Calls;
  readonly windDowns: WindDowns;
  /** For the relay of erasures and the cleaner. Only replay changes them. */
  readonly erasures: Erasures;
  /** For the other shards of a split app. */
  readonly throttles: Throttles;
  readonly gates: GateTable;
  readonly tasks: TaskTable;
  readonly outputs: Pick<RunOutputs, 'plan' | 'answer' | 'lastPartAt'>;
  readonly memory: ShardMemory;
  /** For a test server. */
  readonly skips: TimeSkips;
  readonly #homeBudget: ShardCoreOptions['homeBudget'];
  readonly #writer: HotWriter = new HotWriter();
  /** The nonce of the Acquire record that this process is appending. Cleared when that record is read back. */
  #nonce: Uint8Array | undefined;

  constructor(wallMs: number, options: ShardCoreOptions) {
    const { endedRunsMax = endedRunsMaxDefault, argumentsBytesMax = argumentsBytesDefault } = options;
    const deadMax = options.deadLettersMax ?? deadLettersMax;
    this.#state = new ShardState(wallMs, endedRunsMax, deadMax, argumentsBytesMax);
    this.#state.shard = options.shard ?? 0;
    const {
      allowance = () => Number.POSITIVE_INFINITY,
      foreignLeases = () => 'ended',
      foreignWork = () => [],
      homeTasks = () => 'here',
      pickers = () => undefined,
    } = options;
    const effects = this.#effects;
    this.#state.runs.watches.onEvent = (event) => effects.add(event);
    this.#state.receipts.onChange = (offset) => effects.add({ kind: 'decided', offset });
    this.#homeBudget = options.homeBudget;
    this.gates = this.#state.gates.table;
    if (options.otherShards !== undefined) this.#state.gates.checks.otherShards = options.otherShards;
    this.#replayer = new Replayer(this.#state);
    const planner = new JobPlanner(options.planner, this.#state);
    const dependencies = new Dependencies(options.directory ?? { nameOf: () => '', find: () => undefined });
    const { waiting } = this.#replayer.runs;
    this.#services = {
      effects,
      waiting,
      pickers,
      allowance,
      foreignLeases,
      foreignWork,
      homeTasks,
      planner,
      dependencies,
      lowDisk: { seenMs: 0 },
    };
    this.#owner = new Ownership(this.#state, this.#services, 0);
    const owner = (): Ownership => this.#owner;
    this.calls = this.#state.calls;
    this.windDowns = this.#state.windDowns;
    this.outputs = this.#state.outputs;
    this.erasures = this.#state.erasures;
    this.throttles = this.#state.throttles;
    this.tasks = this.#state.tasks;
    this.memory = new ShardMemory(this.#state);
    this.skips = new TimeSkips(this.#state, owner);
    this.failures = new FailureGroups(this.#state);
    this.appEnds = new AppEnds(this.#state);
    this.audit = this.#state.audit;
    this.unwritten = this.#state.ended;
    this.checkpoints = new Checkpoints(this.#state, waiting);
    this.views = new Views(this.#state, owner, planner, dependencies, options.deadlockOf);
    this.slots = new SlotFacts(this.#state, owner);
    this.search = new RunSearch(this.#state, this.views);
    this.facts = new AlarmFacts(this.#state, owner);
    this.problems = new ShardProblems(this.#state, owner, dependencies);
  }

  // The log.

  /** The offset after the last committed record that was replayed. */
  get nextOffset(): number {
    return this.#state.committedEnd;
  }

  /** True while this process owns the shard. */
  get isActive(): boolean {
    return this.#owner.isActive;
  }

  /** The offset of the last Acquire or Release record that took effect, or -1 if there is none. */
  get epoch(): number {
    return this.#state.ownership.epoch;
  }

  /** The version number of the replay rules in force. See model/replay-rules.ts. */
  get rules(): number {
    return this.#state.rules;
  }

  /** See `ShardState.logCopiesFrom`. */
  get logCopiesFrom(): number | null {
    return this.#state.logCopiesFrom;
  }

  /** See `AppSettingsResponse.ancestors_from`. */
  get ancestorsFrom(): number | null {
    return this.#state.ancestorsFrom;
  }

  /** The shard's owner according to the log, or undefined if there is none. */
  get owner(): { readonly owner: string; readonly host: string; readonly port: number } | undefined {
    const { owner, host, port } = this.#state.ownership;
    return owner === '' ? undefined : { owner, host, port };
  }

  /** Number of leases since the start of the log. */
  get leasesTotal(): number {
    return this.#state.leasesTotal;
  }

  /**
   * Number of records that replay has ignored since the start of the log. The field `forbidden` counts those that were
   * ignored because their writer may not write that record type.
   */
  get voided(): { readonly records: number; readonly forbidden: number } {
    return { records: this.#state.voidRecords, forbidden: this.#state.forbiddenRecords };
  }

  /** Number of dead letters that were dropped to make room for newer ones, since the start of the log. */
  get deadLettersDroppedTotal(): number {
    return this.#state.deadLetters.droppedTotal;
  }

  /** True if the batch is large, or if its replay can grow with the state. A server must use `replaying` then. */
  mayTakeLong({ records }: CommittedBatch): boolean {
    if (records.length > recordsAtOnceMax) return true;
    for (const record of records) if (this.#replayer.mayTakeLong(record)) return true;
    return false;
  }

  /** Applies a batch of the log at once. `monoMs`: the current time. */
  replay(batch: CommittedBatch, monoMs: number): void {
    this.#committed(monoMs);
    this.#apply(batch, this.#time(monoMs));
  }

  /**
   * `replay` as sliced work. Until its end, call neither `decide` nor another method that passes the log. At a break, a
   * record may have been applied to only some of its runs, and `nextOffset` has not passed it yet.
   */
  *replaying(batch: CommittedBatch, monoMs: number): Sliced {
    this.#committed(monoMs);
    this.#beginBatch(batch, this.#time(monoMs));
    for (const record of batch.records) {
      const index = record.offset - batch.baseOffset;
      if (index > 0 && isBreak(index)) yield;
      const tookEffect = this.#replayer.mayTakeLong(record)
        ? yield* this.#replayer.applying(record, batch)
        : this.#replayer.apply(record, batch);
      if (record.type === RecordType.ACQUIRE) yield* this.#afterAcquire(record, tookEffect);
      else this.#afterRecord(record, tookEffect, batch);
    }
    this.#state.nextOffset = batch.baseOffset + batch.records.length;
  }

  #committed(monoMs: number): void {
    this.#owner.logRead(this.#time(monoMs));
    this.#state.uncommittedFrom = Number.POSITIVE_INFINITY;
  }

  /**
   * Applies a batch of RunSubmit records before it is on disk, so that one sync covers both the runs and their leases.
   * Returns false and does nothing if the batch has other record types, or if this process doesn't own the shard.
   *
   * A crash can safely lose the batch: it causes no effects, leases take effect only when read back, and queries hide
   * uncommitted runs. The exception is a batch with a request id (stored as a record's key), so such a batch is
   * refused. Otherwise a client's retry of the request could be acknowledged before the original is on disk. So is a
   * batch that may update a debounced run or cancel a rival, which queries don't hide, or add to the audit trail. See
   * `LogReader.preview`.
   */
  preview(batch: CommittedBatch, monoMs: number): boolean {
    if (!this.#owner.isActive) return false;
    for (const { type, key } of batch.records) if (type !== RecordType.RUN_SUBMIT || key !== undefined) return false;
    if (batch.records.some(isAudited)) return false;
    if (this.#state.debounces.size > 0 && batch.records.some(isDebounced)) return false;
    if (batch.records.some(hasOverlap)) return false;
    this.#state.uncommittedFrom = Math.min(this.#state.uncommittedFrom, batch.baseOffset);
    this.#apply(batch, this.#time(monoMs));
    return true;
  }

  #apply(batch: CommittedBatch, monoMs: number): void {
    this.#beginBatch(batch, monoMs);
    for (const record of batch.records) {
      const tookEffect = this.#replayer.apply(record, batch);
      if (record.type === RecordType.ACQUIRE) atOnce(this.#afterAcquire(record, tookEffect));
      else this.#afterRecord(record, tookEffect, batch);
    }
    this.#state.nextOffset = batch.baseOffset + batch.records.length;
  }

  #beginBatch(batch: CommittedBatch, monoMs: number): void {
    this.#state.logClock.batchRead(batch.appendTimestampMs, monoMs);
    this.#state.budgets.batchRead(batch.appendTimestampMs, batch.batchClass === BatchClass.OWNER);
    this.#state.accounts.dropUnused(monoMs);
    this.#state.space.count(batch);
    if (!this.#owner.isActive) this.#state.limitChanges.advance();
  }

  /**
   * Returns the Acquire record with which this process requests the shard. Drops all sessions. When the record has been
   * read back, the effect `active` or `notAcquired` follows.
   *
   * Replay the log to its end before you call this. Each Acquire has a number, its generation, and takes effect only if
   * this number is exactly one above the shard's current generation.
   *
   * `nonce`: 16 new random bytes, by which the core recognises its own record. `rules`: the newest replay rules that
   * every running scheduler knows.
   */
  acquire(owner: string, host: string, port: number, nonce: Uint8Array, rules: number): NewRecord {
    this.#drop();
    this.#nonce = nonce;
    const generation = this.#state.ownership.generation + 1;
    const release = releaseFor(rules).name;
    const value = taskd.Acquire.encode({ owner, address: { host, port }, generation, nonce, rules, release }).finish();
    return { type: RecordType.ACQUIRE, value };
  }

  /**
   * Releases the shard before a shutdown, and ends all sessions. Returns the record to append, or undefined if this
   * process doesn't own the shard.
   */
  release(): NewRecord | undefined {
    if (!this.#owner.isActive) return undefined;
    const value = taskd.Release.encode({ epoch: this.epoch, auditLogged: this.audit.logged }).finish();
    this.#drop();
    return { type: RecordType.RELEASE, value };
  }

  /**
   * Stops owning the shard without writing a record. Call this when an append failed or its outcome is unknown. After
   * that, `acquire` can request the shard again.
   */
  abandon(): void {
    this.#nonce = undefined;
    this.#drop();
  }

  /**
   * Call this at the end of a *log check*, in which the reader looks for new records (see `LogReader.caughtUp`). The
   * check began at `beganMs`, and every record committed before then has been replayed. If this process still owns the
   * shard, this method answers the pings and claims that arrived before `beganMs`.
   */
  caughtUp(nextOffset: number, beganMs: number, nowMonoMs: number): void {
    this.#owner.logRead(this.#time(nowMonoMs));
    const state = this.#state;
    state.uncommittedFrom =
      nextOffset >= state.nextOffset ? Number.POSITIVE_INFINITY : Math.max(nextOffset, state.uncommittedFrom);
    state.nextOffset = Math.max(state.nextOffset, nextOffset);
    if (this.#owner.isActive) this.#owner.leases.logChecked(this.#time(beganMs), this.#time(nowMonoMs));
  }

  /** Like `caughtUp`, if the check has found records that aren't replayed yet, but no Acquire. Answers only pings. */
  ownershipChecked(beganMs: number, nowMonoMs: number): void {
    if (this.#owner.isActive) this.#owner.leases.answerPings(this.#time(beganMs), this.#time(nowMonoMs));
  }

  // Workers. Calls with an unknown session id are ignored, because that session has ended.

  /**
   * Adds the session of a worker that has connected. Returns true if this process owns the shard or is acquiring it.
   * Otherwise returns false, and the caller must answer NOT_OWNER.
   *
   * The session gets leases once its claim has been handled and a ping has been answered. If the worker already has a
   * session, the session on the newer connection replaces the other one.
   * Throws if the worker's schedules are refused.
   */
  attach(session: SessionInfo): boolean {
    if (!this.#owner.isActive && this.#nonce === undefined) return false;
    if (session.isStarting && bringsSchedules(session)) {
      // The check reads the state, which is current only when the Acquire has been read back.
      if (!this.#owner.isActive) return false;
      this.#owner.declarations.check(session);
    }
    const { declarations, sessions, monoMs } = this.#owner;
    declarations.joined(sessions.attach(declarations.shared(session), monoMs));
    return true;
  }

  /** True if `attach` must not be called yet, because another process stands in for this worker. See lease-notes.ts. */
  isLocked(session: SessionInfo): boolean {
    return this.#owner.sessions.isLocked(session, this.#owner.monoMs);
  }

  /** Call this when log lines with a `position` have been stored. */
  logStored({ run, attempt, position }: taskd.RunLogPart): void {
    const { runs, notes } = this.#state;
    const row = runs.find(run);
    const note = row === 0 || runs.attempts.get(row) + 1 !== attempt ? undefined : notes.of(row);
    if (note !== undefined) note.logPosition = Math.max(note.logPosition, position);
  }

  /**
   * Call this when a session's connection has closed. Its leases stay valid, so that a new session of the worker can
   * claim them before they expire.
   */
  detach(sessionId: number, isClosedByWorker = false): void {
    const session = this.#owner.sessions.find(sessionId);
    if (session === undefined) return;
    this.#owner.declarations.left(session);
    this.#owner.avoidance.refusals.left(session);
    this.#owner.sessions.detach(session, isClosedByWorker);
  }

  /** Call this when a worker's event loop is blocked: see stall.ts. Returns the blocking run, if it is known. */
  stalled(sessionId: number, report: StallReport): number | undefined {
    const session = this.#owner.sessions.find(sessionId);
    return session === undefined ? undefined : this.#owner.leaseEnds.stalled(session, report);
  }

  /** Marks runs as started. Each run is given by its dispatch's number. Returns true if `decide` must be called. */
  started(sessionId: number, numbers: readonly number[]): boolean {
    const session = this.#owner.sessions.find(sessionId);
    if (session === undefined) return false;
    this.#owner.leases.started(session, numbers);
    return session.stall !== undefined || this.#state.runs.watches.hasChanges || this.#owner.grants.hasUnstarted;
  }

  /** The worker asks permission to start single-attempt runs (see starts.ts). The effect `begun` gives it. */
  begin(sessionId: number, runs: readonly number[], tokens: readonly number[], notes?: readonly Uint8Array[]): void {
    const session = this.#owner.sessions.find(sessionId);
    if (session === undefined || !this.#owner.isActive) return;
    runs.forEach((run, i) => {
      const token = tokens[i];
      if (token !== undefined) this.#owner.leases.begin(session, run, token, notes?.[i]);
    });
  }

  /** Queues a claim. The effect `claimed` follows: leases.ts says when. */
  claim(sessionId: number, claim: Claim, arrivedMonoMs: number): void {
    const session = this.#owner.sessions.find(sessionId);
    if (session !== undefined) this.#owner.leases.claim(session, claim, this.#time(arrivedMonoMs));
  }

  /** Queues a ping. The effect `pong` follows: leases.ts says when. The flags are those of `SessionPingRequest`. */
  ping(
    sessionId: number,
    sentMs: number,
    arrivedMonoMs: number,
    isFull = false,
    isDeadlocked = false,
    isSerial = false,
  ): void {
    const session = this.#owner.sessions.find(sessionId);
    if (session === undefined) return;
    this.#owner.leases.ping(session, sentMs, this.#time(arrivedMonoMs));
    session.isDeadlocked = isDeadlocked;
    session.isSerial = isSerial;
    this.#owner.sessions.setFull(session, isFull);
  }

  /**
   * Handles a heartbeat from the watchdog thread of a worker whose event loop is blocked, and which therefore can't
   * open a session. Renews the worker's leases in its app. Returns false if this process doesn't own the shard.
   */
  workerAlive(worker: BlockedWorker, monoMs: number): boolean {
    if (this.#owner.isActive) this.#owner.heartbeats.heard(worker, this.#time(monoMs));
    return this.#owner.isActive;
  }

  /**
   * Handles a worker's reports of ended attempts. Frees the attempts' credit, so that the worker can get more runs.
   * Returns the records to append. When they are read back, the effect `acknowledged` follows, even if they are void.
   */
  report(sessionId: number, reports: readonly Report[]): NewRecord[] {
    const records: NewRecord[] = [];
    const session = this.#owner.sessions.find(sessionId);
    if (session === undefined) return records;
    for (const given of reports) {
      let report = given.throttle ? this.#checkedThrottle(session.info.appId, given) : given;
      if (report.refusesArguments === true || report.leftOff?.refusedSignal != null)
        report = this.#owner.leases.judgeRefusal(session, report);
      if (this.#owner.leases.takeReport(session, report)) {
        records.push({ type: RecordType.RUN_REPORT, value: this.#writer.workerReport(report) });
      }
    }
    return records;
  }

  /** Returns an ordinary failure with the same delay if the report names a budget that the run can't throttle. */
  #checkedThrottle(appId: number, report: Report): Report {
    const row = leasedRow(this.#state, appId, { run: report.run ?? 0, token: report.token ?? 0 });
    const checked = throttledBudget(this.#state, row, report.throttle!, (name) => this.#perOf(appId, name));
    if ('name' in checked) return { ...report, throttle: checked.name };
    return { ...report, throttle: null, error: `${checked.problem}\n${report.error ?? ''}` };
  }

  #perOf(appId: number, name: string): string | undefined {
    return this.#state.queues.apps.get(appId)?.budgets.get(name)?.per ?? this.#homeBudget?.(appId, name);
  }

  /** Like `checkSteps`, for the throttles of attempts that go on. */
  checkThrottles(appId: number, throttles: readonly taskd.RunThrottle[], monoMs: number): CheckedThrottles {
    const app = { id: appId, lookUp: (name: string) => this.#perOf(appId, name) };
    return checkThrottles(
      this.#state,
      this.#owner.throttleTimers,
      app,
      throttles,
      this.#state.logClock.elapsedAt(this.#time(monoMs)),
    );
  }

  /** See `ThrottleTimers.expire`. */
  expireThrottle(hurried: Hurried): void {
    if (this.isActive) this.#owner.throttleTimers.expire(hurried);
  }

  /** Takes back runs that the worker hasn't started. The next `decide` ends their leases, and counts no attempt. */
  returned(sessionId: number, runs: readonly number[], tokens: readonly number[]): void {
    const session = this.#owner.sessions.find(sessionId);
    if (session === undefined || !this.#owner.isActive) return;
    runs.forEach((run, i) => {
      const token = tokens[i];
      if (token !== undefined) this.#owner.leases.returned(session, run, token);
    });
  }

  /**
   * Takes the run from the session, whose library would misread one of its payloads. The run then goes only to workers
   * with `libraryRules`.
   */
  requireLibrary(sessionId: number, run: number, libraryRules: number): void {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (!this.#owner.isActive || row === 0 || !runs.isLeased(row)) return;
    if (this.#owner.sessions.holderOf(row)?.info.sessionId === sessionId)
      this.#owner.leaseEnds.handBack(row, libraryRules);
  }

  /** Handles a worker's answers to the effects `prepare`. */
  prepared(sessionId: number, answers: readonly taskd.PreparationAnswer[]): void {
    const session = this.#owner.sessions.find(sessionId);
    if (session !== undefined)
      for (const answer of answers) this.#owner.preparations.inquiries.answered(session, answer);
  }

  /** Queues requests for payments. The effects `payment` follow. */
  pay(sessionId: number, requests: taskd.PaymentRequests): void {
    const session = this.#owner.sessions.find(sessionId);
    if (session !== undefined && this.#owner.isActive) this.#owner.payments.receive(session, requests);
  }

  /** For the payments of this shard's leases, which the app's home shard keeps. */
  leaseFacts(appId: number, run: number, token: number): LeaseFacts {
    return token >= this.#state.nextOffset ? 'unread' : leaseFacts(this.#state, appId, run, token);
  }

  /** Stops granting leases to the session. Its current runs continue. */
  draining(sessionId: number): void {
    const session = this.#owner.sessions.find(sessionId);
    if (session === undefined) return;
    session.isDraining = true;
    this.#owner.declarations.left(session);
  }

  /** See `SessionPingRequest.has_held`. */
  held(sessionId: number): void {
    const session = this.#owner.sessions.find(sessionId);
    if (session !== undefined) session.isHoldRequested = false;
  }

  // Steps.

  /**
   * Checks the steps that a worker of the app wants to store. Append the records with batch class OWNER. When they have
   * been replayed, or if there are none, call `storedSteps`. Call this only while this process owns the shard.
   */
  checkSteps(appId: number, lease: taskd.LeaseSteps, libraryRules: number = replayRulesNewest): CheckedSteps {
    if (lease.busyMs != null) return checkWake(this.#state, appId, lease);
    if (isForDefaults(lease)) return checkDefaults(this.#state, appId, lease);
    const checked = checkSteps(this.#state, appId, lease, libraryRules);
    if (checked.records.length === 0) return checked;
    const row = leasedRow(this.#state, appId, lease);
    // A repeated request begins with steps that are stored already, and those must not count twice.
    const from = (this.#state.journals.of(row)?.stored?.length ?? 0) + 1 - lease.sequence;
    for (let i = 0; i < checked.records.length; i++)
      this.#owner.avoidance.tried(row, lease.steps[from + i] as taskd.Step);
    return checked;
  }

  /** Returns how many of the lease's steps there is memory for. See low-memory.ts. */
  admitSteps(appId: number, lease: taskd.LeaseSteps, memory: LowMemoryState | undefined): number {
    const row = leasedRow(this.#state, appId, lease);
    return row === 0 ? lease.steps.length : this.#owner.lowMemory.admitSteps(row, lease, memory);
  }

  /** See `LowMemory.holdForApp`. */
  holdForApp(appId: number, lease: taskd.LeaseSteps): void {
    const row = leasedRow(this.#state, appId, lease);
    if (row !== 0) this.#owner.lowMemory.holdForApp(row);
  }

  /** Call this before `decide`. */
  releaseForApps(canCreate: boolean): void {
    this.#owner.lowMemory.releaseForApps(canCreate);
  }

  /** The labels that the children of a run inherit. Empty if the run is unknown. */
  labelsOf(run: number): LabelList {
    const { runs } = this.#state;
    const row = runs.find(run);
    return row === 0 ? [] : runs.terms.labelsOf(row);
  }

  /** Returns the answer for the worker. `refusal` is that of `checkSteps`. */
  storedSteps(appId: number, lease: taskd.LeaseSteps, refusal: Refusal | undefined): taskd.StoredSteps.$Properties {
    const stored = storedSteps(this.#state, appId, lease, refusal);
    const row = leasedRow(this.#state, appId, lease);
    if (row === 0) return stored;
    const { avoidance, lowMemory, monoMs } = this.#owner;
    if (lease.steps.some(isFailedTry) && avoidance.shouldMove(row, monoMs)) stored.shouldMove = true;
    if (lowMemory.holds(row) || (lease.steps.length === 0 && this.#state.throttles.holds(row))) stored.isPaused = true;
    return stored;
  }

  /** See lend-places.ts. */
  lendPlaces(shard: number, waits: readonly ToldWait[]): boolean {
    return lendPlaces(this.#state, shard, waits);
  }

  // Time.

  /** Call this with `Clock.suspendedMs` before `replay`, `preview`, `decide`, and loading a checkpoint. */
  observeSuspensions(totalMs: number): void {
    this.#state.logClock.suspendedMs = totalMs;
  }

  /**
   * Returns the decisions that are due now, but at most 16,384. If more are due, `nextWakeMs` returns 0. Append
   * the decisions with batch class OWNER, after the records from `report` and in the same append. Returns nothing if
   * this process doesn't own the shard. During a `shortage`, call this again whenever it may have changed.
   */
  decide(wallMs: number, monoMs: number, shortage?: Shortage): NewRecord[] {
    this.evictDropped();
    this.#state.accounts.dropUnused(this.#time(monoMs));
    return this.#owner.decide(wallMs, this.#time(monoMs), shortage);
  }

  /**
   * Returns the number of milliseconds after which the driver must call `decide` again, even if no new input arrives.
   * That call may still find nothing due. Returns undefined if the driver can wait for new input.
   */
  nextWakeMs(wallMs: number, monoMs: number): number | undefined {
    const { ended, accounts } = this.#state;
    if (ended.hasDropped || accounts.hasMoreToCheck) return 0;
    return this.#owner.nextWakeMs(wallMs, this.#time(monoMs));
  }

  /** See `RunMachine.evictDropped`. `decide` does this too. */
  evictDropped(): boolean {
    return this.#replayer.runs.memory.evictDropped();
  }

  /** Converts a monotonic time of the process to one of the core. They differ only on a test server. */
  #time(monoMs: number): number {
    return monoMs + this.#state.skippedMs;
  }

  /** Call this regularly while the disk is low, also if it is too full for decisions. See held-fires.ts. */
  sawLowDisk(wallMs: number): void {
    this.#services.lowDisk.seenMs = Math.ceil(wallMs);
  }

  /** Returns a lease's state, for a check before a delayed dispatch. 'cancelling': its attempt must be stopped. */
  leaseOf(run: number, token: number): 'valid' | 'cancelling' | 'throttled' | 'ended' {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row === 0 || !runs.isLeased(row) || runs.lease.get(row) !== token) return 'ended';
    if (runs.state.get(row) === taskd.RunState.CANCELLING) return 'cancelling';
    return this.#state.throttles.holds(row) ? 'throttled' : 'valid';
  }

  // Jobs that run after other jobs, which may be in other shards.

  /** Returns the names of the jobs that have succeeded since the last call. Pass each to `wakeAfter` of all shards. */
  takeSuccesses(): readonly string[] {
    const { succeeded } = this.#state.jobs;
    if (succeeded.size === 0) return noNames;
    const names = [...succeeded].map(nameOf);
    succeeded.clear();
    return names;
  }

  /** Makes the next `decide` check the jobs that list this name in `after`. Returns true if there are any. */
  wakeAfter(name: string): boolean {
    return this.#state.jobs.wakeAfter(name);
  }

  // Effects.

  drain(perform: (effect: Effect) => void): void {
    this.#state.runs.watches.emitChanges();
    this.#effects.drain(perform);
  }

  /** Emits the effect `ended` when this run ends, or immediately if the run has already ended or is unknown. */
  watchRun(run: number): void {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row !== 0 && runs.isLive(row)) runs.watches.watchEnd(row);
    else this.#effects.add({ kind: 'ended', run });
  }

  /**
   * Emits the effect `stepped` when the run gets its next entry or ends, or immediately if it has ended or is unknown.
   * Until then, emits `changed` whenever its state changes.
   */
  watchJournal(run: number): void {
    const { runs } = this.#state;
    const row = runs.find(run);
    if (row !== 0 && runs.isLive(row)) runs.watches.watchJournal(row);
    else this.#effects.add({ kind: 'stepped', run });
  }

  /**
   * Emits the effect `decided` when the proposal at `offset` is accepted or refused. Emits it immediately if the
   * proposal has already been decided or doesn't exist. Call this only after `offset` has been replayed.
   */
  watchProposal(offset: number): void {
    const decided = (): void => this.#effects.add({ kind: 'decided', offset });
    if (this.#state.jobs.isProposed(offset) || this.#state.jobBatches.proposed.has(offset))
      this.#state.verdicts.watch(offset, decided);
    else decided();
  }

  /** Asks for the effect `decided` when the open receipt of the signal at `offset` changes. */
  watchReceipt(offset: number): void {
    this.#state.receipts.watch(offset);
  }

  #afterRecord(record: StoredRecord, tookEffect: boolean, batch: CommittedBatch): void {
    const owner = this.#owner;
    if (record.type === RecordType.RELEASE) {
      if (tookEffect) this.audit.markLogged(tryDecode(taskd.Release, record.value ?? noBytes)?.auditLogged ?? 0);
      if (tookEffect && owner.isActive) this.#depose();
    } else if (owner.isActive) {
      owner.replayed(record, batch.batchClass, tookEffect, this.#replayer);
    } else if (tookEffect && batch.batchClass === BatchClass.OWNER) {
      this.#otherOwnerMs = batch.appendTimestampMs;
    }
  }

  *#afterAcquire(record: StoredRecord, tookEffect: boolean): Sliced {
    const nonce = tryDecode(taskd.Acquire, record.value ?? noBytes)?.nonce ?? noBytes;
    if (this.#nonce !== undefined && sameBytes(nonce, this.#nonce)) {
      const own = this.#nonce;
      for (const _ of tookEffect ? this.#activate() : []) {
        yield;
        // `abandon` or `acquire` has dropped what was prepared.
        if (this.#nonce !== own) return;
      }
      this.#nonce = undefined;
      if (tookEffect) {
        this.#effects.add({ kind: 'active', epoch: record.offset });
      } else {
        this.#drop();
        this.#effects.add({ kind: 'notAcquired' });
      }
    } else if (tookEffect && this.#owner.isActive) {
      this.#depose();
    }
  }

  *#activate(): Sliced {
    yield* this.audit.repeatUnlogged(this.#otherOwnerMs - ownerLagMsMax);
    yield* this.#owner.activate();
  }

  #depose(): void {
    const { owner, host, port } = this.#state.ownership;
    this.#drop();
    this.#effects.add({ kind: 'deposed', owner, host, port });
  }

  #drop(): void {
    this.#owner.end();
    this.#owner = new Ownership(this.#state, this.#services, this.#owner.monoMs);
  }
}

/** Replay takes up to 30 µs for a record while its code is not compiled yet. */
const recordsAtOnceMax = 2048;

const submit = newSubmitFields();
const isDebounced = ({ value = noBytes }: StoredRecord): boolean =>
  readSubmit(value, submit) && submit.debounce.end > 0;
const hasOverlap = ({ value = noBytes }: StoredRecord): boolean =>
  readSubmit(value, submit) && submit.policy.end > 0 && overlapOf(value, submit) !== 0;

const nameOf = ({ name }: { readonly name: string }): string => name;
