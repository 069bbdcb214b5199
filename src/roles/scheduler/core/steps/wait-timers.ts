import { TimingWheel } from '../../../../timer/timing-wheel.js';
import type { Journal, Wait } from './journal.js';

/**
 * The timers of open waits. Only the owner of the shard has them. A wait until a time follows the wall clock. A wait with
 * a delay follows the elapsed time, like the delay of a retry: see run-waits.ts.
 */
export class WaitTimers {
  /** A timer's payload is the id of its wait. */
  #wheels: { readonly wall: TimingWheel; readonly elapsed: TimingWheel } | undefined;
  /** The journal of each wait that has a timer or is in `#due`, by the wait's id. */
  readonly #journals = new Map<number, Journal>();
  /** The ids of the waits whose timer has fired. Those before `#first` were taken. */
  #due: number[] = [];
  #first = 0;
  #elapsedMs = 0;
  readonly #fired = (id: number): void => void this.#due.push(id);

  /** Call this when this process acquires the shard, and then `armAll` for each unfinished run. */
  activate(elapsedMs: number, wallMs: number): void {
    this.#elapsedMs = elapsedMs;
    this.#wheels = { wall: new TimingWheel(wallMs), elapsed: new TimingWheel(elapsedMs) };
  }

  /** Drops all timers when this process loses the shard. */
  drop(): void {
    for (const [id, { waits }] of this.#journals) {
      const wait = waits?.get(id);
      if (wait !== undefined) wait.timer = 0;
    }
    this.#journals.clear();
    this.#wheels = undefined;
    this.#due = [];
    this.#first = 0;
  }

  /** Updates the current time, from which `arm` measures delays. */
  observeTime(elapsedMs: number): void {
    this.#elapsedMs = elapsedMs;
  }

  armAll(journal: Journal, logMs: number): void {
    for (const wait of journal.waits?.values() ?? []) this.arm(journal, wait, logMs);
  }

  /** `logMs` is the append time of the record that is being replayed. If the wait began later, the clock was set back. */
  arm(journal: Journal, wait: Wait, logMs: number): void {
    const { id, dueMs, sinceMs } = wait;
    if (this.#wheels === undefined || dueMs < 0) return;
    this.#journals.set(id, journal);
    wait.timer =
      sinceMs === 0
        ? this.#wheels.wall.add(dueMs, id)
        : this.#wheels.elapsed.add(this.#elapsedMs + Math.max(0, dueMs - Math.max(sinceMs, logMs)), id);
  }

  disarm(wait: Wait): void {
    if (wait.timer === 0) return;
    this.#wheels?.[wait.sinceMs === 0 ? 'wall' : 'elapsed'].cancel(wait.timer);
    this.#journals.delete(wait.id);
    wait.timer = 0;
  }

  advance(wallMs: number, elapsedMs: number): void {
    this.#elapsedMs = elapsedMs;
    this.#wheels?.wall.advance(wallMs, this.#fired);
    this.#wheels?.elapsed.advance(elapsedMs, this.#fired);
  }

  /** True if a wait is due and still open. */
  get hasDue(): boolean {
    for (; this.#first < this.#due.length; this.#first++) if (this.#journals.has(this.#due[this.#first]!)) return true;
    if (this.#first > 0) this.#due = [];
    this.#first = 0;
    return false;
  }

  /** Call this only if `hasDue` is true. The caller must write the wait's StepDue. */
  takeDue(): { run: number; wait: number } {
    const id = this.#due[this.#first++]!;
    const journal = this.#journals.get(id)!;
    this.disarm(journal.waits!.get(id)!);
    return { run: journal.run, wait: id };
  }

  /** The milliseconds after which `advance` must be called. Infinite if no timer is armed. */
  nextWakeMs(wallMs: number, elapsedMs: number): number {
    return Math.min(
      (this.#wheels?.wall.nextDueMs() ?? Number.POSITIVE_INFINITY) - wallMs,
      (this.#wheels?.elapsed.nextDueMs() ?? Number.POSITIVE_INFINITY) - elapsedMs,
    );
  }
}
