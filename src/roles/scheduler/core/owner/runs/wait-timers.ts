import type { Sliced } from '../../../../../base/sliced.js';
import { taskd } from '../../../../../net/wire/generated/messages.js';
import { timerStepsMax } from '../../../../../timer/timing-wheel.js';
import { chunkRows } from '../../containers/chunk-list.js';
import { DoubleColumn, WordColumn } from '../../containers/columns.js';
import type { WaitTimes } from '../../tables/journals/journal.js';
import type { Tables } from '../../tables/shard-state.js';
import type { Decisions } from '../decisions/decisions.js';
import type { IndexedTimers } from '../timers/timer-sets.js';
import { Follows, type Timers } from '../timers/timers.js';

/** A *slot* for each open wait that has a time. The slots of a run form a ring, oldest first. Slot 0 means none. */
class Slots {
  readonly row = new WordColumn();
  readonly wait = new DoubleColumn();
  /** When its timer fires, by that timer's clock. */
  readonly fireMs = new DoubleColumn();
  /** Also links the free slots. */
  readonly #next = new WordColumn();
  /** The newest slot of each row. */
  readonly #last = new WordColumn();
  #rows = 0;
  #capacity = 0;
  #used = 0;
  #free = 0;

  add(row: number, wait: number): number {
    for (; this.#rows <= row; this.#rows += chunkRows) this.#last.grow();
    const slot = this.#free || ++this.#used;
    for (; this.#capacity <= slot; this.#capacity += chunkRows) {
      for (const column of [this.row, this.wait, this.fireMs, this.#next]) column.grow();
    }
    this.#free = this.#next.get(slot);
    const last = this.#last.get(row) || slot;
    this.#next.set(slot, this.#next.get(last));
    this.#next.set(last, slot);
    this.#last.set(row, slot);
    this.row.set(slot, row);
    this.wait.set(slot, wait);
    return slot;
  }

  /** Yields the other slots of the same run. */
  *others(slot: number): Generator<number> {
    for (let other = this.#next.get(slot); other !== slot; other = this.#next.get(other)) yield other;
  }

  /** Returns the slot that the wait had, or 0. */
  remove(row: number, wait: number): number {
    const last = row < this.#rows ? this.#last.get(row) : 0;
    if (last === 0) return 0;
    let before = last;
    let slot = this.#next.get(last);
    for (; this.wait.get(slot) !== wait; before = slot, slot = this.#next.get(slot)) if (slot === last) return 0;
    if (slot === last) this.#last.set(row, before === slot ? 0 : before);
    this.#next.set(before, this.#next.get(slot));
    this.#next.set(slot, this.#free);
    this.#free = slot;
    return slot;
  }
}

type State = Tables<'runs' | 'journals' | 'ownership'>;

/** The owner's timers for the open waits of steps. */
export class WaitTimers {
  readonly #state: State;
  readonly #timers: Timers;
  readonly #decisions: Decisions;
  readonly #slots = new Slots();
  /** Both by slot. */
  readonly #times: IndexedTimers;
  readonly #delays: IndexedTimers;

  constructor(state: State, timers: Timers, decisions: Decisions) {
    this.#state = state;
    this.#timers = timers;
    this.#decisions = decisions;
    this.#times = timers.indexed(Follows.WALL);
    this.#delays = timers.indexed(Follows.ELAPSED);
  }

  *activate(): Sliced {
    const { runs, journals } = this.#state;
    if (journals.size > 0) yield* runs.eachRow((row) => runs.isLive(row) && this.armAll(row));
  }

  armAll(row: number): void {
    this.#state.journals.eachWait(row, (wait) => this.arm(row, wait));
  }

  arm(row: number, { id, dueMs, sinceMs }: WaitTimes): void {
    if (dueMs < 0) return;
    const slot = this.#slots.add(row, id);
    const fireMs = sinceMs === 0 ? dueMs : this.#timers.endOf(Follows.ELAPSED, sinceMs, dueMs);
    this.#slots.fireMs.set(slot, fireMs);
    (sinceMs === 0 ? this.#times : this.#delays).set(slot, fireMs);
  }

  disarm(row: number, { id, dueMs, sinceMs }: WaitTimes): void {
    if (dueMs >= 0) (sinceMs === 0 ? this.#times : this.#delays).cancel(this.#slots.remove(row, id));
  }

  /** Writes a StepDue for each wait whose time has come. */
  decide(): void {
    this.#times.fire(this.#close, Math.min(timerStepsMax, this.#decisions.room));
    this.#delays.fire(this.#close, Math.min(timerStepsMax, this.#decisions.room));
  }

  /** After an outage, several waits of a run are due at once. They close in the order of their due times. */
  readonly #close = (slot: number): void => {
    const { row, wait, fireMs } = this.#slots;
    const due = [slot];
    for (const other of this.#slots.others(slot)) {
      const [timers, clock] = this.#times.has(other) ? [this.#times, Follows.WALL] : [this.#delays, Follows.ELAPSED];
      if (!timers.has(other) || fireMs.get(other) > this.#timers.now(clock)) continue;
      timers.cancel(other);
      due.push(other);
    }
    if (due.length > 1) {
      const dueMs = new Map<number, number>();
      this.#state.journals.eachWait(row.get(slot), (each) => dueMs.set(each.id, each.dueMs));
      due.sort((a, b) => dueMs.get(wait.get(a))! - dueMs.get(wait.get(b))! || wait.get(a) - wait.get(b));
    }
    for (const each of due) this.#write(each);
  };

  #write(slot: number): void {
    const { runs, ownership } = this.#state;
    const { row, wait } = this.#slots;
    const message = { epoch: ownership.epoch, run: runs.id.get(row.get(slot)), wait: wait.get(slot) };
    this.#decisions.add(taskd.RecordType.STEP_DUE, taskd.StepDue.encode(message).finish());
  }
}
