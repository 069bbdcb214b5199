import type { Sliced } from '../../../../../base/sliced.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import type { FinishDeadlines } from '../../tables/deadlines/finish-deadlines.js';
import type { RunTable } from '../../tables/runs/run-table.js';
import type { Decisions } from '../decisions/decisions.js';
import { DeadlineTimers } from '../timers/deadline-timers.js';
import type { LogTimes, Timers } from '../timers/timers.js';

/** What `LateEnds` uses of `ShardState`. */
interface TimerState extends LogTimes {
  readonly runs: RunTable;
  readonly finishDeadlines: FinishDeadlines;
  readonly ownership: { readonly epoch: number };
}

/** The owner's timers of the deadlines in finish-deadlines.ts. */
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
