import { lastAtMost, NumberList } from '../../../../../base/number-list.js';
import type { Sliced } from '../../../../../base/sliced.js';

/** The ids of many runs of one app that the record at the offset `cause` has ended. See `EndedRuns`. */
export class Burst {
  readonly cause: number;
  readonly appId: number;
  /** In the order in which the runs have ended. */
  readonly ids: NumberList = new NumberList();
  /** How many of `ids` have been evicted, from the first on. */
  evicted = 0;
  /** The highest id. With `cause`, it is the burst's last `EndPosition`. */
  run = -1;
  #sorted: Float64Array | undefined;

  constructor(cause: number, appId: number) {
    this.cause = cause;
    this.appId = appId;
  }

  get isSorted(): boolean {
    return this.#sorted !== undefined;
  }

  add(id: number): void {
    this.ids.push(id);
    this.run = Math.max(this.run, id);
  }

  /** Call this when the record is completely replayed. */
  *sorting(): Sliced {
    this.#sorted = yield* this.ids.sortedSet();
  }

  /** The ids above `run`, in ascending order. The burst must be sorted. */
  above(run: number): Float64Array {
    return this.#sorted!.subarray(lastAtMost(this.#sorted!, run) + 1);
  }
}
