/**
 * Saves the state of a shard as a *checkpoint*, and loads it. The format is `SavedState` in proto/checkpoint.proto.
 *
 * Loading a checkpoint and replaying the records after it must give the same state as replaying the whole log. So
 * **everything that replay changes must be saved here**. The owner's in-memory state, such as sessions and pending
 * decisions, is not saved. The arguments and results of runs aren't saved either: the state refers to their log records
 * by offset (see `needed`).
 */

import type { ByteInterner } from '../../../../base/byte-interner.js';
import { FieldReader, range } from '../../../../net/wire/fields.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import { bytesOf } from '../audit/audit-trail.js';
import { Pauses } from '../dispatch/pauses.js';
import type { App } from '../dispatch/ready-queue.js';
import type { Job } from '../jobs/job-table.js';
import { RecentRuns } from '../jobs/recent-runs.js';
import { restoredSuccess } from '../jobs/successes.js';
import { OutboxKeys } from '../runs/outbox-keys.js';
import type { Part } from '../runs/part-group.js';
import { PartGroup } from '../runs/part-group.js';
import { Flag, Mark, Place, type RunTable, Trait } from '../runs/run-table.js';
import type { RunWaiting } from '../runs/run-waiting.js';
import type { ShardState } from '../shard-state.js';
import { jobPayload, runPayload } from '../shard-state.js';
import { restoreJournal, savedJournal } from '../steps/saved-journals.js';
import type { LogSpace } from './log-space.js';
import { packNumbers, unpackNumbers } from './packed-numbers.js';

const { RunState } = taskd;

type StatePart = taskd.SavedState.$Properties;

/** Maximum number of runs in one `StatePart`. The state is encoded piece by piece, to limit memory use. */
const partRunsMax = 32_768;
/** Maximum number of entries other than runs, for example jobs, in one `StatePart`. */
const partEntriesMax = 256;
/** Loading one job takes about as long as replaying this many records. */
const jobWeight = 4;

/**
 * The tables of interned values. A value that many runs share is stored once in a table, and each run has only its
 * index. Each pair is [the `SavedState` field that holds the table, the `RunTable` column that holds the indexes].
 */
const tables = [
  ['queues', 'queue'],
  ['specs', 'spec'],
  ['policies', 'policy'],
  ['workers', 'worker'],
] as const;

/** These columns of the run table are saved as they are. */
// biome-ignore format: a list of columns
const plainColumns = [
  'due', 'waitsSince', 'created', 'lease', 'started', 'cause',
  'state', 'priority', 'attempts', 'lost', 'abandoned', 'flags', 'traits',
] as const;
/**
 * These columns contain indexes into other tables, such as the job table. The same entry can have a different index in
 * each process, so `restoreRuns` translates the saved indexes.
 */
const indexColumns = ['queue', 'spec', 'policy', 'worker', 'job'] as const;
/** Like `plainColumns`, but older checkpoints lack them. */
const laterColumns = ['stops', 'ownDelays'] as const;
/** The columns of `SavedState.runs`. Their order is part of the format: add new ones at the end. */
const savedColumns = [
  'id',
  ...plainColumns,
  ...indexColumns,
  'argumentsAt',
  'endedMs',
  'fireMs',
  ...laterColumns,
] as const;

type Column = (typeof savedColumns)[number];

/** For each of `indexColumns`, maps an index saved in the checkpoint to the corresponding index in this process. */
type IndexMaps = Record<(typeof indexColumns)[number], number[]>;

/** A number of runs, and the sorted offsets of the records that they refer to. */
export interface RunRecords {
  readonly count: number;
  readonly offsets: Float64Array;
}

export class Checkpoints {
  readonly space: LogSpace;
  readonly #state: ShardState;
  readonly #waiting: RunWaiting;

  constructor(state: ShardState, waiting: RunWaiting) {
    this.#state = state;
    this.#waiting = waiting;
    this.space = state.space;
  }

  /** The offset after the last record that the state includes. */
  get asOf(): number {
    return this.#state.nextOffset;
  }

  /** Estimated cost of loading this state, as an equivalent number of replayed records. See `Checkpoint.weight`. */
  get weight(): number {
    const { runs, jobs, queues, requests } = this.#state;
    let weight = runs.size + runs.policies.size + requests.size + this.#state.journals.byRow.size;
    weight += this.#state.audit.size;
    for (const _ of jobs.all()) weight += jobWeight;
    for (const app of queues.apps.values()) weight += app.idempotencyKeys?.size ?? 0;
    return weight;
  }

