import { BoundedMap } from '../../../../../base/bounded-map.js';
import { murmur2 } from '../../../../../base/murmur2.js';
import { searchText } from '../../../../../base/search-text.js';
import { SetMap } from '../../../../../base/set-map.js';
import { SortedSet } from '../../../../../base/sorted-set.js';
import { replayRulesTogether } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { noBytes } from '../../formats/hot-records.js';
import type { RunList } from '../runs/run-list.js';
import { HandledTimes } from './handled-times.js';
import { noEdits } from './job-edits.js';
import { jobPolicyOf, noJobPolicy } from './job-schedule.js';
import { RecentRuns } from './recent-runs.js';
import type { Success } from './success.js';

const skipsMax = 20;
const sharedSettingsMax = 256;
const none: readonly never[] = [];

/** A client's request to change a job. It waits until the owner accepts or refuses it. */
export interface Proposal {
  readonly offset: number;
  readonly kind: 'put' | 'pause' | 'resume';
  readonly put: taskd.JobPut | undefined;
  /** For the audit trail. */
  author?: taskd.Author.$Properties | undefined;
}

/**
 * A job. Once its first JobPut has been accepted, the job is *in force* and visible to users. Until then, it has only a
 * name and pending proposals.
 *
 * ```
 * JobPut ─▶ proposed ─JobPlanned─▶ in force ─JobPut, JobPause, JobResume─▶ … (decided one after another)
 *              └─JobRefused─▶ gone      └─JobDelete─▶ deleted (kept while runs refer to it)
 * ```
 */
export class Job {
  readonly index: number;
  readonly appId: number;
  readonly name: string;
  /** Offset of the JobPut that created the job, or -1 if none has been accepted yet. */
  generation: number;
  /** Offset of the JobPut in force, which is the latest one that was accepted. -1 if there is none. */
  version: number;
  /**
   * The JobPut in force, without app, name, arguments, `JobAbout` and expected version. Jobs with equal settings can share
   * this object.
   */
  put: taskd.JobPut | undefined;
  /** The arguments as a Latin-1 string, which takes 200 bytes less memory than a byte array. */
  #arguments = '';
  description = '';
  owner = '';
  externalId = '';
  /** The `searchText` of the name, the description and the owner, one on a line. */
  searched = '';
  /** The `jobPolicy` of `put`. */
  policy: taskd.JobPolicy = noJobPolicy;
  /** Index of the ready queue of its runs in `ShardState.queues`. */
  queue = 0;
  /** Index of the retry settings and timeout of its runs in `ShardState.specs`. */
  spec = 0;
  /** Index of the policy of its runs in `RunTable.policies`, or 0. */
  runPolicy = 0;
  /** The dialect of the job's cron expression. */
  dialect: taskd.CronDialect = taskd.CronDialect.CRON_DIALECT_FORMAT_1;
  paused = false;
  /**
   * True if the job was paused by a JobPause, as opposed to the field `paused` of a JobPut. Such a job stays paused
   * even if a later JobPut has `paused: false`.
   */
  isHeld = false;
  /** The log's time at which the current pause began. 0 if the job isn't paused, or if a checkpoint lacked the time. */
  pausedMs: number;
  /** Like `App.limitedAt`, for the last change that made the limits or the overlap of existing runs stricter. */
  limitedAt: number;
  nextFireMs: number | undefined;
  readonly handled: HandledTimes = new HandledTimes();
  fires = 0;
  skipped = 0;
  /** The latest skipped fires, oldest first. */
  skips: readonly taskd.Skip.$Properties[] = none;
  /** Total number of skipped fires, indexed by SkipReason. */
  skippedByReason: readonly number[] = none;
  /** The run that succeeded last. */
  success: Success | undefined;
  /** Undefined until a run has ended. */
  recent: RecentRuns | undefined;
  /** With `overlap: 'cancel-previous'`: number of fires in a row that cancelled an active run, with no success between. */
  preempted = 0;
  /** The failures of the runs that newer ones have cancelled, since the last success. Replay must not depend on it. */
  replacedFailures: { readonly count: number; readonly run: number; readonly at: number } | undefined;
  /** The id of the run that was created last, or -1. */
  newestRun: number;
  /**
   * For each job in `after`, the last success that is consumed (see dependencies.ts). Only a newer one can trigger.
   * With `afterAny`, they are in the order in which they were consumed.
   */
  inputs: readonly taskd.Input[] = none;
  /** The ids of unfinished backfills, by the time of their fire. A new one replaces one that is being cancelled. */
  backfills: Map<number, number> | undefined;
  /** The ids of unfinished replays of single parts. Their parents may have ended. */
  replayedParts: Set<number> | undefined;
  /** Like `backfills`, for the other runs. A cache that backfills.ts fills. It is dropped when those runs change. */
  regularRuns: Map<number, number> | undefined;
  /**
   * Number of times that `JobTable.replan` has requested a new plan for this job. The owner copies this count into its
   * FirePlanned record. If the count has grown by the time that record is replayed, the plan is outdated, and the job
   * stays in `JobTable.unplanned`.
   */
  events = 0;
  /**
   * Normally 0. If the latest fire was skipped, or created one run that also stands in for missed fires, this is the
   * planned time of that fire.
   */
  missedMs: number;
  refusal = '';
  refusedVersion: number | undefined;
  /** The ids of the job's unfinished runs. To save memory, a single id is stored as a number, and -1 means none. */
  #live: number | Set<number>;
  /** A job's runs take turns to execute (see job-turns.ts). This is the id of the run whose turn it is, or -1. */
  turn: number;
  /** The ids of runs that execute without the turn, because they began while the job allowed overlaps. */
  stragglers: Set<number> | undefined;
  /** Runs that are due but are waiting their turn. Undefined until a run first has to wait. */
  parked: RunList | undefined;
  /** Like `parked`, for backfills. A backfill gets the turn only if `parked` is empty. */
  parkedBackfills: RunList | undefined;
  /**
   * Number of the job's leased runs, plus its runs that are waiting for their first attempt. Backfills don't count.
   * Used by the overlap rule (see overlap.ts).
   */
  occupancy = 0;
  /** The append time at which `occupancy` last dropped to 0, or undefined. */
  idleSinceMs: number | undefined;
  proposals: readonly Proposal[] = none;
  isDeleted = false;
  /** True if the job follows the schedule in its task's declaration: see task-schedules.ts. A put that is no edit ends that. */
  isDeclared = false;
  /** While it `isDeclared`: the settings that override the declaration. See job-edits.ts. */
  edits: readonly string[] = noEdits;
  /**
   * True if the job has left its job set, or its task's declaration. It is not in force, but keeps its name, so that a later put finds its pause and its
   * unfinished runs.
   */
  isRetired = false;
  /** For a retired job: the fire that was next when it left. If the job returns within `returnMs` of it, it goes on from there. */
  keptFireMs: number | undefined;
  /** Number of runs that refer to this job. */
  references = 0;
  /** Why this process can't compute the next fire, or empty. */
  problem = '';

