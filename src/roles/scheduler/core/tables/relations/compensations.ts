import { SetMap } from '../../../../../base/set-map.js';
import type { ReadyQueues } from '../apps/ready-queue.js';
import type { Journals } from '../journals/journals.js';
import type { Observer } from '../observer/observer.js';
import { type RunTable, Trait } from '../runs/run-table.js';

/** What `Compensations` uses of `ShardState`. */
interface CompensationState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly observer: Pick<Observer, 'undoLimits'> | undefined;
  readonly journals: Journals;
}

/** The unfinished runs of a shard that compensate: see run-stop.ts. undo-limits.ts limits their time. */
export class Compensations {
  readonly #state: CompensationState;
  /** Their rows, by the app's id. */
  readonly #byApp = new SetMap<number, number>();

  constructor(state: CompensationState) {
    this.#state = state;
  }

  get isEmpty(): boolean {
    return this.#byApp.size === 0;
  }

  /** The rows of the app's runs that compensate. */
  ofApp(appId: number): ReadonlySet<number> {
    return this.#byApp.get(appId);
  }

  add(row: number): void {
    const { runs, queues } = this.#state;
    const appId = queues.of(row).app.id;
    runs.setTrait(row, Trait.COMPENSATES);
    this.#byApp.add(appId, row);
  }

  /** Call this when a run that compensates gets a lease. The first one starts its time limit, or each if it has marks. */
  leased(row: number, appendMs: number): void {
    const journal = this.#state.journals.ensure(row);
    if (journal.compensatesSinceMs !== 0 && journal.marks === undefined) return;
    journal.compensatesSinceMs = appendMs;
    this.#state.observer?.undoLimits.compensates(row);
  }

  /** The run keeps its trait, so that the replay of a dead letter goes on compensating. */
  ended(row: number): void {
    const appId = this.#state.queues.of(row).app.id;
    this.#byApp.delete(appId, row);
  }

  *rows(): Generator<number> {
    for (const [, rows] of this.#byApp) yield* rows;
  }
}
