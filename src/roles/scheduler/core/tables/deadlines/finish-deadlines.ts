/**
 * The deadlines of runs with `RunPolicy.finish_within_ms`. At the deadline the owner writes a RunOverdue, which acts as a
 * cancel. A part has no deadline of its own unless it is replayed alone, because its parent's stops it.
 */

import { replayRulesUndo } from '../../../../../model/replay-rules.js';
import type { Observer } from '../observer/observer.js';
import type { RunTable } from '../runs/run-table.js';
import { DeadlineTable } from './deadline-table.js';
import type { StartDeadlines } from './start-deadlines.js';

/** What `FinishDeadlines` uses of `ShardState`. */
interface DeadlineState {
  readonly runs: RunTable;
  readonly rules: number;
  readonly appendMs: number;
  readonly observer: Pick<Observer, 'lateEnds'> | undefined;
}

export class FinishDeadlines extends DeadlineTable {
  readonly #state: DeadlineState;

  constructor(state: DeadlineState) {
    super(state.runs, () => state.observer?.lateEnds);
    this.#state = state;
  }

  /** Like `StartDeadlines.begin`. */
  begin(row: number, dueMs: number, clock: 'wall' | 'log'): void {
    const { runs, rules, appendMs: sinceMs } = this.#state;
    const withinMs = runs.policyOf(row)?.finishWithinMs ?? 0;
    if (withinMs === 0 || rules < replayRulesUndo) return;
    this.set(row, { withinMs, untilMs: dueMs + withinMs, sinceMs, isFixed: clock === 'wall' });
  }
}

/** Call this when a run is due for the first time. Sets both kinds of deadlines. */
export function beginDeadlines(
  state: { readonly deadlines: StartDeadlines; readonly finishDeadlines: FinishDeadlines },
  row: number,
  dueMs: number,
  clock: 'wall' | 'log',
): void {
  state.deadlines.begin(row, dueMs, clock);
  state.finishDeadlines.begin(row, dueMs, clock);
}
