import { SetMap } from '../../../../../base/set-map.js';
import { replayRulesCancels } from '../../../../../model/replay-rules.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { ReadyQueues } from '../apps/ready-queue.js';
import type { Wait } from '../journals/journal.js';
import type { Journals } from '../journals/journals.js';
import type { Observer } from '../observer/observer.js';
import { type RunTable, Trait } from '../runs/run-table.js';

const { StepKind } = taskd;

/** True for a sleep or a wait for a signal that goes on after a cancel, as in any other run. */
export function goesOnAfterCancel({ kind, isUncancellable }: Readonly<Wait>, rules: number): boolean {
  if (!isUncancellable || rules < replayRulesCancels) return false;
  return kind === StepKind.STEP_KIND_SLEEP || kind === StepKind.STEP_KIND_WAIT;
}

/** What `Compensations` uses of `ShardState`. */
interface CompensationState {
  readonly runs: RunTable;
  readonly queues: ReadyQueues;
  readonly observer: Pick<Observer, 'undoLimits'> | undefined;
  readonly journals: Journals;
  readonly rules: number;
}

/**
 * The unfinished runs of a shard that compensate: see run-stop.ts. Each has a time limit, whose timer is in undo-limits.ts.
 *
 * The limit starts with the run's first lease for compensating. If the run has marks, it starts again with each lease.
 * It stops when the run is suspended with a wait that outlasts the cancel, and starts again with the next lease.
 */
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

  /** Call this when a run that compensates gets a lease. */
  leased(row: number, appendMs: number): void {
    const journal = this.#state.journals.ensure(row);
    if (journal.compensatesSinceMs !== 0 && journal.marks === undefined && !journal.isLimitStopped) return;
    journal.isLimitStopped = false;
    journal.compensatesSinceMs = appendMs;
    this.#state.observer?.undoLimits.compensates(row);
  }

  /** Call this when a run that compensates has reported a suspension. */
  suspended(row: number): void {
    const { journals, rules } = this.#state;
    const journal = journals.ensure(row);
    journal.isLimitStopped = [...(journal.waits?.values() ?? [])].some((wait) => goesOnAfterCancel(wait, rules));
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
