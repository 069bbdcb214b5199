import { RunList } from '../runs/run-list.js';
import { Mark, type RunTable, Trait } from '../runs/run-table.js';

/**
 * The leases whose attempts continue outside any worker, for example in an HTTP service that has answered 202.
 *
 * A report with OUTCOME_DETACHED moves a lease here. The run stays RUNNING, and counts towards the limits of its job,
 * key and app. The lease needs no heartbeats, and can't be lost. It ends with the next report that carries its token.
 * Normally, a worker appends that report when the external service calls back. If the run is cancelled or times out,
 * the shard's owner appends the report instead.
 */
export class DetachedLeases {
  readonly #runs: RunTable;
  readonly all: RunList = new RunList();
  /**
   * Run-table rows of the leases for which the shard's owner has yet to set a timer. The timer ends the attempt when
   * the run's timeout expires, or immediately if the run is being cancelled.
   */
  readonly unplanned: Set<number> = new Set<number>();

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  has(row: number): boolean {
    return this.#runs.hasTrait(row, Trait.DETACHED);
  }

  add(row: number): void {
    this.#runs.setTrait(row, Trait.DETACHED);
    this.all.push(this.#runs, row);
    this.unplanned.add(row);
  }

  remove(row: number): void {
    this.#runs.clearTrait(row, Trait.DETACHED);
    this.all.remove(this.#runs, row);
    this.unplanned.delete(row);
  }

  /**
   * Call this when this process no longer owns the shard. Forgets each lease's timer, and whether its report is being
   * written. The leases themselves remain.
   */
  drop(): void {
    const runs = this.#runs;
    for (let row = this.all.head; row !== 0; row = runs.next.get(row)) {
      runs.timer.set(row, 0);
      runs.clearMark(row, Mark.REPORTED);
      this.unplanned.add(row);
    }
  }
}
