import { NumberList } from '../../../../base/number-list.js';
import { eachOf, type Sliced } from '../../../../base/sliced.js';
import { compensationMsMax } from '../../../../model/steps.js';
import type { ReadyQueues } from '../dispatch/ready-queue.js';
import type { LogClock } from '../runs/rate-window.js';
import type { RunTable } from '../runs/run-table.js';

/** What `UndoLimits` uses of `ShardState`. */
export interface LimitState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly logClock: LogClock;
}

/** For sorting, a run's remaining time and its row make one number. */
const rowRange = Math.floor(Number.MAX_SAFE_INTEGER / (compensationMsMax + 1));

/** Timers of `compensationMsMax` for unfinished runs. A pause postpones them. Only the owner of the shard has timers. */
export class UndoLimits {
  readonly #state: LimitState;
  /** When each run's time is up, by its row, earliest first. Monotonic clock. */
  #dueMs: Map<number, number> | undefined;

  constructor(state: LimitState) {
    this.#state = state;
  }

  /**
   * Call this when this process acquires the shard. `findBegun` calls `add` for each run whose time has begun. Treats a
   * clock that was set back as run-waits.ts does.
   */
  *activate(monoMs: number, logMs: number, findBegun: (add: (row: number, sinceMs: number) => void) => Sliced): Sliced {
    const dueMs = (this.#dueMs = new Map<number, number>());
    const keys = new NumberList();
    yield* findBegun((row, sinceMs) => {
      const leftMs = Math.max(0, compensationMsMax - Math.max(0, logMs - sinceMs));
      keys.push(Math.ceil(leftMs) * rowRange + row);
    });
    yield* eachOf(yield* keys.takeSortedSet(), (key) => dueMs.set(key % rowRange, monoMs + Math.floor(key / rowRange)));
  }

  /** Call this when this process loses the shard. */
  drop(): void {
    this.#dueMs = undefined;
  }

  begin(row: number): void {
    this.#dueMs?.set(row, this.#state.logClock.monoMs + compensationMsMax);
  }

  cancel(row: number): void {
    this.#dueMs?.delete(row);
  }

  /** The monotonic time at which the next run's time is up. Infinite if there is none. */
  get nextDueMs(): number {
    return this.#dueMs?.size ? this.#dueMs.values().next().value! : Number.POSITIVE_INFINITY;
  }

  /**
   * Returns the id of the run that `nextDueMs` is about. If the run was paused for any of its time, gives it the whole
   * time again, which keeps the timers in order, and returns undefined.
   */
  takeNext(): number | undefined {
    const { runs, queues, logClock } = this.#state;
    const row = this.#dueMs!.keys().next().value!;
    this.cancel(row);
    const { app, processor } = queues.of(row);
    const openSinceMs = app.pauses?.openSinceMs(processor) ?? 0;
    if (openSinceMs === 0 || logClock.nowMs - openSinceMs >= compensationMsMax) return runs.id.get(row);
    this.begin(row);
    return undefined;
  }
}
