import { eachBelow, type Sliced } from '../../../../../base/sliced.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { Flag, Place } from '../../tables/runs/run-table.js';
import type { Tables } from '../../tables/shard-state.js';
import type { IndexedTimers } from '../timers/timer-sets.js';
import { Follows, type Timers } from '../timers/timers.js';

const { RunState } = taskd;

type State = Tables<'runs' | 'journals'>;

/** The owner's timers for runs that wait for a fixed time, a delay or a retry. */
export class RunTimers {
  readonly #state: State;
  readonly #timers: Timers;
  readonly #times: IndexedTimers;
  readonly #delays: IndexedTimers;

  constructor(state: State, timers: Timers) {
    this.#state = state;
    this.#timers = timers;
    this.#times = timers.indexed(Follows.WALL);
    this.#delays = timers.indexed(Follows.ELAPSED);
  }

  /** Goes by ids, so that runs with the same time become due in the order of their submissions. */
  *activate(): Sliced {
    const rows = yield* this.#state.runs.rowsById();
    yield* eachBelow(rows.length, (i) => this.#needsTimer(rows[i]!) && this.set(rows[i]!));
  }

  #needsTimer(row: number): boolean {
    const { runs, journals } = this.#state;
    const state = runs.state.get(row);
    if (!runs.isWaiting(row) || state === RunState.READY || runs.hasFlag(row, Flag.PARKED | Flag.INVALID)) return false;
    if (runs.waitsSince.get(row) !== 0) return true;
    return state === RunState.SCHEDULED && !runs.hasPlace(row, Place.HELD) && !journals.isSuspended(row);
  }

  set(row: number): void {
    const { due, waitsSince } = this.#state.runs;
    if (waitsSince.get(row) === 0) this.#times.set(row, due.get(row));
    else this.#delays.set(row, this.#timers.endOf(Follows.ELAPSED, waitsSince.get(row), due.get(row)));
  }

  cancel(row: number): void {
    this.#times.cancel(row);
    this.#delays.cancel(row);
  }

  fire(due: (row: number) => void): void {
    this.#times.fire(due);
    this.#delays.fire(due);
  }
}