  /** Encodes the state as several byte arrays. Concatenated, they form one `SavedStates` message. */
  save(): Uint8Array[] {
    return Array.from(this.#parts(), (part) => taskd.SavedStates.encode({ parts: [part] }).finish());
  }

  /**
   * Loads the concatenated output of `save` into an empty state. If this throws, the state is unusable. `onPart` gets
   * the share that has been loaded.
   */
  load(bytes: Uint8Array, monoMs: number, onPart?: (share: number) => void): void {
    const maps: IndexMaps = { queue: [0], spec: [0], policy: [0], worker: [0], job: [0] };
    const jobs: Job[] = [];
    const reader = new FieldReader();
    const part = range();
    for (reader.begin(bytes, 0, bytes.length); reader.hasMore; ) {
      reader.number();
      reader.range(part);
      this.#restore(taskd.SavedState.decode(bytes.subarray(part.start, part.end)) as Decoded, maps, jobs, monoMs);
      onPart?.(part.end / bytes.length);
    }
    if (!reader.isWhole) throw new RangeError('the checkpoint is cut off');
    for (const [field, column] of tables) {
      maps[column].forEach((index) => {
        if (index !== 0) this.#table(field).release(index);
      });
    }
    for (const job of jobs) this.#state.jobs.release(job);
  }

  /** The offsets of the log records that this state refers to, plus those in `more`. Sorted, without duplicates. */
  needed(more: readonly number[]): Float64Array {
    const { runs, jobs, relations } = this.#state;
    const offsets = [...more];
    runs.each((row) => addRecords(this.#state, row, offsets));
    for (const { parts, parent, missing } of new Set<PartGroup>(relations.groups.values())) {
      // The RunSubmit of a map has the digest of its items.
      if (missing > 0) offsets.push(parent);
      parts.forEach((part) => {
        offsets.push(part!.argumentsAt, part!.cause);
      });
    }
    this.#state.pastAttempts.addRecords(offsets);
    this.#state.calls.addNeeded(offsets);
    for (const job of jobs.all()) {
      if (job.isInForce) offsets.push(job.version, job.success?.cause ?? -1, job.success?.newer?.cause ?? -1);
      for (const { offset } of job.proposals) offsets.push(offset);
    }
    return sortedSet(offsets);
  }

  /**
   * Describes the runs that a RunsForgotten could evict, among those that ended before the offset `endedBefore`. The
   * older half of `others` ended before `halfAt`.
   */
  forgettable(endedBefore: number): { deleted: RunRecords; others: RunRecords; halfAt: number } {
    const state = this.#state;
    const { runs, ended, relations } = state;
    const deleted: number[] = [];
    const others: number[] = [];
    ended.walkBack((row) => {
      const mayGo = runs.cause.get(row) < endedBefore && !relations.mayRepeat(runs, row);
      if (mayGo) (state.isDeleted(row) ? deleted : others).push(row);
      return true;
    });
    const recordsOf = (rows: readonly number[]): RunRecords => {
      const offsets: number[] = [];
      for (const row of rows) addRecords(state, row, offsets);
      return { count: rows.length, offsets: sortedSet(offsets) };
    };
    const halfAt = others.length === 0 ? 0 : runs.cause.get(others[others.length >> 1]!) + 1;
    return { deleted: recordsOf(deleted), others: recordsOf(others), halfAt };
  }

  /**
   * Finds the run results that this state's jobs and runs use as inputs, and returns the offsets of those that are in
   * the log of `shard`. `shard` can be this state's own shard or another one.
   */
  inputsFrom(shard: number): number[] {
    const { jobs, relations } = this.#state;
    const offsets: number[] = [];
    const add = (inputs: readonly taskd.Input[]): void => {
      for (const input of inputs) if (input.shard === shard) offsets.push(input.cause);
    };
    for (const { inputs } of jobs.all()) add(inputs);
    for (const inputs of relations.inputs.values()) add(inputs);
    return offsets;
  }

  #table(field: (typeof tables)[number][0]): Pick<ByteInterner<unknown>, 'keys' | 'intern' | 'release'> {
    const { queues, specs, runs, workers } = this.#state;
    return { queues: queues.table, specs, policies: runs.policies, workers }[field];
  }

  *#parts(): Generator<StatePart> {
    const state = this.#state;
    const { runs, jobs, relations } = state;
    const apps = [...state.queues.apps.values()];
    yield { shard: this.#savedShard() };
    for (const [field] of tables) yield* partsOf(field, this.#table(field).keys(), (key) => key);
    yield* partsOf('apps', apps, savedApp);
    for (const { id, idempotencyKeys } of apps) {
      for (const keys of idempotencyKeys?.saved(id) ?? []) yield { idempotencyKeys: [keys] };
    }
    yield* partsOf('gates', state.gates.savedWindows(), (window) => window);
    const deletedFirst = [...jobs.all()].sort((a, b) => Number(b.isDeleted) - Number(a.isDeleted));
    yield* partsOf('jobs', deletedFirst, (job) => savedJob(state, job));
    yield* partsOf('stats', state.stats.all(), (stats) => stats.saved());
    const rows = rowsById(runs);
    for (let at = 0; at < rows.length; at += partRunsMax) {
      yield { runs: savedRuns(state, rows.subarray(at, at + partRunsMax)) };
    }
    yield* partsOf('journals', state.journals.byRow.values(), savedJournal);
    yield* partsOf('debounces', state.debounces.saved(), (saved) => saved);
    const debounceUpdates = state.debounces.savedUpdates();
    if (debounceUpdates.length > 0) yield { debounceUpdates };
    for (const calls of state.calls.saved()) yield { calls };
    yield* partsOf('deadlines', state.deadlines.saved(), (deadline) => deadline);
    yield* partsOf('notes', state.notes.all(), (note) => state.notes.saved(note));
    yield* partsOf('groups', savedGroups(state), (group) => group);
    yield* partsOf('inputs', relations.inputs, ([row, inputs]) => ({ run: runs.id.get(row), inputs: [...inputs] }));
    yield* partsOf('runKeys', relations.keys.entries(rows), ([row, text]) => ({ offset: runs.id.get(row), text }));
    yield* partsOf('attempts', state.pastAttempts.saved(), (attempts) => attempts);
    yield* partsOf('traces', state.traces.byRun, ([offset, text]) => ({ offset, text }));
    yield* partsOf('problems', state.bad, ([offset, text]) => ({ offset, text }));
    yield* partsOf('requestIds', state.requests.entries(), ([text, offset]) => ({ offset, text }));
    yield* partsOf('audit', state.audit.saved(), bytesOf);
    yield* partsOf('verdicts', state.verdicts.entries(), ([offset, verdict]) => ({ offset, ...verdict }));
    yield { order: savedOrder(state, rows) };
  }

  #savedShard(): taskd.SavedShard.$Properties {
    const { nextOffset, appendMs, rules, voidRecords, forbiddenRecords, leasesTotal } = this.#state;
    const { epoch, generation, owner, host, port } = this.#state.ownership;
    const duplicates = this.#state.duplicates.entries();
    return {
      ...{ nextOffset, appendMs, rules, voidRecords, forbiddenRecords, leasesTotal, epoch },
      ownership: { generation, owner, address: { host, port } },
      deadLettersDropped: this.#state.deadLetters.droppedTotal,
      duplicates: packNumbers(duplicates.map(([offset]) => offset)),
      originals: packNumbers(duplicates.map(([, run]) => run)),
      log: this.space.saved(),
      firesHeldUntilMs: this.#state.firesHeldUntilMs,
    };
  }

  #restoreShard(saved: taskd.SavedShard, monoMs: number): void {
    const state = this.#state;
    const { nextOffset, appendMs, rules, voidRecords, forbiddenRecords, leasesTotal, epoch } = saved;
    Object.assign(state, { nextOffset, appendMs, rules, voidRecords, forbiddenRecords, leasesTotal });
    const { generation, owner, address } = saved.ownership!;
    Object.assign(state.ownership, { epoch, generation, owner, host: address!.host, port: address!.port });
    state.firesHeldUntilMs = saved.firesHeldUntilMs;
    state.deadLetters.droppedTotal = saved.deadLettersDropped;
    const originals = unpackNumbers(saved.originals);
    unpackNumbers(saved.duplicates).forEach((offset, i) => {
      state.duplicates.add(offset, originals[i]!);
    });
    state.logClock.batchRead(appendMs, monoMs);
    this.space.restore(saved.log as taskd.SavedLog);
  }

  #restore(part: Decoded, maps: IndexMaps, jobs: Job[], monoMs: number): void {
    const state = this.#state;
    const { runs, queues } = state;
    if (part.shard != null) this.#restoreShard(part.shard, monoMs);
    for (const [field, column] of tables) {
      const table = this.#table(field);
      for (const { index, bytes, extra } of part[field])
        maps[column][index] = table.intern(bytes, 0, bytes.length, extra);
    }
    for (const saved of part.apps) restoreApp(queues.app(saved.id), saved);
    for (const saved of part.idempotencyKeys) state.idempotencyKeysOf(queues.app(saved.appId)).restore(saved);
    for (const saved of part.gates) state.gates.restoreWindow(saved);
    for (const saved of part.jobs) {
      const job = restoreJob(state, maps, saved);
      maps.job[saved.index] = job.index;
      jobs.push(job);
    }
    for (const saved of part.stats) {
      state.stats.restore(saved, saved.job === 0 ? undefined : state.jobs.at(maps.job[saved.job]!));
    }
    if (part.runs.length > 0) restoreRuns(state, maps, part.runs);
    for (const saved of part.journals) restoreJournal(state, saved);
    for (const saved of part.debounces) state.debounces.restore(saved);
    state.debounces.restoreUpdates(part.debounceUpdates);
    if (part.calls != null) state.calls.restore(part.calls);
    for (const saved of part.deadlines) state.deadlines.restore(saved);
    for (const saved of part.notes) state.notes.add(runs.find(saved.run), saved, saved.begunMs);
    for (const saved of part.groups) restoreGroup(state, saved);
    for (const { run, inputs } of part.inputs) state.relations.inputs.set(runs.find(run), inputs as taskd.Input[]);
    for (const { offset, text } of part.runKeys) {
      const row = runs.find(offset);
      state.relations.keys.set(row, queues.of(row).app.id, text);
    }
    for (const saved of part.attempts) state.pastAttempts.restore(saved);
    for (const { offset, text } of part.traces) state.traces.byRun.set(offset, text);
    for (const { offset, text } of part.problems) state.bad.set(offset, text);
    for (const entry of part.audit) state.audit.restore(entry);
    for (const { offset, text } of part.requestIds) state.requests.addText(text, offset);
    for (const { offset, accepted, code, message } of part.verdicts)
      state.verdicts.set(offset, { accepted, code, message });
    if (part.order != null) restoreOrder(state, this.#waiting, part.order);
  }
}

/** A decoded `SavedState`. Unlike the generated type, this one declares nested messages as class instances. */
interface Decoded extends Record<(typeof tables)[number][0], taskd.SavedKey[]> {
  readonly shard: taskd.SavedShard | null;
  readonly apps: taskd.SavedApp[];
  readonly idempotencyKeys: taskd.SavedIdempotencyKeys[];
  readonly gates: taskd.SavedWindow[];
  readonly jobs: taskd.SavedJob[];
  readonly stats: taskd.SavedStats[];
  readonly runs: Uint8Array[];
  readonly journals: taskd.SavedJournal[];
  readonly debounces: taskd.SavedDebounce[];
  readonly debounceUpdates: Uint8Array[];
  readonly calls: taskd.SavedCalls | null;
  readonly deadlines: taskd.SavedDeadline[];
  readonly notes: taskd.SavedNote[];
  readonly groups: taskd.SavedGroup[];
  readonly inputs: taskd.SavedInputs[];
  readonly runKeys: taskd.SavedText[];
  readonly attempts: taskd.SavedAttempts[];
  readonly traces: taskd.SavedText[];
  readonly problems: taskd.SavedText[];
  readonly requestIds: taskd.SavedText[];
  readonly audit: Uint8Array[];
  readonly verdicts: taskd.SavedVerdict[];
  readonly order: taskd.SavedOrder | null;
}

/** Converts each entry with `saved`, and yields `StatePart`s that have up to `partEntriesMax` entries in `field`. */
function* partsOf<F extends keyof StatePart, T>(
  field: F,
  entries: Iterable<T>,
  saved: (entry: T) => NonNullable<StatePart[F]> extends (infer S)[] ? S : never,
): Generator<StatePart> {
  let list: unknown[] = [];
  for (const entry of entries) {
    if (list.push(saved(entry)) < partEntriesMax) continue;
    yield { [field]: list };
    list = [];
  }
  if (list.length > 0) yield { [field]: list };
}

/** Adds the offsets of the records that a run refers to. */
function addRecords({ runs, journals }: ShardState, row: number, offsets: number[]): void {
  journals.of(row)?.addRecords(offsets);
  if (runs.arguments.get(row) !== 0) offsets.push(runs.argumentsAt(row));
  if (runs.cause.get(row) >= 0) offsets.push(runs.cause.get(row));
  if (runs.hasFlag(row, Flag.IS_REPLAY)) offsets.push(runs.id.get(row));
}

/** Sorts the offsets, and removes repeats and negative numbers. */
function sortedSet(offsets: readonly number[]): Float64Array {
  const sorted = new Float64Array(offsets).sort();
  let count = 0;
  for (let i = 0, last = -1; i < sorted.length; i++) if (sorted[i]! > last) sorted[count++] = last = sorted[i]!;
  return sorted.subarray(0, count);
}

// Jobs and apps.

function savedJob({ jobs }: ShardState, job: Job): taskd.SavedJob.$Properties {
  return {
    index: job.index,
    appId: job.appId,
    name: job.name,
    put: job.put === undefined ? null : job.wholePut,
    generation: Math.max(0, job.generation),
    version: Math.max(0, job.version),
    queue: job.queue,
    spec: job.spec,
    runPolicy: job.runPolicy,
    dialect: job.dialect,
    paused: job.paused,
    isHeld: job.isHeld,
    pausedMs: job.pausedMs,
    limitedAt: job.limitedAt || null,
    isDeleted: job.isDeleted,
    isUnplanned: jobs.unplanned.has(job),
    nextFireMs: job.nextFireMs ?? null,
    handled: job.handled.saved(),
    fires: job.fires,
    skipped: job.skipped,
    skips: job.skips as taskd.Skip[],
    skippedByReason: job.skippedByReason as number[],
    success: job.success ?? null,
    preempted: job.preempted,
    recentRuns: job.recent?.saved() ?? null,
    newestRun: job.newestRun < 0 ? null : job.newestRun,
    turn: job.turn < 0 ? null : job.turn,
    inputs: job.inputs as taskd.Input[],
    events: job.events,
    missedMs: job.missedMs,
    refusal: job.refusal,
    refusedVersion: job.refusedVersion ?? null,
    idleSinceMs: job.idleSinceMs ?? null,
    proposals: job.proposals.map(({ offset, kind, put, author }) => ({
      offset,
      put: put ?? null,
      isPause: kind === 'pause',
      author: author ?? null,
    })),
  };
}

/**
 * Restores a job and increments `job.references`, so that a deleted job isn't freed before its runs are restored. The
 * caller must release that reference.
 */
function restoreJob(state: ShardState, maps: IndexMaps, saved: taskd.SavedJob): Job {
  const { jobs, wheel } = state;
  const job = jobs.ensure(saved.appId, saved.name);
  job.references++;
  if (saved.put != null) {
    jobs.create(job, saved.generation);
    jobs.define(job, saved.put as taskd.JobPut, saved.version);
    if (!saved.isDeleted) retainSettings(state, maps, saved, job);
  }
  job.dialect = saved.dialect;
  job.paused = saved.paused;
  job.isHeld = saved.isHeld;
  job.pausedMs = saved.pausedMs;
  job.limitedAt = saved.limitedAt ?? 0;
  job.handled.restore(saved.handled);
  job.fires = saved.fires;
  job.skipped = saved.skipped;
  if (saved.skipped > 0) {
    job.skips = saved.skips.map(({ reason, fireMs, count }) => ({ reason: reason!, fireMs: fireMs!, count: count! }));
    job.skippedByReason = saved.skippedByReason;
  }
  if (saved.success != null) job.success = restoredSuccess(saved.success as taskd.SavedSuccess);
  job.preempted = saved.preempted;
  if (saved.recentRuns.length > 0) job.recent = RecentRuns.restored(saved.recentRuns);
  // An older release's checkpoint lacks the recent runs. Take them from the last success, and in `linkJob` from the runs.
  else if (job.success !== undefined) job.ended(job.success.run, taskd.RunState.SUCCEEDED, job.success.endedMs);
  job.newestRun = saved.newestRun ?? -1;
  job.turn = saved.turn ?? -1;
  if (saved.inputs.length > 0) job.inputs = saved.inputs as taskd.Input[];
  job.events = saved.events;
  job.refusal = saved.refusal;
  job.refusedVersion = saved.refusedVersion ?? undefined;
  job.idleSinceMs = saved.idleSinceMs ?? undefined;
  jobs.fired(job, saved.missedMs);
  if (saved.isUnplanned) jobs.unplanned.add(job);
  for (const { offset, put, isPause, author } of saved.proposals as taskd.SavedProposal[]) {
    const kind = put != null ? 'put' : isPause ? 'pause' : 'resume';
    jobs.propose(job, { offset, kind, put: put == null ? undefined : ownPut(put), author: author ?? undefined });
  }
  job.nextFireMs = saved.nextFireMs ?? undefined;
  if (job.nextFireMs !== undefined) job.timer = wheel.add(job.nextDueMs, jobPayload(job.index));
  if (saved.isDeleted) jobs.delete(job);
  return job;
}

function retainSettings({ queues, specs, runs }: ShardState, maps: IndexMaps, saved: taskd.SavedJob, job: Job): void {
  job.queue = maps.queue[saved.queue]!;
  job.spec = maps.spec[saved.spec]!;
  job.runPolicy = maps.policy[saved.runPolicy]!;
  queues.retain(job.queue);
  specs.retain(job.spec);
  if (job.runPolicy !== 0) runs.policies.retain(job.runPolicy);
}

/**
 * Replaces the JobPut's arguments with a copy. The decoded arguments are a view into the checkpoint's buffer, and would
 * keep that whole buffer in memory.
 */
function ownPut(saved: taskd.JobPut.$Properties): taskd.JobPut {
  const put = saved as taskd.JobPut;
  if (put.arguments.length > 0) put.arguments = new Uint8Array(put.arguments);
  return put;
}

function savedApp(app: App): taskd.SavedApp.$Properties {
  return {
    id: app.id,
    submitted: app.submittedTotal,
    succeeded: app.succeededTotal,
    failedAttempts: app.failedAttemptsTotal,
    lost: app.lostTotal,
    cancelled: app.cancelledTotal,
    expired: app.expiredTotal,
    replayed: app.replayedTotal,
    ended: app.endedTotal,
    limits: app.limits ?? null,
    limitedAt: app.limitedAt || null,
    pauses: app.pauses?.saved() ?? null,
    window: app.window.saved(''),
    outbox: app.outboxKeys?.saved() ?? null,
    calendars: Array.from(app.calendars, ([name, days]) => ({ name, days: [...days] })),
    isDeleted: app.isDeleted,
  };
}

function restoreApp(app: App, saved: taskd.SavedApp): void {
  if (saved.outbox != null) app.outboxKeys = OutboxKeys.restored(saved.outbox as taskd.SavedOutbox);
  app.submittedTotal = saved.submitted;
  app.succeededTotal = saved.succeeded;
  app.failedAttemptsTotal = saved.failedAttempts;
  app.lostTotal = saved.lost;
  app.cancelledTotal = saved.cancelled;
  app.expiredTotal = saved.expired;
  app.replayedTotal = saved.replayed;
  app.endedTotal = saved.ended;
  app.limits = (saved.limits as taskd.AppLimits | null) ?? undefined;
  app.limitedAt = saved.limitedAt ?? 0;
  if (saved.pauses != null) app.pauses = Pauses.restored(saved.pauses as taskd.PauseState);
  app.window.restore(saved.window as taskd.SavedWindow);
  if (saved.calendars.length > 0)
    app.calendars = new Map(saved.calendars.map(({ name, days }) => [name!, new Set(days)]));
  app.isDeleted = saved.isDeleted;
}

// Runs.

/** Returns the rows of all runs, by ascending id. */
function rowsById(runs: RunTable): Uint32Array {
  const rows = new Uint32Array(runs.size);
  let count = rows.length;
  runs.walkDown(Number.POSITIVE_INFINITY, (row) => {
    rows[--count] = row;
    return true;
  });
  return rows;
}

function savedRuns({ runs, relations }: ShardState, rows: Uint32Array): Uint8Array[] {
  const values = new Float64Array(rows.length);
  const derived: Partial<Record<Column, (row: number) => number>> = {
    argumentsAt: (row) => (runs.arguments.get(row) === 0 ? -1 : runs.argumentsAt(row)),
    endedMs: (row) => (runs.isLive(row) ? 0 : runs.timer.get(row)),
    fireMs: (row) => (runs.job.get(row) === 0 ? -1 : (relations.fireMs.get(row) ?? -1)),
  };
  return savedColumns.map((name) => {
    const derive = derived[name];
    if (derive === undefined) runs[name as 'id'].gather(rows, values);
    else for (let i = 0; i < rows.length; i++) values[i] = derive(rows[i]!);
    return packNumbers(values);
  });
}

/**
 * Restores the runs that `savedRuns` packed, and rebuilds derived state such as reference counts. Due runs aren't
 * queued until `restoreOrder` is called.
 */
function restoreRuns(state: ShardState, maps: IndexMaps, packed: readonly Uint8Array[]): void {
  const { runs, relations } = state;
  const column = (name: Column): Float64Array => unpackNumbers(packed[savedColumns.indexOf(name)]!);
  const rows = Uint32Array.from(column('id'), (id) => runs.add(id));
  for (const name of plainColumns) runs[name].scatter(rows, column(name));
  for (const name of laterColumns)
    if (savedColumns.indexOf(name) < packed.length) runs[name].scatter(rows, column(name));
  for (const name of indexColumns) {
    const map = maps[name];
    runs[name].scatter(
      rows,
      column(name).map((index) => map[index]!),
    );
  }
  runs.arguments.scatter(
    rows,
    column('argumentsAt').map((offset) => -1 - offset),
  );
  runs.timer.scatter(rows, column('endedMs'));
  const firesMs = column('fireMs');
  rows.forEach((row, i) => {
    if (firesMs[i]! >= 0) relations.fireMs.set(row, firesMs[i]!);
    link(state, row);
  });
}

function link(state: ShardState, row: number): void {
  const { runs, queues, specs, workers, jobs } = state;
  const worker = runs.worker.get(row);
  queues.retain(runs.queue.get(row));
  specs.retain(runs.spec.get(row));
  if (worker !== 0) workers.retain(worker);
  if (runs.policy.get(row) !== 0) runs.policies.retain(runs.policy.get(row));
  if (runs.job.get(row) !== 0) linkJob(state, row, jobs.at(runs.job.get(row)));
  if (!runs.hasFlag(row, Flag.UNLISTED)) queues.of(row).app.counts[runs.state.get(row)]!++;
  if (runs.hasTrait(row, Trait.COMPENSATES) && runs.isLive(row)) state.compensations.add(row);
  if (!runs.isLeased(row)) return;
  if (state.detached.has(row)) state.detached.add(row);
  else workers.at(worker).unclaimed.push(runs, row);
  if (runs.policy.get(row) !== 0) state.gates.leased(row, undefined);
}

function linkJob({ runs, relations }: ShardState, row: number, job: Job): void {
  job.references++;
  if (!runs.isLive(row)) {
    if (!runs.hasTrait(row, Trait.PART)) job.ended(runs.id.get(row), runs.state.get(row), runs.timer.get(row));
    return;
  }
  if (runs.hasTrait(row, Trait.PART)) {
    if (runs.hasFlag(row, Flag.IS_REPLAY)) (job.replayedParts ??= new Set()).add(runs.id.get(row));
    return;
  }
  job.addLive(runs.id.get(row));
  if (runs.hasFlag(row, Flag.OCCUPIES)) job.occupancy++;
  const isExecuting = runs.isLeased(row) || (runs.hasTrait(row, Trait.PARENT) && runs.started.get(row) !== 0);
  const needsTurn = !runs.hasTrait(row, Trait.CONCURRENT) && !runs.hasFlag(row, Flag.PARKED);
  if (isExecuting && needsTurn && job.turn !== runs.id.get(row)) (job.stragglers ??= new Set()).add(runs.id.get(row));
  if (!runs.hasTrait(row, Trait.BACKFILL)) return;
  const fireMs = relations.fireMs.get(row)!;
  job.backfills ??= new Map();
  job.backfills.set(fireMs, Math.max(runs.id.get(row), job.backfills.get(fireMs) ?? -1));
}

/**
 * Returns three lists of run ids for a checkpoint: due runs in the order of their queues, dead letters from oldest to
 * newest, and other ended runs from oldest to newest. Enqueuing the due runs in the saved order rebuilds each queue.
 *
 * A run with a concurrency or rate limit needs a permit (see gates.ts). Runs that hold a permit are listed before runs
 * that wait for one, so that the same runs get the permits after a restore.
 */
function savedOrder(state: ShardState, rows: Uint32Array): taskd.SavedOrder.$Properties {
  const { runs, deadLetters, ended, journals } = state;
  const stages: number[][] = [[], [], [], []];
  for (const head of rows) {
    if (runs.previous.get(head) !== 0) continue;
    const isDue = runs.state.get(head) === RunState.READY || runs.hasPlace(head, Place.HELD);
    if (!isDue && !runs.hasFlag(head, Flag.PARKED)) continue;
    const stage = runs.hasPlace(head, Place.AT_GATE) ? 3 : runs.hasPlace(head, Place.BEHIND_KEY) ? 2 : 1;
    const ids = stages[runs.hasMark(head, Mark.OFF_QUEUE) ? 0 : stage]!;
    for (let row = head; row !== 0; row = runs.next.get(row)) ids.push(runs.id.get(row));
  }
  const oldestFirst = (list: { walkBack(visit: (row: number) => boolean): void }): Uint8Array => {
    const ids: number[] = [];
    list.walkBack((row) => ids.push(runs.id.get(row)) > 0);
    return packNumbers(ids.reverse());
  };
  const due = ([] as number[]).concat(...stages);
  const forgotten = Array.from(journals.forgotten, (row) => runs.id.get(row));
  const forgottenJournals = forgotten.length === 0 ? null : packNumbers(forgotten);
  return { due: packNumbers(due), dead: oldestFirst(deadLetters), ended: oldestFirst(ended), forgottenJournals };
}

function restoreOrder(state: ShardState, waiting: RunWaiting, order: taskd.SavedOrder): void {
  const { runs, queues, relations, wheel } = state;
  for (const id of unpackNumbers(order.due)) {
    const row = runs.find(id);
    if (runs.hasFlag(row, Flag.PARKED)) waiting.turns.park(row);
    else waiting.startSoon(row, runs.due.get(row));
  }
  for (const id of unpackNumbers(order.dead)) {
    const row = runs.find(id);
    queues.of(row).app.addDead(runs, row);
    state.deadLetters.add(row);
  }
  for (const id of unpackNumbers(order.ended)) {
    const row = runs.find(id);
    state.ended.add(row);
    state.journals.retire(row);
  }
  if (order.forgottenJournals.length > 0) {
    for (const id of unpackNumbers(order.forgottenJournals)) state.journals.forgotten.add(runs.find(id));
  }
  for (const row of relations.groups.keys()) {
    if (runs.hasTrait(row, Trait.PARENT) || relations.awaitsReplay(runs, row)) relations.undecided.add(row);
  }
  // Set the timers of runs that wait for a wall-clock time. Skip runs that wait for a submit delay or a retry backoff:
  // they get their timers from `RunWaits.activate`.
  runs.each((row) => {
    if (runs.state.get(row) !== RunState.SCHEDULED || runs.waitsSince.get(row) !== 0) return;
    if (runs.hasFlag(row, Flag.PARKED | Flag.INVALID) || runs.hasPlace(row, Place.HELD)) return;
    if (state.journals.isSuspended(row)) return;
    runs.timer.set(row, wheel.add(runs.due.get(row), runPayload(row)));
  });
}

function* savedGroups({ runs, relations }: ShardState): Generator<taskd.SavedGroup.$Properties> {
  const found = new Map<PartGroup, { parents: number[]; members: number[] }>();
  const of = (group: PartGroup): { parents: number[]; members: number[] } =>
    found.get(group) ?? found.set(group, { parents: [], members: [] }).get(group)!;
  for (const [row, group] of relations.groups) of(group).parents.push(runs.id.get(row));
  for (const [row, part] of relations.parts) of(part.group).members.push(row);
  for (const [group, { parents, members }] of found) {
    const { parent, total, processor, workers, isCancelled, parts, idempotencyKey, isProvisional, repairedAt } = group;
    const present = parts.filter((part) => part !== undefined);
    const column = (value: (part: Part) => number): Uint8Array => packNumbers(present.map(value));
    yield {
      ...{ parent, total, processor, workers: [...workers], isCancelled, parents, idempotencyKey, isProvisional },
      repairedAt: repairedAt < 0 ? null : repairedAt,
      purged: present.filter(({ isPurged }) => isPurged).map(({ index }) => index),
      indexes: column(({ index }) => index),
      runs: column(({ run }) => run),
      states: column(({ state }) => state),
      causes: column(({ cause }) => cause),
      argumentsAt: column(({ argumentsAt }) => argumentsAt),
      needsArtifacts: column(({ needsArtifacts }) => Number(needsArtifacts)),
      members: packNumbers(members.map((row) => runs.id.get(row))),
      memberIndexes: packNumbers(members.map((row) => relations.parts.get(row)!.index)),
    };
  }
}

function restoreGroup({ runs, relations, journals }: ShardState, saved: taskd.SavedGroup): void {
  const group = new PartGroup(saved.parent, saved.total, saved.processor, saved.workers);
  group.isCancelled = saved.isCancelled;
  group.idempotencyKey = saved.idempotencyKey;
  group.isProvisional = saved.isProvisional;
  group.repairedAt = saved.repairedAt ?? -1;
  const lists = [saved.runs, saved.states, saved.causes, saved.argumentsAt, saved.needsArtifacts, saved.memberIndexes];
  const [ids, states, causes, argumentsAt, needsArtifacts, memberIndexes] = lists.map(unpackNumbers);
  unpackNumbers(saved.indexes).forEach((index, i) => {
    const part = group.add(index, argumentsAt![i]!, needsArtifacts![i] === 1);
    if (ids![i]! >= 0) group.started(part, ids![i]!);
    if (states![i] !== 0) group.ended(part, states![i]!, causes![i]!);
  });
  for (const index of saved.purged) group.parts[index]!.isPurged = true;
  for (const id of saved.parents) relations.groups.set(runs.find(id), group);
  unpackNumbers(saved.members).forEach((id, i) => {
    const row = runs.find(id);
    relations.parts.set(row, group.parts[memberIndexes![i]!]!);
    if (group.workers.length > 0 && runs.isLive(row)) relations.pinned.add(row);
    if (runs.isDeadLetter(row)) group.deadLetters++;
    if (journals.awaitsReplay(row)) relations.keepFormer(row);
  });
}
