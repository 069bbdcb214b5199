/**
 * Applies RunErase, `AppDelete.erase`, RunsExpired and AppRetention. See proto/erasure.proto.
 *
 * The state holds the values of a run in two kinds of places:
 * - In the run's row. `RunMachine.strip` clears it when an erased run has ended. Until then the views hide it.
 * - In state that outlasts the row, such as idempotency keys, part groups and the audit trail. Schedulers differ in which
 *   ended runs they remember, so this state is searched by the runs' ids, and never through their rows.
 *
 * Once a run is hidden, no query returns its values, and no checkpoint has them or refers to their records.
 *
 * - An unfinished run gets a final cancel, and always ends CANCELLED. While it holds a lease, its steps and signals are
 *   refused.
 * - An idempotency key becomes a hash, and still holds.
 * - Views, audit entries and removed jobs list the fields that stay, so a new field is erased by default.
 * - Checkpoints have only the hashes of the gates' names. Alarms and held-back workers show an error only while its run
 *   `hasValuesOf`. Neither needs to learn of an erasure.
 * - A caller sees an erased child as cancelled, and so does a parent with a summary an erased part. A run whose input
 *   is erased becomes a dead letter. A copy that a caller's journal already has belongs to the caller.
 */

import { ErrorCode } from '../../../../../base/errors.js';
import type { NumberList } from '../../../../../base/number-list.js';
import { eachBelow, eachOf, type Sliced } from '../../../../../base/sliced.js';
import { erasedRunsMax, retentionProblem } from '../../../../../model/erasure.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { StoredRecord } from '../../../../../storage/batch/record.js';
import { isCorrecting } from '../../derived/corrections.js';
import { cutOffProblem, mayUndo } from '../../derived/cut-offs.js';
import { newestFirst } from '../../derived/newest-first.js';
import { allowsFailures } from '../../derived/summaries.js';
import { noBytes, tryDecode } from '../../formats/hot-records.js';
import type { App } from '../../tables/apps/ready-queue.js';
import { type Unrelayed, unrelayedMax, unsweptRunsMax } from '../../tables/ended/erasures.js';
import type { Success } from '../../tables/jobs/success.js';
import type { Part, PartGroup } from '../../tables/relations/part-group.js';
import { Trait } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import { checkVersion, versionAt } from '../apps/versions.js';
import type { RunMachine } from '../runs/run-machine.js';
import { dropJobEntries, eraseRemovedJobs } from './removed-jobs.js';

const { RecordType, RunState } = taskd;

const codecsWithValues = new Map<number, { decode(value: Uint8Array): { readonly run: number } }>([
  [RecordType.RUN_REPORT, taskd.RunReport],
  [RecordType.RUN_PREPARED, taskd.RunPrepared],
  [RecordType.RUN_STEP, taskd.RunStep],
]);

/** Selects runs of one app by their ids. */
type IsChosen = (run: number) => boolean;

type State = Tables<
  | 'runs'
  | 'queues'
  | 'jobs'
  | 'budgets'
  | 'verdicts'
  | 'audit'
  | 'erasures'
  | 'ended'
  | 'journals'
  | 'relations'
  | 'calls'
  | 'duplicates'
  | 'receipts'
  | 'signalledRuns'
  | 'rules'
  | 'gates'
  | 'stopFacts'
  | 'accept'
  | 'refuse'
  | 'mayRun'
  | 'hasValuesOf'
>;

export class Eraser {
  readonly #state: State;
  readonly #runs: RunMachine;

  constructor(state: State, runs: RunMachine) {
    this.#state = state;
    this.#runs = runs;
  }

