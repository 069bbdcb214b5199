import { Flag } from './run-table.js';
import type { ShardState } from './shard-state.js';

/**
 * The position of an ended run: the offset of the record that ended it, and the run's id. One record can end several
 * runs, for example if a job is deleted.
 */
export interface EndPosition {
  readonly cause: number;
  readonly run: number;
}

/** Finds the ended runs that the history doesn't have yet, and keeps them in memory until it has them. */
export class UnwrittenRuns {
  readonly #state: ShardState;

  constructor(state: ShardState) {
    this.#state = state;
  }

  /** The history has all runs up to `cause`. Later ones are kept, but at most twice as many runs as usual. */
  keepAfter(cause: number): void {
    this.#state.keptAfter = cause;
  }

  /** Another process writes the history of this shard. */
  release(): void {
    this.#state.keptAfter = Number.POSITIVE_INFINITY;
  }

  /** Returns the ids of the runs after `end`, sorted by their positions. */
  after({ cause, run }: EndPosition): number[] {
    const { runs, ended, deadLetters } = this.#state;
    const rows: number[] = [];
    /** Returns false if all older runs are in the history too. */
    const visit = (row: number): boolean => {
      const at = runs.cause.get(row);
      if (at > cause || (at === cause && runs.id.get(row) > run)) rows.push(row);
      // A former dead letter is sorted by when it left the dead letters, and not by its end.
      return at >= cause || runs.hasFlag(row, Flag.UNLISTED);
    };
    ended.walkBack(visit);
    deadLetters.walkBack(visit);
    rows.sort((a, b) => runs.cause.get(a) - runs.cause.get(b) || runs.id.get(a) - runs.id.get(b));
    return rows.map((row) => runs.id.get(row));
  }
}
