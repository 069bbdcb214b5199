import type { taskd } from '../../../../../net/wire/generated/messages.js';
import { packNumbers, unpackNumbers } from '../../formats/packed-numbers.js';
import { clampTimes } from '../log/log-clock.js';

/** A period is divided into this many *ticks*. A window has one entry for each tick at most, however high its rate. */
const ticksPerPeriod = 10_000;

/**
 * The costs that were spent in a sliding window. The costs of one tick share an entry, which has the time of the latest.
 * So a cost may count a little too long, but never too briefly. All times come from `LogClock`.
 */
export class SpendWindow {
  /** The window's length. 0 if the budget has no rate. */
  perMs = 0;
  #times: number[] = [];
  #costs: number[] = [];
  #first = 0;
  #sum = 0;

  add(cost: number, atMs: number): void {
    if (this.perMs === 0) return;
    this.#expire(atMs);
    this.#sum += cost;
    const last = this.#times.length - 1;
    if (last >= this.#first && this.#tickOf(atMs) <= this.#tickOf(this.#times[last]!)) {
      this.#times[last] = Math.max(this.#times[last]!, atMs);
      this.#costs[last]! += cost;
    } else {
      this.#times.push(atMs);
      this.#costs.push(cost);
    }
  }

  /**
   * Takes back a cost that was added at `sinceMs` or later, unless it may have left the window. Takes it from the oldest
   * entries that can have it, so that no other cost leaves early.
   */
  remove(cost: number, sinceMs: number, nowMs: number): void {
    if (sinceMs <= nowMs - this.perMs) return;
    let at = this.#times.length;
    while (at > this.#first && this.#times[at - 1]! >= sinceMs) at--;
    for (let left = cost; left > 0 && at < this.#times.length; at++) {
      const taken = Math.min(left, this.#costs[at]!);
      this.#costs[at]! -= taken;
      this.#sum -= taken;
      left -= taken;
    }
  }

  spent(nowMs: number): number {
    this.#expire(nowMs);
    return this.#sum;
  }

  /** Time until the oldest cost leaves the window. If the window is empty, a cost that is added now would be the oldest. */
  waitMs(nowMs: number): number {
    this.#expire(nowMs);
    return (this.#times[this.#first] ?? nowMs) + this.perMs - nowMs;
  }

  /** The saved window also has `extraCost`, as if that were added at `nowMs`. */
  saved(extraCost: number, nowMs: number): Pick<taskd.SavedBudget, 'times' | 'costs'> {
    const [times, costs] = [this.#times.slice(this.#first), this.#costs.slice(this.#first)];
    if (extraCost > 0) {
      times.push(Math.max(Math.ceil(nowMs), times.at(-1) ?? 0));
      costs.push(extraCost);
    }
    return { times: packNumbers(times), costs: packNumbers(costs) };
  }

  restore({ times, costs }: taskd.SavedBudget): void {
    this.#times = [...unpackNumbers(times)];
    this.#costs = [...unpackNumbers(costs)];
    this.#sum = this.#costs.reduce((sum, cost) => sum + cost, 0);
  }

  #tickOf(atMs: number): number {
    return Math.floor(atMs / Math.ceil(this.perMs / ticksPerPeriod));
  }

  #expire(nowMs: number): void {
    const times = this.#times;
    clampTimes(times, this.#first, Math.ceil(nowMs));
    while (this.#first < times.length && times[this.#first]! <= nowMs - this.perMs) {
      this.#sum -= this.#costs[this.#first++]!;
    }
    if (this.#first === 0 || this.#first * 2 < times.length) return;
    this.#times = times.slice(this.#first);
    this.#costs = this.#costs.slice(this.#first);
    this.#first = 0;
  }
}
