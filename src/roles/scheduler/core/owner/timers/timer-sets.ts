/** The two kinds of sets that timers.ts hands out. In both, each index or name has at most one timer. */

import { LargeMap } from '../../../../../base/large-map.js';
import { type Due, DueHeap } from '../../../../../runtime/due-heap.js';
import { TimingWheel, timerStepsMax } from '../../../../../timer/timing-wheel.js';
import { OptionalColumn } from '../../containers/columns.js';
import type { LogClock } from '../../tables/log/log-clock.js';

/** Takes no memory on the heap for a timer, so there may be millions. */
export class IndexedTimers {
  /** While this is true, no timer fires or wakes the owner. */
  isPaused = false;
  readonly #now: () => number;
  readonly #handles = new OptionalColumn();
  #wheel: TimingWheel | undefined;

  constructor(now: () => number) {
    this.#now = now;
  }

  has(index: number): boolean {
    return this.#handles.get(index) !== undefined;
  }

  set(index: number, dueMs: number): void {
    this.cancel(index);
    this.#handles.set(index, (this.#wheel ??= new TimingWheel(this.#now())).add(dueMs, index));
  }

  cancel(index: number): void {
    const handle = this.#handles.get(index);
    if (handle === undefined) return;
    this.#wheel!.cancel(handle);
    this.#handles.delete(index);
  }

  /** Removes up to `countMax` timers that are due, and calls `each` with their indexes. See `TimingWheel.advance`. */
  fire(each: (index: number) => void, countMax: number = timerStepsMax): void {
    if (this.#wheel === undefined || this.isPaused) return;
    const fire = (index: number): void => {
      this.#handles.delete(index);
      each(index);
    };
    this.#wheel.advance(this.#now(), fire, countMax);
  }

  nextDueMs(): number | undefined {
    return this.isPaused ? undefined : this.#wheel?.nextDueMs();
  }
}

interface NamedTimer<Name, T> extends Due {
  readonly name: Name;
  readonly value: T;
}

/** Follows `LogClock.elapsedMs`. Timers with the same time fire in the order in which they were set. */
export class NamedTimers<Name extends string | number, T> {
  readonly #clock: LogClock;
  readonly #heap = new DueHeap<NamedTimer<Name, T>>();
  readonly #byName = new LargeMap<Name, NamedTimer<Name, T>>();
  #order = 0;

  constructor(clock: LogClock) {
    this.#clock = clock;
  }

  dueMs(name: Name): number | undefined {
    return this.#byName.get(name)?.dueMs;
  }

  set(name: Name, value: T, dueMs: number): void {
    this.cancel(name);
    const timer = { name, value, dueMs, order: this.#order++, index: -1 };
    this.#byName.set(name, timer);
    this.#heap.push(timer);
  }

  /** Like `set`, but keeps an earlier timer. `dueMs` may be infinite. */
  bringForward(name: Name, value: T, dueMs: number): void {
    if (dueMs < (this.dueMs(name) ?? Number.POSITIVE_INFINITY)) this.set(name, value, dueMs);
  }

  cancel(name: Name): void {
    const timer = this.#byName.get(name);
    if (timer === undefined) return;
    this.#byName.delete(name);
    this.#heap.remove(timer);
  }

  /** Removes a timer that is due, and returns its value. */
  takeDue(): T | undefined {
    const timer = this.#heap.peek();
    if (timer === undefined || timer.dueMs > this.#clock.elapsedMs) return undefined;
    this.cancel(timer.name);
    return timer.value;
  }

  nextDueMs(): number | undefined {
    return this.#heap.peek()?.dueMs;
  }
}
