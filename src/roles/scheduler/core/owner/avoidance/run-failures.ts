import type { Tables } from '../../tables/shard-state.js';

/** Maximum number of runs whose failures are remembered. For further runs, only the last worker is known. */
const runsMax = 100_000;
/** How many of a run's latest failures are remembered. */
const failuresMax = 8;
/** How many unfit workers a run may try without using an attempt. */
const unfitMax = 64;

/** Where one run has failed. */
export interface Failures {
  /** The ids of the workers of its failed attempts, oldest first. */
  readonly failedOn: string[];
  /** The ids of the workers that couldn't begin it. See `RunReport.unfit`. */
  readonly unfit: string[];
  /** When a worker was first sought for the run after its last failure. Monotonic clock. */
  soughtMs: number | undefined;
}

type State = Tables<'runs' | 'workers'>;

/**
 * Remembers where unfinished runs have failed. Only the owner has this. For a failure that it hasn't seen, such as one
 * before a takeover, it uses the worker of the run's last lease, which is in the log.
 */
export class RunFailures {
  readonly #state: State;
  readonly #byRow = new Map<number, Failures>();

  constructor(state: State) {
    this.#state = state;
  }

  /** Returns the failures of a waiting run, or undefined if it has none. */
  of(row: number): Failures | undefined {
    const { runs, workers } = this.#state;
    const known = this.#byRow.size === 0 ? undefined : this.#byRow.get(row);
    if (known !== undefined || runs.attempts.get(row) === 0 || runs.lease.get(row) === -1) return known;
    const failures = this.#entry(row);
    const { workerId } = workers.at(runs.worker.get(row));
    failures.failedOn.push(workerId);
    // With a sticky strategy, a run fails twice on each worker.
    if (runs.attempts.get(row) % 2 === 0) failures.failedOn.push(workerId);
    // A run that can't be remembered can't be timed either, so it must not wait for a busy worker.
    if (!this.#byRow.has(row)) failures.soughtMs = Number.NEGATIVE_INFINITY;
    return failures;
  }

  /** Notes a failed attempt, and returns the workers of the run's earlier failures. */
  failed(row: number, workerId: string): readonly string[] {
    const isUnseen = !this.#byRow.has(row) && this.#state.runs.attempts.get(row) > 0;
    const failures = this.#entry(row);
    if (isUnseen) failures.failedOn.push(workerId);
    const earlier = [...failures.failedOn];
    if (failures.failedOn.push(workerId) > failuresMax) failures.failedOn.shift();
    failures.soughtMs = undefined;
    return earlier;
  }

  /** Notes an attempt that asked to be repeated later. Without an entry, `of` would take it for a failure. */
  postponed(row: number): void {
    this.#entry(row).soughtMs = undefined;
  }

  /** Notes an unfit worker, and returns all of the run's unfit workers. Returns undefined if there is no room. */
  unfit(row: number, workerId: string): readonly string[] | undefined {
    const { unfit } = this.#entry(row);
    if (!this.#byRow.has(row) || unfit.length >= unfitMax) return undefined;
    if (!unfit.includes(workerId)) unfit.push(workerId);
    return unfit;
  }

  unfitFor(row: number): readonly string[] {
    return this.#byRow.get(row)?.unfit ?? [];
  }

  ended(row: number): void {
    if (this.#byRow.size > 0) this.#byRow.delete(row);
  }

  #entry(row: number): Failures {
    const failures = this.#byRow.get(row) ?? { failedOn: [], unfit: [], soughtMs: undefined };
    if (this.#byRow.size < runsMax) this.#byRow.set(row, failures);
    return failures;
  }
}
