import { RunList } from './run-list.js';
import { type RunTable, Trait } from './run-table.js';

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

  constructor(runs: RunTable) {
    this.#runs = runs;
  }

  has(row: number): boolean {
    return this.#runs.hasTrait(row, Trait.DETACHED);
  }

  add(row: number): void {
    this.#runs.setTrait(row, Trait.DETACHED);
    this.all.push(this.#runs, row);
  }

  remove(row: number): void {
    this.#runs.clearTrait(row, Trait.DETACHED);
    this.all.remove(this.#runs, row);
  }
}
