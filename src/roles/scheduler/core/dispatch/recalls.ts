/**
 * Takes paused runs back from workers. Only the worker knows which of its runs have started, so the owner *recalls* its
 * session: it pushes `not_owner`. Workers of every release then stop starting runs, open a new session, and claim the
 * attempts that are running. The owner returns the paused leases that the claim omits, which counts no attempt.
 *
 * The owner leaves it to the worker to close the session. If the worker's event loop is blocked, its watchdog can then
 * still report that on the session: see stall.ts.
 */

import type { EffectQueue } from '../effects.js';
import type { RunList } from '../runs/run-list.js';
import { Mark } from '../runs/run-table.js';
import type { ShardState } from '../shard-state.js';
import type { Session } from './session.js';
import type { SessionTable } from './session-table.js';
import type { Starts } from './starts.js';

export class Recalls {
  readonly #state: ShardState;
  readonly #sessions: SessionTable;
  readonly #starts: Starts;
  readonly #effects: EffectQueue;

  constructor(state: ShardState, sessions: SessionTable, starts: Starts, effects: EffectQueue) {
    this.#state = state;
    this.#sessions = sessions;
    this.#starts = starts;
    this.#effects = effects;
  }

  /** Recalls each session that holds a paused run. Call this when a pause has changed. */
  recall(): void {
    for (const session of this.#sessions.all()) {
      if (session.isRecalled || this.#paused(session.leases).length === 0) continue;
      session.isRecalled = true;
      this.#effects.add({ kind: 'recall', sessionId: session.info.sessionId });
    }
  }

  /** Returns the ids of the workers that may still start a paused run of the app. */
  unconfirmed(appId: number): string[] {
    const { workers, queues } = this.#state;
    const found = new Set<string>();
    for (const { workerId, unclaimed } of workers.values()) {
      if (this.#paused(unclaimed).some((row) => queues.of(row).app.id === appId)) found.add(workerId);
    }
    for (const session of this.#sessions.all()) {
      if (session.info.appId !== appId) continue;
      const mayStart = (row: number): boolean => isUnanswered(session) || this.#starts.isWaiting(row);
      if (this.#paused(session.leases).some(mayStart)) found.add(session.info.workerId);
    }
    return [...found];
  }

  #paused(leases: RunList): number[] {
    const { runs, queues, notes } = this.#state;
    return leases
      .rows(runs)
      .filter((row) => queues.of(row).isPaused && !runs.hasMark(row, Mark.REPORTED) && notes.of(row) === undefined);
  }
}

/**
 * True until the worker has acted on the recall, by closing the session or reporting a stall. If the worker doesn't
 * announce its starts, only its next claim tells which runs it has started.
 */
function isUnanswered({ isRecalled, isClosed, stall, info }: Session): boolean {
  return isRecalled && stall === undefined && !(isClosed && info.announces === true);
}
