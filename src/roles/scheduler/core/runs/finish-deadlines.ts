/**
 * The deadlines of runs with `RunPolicy.finish_within_ms`. At the deadline the owner writes a RunOverdue, which acts as a
 * cancel. A part has no deadline of its own unless it is replayed alone, because its parent's stops it.
 */

import type { Sliced } from '../../../../base/sliced.js';
import { replayRulesUndo } from '../../../../model/replay-rules.js';
import { taskd } from '../../../../net/wire/generated/messages.js';
import type { Decisions } from '../decisions.js';
import type { Observer } from '../observer.js';
import { DeadlineTimers } from '../timers/deadline-timers.js';
import type { LogTimes, Timers } from '../timers/timers.js';
import { DeadlineTable } from './deadline-table.js';
import type { RunTable } from './run-table.js';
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

/** What `LateEnds` uses of `ShardState`. */
interface TimerState extends LogTimes {
  readonly runs: RunTable;
  readonly finishDeadlines: FinishDeadlines;
  readonly ownership: { readonly epoch: number };
}

/** The owner's timers of these deadlines. */
export class LateEnds {
  readonly #state: TimerState;
  readonly #decisions: Decisions;
  readonly #timers: DeadlineTimers;

  constructor(state: TimerState, timers: Timers, decisions: Decisions) {
    this.#state = state;
    this.#decisions = decisions;
    this.#timers = new DeadlineTimers(timers, state, (row) => state.finishDeadlines.of(row)!);
  }

  *activate(): Sliced {
    const { runs, finishDeadlines } = this.#state;
    if (finishDeadlines.size > 0) yield* runs.eachRow((row) => finishDeadlines.has(row) && this.#timers.takeOver(row));
  }

  added(row: number): void {
    this.#timers.add(row);
  }

  removed(row: number): void {
    this.#timers.remove(row);
  }

  decide(): void {
    if (this.#state.finishDeadlines.size > 0) this.#timers.advance(() => this.#stopOverdue());
  }

  #stopOverdue(): void {
    const { runs, finishDeadlines, ownership } = this.#state;
    const { overdue } = this.#timers;
    for (const row of overdue) {
      if (this.#decisions.room === 0) return;
      overdue.delete(row);
      const message = { epoch: ownership.epoch, run: runs.id.get(row), untilMs: finishDeadlines.of(row)!.untilMs };
      this.#decisions.add(taskd.RecordType.RUN_OVERDUE, taskd.RunOverdue.encode(message).finish());
    }
  }
}
