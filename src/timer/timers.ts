import type { Clock, Timer } from '../runtime/clock.js';
import { TimingWheel } from './timing-wheel.js';

/**
 * Multiplexes any number of timeouts onto a single `Clock` timer, using the monotonic clock. The timeouts are kept in a
 * `TimingWheel`, and the `Clock` timer fires only for the wheel's non-empty slots. The wheel has five levels, and a
 * timeout causes one wake-up each time it moves to a lower level. So even a timeout far in the future causes at most
 * four wake-ups before it is due.
 *
 * No timeout fires early. Due callbacks run in order of their due times. Callbacks with the same due time run in the
 * order in which they were set. If a callback throws, the others still run.
 */
export class Timers {
  readonly #clock: Clock;
  readonly #wheel: TimingWheel;
  /** The pending callbacks. Each timer in the wheel carries an index into this array as its payload. */
  readonly #callbacks: (() => void)[] = [];
  readonly #freeIndexes: number[] = [];
  #timer: Timer | undefined;
  #wakeMs: number = Number.POSITIVE_INFINITY;
  #isFiring = false;
  #isClosed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#wheel = new TimingWheel(clock.monotonicMs());
  }

  /** Number of pending timeouts. */
  get size(): number {
    return this.#wheel.size;
  }

  /**
   * Calls `callback` once, at least `delayMs` from now. Returns a positive handle for `cancel`. After `close`, returns
   * 0 and never calls `callback`.
   */
  after(delayMs: number, callback: () => void): number {
    if (this.#isClosed) return 0;
    const index = this.#freeIndexes.pop() ?? this.#callbacks.length;
    this.#callbacks[index] = callback;
    const dueMs = Math.ceil(this.#clock.monotonicMs() + Math.max(0, delayMs));
    const handle = this.#wheel.add(dueMs, index);
    if (dueMs < this.#wakeMs && !this.#isFiring) this.#arm();
    return handle;
  }

  /** Cancels a timeout. Does nothing if it has fired already, or if `handle` is 0. */
  cancel(handle: number): void {
    const index = this.#wheel.payloadOf(handle);
    if (index === undefined) return;
    this.#wheel.cancel(handle);
    this.#take(index);
  }

  /** Cancels all timeouts and refuses new ones. */
  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#callbacks.length = 0;
    this.#freeIndexes.length = 0;
  }

  #take(index: number): () => void {
    const callback = this.#callbacks[index]!;
    this.#callbacks[index] = nothing;
    this.#freeIndexes.push(index);
    return callback;
  }

  #arm(): void {
    if (this.#isClosed) return;
    const nextMs = this.#wheel.nextDueMs();
    if (nextMs === undefined) return;
    this.#timer?.cancel();
    this.#wakeMs = nextMs;
    this.#timer = this.#clock.timer(Math.max(0, nextMs - this.#clock.monotonicMs()), () => this.#wake());
  }

  #wake(): void {
    this.#timer = undefined;
    this.#wakeMs = Number.POSITIVE_INFINITY;
    this.#isFiring = true;
    try {
      this.#wheel.advance(this.#clock.monotonicMs(), (index) => {
        if (!this.#isClosed) this.#take(index)();
      });
    } finally {
      this.#isFiring = false;
      this.#arm();
    }
  }
}

function nothing(): void {}