  constructor(index: number, appId: number, name: string) {
    this.index = index;
    this.appId = appId;
    this.name = name;
    // Assign these fields here, not in their declarations, so that V8 doesn't type them as small integers. If it did,
    // then the first double stored in such a field would make V8 change the layout of every existing job object.
    this.generation = this.version = this.newestRun = this.turn = this.#live = -1;
    this.missedMs = this.pausedMs = this.limitedAt = 0;
  }

  get isInForce(): boolean {
    return this.version >= 0 && !this.isDeleted && !this.isRetired;
  }

  /** The arguments of the JobPut in force. */
  get arguments(): Uint8Array {
    return this.#arguments === '' ? noBytes : Buffer.from(this.#arguments, 'latin1');
  }

  set arguments({ buffer, byteOffset, length }: Uint8Array) {
    this.#arguments = Buffer.from(buffer, byteOffset, length).toString('latin1');
  }

  get argumentsBytes(): number {
    return this.#arguments.length;
  }

  /** `put` with the job's arguments and the texts about it. */
  get wholePut(): taskd.JobPut.$Properties {
    const { put, description, owner, externalId } = this;
    return {
      ...put,
      arguments: this.arguments,
      description: description || null,
      owner: owner || null,
      externalId: externalId || null,
    };
  }

  /** Number of its unfinished runs. */
  get liveCount(): number {
    return typeof this.#live === 'number' ? Number(this.#live >= 0) : this.#live.size;
  }

