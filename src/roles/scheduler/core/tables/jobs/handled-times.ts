import { replayRulesOutcomes } from '../../../../../model/replay-rules.js';

// Never change these limits: replay depends on them.
/** A job with more periods than this merges two that are at most `shortGapMs` apart. Before replay rules 37, any two. */
const usualPeriodsMax = 4;
const shortGapMs = 60_000;
/** Outages, changes and jumps of the clock add periods. A merge makes the job late if the clock returns into that gap. */
const periodsMax = 32;

const none: number[] = [];

/**
 * The periods of a job's schedule that are already handled. Every scheduled time ("fire") in them has either created a
 * run or been skipped. The job fires only outside these periods. As a result, setting the wall clock back never repeats
 * a fire, and a temporary forward jump doesn't stall the job.
 *
 * Example: a job fires every hour, starting at 00:00. At 02:59 the clock jumps ahead by a day. The job fires for 03:00
 * today, which is now overdue, and misses the next 23 fires. A minute later, it fires for 03:00 tomorrow. Then the
 * clock is corrected. The handled periods are now 00:00 to 03:00 today and the single instant 03:00 tomorrow, so the
 * next fire is at 04:00 today.
 */
export class HandledTimes {
  /** The periods in ascending order, as [start, end, start, end, …]. Objects would take twice the memory. */
  #bounds: number[] = none;
  /** Index in `#bounds` of the period that the next fire extends. If -1, that fire starts a new period. */
  #current = -1;

  /**
   * Records that the job's schedule applies from `atMs` on, for example because the job was just created. Marks the
   * instant `atMs` as handled, and makes the next fire start a separate period. The reason is that `atMs` comes from
   * the broker's clock, while the time of the fire depends on the scheduler's clock, which could be years ahead. One
   * period from `atMs` to that fire would mark all those years as handled.
   */
  planned(atMs: number, rules: number): void {
    this.#begin(atMs, rules);
    this.#current = -1;
  }

  /**
   * Marks the fire at `fireMs` as handled. `hasMissed` is true if the fires right after `fireMs` were missed. The next
   * fire then starts a new period, so the missed fires don't count as handled. They can still happen if the clock is
   * set back.
   */
  fired(fireMs: number, hasMissed: boolean, rules: number): void {
    if (this.#current < 0) this.#begin(fireMs, rules);
    const bounds = this.#bounds;
    // Extend the last period that starts at or before `fireMs`. Extending an earlier period could cover unhandled
    // fires. If no period starts that early, extend the current period back to `fireMs`.
    const found = this.#lastFrom(fireMs);
    const first = Math.max(0, found);
    const last = found < 0 ? this.#current : found;
    bounds[first] = Math.min(bounds[first]!, fireMs);
    bounds[first + 1] = Math.max(bounds[last + 1]!, fireMs);
    if (last > first) bounds.splice(first + 2, last - first);
    this.#current = hasMissed ? -1 : first;
  }

  /** Returns the first fire of `plan` after `afterMs` that is not handled; undefined if there is none. */
  next(plan: { next(afterMs: number): number | undefined }, afterMs: number): number | undefined {
    let nextMs = plan.next(afterMs);
    for (let at = 0; at < this.#bounds.length; at += 2) {
      const fromMs = this.#bounds[at]!;
      const toMs = this.#bounds[at + 1]!;
      if (nextMs !== undefined && nextMs >= fromMs && nextMs <= toMs) nextMs = plan.next(toMs);
    }
    return nextMs;
  }

  /** Returns the end of the last period that ended before `nowMs`; undefined if there is none. */
  lastBefore(nowMs: number): number | undefined {
    for (let at = this.#bounds.length - 1; at > 0; at -= 2) if (this.#bounds[at]! < nowMs) return this.#bounds[at];
    return undefined;
  }

  /** Returns the index of the current period or -1, followed by the start and the end of each period. */
  saved(): number[] {
    return [this.#current >> 1, ...this.#bounds];
  }

  restore(saved: readonly number[]): void {
    this.#bounds = saved.slice(1);
    this.#current = Math.max(-1, 2 * saved[0]!);
  }

  clear(): void {
    this.#bounds = none;
    this.#current = -1;
  }

  /** Returns the position in `#bounds` of the last period that starts at or before `atMs`, or -2. */
  #lastFrom(atMs: number): number {
    let at = this.#bounds.length - 2;
    while (at >= 0 && this.#bounds[at]! > atMs) at -= 2;
    return at;
  }

  /** Starts a new period, unless an existing period already contains `atMs`. */
  #begin(atMs: number, rules: number): void {
    const before = this.#bounds;
    this.#current = this.#lastFrom(atMs);
    if (this.#current >= 0 && atMs <= before[this.#current + 1]!) return;
    const at = (this.#current += 2);
    const bounds = (this.#bounds = new Array<number>(before.length + 2));
    for (let i = 0; i < bounds.length; i++) bounds[i] = i < at ? before[i]! : i < at + 2 ? atMs : before[i - 2]!;
    if (bounds.length <= 2 * usualPeriodsMax) return;
    // Merge the two periods with the smallest gap between them.
    let closest = 2;
    const gapBefore = (i: number): number => bounds[i]! - bounds[i - 1]!;
    for (let i = 4; i < bounds.length; i += 2) if (gapBefore(i) < gapBefore(closest)) closest = i;
    if (rules >= replayRulesOutcomes && gapBefore(closest) > shortGapMs && bounds.length <= 2 * periodsMax) return;
    bounds.splice(closest - 1, 2);
    if (at >= closest) this.#current -= 2;
  }
}
