/**
 * Keeps the job of each task equal to the schedule in its current declaration. Such a job `isDeclared`.
 *
 * - It is changed with the declaration, and keeps its pause. It is retired when the declaration has no schedule.
 * - It is stored only while a worker without a job set has the declaration. So the job of a task that is gone can be removed.
 * - The settings that a client has edited keep their values: see job-edits.ts.
 * - A job of that name that a client or a job set has stored is left alone.
 *
 * Any other put than an edit clears `isDeclared`, so the owner changes only its own jobs.
 */

import { notReady, TaskdError } from '../../../../../base/errors.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { withEdits } from '../../tables/jobs/job-edits.js';
import type { Tables } from '../../tables/shard-state.js';
import { absenceMs } from '../../tables/tasks/ranks.js';
import type { Batch, BatchDecider } from '../jobs/batch-decider.js';
import { definitionOf, isStoredAs } from '../sessions/offered-set.js';
import type { Session, SessionInfo } from '../sessions/session.js';
import type { Owner } from '../shared/owner.js';
import type { NamedTimers } from '../timers/timer-sets.js';
import { Follows } from '../timers/timers.js';

/** A round begins no further app after it has compared this many tasks. */
const comparedMax = 1_000;

type State = Tables<'jobs' | 'tasks' | 'rules'>;
type OwnerParts = Pick<Owner, 'decisions' | 'sessions' | 'timers'>;

export class TaskSchedules {
  readonly #state: State;
  readonly #owner: OwnerParts;
  readonly #batches: BatchDecider;
  readonly #decidesFor: (appId: number) => boolean | undefined;
  /** By app: the tasks whose jobs may be out of date. */
  readonly #due = new Map<number, Set<string>>();
  /** By app and task: why its schedule can't be stored. It is tried again after `absenceMs`. */
  readonly #refusals = new Map<number, Map<string, string>>();
  readonly #retries: NamedTimers<number, number>;
  /** The workers that were connected when their app was deleted. They don't bring its jobs back. */
  readonly #dismissed = new WeakSet<Session>();

  constructor(
    state: State,
    owner: OwnerParts,
    batches: BatchDecider,
    decidesFor: (appId: number) => boolean | undefined,
  ) {
    this.#state = state;
    this.#owner = owner;
    this.#batches = batches;
    this.#decidesFor = decidesFor;
    this.#retries = owner.timers.named();
  }

  activate(): void {
    const { tasks } = this.#state;
    for (const appId of tasks.appIds()) this.review(appId, tasks.ofApp(appId).keys());
  }

  /** Throws if a worker must not start with the schedules of its tasks. */
  check({ appId, tasks }: SessionInfo): void {
    const decides = this.#decidesFor(appId);
    const puts = [...tasks!.values()].flatMap(({ declaration }) => (declaration.job as taskd.JobPut | null) ?? []);
    const verdict = decides === undefined ? 'unknown' : decides && this.#batches.judge({ appId, puts, removals: [] });
    if (verdict === 'unknown') throw notReady('the scheduler is still reading the logs: try again', 100);
    if (verdict instanceof TaskdError) throw verdict;
  }

  /** Call this when the declarations, the workers or the jobs with these names have changed. */
  review(appId: number, names: Iterable<string>): void {
    const { tasks, jobs } = this.#state;
    for (const name of names) {
      this.#refusals.get(appId)?.delete(name);
      if (tasks.find(appId, name)?.current?.job == null && !jobs.find(appId, name)?.isDeclared) continue;
      this.#due.set(appId, (this.#due.get(appId) ?? new Set<string>()).add(name));
    }
  }

  isAwaitedBy({ info: { appId, tasks } }: Session): boolean {
    const due = this.#due.get(appId);
    return due !== undefined && [...(tasks?.keys() ?? [])].some((name) => due.has(name));
  }

  *refusals(): Generator<[appId: number, name: string, problem: string]> {
    for (const [appId, problems] of this.#refusals)
      for (const [name, problem] of problems) yield [appId, name, problem];
  }

  appDeleted(appId: number): void {
    for (const session of this.#owner.sessions.attached())
      if (session.info.appId === appId) this.#dismissed.add(session);
    this.#refusals.delete(appId);
  }

  decide(): void {
    for (let appId: number | undefined; (appId = this.#retries.takeDue()) !== undefined;) {
      this.review(appId, this.#refusals.get(appId)?.keys() ?? []);
      this.#refusals.delete(appId);
    }
    let compared = 0;
    for (const [appId, names] of this.#due) {
      if (compared >= comparedMax) {
        this.#owner.decisions.leaveWork();
        return;
      }
      const decides = this.#decidesFor(appId);
      if (decides === undefined) this.#owner.timers.lookAgainIn(100);
      else if (!decides) this.#due.delete(appId);
      else if (!this.#batches.isPending(appId)) {
        compared += names.size;
        this.#decideApp(appId, names);
        if (names.size === 0) this.#due.delete(appId);
      }
    }
  }

  /** A name stays in `names` until its job is right, or is refused. So a batch that is void is written again. */
  #decideApp(appId: number, names: Set<string>): void {
    const { tasks, jobs } = this.#state;
    const puts: taskd.JobPut[] = [];
    const removals: taskd.JobVersion[] = [];
    const authors = new Map<string, SessionInfo['author']>();
    for (const name of names) {
      const job = jobs.find(appId, name);
      const isInForce = job?.isInForce === true;
      const worker = isInForce && !job.isDeclared ? undefined : this.#workerOf(appId, name);
      let put = worker?.tasks?.get(name)?.declaration.job;
      if (put != null && isInForce && job.edits.length > 0)
        put = definitionOf(withEdits(put, job.wholePut, job.edits), '');
      if (isInForce && job.isDeclared && tasks.find(appId, name)?.current?.job == null)
        removals.push(new taskd.JobVersion({ name, version: job.version }));
      else if (put != null && !(isInForce && isStoredAs(job, put)))
        puts.push(new taskd.JobPut({ ...put, paused: job?.paused ?? false }));
      else names.delete(name);
      authors.set(name, worker?.author);
    }
    const write = (batch: Batch): TaskdError | undefined => {
      const author = authors.get((batch.puts[0] ?? batch.removals[0]!).name) ?? null;
      return this.#batches.write(batch, { ofTasks: true, author });
    };
    if (names.size === 0 || write({ appId, puts, removals }) === undefined) return;
    // One bad schedule must not hold the others up.
    if (removals.length > 0 && write({ appId, puts: [], removals }) === undefined) return;
    for (const put of puts) {
      const refusal = write({ appId, puts: [put], removals: [] });
      if (refusal === undefined) return;
      names.delete(put.name);
      this.#refusals.set(appId, (this.#refusals.get(appId) ?? new Map()).set(put.name, refusal.message));
      this.#retries.bringForward(appId, appId, this.#owner.timers.now(Follows.ELAPSED) + absenceMs);
    }
  }

  /** A worker without a job set that has the task's current declaration. */
  #workerOf(appId: number, name: string): SessionInfo | undefined {
    const task = this.#state.tasks.find(appId, name);
    if (task?.current === undefined) return undefined;
    for (const session of this.#owner.sessions.attached()) {
      const { info, isDraining } = session;
      if (info.appId !== appId || info.jobSet !== undefined || isDraining || this.#dismissed.has(session)) continue;
      if (info.tasks?.get(name)?.hash === task.newest) return info;
    }
    return undefined;
  }
}
