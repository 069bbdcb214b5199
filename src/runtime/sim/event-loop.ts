import type { Timer } from '../clock.js';
import { type Due, DueHeap } from '../due-heap.js';

/** The owner of an event: a simulated process, from its start to its exit. A restart creates a new owner. */
export interface EventOwner {
  readonly isAlive: boolean;
  /** The owner's events are delayed until this time. */
  readonly pausedUntilMs: number;
}

/** An event at a virtual time. Events of the network, a disk or a test have no owner. */
class SimEvent implements Due, Timer {
  dueMs: number;
  order: number;
  readonly owner: EventOwner | undefined;
  readonly run: () => void;
  index = -1;
  /** True once a pause of the owner has delayed the event. */
  isDelayed = false;
  readonly #heap: DueHeap<SimEvent>;

  constructor(heap: DueHeap<SimEvent>, dueMs: number, order: number, owner: EventOwner | undefined, run: () => void) {
    this.#heap = heap;
    this.dueMs = dueMs;
    this.order = order;
    this.owner = owner;
    this.run = run;
  }

  cancel(): void {
    this.#heap.remove(this);
  }
}

/** Times are multiples of 1/1024 ms, so that sums of them are exact. */
const ticksPerMs = 1024;

/** Fail the simulation after this many events at the same virtual time. It is probably in an infinite loop. */
const instantEventsMax = 1_000_000;

/**
 * The event queue of a simulated world. Virtual time jumps from event to event. Events with the same time run in the
 * order in which they were scheduled.
 */
export class EventLoop {
  nowMs = 0;
  /**
   * A hash of the order and times of all events so far, and of the values passed to `note`. Simulations with the same
   * seed have the same hash.
   */
  digest = 0;
  /** Number of events run. */
  count = 0;
  readonly #events = new DueHeap<SimEvent>();
  #order = 0;
  #instantEvents = 0;

  /**
   * Calls `run` after `delayMs`. If the owner is dead at that time, the event is dropped. If the owner is paused, the
   * event is delayed.
   */
  at(delayMs: number, owner: EventOwner | undefined, run: () => void): SimEvent {
    const dueMs = Math.ceil((this.nowMs + delayMs) * ticksPerMs) / ticksPerMs;
    const event = new SimEvent(this.#events, dueMs, this.#order++, owner, run);
    this.#events.push(event);
    return event;
  }

  /** Call this after changing `owner.pausedUntilMs`, so that later events don't overtake those that already wait. */
  pauseChanged(owner: EventOwner): void {
    const delayed = [...this.#events.entries()].filter((event) => event.owner === owner && event.isDelayed);
    for (const event of delayed.sort((a, b) => a.order - b.order)) {
      this.#events.remove(event);
      this.#delay(event, owner);
    }
  }

  /** Number of scheduled events of an owner. */
  plannedFor(owner: EventOwner): number {
    let count = 0;
    for (const event of this.#events.entries()) if (event.owner === owner) count++;
    return count;
  }

  nextDueMs(): number | undefined {
    return this.#events.peek()?.dueMs;
  }

  /**
   * Removes the next event from the queue, advances virtual time to it, and returns it for the caller to run. Returns
   * undefined if no event is due at `untilMs` or earlier.
   */
  next(untilMs: number): SimEvent | undefined {
    for (;;) {
      const event = this.#events.peek();
      if (event === undefined || event.dueMs > untilMs) return undefined;
      this.#events.remove(event);
      const owner = event.owner;
      if (owner !== undefined) {
        if (!owner.isAlive) continue;
        if (owner.pausedUntilMs > event.dueMs) {
          this.#delay(event, owner);
          continue;
        }
      }
      this.#advance(event);
      return event;
    }
  }

  /** Mixes `value` into `digest`. */
  note(value: number): void {
    const mixed = Math.imul(this.digest ^ value, 0x9e37_79b1);
    this.digest = (mixed ^ (mixed >>> 15)) >>> 0;
  }

  #delay(event: SimEvent, owner: EventOwner): void {
    event.isDelayed = true;
    event.dueMs = owner.pausedUntilMs;
    event.order = this.#order++; // Keeps the order among the delayed events.
    this.#events.push(event);
  }

  #advance(event: SimEvent): void {
    if (event.dueMs > this.nowMs) {
      this.nowMs = event.dueMs;
      this.#instantEvents = 0;
    } else if (++this.#instantEvents > instantEventsMax) {
      throw new Error(`virtual time is stuck at ${this.nowMs} ms: an event keeps scheduling another without a delay`);
    }
    this.count++;
    this.note(event.order);
    this.note(Math.floor(event.dueMs * 1000));
  }
}
