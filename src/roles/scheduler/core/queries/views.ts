import type { OwnReason } from '../../../../base/reason-sentences.js';
import type { Sliced } from '../../../../base/sliced.js';
import { searchedSettings } from '../../../../model/lack-labels.js';
import { ladderDefaultMs } from '../../../../model/retry-defaults.js';
import { Bit } from '../../../../model/setting-origins.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Freeze } from '../containers/freeze.js';
import { nextSpec } from '../derived/attempt-settings.js';
import { backfillEndMs } from '../derived/backfills.js';
import { isCutOffByErasure, mayUndo, servesUndoing } from '../derived/cut-offs.js';
import { auditedRuns, type ExpiryQuery, expiredRuns } from '../derived/expiry.js';
import { computedBits, lackedBits, taskOf } from '../derived/fixed-settings.js';
import { appliedSettings } from '../derived/job-settings.js';
import { type JournalView, journalHeadOf, journalView } from '../derived/journal-view.js';
import { isJobFailing } from '../derived/repeated-failures.js';
import { isHalfUndone, stopOf } from '../derived/stored-stop.js';
import { originOf } from '../derived/successes.js';
import { withRunIds } from '../formats/run-mentions.js';
import { heldBack } from '../owner/avoidance/worker-health.js';
import { eachDue, waitReason } from '../owner/holds/holds.js';
import type { Dependencies, FoundSuccess } from '../owner/jobs/dependencies.js';
import type { JobPlanner } from '../owner/jobs/job-planner.js';
import type { Cadence } from '../owner/jobs/periods.js';
import type { Unconfirmed } from '../owner/leases/recalls.js';
import { type Work, workOf } from '../owner/runs/dead-letter-waits.js';
import type { Owner } from '../owner/shared/owner.js';
import type { Control } from '../tables/apps/control.js';
import type { App } from '../tables/apps/ready-queue.js';
import type { ThrottleScope } from '../tables/apps/throttle.js';
import type { JobStats } from '../tables/ended/run-stats.js';
import { type Timeline, timelineOf } from '../tables/ended/timeline.js';
import { hasLiveRuns } from '../tables/gates/limit-changes.js';
import type { Job } from '../tables/jobs/job-table.js';
import type { ReadonlyJournal } from '../tables/journals/journal.js';
import type { Receipt } from '../tables/journals/receipts.js';
import type { Verdict } from '../tables/log/verdicts.js';
import type { PartGroup } from '../tables/relations/part-group.js';
import { Flag, Trait } from '../tables/runs/run-table.js';
import { StopFact } from '../tables/runs/stop-facts.js';
import type { ShardState } from '../tables/shard-state.js';
import type { Refusal } from '../tables/submissions/submit-rules.js';
import { appliedPolicy, declaredPolicy, isLimiting } from '../tables/tasks/applied-limits.js';
import type { TaskEntry, TaskTable } from '../tables/tasks/task-table.js';
import { Backlogs } from './backlogs.js';
import { type BudgetQuery, budgetViews } from './budget-views.js';
import { demands } from './demand.js';
import { erasedSnapshot } from './erased-snapshot.js';
import { jobPause } from './job-pause.js';
import { jobProblem } from './job-problem.js';
import { type PayloadScan, payloadScan } from './payload-scan.js';
import { type ProcessorPage, type ProcessorQuery, processorPage } from './processor-views.js';
import type { AppSnapshot, JobSnapshot, RunFilter, RunPage, RunSnapshot, WorkerSnapshot } from './snapshots.js';
import { taskOrigins } from './task-origins.js';
import { type TaskQuery, type TaskSnapshot, type TaskWorkers, taskSnapshots, workersOfTasks } from './task-views.js';

const { RunState } = taskd;
const noDelays: readonly number[] = [];
/** Maximum number of runs to check for one page. Checking this many blocks the event loop for a few milliseconds. */
const checkedMax = 100_000;
const unpreparedMax = 100;

const isDead = (state: taskd.RunState): boolean => state === RunState.DEAD || state === RunState.TIMED_OUT;

/** An app's workers, and a summary of its unstarted runs (see `Hold.eachDue`). */
interface Activity {
  readonly workers: WorkerSnapshot[];
  /** Number of unstarted runs that are leased, and wait for a free slot at their worker. */
  waiting: number;
  /** The earliest due time of all the unstarted runs, whether leased or not. */
  dueMs: number;
}

function originsIn(retry: taskd.RetryPolicy.$Properties | null | undefined): taskd.RetryPolicy.$Properties {
  const { inherited, explicit, ownLabels, ownUses, outdated } = new taskd.RetryPolicy(retry ?? {});
  return { inherited, explicit, ownLabels, ownUses, outdated };
}

const noActivity = (): Activity => ({ workers: [], waiting: 0, dueMs: Number.POSITIVE_INFINITY });

export type DeadlockOf = (run: number) => OwnReason | undefined;

