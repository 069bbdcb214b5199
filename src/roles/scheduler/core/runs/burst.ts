import { NumberList } from '../../../../base/number-list.js';
import type { Sliced } from '../../../../base/sliced.js';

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
    const copy = new NumberList();
    yield* this.ids.each((id) => copy.push(id));
    this.#sorted = yield* copy.takeSortedSet();
  }

  /** The ids above `run`, in ascending order. The burst must be sorted. */
  above(run: number): Float64Array {
    const sorted = this.#sorted!;
    let low = 0;
    for (let high = sorted.length; low < high; ) {
      const middle = (low + high) >>> 1;
      if (sorted[middle]! <= run) low = middle + 1;
      else high = middle;
    }
    return sorted.subarray(low);
  }
}
