/**
 * The suspended runs whose code may still be at work in this worker, so that it can wake them when it stops.
 *
 * Code that can still go on refers to its attempt, through the timer, socket or promise that it awaits. So an attempt that
 * the garbage collector has freed is over for certain. That doesn't work for a processor with its own thread or process,
 * whose runs count for a limited time instead.
 */
import type { Clock } from '../../runtime/clock.js';
import type { Attempt } from '../attempts/attempt.js';
import { type Suspended, suspendedOf } from './wakes.js';

/** At least this many runs are kept, and at most twice as many. The oldest give way. */
const keptMin = 10_000;
const hostedMsMax = 10 * 60_000;

interface Entry {
  readonly lease: Suspended;
  readonly sinceMs: number;
  /** Undefined if the code is in another thread or process. */
  readonly attempt: WeakRef<Attempt> | undefined;
}

export class SuspendedRuns {
  readonly #clock: Clock;
  readonly #collectGarbage: () => void;
  /** By run, oldest first. */
  readonly #entries = new Map<number, Entry>();

  constructor(clock: Clock, collectGarbage: () => void) {
    this.#clock = clock;
    this.#collectGarbage = collectGarbage;
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  add(attempt: Attempt): void {
    const entries = this.#entries;
    entries.set(attempt.run, {
      lease: suspendedOf(attempt),
      sinceMs: this.#clock.monotonicMs(),
      attempt: attempt.isHosted ? undefined : new WeakRef(attempt),
    });
    if (entries.size < 2 * keptMin) return;
    this.#dropFinished();
    for (const run of entries.keys()) if (entries.size > keptMin) entries.delete(run);
  }

  /** Call this when the lease's run was woken, or begins to execute again. */
  remove({ run, token }: Pick<Suspended, 'run' | 'token'>): void {
    if ((this.#entries.get(run)?.lease.token ?? token + 1) <= token) this.#entries.delete(run);
  }

  /** Removes all runs, and returns those whose code may be at work. Collects garbage, so it is slow. */
  takeUnfinished(): Suspended[] {
    if (this.isEmpty) return [];
    this.#collectGarbage();
    this.#dropFinished();
    const leases = Array.from(this.#entries.values(), ({ lease }) => lease);
    this.#entries.clear();
    return leases;
  }

  #dropFinished(): void {
    const oldestMs = this.#clock.monotonicMs() - hostedMsMax;
    for (const [run, { attempt, sinceMs }] of this.#entries) {
      if (attempt === undefined ? sinceMs < oldestMs : attempt.deref() === undefined) this.#entries.delete(run);
    }
  }
}
