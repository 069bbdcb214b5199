import type { Sliced } from '../../../../base/sliced.js';
import { TimingWheel, timerStepsMax } from '../../../../timer/timing-wheel.js';
import { chunkRows, DoubleColumn, WordColumn } from '../runs/columns.js';
import type { RunTable } from '../runs/run-table.js';
import type { WaitTimes } from './journal.js';
import type { Journals } from './journals.js';

/** The handle of a timer that has fired, until `takeDue` takes it. */
const fired = -1;

/** A *slot* for each open wait that has a time. The slots of a run form a ring, oldest first. Slot 0 means none. */
class Slots {
  readonly row = new WordColumn();
  readonly wait = new DoubleColumn();
  /** The handle of the slot's timer, `fired`, or 0. */
  readonly handle = new DoubleColumn();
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
      for (const column of [this.row, this.wait, this.handle, this.#next]) column.grow();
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

  /** Returns the handle that the wait's slot had, or 0. */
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
    const handle = this.handle.get(slot);
    this.handle.set(slot, 0);
    return handle;
  }
}

/**
 * The timers of open waits. Only the owner of the shard has them. A wait until a time follows the wall clock. A wait with
 * a delay follows the elapsed time, like the delay of a retry: see run-waits.ts.
 */
export class WaitTimers {
  readonly #runs: RunTable;
  readonly #journals: Journals;
  /** A timer's payload is its slot. */
  #wheels: { readonly wall: TimingWheel; readonly elapsed: TimingWheel } | undefined;
  #slots = new Slots();
  /** The slots whose timer has fired. Those before `#first` were taken. */
  #due: number[] = [];
  #first = 0;
  #elapsedMs = 0;
  readonly #fired = (slot: number): void => {
    this.#slots.handle.set(slot, fired);
    this.#due.push(slot);
  };

  constructor(runs: RunTable, journals: Journals) {
    this.#runs = runs;
    this.#journals = journals;
  }

  /** Call this when this process acquires the shard. The shard must neither replay nor decide meanwhile. */
  *activate(elapsedMs: number, logMs: number): Sliced {
    this.#elapsedMs = elapsedMs;
    const wheels = (this.#wheels = { wall: new TimingWheel(logMs), elapsed: new TimingWheel(elapsedMs) });
    if (this.#journals.size === 0) return;
    yield* this.#runs.eachRow((row) => {
      if (this.#wheels === wheels && this.#runs.isLive(row)) this.armAll(row, logMs);
    });
  }

  /** Drops all timers when this process loses the shard. */
  drop(): void {
    this.#wheels = undefined;
    this.#slots = new Slots();
    this.#due = [];
    this.#first = 0;
  }

  /** Updates the current time, from which `arm` measures delays. */
  observeTime(elapsedMs: number): void {
    this.#elapsedMs = elapsedMs;
  }

  armAll(row: number, logMs: number): void {
    this.#journals.eachWait(row, (wait) => this.arm(row, wait, logMs));
  }

  /** `logMs` is the append time of the record that is being replayed. If the wait began later, the clock was set back. */
  arm(row: number, { id, dueMs, sinceMs }: WaitTimes, logMs: number): void {
    if (this.#wheels === undefined || dueMs < 0) return;
    const slot = this.#slots.add(row, id);
    const handle =
      sinceMs === 0
        ? this.#wheels.wall.add(dueMs, slot)
        : this.#wheels.elapsed.add(this.#elapsedMs + Math.max(0, dueMs - Math.max(sinceMs, logMs)), slot);
    this.#slots.handle.set(slot, handle);
  }

  disarm(row: number, { id, dueMs, sinceMs }: WaitTimes): void {
    const handle = dueMs < 0 ? 0 : this.#slots.remove(row, id);
    if (handle > 0) this.#wheels![sinceMs === 0 ? 'wall' : 'elapsed'].cancel(handle);
  }

  /** Fires no further timers until those that have fired are taken. */
  advance(wallMs: number, elapsedMs: number): void {
    this.#elapsedMs = elapsedMs;
    if (this.hasDue) return;
    this.#wheels?.wall.advance(wallMs, this.#fired, timerStepsMax);
    this.#wheels?.elapsed.advance(elapsedMs, this.#fired, timerStepsMax);
  }

  /** True if a wait is due and still open. */
  get hasDue(): boolean {
    for (; this.#first < this.#due.length; this.#first++) {
      if (this.#slots.handle.get(this.#due[this.#first]!) === fired) return true;
    }
    if (this.#first > 0) this.#due = [];
    this.#first = 0;
    return false;
  }

  /** Call this only if `hasDue` is true. The caller must write the wait's StepDue. */
  takeDue(): { run: number; wait: number } {
    const slot = this.#due[this.#first++]!;
    this.#slots.handle.set(slot, 0);
    return { run: this.#runs.id.get(this.#slots.row.get(slot)), wait: this.#slots.wait.get(slot) };
  }

  /** The milliseconds after which `advance` must be called. Infinite if no timer is armed. */
  nextWakeMs(wallMs: number, elapsedMs: number): number {
    return Math.min(
      (this.#wheels?.wall.nextDueMs() ?? Number.POSITIVE_INFINITY) - wallMs,
      (this.#wheels?.elapsed.nextDueMs() ?? Number.POSITIVE_INFINITY) - elapsedMs,
    );
  }
}