export interface SignalView {
  readonly run: number;
  readonly isDuplicate: boolean;
  readonly receipt: Readonly<Receipt> | undefined;
  /** True while a reply may still come. */
  readonly isOpen: boolean;
}

/** Answers queries from a shard's state. Changes nothing. */
export class Views {
  readonly #state: ShardState;
  readonly #currentOwner: () => Owner;
  readonly #backlogs: Backlogs;
  readonly #planner: JobPlanner;
  readonly #dependencies: Dependencies;
  readonly #deadlockOf: DeadlockOf | undefined;

  constructor(
    state: ShardState,
    owner: () => Owner,
    planner: JobPlanner,
    dependencies: Dependencies,
    deadlockOf?: DeadlockOf,
  ) {
    this.#state = state;
    this.#backlogs = new Backlogs(state);
    this.#currentOwner = owner;
    this.#planner = planner;
    this.#dependencies = dependencies;
    this.#deadlockOf = deadlockOf;
  }

  get #owner(): Owner {
    return this.#currentOwner();
  }

  /** Returns the lease with this token if it has a note. See lease-notes.ts. */
  notedLease(
    token: number,
  ): { appId: number; run: number; workerId: string; note: Uint8Array; ranMs: number } | undefined {
    const { runs, queues, workers, notes } = this.#state;
    const found = notes.find(token);
    if (found === undefined) return undefined;
    const { row, note, begunMs } = found;
    const { workerId } = workers.at(runs.worker.get(row));
    return { appId: queues.of(row).app.id, run: runs.id.get(row), workerId, note, ranMs: this.#state.ageMs(begunMs) };
  }

  /** The app's workers that have leases with notes, but no session. */
  orphanedWorkers(appId: number): taskd.WorkerView.$Properties[] {
    const { runs, queues, workers, notes } = this.#state;
    const counts = new Map<string, number>();
    for (const { row } of notes.all()) {
      if (queues.of(row).app.id !== appId) continue;
      const { workerId } = workers.at(runs.worker.get(row));
      if (this.#owner.sessions.current(appId, workerId)?.isFenced === false) continue;
      counts.set(workerId, (counts.get(workerId) ?? 0) + 1);
    }
    return Array.from(counts, ([workerId, leases]) => {
      return { workerId, leases, busy: leases, slots: leases, capacity: leases, isOrphaned: true };
    });
  }

  /**
   * Returns whether the client's command at `offset`, such as a JobPut, was accepted. Returns undefined if the
   * record hasn't been accepted or refused yet, or if the verdict is no longer in memory.
   */
  verdict(offset: number): Verdict | undefined {
    const verdict = this.#state.verdicts.get(offset);
    return verdict?.accepted === false
      ? { ...verdict, message: withRunIds(this.#state.shard, verdict.message) }
      : verdict;
  }

  /** True if the command at `offset` may have been refused, although `verdict` has nothing about it. */
  mayLackVerdict(offset: number): boolean {
    return this.#state.verdicts.mayHaveDropped(offset);
  }

  /** True if the owner has refused the run, or is about to. */
  isRefused(run: number): boolean {
    return this.#state.bad.has(run) || this.stateOf(run) === RunState.REFUSED;
  }

  /** Why the owner is about to refuse the run. Afterwards, only the log has the reason. */
  pendingRefusal(run: number): Refusal | undefined {
    return this.#state.bad.get(run);
  }

  /** The offset of the first client record with this request id. Undefined if the id is unknown or was forgotten. */
  requestOffset(id: string): number | undefined {
    return this.#state.requests.find(id);
  }

  run(id: number): RunSnapshot | undefined {
    const row = this.#state.runs.find(id);
    return row === 0 || id >= this.#state.uncommittedFrom ? undefined : this.#run(row);
  }

  /** See `GetRunRequest.wants_replay`. */
  replayOrRun(id: number): RunSnapshot | undefined {
    const { runs, journals } = this.#state;
    const replay = journals.replayOf(id);
    const row = runs.find(id);
    if (replay !== undefined) return this.run(replay);
    return row === 0 || runs.hasFlag(row, Flag.REPLAYED) ? undefined : this.run(id);
  }

  /** The same as `run(id)?.appId`, but faster. */
  appOf(id: number): number | undefined {
    const row = this.#state.runs.find(id);
    return row === 0 || id >= this.#state.uncommittedFrom ? undefined : this.#state.queues.of(row).app.id;
  }

  /** See `ShardState.hasValuesOf`. */
  hasValuesOf(id: number): boolean {
    return this.#state.hasValuesOf(id);
  }

  expiredRuns(query: ExpiryQuery): Map<number, number[]> {
    return expiredRuns(this.#state, query);
  }

  auditedRuns(appId: number, query: ExpiryQuery): number[] {
    return auditedRuns(this.#state, appId, query);
  }

  isFailing(job: Job): boolean {
    return isJobFailing(this.#state, job);
  }

  appIds(): Iterable<number> {
    return this.#state.queues.apps.keys();
  }

  /** See `JobTable.hasDownstream`. */
  hasDownstream(job: string): boolean {
    return this.#state.jobs.hasDownstream(job);
  }

  journal(id: number, from: number, max: number): JournalView | undefined {
    return journalView(this.#state, id, from, max);
  }

  /** For the test kits. Not a copy: read it before the next record is replayed. */
  wholeJournal(id: number): ReadonlyJournal | undefined {
    const { journals } = this.#state;
    return journals.of(journals.rowFor(id));
  }

  /** What the run's next dispatch would say about its journal. Undefined if it has none, or has ended. */
  journalHead(id: number): taskd.JournalHead.$Properties | undefined {
    const { runs, journals } = this.#state;
    const row = runs.find(id);
    return row !== 0 && runs.isLive(row) ? journalHeadOf(this.#state, row, journals.of(row)) : undefined;
  }

  /** Returns the timeline of an ended run that the history lacks, or undefined if it is empty. */
  timeline(id: number): Timeline | undefined {
    const { runs, ended } = this.#state;
    return ended.keptTimeline(id) ?? timelineOf(this.#state, runs.find(id));
  }

  /** Returns matching runs, newest first. Each call checks a limited number of runs: see `RunPage`. */
  runs(filter: RunFilter): RunPage {
    const { runs, queues, jobs } = this.#state;
    const before = Math.min(filter.before ?? Number.POSITIVE_INFINITY, this.#state.committedEnd);
    const found: RunSnapshot[] = [];
    let checked = 0;
    let last = before;
    let nextBefore: number | undefined;
    const consider = (row: number): boolean => {
      const isUngrouped = filter.failure !== undefined && runs.failure.get(row) === 0;
      if (found.length >= filter.max || checked++ >= checkedMax || isUngrouped) {
        nextBefore = last;
        return false;
      }
      last = runs.id.get(row);
      if (queues.of(row).app.id !== filter.appId) return true;
      if (filter.failure !== undefined && runs.failure.get(row) !== filter.failure) return true;
      if (filter.states.length > 0 && !filter.states.includes(this.#stateOf(row))) return true;
      if (filter.job !== '' && jobs.nameAt(runs.job.get(row)) !== filter.job) return true;
      // When filtering by state, skip dead letters that were replayed or dropped, even though their state is still DEAD
      // or TIMED_OUT.
      if (filter.states.length > 0 && runs.hasFlag(row, Flag.UNLISTED)) return true;
      found.push(this.#run(row));
      return true;
    };
    if (!this.#mayMatch(filter)) return { runs: found, nextBefore };
    if (filter.failure !== undefined || (filter.states.length > 0 && filter.states.every(isDead))) {
      for (const id of queues.apps.get(filter.appId)!.deadIds.below(before)) if (!consider(runs.find(id))) break;
    } else {
      runs.walkDown(before, consider);
    }
    return { runs: found, nextBefore };
  }

  job(appId: number, name: string): JobSnapshot | undefined {
    const job = this.#state.jobs.find(appId, name);
    return job?.isInForce ? this.#job(job) : undefined;
  }

  /** Returns up to `max` jobs of an app, sorted by name. Pass the last name of the previous page as `after`. */
  jobs(appId: number, after: string, max: number): JobSnapshot[] {
    return this.jobsAfter(appId, after, max).map((job) => this.#job(job));
  }

  /** Like `jobs`, without the cost of snapshots. */
  jobsAfter(appId: number, after: string, max: number): Job[] {
    return this.#state.jobs.list(appId, after, max);
  }

  /** Freezes the runs, in order to find the records with an app's payloads. */
  payloadScan(appId: number, endedSinceMs: number, freeze: Freeze): PayloadScan {
    return payloadScan(this.#state, appId, endedSinceMs, freeze);
  }

  /** Returns an app's settings, or undefined if this shard doesn't know the app yet. */
  app(
    appId: number,
  ):
    | Pick<
        App,
        'limits' | 'limitedAt' | 'pauses' | 'budgets' | 'calendars' | 'isDeleted' | 'retention' | 'hasForgotten'
      >
    | undefined {
    return this.#state.queues.apps.get(appId);
  }

  /** Describes all of the app's budgets, unless `query` selects one or its values. */
  budgetsOf(appId: number, monoMs: number, query: BudgetQuery = {}): taskd.BudgetView.$Properties[] {
    const app = this.#state.queues.apps.get(appId);
    return app === undefined ? [] : budgetViews(this.#state, this.#owner.payments, app, query, this.logTimeMs(monoMs));
  }

  throttleCount(appId: number, scope: ThrottleScope): number {
    return this.#state.queues.apps.get(appId)?.throttles?.[scope].size ?? 0;
  }

  /** What became of these rows of an outbox. */
  outboxRows(appId: number, keys: readonly string[], readAt: number): taskd.OutboxRowsResponse.$Properties {
    const { queues, committedEnd } = this.#state;
    const known = queues.apps.get(appId)?.outboxKeys;
    const outcomes = keys.map((key) => known?.outcome(key, readAt, committedEnd) ?? {});
    for (const each of outcomes) if (each.refusal) each.refusal = withRunIds(this.#state.shard, each.refusal);
    return { readAt: committedEnd, outcomes };
  }

  /** See `Recalls.unconfirmed`. */
  unconfirmed(control: Control): Unconfirmed {
    return this.#owner.recalls.unconfirmed(control);
  }

  /** True if a change has made the job's limits stricter while it had runs. */
  isJobLimited(appId: number, name: string): boolean {
    return (this.#state.jobs.find(appId, name)?.limitedAt ?? 0) > 0;
  }

  /** The processors that the app's workers, jobs and runs have. */
  processors(appId: number): string[] {
    return [...this.#state.queues.tallies.of(appId).keys()];
  }

  processorPage(query: ProcessorQuery): ProcessorPage {
    return processorPage(this.#state, this.#owner, this.#backlogs, query);
  }

  tasks(query: TaskQuery): TaskSnapshot[] {
    return taskSnapshots(this.#state.tasks, query);
  }

  workersOfTasks(appId: number, tasks: readonly TaskSnapshot[], listedMax: number): Sliced<TaskWorkers[]> {
    const sessions = [...this.#owner.sessions.attached()].filter(
      ({ info, isFenced, isSuperseded }) => info.appId === appId && !isFenced && !isSuperseded,
    );
    return workersOfTasks(sessions, tasks, listedMax);
  }

  /** By app and by the label of a hold: since when its oldest run has waited. */
  heldSinceMs(): Map<number, Record<string, number>> {
    const byApp = new Map<number, Record<string, number>>();
    for (const { queue, hold, sinceMs } of this.#backlogs.find(this.#owner, () => true)) {
      const own = byApp.get(queue.app.id) ?? {};
      own[hold.label!] = Math.min(own[hold.label!] ?? sinceMs, sinceMs);
      byApp.set(queue.app.id, own);
    }
    return byApp;
  }

  /** True while leases for this session are being written. */
  isLeasing(sessionId: number): boolean {
    return (this.#owner.sessions.find(sessionId)?.leasing ?? 0) > 0;
  }

  /**
   * Returns a job, or undefined if it was never accepted or has been deleted. Used to look up upstream jobs: those that
   * another job names in its `after` setting.
   */
  upstream(appId: number, name: string): Job | undefined {
    const job = this.#state.jobs.find(appId, name);
    return job?.isInForce ? job : undefined;
  }

  /**
   * Returns the job's oldest success that ended after the offset `cause`, and not before `sinceMs`. Finds only runs that
   * the shard still remembers.
   */
  firstSuccess(job: Job, cause: number, sinceMs: number): FoundSuccess | undefined {
    const { runs, ended } = this.#state;
    let first = 0;
    ended.walkBack((row) => {
      // Only successes are sure to be in the order of their ends. A dead letter is added when it leaves its list.
      if (runs.state.get(row) !== RunState.SUCCEEDED) return true;
      if (runs.cause.get(row) <= cause) return false;
      if (runs.job.get(row) === job.index && !runs.hasTrait(row, Trait.PART) && runs.endedMs.get(row) >= sinceMs)
        first = row;
      return true;
    });
    return first === 0
      ? undefined
      : { run: runs.id.get(first), cause: runs.cause.get(first), ...originOf(this.#state, first) };
  }

  /** See `JobPlanner.fires`. Returns undefined if there is no such job. */
  fires(appId: number, name: string, fromMs: number, toMs: number, max: number): number[] | undefined {
    const job = this.upstream(appId, name);
    return job && this.#planner.fires(job, fromMs, toMs, max);
  }

  /** See `JobPlanner.cadence`. */
  cadence(job: Job): Cadence | undefined {
    return this.#planner.cadence(job);
  }

  /** The latest time of the job's schedule that can be backfilled. 0 if there is no such job. */
  backfillEndMs(appId: number, name: string, monoMs: number): number {
    const job = this.upstream(appId, name);
    return job === undefined ? 0 : backfillEndMs(job, this.logTimeMs(monoMs));
  }

  /** What has become of the accepted RunSignal at `offset`. Undefined if that is no longer known. */
  signal(offset: number): SignalView | undefined {
    const { receipts, signalledRuns, repeatedSignals } = this.#state;
    const firstAt = repeatedSignals.find(offset);
    const receipt = receipts.of(firstAt ?? offset);
    const run = signalledRuns.find(offset) ?? receipt?.run;
    if (run === undefined) return undefined;
    return {
      run,
      isDuplicate: firstAt !== undefined,
      receipt,
      isOpen: receipt !== undefined && receipts.isOpen(receipt),
    };
  }

  /** Returns the run that holds an idempotency key. */
  runWithKey(appId: number, key: string): number | undefined {
    const { queues, logClock, uncommittedFrom } = this.#state;
    const run = queues.apps.get(appId)?.idempotencyKeys?.find(key, logClock.nowMs);
    return run !== undefined && run < uncommittedFrom ? run : undefined;
  }

  /**
   * If the record at `offset` was recently ignored as a duplicate of an earlier record, returns the id of the run that
   * the earlier record created. Otherwise returns `offset`.
   */
  original(offset: number): number {
    return this.#state.duplicates.find(offset) ?? this.#state.debounces.updates.find(offset) ?? offset;
  }

  workOf(run: number): Work {
    return workOf(this.#state, run);
  }

  /** See recencies.ts. */
  isSuperseded(run: number): boolean {
    return this.#state.recencies.conflict(this.#state.runs.find(run)) !== undefined;
  }

  /** See `StopFact.UNDOES`. */
  undoes(run: number): boolean {
    return this.#state.stopFacts.has(this.#state.runs.find(run), StopFact.UNDOES);
  }

  isHalfUndone(run: number): boolean {
    return isHalfUndone(this.#state, this.#state.runs.find(run));
  }

  /** If the record at `offset` is a recent duplicate of a run that the shard had forgotten: how that run has ended. */
  originalState(offset: number): taskd.RunState | undefined {
    return this.#state.duplicateStates.find(offset);
  }

  /** True if the record at `offset` has recently updated a debounced run. `original` returns that run. */
  isUpdate(offset: number): boolean {
    return this.#state.debounces.updates.find(offset) !== undefined;
  }

  /** Returns the parts of a run; undefined if the run is unknown or has none yet. */
  group(run: number): PartGroup | undefined {
    return this.#state.relations.groups.get(this.#state.runs.find(run));
  }

  /** Returns the state of a run, or 0 if it is unknown. */
  stateOf(run: number): taskd.RunState {
    const row = this.#state.runs.find(run);
    return row === 0 ? RunState.RUN_STATE_UNSPECIFIED : this.#stateOf(row);
  }

  stats(appId: number): AppSnapshot {
    return this.#stats(appId, this.#activities(appId).get(appId));
  }

  /** Yields the statistics of each app that has runs, jobs or workers in this shard. */
  *allStats(): IterableIterator<readonly [appId: number, stats: AppSnapshot]> {
    const activities = this.#activities(undefined);
    for (const appId of this.#state.queues.apps.keys()) yield [appId, this.#stats(appId, activities.get(appId))];
  }

  /**
   * Calls `visit` with the latest wait of each unfinished run: from when it is due until its lease, or until infinity.
   * A run that has started and now waits for a retry, a step or its parts has no such wait. An empty name matches all.
   */
  *eachWait(
    isWanted: (appId: number) => boolean,
    { job, processor }: { readonly job: string; readonly processor: string },
    visit: (fromMs: number, untilMs: number) => void,
  ): Sliced {
    const { runs, queues, jobs } = this.#state;
    const wanted = new Set(
      [...queues.apps.keys()].filter((id) => isWanted(id) && this.waitingRuns(id) + this.leaseCount(id) > 0),
    );
    if (wanted.size === 0) return;
    yield* runs.eachRow((row) => {
      if (!runs.isLive(row) || !wanted.has(queues.of(row).app.id)) return;
      if (job !== '' && jobs.nameAt(runs.job.get(row)) !== job) return;
      if (processor !== '' && queues.of(row).processor !== processor) return;
      const fromMs = Math.max(runs.due.get(row), runs.created.get(row));
      const startedMs = runs.started.get(row);
      if (runs.isLeased(row)) visit(fromMs, startedMs);
      else if (startedMs === 0 || runs.state.get(row) === RunState.READY) visit(fromMs, Number.POSITIVE_INFINITY);
    });
  }

  demands(): Iterable<readonly [appId: number, slots: number]> {
    return demands(this.#state, this.#owner);
  }

  jobStats(): Iterable<JobStats> {
    return this.#state.stats.all();
  }

  /** Returns the ids of the apps whose leases this WorkerAlive record would renew. */
  appsRenewedBy(value: Uint8Array): ReadonlySet<number> {
    return this.#owner.heartbeats.appsOf(value);
  }

  // An app's use of this shard, for apps that are split. Non-owners have these numbers too, after a short delay.

  /** Number of unfinished runs without a lease. A lease that is granted but not yet read back counts as a lease. */
  waitingRuns(appId: number): number {
    const app = this.#state.queues.apps.get(appId);
    if (app === undefined) return 0;
    const { counts } = app;
    const leasing = this.#owner.sessions.leasing(appId);
    return counts[RunState.SCHEDULED]! + counts[RunState.READY]! + counts[RunState.RETRY_WAIT]! - leasing;
  }

  /** See `SearchRunsResponse`. `isIn` selects the apps, and `by` is the grouping of a count. */
  unprepared(
    filter: taskd.RunFilter,
    isIn: (appId: number) => boolean,
    by = '',
  ): Pick<taskd.ISearchRunsResponse, 'unpreparedTasks' | 'hasTasks'> {
    const bits = searchedBits(filter, by);
    if (bits === 0) return {};
    const named = this.#preparing(bits).filter(({ appId }) => isIn(appId));
    const unpreparedTasks = named.slice(0, unpreparedMax).map(({ name }) => name);
    return { unpreparedTasks, hasTasks: [...this.#state.tasks.appIds()].some(isIn) };
  }

  /** Returns the test of a row for `RunFilter.only_unprepared`, or undefined if no run can pass it. */
  unpreparedTest(filter: taskd.RunFilter): ((row: number) => boolean) | undefined {
    const state = this.#state;
    const bits = searchedBits(filter);
    const tasks = new Set(this.#preparing(bits));
    if (tasks.size === 0) return undefined;
    return (row) => {
      const task = state.runs.isWaiting(row) ? taskOf(state, row) : undefined;
      if (task === undefined || !tasks.has(task)) return false;
      return (lackedBits(state, row, task) & computedBits(task.current) & bits) !== 0;
    };
  }

  /** The tasks that compute one of these settings, and may have runs that still lack it. */
  #preparing(bits: number): TaskEntry[] {
    return this.#owner.preparations.unfinished().filter(({ current }) => computedBits(current) & bits);
  }

  /** True if this shard has unfinished runs of a task that has limits in `tasks`. */
  hasLimitedRuns(appId: number, tasks: Pick<TaskTable, 'find'>): boolean {
    for (const [name, tally] of this.#state.queues.tallies.of(appId))
      if (isLimiting(declaredPolicy(tasks.find(appId, name))) && hasLiveRuns(tally)) return true;
    return false;
  }

  /** Number of leases, including those that this process has granted but not yet read back from the log. */
  leaseCount(appId: number): number {
    const app = this.#state.queues.apps.get(appId);
    return app === undefined ? 0 : this.#owner.appLimits.leasesOf(app);
  }

  /** `leaseCount` of all apps together. */
  get leasesHeld(): number {
    let count = 0;
    for (const appId of this.#state.queues.apps.keys()) count += this.leaseCount(appId);
    return count;
  }

  /** Number of leases that count against the app's `rate` at `logTimeMs`. */
  recentLeases(appId: number, rate: taskd.Rate, logTimeMs: number): number {
    const app = this.#state.queues.apps.get(appId);
    return app === undefined ? 0 : rate.count - app.window.room(rate, logTimeMs) + this.#owner.sessions.leasing(appId);
  }

  /** For each app, the number of attempts that have ended since the start of the log. */
  *attemptTotals(): IterableIterator<readonly [appId: number, total: number]> {
    for (const app of this.#state.queues.apps.values()) yield [app.id, app.succeededTotal + app.failedAttemptsTotal];
  }

  /** Converts a monotonic time to log time, the clock used for the append times of batches. */
  logTimeMs(monoMs: number): number {
    const { logClock, skippedMs } = this.#state;
    return logClock.nowMs + monoMs + skippedMs - logClock.monoMs;
  }

  /**
   * Returns 1 + the highest id of any run in memory that was created before `timeMs`, or 0 if there is no such run. A
   * run's id is its offset in the log. Considers the runs of all apps.
   */
  *offsetAt(timeMs: number): Sliced<number> {
    const { runs } = this.#state;
    let offset = 0;
    yield* runs.eachRow((row) => {
      if (runs.created.get(row) < timeMs) offset = Math.max(offset, runs.id.get(row) + 1);
    });
    return offset;
  }

  /** Collects the `Activity` of one app, or of all apps, in a single pass over the sessions and leases. */
  #activities(appId: number | undefined): Map<number, Activity> {
    const { runs, queues } = this.#state;
    const found = new Map<number, Activity>();
    const activityOf = (id: number): Activity => {
      if (!found.has(id)) found.set(id, noActivity());
      return found.get(id)!;
    };
    for (const session of this.#owner.sessions.attached()) {
      const { info, inUse, isFenced } = session;
      if (isFenced || (appId !== undefined && info.appId !== appId)) continue;
      const { workerId, incarnation, sessionId, capacity, processors, tags = [], zone = '' } = info;
      activityOf(info.appId).workers.push({
        workerId,
        incarnation,
        sessionId,
        capacity,
        leases: inUse,
        slots: Math.min(info.slots || capacity, capacity),
        busy: this.#owner.starts.startedBy(session),
        processors,
        ...(info.batches?.length && { batches: [...info.batches] }),
        anyProcessor: info.anyProcessor === true,
        lacks: session.lacks?.names(this.#owner.monoMs) ?? [],
        tags,
        zone,
        heldBack: heldBack(session).map(([processor, { failuresInRow, heldSinceMs, error, errorRun }]) => ({
          processor,
          failures: failuresInRow,
          sinceMs: heldSinceMs,
          error: this.hasValuesOf(errorRun) ? error : '',
        })),
      });
    }
    eachDue(this.#state, this.#owner, appId, (row) => {
      const activity = activityOf(queues.of(row).app.id);
      activity.dueMs = Math.min(activity.dueMs, queues.of(row).waitingSinceMs(runs.due.get(row)));
      if (runs.isLeased(row) && !runs.compensates(row)) activity.waiting++;
    });
    return found;
  }

  #stats(appId: number, { workers, waiting, dueMs }: Activity = noActivity()): AppSnapshot {
    const app = this.#state.queues.apps.get(appId);
    let earliestDueMs = dueMs;
    for (const queue of app === undefined ? [] : [...app.busy, ...app.suspectQueues, ...app.asideQueues]) {
      earliestDueMs = Math.min(earliestDueMs, queue.waitingSinceMs(queue.earliestDueMs(this.#state.runs)));
    }
    const counts = Array.from(app?.counts ?? []);
    for (const row of this.#state.compensations.ofApp(appId)) {
      counts[this.#state.runs.state.get(row)]!--;
      counts[RunState.CANCELLING]!++;
    }
    const count = (state: taskd.RunState): number => counts[state] ?? 0;
    return {
      scheduled: count(RunState.SCHEDULED),
      ready: count(RunState.READY) + waiting,
      running: count(RunState.RUNNING) + count(RunState.CANCELLING) - waiting,
      retryWait: count(RunState.RETRY_WAIT),
      dead: count(RunState.DEAD) + count(RunState.TIMED_OUT),
      submittedTotal: app?.submittedTotal ?? 0,
      succeededTotal: app?.succeededTotal ?? 0,
      failedAttemptsTotal: app?.failedAttemptsTotal ?? 0,
      lostTotal: app?.lostTotal ?? 0,
      cancelledTotal: app?.cancelledTotal ?? 0,
      expiredTotal: app?.expiredTotal ?? 0,
      replayedTotal: app?.replayedTotal ?? 0,
      earliestDueMs: Number.isFinite(earliestDueMs) ? earliestDueMs : undefined,
      paused: app?.pauses?.shown() ?? null,
      ...(app?.incompleteUndos && { undoIncompleteTotal: app.incompleteUndos.total }),
      ...(app?.refusals && { refusedTotal: app.refusals.total }),
      ...(app?.throttledTotal && { throttledTotal: app.throttledTotal }),
      ...(app?.throttles && { throttles: this.#state.throttles.shown(app) }),
      workers,
    };
  }

  /** A quick test that avoids a scan. Returns false if the app's counters show that no run can match the filter. */
  #mayMatch({ appId, states }: RunFilter): boolean {
    const counts = this.#state.queues.apps.get(appId)?.counts;
    if (counts === undefined) return false;
    if (states.includes(RunState.CANCELLING) && this.#state.compensations.ofApp(appId).size > 0) return true;
    // A RUNNING run may be shown as READY: see `#stateOf`.
    const has = (state: taskd.RunState): boolean =>
      state > RunState.CANCELLING || counts[state]! > 0 || (state === RunState.READY && has(RunState.RUNNING));
    return states.length === 0 || states.some(has);
  }

  /**
   * Returns the state that users see. A run that waits for a slot at its worker is shown as READY, not as RUNNING. One that
   * compensates is always CANCELLING.
   */
  #stateOf(row: number): taskd.RunState {
    const { runs } = this.#state;
    if (runs.compensates(row) && runs.isLive(row)) return RunState.CANCELLING;
    const state = runs.state.get(row);
    return state === RunState.RUNNING && this.#owner.starts.isWaiting(row) ? RunState.READY : state;
  }

  #run(row: number): RunSnapshot {
    const { runs, queues, specs, jobs, workers, relations } = this.#state;
    const queue = queues.of(row);
    const worker = runs.worker.get(row);
    const isLive = runs.isLive(row);
    const isErased = runs.isErased(row);
    let links = relations.linksWithAncestors(runs, row);
    const policy = isLive ? appliedPolicy(this.#state, row) : runs.policyOf(row);
    // Not a spread: V8 would give each copy its own shape, which makes the encoder several times slower.
    if (policy?.uses.length) (links ??= {}).uses = policy.uses;
    const next = runs.isWaiting(row) ? nextSpec(this.#state, row) : undefined;
    const { attemptsMax, delaysMs, timeoutMs } = next ?? specs.at(runs.spec.get(row));
    const stop = stopOf(this.#state, row);
    const run: RunSnapshot = {
      run: runs.id.get(row),
      appId: queue.app.id,
      job: jobs.nameAt(runs.job.get(row)),
      processor: queue.processor,
      state: this.#stateOf(row),
      attempt: runs.attempts.get(row) + (isLive && this.#state.journals.isUnderway(row) ? 1 : 0),
      attemptsMax,
      delaysMs: delaysMs === ladderDefaultMs ? noDelays : delaysMs,
      timeoutMs,
      lost: runs.lost.get(row),
      stops: runs.stops.get(row),
      dueMs: this.#state.journals.dueMs(row),
      createdMs: runs.created.get(row),
      startedMs: this.#state.journals.startedMs(row),
      endedMs: runs.endedMs.get(row),
      workerId: worker === 0 ? '' : workers.at(worker).workerId,
      token: runs.isLeased(row) ? runs.lease.get(row) : -1,
      priority: runs.priority.get(row),
      isReplay: runs.hasFlag(row, Flag.IS_REPLAY),
      isReplaced: runs.hasTrait(row, Trait.REPLACED),
      isOverlapped: runs.hasTrait(row, Trait.OVERLAPPED),
      isOverdue: stop.cause === 'deadline',
      undoLeft: isErased && isCutOffByErasure(this.#state, row) ? '' : this.#state.stopFacts.left(row),
      replayUndoes: stop.stage === 'undoing' && isDead(runs.state.get(row)),
      origins: taskOrigins(this.#state, row, policy),
      hasMarks: isLive && this.#state.journals.hasMarks(row),
      mayUndo: mayUndo(this.#state, row),
      servesUndoing: servesUndoing(this.#state, row),
      isErased,
      argumentsAt: runs.argumentsAt(row),
      causeAt: (isLive ? this.#state.journals.of(row)?.late?.errorAt : undefined) ?? runs.cause.get(row),
      waitReason: isLive && !isErased ? this.#waitReason(row) : undefined,
      links,
      policy,
      idempotencyKey: relations.keys.get(row),
      idempotencyMs: relations.keys.periodMs(row, runs.id.get(row), runs.created.get(row)),
      progress: this.#state.progress.of(row),
      statusAt: this.#state.journals.facts.statusAt(row),
      unreadSignals: this.#state.journals.facts.unreadSignals(row),
      refusedSignals: this.#state.journals.facts.refusedSignals(row),
      restarts: this.#state.journals.facts.restarts(row),
      outputLeases: this.#state.outputs.leasesOf(row),
      outputOutline: this.#state.outputs.outlineOf(row),
      lacksItems: (isLive || runs.isDeadLetter(row)) && (relations.groups.get(row)?.missing ?? 0) > 0,
    };
    return isErased ? erasedSnapshot(run) : run;
  }

  #waitReason(row: number): OwnReason | undefined {
    const first = waitReason(this.#state, this.#owner, row);
    const deadlock = this.#deadlockOf?.(this.#state.runs.id.get(row));
    return deadlock === undefined ? first : ({ ...deadlock, first } as OwnReason);
  }

  #job(job: Job): JobSnapshot {
    const put = job.put!;
    const run = job.oldestLive;
    const spec = this.#state.specs.at(job.spec);
    const mixedFires = this.#dependencies.mixedFires(job);
    const applied = appliedSettings(this.#state, job);
    return {
      appId: job.appId,
      name: job.name,
      description: job.description,
      owner: job.owner,
      externalId: job.externalId,
      generation: job.generation,
      version: job.version,
      processor: put.processor,
      arguments: job.arguments,
      argumentsArtifact: put.argumentsArtifact,
      cron: put.cron,
      zone: put.zone,
      attemptsMax: spec.attemptsMax,
      delaysMs: spec.delaysMs === ladderDefaultMs ? [] : spec.delaysMs,
      origins: originsIn(put.retry),
      applied,
      timeoutMs: put.timeoutMs,
      priority: put.priority,
      dialect: job.dialect,
      isDeclared: job.isDeclared,
      problemReason: jobProblem(this.#state, this.#owner, this.#dependencies, job),
      mixedFires: mixedFires === 'unknown' ? undefined : mixedFires,
      paused: job.paused,
      pauseReason: jobPause(this.#state, this.#owner, job, applied?.policy ?? put.policy),
      nextFireMs: job.nextFireMs,
      fires: job.fires,
      skipped: job.skipped,
      refusal: job.refusal,
      refusedVersion: job.refusedVersion,
      policy: put.policy ?? null,
      jobPolicy: put.jobPolicy ?? null,
      skips: job.skips,
      skippedByReason: job.skippedByReason,
      recentRuns: job.recent?.list() ?? [],
      lastEndedMs: job.recent?.endedMs ?? 0,
      failing: isJobFailing(this.#state, job),
      currentRun: run < 0 || run >= this.#state.uncommittedFrom ? null : { run, state: this.stateOf(run) },
      waitReason: job.paused ? undefined : this.#dependencies.waitReason(job, this.#state.logClock.nowMs),
    };
  }
}

function searchedBits(filter: taskd.RunFilter, by = ''): number {
  return searchedSettings(filter, by).reduce((all, name) => all | Bit[name], 0);
}
