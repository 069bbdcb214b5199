/**
 * Counts the submitted and the scheduled runs of a task together, if its current declaration has `overlap`. Replay uses this.
 *
 * Submitted runs have their lines of rivals (see run-lines.ts), and each job has its own rule (see overlap.ts). This
 * adds the rivals *of the other kind*: the unfinished runs with the same processor and key. Backfills and parts are no
 * rivals, and two jobs don't count for each other.
 *
 * Only a run with 'skip' or 'cancel-previous', of its own or of its job, acts on such rivals. If any is left when the run is
 * created, the run waits for it. It waits only for lower places (see run-lines.ts), and without its job's turn, which rules out cycles.
 */

import { SetMap } from '../../../../../base/set-map.js';
import { Bit } from '../../../../../model/setting-origins.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { Section } from '../../formats/section.js';
import type { App, ReadyQueues } from '../apps/ready-queue.js';
import type { Job, JobTable } from '../jobs/job-table.js';
import { type RunTable, Trait } from '../runs/run-table.js';
import type { TaskTable } from '../tasks/task-table.js';
import { scopeOf } from './debounces.js';
import type { LinePlaces } from './line-places.js';

const { OVERLAP_SKIP, OVERLAP_CANCEL_PREVIOUS } = taskd.Overlap;
const none: readonly number[] = [];

/** What `ScheduledRivals` uses of `ShardState`. */
interface RivalState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly jobs: JobTable;
  readonly tasks: TaskTable;
  readonly specs: { at(index: number): { readonly outdated: number } };
  readonly lines: { readonly places: LinePlaces; rivals(app: App, processor: string, key: string): Iterable<number> };
}

export class ScheduledRivals implements Section<taskd.SavedRivalWait.$Properties> {
  readonly #state: RivalState;
  /** The id of the rival for which each run waits, by the run's id. */
  readonly #awaited = new Map<number, number>();
  /** The reverse of `#awaited`. */
  readonly #waiters = new SetMap<number, number>();

  constructor(state: RivalState) {
    this.#state = state;
  }