  /** RunErase. */
  *erased(
    { appId, runs: given, removedJobs, force }: taskd.RunErase,
    offset: number,
    appendMs: number,
  ): Sliced<boolean> {
    const { erasures } = this.#state;
    if (given.length > erasedRunsMax) {
      const text = `the record erases ${given.length} runs, and at most ${erasedRunsMax} are allowed: write several`;
      return this.#state.refuse(offset, ErrorCode.TOO_LARGE, text);
    }
    if (!this.#admits(offset)) return false;
    // A later run must not be born erased in the history.
    const ids = new Set(given.filter((run) => run < offset));
    for (const run of ids) for (const part of this.#openParts(appId, run)) ids.add(part);
    const sorted = [...ids].sort((a, b) => a - b);
    const problem = force ? '' : yield* cutOffProblem(this.#state, appId, sorted);
    if (problem !== '') return this.#state.refuse(offset, ErrorCode.CONFLICT, problem);
    const entry = erasures.entry(appId, offset, appendMs);
    entry.runs = sorted;
    for (const run of entry.runs) erasures.coverRun(appId, run, offset);
    yield* this.#erase(entry, entry.runs.toReversed(), among(ids));
    if (removedJobs != null) yield* eraseRemovedJobs(this.#state, entry, removedJobs);
    this.#state.accept(offset);
    return true;
  }

  /** What `AppDelete.erase` does before the app is deleted. Returns false if the record is refused. */
  *appErased(appId: number, offset: number, appendMs: number): Sliced<boolean> {
    const { runs, queues, jobs, erasures } = this.#state;
    if (!this.#admits(offset)) return false;
    const entry = erasures.entry(appId, offset, appendMs);
    entry.isWholeApp = true;
    erasures.coverApp(appId, offset);
    const ids = yield* newestFirst(runs, (row) => queues.of(row).app.id === appId);
    for (const job of jobs.ofApp(appId)) entry.records.push(job.version);
    // The deletion drops the keys, so hashing them would be wasted.
    yield* queues.app(appId).idempotencyKeys?.clear() ?? [];
    yield* this.#erase(entry, ids, (run) => run < offset);
    // The arguments and labels of a job are those of its runs. A deleted job stays as long as the shard has one of them.
    yield* eachOf(jobs.all(), (job) => job.appId === appId && jobs.dropValues(job, this.#state.rules));
    yield* dropJobEntries(this.#state, entry, ({ action }) => action.startsWith('job.'));
    return true;
  }

  /** RunsExpired: like an erasure, but nothing is cancelled, the history isn't told, and the shard forgets the runs. */
  *expired({ appId, runs: given, audited }: taskd.RunsExpired, offset: number, appendMs: number): Sliced {
    const { runs, queues, relations, erasures } = this.#state;
    const isSpared = (row: number): boolean => row !== 0 && (runs.isLive(row) || relations.mayRepeat(runs, row));
    const ids = new Set(given.filter((run) => !isSpared(runs.find(run))));
    const entry = erasures.entry(appId, offset, appendMs);
    const app = queues.app(appId);
    if (given.length + audited.length === 0) {
      app.hasForgotten = false;
      // A hash holds like its key, so it doesn't matter that schedulers choose different keys here.
      yield* app.idempotencyKeys?.hash((run) => runs.find(run) === 0) ?? [];
    }
    const forgotten = new Set(audited);
    if (forgotten.size > 0) yield* this.#dropAudited(app, (run) => forgotten.has(run));
    if (ids.size === 0) return;
    const isChosen = among(ids);
    yield* eachOf(ids, (run) => this.#eraseRow(entry, run));
    yield* this.#dropValues(app, entry, isChosen);
    // A replay of their parent may have begun since the owner chose the runs.
    for (const group of yield* this.#groupsOf(app))
      if (!this.#isOpen(group)) yield* this.#dropParts(group, entry, isChosen);
    yield* this.#runs.memory.forget(
      (row) => runs.isErased(row) && ids.has(runs.id.get(row)) && queues.of(row).app === app,
    );
  }

  /** AppRetention. The owner of each of the app's shards reads it from the home shard. */
  retained(message: taskd.AppRetention, offset: number, appendMs: number): boolean {
    const { appId, retention } = message;
    const { succeededMs, failedMs } = (retention ?? new taskd.Retention()) as taskd.Retention;
    const problem = retentionProblem({ succeededMs, failedMs });
    if (problem !== '') return this.#state.refuse(offset, ErrorCode.INVALID, problem);
    const before = this.#state.queues.apps.get(appId)?.retention;
    if (!checkVersion(this.#state, message, before, 'retention', offset) || !this.#admits(offset)) return false;
    const app = this.#state.queues.app(appId);
    const version = versionAt(this.#state, offset);
    app.retention = succeededMs + failedMs === 0 ? undefined : { succeededMs, failedMs, version };
    app.isDeleted = false;
    this.#state.erasures.entry(appId, offset, appendMs).retention = { succeededMs, failedMs };
    this.#state.accept(offset);
    return true;
  }

  /** Call this for a void record. A late submission, report, step, signal or correction of an erased run must be swept too. */
  voided({ type, value = noBytes, offset }: StoredRecord, appendMs: number): void {
    const { erasures } = this.#state;
    if (erasures.lastAt < 0) return;
    const run = this.#ownerOfValues(type, value, offset);
    // A run that the shard has forgotten may be erased too.
    if (run !== undefined && !this.#state.hasValuesOf(run)) erasures.sweepLater(offset, appendMs);
  }

  /** The run to which the values of a void record belong. Undefined if it has none. */
  #ownerOfValues(type: number, value: Uint8Array, offset: number): number | undefined {
    // A void submission that is no duplicate, such as a late item of a map, counts as a run that the shard doesn't have.
    if (type === RecordType.RUN_SUBMIT) return this.#state.duplicates.find(offset) ?? offset;
    if (type === RecordType.RUN_REPLAY) {
      const replay = tryDecode(taskd.RunReplay, value);
      return replay !== undefined && isCorrecting(this.#state, replay) ? replay.run : undefined;
    }
    if (type === RecordType.RUN_SIGNAL) {
      const signal = tryDecode(taskd.RunSignal, value);
      return signal?.appId == null ? signal?.run : (this.#state.signalledRuns.find(offset) ?? offset);
    }
    const codec = codecsWithValues.get(type);
    return codec && tryDecode(codec, value)?.run;
  }

  /** Refuses the record at `offset` and returns false if too much work is left from earlier erasures. */
  #admits(offset: number): boolean {
    const { unrelayedErasures, unsweptRuns } = this.#state.erasures;
    if (unrelayedErasures < unrelayedMax && unsweptRuns < unsweptRunsMax) return true;
    const backlog =
      unrelayedErasures < unrelayedMax
        ? `${unsweptRunsMax} erased runs are still in the shard's log`
        : `${unrelayedMax} erasures have not reached the history yet`;
    const text = `${backlog}, which is the limit: try again later, and check the server's log if this lasts`;
    return this.#state.refuse(offset, ErrorCode.BUSY, text);
  }

  /** The parts of a parent that is unfinished or a dead letter. They can't go on without it. */
  #openParts(appId: number, parent: number): number[] {
    const { runs, queues, relations } = this.#state;
    const row = runs.find(parent);
    const group = relations.groups.get(row);
    if (group?.parent !== parent || queues.of(row).app.id !== appId || !this.#isOpen(group)) return [];
    return group.parts.flatMap((part) => (part !== undefined && part.run >= 0 ? [part.run] : []));
  }

  /** `ids` has all runs in memory that `isChosen` selects, highest first. */
  *#erase(entry: Unrelayed, ids: readonly number[] | NumberList, isChosen: IsChosen): Sliced {
    const { queues, journals, calls, verdicts, ended } = this.#state;
    const app = queues.app(entry.appId);
    // Before the runs end, so that no guest refers to a late report.
    yield* calls.erase(app.id, isChosen);
    // Newest first, so that a parent doesn't make its parts compensate, and a cancel doesn't start the next run.
    yield* eachBelow(ids.length, (i) => this.#eraseRow(entry, ids.at(i)!));
    yield* this.#dropValues(app, entry, isChosen);
    for (const group of yield* this.#groupsOf(app)) {
      yield* this.#dropParts(group, entry, isChosen);
      this.#holdSummaryBack(group);
    }
    yield* journals.dropFormerRuns((run, row) => isChosen(run) && queues.of(row).app === app);
    verdicts.dropKeys();
    ended.payloads.take(Number.POSITIVE_INFINITY);
  }

  #eraseRow({ appId, cause, appendMs }: Unrelayed, run: number): void {
    const { runs, queues, erasures } = this.#state;
    const row = runs.find(run);
    if (row === 0 || queues.of(row).app.id !== appId || runs.isErased(row)) return;
    runs.erased.set(row, 1);
    if (runs.isLive(row)) {
      erasures.unfinished.add(run);
      runs.terms.setLabels(row, []);
      runs.terms.setKey(row, '');
      this.#runs.stops.forced(run, cause, appendMs);
      return;
    }
    this.#runs.ends.strip(row, cause, appendMs);
    this.#runs.ends.discarded(run, cause, appendMs);
  }

  /** Clears the app's state that outlasts the rows of runs. */
  *#dropValues(app: App, { records, digests }: Unrelayed, isChosen: IsChosen): Sliced {
    const { jobs, erasures } = this.#state;
    erasures.mentions.take(app.id, isChosen, digests);
    yield* app.idempotencyKeys?.hash(isChosen) ?? [];
    yield* this.#state.receipts.dropReplies(app.id, isChosen, records);
    app.outboxKeys?.dropRefusals(isChosen);
    yield* this.#dropAudited(app, isChosen);
    const without = (success: Success): Success => {
      const isNew = !success.isErased && isChosen(success.run);
      if (isNew) records.push(success.cause);
      return { ...success, isErased: success.isErased || isNew, newer: success.newer && without(success.newer) };
    };
    yield* eachOf(jobs.ofApp(app.id), (job) => (job.success &&= without(job.success)));
  }

  #dropAudited(app: App, isChosen: IsChosen): Sliced {
    return this.#state.audit.dropValues(
      app.id,
      ({ run, action }) => run >= 0 && action !== 'run.erase' && isChosen(run),
    );
  }

  /** If a summary that needs all parts waits for its attempt and has lost one, the owner must join its parent again. */
  #holdSummaryBack(group: PartGroup): void {
    const { runs, journals, relations } = this.#state;
    const row = runs.find(group.parent);
    if (row === 0 || group.failed === 0 || !runs.isWaiting(row) || runs.hasTrait(row, Trait.PARENT)) return;
    // A summary with steps may have read the part already.
    if (allowsFailures(this.#state, row) || mayUndo(this.#state, row) || journals.isResumed(row)) return;
    this.#runs.waiting.stopWaiting(row);
    this.#state.gates.release(row);
    relations.adopt(runs, row, group);
    this.#runs.waiting.due(row);
  }

  *#groupsOf(app: App): Sliced<Set<PartGroup>> {
    const { queues, relations } = this.#state;
    const groups = new Set<PartGroup>();
    yield* eachOf(relations.groups, ([row, group]) => queues.of(row).app === app && groups.add(group));
    yield* eachOf(relations.parts, ([row, { group }]) => queues.of(row).app === app && groups.add(group));
    return groups;
  }

  /** True if the group's parent may still read the outcomes of its parts. */
  #isOpen(group: PartGroup): boolean {
    return this.#state.mayRun(this.#state.runs.find(group.parent));
  }

  *#dropParts(group: PartGroup, { records }: Unrelayed, isChosen: IsChosen): Sliced {
    const { runs } = this.#state;
    const isWhole = isChosen(group.parent);
    if (isWhole) {
      group.idempotencyKey = '';
      group.isProvisional = false;
    }
    const awaitsSummary = !isWhole && this.#isOpen(group) && runs.policyOf(runs.find(group.parent))!.summary !== '';
    yield* eachOf(group.parts, (part) => {
      if (part === undefined || !(isWhole || (part.run >= 0 && isChosen(part.run)))) return;
      records.push(part.argumentsAt);
      records.push(part.cause);
      part.argumentsAt = part.cause = -1;
      if (part.state !== 0) withoutOutcome(part, { awaitsSummary });
    });
  }
}

/** An app may have millions of keys to check, and comparing with the range is much faster than asking the set. */
function among(ids: ReadonlySet<number>): IsChosen {
  let [low, high] = [Number.POSITIVE_INFINITY, -1];
  for (const run of ids) [low, high] = [Math.min(low, run), Math.max(high, run)];
  return (run) => run >= low && run <= high && ids.has(run);
}

/** A summary must not take the part for a success without a result, and a replay of the parent must not repeat it. */
function withoutOutcome(part: Part, { awaitsSummary }: { readonly awaitsSummary: boolean }): void {
  if (part.state !== RunState.SUCCEEDED) part.isPurged = true;
  else if (awaitsSummary) {
    part.group.succeeded--;
    part.group.ended(part, RunState.CANCELLED, -1);
  }
}
