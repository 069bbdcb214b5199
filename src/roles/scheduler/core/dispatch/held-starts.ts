import type { ShardState } from '../shard-state.js';
import type { Shortage } from '../shortage.js';
import type { App, ReadyQueue } from './ready-queue.js';

/** A processor is held once this many of its runs wait with stored steps. */
const waitingMax = 1_000;
/** Counting visits every journal, so the pause between two counts grows with their number. */
const pauseMsMin = 100;
const journalsPerPauseMs = 500;

/**
 * A run that waits after a step takes about ten times the memory of one that hasn't started. So starting a backlog of
 * such runs could exhaust the memory. While memory is low, the owner starts no further runs of a processor that has many
 * of them. Runs with stored steps go on, and make room when they end.
 */
export class HeldStarts {
  readonly #state: ShardState;
  /** The held processors of each app. */
  readonly #held = new Map<App, Set<string>>();
  #countMs = Number.NEGATIVE_INFINITY;

  constructor(state: ShardState) {
    this.#state = state;
  }

  get isEmpty(): boolean {
    return this.#held.size === 0;
  }

  covers({ app, processor, route }: ReadyQueue): boolean {
    return route?.steps === undefined && this.#held.get(app)?.has(processor) === true;
  }

  /** Call this before granting leases. */
  review(memory: Shortage['memory'], monoMs: number): void {
    if (memory !== undefined && monoMs < this.#countMs) return;
    if (!this.isEmpty) this.#held.clear();
    if (memory === undefined) return;
    const { runs, queues, journals, relations } = this.#state;
    this.#countMs = monoMs + Math.max(pauseMsMin, journals.byRow.size / journalsPerPauseMs);
    const counts = new Map<App, Map<string, number>>();
    for (const [row, { length }] of journals.byRow) {
      // Dead letters keep their steps, but only a person removes them.
      if (length === 0 || !(runs.isWaiting(row) || (memory.isCritical && runs.isDeadLetter(row)))) continue;
      const { app, processor } = queues.of(row);
      const ofApp = counts.get(app) ?? new Map<string, number>();
      counts.set(app, ofApp.set(processor, (ofApp.get(processor) ?? 0) + 1));
    }
    // Callers can't end without their children, which may have the callers' own processor.
    for (const row of memory.isCritical ? [] : relations.callers.keys()) {
      if (runs.isLive(row)) counts.get(queues.of(row).app)?.delete(queues.of(row).processor);
    }
    for (const [app, ofApp] of counts) {
      const held = [...ofApp].filter(([, count]) => count >= waitingMax).map(([processor]) => processor);
      if (held.length > 0) this.#held.set(app, new Set(held));
    }
  }
}
