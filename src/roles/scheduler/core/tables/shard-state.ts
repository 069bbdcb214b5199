import { ByteInterner } from '../../../../base/byte-interner.js';
import {
  replayRulesAdmission,
  replayRulesArtifacts,
  replayRulesDecisions,
  replayRulesFirst,
  replayRulesPolicies,
  replayRulesResumptions,
  replayRulesSteps,
  replayRulesTiming,
} from '../../../../model/replay-rules.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { noBytes } from '../formats/hot-records.js';
import type { Loading } from '../formats/section.js';
import { type App, ReadyQueues } from './apps/ready-queue.js';
import { Accounts } from './budgets/accounts.js';
import { BudgetLedger } from './budgets/budget-ledger.js';
import { Payments } from './budgets/payments.js';
import { Throttles } from './budgets/throttles.js';
import { FinishDeadlines } from './deadlines/finish-deadlines.js';
import { StartDeadlines } from './deadlines/start-deadlines.js';
import { DeadLetters } from './ended/dead-letters.js';
import { EndedRuns } from './ended/ended-runs.js';
import { Erasures } from './ended/erasures.js';
import { PastAttempts } from './ended/past-attempts.js';
import { RunStats } from './ended/run-stats.js';
import { timelineOf } from './ended/timeline.js';
import { Gates } from './gates/gates.js';
import { LimitChanges } from './gates/limit-changes.js';
import { JobBatches } from './jobs/job-batches.js';
import { JobTable } from './jobs/job-table.js';
import { Journals } from './journals/journals.js';
import { Receipts } from './journals/receipts.js';
import { AuditTrail } from './log/audit-trail.js';
import { Duplicates } from './log/duplicates.js';
import { LogClock } from './log/log-clock.js';
import { LogSpace } from './log/log-space.js';
import { RequestIds } from './log/request-ids.js';
import type { Verdict } from './log/verdicts.js';
import { Verdicts } from './log/verdicts.js';
import type { Observer } from './observer/observer.js';
import { Calls } from './relations/calls.js';
import { Compensations } from './relations/compensations.js';
import { mayBeDeadConversation } from './relations/dead-conversations.js';
import { Debounces } from './relations/debounces.js';
import { RunRelations } from './relations/part-group.js';
import { Recencies } from './relations/recencies.js';
import { RunLines } from './relations/run-lines.js';
import { RunOutputs } from './relations/run-outputs.js';
import { ScheduledRivals } from './relations/scheduled-rivals.js';
import { WindDowns } from './relations/wind-downs.js';
import { ArgumentsCache } from './runs/arguments-cache.js';
import { DetachedLeases } from './runs/detached-leases.js';
import { LeaseNotes } from './runs/lease-notes.js';
import { type RunSpec, runSpec } from './runs/retry-policy.js';
import { RunList } from './runs/run-list.js';
import { RunProgress } from './runs/run-progress.js';
import { RunTable } from './runs/run-table.js';
import { StopFacts } from './runs/stop-facts.js';
import { Traces } from './runs/traces.js';
import { IdempotencyKeys, IdempotencyStore, idempotencyKeysMax } from './submissions/idempotency-keys.js';
import { KeptFingerprints } from './submissions/kept-fingerprints.js';
import type { Refusal } from './submissions/submit-rules.js';
import { appliedLimitsOf } from './tasks/applied-limits.js';
import { SetTable } from './tasks/set-table.js';
import { TaskTable } from './tasks/task-table.js';

/** The owner of the shard, according to the log. */
interface LoggedOwner {
  /** Offset of the last valid Acquire or Release, or -1. */
  epoch: number;
  generation: number;
  owner: string;
  host: string;
  port: number;
}

/**
 * Identifies one process of a worker: a worker that is restarted gets a new incarnation, and so a new identity. A lease
 * belongs to one identity.
 */
interface WorkerIdentity {
  readonly workerId: string;
  readonly bytes: Uint8Array;
  readonly incarnation: number;
  /**
   * This worker's leases that aren't attached to a session. For example, leases are in this list after the shard has
   * moved to a new scheduler, until the worker reconnects and claims them.
   */
  readonly unclaimed: RunList;
}

