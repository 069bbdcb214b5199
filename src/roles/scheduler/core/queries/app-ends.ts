/**
 * Finds the ended runs of an app from a position on: see proto/events.proto. Replay counts each app's ended runs, so
 * comparing the runs in memory with this count shows whether any were evicted.
 */
import type { EndPosition } from '../runs/ended-runs.js';
import type { ShardState } from '../shard-state.js';

export interface EventPosition extends EndPosition {
  readonly count: number;
}

interface EndsPage {
  /** Oldest first. Omits runs whose end is not on disk yet. */
  readonly ids: readonly number[];
  /** The number of runs that have ended from the position on, but are not in memory. Negative for a false position. */
  readonly missing: number;
}

export class AppEnds {
  readonly #state: ShardState;

  constructor(state: ShardState) {
    this.#state = state;
  }

  total(appId: number): number {
    return this.#state.queues.apps.get(appId)?.endedTotal ?? 0;
  }

  /** Adds the count to a position. It is too high if runs after the position were evicted. */
  counted(appId: number, { cause, run }: EndPosition): EventPosition {
    return { cause, run, count: this.total(appId) - this.#idsFrom(appId, cause, run).length };
  }

  page(appId: number, from: EventPosition, countMax: number): EndsPage {
    const { runs, committedEnd } = this.#state;
    const all = this.#idsFrom(appId, from.cause, from.run);
    const ids = all.slice(0, countMax).filter((id) => runs.cause.get(runs.find(id)) < committedEnd);
    return { ids, missing: this.total(appId) - from.count - all.length };
  }

  #idsFrom(appId: number, cause: number, run: number): number[] {
    const { ended, queues } = this.#state;
    return ended.after({ cause, run: run - 1 }, (row) => queues.of(row).app.id === appId);
  }
}
