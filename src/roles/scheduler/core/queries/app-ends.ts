/**
 * Finds the ended runs of an app from a position on: see proto/events.proto. Replay counts each app's ended runs, so
 * comparing the runs in memory with this count shows whether any were evicted.
 */
import type { EndPosition } from '../tables/ended/ended-runs.js';
import type { Tables } from '../tables/shard-state.js';

export interface EventPosition extends EndPosition {
  readonly count: number;
}

interface EndsPage {
  /** Oldest first. Omits runs whose end is not on disk yet. */
  readonly ids: readonly number[];
  /** The number of runs that have ended from the position on, but are not in memory. Negative for a false position. */
  readonly missing: number;
}

type State = Tables<'queues' | 'ended'>;

export class AppEnds {
  readonly #state: State;

  constructor(state: State) {
    this.#state = state;
  }

  total(appId: number): number {
    return this.#state.queues.apps.get(appId)?.endedTotal ?? 0;
  }

  /** Adds the count to a position. It is too high if runs after the position were evicted. */
  counted(appId: number, { cause, run }: EndPosition): EventPosition {
    return { cause, run, count: this.total(appId) - this.#state.ended.after({ cause, run: run - 1 }, 0, appId).count };
  }

  page(appId: number, from: EventPosition, countMax: number): EndsPage {
    const { ids, count } = this.#state.ended.after({ cause: from.cause, run: from.run - 1 }, countMax, appId);
    return { ids, missing: this.total(appId) - from.count - count };
  }
}