  /** The rows of the scheduled rivals of a submission, newest first. */
  scheduled(appId: number, processor: string, key: string): readonly number[] {
    if (this.#declaration(appId, processor) === undefined) return none;
    const { runs, jobs } = this.#state;
    const ids = [key, ''].flatMap((each) => [...jobs.withKey(appId, processor, each)]).flatMap((job) => job.liveRuns());
    return ids
      .sort((a, b) => b - a)
      .map((id) => runs.find(id))
      .filter((row) => this.keyOf(row) === key);
  }

  /** The rows of the submitted rivals of the job's next run, newest first. `hasArguments`: it gets other arguments. */
  submitted({ appId, put }: Job, hasArguments: boolean): Iterable<number> {
    const declaration = this.#declaration(appId, put!.processor);
    if (declaration === undefined || (hasArguments && declaration.computed.includes('key'))) return none;
    const key = put!.policy?.key || declaration.policy!.key!;
    return this.#state.lines.rivals(this.#state.queues.app(appId), put!.processor, key);
  }

  /** The key under which a job's run, or the parent of its part, counts for submitted runs. Otherwise ''. */
  keyOf(row: number): string {
    const { runs, jobs } = this.#state;
    if (runs.job.get(row) === 0 || runs.hasTrait(row, Trait.BACKFILL)) return '';
    const { appId, put } = jobs.at(runs.job.get(row));
    const declaration = put && this.#declaration(appId, put.processor);
    return declaration === undefined || this.awaitsKey(row) ? '' : runs.policyOf(row)?.key || declaration.policy!.key!;
  }

  /** True for a job's run that will count once a worker has computed its key. The job's key is for other arguments. */
  awaitsKey(row: number): boolean {
    const { runs, queues, specs } = this.#state;
    const { app, processor } = queues.of(row);
    if (runs.job.get(row) === 0 || !this.#declaration(app.id, processor)?.computed.includes('key')) return false;
    const isOutdated = (specs.at(runs.spec.get(row)).outdated & Bit.key) !== 0;
    return !runs.policyOf(row)?.key || (isOutdated && runs.argumentsAt(row) === runs.id.get(row));
  }

  /** The name of the line of submitted rivals for a run that has `keyOf`. */
  scopeOf(row: number): string | undefined {
    const key = this.keyOf(row);
    if (key === '') return undefined;
    const { appId, put } = this.#state.jobs.at(this.#state.runs.job.get(row));
    return scopeOf(appId, put!.processor, key);
  }

  /** True if the run, or its job, has 'skip' or 'cancel-previous'. */
  hasOverlap(row: number): boolean {
    const { runs, jobs } = this.#state;
    const job = runs.job.get(row);
    const overlap = job === 0 ? runs.policyOf(row)?.overlap : jobs.at(job).policy.overlap;
    return overlap === OVERLAP_SKIP || overlap === OVERLAP_CANCEL_PREVIOUS;
  }

  /** The rows of the earlier rivals of the other kind on which this run acts, newest first. */
  *before(row: number): Generator<number, undefined> {
    if (!this.hasOverlap(row)) return;
    const { runs, queues, lines } = this.#state;
    const { app, processor } = queues.of(row);
    let rivals: Iterable<number> = none;
    if (runs.job.get(row) === 0) rivals = this.scheduled(app.id, processor, runs.policyOf(row)!.key);
    else if (this.keyOf(row) !== '') rivals = lines.rivals(app, processor, this.keyOf(row));
    for (const rival of rivals) if (lines.places.of(rival) < lines.places.of(row) && runs.isLive(rival)) yield rival;
  }

  /** Call this when a run has joined its lines, before it requests its job's turn or begins to wait. `except` is a row. */
  joined(row: number, except = 0): void {
    const { runs, tasks } = this.#state;
    if (tasks.isEmpty || !this.hasOverlap(row) || runs.hasTrait(row, Trait.PARENT | Trait.PART)) return;
    for (const rival of this.before(row)) {
      if (rival === except) continue;
      this.restore({ run: runs.id.get(row), rival: runs.id.get(rival) });
      return;
    }
  }

  /** Returns the row of the rival for which the run waits, or 0. */
  awaitedBy(row: number): number {
    const { runs } = this.#state;
    const rival = this.#awaited.size === 0 ? undefined : this.#awaited.get(runs.id.get(row));
    return rival === undefined ? 0 : runs.find(rival);
  }

  /** Yields the rows of the runs that wait for a rival. */
  *waiting(): Generator<number> {
    for (const id of this.#awaited.keys()) yield this.#state.runs.find(id);
  }

  /** Call this when a run has left its lines. Returns the rows of the runs that waited for it. */
  left(row: number): readonly number[] {
    if (this.#awaited.size === 0) return none;
    const { runs } = this.#state;
    this.#stopWaiting(runs.id.get(row));
    const ids = [...this.#waiters.get(runs.id.get(row))].sort((a, b) => a - b);
    return ids.map((id) => {
      this.#stopWaiting(id);
      this.joined(runs.find(id), row);
      return runs.find(id);
    });
  }

  saved(): taskd.SavedRivalWait.$Properties[] {
    return Array.from(this.#awaited, ([run, rival]) => ({ run, rival }));
  }

  restore({ run, rival }: taskd.SavedRivalWait.$Properties): void {
    this.#awaited.set(run!, rival!);
    this.#waiters.add(rival!, run!);
  }

  #stopWaiting(run: number): void {
    this.#waiters.delete(this.#awaited.get(run) ?? -1, run);
    this.#awaited.delete(run);
  }

  #declaration(appId: number, name: string): taskd.TaskDeclaration | undefined {
    const declaration = this.#state.tasks.find(appId, name)?.current;
    return declaration?.policy?.overlap ? declaration : undefined;
  }
}
