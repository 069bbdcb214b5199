import type { OwnReason } from '../../../../../base/reason-sentences.js';
import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { packNumbers, unpackNumbers } from '../../formats/packed-numbers.js';
import { clampTimes } from './log-clock.js';

/** The append times of recent leases, for an exact sliding-window rate limit. All times come from `LogClock`. */
export class RateWindow {
  #times: number[] = [];
  #first = 0;
  /** The window length from the latest call of `add` or `room`. */
  #perMs = 0;

  get perMs(): number {
    return this.#perMs;
  }

  get isEmpty(): boolean {
    return this.#first === this.#times.length;
  }

  add({ perMs }: taskd.Rate, atMs: number): void {
    this.#perMs = perMs;
    this.#expire(atMs);
    this.#times.push(atMs);
  }

  /** Removes a lease that was added at `atMs`, unless it has left the window. */
  remove(atMs: number): void {
    const at = this.#times.lastIndexOf(atMs);
    if (at >= this.#first) this.#times.splice(at, 1);
  }

  /** Number of leases that the rate allows now. */
  room({ count, perMs }: taskd.Rate, nowMs: number): number {
    this.#perMs = perMs;
    return count - this.countWithin(perMs, nowMs);
  }

  /** Number of the window's leases that are younger than `perMs`. */
  countWithin(perMs: number, nowMs: number): number {
    const first = this.#firstWithin(perMs, nowMs);
    return this.#times.length - first;
  }

  /** Time until `countWithin` falls; undefined if it is 0. */
  waitMs(nowMs: number, perMs: number = this.#perMs): number | undefined {
    const first = this.#firstWithin(perMs, nowMs);
    const oldest = this.#times[first];
    return oldest === undefined ? undefined : oldest + Math.min(perMs, this.#perMs) - nowMs;
  }

  #firstWithin(perMs: number, nowMs: number): number {
    this.#expire(nowMs);
    let low = this.#first;
    for (let high = perMs < this.#perMs ? this.#times.length : low; low < high;) {
      const middle = (low + high) >>> 1;
      if (this.#times[middle]! <= nowMs - perMs) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  saved(name: string): taskd.SavedWindow.$Properties {
    return { name, perMs: this.#perMs, times: packNumbers(this.#times.slice(this.#first)) };
  }

  restore({ perMs, times }: taskd.SavedWindow): void {
    this.#perMs = perMs;
    this.#times = [...unpackNumbers(times)];
  }

  #expire(nowMs: number): void {
    const times = this.#times;
    clampTimes(times, this.#first, nowMs);
    while (this.#first < times.length && times[this.#first]! <= nowMs - this.#perMs) this.#first++;
    if (this.#first === 0 || this.#first * 2 < times.length) return;
    this.#times = times.slice(this.#first);
    this.#first = 0;
  }
}

export function rateReason({ count, perMs }: taskd.Rate): OwnReason {
  return perMs % 1_000 === 0
    ? { code: 'perSeconds', count, seconds: perMs / 1_000 }
    : { code: 'perMs', count, ms: perMs };
}
