/**
 * A run is *unattended* if it may yet join an ordered key, and its task has no worker that could compute that key. The later
 * ordered runs of its app are its *waiters*. They leave their ready queues, so that the runs behind them can start.
 *
 * An unattended run becomes a dead letter once a waiter has waited for 5 minutes. That time begins when the task first holds
 * a run back, or when the waiter became due if that is later. So a backlog in which unattended runs and waiters alternate takes
 * 5 minutes in all. The log has none of this, so the time begins again under a new owner.
 */

import { Bit } from '../../../../../model/setting-origins.js';
import { fixedPolicy, hasBegun, lackedBits, noComputed, noPolicy } from '../../derived/fixed-settings.js';
import { Place } from '../../tables/runs/run-table.js';
import type { ShardState } from '../../tables/shard-state.js';
import type { TaskEntry } from '../../tables/tasks/task-table.js';
import type { Owner } from '../shared/owner.js';
import { Follows } from '../timers/timers.js';

const waitMinutes = 5;
const waitMs = waitMinutes * 60_000;
const reviewMs = 1_000;
/** A review visits each waiter. Further ones stay in their ready queues, and block them. */
const waitersMax = 4_096;

/** The waiters of one app. */
interface Waiters {
  /** When each was first held, by its id. */
  readonly sinceMs: Map<number, number>;
  /** The highest id among them, and among those that have been due for 5 minutes. */
  newest: number;
  newestOverdue: number;
  /** The app's oldest unattended run at the last review. */
  behind: number;
  reviewAtMs: number;
}

/** The time in which a task has unattended runs. */
export interface Absence {
  /** When one of them first held a run back. */
  holdsSinceMs?: number;
}

export function unattendedError({ name }: TaskEntry): string {
  const cause = `no worker of task "${name}" was connected to compute the ordered key of this run`;
  const effect = `later ordered runs of its app have waited for ${waitMinutes} minutes`;
  return `${cause}, and ${effect}: start such a worker, and replay the run. To prevent this, submit it with its key`;
}

/** True if the run will be ordered, and has no place in a key yet. */
export function awaitsOrderedKey(state: ShardState, row: number, task: TaskEntry): boolean {
  const { runs, specs, debounces } = state;
  const bits = lackedBits(state, row, task);
  if ((bits & (Bit.key | Bit.ordered)) === 0 || hasBegun(state, row) || debounces.of(row) !== undefined) return false;
  const spec = specs.at(runs.spec.get(row));
  return fixedPolicy(runs.policyOf(row) ?? noPolicy, spec, task.current!, noComputed, bits).ordered;
}

export class UnattendedRuns {
  readonly #state: ShardState;
  readonly #owner: Owner;
  readonly #byApp = new Map<number, Waiters>();

  constructor(state: ShardState, owner: Owner) {
    this.#state = state;
    this.#owner = owner;
  }

  /** Takes a waiter of the run `behind` out of its queue. Returns false if its app has too many. */
  hold(row: number, behind: number): boolean {
    const { runs, queues } = this.#state;
    const queue = queues.of(row);
    const nowMs = this.#owner.timers.now(Follows.ELAPSED);
    let waiters = this.#byApp.get(queue.app.id);
    if (waiters === undefined) {
      waiters = { sinceMs: new Map(), newest: -1, newestOverdue: -1, behind, reviewAtMs: nowMs + reviewMs };
      this.#byApp.set(queue.app.id, waiters);
    }
    if (waiters.sinceMs.size >= waitersMax) return false;
    queue.take(runs, row);
    waiters.sinceMs.set(runs.id.get(row), nowMs);
    this.#count(waiters, row, 0);
    this.#owner.decisions.leaveWork();
    return true;
  }

  *rows(): Generator<number> {
    for (const { sinceMs } of this.#byApp.values())
      for (const run of sinceMs.keys()) if (this.#isOut(this.#state.runs.find(run))) yield this.#state.runs.find(run);
  }

  /** True if the unattended run must become a dead letter. Call this for the oldest one of each task, in each round. */
  isOverdue({ appId }: TaskEntry, absence: Absence, run: number): boolean {
    const waiters = this.#byApp.get(appId);
    if (waiters === undefined || waiters.newest < run) return false;
    const nowMs = this.#owner.timers.now(Follows.ELAPSED);
    return nowMs - (absence.holdsSinceMs ??= nowMs) >= waitMs && run < waiters.newestOverdue;
  }

  /** Puts back the runs that no longer wait for an unattended run. `oldestIn` returns the oldest one of an app. */
  review(oldestIn: (appId: number) => number | undefined): void {
    const { runs, queues } = this.#state;
    const { timers, router } = this.#owner;
    for (const [appId, waiters] of this.#byApp) {
      const nowMs = timers.now(Follows.ELAPSED);
      const behind = oldestIn(appId) ?? Number.POSITIVE_INFINITY;
      if (behind !== waiters.behind || nowMs >= waiters.reviewAtMs) {
        Object.assign(waiters, { behind, newest: -1, newestOverdue: -1, reviewAtMs: nowMs + reviewMs });
        for (const [run, sinceMs] of waiters.sinceMs) {
          const row = runs.find(run);
          const queue = this.#isOut(row) ? queues.of(row) : undefined;
          // A run that couldn't start anyway must not make another a dead letter.
          if (queue !== undefined && behind < run && !queue.isPaused && router.isServed(queue)) {
            this.#count(waiters, row, nowMs - sinceMs);
            continue;
          }
          waiters.sinceMs.delete(run);
          queue?.putBack(runs, row);
        }
      }
      if (waiters.sinceMs.size === 0) this.#byApp.delete(appId);
      else timers.lookAgainIn(waiters.reviewAtMs - nowMs);
    }
  }

  giveBack(): void {
    this.review(() => undefined);
  }

  #count(waiters: Waiters, row: number, heldMs: number): void {
    const { runs } = this.#state;
    const run = runs.id.get(row);
    const dueForMs = this.#owner.timers.now(Follows.WALL) - runs.due.get(row);
    waiters.newest = Math.max(waiters.newest, run);
    if (Math.max(heldMs, dueForMs) >= waitMs) waiters.newestOverdue = Math.max(waiters.newestOverdue, run);
  }

  #isOut(row: number): boolean {
    return row !== 0 && this.#state.runs.hasPlace(row, Place.TAKEN) && !this.#owner.decisions.isPending(row);
  }
}
