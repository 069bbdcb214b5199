/**
 * A cancelled run whose journal has entries *compensates*: it is executed again, so that its processor can undo its steps.
 * It has the trait COMPENSATES, and waits, suspends and retries like any other run. Users see CANCELLING all the time.
 *
 * It ends when its processor has dealt with the cancel. A *final* cancel ends it sooner: a client's second cancel, or the
 * deletion of its app. At the time limit it becomes a dead letter, whose replay goes on compensating.
 * A pause postpones that limit.
 */
import { compensationMsMax } from '../../../../model/steps.js';
import type { ReadyQueues } from '../dispatch/ready-queue.js';
import type { LogClock } from '../runs/rate-window.js';
import { type RunTable, Trait } from '../runs/run-table.js';
import type { Journals } from './journal.js';

/** What `Compensations` uses of `ShardState`. */
interface CompensationState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly journals: Journals;
  readonly logClock: LogClock;
}

/** The unfinished runs of a shard that compensate, and their time limits. */
export class Compensations {
  readonly #state: CompensationState;
  /** Their rows, by the app's id. */
  readonly #byApp = new Map<number, Set<number>>();
  /** When each run's time is up, by its row, earliest first. Monotonic clock. Only the owner has this map. */
  #limits: Map<number, number> | undefined;

  constructor(state: CompensationState) {
    this.#state = state;
  }

  /** The rows of the app's runs that compensate, or undefined if there are none. */
  ofApp(appId: number): ReadonlySet<number> | undefined {
    return this.#byApp.get(appId);
  }

  add(row: number): void {
    const { runs, queues } = this.#state;
    const appId = queues.of(row).app.id;
    runs.setTrait(row, Trait.COMPENSATES);
    this.#byApp.set(appId, (this.#byApp.get(appId) ?? new Set<number>()).add(row));
  }

  /** Call this when a run that compensates gets a lease. The first one starts its time limit. */
  leased(row: number, appendMs: number): void {
    const journal = this.#state.journals.ensure(row);
    if (journal.compensatesSinceMs !== 0) return;
    journal.compensatesSinceMs = appendMs;
    this.#limits?.set(row, this.#state.logClock.monoMs + compensationMsMax);
  }

  /** The run keeps its trait, so that the replay of a dead letter goes on compensating. */
  ended(row: number): void {
    const appId = this.#state.queues.of(row).app.id;
    const rows = this.#byApp.get(appId)!;
    rows.delete(row);
    if (rows.size === 0) this.#byApp.delete(appId);
    this.#limits?.delete(row);
  }

  /** Call this when this process acquires the shard. Treats a clock that was set back as run-waits.ts does. */
  activate(monoMs: number, logMs: number): void {
    const limits: [row: number, dueMs: number][] = [];
    for (const rows of this.#byApp.values()) {
      for (const row of rows) {
        const sinceMs = this.#state.journals.of(row)?.compensatesSinceMs ?? 0;
        if (sinceMs !== 0) limits.push([row, monoMs + compensationMsMax - Math.max(0, logMs - sinceMs)]);
      }
    }
    this.#limits = new Map(limits.sort(([, a], [, b]) => a - b));
  }

  /** Call this when this process loses the shard. */
  drop(): void {
    this.#limits = undefined;
  }

  /** The monotonic time at which the next run's time is up. Infinite if there is none. */
  get nextDueMs(): number {
    return this.#limits?.size ? this.#limits.values().next().value! : Number.POSITIVE_INFINITY;
  }

  /**
   * Returns the id of the run that `nextDueMs` is about. The caller must write its CompensationExpired. If the run was
   * paused for any of its time, gives it the whole time again, which keeps `#limits` in order, and returns undefined.
   */
  takeNext(): number | undefined {
    const { runs, queues, logClock } = this.#state;
    const row = this.#limits!.keys().next().value!;
    this.#limits!.delete(row);
    const { app, processor } = queues.of(row);
    const openSinceMs = app.pauses?.openSinceMs(processor) ?? 0;
    if (openSinceMs === 0 || logClock.nowMs - openSinceMs >= compensationMsMax) return runs.id.get(row);
    this.#limits!.set(row, logClock.monoMs + compensationMsMax);
    return undefined;
  }
}