const fromUtf8 = new TextDecoder();

/** A sender asks for the outcome of its signal at once, so few are kept. */
const recentSignalsMin = 20_000;
const acceptance: Verdict = { accepted: true, code: 0, message: '' };

/**
 * The state of a shard, which replay builds from the log. Also contains the ready queues, because replay rebuilds them
 * too. What only the owner knows is in ownership.ts.
 */
export class ShardState {
  readonly runs: RunTable = new RunTable();
  readonly queues: ReadyQueues = new ReadyQueues(this.runs, (row) => appliedLimitsOf(this, row).share || 1);
  readonly jobs: JobTable = new JobTable();
  readonly jobBatches: JobBatches = new JobBatches();
  readonly jobSets: SetTable = new SetTable();
  readonly tasks: TaskTable = new TaskTable();
  readonly specs: ByteInterner<RunSpec> = new ByteInterner(runSpec);
  /** An identity stays here as long as a run or a session refers to it. */
  readonly workers: ByteInterner<WorkerIdentity> = new ByteInterner((bytes, incarnation) => ({
    workerId: fromUtf8.decode(bytes),
    bytes,
    incarnation,
    unclaimed: new RunList(),
  }));
  readonly detached: DetachedLeases = new DetachedLeases(this.runs);
  readonly notes: LeaseNotes = new LeaseNotes(this.runs);
  readonly verdicts: Verdicts = new Verdicts();
  readonly audit: AuditTrail = new AuditTrail();
  readonly erasures: Erasures = new Erasures();
  readonly requests: RequestIds = new RequestIds();
  readonly ended: EndedRuns;
  readonly space: LogSpace = new LogSpace();
  readonly deadLetters: DeadLetters;
  readonly arguments: ArgumentsCache;
  readonly journals: Journals = new Journals(this.runs, (row) => this.#keepTimeline(row));
  readonly recencies: Recencies = new Recencies(this);
  readonly debounces: Debounces = new Debounces(this.runs, this.journals, this.recencies);
  readonly lines: RunLines = new RunLines(this);
  readonly scheduledRivals: ScheduledRivals = new ScheduledRivals(this);
  readonly compensations: Compensations = new Compensations(this);
  readonly deadlines: StartDeadlines = new StartDeadlines(this);
  readonly finishDeadlines: FinishDeadlines = new FinishDeadlines(this);
  readonly stopFacts: StopFacts = new StopFacts(this.runs);
  readonly keptFingerprints: KeptFingerprints = new KeptFingerprints(this.runs);
  /** Only for the ids in texts that leave the core. Replay must not read it: see formats/run-mentions.ts. */
  shard = 0;
  readonly traces: Traces = new Traces(this.runs);
  readonly pastAttempts: PastAttempts = new PastAttempts(this, (row) => this.#keepTimeline(row));
  readonly outputs: RunOutputs = new RunOutputs(this);
  readonly progress: RunProgress = new RunProgress(this.runs);
  readonly logClock: LogClock = new LogClock();
  /** True on a test server, from before its first run. No other server ever replays its log. */
  skipsTime = false;
  /** How much time a test server has skipped: see time-skips.ts. Not part of the replayed state. */
  skippedMs = 0;
  readonly gates: Gates = new Gates(this);
  readonly limitChanges: LimitChanges = new LimitChanges(this);
  readonly accounts: Accounts = new Accounts(this);
  readonly payments: Payments = new Payments(this);
  readonly budgets: BudgetLedger = new BudgetLedger(this);
  readonly throttles: Throttles = new Throttles(this);
  readonly relations: RunRelations;
  readonly calls: Calls = new Calls(this);
  readonly windDowns: WindDowns = new WindDowns(this);
  readonly duplicates: Duplicates = new Duplicates();
  readonly receipts: Receipts = new Receipts(this);
  /** For the latest accepted RunSignals, by offset: the run that got it. Replay must not read these two. */
  readonly signalledRuns: Duplicates = new Duplicates(recentSignalsMin);
  /** For those with a key that was taken: the offset of the first signal, or their own if that is no longer known. */
  readonly repeatedSignals: Duplicates = new Duplicates(recentSignalsMin);
  /** Has final states instead of ids, for the duplicates of runs that this process had forgotten. Replay must not read it. */
  readonly duplicateStates: Duplicates = new Duplicates();
  readonly stats: RunStats = new RunStats(this.runs, this.queues, this.jobs);
  /** The replay rules in force. */
  rules: number = replayRulesFirst;
  /** The offset of the Acquire from which on children carry their ancestors (see ancestors.ts), or null. */
  ancestorsFrom: number | null = null;
  /** Runs from this id on leave the last partition of taskd.run-logs to copies (see history/log-copies.ts), or null. */
  logCopiesFrom: number | null = null;
  readonly ownership: LoggedOwner = { epoch: -1, generation: 0, owner: '', host: '', port: 0 };
  /** Invalid runs that the owner must refuse: run id → reason. */
  readonly bad: Map<number, Refusal> = new Map<number, Refusal>();
  /** See held-fires.ts. 0 if fires were never held, and infinite while they are. */
  firesHeldUntilMs = 0;
  /** Undefined unless this process owns the shard. */
  observer: Observer | undefined;
  nextOffset = 0;
  /** Records from this offset on have been replayed, but may not be on disk yet. See `ShardCore.preview`. */
  uncommittedFrom: number = Number.POSITIVE_INFINITY;
  /** The append time of the record that is being replayed. */
  appendMs = 0;
  /** Number of records that replay has ignored. */
  voidRecords = 0;
  leasesTotal = 0;
  /** Number of records that replay has ignored because their writer is not allowed to write that record type. */
  forbiddenRecords = 0;

  constructor(wallMs: number, endedRunsMax: number, deadLettersMax: number, argumentsBytesMax: number) {
    this.relations = new RunRelations(new IdempotencyStore(wallMs));
    this.deadLetters = new DeadLetters(this, deadLettersMax);
    this.ended = new EndedRuns(this, endedRunsMax);
    this.arguments = new ArgumentsCache(argumentsBytesMax);
  }

  #keepTimeline(row: number): void {
    this.ended.keepTimeline(row, () => timelineOf(this, row));
  }

  /** Call this between two records, and at the breaks of a long one. See packed-rows.ts. */
  packUnused(): void {
    this.journals.packUnused();
    this.outputs.packUnused();
    this.relations.callers.packUnused();
  }

  /** The offset after the last record that has been replayed and is on disk. */
  get committedEnd(): number {
    return Math.min(this.nextOffset, this.uncommittedFrom);
  }

  /** Returns a run's arguments, or undefined if they must be read from the log. */
  argumentsOf(row: number): Uint8Array | undefined {
    const { runs, jobs } = this;
    const position = runs.arguments.get(row);
    if (position === 0) return noBytes;
    if (position > 0) return this.arguments.get(position);
    const jobIndex = runs.job.get(row);
    if (jobIndex === 0) return undefined;
    const job = jobs.at(jobIndex);
    // An erasure drops the arguments of deleted jobs.
    if (!job.isInForce) return undefined;
    return job.version === -position - 1 && job.put?.argumentsArtifact === '' ? job.arguments : undefined;
  }

  /** Returns the app's idempotency keys, in order to add one. */
  idempotencyKeysOf(app: App): IdempotencyKeys {
    return (app.idempotencyKeys ??= new IdempotencyKeys(this.runs, this.relations.keys, app.id, (row) =>
      mayBeDeadConversation(this, row),
    ));
  }

  /** How many idempotency keys an app may have under the replay rules in force. */
  get idempotencyKeysMax(): number {
    return this.rules >= replayRulesAdmission ? Number.POSITIVE_INFINITY : idempotencyKeysMax;
  }

  /** Stores the verdict of a client's change, and tells a client that waits for it. */
  accept(offset: number): void {
    this.verdicts.set(offset, acceptance);
  }

  /** Like `accept`. Returns false, because a refused record has no effect. */
  refuse(offset: number, code: number, message: string): false {
    this.verdicts.set(offset, { accepted: false, code, message });
    return false;
  }

  /** How long ago the log got a record with this append time. */
  ageMs(appendMs: number): number {
    return Math.max(0, Math.round(this.logClock.nowMs - appendMs));
  }

  /** True if the run is unfinished, or a replay may go on with its arguments, inputs and parts. `row` may be 0. */
  mayRun(row: number): boolean {
    const { runs, relations } = this;
    return row !== 0 && (runs.isLive(row) || runs.isDeadLetter(row) || relations.mayRepeat(runs, row));
  }

  /** False if the run is erased or forgotten. Copies of its error outside the log must then be hidden too. */
  hasValuesOf(run: number): boolean {
    const row = this.runs.find(run);
    return row !== 0 && !this.runs.isErased(row);
  }

  /** True if an ended run is of no further use to anyone: see `RunsForgotten.deleted_before`. */
  isDeleted(row: number): boolean {
    return this.runs.state.get(row) !== taskd.RunState.SUCCEEDED || this.queues.of(row).app.isDeleted;
  }

  /** True if the replay rules in force support the record field `arguments_artifact`. */
  get hasArtifacts(): boolean {
    return this.rules >= replayRulesArtifacts;
  }

  /** True if the replay rules in force support the fields and records that `replayRulesPolicies` added. */
  get hasPolicies(): boolean {
    return this.rules >= replayRulesPolicies;
  }

  /** True if the replay rules in force include `replayRulesSteps`. */
  get hasSteps(): boolean {
    return this.rules >= replayRulesSteps;
  }

  /** True if the replay rules in force include `replayRulesTiming`. */
  get hasTiming(): boolean {
    return this.rules >= replayRulesTiming;
  }

  /** Gives a trace context to an unfinished run that has none. Under earlier rules, only a RunSubmit does that. */
  continueTrace(run: number, traceparent: string): void {
    if (this.hasResumptions) this.traces.offer(run, traceparent);
  }

  /** True if the replay rules in force include `replayRulesResumptions`. */
  get hasResumptions(): boolean {
    return this.rules >= replayRulesResumptions;
  }

  /** True if the replay rules in force include `replayRulesDecisions`. */
  get keepsDecisions(): boolean {
    return this.rules >= replayRulesDecisions;
  }

  /** The first section of a checkpoint. It has the state that belongs to no other section. */
  *saved(): Generator<taskd.SavedShard.$Properties> {
    const { nextOffset, appendMs, rules, voidRecords, forbiddenRecords, leasesTotal, firesHeldUntilMs } = this;
    const { epoch, generation, owner, host, port } = this.ownership;
    const [duplicates, originals] = this.duplicates.packed();
    yield {
      ...{ nextOffset, appendMs, rules, voidRecords, forbiddenRecords, leasesTotal, firesHeldUntilMs },
      ...{ epoch, duplicates, originals },
      ancestorsFrom: this.ancestorsFrom,
      logCopiesFrom: this.logCopiesFrom,
      ownership: { generation, owner, address: { host, port } },
      deadLettersDropped: this.deadLetters.droppedTotal,
      log: this.space.saved(),
    };
  }

  restore(saved: taskd.SavedShard, { monoMs }: Loading): void {
    const { nextOffset, appendMs, rules, voidRecords, forbiddenRecords, leasesTotal, firesHeldUntilMs, epoch } = saved;
    Object.assign(this, { nextOffset, appendMs, rules, voidRecords, forbiddenRecords, leasesTotal, firesHeldUntilMs });
    const { generation, owner, address } = saved.ownership!;
    Object.assign(this.ownership, { epoch, generation, owner, host: address!.host, port: address!.port });
    this.ancestorsFrom = saved.ancestorsFrom ?? null;
    this.logCopiesFrom = saved.logCopiesFrom ?? null;
    this.deadLetters.droppedTotal = saved.deadLettersDropped;
    this.duplicates.restore([saved.duplicates, saved.originals]);
    this.logClock.batchRead(appendMs, monoMs);
    this.space.restore(saved.log as taskd.SavedLog);
  }
}

/** What a part of the core gets of the state: only the tables that it names. */
export type Tables<Name extends keyof ShardState> = Pick<ShardState, Name>;