  /** Returns the ids of its unfinished runs, newest first. */
  liveRuns(): number[] {
    if (typeof this.#live !== 'number') return [...this.#live].reverse();
    return this.#live < 0 ? [] : [this.#live];
  }

  /** The ids of up to `max` of its unfinished runs, oldest first. */
  oldestRuns(max: number): number[] {
    return typeof this.#live === 'number' ? this.liveRuns() : this.#live.values().take(max).toArray();
  }

  /** The id of its oldest unfinished run, or -1. */
  get oldestLive(): number {
    return typeof this.#live === 'number' ? this.#live : this.#live.values().next().value!;
  }

  addLive(id: number): void {
    if (typeof this.#live !== 'number') this.#live.add(id);
    else this.#live = this.#live < 0 ? id : new Set([this.#live, id]);
  }

  /** Returns false if the run is not among its unfinished runs. */
  removeLive(id: number): boolean {
    const live = this.#live;
    const isFound = typeof live === 'number' ? live === id : live.delete(id);
    if (isFound && (typeof live === 'number' || live.size === 0)) this.#live = -1;
    return isFound;
  }

  /**
   * Returns the delay of this job's fires, below `jitterMs`. It is a hash of the app and the job's name, so all
   * processes compute the same value. All fires have the same delay, so they stay as far apart as the schedule says,
   * even if `jitterMs` is longer than the time between two fires.
   */
  fireDelayMs({ jitterMs }: taskd.JobPolicy): number {
    return jitterMs === 0 ? 0 : (murmur2(Buffer.from(`${this.appId} ${this.name}`)) >>> 0) % jitterMs;
  }

  /** When the next fire is due, including its jitter. */
  get nextDueMs(): number {
    return this.dueMsOf(this.nextFireMs!);
  }

  dueMsOf(fireMs: number): number {
    const { endMs } = this.policy;
    const dueMs = fireMs + this.fireDelayMs(this.policy);
    return endMs === 0 ? dueMs : Math.min(dueMs, endMs);
  }

  /** Call this when a run of the job has ended, unless it is a part. */
  ended(run: number, state: taskd.RunState, endedMs: number): void {
    if (state !== taskd.RunState.REFUSED) (this.recent ??= new RecentRuns()).add(run, state, endedMs);
  }

  /** Records `count` fires that created no run. */
  skip(reason: taskd.SkipReason, fireMs: number, count: number): void {
    if (count === 0) return;
    this.skipped += count;
    this.skips = [...this.skips.slice(1 - skipsMax), { reason, fireMs, count }];
    const length = Math.max(this.skippedByReason.length, reason + 1);
    this.skippedByReason = Array.from(
      { length },
      (_, i) => (this.skippedByReason[i] ?? 0) + (i === reason ? count : 0),
    );
  }
}

/** Jobs by app and name, and by index. Index 0 means "no job". */
export class JobTable {
  readonly #byApp: Map<number, Map<string, Job>> = new Map<number, Map<string, Job>>();
  /** The keys of each app's map in `#byApp`. */
  readonly #sortedNames: Map<number, SortedSet<string>> = new Map<number, SortedSet<string>>();
  readonly #settings = new BoundedMap<string, taskd.JobPut>(sharedSettingsMax, 'clear');
  readonly #byIndex: (Job | undefined)[] = [undefined];
  readonly #byGeneration: Map<number, Job> = new Map<number, Job>();
  readonly #free: number[] = [];
  /** Jobs with proposals that the owner has yet to accept or refuse. */
  readonly proposed: Set<Job> = new Set<Job>();
  /** Jobs whose `missedMs` is set. */
  readonly missed: Set<Job> = new Set<Job>();
  /** Jobs for which the owner must write a FirePlanned. */
  readonly unplanned: Set<Job> = new Set<Job>();
  /** Jobs that may have runs of an earlier version. The owner checks and removes them: see stranded-runs.ts. */
  readonly outdated: Set<Job> = new Set<Job>();
  /** Maps the name of an upstream job to the jobs that list it in `after`. */
  readonly #downstream = new SetMap<string, Job>();
  /** Jobs whose downstream jobs must be woken, usually because a run has succeeded. The driver clears this set. */
  readonly succeeded: Set<Job> = new Set<Job>();
  /** Jobs with `after` for which the owner must check whether they can fire now. To *wake* a job is to add it here. */
  readonly woken: Set<Job> = new Set<Job>();
  /** Jobs whose fire is delayed because they have too many runs (see `overlaps`). The method `freed` removes them. */
  readonly blocked: Set<Job> = new Set<Job>();
  /** Jobs that `freed` has removed from `blocked`. The owner must try their fires again. */
  readonly unblocked: Set<Job> = new Set<Job>();
  /** The jobs in force by `keyName`, for each app that `withKey` was asked about. */
  readonly #byKey: Map<number, SetMap<string, Job>> = new Map<number, SetMap<string, Job>>();
  /** Offsets of all waiting proposals. */
  readonly #proposals: Set<number> = new Set<number>();

  /** Number of jobs in `all`. */
  get size(): number {
    return this.#byIndex.length - 1 - this.#free.length;
  }

  find(appId: number, name: string): Job | undefined {
    return this.#byApp.get(appId)?.get(name);
  }

  at(index: number): Job {
    return this.#byIndex[index]!;
  }

  /** Returns '' for index 0. */
  nameAt(index: number): string {
    return index === 0 ? '' : this.at(index).name;
  }

  byGeneration(generation: number): Job | undefined {
    return this.#byGeneration.get(generation);
  }

  /** The app's jobs in force with this processor and key, in no defined order. '' finds those without a key. */
  withKey(appId: number, processor: string, key: string): Iterable<Job> {
    if (!this.#byApp.has(appId)) return [];
    let jobs = this.#byKey.get(appId);
    if (jobs === undefined) {
      this.#byKey.set(appId, (jobs = new SetMap()));
      for (const job of this.ofApp(appId)) if (job.isInForce) jobs.add(keyName(job.put!), job);
    }
    return jobs.get(keyName({ processor, policy: { key } }));
  }

  /** Returns the job with this name. Creates it if it doesn't exist. */
  ensure(appId: number, name: string): Job {
    let names = this.#byApp.get(appId);
    if (names === undefined) {
      this.#byApp.set(appId, (names = new Map<string, Job>()));
      this.#sortedNames.set(appId, new SortedSet());
    }
    let job = names.get(name);
    if (job === undefined) {
      const index = this.#free.pop() ?? this.#byIndex.length;
      job = new Job(index, appId, name);
      this.#byIndex[index] = job;
      names.set(name, job);
      this.#sortedNames.get(appId)!.add(name);
    }
    return job;
  }

  /** Call this when the first JobPut of the job was accepted. `generation` is the offset of that JobPut. */
  create(job: Job, generation: number): void {
    job.generation = generation;
    this.#byGeneration.set(generation, job);
  }

  /** Puts a version of the job in force. */
  define(job: Job, put: taskd.JobPut, version: number): void {
    this.#unlink(job);
    job.arguments = put.arguments;
    job.description = put.description ?? job.description;
    job.owner = put.owner ?? job.owner;
    job.externalId = put.externalId ?? job.externalId;
    job.searched = [job.name, job.description, job.owner].filter(Boolean).map(searchText).join('\n');
    const labels = job.put?.policy?.labels;
    if (labels?.length && !put.knowsLabels && !put.policy?.labels?.length) {
      put.policy = new taskd.RunPolicy({ ...put.policy, labels });
    }
    job.put = this.#shared(put);
    job.policy = jobPolicyOf(job.put);
    job.version = version;
    if (job.isInForce) this.#byKey.get(job.appId)?.add(keyName(job.put), job);
    for (const { job: name } of job.policy.after) this.#downstream.add(name!, job);
  }

  /** Erases a job that is deleted, or is about to be. It keeps only the settings that its remaining runs need. */
  dropValues(job: Job, rules: number): void {
    if (job.put === undefined) return;
    if (rules < replayRulesTogether) {
      job.arguments = noBytes;
      job.put = new taskd.JobPut({ ...job.put, policy: null, argumentsArtifact: '' });
      return;
    }
    const { overlap, queueMax } = job.policy;
    const kept = { processor: job.put.processor, jobPolicy: new taskd.JobPolicy({ overlap, queueMax }) };
    // A put that lacks these fields would leave their old values.
    const cleared = { description: '', owner: '', externalId: '', knowsLabels: true };
    this.define(job, new taskd.JobPut({ ...kept, ...cleared }), job.version);
    job.refusal = '';
  }

  /** True if a job runs after a job with this name, in any app. */
  hasDownstream(name: string): boolean {
    return this.#downstream.has(name);
  }

  /** Wakes the jobs that run after a job with this name, in any app. Returns true if there are any. */
  wakeAfter(name: string): boolean {
    for (const job of this.#downstream.get(name)) this.woken.add(job);
    return this.#downstream.has(name);
  }

  /** Yields the jobs with `after`, each once for each name that it lists. */
  *downstream(): IterableIterator<Job> {
    for (const [, jobs] of this.#downstream) yield* jobs;
  }

  /** Call this when a run starts, or stops counting against the job's limits. A blocked job then tries its fire again. */
  freed(job: Job): void {
    if (this.blocked.size === 0 || !this.blocked.delete(job)) return;
    (job.policy.after.length > 0 ? this.woken : this.unblocked).add(job);
  }

  /** Asks the owner to plan the job's next fire again. */
  replan(job: Job): void {
    if (!job.isInForce) return;
    job.events++;
    this.unplanned.add(job);
  }

  ofApp(appId: number): Job[] {
    return [...(this.#byApp.get(appId)?.values() ?? [])];
  }

  retire(job: Job): void {
    job.isRetired = true;
    this.#unlist(job);
  }

  /** Frees the job's name for reuse. The old job keeps its index until no run refers to it. */
  delete(job: Job): void {
    job.isDeleted = true;
    this.proposed.delete(job);
    this.#unlist(job);
    const names = this.#byApp.get(job.appId);
    if (names?.get(job.name) === job) {
      names.delete(job.name);
      this.#sortedNames.get(job.appId)!.delete(job.name);
      if (names.size === 0) {
        this.#byApp.delete(job.appId);
        this.#sortedNames.delete(job.appId);
        this.#byKey.delete(job.appId);
      }
    }
    this.#freeIfUnused(job);
  }

  /** Call this after each fire. Sets `Job.missedMs`, which is 0 for a normal fire, and updates the set `missed`. */
  fired(job: Job, missedMs: number): void {
    job.missedMs = missedMs;
    if (missedMs === 0) this.missed.delete(job);
    else this.missed.add(job);
  }

  release(job: Job): void {
    job.references--;
    this.#freeIfUnused(job);
  }

  /** Returns a page of an app's jobs, sorted by name: at most `max` jobs with `name > after`. */
  list(appId: number, after: string, max: number): Job[] {
    const page: Job[] = [];
    const jobs = this.#byApp.get(appId);
    for (const name of this.#sortedNames.get(appId)?.above(after) ?? []) {
      if (page.length >= max) break;
      const job = jobs!.get(name)!;
      if (job.isInForce) page.push(job);
    }
    return page;
  }

  /** True if the proposal at `offset` has been neither accepted nor refused yet. */
  isProposed(offset: number): boolean {
    return this.#proposals.has(offset);
  }

  propose(job: Job, proposal: Proposal): void {
    job.proposals = [...job.proposals, proposal];
    this.proposed.add(job);
    this.#proposals.add(proposal.offset);
  }

  /** Removes the oldest proposal, which has just been accepted or refused. */
  takeProposal(job: Job): Proposal {
    const proposal = job.proposals[0]!;
    job.proposals = job.proposals.length === 1 ? none : job.proposals.slice(1);
    this.#proposals.delete(proposal.offset);
    if (job.proposals.length === 0) this.proposed.delete(job);
    return proposal;
  }

  /** All jobs, including deleted ones that runs still refer to. */
  *all(): IterableIterator<Job> {
    for (const job of this.#byIndex) if (job !== undefined) yield job;
  }

  /** Returns `put` without its job-specific fields. Jobs with equal settings share the result, to save memory. */
  #shared({
    appId: _app,
    name: _name,
    arguments: _arguments,
    description: _description,
    owner: _owner,
    externalId: _externalId,
    knowsLabels: _knowsLabels,
    knowsRules: _knowsRules,
    expectedVersion: _version,
    isPausedCopied: _copied,
    isDialectUnnamed: _unnamed,
    ...settings
  }: taskd.JobPut): taskd.JobPut {
    const key = JSON.stringify(settings);
    let put = this.#settings.get(key);
    if (put === undefined) {
      this.#settings.set(key, (put = new taskd.JobPut(settings)));
    }
    return put;
  }

  #unlist(job: Job): void {
    this.missed.delete(job);
    this.unplanned.delete(job);
    this.succeeded.delete(job);
    this.outdated.delete(job);
    this.#unlink(job);
    if (job.generation >= 0) this.#byGeneration.delete(job.generation);
  }

  #unlink(job: Job): void {
    if (job.put !== undefined) this.#byKey.get(job.appId)?.delete(keyName(job.put), job);
    this.woken.delete(job);
    this.blocked.delete(job);
    this.unblocked.delete(job);
    for (const { job: name } of job.policy.after) this.#downstream.delete(name!, job);
  }

  #freeIfUnused(job: Job): void {
    if (!job.isDeleted || job.references > 0 || this.#byIndex[job.index] !== job) return;
    this.#byIndex[job.index] = undefined;
    this.#free.push(job.index);
  }
}

function keyName({ processor, policy }: taskd.JobPut.$Properties): string {
  return JSON.stringify([processor, policy?.key ?? '']);
}
